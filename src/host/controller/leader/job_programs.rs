//! Runs `PrologSlurmctld` and `EpilogSlurmctld` on the leading controller.
//!
//! That one is due is committed; so is how it ended. A leader that is lost in between leaves it to the next
//! one, which runs it from its beginning, as slurmctld does when it starts again.

use std::time::Duration;

use flurm_base::{AttemptId, JobId};
use flurm_model::{Command, JobProgram};
use flurm_rt::{Clock, Env, Ident};

use crate::controller::orders::{OrderError, commit};
use crate::controller::state::Controller;
use crate::site_program::{self, SiteProgram};

/// How long a program may run where `PrologEpilogTimeout` does not say: a year.
const LONGEST: Duration = Duration::from_secs(365 * 24 * 3600);

/// Runs the programs of an occasion, one after another, until one fails.
pub(crate) async fn run<E: Env>(
    controller: &Controller<E>,
    term: u64,
    job: JobId,
    attempt: AttemptId,
    program: JobProgram,
) -> Result<(), OrderError> {
    let told = || {
        let leads = controller.leading() == Some(term);
        let look = |tables: &flurm_ctld::ViewContext<'_>| {
            let gid = tables.cluster.job(job).map_or(0, |job| job.spec.gid);
            Some((tables.program_environment(job, attempt, program)?, gid))
        };
        leads.then(|| controller.with_tables(look)).flatten()
    };
    let Some((mut environment, gid)) = told() else {
        return Err(OrderError::Obsolete);
    };
    if let Ok(Some(group)) = controller.env().ident().group_name(gid).await {
        environment.push(format!("SLURM_JOB_GROUP={group}"));
    }
    let conf = controller.setup().conf();
    let (commands, limit, word) = match program {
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
            container: controller.container_name(format_args!("{word}_{job}_{attempt}")),
            command: command.clone(),
            arguments: Vec::new(),
            environment: environment.clone(),
            limit: limit.map_or(LONGEST, |limit| limit.duration()),
        };
        let wanted = || told().is_some();
        if let Err(text) = site_program::run_while(controller.env(), site, wanted).await {
            tracing::error!(job = job.0, "{word}: {text}");
            failed = true;
            break;
        }
    }
    if told().is_none() {
        return Err(OrderError::Obsolete);
    }
    let at = controller.env().clock().wall();
    commit(controller, &Command::ProgramRan { at, job, attempt, program, failed }).await
}
