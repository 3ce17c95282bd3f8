//! Every preemption: the victims rank lower, their resources suffice and are needed, and each gets
//! its `PreemptMode` and `GraceTime` (Slurm's "Preemption").

use super::{Verdict, of_job, same};
use crate::reference::{Holder, Model, Moment, Plan, Truth, job_state};
use crate::world::SECOND;
use crate::world::evidence::CommitKind;

pub(super) fn check(model: &Model<'_>) -> Verdict {
    for (index, commit) in model.evidence.commits.iter().enumerate() {
        let CommitKind::Preemption { job, partition, victims } = &commit.kind else { continue };
        // A stale decision is refused, and changes no job.
        if !model.changes().any(|change| change.index == index) {
            continue;
        }
        let preemptor = (*job, partition.as_str());
        let verdict = model.at_some_origin(index, |at| are_needed(model, preemptor, victims, at));
        verdict.map_err(of_job(*job, commit.at))?;
        if let Some(victim) = victims.iter().find(|it| is_exempt(model, **it, index) == Some(true))
        {
            return Err((commit.at, format!("job {victim} is preempted within PreemptExemptTime")));
        }
        for victim in victims.iter().filter(|_| model.knows_policies() && model.has_true_clocks) {
            meets_its_mode(model, *victim, index)
                .unwrap_or(Ok(()))
                .map_err(of_job(*victim, commit.at))?;
        }
    }
    Ok(())
}

fn are_needed(
    model: &Model<'_>,
    preemptor: (u32, &str),
    victims: &[u32],
    at: Moment,
) -> Option<Result<(), String>> {
    let Some(queue) = model.queue(at).filter(|it| it.is_predictable) else { return Some(Ok(())) };
    let Some(entry) =
        queue.entries.iter().find(|it| (it.job, it.partition.name.as_str()) == preemptor)
    else {
        return Some(Err("it preempts although it is not eligible".into()));
    };
    let holder = |job: &u32| queue.holders.iter().find(|it| it.job == *job);
    let chosen: Vec<&Holder<'_>> = victims.iter().map(holder).collect::<Option<_>>()?;
    let is_leaving = |it: &Holder<'_>| !it.status.is_active() || it.status.grace_end.is_some();
    // Resources that are being released may be promised to another job.
    let has_rival =
        queue.entries.iter().any(|it| !std::ptr::eq(it, entry) && !entry.is_certainly_ahead_of(it));
    let is_contended = has_rival || entry.status.tasks.len() > 1;
    let placements = |gone: &dyn Fn(&Holder<'_>) -> bool| {
        Plan::new(&queue, |it| !gone(it)).placements(entry, at.now)
    };
    let is_needed = |spared: &&u32, nodes: &Vec<usize>| {
        let is_gone =
            |it: &Holder<'_>| is_leaving(it) || it.job != **spared && victims.contains(&it.job);
        !placements(&is_gone).contains(nodes)
    };
    // Slurm removes jobs until the preemptor fits, and repeats that twice with the last one first.
    // So a third victim may be needless, and so may any that shares one of several nodes.
    let needed_min = if entry.request.nodes == 1 { victims.len().min(2) } else { 1 };
    let justifies = |nodes: &Vec<usize>| {
        let is_there = |it: &&Holder<'_>| it.status.nodes().iter().any(|node| nodes.contains(node));
        chosen.iter().all(is_there)
            && (is_contended
                || victims.iter().filter(|it| is_needed(it, nodes)).count() >= needed_min)
    };
    let mut after = queue.clone();
    after.holders.retain(|it| !is_leaving(it) && !victims.contains(&it.job));
    let fault = if !chosen.iter().all(|victim| model.may_preempt(entry, victim)) {
        "it may not preempt all of them"
    } else if !is_contended && !placements(&is_leaving).is_empty() {
        "it needs none of them"
    } else if after.is_limited(entry) == Truth::Yes {
        "a limit keeps it from starting"
    } else if !Plan::new(&after, |_| true).placements(entry, at.now).iter().any(justifies) {
        "they are too few or too many"
    } else {
        flurm_base::sometimes!("the reference model judged a preemption");
        return Some(Ok(()));
    };
    Some(Err(format!("it preempts {victims:?}, but {fault}\n{queue}")))
}

fn meets_its_mode(model: &Model<'_>, job: u32, index: usize) -> Option<Result<(), String>> {
    let decided = model.evidence.commits[index].decided;
    let (at, timeline) = (Moment { commits: index, now: decided }, model.jobs.get(&job)?);
    let (victim, run) = (model.holder(job, timeline.at(at)?, at)?, timeline.run_at(at)?);
    let grace = model.preemption_options(&victim).and_then(|it| it.number("GraceTime"));
    let due = decided + grace.unwrap_or(0) * SECOND;
    let end = run.end?;
    let is_alone = model.actions_on(job, victim.status).all(|it| it.exchange.answered() < decided);
    let limit = victim.until.min(model.reserved_until(victim.request));
    (is_alone && due + SECOND < limit && model.is_calm(decided, end.commit.at)).then_some(())?;
    let is_early = end.commit.at + SECOND < due && end.commit.kind != CommitKind::ScriptEnd;
    if is_early || end.commit.at > due + model.reaction() {
        return Some(Err(format!("it did not get {grace:?} s of grace")));
    }
    let is_requeued = model.preempt_mode(&victim) == "REQUEUE" && victim.request.may_requeue;
    let expected = if is_requeued { job_state::PENDING } else { job_state::PREEMPTED };
    Some(same("its state after the preemption", end.after.base(), expected))
}

fn is_exempt(model: &Model<'_>, job: u32, index: usize) -> Option<bool> {
    let (minutes, secs) = model.site.options.text("PreemptExemptTime").split_once(':')?;
    let exempt = (minutes.parse::<u64>().ok()? * 60 + secs.parse::<u64>().ok()?) * SECOND;
    let at = Moment { commits: index, now: model.evidence.commits[index].at };
    let start = model.jobs.get(&job)?.at(at)?.start?;
    Some(model.has_true_clocks && at.now + SECOND < start + exempt)
}
