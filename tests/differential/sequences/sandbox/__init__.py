"""Runs one sequence on one side, inside namespaces and on a simulated wall clock."""
