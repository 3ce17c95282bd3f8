"""Runs one sequence on one side, with real processes and on simulated clocks."""
