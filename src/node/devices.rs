//! GPU binding of tasks (srun(1), `--gpu-bind`). The rules are in [`flurm_model::shape::task`].

use flurm_model::shape::task::{Affinity, DeviceBind, DeviceRule, binding_report};
use serde::{Deserialize, Serialize};

/// `ACCEL_BIND_CLOSEST_GPU` (slurm.h): `--accel-bind=g`.
pub(crate) const CLOSEST_GPU: u16 = 0x02;
/// `ACCEL_BIND_CLOSEST_NIC`: `--accel-bind=n`.
pub(crate) const CLOSEST_NIC: u16 = 0x08;

/// GPU binding of one task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskDevices {
    /// Environment entries that override the step's.
    pub variables: Vec<String>,
    /// Lines for its stderr: that of `--gpu-bind=verbose`, and errors.
    pub said: Option<String>,
}

/// A parsed `--gpu-bind` option.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceBinding {
    rule: DeviceRule,
    /// Report each task's binding.
    pub is_verbose: bool,
}

impl DeviceBinding {
    /// Parses `--tres-bind` (`text`) and the older `--accel-bind` (`accel`).
    pub fn of(accel: u16, text: Option<&str>) -> Self {
        let bind = text.and_then(|text| DeviceBind::parse(DeviceBind::find(text, "gpu")?, false));
        let (rule, is_verbose) = bind.map_or((DeviceRule::All, false), |it| (it.rule, it.verbose));
        Self { rule: if accel & CLOSEST_GPU == 0 { rule } else { DeviceRule::Closest }, is_verbose }
    }

    /// Returns the indices into `devices` that a task sees; `None` for all. `alone` means that
    /// devices are constrained, so the step's own are renumbered from 0. The tasks before it are
    /// taken to be near the same devices.
    pub fn pick(
        &self,
        devices: &[u32],
        is_near: impl Fn(u32) -> bool,
        local_id: usize,
        alone: bool,
    ) -> Option<Vec<usize>> {
        if self.rule == DeviceRule::All {
            return None;
        }
        let number = |at: usize| if alone { at } else { devices[at] as usize };
        let all = || 0..devices.len();
        let affinity = |_, seen| match all().any(|at| number(at) == seen && is_near(devices[at])) {
            true => Affinity::Within,
            false => Affinity::Apart,
        };
        let amounts = all().map(|at| (number(at), 1)).collect();
        let own = self.rule.assign(&amounts, usize::MAX, local_id + 1, affinity).pop()?;
        Some(all().filter(|at| own.contains(number(*at)) || own.is_empty() && *at == 0).collect())
    }
}

/// Formats slurmstepd's `--gpu-bind=verbose` line.
pub fn said(usable: &[u32], all: &[u32], seen: &str) -> String {
    let set = |devices: &[u32]| devices.iter().map(|device| *device as usize).collect();
    binding_report(&set(usable), &set(all), seen)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn picked(text: &str, near: &[u32], alone: bool) -> Vec<Option<Vec<usize>>> {
        let binding = DeviceBinding::of(0, Some(text));
        (0..3)
            .map(|task| binding.pick(&[1, 2, 5], |one| near.contains(&one), task, alone))
            .collect()
    }

    #[test]
    fn each_way_to_bind_is_understood() {
        let all = [1, 2, 5];
        let each = |lists: [&[usize]; 3]| lists.map(|list| Some(list.to_vec())).to_vec();
        assert_eq!(picked("gpu:single:1", &all, false), each([&[0], &[1], &[2]]));
        assert_eq!(picked("gres/gpu:single:2", &all, false), each([&[0], &[0], &[1]]));
        assert_eq!(picked("gpu:closest", &[2], false), each([&[1], &[1], &[1]]));
        assert_eq!(picked("gpu:map_gpu:5,1*2", &all, false), each([&[2], &[0], &[0]]));
        assert_eq!(picked("gpu:map_gpu:0,1", &all, true), each([&[0], &[1], &[0]]));
        assert_eq!(picked("gpu:mask_gpu:0x6,32", &all, false), each([&[0, 1], &[2], &[0, 1]]));
        assert_eq!(picked("gpu:per_task:1", &all, false), each([&[0], &[1], &[2]]));
        assert_eq!(picked("gpu:map_gpu:9", &all, false), each([&[0], &[0], &[0]]));
        assert_eq!(picked("gpu:none", &all, false), [None, None, None]);
        assert!(DeviceBinding::of(0, Some("gpu:verbose,single:1")).is_verbose);
        assert_eq!(DeviceBinding::of(2, None).rule, DeviceRule::Closest);
    }

    #[test]
    fn verbose_line_shows_usable_gpus() {
        let text = said(&[1], &[0, 1], "1");
        assert!(text.starts_with("gpu-bind: usable_gres=0x2; bit_alloc=0x3;"), "{text}");
    }
}
