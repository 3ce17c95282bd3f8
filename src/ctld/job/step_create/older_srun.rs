//! Completes the step request of an srun before 23.11 to the one that 26.05 would send.
//!
//! Such an srun does not inherit the job's `--cpus-per-task`, and its `--cpus-per-gpu` neither
//! implies `--exact` nor reaches the nodes. Its request stays as it is where scripts depend on that.

use flurm_model::shape::request::flags::CPUS_SET;
use flurm_model::shape::task::requested_tasks;
use flurm_model::{Cluster, Job, Memory, StepSpec, step_flags};

/// The daemons that mpirun starts. They need all CPUs of their nodes, and this srun has no
/// `--external-launcher` to say so.
const LAUNCHERS: [&str; 5] =
    ["orted", "prted", "hydra_pmi_proxy", "hydra_bstrap_proxy", "pmi_proxy"];

/// Lets `--gres=none` override the `--gpus-per-node` that srun has put before it.
pub(super) fn apply_gres_none(spec: &mut StepSpec) {
    let last = spec.asked.per_node.as_deref().and_then(|list| list.rsplit(',').next());
    if last.is_some_and(|entry| entry.eq_ignore_ascii_case("none")) {
        spec.asked.per_node = Some("none".to_owned());
    }
}

/// The job's `--ntasks-per-core`, which srun inherits. It does not inherit the default that
/// `CR_ONE_TASK_PER_CORE` has given the job.
pub(super) fn tasks_per_core(cluster: &Cluster, job: &Job) -> Option<u16> {
    let is_named = job.spec.submit_line.as_ref().is_some_and(|it| it.contains("--ntasks-per-core"));
    let has_default = cluster.settings().one_task_per_core && !is_named;
    job.spec.size.tasks_per_core.filter(|tasks| !has_default || *tasks != 1)
}

/// The request with the CPUs per task or per GPU that the step would have in 26.05, if they differ.
pub(super) fn with_implied_cpus(cluster: &Cluster, job: &Job, spec: &StepSpec) -> Option<StepSpec> {
    let nodes = job.allocation.as_ref()?.shares.iter().map(|share| &share.node);
    if spec.has(step_flags::INTERACTIVE)
        || LAUNCHERS.contains(&spec.name.as_str())
        || crate::slurmd::is_among(cluster, nodes)
    {
        return None;
    }
    let per_task = spec.asked.per_task.iter().flat_map(|list| list.split(','));
    let (own, gres): (Vec<&str>, Vec<&str>) = per_task.partition(|it| it.starts_with("cpu:"));
    let mut implied = spec.clone();
    implied.has_implied_cpus = true;
    if own.is_empty() && spec.asked.cpus_each.is_some() {
        implied.flags &= !step_flags::WHOLE;
        // Without a GPU count, 26.05 leaves the CPUs open, and the step gets the job's GPUs.
        if spec.asked.per_node.as_ref().is_some_and(|it| it.eq_ignore_ascii_case("none"))
            && !spec.asked.per_step.as_ref().is_some_and(|it| it.contains("gres"))
        {
            implied.cpus = 0;
        }
        // `--ntasks-per-core` can need more cores than the CPUs of the GPUs amount to.
        return tasks_per_core(cluster, job).is_none().then_some(implied);
    }
    // A memory limit can also lower the job's count, below the CPUs that its tasks were given.
    let submitted = cluster.submitted_request(job).size.cpus_per_task;
    let each = job.spec.size.cpus_per_task.filter(|each| Some(*each) >= submitted)?;
    // 26.05 tells srun of a raised count only if the limit has split the memory per CPU.
    let is_known =
        Some(each) == submitted || matches!(job.spec.size.memory, Some(Memory::PerCpu(_)));
    let each = submitted.filter(|_| !is_known).unwrap_or(each);
    let applies = match spec.submit_line.is_some()
        && spec.submit_line.as_deref() == job.spec.submit_line.as_deref()
    {
        // The srun that allocated the job does not learn that a memory limit has raised its count.
        true => !own.is_empty() && is_known,
        false => own.is_empty() && inherits(cluster, job, spec, each),
    };
    if !spec.has(step_flags::OVERCOMMIT) {
        implied.flags &= !step_flags::WHOLE;
        implied.cpus = spec.tasks.saturating_mul(each.into());
    }
    let cpus = format!("cpu:{each}");
    implied.asked.per_task = Some([&[cpus.as_str()], &gres[..]].concat().join(","));
    implied.asked.cpus_each = None;
    applies.then_some(implied)
}

/// Whether a step without `--cpus-per-task` takes `each` from its job.
fn inherits(cluster: &Cluster, job: &Job, spec: &StepSpec, each: u16) -> bool {
    let size = &job.spec.size;
    let shares = job.allocation.as_ref().map_or(&[][..], |all| &all.shares);
    let fitting = cluster.tasks_fitting(job);
    // A job of one task whose steps ask for `--exact` divides that task's CPUs among them.
    let divides_task = !spec.has(step_flags::WHOLE) && fitting <= 1;
    // Without a count, this srun starts a task per node, where 26.05 starts as many as fit.
    let leaves_cpus = requested_tasks(&job.spec).is_none()
        && size.tasks_per_node.is_none()
        && spec.tasks as usize == shares.len()
        && (spec.tasks < fitting || Some(each) < size.cpus_per_task);
    let is_requested = job.spec.requests.bitflags & CPUS_SET != 0;
    // This srun drops a `--ntasks-per-node` that contradicts the job's task count.
    let per_node = spec.submit_line.as_deref().and_then(tasks_per_node_in);
    let has_other_tasks =
        per_node.is_some_and(|each| spec.tasks != spec.nodes_max.saturating_mul(each));
    is_requested && !divides_task && !leaves_cpus && !has_other_tasks
}

/// The value of `--ntasks-per-node` in a command line.
fn tasks_per_node_in(line: &str) -> Option<u32> {
    let (_, rest) = line.split_once("--ntasks-per-node")?;
    rest.split(['=', ' ']).nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::tasks_per_node_in;

    #[test]
    fn tasks_per_node_are_read_in_both_spellings() {
        let lines = ["srun --ntasks-per-node=4 a", "srun --ntasks-per-node 12 a", "srun -n4 a"];
        assert_eq!(lines.map(tasks_per_node_in), [Some(4), Some(12), None]);
    }
}
