//! Requests as Slurm 26.05 resolves them.
