//! The rules of `--tres-bind` and `--gpu-bind`, which divide a step's devices among its tasks.

use std::collections::BTreeMap;

use flurm_base::BitSet;

/// How a task's CPUs relate to the `Cores` of a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Affinity {
    /// All of the task's CPUs are among them.
    Within,
    /// Some are, or the task is unbound.
    Overlapping,
    /// None is.
    Apart,
    /// The device has no `Cores`.
    Unknown,
}

/// The part of `--tres-bind` for one GRES.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceBind {
    /// The rule.
    pub rule: DeviceRule,
    /// Each task reports its devices.
    pub verbose: bool,
}

/// A way to divide devices. The lists hold values and their repeat counts, and wrap around.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeviceRule {
    /// `none`: every task has all devices.
    All,
    /// `closest`: all devices near the task's CPUs.
    Closest,
    /// `single`: one device, shared by up to this many tasks.
    Single(u64),
    /// `per_task`: this many devices or shards of its own.
    PerTask(u64),
    /// `map`: the device with the listed number.
    Map(Vec<(u64, usize)>),
    /// `mask`: the devices in the listed mask.
    Mask(Vec<(u64, usize)>),
}

impl DeviceBind {
    /// Returns the text for the GRES `name` in a `--tres-bind` value. Clients before 23.11 omit
    /// `gres/`.
    pub fn find<'a>(bindings: &'a str, name: &str) -> Option<&'a str> {
        let each = bindings.split('+').map(|one| one.strip_prefix("gres/").unwrap_or(one));
        each.into_iter().find_map(|one| one.strip_prefix(name)?.strip_prefix(':'))
    }

    /// Parses `[verbose,]RULE`; `None` for an unknown rule. A shared GRES has only `none` and
    /// `per_task`.
    pub fn parse(text: &str, is_shared: bool) -> Option<Self> {
        let text = text.to_ascii_lowercase();
        let rest = text.strip_prefix("verbose,");
        let rule = rest.unwrap_or(&text);
        // Slurm ignores what follows a keyword or number, such as a misplaced `,verbose`.
        let rule = match rule.split_once(':') {
            _ if rule.starts_with("none") => DeviceRule::All,
            Some((_, value)) if value.starts_with('-') => return None,
            Some(("per_task", count)) => DeviceRule::PerTask(per_task_count(count)),
            _ if is_shared => return None,
            _ if rule.starts_with("closest") => DeviceRule::Closest,
            Some(("single", count)) => DeviceRule::Single(leading_number(count, 10)),
            Some(("map" | "map_gpu", list)) => DeviceRule::Map(repeated(list)),
            Some(("mask" | "mask_gpu", list)) => DeviceRule::Mask(repeated(list)),
            _ => return None,
        };
        Some(Self { rule, verbose: rest.is_some() })
    }
}

/// Before 23.11, srun repeats `--gpus-per-task` here with its types, as in `a100:1,v100:1`.
fn per_task_count(list: &str) -> u64 {
    let counts = list.split(',').map(|item| item.rsplit_once(':').map_or(item, |(_, count)| count));
    counts.map(|count| leading_number(count, 10)).fold(0, u64::saturating_add)
}

fn leading_number(text: &str, radix: u32) -> u64 {
    let digits = text.chars().map_while(|digit| digit.to_digit(radix));
    digits.fold(0, |sum, digit| sum.saturating_mul(radix.into()).saturating_add(digit.into()))
}

/// Parses `VALUE[*COUNT],...`. Values are C literals, so a mask without `0x` is not hexadecimal.
fn repeated(list: &str) -> Vec<(u64, usize)> {
    let item = |item: &str| {
        let (value, count) = item.split_once('*').unwrap_or((item, "1"));
        let value = match value.strip_prefix("0x") {
            Some(digits) => leading_number(digits, 16),
            None => leading_number(value, if value.starts_with('0') { 8 } else { 10 }),
        };
        (value, usize::try_from(leading_number(count, 10)).unwrap_or(usize::MAX).max(1))
    };
    list.split(',').filter(|item| !item.is_empty()).map(item).collect()
}

impl DeviceRule {
    /// Returns the device numbers of each task, in the order of local IDs; empty for a task that
    /// the rule gives none. An empty list binds no task.
    ///
    /// `amounts` has the step's units of each device: its shards, or else 1. The node has
    /// `installed` devices. `affinity` takes a local ID and a device number.
    pub fn assign(
        &self,
        amounts: &BTreeMap<usize, u64>,
        installed: usize,
        tasks: usize,
        affinity: impl Fn(usize, usize) -> Affinity,
    ) -> Vec<BitSet> {
        let devices = || amounts.keys().copied();
        let is_near = |task, device| affinity(task, device) != Affinity::Apart;
        let listed = |list: &[(u64, usize)], names: &dyn Fn(u64, usize) -> bool| {
            let values = list.iter().flat_map(|(value, count)| std::iter::repeat_n(*value, *count));
            let named = |value| devices().filter(|device| names(value, *device)).collect();
            values.cycle().take(tasks).map(named).collect()
        };
        let from = |mask: u64, bit: usize| mask.unbounded_shr(bit.try_into().unwrap_or(u32::MAX));
        match self {
            Self::All => vec![devices().collect(); tasks],
            Self::Map(list) => listed(list, &|number, device| number == device as u64),
            Self::Mask(list) => listed(list, &|mask, device| {
                from(mask, installed) == 0 && from(mask, device) & 1 == 1
            }),
            Self::Closest => {
                let near = |task| devices().filter(|device| is_near(task, *device)).collect();
                (0..tasks).map(near).collect()
            }
            Self::Single(sharers) => {
                let mut slots = devices().map(|device| (device, *sharers)).collect();
                let one = |task| take_slot(&mut slots, task, |device| affinity(task, device));
                (0..tasks).map(one).map(BitSet::from_iter).collect()
            }
            Self::PerTask(count) => {
                let mut left = amounts.clone();
                let own = |task| take_units(&mut left, *count, |device| is_near(task, device));
                (0..tasks).map(own).collect()
            }
        }
    }
}

/// Takes a slot on the nearest device that has one. Once none is left, tasks go round the devices.
fn take_slot(
    slots: &mut BTreeMap<usize, u64>,
    task: usize,
    affinity: impl Fn(usize) -> Affinity,
) -> Option<usize> {
    let distance = |device| match affinity(device) {
        Affinity::Within => 0,
        Affinity::Overlapping => 1,
        Affinity::Apart | Affinity::Unknown => 2,
    };
    let open = slots.iter_mut().filter(|(_, free)| **free > 0);
    if let Some((device, free)) = open.min_by_key(|(device, _)| distance(**device)) {
        *free -= 1;
        return Some(*device);
    }
    slots.keys().nth(task.checked_rem(slots.len())?).copied()
}

/// Takes up to `count` units and returns their devices. One device that has them all is better
/// than several, and a near device is better than a far one.
fn take_units(
    left: &mut BTreeMap<usize, u64>,
    mut count: u64,
    is_near: impl Fn(usize) -> bool,
) -> BitSet {
    let mut open: Vec<_> = left.iter_mut().filter(|(_, units)| **units > 0).collect();
    open.sort_by_key(|(device, units)| (**units < count, !is_near(**device)));
    let take = |(device, units): (&usize, &mut u64)| {
        let taken = count.min(*units);
        *units -= taken;
        count -= taken;
        (taken > 0).then_some(*device)
    };
    open.into_iter().map_while(take).collect()
}
