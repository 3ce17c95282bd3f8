"""Compares what happens to jobs and nodes from prolog to epilog. See lifecycle.md."""
