//! Puts a step's processes into its job's mount namespace, which the node daemon has created, and
//! gives them their IMEX channel.

use std::path::Path;

use flurm_node::imex;
use flurm_rt::{CharacterDevice, Env, Proc, StreamsOpen};

use super::error::StepError;
use crate::setup::Setup;
use crate::spool::plugins::required_namespace;
use crate::spool::{AttemptDir, procfs};

/// Makes all later processes of the job's user join the namespace of `attempt`, if it has one.
/// `environment` is that of the step.
///
/// # Errors
/// The job would see the machine's directories instead of its private ones.
pub(crate) async fn join<E: Env>(
    setup: &Setup<E>,
    attempt: &AttemptDir,
    environment: &[String],
) -> Result<(), StepError> {
    let env = setup.env();
    let namespace = required_namespace(env, &setup.conf(), attempt).await?;
    let channel = imex_channel(setup, environment).await;
    if namespace.is_none() && channel.is_none() {
        return Ok(());
    }
    // As in slurmstepd, so that `--output=/tmp/x` outlives the job.
    let is_outside = namespace.as_ref().is_some_and(|namespace| !namespace.entire_step);
    let streams = if is_outside { StreamsOpen::Outside } else { StreamsOpen::Inside };
    let holder = namespace.map(|namespace| namespace.holder());
    let holder = holder.as_ref().map(Path::new);
    let namespaces = env.proc().namespaces().ok_or(StepError::NoNamespaces)?;
    let joined = match (holder, &channel) {
        (_, Some(device)) => namespaces.confine_children_with(holder, streams, device),
        (Some(holder), None) => namespaces.confine_children(holder, streams),
        (None, None) => Ok(()),
    };
    joined.map_err(StepError::JoinNamespace)
}

/// Returns the device of the step's channel. As in Slurm, a node without the driver has none.
async fn imex_channel<E: Env>(setup: &Setup<E>, environment: &[String]) -> Option<CharacterDevice> {
    let conf = setup.conf();
    let channel = imex::channel(&conf, environment)?;
    let major = imex::major(&conf, &procfs::text(setup.env(), "devices").await)?;
    let path = Path::new(imex::DIRECTORY).join(format!("channel{channel}"));
    Some(CharacterDevice::new(path, (major, channel)))
}
