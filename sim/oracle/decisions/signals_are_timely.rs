//! A job ends at its time limit, less suspensions. Its script gets each signal that is due, on time,
//! and no other: SIGTERM and then SIGKILL after `KillWait`, `--signal`, `scancel --signal`, and those
//! of suspensions.

use flurm_wire::messages::kill_flags::{BATCH, FULL_JOB};
use libc::{SIGCONT, SIGKILL, SIGSTOP, SIGTERM, SIGTSTP};

use super::{Verdict, of_job};
use crate::reference::job_state::{RUNNING, SUSPENDED};
use crate::reference::{Action, Change, MINUTE, Model, NEVER, Outcome, Request, Run};
use crate::world::evidence::Script;
use crate::world::{Nanos, SECOND};

/// A signal that may come from `from` on, and must have come soon after `due`.
struct Expected {
    signal: i32,
    from: Nanos,
    due: Nanos,
}

pub(super) fn check(model: &Model<'_>) -> Verdict {
    for (run, request) in
        model.runs().filter(|(run, _)| model.has_true_clocks && run.ended() <= model.followed_until)
    {
        let signals = |script| has_its_signals(model, &run, request, script);
        ends_in_time(model, &run)
            .and_then(|()| model.script(&run).map_or(Ok(()), signals))
            .map_err(of_job(run.start().job, run.ended().min(model.end)))?;
    }
    Ok(())
}

fn ends_in_time(model: &Model<'_>, run: &Run<'_, '_>) -> Result<(), String> {
    let Some(minutes) = run.last().time_limit_min else { return Ok(()) };
    let end = run.ended().min(model.end - 1);
    let shortly_before = end.saturating_sub(model.reaction() + run.suspensions() * SECOND);
    let was_steady = run.active.iter().all(|change| change.commit.at < shortly_before);
    let is_due = was_steady && run.last().base() == RUNNING && model.is_calm(shortly_before, end);
    let (limit, secs) = (model.site.run_time_max(minutes), run.elapsed(end) / SECOND);
    ensure!(
        !is_due || run.elapsed(shortly_before) <= limit,
        "it ran for {secs} s of {minutes} min"
    );
    Ok(())
}

fn expected(
    model: &Model<'_>,
    run: &Run<'_, '_>,
    request: &Request,
    script: &Script,
) -> Vec<Expected> {
    let (start, ended) = (run.start(), run.ended());
    let kill_wait = model.site.options.number("KillWait").unwrap_or(30) * SECOND;
    // slurmd kills a job at once that it has suspended and not yet resumed.
    let is_recent = |it: &&Change<'_>| {
        !model.is_calm(0, ended) || ended < it.commit.at + 2 * SECOND + model.reaction()
    };
    let was_suspended = run
        .active
        .iter()
        .chain(run.end)
        .filter(is_recent)
        .any(|it| it.before.is_some_and(|it| it.base() == SUSPENDED));
    let earliest_kill = if was_suspended { ended } else { ended + kill_wait };
    let unless_ended = |due: Nanos| if due + model.reaction() < ended { due } else { NEVER };
    let mut all = vec![
        Expected { signal: SIGTERM, from: ended, due: ended },
        Expected { signal: SIGKILL, from: earliest_kill, due: ended + kill_wait },
    ];
    let phases: Vec<_> = run.active.chunk_by(|a, b| a.after.base() == b.after.base()).collect();
    for (nth, phase) in phases.iter().enumerate().skip(1) {
        let signal = if phase[0].after.base() == SUSPENDED { SIGSTOP } else { SIGCONT };
        // SIGSTOP follows SIGTSTP by two seconds.
        let (from, due) = (phase[0].commit.at, phase[0].commit.at + 2 * SECOND);
        let lasts =
            phases.get(nth + 1).is_none_or(|next| due + model.reaction() < next[0].commit.at);
        all.push(Expected { signal, from, due: if lasts { unless_ended(due) } else { NEVER } });
    }
    for action in model.actions_on(start.job, start.after) {
        if let Action::Signal { signal, flags } = action.action
            && flags & (BATCH | FULL_JOB) != 0
        {
            let exchange = action.exchange;
            let is_due = exchange.outcome() == Outcome::Done && run.suspensions() == 0;
            let due = if is_due { unless_ended(exchange.answered()) } else { NEVER };
            all.push(Expected { signal: signal.into(), from: exchange.sent, due });
        }
    }
    let desc = &request.desc;
    if desc.warn_signal != 0 && desc.warn_flags & BATCH != 0 {
        let limits = || run.active.iter().filter_map(|it| it.after.time_limit_min);
        let limit = limits().min().map_or(NEVER, |minutes| u64::from(minutes) * MINUTE);
        let lead = u64::from(desc.warn_time) * SECOND;
        let at = start.commit.decided + limit.saturating_sub(lead);
        let is_due = run.suspensions() == 0 && limits().min() == limits().max() && lead < limit;
        let due = if is_due { unless_ended(at) } else { NEVER };
        all.push(Expected {
            signal: desc.warn_signal.into(),
            from: at.saturating_sub(SECOND),
            due,
        });
    }
    // A signal may overtake the launch.
    all.iter_mut()
        .filter(|it| it.from < script.started + model.reaction())
        .for_each(|it| it.due = NEVER);
    all
}

fn has_its_signals(
    model: &Model<'_>,
    run: &Run<'_, '_>,
    request: &Request,
    script: &Script,
) -> Result<(), String> {
    let (expected, status) = (expected(model, run, request, script), run.start().after);
    let gone = script.end.map_or(NEVER, |(at, _)| at);
    for Expected { signal, from, due } in &expected {
        let latest = due + model.reaction();
        let has_come =
            script.signals.iter().any(|(at, it)| it == signal && (*from..=latest).contains(at));
        let is_due = latest < gone && model.is_reachable(status, run.ended().min(*from), latest);
        ensure!(has_come || !is_due, "signal {signal} is late: {:?}", script.signals);
    }
    for (at, signal) in script.signals.iter().filter(|(_, it)| ![0, SIGCONT, SIGTSTP].contains(it))
    {
        let causes = expected.iter().filter(|it| it.signal == *signal && it.from <= *at).count();
        let count = script.signals.iter().filter(|(other, it)| it == signal && other <= at).count();
        let may_repeat = [SIGKILL, SIGTERM, SIGSTOP].contains(signal) || !model.is_calm(0, *at);
        let is_cleanup = [SIGKILL, SIGTERM].contains(signal)
            && (run.ended() < script.started + model.reaction()
                || status.nodes().into_iter().any(|node| model.may_have_failed(node, *at)));
        let is_caused = causes >= if may_repeat { 1 } else { count };
        ensure!(is_caused || is_cleanup, "signal {signal} has no cause: {:?}", script.signals);
    }
    Ok(())
}
