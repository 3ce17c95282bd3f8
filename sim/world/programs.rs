//! The names of the site's programs that [`crate::system`] simulates.

/// `FenceProgram="/usr/sbin/node_fence 30"` fails 30% of the time, and then has no effect. A second
/// number delays its exit by that many seconds, in which the node may return and fail again.
pub(crate) const NODE_FENCE: &str = "node_fence";
/// `RebootProgram=/usr/sbin/node_reboot`. A run is observed with the machine's name.
pub(crate) const NODE_REBOOT: &str = "node_reboot";
/// The program of triggers. A run is observed with the job's ID, or 0 for other events.
pub(crate) const TRIGGER_PROGRAM: &str = "trigger_program";
/// `MailProg=/usr/sbin/mail_program`. A run is observed with the mail's type and the job's ID.
pub(crate) const MAIL_PROGRAM: &str = "mail_program";
/// A `Helper` of helpers.conf.
pub(crate) const FEATURE_HELPER: &str = "feature_helper";
/// The reader of NVML, for `AutoDetect=nvml`.
pub(crate) const GPU: &str = "flurmgpu";
/// The controller's Lua interpreter.
pub(crate) const LUA: &str = "flurmlua";
/// The program: `SuspendProgram=/usr/sbin/node_power off`, `ResumeProgram=/usr/sbin/node_power on`.
/// With `idle` it succeeds and leaves the machines as they are.
pub(crate) const NODE_POWER: &str = "node_power";
/// `PrologSlurmctld="/usr/sbin/site_program 3000 5"` runs for up to 3,000 ms and fails 5% of the
/// time. The defaults are 2,000 ms and 8%.
pub(crate) const SITE_PROGRAM: &str = "site_program";
