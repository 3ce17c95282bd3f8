"""Unit tests; they need neither Slurm nor root."""
