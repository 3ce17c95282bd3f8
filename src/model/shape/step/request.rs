//! Completes srun's request with what the step inherits from its job and what its GRES imply.

use super::{JobResources, StepOptions, saturate, sum};
use crate::shape::layout::Distribution;
use crate::{
    AskedTres, Cluster, Errno, GresPart, GresRequest, Job, Refusal, Requests, StepSpec, step_flags,
};

const GPU: &str = "gpu";

impl Cluster {
    /// Validates and completes a step request for [`Operation::PlaceStep`](crate::Command).
    ///
    /// `spec` has srun's values: `tasks` is 0 if srun leaves the count open, and the GRES are only
    /// in `asked`.
    ///
    /// # Errors
    /// If the options are invalid or contradict each other or the job.
    pub fn resolve_step(
        &self,
        job: &Job,
        spec: &mut StepSpec,
        options: &mut StepOptions,
    ) -> Result<(), Refusal> {
        if spec.has(step_flags::INTERACTIVE | step_flags::EXTERNAL_LAUNCHER) {
            (spec.tasks, spec.cpus, spec.memory, spec.time_limit) = (1, 0, None, None);
            (spec.asked, spec.ports) = (AskedTres::default(), Some(0));
            *options = StepOptions::default();
            return Ok(());
        }
        let threads = options.threads_per_core.map(u32::from).zip(job.spec.size.threads_used());
        if threads.is_some_and(|(of_step, of_job)| of_step > of_job) {
            return Err(Errno::ESLURM_BAD_THREAD_PER_CORE.into());
        }
        spec.distribution = spec.effective_distribution();
        if !Distribution::from_bits(spec.distribution).is_valid() {
            return Err(Errno::ESLURM_BAD_DIST.into());
        }
        if spec.has(step_flags::OVERCOMMIT) {
            spec.cpus = 0;
        }
        let each = cpus_per_task(&JobResources::idle(self, job), spec);
        options.cpus_per_task = u16::try_from(each).unwrap_or(u16::MAX);
        if options.cpu_freq == [None; 3] {
            options.cpu_freq = job.spec.requests.cpu_freq;
        }
        spec.network = spec.network.take().or_else(|| job.spec.requests.network.clone());
        inherit(&mut spec.asked, &job.spec.requests);
        spec.gres = parse(&spec.asked, &self.settings().gres_types)?;
        size_by_gpus(spec, options.tasks_per_gpu.filter(|tasks| *tasks > 0).map(u32::from))?;
        merge_untyped(&mut spec.gres)
    }

    /// Whether a resolved step could start if its job had no other steps.
    pub fn step_could_run(&self, job: &Job, spec: &StepSpec, options: &StepOptions) -> bool {
        super::place(&JobResources::idle(self, job), spec, options).is_ok()
    }

    /// The number of tasks with the job's `--cpus-per-task` that its allocation holds.
    pub fn tasks_fitting(&self, job: &Job) -> u32 {
        let (all, each) = (JobResources::idle(self, job), job.spec.size.cpus_per_task_or_default());
        sum(all.nodes.iter().map(|node| all.task_cpus(node) / each))
    }
}

fn entries(list: &Option<String>) -> impl Iterator<Item = &str> {
    list.iter().flat_map(|list| list.split(',')).filter(|entry| !entry.is_empty())
}

fn is_gres(entry: &str) -> bool {
    entry.starts_with("gres")
}

/// `--cpus-per-task`, or else an equal part of the step's CPUs if the job has room for that.
fn cpus_per_task(job: &JobResources<'_>, spec: &StepSpec) -> u32 {
    if let Some(count) = entries(&spec.asked.per_task).find_map(|it| it.strip_prefix("cpu:")) {
        return count.parse().unwrap_or(0);
    }
    if spec.asked.cpus_each.is_some() || spec.cpus == 0 || !spec.cpus.is_multiple_of(spec.tasks) {
        return 0;
    }
    let each = spec.cpus / spec.tasks;
    let room = || job.nodes.iter().map(|node| job.task_cpus(node) / each);
    if room().all(|tasks| tasks > 0) && sum(room()) >= spec.tasks { each } else { 0 }
}

/// A step that names no GRES repeats the job's request. `--gres=none` or a count of 0 prevent that.
fn inherit(requested: &mut AskedTres, job: &Requests) {
    let wants_none = requested.per_node.take_if(|list| list.eq_ignore_ascii_case("none")).is_some();
    let lists = [
        (&mut requested.per_step, &job.tres_per_job),
        (&mut requested.per_node, &job.tres_per_node),
        (&mut requested.per_socket, &job.tres_per_socket),
        (&mut requested.per_task, &job.tres_per_task),
    ];
    let inherits = !wants_none && !lists.iter().any(|(own, _)| entries(own).any(is_gres));
    let stays = |entry: &&str| if wants_none { !is_gres(entry) } else { !entry.ends_with(":0") };
    for (own, of_job) in lists {
        let kept = entries(own).filter(stays).collect::<Vec<_>>().join(",");
        *own = if inherits { of_job.clone() } else { Some(kept).filter(|it| !it.is_empty()) };
    }
}

/// One request for each name and type. Of two counts in one list, the later applies.
fn parse(requested: &AskedTres, types: &[String]) -> Result<Vec<GresRequest>, Refusal> {
    type Set = fn(&mut GresRequest, u64);
    let lists: [(&Option<String>, Set); 6] = [
        (&requested.cpus_each, |request, count| request.cpus_each = saturate(count)),
        (&requested.per_step, |request, count| request.per_job = count),
        (&requested.per_node, |request, count| request.per_node = count),
        (&requested.per_socket, |request, count| request.per_socket = count),
        (&requested.per_task, |request, count| request.per_task = count),
        (&requested.memory_each, |request, count| request.memory_each_mb = count),
    ];
    let mut requests = Vec::new();
    for (list, set) in lists {
        let list = entries(list).filter(|entry| is_gres(entry)).collect::<Vec<_>>().join(",");
        let read =
            GresPart::read(&list).map_err(|it| Refusal::new(Errno::ESLURM_INVALID_TRES, it.0))?;
        for entry in read.into_iter().filter(|entry| entry.count > 0) {
            if !types.contains(&entry.name) {
                let text = format!("{} is not among GresTypes", entry.name);
                return Err(Refusal::new(Errno::ESLURM_INVALID_TRES, text));
            }
            set(request_for(&mut requests, entry.name, entry.kind), entry.count);
        }
    }
    Ok(requests)
}

fn request_for(all: &mut Vec<GresRequest>, name: String, kind: Option<String>) -> &mut GresRequest {
    let at = all.iter().position(|it| it.name == name && it.kind == kind).unwrap_or(all.len());
    if at == all.len() {
        all.push(GresRequest { name, kind, ..GresRequest::default() });
    }
    &mut all[at]
}

/// Applies `--ntasks-per-gpu` and `--cpus-per-gpu` to the task, CPU and GPU counts.
fn size_by_gpus(spec: &mut StepSpec, tasks_per_gpu: Option<u32>) -> Result<(), Refusal> {
    let (nodes, tasks) = (u64::from(spec.nodes_min.unwrap_or(1)), u64::from(spec.tasks.max(1)));
    let total = |it: &GresRequest| {
        let by_parts = it.per_node.saturating_mul(nodes).max(it.per_task.saturating_mul(tasks));
        saturate(it.per_job.max(by_parts))
    };
    let mut gpus = sum(spec.gres.iter().filter(|it| it.name == GPU).map(total));
    match tasks_per_gpu {
        Some(_) if gpus == 0 && spec.tasks == 0 => return Err(Errno::SLURM_ERROR.into()),
        Some(each) if gpus == 0 => {
            if !spec.tasks.is_multiple_of(each) {
                let text =
                    format!("task count {tasks} is not a multiple of --ntasks-per-gpu={each}");
                return Err(Refusal::new(Errno::ESLURM_INVALID_GRES, text));
            }
            gpus = spec.tasks / each;
            let request = request_for(&mut spec.gres, GPU.to_owned(), None);
            (request.per_job, request.tasks_each) = (gpus.into(), each);
        }
        Some(each) if (1..gpus.saturating_mul(each)).contains(&spec.tasks) => {
            let cpus_per_task = spec.cpus / spec.tasks;
            spec.tasks = gpus.saturating_mul(each);
            spec.cpus = spec.cpus.max(spec.tasks.saturating_mul(cpus_per_task));
        }
        Some(_) | None => {}
    }
    let cpus_per_gpu = spec.gres.iter().map(|it| it.cpus_each).max().unwrap_or(0);
    if cpus_per_gpu > 0 && spec.cpus > 0 {
        if gpus == 0 {
            return Err(Refusal::new(
                Errno::ESLURM_INVALID_GRES,
                "--cpus-per-gpu requires a GPU count",
            ));
        }
        spec.cpus = gpus.saturating_mul(cpus_per_gpu);
    }
    Ok(())
}

/// Beside typed requests, an untyped one may only give their CPUs and memory per unit.
fn merge_untyped(requests: &mut Vec<GresRequest>) -> Result<(), Refusal> {
    let typed: Vec<String> =
        requests.iter().filter(|it| it.kind.is_some()).map(|it| it.name.clone()).collect();
    let is_generic = |it: &mut GresRequest| it.kind.is_none() && typed.contains(&it.name);
    for generic in requests.extract_if(.., is_generic).collect::<Vec<_>>() {
        if !generic.names_no_number() {
            return Err(Errno::ESLURM_INVALID_GRES_TYPE.into());
        }
        for request in requests.iter_mut().filter(|it| it.name == generic.name) {
            request.cpus_each = request.cpus_each.max(generic.cpus_each);
            request.memory_each_mb = request.memory_each_mb.max(generic.memory_each_mb);
        }
    }
    Ok(())
}
