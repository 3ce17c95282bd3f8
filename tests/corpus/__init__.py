"""The recorded corpus of job shapes; see docs/development/corpus.md."""
