//! GPU binding of tasks (srun(1), `--gpu-bind`; source: `gres.c`, `_get_usable_gres`).

use serde::{Deserialize, Serialize};

/// `ACCEL_BIND_CLOSEST_GPU` (slurm.h): `--accel-bind=g`.
const CLOSEST_GPU: u16 = 0x02;

/// GPU binding of one task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskDevices {
    /// Environment entries that override the step's.
    pub variables: Vec<String>,
    /// The `--gpu-bind=verbose` line, if requested.
    pub said: Option<String>,
}

/// A parsed `--gpu-bind` option.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceBinding {
    kind: Kind,
    /// Report each task's binding.
    pub is_verbose: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Kind {
    /// Every task sees all GPUs.
    All,
    /// GPUs with affinity to the task's CPUs: all if 0 (`closest`), else one per N tasks
    /// (`single:N`).
    Closest(usize),
    /// `map_gpu`: a device index per task.
    Map(Vec<u32>),
    /// `mask_gpu`: a device mask per task.
    Mask(Vec<u64>),
    /// `per_task`: this many GPUs per task.
    PerTask(usize),
}

/// Maximum length of an expanded list.
const LIST_MAX: usize = 4_096;

/// Parses a list, expanding `item*count`.
fn repeated<T: Copy>(text: &str, read: impl Fn(&str) -> Option<T>) -> Vec<T> {
    let mut items = Vec::new();
    for word in text.split(',') {
        let (item, times) = word.split_once('*').unwrap_or((word, "1"));
        let times = times.parse().unwrap_or(1_usize).clamp(1, LIST_MAX);
        if let Some(item) = read(item) {
            items.extend(std::iter::repeat_n(item, times));
        }
    }
    items.truncate(LIST_MAX);
    items
}

fn number(text: &str) -> Option<u64> {
    match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16).ok(),
        None => text.parse().ok(),
    }
}

impl DeviceBinding {
    /// Parses `--tres-bind` (`text`) and the older `--accel-bind` (`accel`).
    pub fn of(accel: u16, text: Option<&str>) -> Self {
        let text = text.and_then(|text| text.split_once("gpu:")).map(|(_, rest)| rest);
        let text = text.unwrap_or("").split('+').next().unwrap_or("");
        let (is_verbose, text) = match text.strip_prefix("verbose,") {
            Some(rest) => (true, rest),
            None => (false, text),
        };
        let (word, value) = text.split_once(':').unwrap_or((text, ""));
        let count = || value.parse::<usize>().unwrap_or(1).max(1);
        let kind = match word {
            _ if accel & CLOSEST_GPU != 0 => Kind::Closest(0),
            "single" => Kind::Closest(count()),
            "closest" => Kind::Closest(0),
            "map_gpu" => Kind::Map(repeated(value, |item| u32::try_from(number(item)?).ok())),
            "mask_gpu" => Kind::Mask(repeated(value, number)),
            "per_task" => Kind::PerTask(count()),
            _ => Kind::All,
        };
        Self { kind, is_verbose }
    }

    /// Returns the indices into `devices` that a task sees; `None` for all. `alone` means that
    /// devices are constrained, so the step's own are renumbered from 0.
    pub fn pick(
        &self,
        devices: &[u32],
        is_near: impl Fn(u32) -> bool,
        local_id: usize,
        alone: bool,
    ) -> Option<Vec<usize>> {
        let number =
            |at: usize| if alone { u32::try_from(at).unwrap_or(u32::MAX) } else { devices[at] };
        let all = 0..devices.len();
        let mut picked: Vec<usize> = match &self.kind {
            Kind::All => return None,
            Kind::Closest(tasks_each) => {
                let near: Vec<usize> = all.filter(|at| is_near(devices[*at])).collect();
                match (local_id.checked_div(*tasks_each), near.len()) {
                    (Some(nth), count) if count > 1 => vec![near[nth % count]],
                    _ => near,
                }
            }
            Kind::Map(list) if list.is_empty() => return None,
            Kind::Mask(list) if list.is_empty() => return None,
            Kind::Map(list) => {
                let wanted = list[local_id % list.len()];
                all.filter(|at| number(*at) == wanted).collect()
            }
            Kind::Mask(list) => {
                let wanted = list[local_id % list.len()];
                all.filter(|at| wanted.checked_shr(number(*at)).unwrap_or(0) & 1 == 1).collect()
            }
            Kind::PerTask(each) => all.skip(local_id.saturating_mul(*each)).take(*each).collect(),
        };
        if picked.is_empty() && !devices.is_empty() {
            // As in Slurm, a binding that matches nothing falls back to the first device.
            picked.push(0);
        }
        Some(picked)
    }
}

/// Formats slurmstepd's `--gpu-bind=verbose` line.
pub fn said(usable: &[u32], all: &[u32], seen: &str) -> String {
    let mask = |devices: &[u32]| {
        let bits = devices.iter().filter_map(|device| 1_u128.checked_shl(*device));
        format!("0x{:X}", bits.fold(0, |mask, bit| mask | bit))
    };
    let known: Vec<String> = usable.iter().map(u32::to_string).collect();
    format!(
        "gpu-bind: usable_gres={}; bit_alloc={}; local_inx=0; global_list={}; local_list={seen}",
        mask(usable),
        mask(all),
        known.join(",")
    )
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
        assert_eq!(DeviceBinding::of(2, None).kind, Kind::Closest(0));
    }

    #[test]
    fn verbose_line_shows_usable_gpus() {
        let text = said(&[1], &[0, 1], "1");
        assert!(text.starts_with("gpu-bind: usable_gres=0x2; bit_alloc=0x3;"), "{text}");
    }
}
