//! Daemon control: pings, shutdown and configuration files.

use crate::{List, UnixTime, Wire};

/// A node daemon's answer to a ping. 1016.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct PingSlurmd {
    /// Load average in hundredths.
    pub cpu_load: u32,
    /// Free memory in MiB.
    pub free_mem: u64,
    /// The node.
    #[wire(since = V26_05)]
    pub node_name: Option<String>,
}

/// Shuts a daemon down. 1005.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct Shutdown {
    /// 0: controllers and nodes, 1: with a core dump, 2: the controller only.
    pub options: u16,
}

/// Identifies the active controller. 2054.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct ControlStatus {
    /// Its index in the `SlurmctldHost` list.
    pub backup_inx: u16,
    /// When it took over.
    pub control_time: UnixTime,
}

/// Requests configuration files. 2015.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Wire)]
pub struct ConfigRequest {
    /// Caller type: 0 a client, 1 slurmd, 2 sackd.
    pub flags: u32,
    /// Port on which the caller listens for updates.
    #[wire(since = V25_05)]
    pub port: u16,
}

/// Configuration files. 2016, 1004, 1006.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct ConfigResponse {
    /// The files.
    pub config_files: List<ConfigFile>,
    /// `SlurmdSpoolDir`; `None` unless the caller is a node daemon.
    pub slurmd_spooldir: Option<String>,
}

/// One configuration file.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct ConfigFile {
    /// Whether there is such a file.
    #[wire(default = true)]
    pub exists: bool,
    /// Whether it is executable.
    #[wire(since = V23_11)]
    pub execute: bool,
    /// File name without a directory.
    pub file_name: Option<String>,
    /// Its text.
    pub file_content: Option<String>,
}
