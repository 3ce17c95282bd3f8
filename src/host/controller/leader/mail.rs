//! Hands mail about jobs to the site's `MailProg`.
//!
//! The leader runs it once a letter is committed, and commits that it did. A letter is sent twice only if
//! the leader is lost, or its disk, between the two: to send none would be the other choice.

use std::time::Duration;

use flurm_base::{JobId, Time};
use flurm_model::Command;
use flurm_rt::{Clock, Env};

use crate::controller::orders::{OrderError, commit};
use crate::controller::state::Controller;
use crate::site_program::{self, SiteProgram};

/// How long `MailProg` may run (`MAIL_PROG_TIMEOUT`).
const MAIL_MAX: Duration = Duration::from_secs(120);

pub(crate) async fn send<E: Env>(
    controller: &Controller<E>,
    term: u64,
    job: JobId,
    kind: u16,
    written: Time,
) -> Result<(), OrderError> {
    if controller.leading() != Some(term) {
        return Err(OrderError::NotLeader);
    }
    let envelope = controller.with_tables(|tables| tables.envelope(job, kind, written));
    if let Some(envelope) = envelope {
        let conf = controller.setup().conf();
        let program = SiteProgram {
            container: controller.container_name(format_args!("mail_{job}_{}", written.0)),
            command: conf.paths.mail_prog.clone(),
            arguments: vec!["-s".into(), envelope.subject, envelope.to],
            environment: envelope.environment,
            limit: MAIL_MAX,
        };
        // As with Slurm a program that fails is told in the log, and not tried again.
        if let Err(text) = site_program::run(controller.env(), program).await {
            tracing::error!(job = job.0, "MailProg: {text}");
        }
    }
    let at = controller.env().clock().wall();
    commit(controller, &Command::MailSent { at, job, kind, written }).await
}
