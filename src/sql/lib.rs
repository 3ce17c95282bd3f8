//! SQLite and PostgreSQL engines for `flurm-store`.
