//! The variables that name the devices of a batch script, a step or a task.

use std::collections::BTreeMap;

use flurm_base::BitSet;

use super::mask::wide_mask;
use super::{Affinity, DeviceRule, Variables};

/// A GRES whose devices are named in variables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeviceKind {
    /// Whole GPUs.
    Gpu,
    /// Percentages of a GPU.
    Mps,
    /// Shards of GPUs.
    Shard,
    /// Network adapters.
    Nic,
}

impl DeviceKind {
    /// Every kind, with its GRES name.
    pub const ALL: [(Self, &str); 4] =
        [(Self::Gpu, "gpu"), (Self::Mps, "mps"), (Self::Shard, "shard"), (Self::Nic, "nic")];
}

/// Whether devices are listed in `SLURM_JOB_*` or `SLURM_STEP_*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// A batch script, an interactive step, a prolog or an epilog.
    Job,
    /// The tasks of any other step.
    Step,
}

/// A device of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Device {
    /// The kernel CPU IDs of its `Cores`; empty without them.
    pub cpus: BitSet,
    /// Its units of a shared GRES.
    pub capacity: u64,
    /// The number that ends its file name.
    pub file_number: usize,
    /// The name that the runtimes' variables use instead of its number.
    pub uuid: Option<String>,
}

/// What a job or step has of one GRES on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceShare {
    /// The GRES.
    pub kind: DeviceKind,
    /// The node's devices, by the number that their driver gives them.
    pub installed: BTreeMap<usize, Device>,
    /// The variables by which the node's GPU runtimes select devices.
    pub gpu_variables: Vec<&'static str>,
    /// A device cgroup hides the other devices, so the driver numbers these from 0.
    pub constrained: bool,
    /// The allocated count; `None` if the GRES is not allocated on any node.
    pub count: Option<u64>,
    /// The allocated units of each device.
    pub amounts: BTreeMap<usize, u64>,
}

impl DeviceShare {
    /// No allocation, on a node without devices.
    pub fn new(kind: DeviceKind) -> Self {
        let (installed, gpu_variables, amounts) = Default::default();
        Self { kind, installed, gpu_variables, constrained: false, count: None, amounts }
    }

    /// Sets the variables of the allocated `shares`, and unsets those of the others.
    pub fn export_all(shares: &[Self], scope: Scope, variables: &mut Variables) {
        let has_gpus = shares.iter().any(|it| it.kind == DeviceKind::Gpu && it.count.is_some());
        for share in shares {
            share.hide(scope, variables);
            match share.kind {
                DeviceKind::Gpu => variables.unset("SLURM_GPUS_ON_NODE"),
                DeviceKind::Mps => variables.unset("CUDA_MPS_ACTIVE_THREAD_PERCENTAGE"),
                DeviceKind::Shard if !has_gpus => variables.unset("SLURM_SHARDS_ON_NODE"),
                DeviceKind::Shard | DeviceKind::Nic => {}
            }
        }
        for share in shares {
            let Some(first) = share.amounts.keys().next() else { continue };
            share.show(scope, &share.amounts.keys().copied().collect(), variables);
            let count = share.count.unwrap_or(0);
            match share.kind {
                DeviceKind::Nic => continue,
                DeviceKind::Gpu => {}
                DeviceKind::Shard => variables.set("SLURM_SHARDS_ON_NODE", count),
                DeviceKind::Mps => {
                    let whole = share.installed.get(first).map_or(0, |device| device.capacity);
                    let percent = count.saturating_mul(100).checked_div(whole).unwrap_or(0);
                    variables.set("CUDA_MPS_ACTIVE_THREAD_PERCENTAGE", percent.max(1));
                }
            }
            variables.set("SLURM_GPUS_ON_NODE", share.amounts.len());
        }
    }

    /// Sets the variables that list devices to `devices`.
    pub fn show(&self, scope: Scope, devices: &BitSet, variables: &mut Variables) {
        let (of_slurm, of_runtimes) = self.list_variables(scope);
        variables.set(of_slurm, self.list(devices, false));
        let uuid = |device: usize| self.installed.get(&device)?.uuid.as_deref();
        let uuids = devices.iter().map(uuid).collect::<Option<Vec<_>>>();
        let seen = uuids.map_or_else(|| self.list(devices, self.constrained), |it| it.join(","));
        of_runtimes.iter().for_each(|name| variables.set(name, &seen));
    }

    /// Unsets the variables that list devices.
    pub fn hide(&self, scope: Scope, variables: &mut Variables) {
        let (of_slurm, of_runtimes) = self.list_variables(scope);
        of_runtimes.iter().chain([&of_slurm]).for_each(|name| variables.unset(name));
    }

    /// Applies `--gres-flags=allow-task-sharing`: Slurm then assumes a device cgroup, and binds
    /// tasks as if the step had the node's first devices.
    pub fn allow_task_sharing(&mut self) {
        self.amounts = self.amounts.values().copied().enumerate().collect();
    }

    /// Returns the devices of each task, as [`DeviceRule::assign`] does. `cpus` has the masks of
    /// the tasks that are bound.
    pub fn assign(&self, rule: &DeviceRule, tasks: usize, cpus: &[BitSet]) -> Vec<BitSet> {
        // A map or mask counts devices as the step sees them.
        let numbers = self.amounts.keys().map(|it| (self.seen(*it, self.constrained), *it));
        let numbers: BTreeMap<usize, usize> = numbers.collect();
        let amounts = numbers.iter().map(|(seen, it)| (*seen, self.amounts[it])).collect();
        let affinity = |task: usize, seen: usize| {
            let near = self.installed.get(&numbers[&seen]).map(|device| &device.cpus);
            match [near, cpus.get(task)].map(|cpus| cpus.filter(|cpus| !cpus.is_empty())) {
                [None, _] => Affinity::Unknown,
                [Some(near), Some(own)] if own.is_subset(near) => Affinity::Within,
                [Some(near), Some(own)] if !own.intersects(near) => Affinity::Apart,
                [Some(_), _] => Affinity::Overlapping,
            }
        };
        let installed = self.installed.keys().next_back().map_or(0, |last| last + 1);
        let assigned = rule.assign(&amounts, installed, tasks, affinity);
        assigned.iter().map(|own| own.iter().map(|seen| numbers[&seen]).collect()).collect()
    }

    /// Returns the device of a task to which its rule gives none: the step's first.
    pub fn fallback(&self) -> BitSet {
        self.amounts.keys().take(1).copied().collect()
    }

    /// Returns the line of `--gpu-bind=verbose` for a task with `devices`.
    pub fn report(&self, devices: &BitSet) -> String {
        let all = self.amounts.keys().copied().collect();
        binding_report(devices, &all, &self.list(devices, self.constrained))
    }

    /// Slurm's own variable, which counts all of the node's devices, and those of the runtimes.
    fn list_variables(&self, scope: Scope) -> (&'static str, &[&'static str]) {
        let [gpus, nics] = match scope {
            Scope::Job => ["SLURM_JOB_GPUS", "SLURM_JOB_NICS"],
            Scope::Step => ["SLURM_STEP_GPUS", "SLURM_STEP_NICS"],
        };
        match self.kind {
            DeviceKind::Gpu | DeviceKind::Shard => (gpus, &self.gpu_variables),
            DeviceKind::Mps => (gpus, &["CUDA_VISIBLE_DEVICES"]),
            DeviceKind::Nic => (nics, &["OMPI_MCA_btl_openib_if_include"]),
        }
    }

    fn seen(&self, device: usize, constrained: bool) -> usize {
        if constrained { self.amounts.range(..device).count() } else { device }
    }

    fn list(&self, devices: &BitSet, constrained: bool) -> String {
        let name = |device: usize| {
            let number = self.seen(device, constrained);
            if self.kind != DeviceKind::Nic {
                return number.to_string();
            }
            let file = self.installed.get(&device).filter(|_| !constrained);
            format!("mlx4_{}", file.map_or(number, |device| device.file_number))
        };
        devices.iter().map(name).collect::<Vec<_>>().join(",")
    }
}

/// Formats the line of `--gpu-bind=verbose` for a task that has `usable` of its step's devices, and
/// whose runtimes get the list `seen`.
pub fn binding_report(usable: &BitSet, of_step: &BitSet, seen: &str) -> String {
    let known: Vec<String> = usable.iter().map(|device| device.to_string()).collect();
    format!(
        "gpu-bind: usable_gres={}; bit_alloc={}; local_inx=0; global_list={}; local_list={seen}",
        wide_mask(usable, 0),
        wide_mask(of_step, 0),
        known.join(",")
    )
}
