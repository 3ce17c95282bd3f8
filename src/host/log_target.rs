//! Log targets that `DebugFlags` and the scheduler log select.
//!
//! The values do not follow module paths, so moving code does not disable a flag.

/// Scheduling passes and their decisions.
pub const SCHEDULER: &str = "flurm_host::planning";
/// Launch, signal and terminate RPCs from the leader to nodes.
pub const AGENT: &str = "flurm_host::launcher";
/// Node pings.
pub const NODE_PING: &str = "flurm_host::health";
/// `HealthCheckProgram` requests.
pub const HEALTH_CHECK: &str = "flurm_host::health_check";
/// Completion reports from nodes to the controllers.
pub const COMPLETION_REPORT: &str = "flurm_host::report";
/// Connections to a controller.
pub const CONTROLLER_RPC: &str = "flurm_host::session";
/// Burst buffer stages.
pub const BURST_BUFFER: &str = "flurm_host::burst";
/// Connections to a node daemon.
pub const NODE_RPC: &str = "flurm_host::node_serve";
/// Power saving and reboots.
pub const POWER: &str = "flurm_host::power";
/// Site programs that a daemon runs.
pub const SITE_PROGRAM: &str = "flurm_host::site_program";
/// `Prolog` and `Epilog`.
pub const NODE_PROGRAM: &str = "flurm_host::node_programs";
/// Allocations and steps on the controller.
pub const ALLOCATION: &str = "flurm_host::allocations";
/// Job attempts on a node.
pub const ATTEMPT: &str = "flurm_host::node_attempts";
/// Event triggers.
pub const TRIGGER: &str = "flurm_host::trigger";
