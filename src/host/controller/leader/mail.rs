//! Sends job mail through `MailProg`.
//!
//! Delivery is at least once: the leader runs the program after the mail event is committed, then
//! commits that it did. Mail is duplicated only if the leader or its disk fails in between.

use std::time::Duration;

use flurm_base::{JobId, Time};
use flurm_ctld::MailProgCall;
use flurm_model::Operation;
use flurm_rt::{Clock, Env};

use crate::controller::leader::job_programs::group_variable;
use crate::controller::orders::{OrderError, commit};
use crate::controller::state::Controller;
use crate::site_program::{self, SiteProgram};

/// How long `MailProg` may run (`MAIL_PROG_TIMEOUT`).
const MAIL_MAX: Duration = Duration::from_secs(120);

pub(crate) async fn send<E: Env>(
    controller: &Controller<E>,
    job: JobId,
    kind: u16,
    written: Time,
) -> Result<(), OrderError> {
    let envelope = controller.with_tables(|view| {
        Some((view.envelope(job, kind, written)?, view.cluster.job(job)?.spec.gid))
    });
    if let Some((envelope, gid)) = envelope {
        run_program(controller, (job, gid), written, envelope).await;
    }
    let at = controller.env().clock().wall();
    commit(controller, &Operation::MailSent { job, kind, written }.at(at)).await
}

/// Runs `MailProg` for a job with this GID. As in Slurm, a failure is logged and not retried.
pub(super) async fn run_program<E: Env>(
    controller: &Controller<E>,
    (job, gid): (JobId, u32),
    written: Time,
    mut envelope: MailProgCall,
) {
    envelope.environment.push(group_variable(controller, gid).await);
    let program = SiteProgram {
        container: controller.container_name(format_args!("mail_{job}_{}", written.micros())),
        command: controller.setup().conf().paths.mail_prog.clone(),
        arguments: vec!["-s".into(), envelope.subject, envelope.to],
        environment: envelope.environment,
        limit: MAIL_MAX,
    };
    if let Err(text) = site_program::run(controller.env(), program).await {
        tracing::error!(job = job.0, "MailProg: {text}");
    }
}
