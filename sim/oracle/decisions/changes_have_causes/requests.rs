//! Rules for requests that hold under any option and setting: a refusal states a fact, and a
//! cancellation ends exactly the tasks that it names.

use flurm_wire::{Errno, Message};

use crate::reference::job_state::{CANCELLED, PENDING, RUNNING, SUSPENDED};
use crate::reference::{Action, JobAction, Model, Outcome};
use crate::world::evidence::{Exchange, JobStatus};

/// slurm.h, `RESERVE_FLAG_PART_NODES`.
const PART_NODES: u64 = 1 << 12;

pub(super) fn check_action(model: &Model<'_>, action: &JobAction<'_>) -> Result<(), String> {
    let exchange = action.exchange;
    let (from, to) = (model.moment(exchange.sent), model.moment(exchange.answered()));
    let Some(submission) = model.submissions.get(&action.job) else { return Ok(()) };
    // Components of a hetjob are named in their own way.
    let is_alone = model.evidence.exchanges.iter().all(|it| {
        let is_open =
            it.sent <= to.now && it.answered() >= from.now && !it.request.name().contains("INFO");
        !(it.request.name().contains("HET_JOB") && it.may_have_effect()
            || is_open && !std::ptr::eq(it, exchange))
    });
    if !is_alone || !model.is_calm(from.now, to.now) {
        return Ok(());
    }
    let changes = || model.changes().filter(|it| (from.commits..to.commits).contains(&it.index));
    match exchange.outcome() {
        Outcome::Refused(error) if changes().all(|it| it.job != action.job) => {
            let status = model.jobs.get(&action.job).and_then(|it| it.at(to));
            let status = status.filter(|it| it.tasks.is_empty() && action.names(action.job, it));
            ensure!(status.is_none_or(|it| fits(error, it)), "{error} is not true of it");
        }
        Outcome::Done if action.action == Action::Cancel => {
            for (id, status) in model.statuses(to).filter(|(id, it)| action.names(*id, it)) {
                let is_requeued = status.restarts > 0 && changes().any(|it| it.after.is_finished());
                ensure!(status.is_finished() || is_requeued, "job {id} outlives its cancellation");
            }
            let is_stray = changes().any(|it| {
                it.after.submission == action.job
                    && it.after.base() == CANCELLED
                    && it.before.is_none_or(|it| !it.is_finished())
                    && !action.names(it.job, it.after)
            });
            ensure!(
                !is_stray || submission.desc.dependency.is_some(),
                "another task is cancelled too"
            );
        }
        _ => {}
    }
    Ok(())
}

/// Whether an error can describe a job in this state.
fn fits(error: Errno, status: &JobStatus) -> bool {
    let has_ended = status.is_finished() || status.is_completing();
    match error {
        Errno::ESLURM_INVALID_JOB_ID | Errno::ESLURM_ALREADY_DONE => has_ended,
        // Slurm gives this answer also to a new time limit for a job in its grace time.
        Errno::ESLURM_JOB_FINISHED => has_ended || status.grace_end.is_some(),
        Errno::ESLURM_JOB_PENDING => status.base() == PENDING,
        Errno::ESLURM_JOB_NOT_PENDING => status.state != PENDING,
        Errno::ESLURM_JOB_NOT_RUNNING => status.state != RUNNING,
        Errno::ESLURM_JOB_NOT_PENDING_NOR_RUNNING => ![PENDING, RUNNING].contains(&status.state),
        Errno::ESLURM_JOB_SUSPENDED => status.base() == SUSPENDED,
        Errno::ESLURM_JOB_NOT_SUSPENDED => status.state != SUSPENDED,
        _ => true,
    }
}

/// No partition of slurm.conf is called unknown, and no account while associations are not enforced.
pub(super) fn check_names(model: &Model<'_>, exchange: &Exchange) -> Result<(), String> {
    let (partitions, has_accounts) = match &exchange.request {
        Message::RequestSubmitBatchJob(it) | Message::RequestUpdateJob(it) => {
            ([it.partition.as_deref(), None], false)
        }
        Message::RequestCreateReservation(it) => {
            ([it.partition.as_deref(), it.allowed_parts.as_deref()], it.accounts.is_some())
        }
        _ => return Ok(()),
    };
    let needs_partition = matches!(&exchange.request, Message::RequestCreateReservation(it) if it.flags & PART_NODES != 0);
    let is_true = match exchange.outcome() {
        _ if exchange.answered() >= model.followed_until => true,
        Outcome::Refused(Errno::ESLURM_INVALID_PARTITION_NAME) => {
            let mut names = partitions.into_iter().flatten().flat_map(|it| it.split(','));
            needs_partition || names.any(|it| model.site.partition(it).is_none())
        }
        Outcome::Refused(Errno::ESLURM_INVALID_ACCOUNT) if has_accounts => {
            !model.site.options.text("AccountingStorageEnforce").is_empty()
        }
        _ => true,
    };
    ensure!(is_true, "{} gets {:?} for known names", exchange.request.name(), exchange.outcome());
    Ok(())
}
