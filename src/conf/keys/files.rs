//! The key table of each file that has the syntax of slurm.conf.

use crate::files::{job_container, node_features, slurmdbd_keys};
use crate::keys::key::Key;
use crate::keys::table;

/// A file and its keys.
#[derive(Clone, Copy, Debug)]
pub struct KeyFile {
    /// The name of the file.
    pub name: &'static str,
    /// The keys that may start a line.
    pub keys: &'static [Key],
    /// Whether a key means the same wherever it stands in a line.
    pub(crate) is_flat: bool,
}

impl KeyFile {
    /// Every such file.
    pub const ALL: &[Self] = &[
        Self { name: "slurm.conf", keys: table::GLOBAL, is_flat: false },
        Self { name: "burst_buffer.conf", keys: table::BURST, is_flat: false },
        Self { name: "cgroup.conf", keys: table::CGROUP, is_flat: false },
        Self { name: "flurm.conf", keys: table::FLURM, is_flat: false },
        Self { name: "gres.conf", keys: table::GRES, is_flat: true },
        Self { name: "helpers.conf", keys: node_features::KEYS, is_flat: true },
        Self { name: "job_container.conf", keys: &job_container::LINES, is_flat: true },
        Self { name: "mpi.conf", keys: table::MPI, is_flat: false },
        Self { name: "oci.conf", keys: table::OCI, is_flat: false },
        Self { name: "slurmdbd.conf", keys: slurmdbd_keys::SLURMDBD, is_flat: false },
        Self { name: "topology.conf", keys: table::TOPOLOGY, is_flat: false },
    ];

    /// Returns a name that is unique across files, such as `KillWait`, `PartitionName.MaxTime` or
    /// `cgroup.conf:ConstrainCores`. For a field of a record, `line` is the record's key.
    pub fn qualified(&self, line: Option<&str>, key: &str) -> String {
        let file = (self.name != "slurm.conf").then(|| format!("{}:", self.name));
        let line = line.filter(|_| !self.is_flat).map(|line| format!("{line}."));
        format!("{}{}{key}", file.unwrap_or_default(), line.unwrap_or_default())
    }
}
