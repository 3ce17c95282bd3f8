"""Compares Slurm and FLURM after each command of a sequence, on a site with accounting."""
