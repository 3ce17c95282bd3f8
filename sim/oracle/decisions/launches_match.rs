//! A started job's script runs promptly, on its first node, as its owner, and with the environment
//! that sbatch(1) describes.

use super::{Verdict, of_job, same};
use crate::reference::{Model, Request, job_state, user_name};
use crate::workload::SUBMIT_KEY;
use crate::world::evidence::{JobStatus, Script};

pub(super) fn check(model: &Model<'_>) -> Verdict {
    for (run, request) in model.runs() {
        let start = run.start();
        let (began, due) = (start.commit.at, start.commit.at + model.reaction());
        let script = model.script(&run);
        let is_due = due < run.ended()
            && model.is_reachable(start.after, began, due)
            && run.active.iter().all(|it| it.after.base() == job_state::RUNNING);
        let is_unchanged = |script: &&Script| {
            model.request(start.after, script.started).is_some_and(|it| std::ptr::eq(it, request))
        };
        match script.filter(is_unchanged) {
            _ if is_due && script.is_none_or(|it| it.started > due) => {
                Err("its launch is late".into())
            }
            Some(script) => matches(model, script, start.after, request),
            None => Ok(()),
        }
        .map_err(of_job(start.job, began))?;
    }
    Ok(())
}

fn matches(
    model: &Model<'_>,
    script: &Script,
    status: &JobStatus,
    request: &Request,
) -> Result<(), String> {
    let (desc, tasks, site) = (&request.desc, &request.tasks, model.site);
    let Some(first) = status.shares.iter().min_by_key(|share| share.node) else { return Ok(()) };
    let Some(host) = site.nodes.get(first.node) else { return Ok(()) };
    same("its batch host", model.history.machine_name(script.process.machine), &host.name)?;
    same("its user", script.process.uid, desc.user_id)?;
    let in_array = |value: u32| (!tasks.is_empty()).then_some(value);
    let numbers = [
        ("SLURM_JOB_UID", Some(desc.user_id)),
        ("SLURM_JOB_GID", Some(desc.group_id)),
        ("SLURM_JOB_NUM_NODES", Some(request.nodes as u32)),
        ("SLURM_CPUS_ON_NODE", Some(first.cpus as u32)),
        ("SLURM_ARRAY_JOB_ID", in_array(status.submission)),
        ("SLURM_ARRAY_TASK_ID", status.tasks.first().copied()),
        ("SLURM_ARRAY_TASK_COUNT", in_array(tasks.len() as u32)),
        ("SLURM_ARRAY_TASK_MIN", tasks.first().copied()),
        ("SLURM_ARRAY_TASK_MAX", tasks.last().copied()),
        ("SLURM_GPUS_ON_NODE", (first.gpus > 0).then_some(first.gpus as u32)),
    ];
    for (name, expected) in numbers {
        same(name, script.variable(name), expected.map(|it| it.to_string()).as_deref())?;
    }
    let mut texts = vec![
        ("SLURM_JOB_NAME", desc.name.as_deref().unwrap_or_default()),
        ("SLURM_JOB_USER", user_name(desc.user_id)),
        ("SLURM_JOB_PARTITION", &status.partition),
        ("SLURM_CLUSTER_NAME", site.options.text("ClusterName")),
        ("SLURMD_NODENAME", &host.name),
    ];
    // A job that inherited its submit key could not submit another job.
    let exported = desc.environment.iter().filter_map(|pair| pair.split_once('='));
    texts.extend(exported.map(|(name, it)| (name, if name == SUBMIT_KEY { "" } else { it })));
    if model.knows_policies() && model.enforces_limits() {
        texts.extend([("SLURM_JOB_ACCOUNT", &*request.account), ("SLURM_JOB_QOS", &request.qos)]);
    }
    texts.extend(desc.reservation.as_deref().map(|name| ("SLURM_JOB_RESERVATION", name)));
    for (name, expected) in texts {
        same(name, script.variable(name).unwrap_or_default(), expected)?;
    }
    let devices = script.variable("CUDA_VISIBLE_DEVICES").unwrap_or_default();
    same("its number of devices", devices.split_terminator(',').count() as u64, first.gpus)?;
    let list = script.variable("SLURM_JOB_NODELIST").unwrap_or_default();
    same("SLURM_JOB_NODELIST", site.nodes_named(list), status.nodes())
}
