//! The errors of `stepd`.

use std::io;

use flurm_rt::SpawnError;

use super::job_user::UserError;
use crate::plugstack::PlugStackError;
use crate::spool::error::SpoolError;

/// Why a step daemon cannot run its step.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    #[error("could not claim the batch script: {0}")]
    Claim(#[source] io::Error),
    #[error("could not create the container: {0}")]
    Container(#[source] io::Error),
    #[error("--mem-bind: could not bind local task {local_id}: {source}")]
    BindMemory { local_id: usize, source: io::Error },
    #[error("this runtime has no namespaces")]
    NoNamespaces,
    #[error("could not open the job's namespace: {0}")]
    JoinNamespace(#[source] io::Error),
    #[error("could not open a PAM session: {0}")]
    PamSession(#[source] io::Error),
    #[error("could not wait for the job: {0}")]
    Wait(#[source] io::Error),
    #[error("could not listen on the control socket: {0}")]
    Listen(#[source] io::Error),
    #[error("could not set the control socket's mode: {0}")]
    SocketMode(#[source] io::Error),
    #[error("the launch was withdrawn: {0}")]
    Withdrawn(#[source] io::Error),
    #[error("could not read the list of SPANK plugins: {0}")]
    PluginList(#[source] io::Error),
    #[error("this runtime has no SPANK plugins")]
    NoPlugins,
    #[error("could not record a call of SPANK plugins: {0}")]
    RecordCallback(#[source] io::Error),
    #[error("spank: a plugin did not return within UnkillableStepTimeout")]
    PluginTimeout,
    #[error("killed the step, because this node's lease on the job has expired")]
    LeaseExpired,
    /// A record in the spool cannot be decoded.
    #[error(transparent)]
    Undecodable(#[from] flurm_node::record::Error),
    /// `--mem-bind` does not fit this machine.
    #[error(transparent)]
    MemoryNodes(flurm_node::launch::MemoryBindError),
    /// Reported by a SPANK plugin.
    #[error("{0}")]
    Plugin(String),
    #[error(transparent)]
    Spawn(#[from] SpawnError),
    #[error(transparent)]
    Spool(#[from] SpoolError),
    #[error(transparent)]
    User(#[from] UserError),
    #[error(transparent)]
    PlugStack(#[from] PlugStackError),
    #[error(transparent)]
    PluginLoad(flurm_base::BoxError),
    #[error("could not read the launch record: {0}")]
    LaunchRecord(#[source] io::Error),
}
