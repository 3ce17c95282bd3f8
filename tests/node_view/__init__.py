"""Compares what other programs can observe on a node under slurmd and under flurmd."""
