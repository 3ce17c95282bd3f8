//! The entities that sacctmgr manages.

pub(crate) const TABLES: &[&flurm_store::Table] = &[];

/// All entities.
#[derive(Clone, Debug)]
pub struct Catalog;
