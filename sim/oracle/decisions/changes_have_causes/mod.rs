//! A job is refused, cancelled, requeued, suspended, held or timed out only for a cause, and each
//! acknowledged request has taken effect.

mod requests;

use flurm_wire::{Errno, Message};

use super::{Verdict, of_job, same};
use crate::oracle::resources::idle_warning_time;
use crate::reference::job_state::{
    CANCELLED, COMPLETED, DEADLINE, FAILED, PENDING, PREEMPTED, RUNNING, SUSPENDED, TIMEOUT,
};
use crate::reference::{Action, Change, JobAction, MINUTE, Model, NEVER, Outcome, Request, Truth};
use crate::workload::SUBMIT_KEY;
use crate::world::SECOND;
use crate::world::evidence::{CommitKind, Exchange, JobStatus};

pub(super) fn check(model: &Model<'_>) -> Verdict {
    for change in model.changes() {
        let Some(request) = model.steady_request(change) else { continue };
        match change.before {
            Some(before) => has_cause(model, change, before, request),
            None => same("its hold", change.after.is_held, request.desc.priority == 0).and(same(
                "its array",
                &submitted_tasks(change),
                &request.tasks,
            )),
        }
        .map_err(of_job(change.job, change.commit.at))?;
    }
    for action in &model.actions {
        (has_effect(model, action).and_then(|()| requests::check_action(model, action)))
            .map_err(of_job(action.job, action.exchange.sent))?;
    }
    for exchange in &model.evidence.exchanges {
        requests::check_names(model, exchange).map_err(|text| (exchange.sent, text))?;
    }
    match model.evidence.exchanges.iter().find(|it| is_wrongly_refused(model, it) == Some(true)) {
        Some(it) => Err((it.sent, format!("a valid submission got {:?}", it.reply))),
        None => Ok(()),
    }
}

/// The tasks of a new array, which may have been split at once.
fn submitted_tasks(change: &Change<'_>) -> Vec<u32> {
    let records = change.commit.jobs.iter().filter_map(|(_, status)| status.as_ref());
    let own = records.filter(|it| it.submission == change.after.submission);
    let mut tasks: Vec<u32> = own.flat_map(|it| it.tasks.clone()).collect();
    tasks.sort_unstable();
    tasks
}

fn has_cause(
    model: &Model<'_>,
    change: &Change<'_>,
    before: &JobStatus,
    request: &Request,
) -> Result<(), String> {
    let (now, after) = (change.commit.at, change.after);
    let was_requested = |action: Action<'_>| {
        let mut open = model.actions_on(change.job, before).filter(|it| it.action == action);
        open.any(|it| (it.exchange.sent..=it.exchange.answered()).contains(&now))
    };
    let was_requeued =
        [false, true].into_iter().any(|holds| was_requested(Action::Requeue { holds }));
    let is_victim = before.grace_end.is_some()
        || matches!(&change.commit.kind, CommitKind::Preemption { victims, .. } if victims.contains(&change.job));
    let node_failed = || before.nodes().into_iter().any(|node| model.may_have_failed(node, now));
    let is_reserved = !request.reservation().is_empty();
    let is_gang = model.site.options.has("PreemptMode", "GANG");
    // `only_idle_gpus_are_reclaimed` checks the warning and what follows it.
    let is_idle = || idle_warning_time(model.history, change.job).is_some_and(|at| at <= now);
    if after.restarts != before.restarts {
        same("its restart count", after.restarts, before.restarts + 1)?;
        ensure!(request.may_requeue, "it is requeued despite --no-requeue");
        ensure!(
            was_requeued || is_victim || node_failed() || is_idle(),
            "it is requeued without cause"
        );
        return Ok(());
    }
    if after.is_held != before.is_held && !after.is_finished() {
        let action = if after.is_held { Action::Hold } else { Action::Release };
        let is_caused = was_requested(action) || was_requeued || is_reserved || node_failed();
        ensure!(is_caused, "nobody has asked for {action:?}");
    }
    let is_caused = match (before.base(), after.base()) {
        (from, to) if from == to => true,
        (PENDING, RUNNING) => true,
        (_, SUSPENDED) => was_requested(Action::Suspend) || is_gang,
        (SUSPENDED, RUNNING) => was_requested(Action::Resume) || is_gang,
        (_, CANCELLED) if was_requested(Action::Cancel) => true,
        (RUNNING, CANCELLED) if is_idle() => true,
        (PENDING, CANCELLED) => {
            let next = model.moment(now);
            let is_unmet = |task| model.dependencies_met(before, request, task, next) != Truth::Yes;
            request.desc.bitflags != 0 && is_unmet(after.tasks.first().copied())
        }
        (RUNNING | SUSPENDED, COMPLETED | FAILED) => {
            change.commit.kind == CommitKind::ScriptEnd || node_failed()
        }
        (RUNNING | SUSPENDED, TIMEOUT) => {
            let limit =
                before.time_limit_min.map_or(NEVER, |minutes| model.site.run_time_max(minutes));
            let run = model.jobs[&change.job].run_at(change.moment());
            let is_over =
                run.is_some_and(|run| run.elapsed(now) + (1 + run.suspensions()) * SECOND >= limit);
            let mut own = model.reservations.iter().filter(|it| it.name == request.reservation());
            is_over || own.any(|it| it.end <= now) || !model.has_true_clocks
        }
        (RUNNING | SUSPENDED, PREEMPTED) => is_victim,
        (PENDING, DEADLINE) => {
            let end = now + u64::from(request.desc.time_limit.min(1 << 20)) * MINUTE + SECOND;
            request.deadline.is_some_and(|deadline| deadline <= end || !model.has_true_clocks)
        }
        _ => node_failed(),
    };
    let [from, to] = [before, after].map(|it| crate::oracle::state_name(it.base()));
    ensure!(is_caused, "it goes from {from} to {to} without cause");
    Ok(())
}

fn has_effect(model: &Model<'_>, action: &JobAction<'_>) -> Result<(), String> {
    let exchange = action.exchange;
    let (requested, answered) = (model.moment(exchange.sent), model.moment(exchange.answered()));
    for (id, first) in model.statuses(requested).filter(|(id, it)| action.names(*id, it)) {
        let Some(request) = model.request(first, exchange.answered()) else { continue };
        let later = &model.jobs[&id].until(answered)[model.jobs[&id].until(requested).len()..];
        let shows = |it: &JobStatus| match action.action {
            Action::Cancel => it.is_finished() || !action.names(id, it),
            Action::Requeue { holds } => it.base() == PENDING && (it.is_held || !holds),
            Action::Suspend => it.base() != RUNNING,
            Action::Resume => it.base() != SUSPENDED || model.site.shares_cpus(),
            Action::Hold => it.is_held || it.base() != PENDING,
            Action::Release => !it.is_held || it.base() != PENDING,
            Action::Update(change) if change.time_limit < flurm_wire::NO_VAL => {
                it.time_limit_min == Some(change.time_limit)
            }
            Action::Update(_) | Action::Signal { .. } => true,
        };
        let is_possible = match action.action {
            Action::Cancel => !first.is_finished(),
            Action::Requeue { .. } => first.state == RUNNING && request.may_requeue,
            Action::Suspend => first.state == RUNNING,
            Action::Resume => first.state == SUSPENDED && !model.site.shares_cpus(),
            Action::Hold | Action::Release => {
                first.state == PENDING && request.reservation().is_empty()
            }
            Action::Update(_) | Action::Signal { .. } => false,
        };
        match exchange.outcome() {
            Outcome::Done => {
                // A request for some tasks of an array gives them records of their own.
                let mut split = model.changes().filter(|it| {
                    (requested.commits..answered.commits).contains(&it.index)
                        && it.after.tasks.iter().any(|task| first.tasks.contains(task))
                        && action.names(it.job, it.after)
                        && later.iter().any(|own| !action.names(id, own.after))
                });
                let is_shown = shows(first)
                    || later.iter().any(|change| shows(change.after))
                    || split.any(|change| shows(change.after));
                ensure!(is_shown, "{:?} is acknowledged and has no effect", action.action);
            }
            Outcome::Refused(error)
                if exchange.uid == 0 && later.is_empty() && first.tasks.is_empty() =>
            {
                ensure!(!is_possible, "{:?} is refused: {error}", action.action);
            }
            _ => {}
        }
    }
    Ok(())
}

/// Whether a submission that each of its partitions could run was refused.
fn is_wrongly_refused(model: &Model<'_>, exchange: &Exchange) -> Option<bool> {
    let Message::RequestSubmitBatchJob(desc) = &exchange.request else { return None };
    let Outcome::Refused(error) = exchange.outcome() else { return None };
    let (request, site) = (Request::submitted(model.history, desc, exchange.release)?, model.site);
    let can_run = |name: &String| {
        site.partition(name).is_some_and(|partition| {
            let fits = |node: &&usize| {
                let (amount, size) =
                    (request.allocated_on(&site.nodes[**node]), site.nodes[**node].size);
                request.suitable.contains(node) && (0..3).all(|tres| amount[tres] <= size[tres])
            };
            let nodes: Vec<&usize> = partition.nodes.iter().filter(fits).collect();
            request.nodes <= nodes.len()
                && model.admits(partition, &request)
                && request.required.iter().all(|node| nodes.contains(&node))
                && request.time_limit(partition).unwrap_or(u64::MAX)
                    <= request.time_limit_max(partition).unwrap_or(u64::MAX)
        })
    };
    let has_licenses =
        |(name, count): &(String, u64)| site.options.item("Licenses", name) >= Some(*count as f64);
    let is_plain = request.dependency().is_empty()
        && request.reservation().is_empty()
        && desc.qos.is_none()
        && request.nice() >= 0
        && request.deadline.is_none();
    let has_key = desc.environment.iter().any(|it| it.starts_with(SUBMIT_KEY));
    Some(
        model.knows_policies()
            && exchange.answered() < model.followed_until
            && model.is_calm(exchange.sent, exchange.answered())
            && is_plain
            && (exchange.uid == desc.user_id || exchange.uid == 0)
            && ![Errno::ESLURM_ACCOUNTING_POLICY, Errno::ESLURM_INVALID_ACCOUNT].contains(&error)
            && !(error == Errno::ESLURM_DUPLICATE_JOB_ID && has_key)
            && !(error == Errno::ESLURM_WRITING_TO_FILE && model.evidence.has_finite_disks)
            && request.licenses.iter().all(has_licenses)
            && request.partitions.iter().all(can_run),
    )
}
