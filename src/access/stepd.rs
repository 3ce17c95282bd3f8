//! Request types of a step daemon's two sockets.

/// Slurm's stepd API (stepd_api.h, `step_msg_t`).
pub mod api {
    /// The attempt ID.
    pub const SLUID: i32 = 1;
    /// The step's state.
    pub const STATE: i32 = 5;
    /// Whether a process belongs to the step.
    pub const PID_IN_CONTAINER: i32 = 8;
    /// The step daemon's PID.
    pub const DAEMON_PID: i32 = 9;
    /// The step's tasks.
    pub const TASK_INFO: i32 = 14;
    /// The step's processes.
    pub const LIST_PIDS: i32 = 15;
    /// The memory limits.
    pub const MEM_LIMITS: i32 = 19;
    /// The owner's UID.
    pub const UID: i32 = 20;
    /// This node's index in the step.
    pub const NODEID: i32 = 21;
    /// Adopt a process into the extern step.
    pub const ADD_EXTERN_PID: i32 = 22;
    /// The forwarded X11 display and its authority file.
    pub const X11_DISPLAY: i32 = 23;
    /// The owner's passwd entry.
    pub const GETPW: i32 = 24;
    /// The owner's group entries.
    pub const GETGR: i32 = 25;
    /// The job's mount namespace.
    pub const GET_NS_FD: i32 = 26;
    /// A node's host entry.
    pub const GETHOST: i32 = 27;
    /// All of the job's namespaces.
    pub const GET_NS_FDS: i32 = 28;
}

/// The control socket, which only the node daemon uses.
pub mod control {
    /// Reload the keys.
    pub const RELOAD_KEYS: u8 = b'k';
    /// Attach a client.
    pub const ATTACH: u8 = b'a';
    /// List the running tasks.
    pub const TASKS: u8 = b't';
    /// Deliver PMI or PMIx data.
    pub const PMI: u8 = b'p';
    /// The tasks are about to be terminated; a 16-bit signal follows.
    pub const TERMINATING: u8 = b'e';
    /// Write a message to the batch script's stderr file.
    pub const NOTIFY: u8 = b's';
}
