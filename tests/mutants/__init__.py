"""Scores the simulator with mechanically drawn bugs; see docs/development/mutants.md."""
