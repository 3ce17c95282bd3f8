//! This node's part in slurmstepd's completion tree. It relays each report at once instead of
//! aggregating its subtree, since every receiver accepts any range of ranks.

use flurm_base::JobId;
use flurm_node::ledger::Phase;
use flurm_node::trial::Parent;
use flurm_rt::{Env, Fs};
use flurm_wire::launch_fields::has_slurmd;
use flurm_wire::messages::StepComplete;
use flurm_wire::records::CredentialBody;
use flurm_wire::{Errno, Message, Release};

use crate::net::rpc::return_code;
use crate::node::job::attempts::{self, Attempt};
use crate::node::state::NodeDaemon;
use crate::node::trial::slurmctld;
use crate::spool::tree::send_to_parent;

/// Returns this node's parent in the step of a credential, if the step may include slurmd nodes.
pub(crate) fn parent<E: Env>(
    daemon: &NodeDaemon<E>,
    body: &CredentialBody,
    release: Release,
) -> Option<Parent> {
    let is_mixed = slurmctld(daemon).is_some() || has_slurmd(body);
    let hostlist = body.step_hostlist.as_deref().filter(|_| is_mixed);
    Parent::of(hostlist, &daemon.conf().name, release)
}

/// Records a step's parent for the rest of the attempt: children may end after this node's tasks.
/// A failure only delays the step's completion.
pub(crate) async fn record<E: Env>(attempt: &Attempt<E>, step: u32, parent: Option<&Parent>) {
    let Some(parent) = parent else { return };
    if !attempt.is_launched() {
        return;
    }
    let (fs, dir) = (attempt.daemon.env().fs(), attempt.dir());
    let written = async {
        fs.create_folder(dir.path(), 0o751).await?;
        fs.put(&dir.parent(step), &parent.encode(), 0o600).await
    };
    if let Err(error) = written.await {
        tracing::warn!(
            job = attempt.job.0,
            "could not record the parent node of step {step}: {error}"
        );
    }
}

/// Relays a child's report. After an error the child retries, and then sends it to the controller.
pub(crate) async fn relay<E: Env>(daemon: &NodeDaemon<E>, end: StepComplete) -> Errno {
    if end.send_to_stepmgr {
        return Errno::ESLURM_NOT_SUPPORTED;
    }
    let newest = daemon.ledger().newest(JobId(end.step_id.job_id));
    let Some((attempt, phase)) = newest else { return Errno::ESLURM_INVALID_JOB_ID };
    let dir = daemon.spool().attempt(JobId(end.step_id.job_id), attempt);
    // Until the step is launched here, its parent is unknown.
    if phase == Phase::Launched && !attempts::has(daemon, &dir.claim(end.step_id.number())).await {
        return Errno::ESLURM_INVALID_JOB_ID;
    }
    if send_to_parent(daemon.setup(), &dir, &end).await {
        return Errno::SLURM_SUCCESS;
    }
    let message = Message::RequestStepComplete(Box::new(end));
    let reply = daemon.setup().controllers().call(&message).await;
    match reply.and_then(|reply| return_code(&reply)) {
        Ok(Errno::ESLURM_INVALID_JOB_ID | Errno::ESLURM_ALREADY_DONE) => Errno::SLURM_SUCCESS,
        Ok(errno) => errno,
        Err(_) => Errno::EAGAIN,
    }
}
