//! Puts a step's processes into its job's mount namespace, which the node daemon has created.

use std::path::Path;

use flurm_rt::{Env, Proc, StreamsOpen};

use super::error::StepError;
use crate::setup::Setup;
use crate::spool::AttemptDir;
use crate::spool::plugins::required_namespace;

/// Makes all later processes of the job's user join the namespace of `attempt`, if it has one.
///
/// # Errors
/// The job would see the machine's directories instead of its private ones.
pub(crate) async fn join<E: Env>(setup: &Setup<E>, attempt: &AttemptDir) -> Result<(), StepError> {
    let env = setup.env();
    let Some(namespace) = required_namespace(env, &setup.conf(), attempt).await? else {
        return Ok(());
    };
    // As in slurmstepd, so that `--output=/tmp/x` outlives the job.
    let streams = if namespace.entire_step { StreamsOpen::Inside } else { StreamsOpen::Outside };
    let namespaces = env.proc().namespaces().ok_or(StepError::NoNamespaces)?;
    let joined = namespaces.confine_children(Path::new(&namespace.holder()), streams);
    joined.map_err(StepError::JoinNamespace)
}
