//! Runs `PrologSlurmctld` and `EpilogSlurmctld` on the leader.
//!
//! Both the need to run a program and its result are committed. After a failover in between, the
//! new leader runs it again, as a restarted slurmctld does.

use std::time::Duration;

use flurm_base::{AttemptId, JobId};
use flurm_model::{JobProgram, Operation};
use flurm_rt::{Clock, Env};

use crate::controller::orders::{OrderError, commit};
use crate::controller::state::Controller;
use crate::site_program::{self, SiteProgram};
use crate::site_program::{ProgramError, WaitError};

/// Time limit if `PrologEpilogTimeout` is unset: one year.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3600);

/// Runs the prolog or epilog programs in order until one fails, and commits the result.
pub(crate) async fn run<E: Env>(
    controller: &Controller<E>,
    term: u64,
    job: JobId,
    attempt: AttemptId,
    program: JobProgram,
) -> Result<(), OrderError> {
    let context = || {
        let leads = controller.leading() == Some(term);
        let read = |view: &flurm_ctld::ViewContext<'_>| {
            let gid = view.cluster.job(job).map_or(0, |job| job.spec.gid);
            Some((view.program_environment(job, attempt, program)?, gid))
        };
        leads.then(|| controller.with_tables(read)).flatten()
    };
    let Some((mut environment, gid)) = context() else {
        return Err(OrderError::Obsolete);
    };
    environment.push(group_variable(controller, gid).await);
    let conf = controller.setup().conf();
    let (commands, limit, key) = match program {
        JobProgram::Prolog => {
            (&conf.paths.prolog_slurmctld, conf.times.prolog_timeout, "PrologSlurmctld")
        }
        JobProgram::Epilog => {
            (&conf.paths.epilog_slurmctld, conf.times.epilog_timeout, "EpilogSlurmctld")
        }
    };
    let mut failed = false;
    for command in commands {
        let site = SiteProgram {
            container: controller.container_name(format_args!("{key}_{job}_{attempt}")),
            command: command.clone(),
            arguments: Vec::new(),
            environment: environment.clone(),
            limit: limit.map_or(DEFAULT_TIMEOUT, |limit| limit.duration()),
        };
        let wanted = || context().is_some();
        match site_program::run_while(controller.env(), site, wanted).await {
            Ok(()) => {}
            Err(ProgramError::Wait { source: WaitError::Cancelled { .. }, .. }) => {
                return Err(OrderError::Obsolete);
            }
            Err(text) => {
                tracing::error!(job = job.0, "{key}: {text}");
                failed = true;
                break;
            }
        }
    }
    if context().is_none() {
        return Err(OrderError::Obsolete);
    }
    let at = controller.env().clock().wall();
    commit(controller, &Operation::ProgramRan { job, attempt, program, failed }.at(at)).await
}

/// Returns the entry `SLURM_JOB_GROUP`, with the ID of a group that has no name.
pub(super) async fn group_variable<E: Env>(controller: &Controller<E>, gid: u32) -> String {
    match controller.setup().users().group_name(gid).await {
        Ok(Some(name)) => format!("SLURM_JOB_GROUP={name}"),
        Ok(None) | Err(_) => format!("SLURM_JOB_GROUP={gid}"),
    }
}
