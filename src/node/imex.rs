//! The channel of `switch/nvidia_imex` through which a job's GPUs share memory across nodes.

use flurm_base::Hostlist;
use flurm_conf::{Conf, Parameters};
use flurm_wire::records::{CredentialBody, ImexChannels};

/// Carries the channel to the step daemon. The node daemon sets or unsets it for every launch.
pub(crate) const VARIABLE: &str = "FLURM_IMEX_CHANNEL";
/// The directory in which NVIDIA's driver looks for the channels of a process.
pub const DIRECTORY: &str = "/dev/nvidia-caps-imex-channels";
/// The name of the driver's character devices in `/proc/devices`.
const DRIVER: &str = "nvidia-caps-imex-channels";

/// Returns the channel that a credential grants on `node`.
pub(crate) fn granted(body: &CredentialBody, node: &str) -> Option<u32> {
    let has_node =
        |list: &String| Hostlist::parse(list).is_ok_and(|it| it.iter().any(|own| own == node));
    let channels = ImexChannels::decode(&body.switch_step)?.0;
    channels.iter().find(|(_, nodes)| nodes.as_ref().is_none_or(has_node)).map(|(id, _)| *id)
}

/// Returns the channel of a batch script or step with this `environment`, if the plugin is configured.
pub fn channel(conf: &Conf, environment: &[String]) -> Option<u32> {
    let value = environment.iter().find_map(|it| it.strip_prefix(VARIABLE)?.strip_prefix('='));
    value.filter(|_| conf.text("SwitchType").ends_with("nvidia_imex"))?.parse().ok()
}

/// Returns the major number of the channels: `imex_dev_major`, or else the one in `devices`, the
/// contents of `/proc/devices`. `None` if the driver is not loaded.
pub fn major(conf: &Conf, devices: &str) -> Option<u32> {
    let configured = Parameters(conf.text("SwitchParameters").to_owned()).number("imex_dev_major");
    let listed =
        || devices.lines().find_map(|it| it.trim().strip_suffix(DRIVER)?.trim().parse().ok());
    configured.and_then(|major| u32::try_from(major).ok()).or_else(listed)
}
