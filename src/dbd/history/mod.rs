//! Jobs, steps, events, reservations, transactions and usage.

pub(crate) const TABLES: &[&flurm_store::Table] = &[];
