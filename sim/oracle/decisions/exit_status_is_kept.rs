//! A script's exit ends its job promptly, with its exit status, and frees its nodes. The status is
//! lost only with the step daemon or the disk, or in a power loss just after the exit.

use super::{Verdict, of_job, same};
use crate::fault::Act;
use crate::reference::job_state::{COMPLETED, FAILED};
use crate::reference::{Model, NEVER, Run};
use crate::world::evidence::{CommitKind, Script};
use crate::world::history::{Effect, Gone};
use crate::world::{MachineId, Nanos, SECOND};

pub(super) fn check(model: &Model<'_>) -> Verdict {
    for (run, _) in model.runs() {
        let Some(script) = model.script(&run) else { continue };
        let Some((at, Gone::Ended(status))) = script.end else { continue };
        is_prompt(model, &run, at)
            .and_then(|()| is_kept(model, &run, script, (at, status)))
            .map_err(of_job(run.start().job, at))?;
    }
    Ok(())
}

fn is_prompt(model: &Model<'_>, run: &Run<'_, '_>, exit: Nanos) -> Result<(), String> {
    let start = run.start();
    let has_children = model.history.effects().iter().any(|(_, effect)| {
        matches!(effect, Effect::Started(it) if it.job == Some(start.job) && (it.left_behind || it.task.is_some()))
    });
    let mut later = model.jobs[&start.job].changes.iter().filter(|it| it.index > start.index);
    let freed = later.find(|it| it.after.shares.iter().all(|share| share.is_freed));
    let due = exit + model.reaction() + SECOND;
    let is_due = !has_children && model.is_reachable(start.after, exit.min(run.ended()), due);
    ensure!(!is_due || freed.map_or(NEVER, |it| it.commit.at) <= due, "its nodes are freed late");
    Ok(())
}

fn may_be_lost(model: &Model<'_>, machine: MachineId, exit: Nanos) -> bool {
    let is_harmful = |act: &Act| match act {
        Act::KillProcess { machine: on, .. } | Act::Wipe(on) | Act::Trouble(on, _) => {
            *on == machine
        }
        Act::Daemon(fault) => fault.machine() == machine,
        _ => false,
    };
    let is_early_loss = |(at, effect): &(Nanos, Effect)| {
        *effect == Effect::PowerLost(machine) && (exit..exit + model.reaction()).contains(at)
    };
    model.evidence.faults.iter().any(|fault| is_harmful(&fault.act))
        || model.history.effects().iter().any(is_early_loss)
}

fn is_kept(
    model: &Model<'_>,
    run: &Run<'_, '_>,
    script: &Script,
    (exit, status): (Nanos, u32),
) -> Result<(), String> {
    let Some(end) = run.end else { return Ok(()) };
    let is_from_node = match end.commit.kind {
        CommitKind::ScriptEnd => true,
        CommitKind::Registration => run.last().shares.len() == 1 && exit < end.commit.at,
        _ => false,
    };
    if !is_from_node
        || run.last().grace_end.is_some()
        || may_be_lost(model, script.process.machine, exit)
    {
        return Ok(());
    }
    ensure!(exit <= end.commit.at, "it has ended before its script");
    same("its state", end.after.base(), if status == 0 { COMPLETED } else { FAILED })?;
    same("its exit status", end.after.exit_status, status)
}
