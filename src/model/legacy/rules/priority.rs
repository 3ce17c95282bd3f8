//! Priorities below cluster version 22.

use std::cmp::Reverse;

use flurm_base::JobId;

use crate::cluster::apply::{Context, Outcome};
use crate::priority::top::{Queue, top_priorities};
use crate::{Actor, Cluster, Factors, Job, Multifactor, PartitionName, PriorityCalculator, Reply};

/// Adds the factors of age, size and TRES to the others.
pub(crate) fn factors(
    calculator: &PriorityCalculator<'_>,
    job: &Job,
    partition: &PartitionName,
    rules: &Multifactor,
    others: Factors,
) -> Factors {
    let (cluster, now, size) = (calculator.cluster, calculator.now, &job.spec.size);
    let since = job.accrues_since().filter(|since| *since <= now && !job.is_blocked(now));
    let cpus =
        job.allocation.as_ref().map(|all| all.cpus()).or(size.cpus_max).unwrap_or(size.cpus_min);
    let conf = cluster.partition(partition).map(|one| &*one.conf);
    let share = calculator.size_of(job, conf, rules, size.nodes_min.into(), cpus.into());
    let requested = || cluster.minimum_tres(&job.spec);
    Factors {
        age: calculator.age(job, rules, since) * f64::from(rules.age),
        size: share * f64::from(rules.size),
        tres: calculator
            .tres(partition, rules, requested, |share, weight| share * weight / 1_000.0),
        ..others
    }
}

/// A job gains no more than its nice value, and the others get distinct priorities.
pub(super) fn top(
    cluster: &mut Cluster,
    cx: &mut Context<'_>,
    by: Actor,
    wanted: &[JobId],
) -> Outcome {
    let Queue { jobs, mut others, before } = cluster.queue_of(cx.at, by, wanted)?;
    others.retain(|id| cluster.jobs[id].priority > 1);
    others.sort_by_key(|id| (Reverse(before[id]), cluster.jobs[id].submit));
    let (mut owed, mut last) = (0, 0);
    for (id, next) in top_priorities(&jobs, &others, &before) {
        let nice = (next - before[&id]).min(cluster.jobs[&id].spec.nice.into());
        cluster.move_in_queue(cx, id, next, -nice);
        (owed, last) = (owed + nice, next);
    }
    for (id, left) in others.iter().zip((1..=others.len() as i64).rev()) {
        last = (before[id] - owed / left).min(last - 1).max(1);
        owed -= before[id] - last;
        cluster.move_in_queue(cx, *id, last, before[id] - last);
    }
    Ok(Reply::Done)
}
