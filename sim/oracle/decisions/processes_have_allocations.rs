//! A process starts only within a committed allocation, and a node's part of an allocation is
//! released only once the job's processes there have ended (docs/decisions/confirmed-end.md). A node
//! that is out of service, with cause, is exempt.

use super::{Verdict, of_job};
use crate::reference::{Model, NEVER, Run, node_state};
use crate::world::Nanos;
use crate::world::evidence::JobStatus;
use crate::world::history::{Effect, JobProcess};
use crate::world::programs::SITE_PROGRAM;

pub(super) fn check(model: &Model<'_>) -> Verdict {
    let effects = model.history.effects();
    for (nth, (started, effect)) in effects.iter().enumerate() {
        let Effect::Started(process) = effect else { continue };
        let is_end =
            |(_, it): &&(Nanos, Effect)| matches!(it, Effect::Gone(it, _) if it == process);
        let ended = effects[nth..].iter().find(is_end).map_or(NEVER, |(at, _)| *at);
        let Some(job) = process.job else { continue };
        check_process(model, job, process, (*started, ended)).map_err(of_job(job, *started))?;
    }
    let mut runs = model.jobs.values().flat_map(|job| job.runs());
    runs.try_for_each(|run| {
        check_epilog(model, &run).map_err(of_job(run.start().job, run.start().commit.at))
    })
}

/// The batch host runs its `Epilog` after the script, and before it is released.
fn check_epilog(model: &Model<'_>, run: &Run<'_, '_>) -> Result<(), String> {
    let (start, has_epilog) =
        (run.start(), model.site.options.text("Epilog").contains(SITE_PROGRAM));
    let Some(script) = has_epilog.then(|| model.script(run)).flatten() else { return Ok(()) };
    let mut later = model.jobs[&start.job].changes.iter().filter(|it| it.index > start.index);
    let freed = later.find(|it| it.after.shares.iter().all(|share| share.is_freed));
    let Some(((ended, _), freed)) = script.end.as_ref().zip(freed.map(|it| it.commit.at)) else {
        return Ok(());
    };
    let has_run = model.evidence.programs.iter().any(|it| {
        (it.context.as_str(), it.job, it.machine)
            == ("epilog_slurmd", start.job, script.process.machine)
            && *ended <= it.started
            && it.ended <= freed
    });
    let has_failed = start.after.nodes().into_iter().any(|node| model.may_have_failed(node, freed));
    let is_due =
        !has_failed && freed < model.followed_until && model.is_calm(start.commit.at, freed);
    ensure!(has_run || !is_due, "its batch host is released without its Epilog");
    Ok(())
}

fn check_process(
    model: &Model<'_>,
    job: u32,
    process: &JobProcess,
    (started, ended): (Nanos, Nanos),
) -> Result<(), String> {
    let name = model.history.machine_name(process.machine);
    let Some(node) = model.site.nodes.iter().position(|it| it.name == name) else { return Ok(()) };
    let holds = |status: &JobStatus| status.shares.iter().any(|it| it.node == node && !it.is_freed);
    let changes = model.jobs.get(&job).map_or(&[][..], |it| &it.changes);
    let last_held = changes.iter().rposition(|it| it.commit.at <= started && holds(it.after));
    let Some(last_held) = last_held else {
        return Err(format!("a process starts on {name}, which was never allocated to it"));
    };
    let release = changes[last_held..].iter().find(|it| !holds(it.after));
    let Some(release) = release.filter(|it| it.commit.at < ended) else { return Ok(()) };
    let is_lost = !node_state::is_in_service(release.commit.nodes[node])
        && model.may_have_failed(node, release.commit.at);
    ensure!(is_lost, "{name} is released while process {} runs there", process.pid);
    Ok(())
}
