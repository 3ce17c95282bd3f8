//! sbatch and `scontrol write batch_script`.

use flurm_model::{Cluster, Operation, Refusal};
use flurm_wire::messages::BatchScript;
use flurm_wire::records::JobDesc;
use flurm_wire::{Errno, Message};

use crate::access::identity::Identity;
use crate::access::job::owned_job;
use crate::action::Action;
use crate::job::admission::{admit, submitter_of};
use crate::job::submit::batch_job;
use crate::request::{ReplyKind, Rpc};

pub(crate) fn submit(rpc: Rpc<'_>, desc: &JobDesc) -> Result<Action, Refusal> {
    let Rpc { request, caller, cluster, now } = rpc;
    let settings = cluster.settings();
    let mut spec = Box::new(batch_job(desc, &submitter_of(request, desc, cluster))?);
    crate::plugins::burst_buffer::parse_request(desc, &mut spec, settings)?;
    admit(request, desc, &mut spec, cluster)?;
    let by = caller.actor(settings);
    let command = Operation::submit(request.key, by, spec).at(now);
    Ok(Action::Propose(Box::new(command), ReplyKind::Submitted))
}

pub(crate) fn script(caller: Identity, id: u32, cluster: &Cluster) -> Result<Action, Refusal> {
    let job = owned_job(caller, cluster, id)?;
    let script = cluster.script_of(&job.spec).ok_or_else(|| {
        let text = format!("job {id} has no batch script");
        Refusal::new(Errno::ESLURM_JOB_SCRIPT_MISSING, text)
    })?;
    let script = Some(script.into_owned());
    Ok(Action::Reply(Message::ResponseBatchScript(BatchScript { script })))
}
