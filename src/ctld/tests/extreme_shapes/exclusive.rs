//! Checks that jobs divide the drawn hardware, and that steps divide their job's allocation.

use std::collections::BTreeSet;

use flurm_base::{BitSet, JobId};
use flurm_model::{Cluster, GresHeld, JobBase, step_flags};

use super::site::{SHARDS_PER_GPU, Site};

fn named<'a>(gres: &'a [GresHeld], name: &'a str) -> impl Iterator<Item = &'a GresHeld> {
    gres.iter().filter(move |held| held.name == name)
}

fn gpus(gres: &[GresHeld]) -> impl Iterator<Item = u32> {
    named(gres, "gpu").flat_map(|held| {
        assert_eq!(held.devices.len() as u64, held.count, "{held:?}");
        held.devices.iter().copied()
    })
}

fn shards(gres: &[GresHeld]) -> u64 {
    named(gres, "shard").map(|held| held.count).sum()
}

pub(crate) fn check_jobs(site: &Site, cluster: &Cluster) {
    for (name, node) in &site.nodes {
        let running = cluster.jobs().filter(|job| job.base == JobBase::Running);
        let all = running.flat_map(|job| &job.allocation).flat_map(|all| &all.shares);
        let shares: Vec<_> = all.filter(|share| share.node == *name).collect();
        let mut cores = BitSet::full(node.cores);
        let mut free: BTreeSet<u32> = (0..node.gpus).collect();
        for share in &shares {
            assert!(share.cpus > 0 && !share.cores.is_empty(), "no CPUs: {share:?}");
            assert!(share.cores.iter().all(|core| cores.remove(core)), "job cores: {shares:?}");
            assert!(gpus(&share.gres).all(|gpu| free.remove(&gpu)), "job GPUs: {shares:?}");
        }
        // An exclusive job holds both the GPUs and their shards.
        let mut used = vec![0; node.gpus as usize];
        let partial = shares.iter().filter(|share| !share.whole_node);
        for held in partial.flat_map(|share| named(&share.gres, "shard")) {
            assert!(held.devices.iter().all(|gpu| free.contains(gpu)), "shared GPUs: {shares:?}");
            used[held.devices[0] as usize] += held.count;
        }
        assert!(used.iter().all(|count| *count <= SHARDS_PER_GPU), "job shards: {shares:?}");
        let memory = || shares.iter().map(|share| share.memory_mb).sum::<u64>();
        let fits = !site.counts_memory || memory() <= node.facts.real_memory_mb;
        assert!(fits, "job memory: {shares:?}");
    }
}

pub(crate) fn check_steps(site: &Site, cluster: &Cluster, job: JobId) {
    let all = cluster.steps_of(job).into_iter().flat_map(|steps| steps.running.values());
    let steps: Vec<_> = all.collect();
    for step in &steps {
        let mut ranks: Vec<u32> = step.parts.iter().flat_map(|part| part.tasks.clone()).collect();
        ranks.sort_unstable();
        assert!(ranks.into_iter().eq(0..step.spec.tasks), "ranks: {step:?}");
    }
    let allocation = cluster.job(job).and_then(|job| job.allocation.as_ref());
    for share in &allocation.expect("the job runs").shares {
        let (mut cores, mut cpus, mut memory) = (share.cores.clone(), 0, 0);
        let (mut free, mut used_shards) = (gpus(&share.gres).collect::<BTreeSet<_>>(), 0);
        for step in &steps {
            let Some(part) = step.parts.iter().find(|it| it.node == share.node) else { continue };
            let require = |holds: bool, what: &str| {
                assert!(holds, "step {what}: {}.{} has {part:?} of {share:?}", job.0, step.number);
            };
            require(!part.cores.is_empty() && part.cores.is_subset(&share.cores), "confinement");
            require(gpus(&part.gres).all(|gpu| gpus(&share.gres).any(|it| it == gpu)), "devices");
            if step.spec.has(step_flags::OVERLAP | step_flags::EXTERNAL_LAUNCHER) {
                continue;
            }
            // Slurm gives all of the job's cores to a step with a task for each core of the node.
            // A step that needs them all also gets them beside steps without CPUs of their own, as
            // with `--exact --overcommit` (source: `_pick_step_cores`, `_step_alloc_lps`).
            let needs_all = step.spec.has(step_flags::WHOLE) || part.cores == share.cores;
            let takes_all =
                part.tasks.len() == site.nodes[&share.node].cores || (needs_all && cpus == 0);
            cpus += u64::from(part.cpus);
            require(takes_all || part.cores.is_subset(&cores), "cores");
            cores.subtract(&part.cores);
            require(gpus(&part.gres).all(|gpu| free.remove(&gpu)), "GPUs");
            used_shards += shards(&part.gres);
            require(used_shards <= shards(&share.gres), "shards");
            memory += part.memory_counted_mb;
            require(memory <= share.memory_mb, "memory");
        }
    }
}
