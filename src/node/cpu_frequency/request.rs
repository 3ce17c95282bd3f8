//! The frequency that a step or batch script requests, and the CPUs that it applies to.

use flurm_base::BitSet;
use flurm_conf::Conf;
use flurm_model::shape::task::{Variables, bind};
use flurm_wire::{INTERACTIVE_STEP, NO_VAL};
use serde::{Deserialize, Serialize};

use crate::batch::BatchOrder;
use crate::step::StepOrder;

/// Carries `--cpu-freq` to the step daemon in the launch order. Tasks do not see it.
pub(crate) const VARIABLE: &str = "FLURM_CPU_FREQ";
/// The governor that holds one frequency.
pub(super) const USERSPACE: &str = "userspace";
/// Each governor's value (slurm.h, `CPU_FREQ_*`), kernel name and shortest form in slurm.conf.
const GOVERNORS: [(u32, &str, &str); 6] = [
    (0x8800_0000, "conservative", "co"),
    (0x8400_0000, "ondemand", "onde"),
    (0x8200_0000, "performance", "perf"),
    (0x8100_0000, "powersave", "pow"),
    (0x8080_0000, USERSPACE, "user"),
    (0x8040_0000, "schedutil", "sche"),
];

/// Sets [`VARIABLE`] from a launch's minimum, maximum and governor.
pub(crate) fn export(values: [u32; 3], variables: &mut Variables) {
    match values.map(|value| if value == NO_VAL { 0 } else { value }) {
        [0, 0, 0] => variables.unset(VARIABLE),
        [min, max, governor] => variables.set(VARIABLE, format!("{min},{max},{governor}")),
    }
}

/// A frequency request. Frequencies are in kHz, or Slurm's values for `low` to `high`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    pub(super) min: Option<u32>,
    /// Without `min`, the one frequency to hold.
    pub(super) max: Option<u32>,
    pub(super) governor: Option<String>,
    /// Whether the user gave `--cpu-freq`.
    is_explicit: bool,
}

impl Request {
    /// Returns a step's request, and the CPUs that it is bound or confined to.
    pub fn of_step(conf: &Conf, order: &StepOrder) -> Option<(Self, BitSet)> {
        if order.step == INTERACTIVE_STEP
            && !conf.launch_parameters.has("interactive_step_set_cpu_freq")
        {
            return None;
        }
        let request = Self::parse(order.variable(VARIABLE), conf.text("CpuFreqDef"))?;
        let mut cpus = order.holds.part.cpus.clone();
        if order.binding.kind & bind::NONE == 0 {
            order.cpus.iter().for_each(|mask| cpus.union_with(mask));
        }
        Some((request, cpus))
    }

    /// Like [`Self::of_step`], for a batch script.
    pub fn of_batch(conf: &Conf, order: &BatchOrder) -> Option<(Self, BitSet)> {
        if !conf.launch_parameters.has("batch_step_set_cpu_freq") {
            return None;
        }
        let request = Self::parse(order.variable(VARIABLE), conf.text("CpuFreqDef"))?;
        Some((request, order.cpus.iter().chain(order.holds.part.cpus.iter()).collect()))
    }

    /// Returns whether the request comes from `--cpu-freq`, not just from `CpuFreqDef`.
    pub const fn is_explicit(&self) -> bool {
        self.is_explicit
    }

    /// Combines the value of [`VARIABLE`] with `CpuFreqDef`, which cannot be `UserSpace`.
    pub(super) fn parse(given: Option<&str>, default: &str) -> Option<Self> {
        let mut fields = given.unwrap_or_default().split(',');
        let [min, max, governor] =
            [(); 3].map(|()| fields.next()?.parse::<u32>().ok().filter(|value| *value != 0));
        let default = default.to_ascii_lowercase();
        let governor = GOVERNORS.iter().find(|(value, name, prefix)| match (governor, min, max) {
            (Some(governor), ..) => governor == *value,
            // Older clients send a single frequency without a governor.
            (None, None, Some(_)) => *name == USERSPACE,
            (None, ..) => *name != USERSPACE && default.starts_with(prefix),
        });
        let governor = governor.map(|(_, name, _)| (*name).to_owned());
        let is_explicit = given.is_some();
        (max.is_some() || governor.is_some()).then_some(Self { min, max, governor, is_explicit })
    }
}
