//! The prolog launch that prepares a node for a job, and its completion report.
//!
//! Source: `launch_prolog`, `prolog_complete`.

use flurm_base::{AttemptId, JobId};
use flurm_model::{Job, JobBase, JobSpec, NodeName, Operation, Refusal, Settings, prolog_flags};
use flurm_wire::launch_fields::{CLIENT_ENTRY, TERM_ENTRY, mixed_aliases};
use flurm_wire::records::{CredentialBody, PrologComplete, PrologLaunch, StepInfo};
use flurm_wire::{EXTERN_STEP, Errno, INFINITE, NO_VAL, StepId};

use crate::action::Action;
use crate::request::{ReplyKind, Rpc};
use crate::view::context::{ViewContext, ordered_hosts, unix};

/// A prolog launch message whose credential is not signed yet.
#[derive(Clone, Debug, PartialEq)]
pub struct UnsignedPrepare {
    /// The message, without credential.
    pub launch: PrologLaunch,
    /// The credential to sign.
    pub credential: CredentialBody,
}

impl ViewContext<'_> {
    /// Builds the prolog launch for `node`; `None` if the job has no allocation.
    pub fn prepare(&self, job: &Job, node: &NodeName, term: u64) -> Option<UnsignedPrepare> {
        let allocation = job.allocation.as_ref()?;
        let spec = &job.spec;
        let nodes = ordered_hosts(allocation.shares.iter().map(|share| &share.node));
        let mut spank: Vec<String> = super::user_spank_environment(spec).collect();
        spank.push(format!("{TERM_ENTRY}{term}"));
        spank.extend(crate::node::lost_spool::run_entries(self.cluster.node(node)));
        spank.extend(self.lease_entry(job, node));
        spank.push(format!("{CLIENT_ENTRY}{}", spec.client_release));
        let client = self.cluster.steps_of(job.id).and_then(|steps| steps.client.as_ref());
        let display = spec.requests.display.as_ref();
        let launch = PrologLaunch {
            job_id: job.id.0,
            het_job_id: job.het.as_ref().map_or(NO_VAL, |het| het.leader.0),
            uid: spec.uid,
            gid: spec.gid,
            user_name: spec.user_name.clone(),
            nodes: Some(nodes.clone()),
            work_dir: Some(spec.work_dir.clone()),
            x11: spec.requests.x11,
            x11_alloc_host: client.map(|client| client.host.clone()),
            x11_alloc_port: client.map_or(0, |client| client.message_port),
            x11_magic_cookie: display.map(|display| display.cookie.clone()),
            x11_target: display.map(|display| display.target.clone()),
            x11_target_port: display.map_or(0, |display| display.port),
            spank_job_env: spank,
            ..PrologLaunch::default()
        };
        let mut credential = self.credential(job, &allocation.shares, nodes);
        credential.step_id.step_id = EXTERN_STEP;
        if crate::slurmd::is_among(self.cluster, allocation.shares.iter().map(|it| &it.node)) {
            credential.job_alias_list = Some(mixed_aliases(job.attempt.0));
        }
        Some(UnsignedPrepare { launch, credential })
    }

    /// Builds the record of a running job's extern step, which exists with `PrologFlags=Contain`.
    pub fn extern_step(&self, job: &Job) -> Option<StepInfo> {
        let rules = self.cluster.settings().programs;
        let runs = matches!(job.base, JobBase::Running | JobBase::Suspended);
        let batch = self.batch_step(job);
        let shares = &job.allocation.as_ref()?.shares;
        if !runs || !rules.has(prolog_flags::CONTAIN) {
            return None;
        }
        let nodes = shares.iter().map(|share| &share.node);
        let count = u32::try_from(shares.len()).unwrap_or(u32::MAX);
        let cpus = shares.iter().map(|share| share.cpus).sum();
        let memory_mb = shares.iter().map(|share| share.memory_mb).sum();
        Some(StepInfo {
            step_id: StepId::step(job.id.0, EXTERN_STEP).with_sluid(job.attempt.0),
            num_cpus: cpus,
            num_tasks: count,
            time_limit: INFINITE,
            start_time: unix(job.start),
            nodes: Some(self.host_list(nodes.clone())),
            name: Some("extern".to_owned()),
            node_inx: self.bits(nodes.map(NodeName::as_str)),
            tres_fmt_alloc_str: Some(self.step_tres(
                cpus,
                memory_mb,
                count,
                job.allocation.iter().flat_map(|all| &all.shares).flat_map(|share| &share.gres),
            )),
            ..batch?
        })
    }
}

/// Handles a node's prolog completion report.
pub(crate) fn complete(rpc: Rpc<'_>, end: &PrologComplete) -> Result<Action, Refusal> {
    let Rpc { cluster, now, .. } = rpc;
    let step = end.job.0;
    let job = cluster.job(JobId(step.job_id));
    let job = job.ok_or_else(|| Refusal::from(Errno::ESLURM_INVALID_JOB_ID))?;
    let attempt = if step.sluid == 0 { job.attempt } else { AttemptId(step.sluid) };
    let node = NodeName::from(end.node_name.as_deref().unwrap_or(""));
    let errno = end.prolog_rc;
    let command = Operation::NodePrepared { job: job.id, attempt, node, errno }.at(now);
    Ok(Action::Propose(Box::new(command), ReplyKind::Report))
}

/// Refuses `--x11` for batch jobs, or without `PrologFlags=X11`.
pub(crate) fn check_x11(spec: &JobSpec, settings: &Settings) -> Result<(), Refusal> {
    let requested = spec.requests.x11 != 0;
    if requested && (spec.batch.is_some() || !settings.programs.has(prolog_flags::X11)) {
        return Err(Refusal::from(Errno::ESLURM_X11_NOT_AVAIL));
    }
    Ok(())
}
