//! Completion reports to the controllers, retried until acknowledged.

use std::path::PathBuf;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::{AttemptId, JobId};
use flurm_conf::Conf;
use flurm_node::batch::{BatchEnd, BatchOrder};
use flurm_node::launch::is_unallocated;
use flurm_node::step::{StepEnd, StepOrder};
use flurm_node::trial::{Controller, fit_usage};
use flurm_node::usage::Tally;
use flurm_rt::{AsyncRuntime, Env, Fs};
use flurm_wire::messages::{CompleteBatchScript, JobAcct, ReturnCode, StepComplete};
use flurm_wire::{BATCH_STEP, Errno, JobRef, Message, StepId};

use crate::log_target::COMPLETION_REPORT;
use crate::net::controllers::is_refused;
use crate::net::rpc::return_code;
use crate::setup::Setup;
use crate::spool::tree::send_to_parent;
use crate::spool::{AttemptDir, RECORD_MAX};

/// Initial retry delay; doubles up to [`PAUSE_MAX`].
static PAUSE_MIN: Knob<Duration> = Knob::new(
    "host.report.pause_min",
    Duration::from_millis(100),
    Duration::from_millis(1),
    Duration::from_secs(2),
);
/// Maximum retry delay.
static PAUSE_MAX: Knob<Duration> = Knob::new(
    "host.report.pause_max",
    Duration::from_secs(5),
    Duration::from_secs(2),
    Duration::from_secs(20),
);

/// The batch script that a completion report is about.
pub(crate) struct Subject<'a> {
    pub job: JobId,
    pub attempt: AttemptId,
    pub uid: u32,
    pub node_name: &'a str,
}

impl<'a> Subject<'a> {
    pub(crate) fn of(order: &'a BatchOrder) -> Self {
        Self { job: order.job, attempt: order.attempt, uid: order.uid, node_name: &order.node_name }
    }
}

/// Reports a batch script's completion. The attempt's records must be kept until this returns.
pub(crate) async fn report_end<E: Env>(
    setup: &Setup<E>,
    dir: &AttemptDir,
    script: Subject<'_>,
    end: &BatchEnd,
) {
    let records = [dir.usage(), dir.durable_usage()];
    let jobacct = usage(setup, &records, 0, (end.user_us, end.system_us)).await;
    let message = Message::RequestCompleteBatchScript(Box::new(completion(&script, end, jobacct)));
    let errno = send_until_acknowledged(setup, &message).await;
    if errno != Errno::SLURM_SUCCESS {
        tracing::info!(target: COMPLETION_REPORT, job = script.job.0, "the controllers ignored the batch completion: {errno}");
    }
    if let Err(error) = setup.env().fs().put(&dir.reported(), b"", 0o600).await {
        tracing::debug!(target: COMPLETION_REPORT, job = script.job.0, "could not mark the completion as reported: {error}");
    }
}

/// Reports a step's completion on this node, like [`report_end`].
pub(crate) async fn report_step<E: Env>(
    setup: &Setup<E>,
    dir: &AttemptDir,
    order: &StepOrder,
    end: &StepEnd,
) {
    let step_id = StepId::numbered(order.job.0, order.step).with_sluid(order.attempt.0);
    let jobacct = usage(setup, &[dir.usage()], order.node_id, (end.user_us, end.system_us)).await;
    let report = StepComplete {
        step_id,
        range_first: order.node_id,
        range_last: order.node_id,
        step_rc: end.status,
        jobacct: Some(jobacct),
        send_to_stepmgr: false,
    };
    let is_done = is_unallocated(order.job)
        || order.node_id != 0 && send_to_parent(setup, &dir.attempt_of_step(), &report).await;
    let message = Message::RequestStepComplete(Box::new(report));
    let errno = match is_done {
        true => Errno::SLURM_SUCCESS,
        false => send_until_acknowledged(setup, &message).await,
    };
    if errno != Errno::SLURM_SUCCESS {
        tracing::info!(target: COMPLETION_REPORT, job = order.job.0, "the controllers ignored the step completion: {errno}");
    }
    if let Err(error) = setup.env().fs().put(&dir.reported(), b"", 0o600).await {
        tracing::debug!(target: COMPLETION_REPORT, job = order.job.0, "could not mark a step as reported: {error}");
    }
}

/// Returns whether steps' usage is sampled (`JobAcctGatherType`).
pub(crate) fn gathers(conf: &Conf) -> bool {
    !matches!(conf.text("JobAcctGatherType"), "" | "none" | "jobacct_gather/none")
}

/// Returns the usage in the first readable one of `records`, or else only the CPU time.
async fn usage<E: Env>(
    setup: &Setup<E>,
    records: &[PathBuf],
    node_id: u32,
    (user_us, system_us): (u64, u64),
) -> JobAcct {
    for path in if gathers(&setup.conf()) { records } else { &[] } {
        let bytes = setup.env().fs().read(path, RECORD_MAX).await.unwrap_or_default();
        if let Ok(tally) = Tally::decode(&bytes) {
            return tally.account(node_id, user_us, system_us);
        }
    }
    let times = JobAcct {
        user_cpu_sec: user_us / 1_000_000,
        user_cpu_usec: (user_us % 1_000_000) as u32,
        sys_cpu_sec: system_us / 1_000_000,
        sys_cpu_usec: (system_us % 1_000_000) as u32,
        ..JobAcct::default()
    };
    // A slurmctld that has just replaced flurmctld would dereference the empty arrays.
    let padded = gathers(&setup.conf()).then(|| fit_usage(&Controller::default(), times.clone()));
    padded.flatten().unwrap_or(times)
}

/// Final replies, as in slurmstepd: the report was accepted or is obsolete. Any other means that
/// the controller could not process it, for example because its munged is down.
const FINAL_REPLIES: [Errno; 3] =
    [Errno::SLURM_SUCCESS, Errno::ESLURM_INVALID_JOB_ID, Errno::ESLURM_ALREADY_DONE];

/// Sends a report to the controllers until one gives a final reply.
pub(crate) async fn send_until_acknowledged<E: Env>(setup: &Setup<E>, message: &Message) -> Errno {
    let reply = ask_until(setup, message, |reply| return_code(reply).is_ok()).await;
    return_code(&reply).unwrap_or(Errno::SLURM_SUCCESS)
}

/// Like [`send_until_acknowledged`], for a request whose reply carries data.
pub(crate) async fn call_with_retries<E: Env>(setup: &Setup<E>, message: &Message) -> Message {
    ask_until(setup, message, |_| true).await
}

async fn ask_until<E: Env>(
    setup: &Setup<E>,
    message: &Message,
    is_expected: fn(&Message) -> bool,
) -> Message {
    let controllers = setup.controllers();
    let mut first = controllers.preferred().await;
    let mut pause = PAUSE_MIN.get();
    loop {
        match controllers.ask(message, &mut first).await {
            Ok(reply) if !is_expected(&reply) => {
                tracing::warn!(target: COMPLETION_REPORT, "{}: unexpected reply {}", message.name(), reply.name());
            }
            Ok(reply) => {
                let errno = return_code(&reply).unwrap_or(Errno::SLURM_SUCCESS);
                // slurmctld has many codes for a report that it has processed and rejects.
                let is_slurmctld = controllers.controller().slurmctld().is_some();
                if is_final(errno) || is_slurmctld && !is_refused(&reply) {
                    return reply;
                }
                flurm_base::sometimes!("a controller could not judge a report");
                tracing::warn!(target: COMPLETION_REPORT, "{}: refused: {errno}", message.name());
                first += 1;
                reread_keys(setup, errno).await;
            }
            Err(error) => {
                tracing::debug!(target: COMPLETION_REPORT, "{}: {error}", message.name());
                if flurm_base::planted::is("host_reports_once") {
                    return Message::ResponseSlurmRc(ReturnCode { return_code: 0 });
                }
            }
        }
        E::Rt::sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX.get());
    }
}

/// Reloads the keys after an authentication error: this daemon may have missed a rotation.
async fn reread_keys<E: Env>(setup: &Setup<E>, refusal: Errno) {
    if refusal != Errno::SLURM_PROTOCOL_AUTHENTICATION_ERROR {
        return;
    }
    if let Err(text) = setup.reread_keys().await {
        tracing::error!(target: COMPLETION_REPORT, "could not reload keys, keeping the old ones: {text}");
    }
}

fn is_final(errno: Errno) -> bool {
    FINAL_REPLIES.contains(&errno) || flurm_base::planted::is("host_gives_up_a_refused_report")
}

fn completion(script: &Subject<'_>, end: &BatchEnd, jobacct: JobAcct) -> CompleteBatchScript {
    let step = StepId::step(script.job.0, BATCH_STEP).with_sluid(script.attempt.0);
    CompleteBatchScript {
        jobacct: Some(jobacct),
        job_rc: match flurm_base::planted::is("host_loses_exit_codes") {
            true => u32::from(end.status != 0) << 8,
            false => end.status,
        },
        slurm_rc: end.slurm_rc,
        step_id: JobRef(step),
        user_id: script.uid,
        node_name: Some(script.node_name.to_owned()),
    }
}
