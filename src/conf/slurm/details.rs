//! The settings of slurm.conf that are newer than [`crate::Conf`] and [`crate::NodeConf`], which are
//! released and cannot grow.

use std::collections::BTreeMap;

use crate::Limit;

/// The newer settings of slurm.conf.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfDetails {
    /// The seconds of `SuspendTime`, for each node that has its own.
    pub suspend_times: BTreeMap<String, Limit>,
}
