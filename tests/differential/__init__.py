"""Differential testing of job shapes against Slurm; see docs/development/differential.md."""
