//! Generic resources (GRES): node inventories, requests and allocations (gres.conf(5); sbatch(1),
//! `--gres`, `--gpus*`).

use std::collections::BTreeMap;

use flurm_base::{BitSet, count};
use serde::{Deserialize, Serialize};

use crate::{Requests, Size};

/// Maximum entries in a GRES list.
const KINDS_MAX: usize = 64;

/// Shared GRES: fractions of a GPU, unavailable while the whole GPU is allocated.
const SHARED: [&str; 2] = ["mps", "shard"];
/// The GRES that shared GRES subdivide.
const SHARING: &str = "gpu";
/// Maximum devices tracked individually per name and type.
const DEVICES_MAX: u64 = 4_096;

/// Whether a GRES is a fraction of a GPU (gres.conf(5), "gres/shard").
pub fn is_shared_gres(name: &str) -> bool {
    SHARED.contains(&name)
}

/// A device of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GresDevice {
    /// Index among the devices of its name; for a shared GRES, the GPU's index.
    pub number: u32,
    /// `Cores`: its core affinity; empty if it has none.
    pub near: BitSet,
    /// `Links`: link count to each device of its name; empty if unknown.
    pub links: Vec<u16>,
    /// Allocatable units: 1, except for a shared GRES.
    pub amount: u64,
}

/// A node's GRES of one name and type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GresPart {
    /// Its name, such as `gpu`.
    pub name: String,
    /// Its type, if it has one.
    pub kind: Option<String>,
    /// Total count.
    pub count: u64,
    /// Its devices; empty for a count-only GRES.
    pub devices: Vec<GresDevice>,
    /// For a shared GRES: only one device may be shared at a time.
    pub one_at_once: bool,
}

/// One GRES entry detected by a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GresFound {
    /// The name.
    pub name: String,
    /// The type.
    pub kind: Option<String>,
    /// The count.
    pub count: u64,
    /// Whether it has device files.
    pub has_devices: bool,
    /// Core affinity, such as `0-3,8`.
    pub cores: Option<String>,
    /// Links, such as `-1,2,0`.
    pub links: Option<String>,
    /// See [`GresPart::one_at_once`].
    pub one_at_once: bool,
}

/// A count of one GRES on a node, before devices are selected.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GresGrant {
    /// GRES name.
    pub name: String,
    /// GRES type.
    pub kind: Option<String>,
    /// Units granted.
    pub count: u64,
}

/// A job's or step's allocation of one GRES on a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GresHeld {
    /// GRES name.
    pub name: String,
    /// GRES type.
    pub kind: Option<String>,
    /// Units allocated.
    pub count: u64,
    /// Device indexes; empty for a count-only GRES.
    pub devices: Vec<u32>,
}

/// The total allocation of one GRES on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GresUse {
    /// Units allocated.
    pub count: u64,
    /// Units allocated by device index.
    pub devices: BTreeMap<u32, u64>,
}

impl GresUse {
    /// Adds or subtracts an allocation.
    pub(crate) fn change(&mut self, held: &GresHeld, add: bool) {
        let sum =
            |sum: u64, by: u64| if add { sum.saturating_add(by) } else { sum.saturating_sub(by) };
        self.count = sum(self.count, held.count);
        for (device, amount) in held.amounts() {
            let used = self.devices.entry(device).or_default();
            *used = sum(*used, amount);
            if *used == 0 {
                self.devices.remove(&device);
            }
        }
    }
}

impl GresHeld {
    /// Units allocated on each device.
    pub(crate) fn amounts(&self) -> impl Iterator<Item = (u32, u64)> + '_ {
        // Only a shared GRES has several units per device, and it uses a single device.
        let each = if self.devices.len() == 1 { self.count } else { self.count.min(1) };
        self.devices.iter().map(move |device| (*device, each))
    }
}

/// The GRES allocated on a node, by name and type.
pub type GresUses = BTreeMap<(String, Option<String>), GresUse>;

/// A job's or step's request for one GRES name and type.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GresRequest {
    /// The name.
    pub name: String,
    /// The type; `None` matches any.
    pub kind: Option<String>,
    /// Total count; 0 if unspecified.
    pub per_job: u64,
    /// Count per node.
    pub per_node: u64,
    /// Count per task.
    pub per_task: u64,
    /// CPUs per unit (`--cpus-per-gpu`).
    pub cpus_each: u32,
    /// Memory per unit in MB (`--mem-per-gpu`).
    pub memory_each_mb: u64,
    /// Count per allocated socket.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub per_socket: u64,
    /// Tasks per unit (`--ntasks-per-gpu`); 0 if unspecified.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub tasks_each: u32,
}

/// The reason a GRES request is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GresFault(pub String);

impl GresPart {
    /// A node's GRES: the configured `Gres=`, with the devices reported in `found` (in the format
    /// of [`list_found`]).
    pub fn of_node(conf: Option<&str>, found: Option<&str>) -> Vec<Self> {
        let mut next: BTreeMap<String, u32> = BTreeMap::new();
        let has_types = found.is_some_and(super::shard_types::is_marked);
        let mut found = read_found(found.unwrap_or_default());
        let mut parts: Vec<Self> = Vec::new();
        for (name, kind, count) in items(conf.unwrap_or_default()).unwrap_or_default() {
            let like = |one: &GresFound| {
                one.has_devices && one.name == name && (kind.is_none() || one.kind == kind)
            };
            let is_shared = is_shared_gres(&name);
            let own: Vec<(u32, GresFound)> = match is_shared {
                // There is one entry per device, in device order.
                true => {
                    let lines = found.iter().filter(|one| one.name == name).cloned();
                    (0..).zip(lines).filter(|(_, one)| like(one)).collect()
                }
                false => found.extract_if(.., |one| like(one)).map(|one| (0, one)).collect(),
            };
            let one_at_once = own.iter().any(|(_, one)| one.one_at_once);
            let devices = match is_shared {
                true => own.iter().map(|(number, one)| device(one, *number, one.count)).collect(),
                false => devices(&own, next.entry(name.clone()).or_default(), count),
            };
            parts.push(Self { name, kind, count, devices, one_at_once });
        }
        if has_types { super::shard_types::split(parts) } else { parts }
    }

    /// Parses a list such as `gpu:tesla:2,craynet:3`; the result has no devices.
    pub(crate) fn read(text: &str) -> Result<Vec<Self>, GresFault> {
        let part = |(name, kind, count)| Self {
            name,
            kind,
            count,
            devices: Vec::new(),
            one_at_once: false,
        };
        Ok(items(text)?.into_iter().map(part).collect())
    }

    /// Its key in [`GresUses`].
    pub fn key(&self) -> (String, Option<String>) {
        (self.name.clone(), self.kind.clone())
    }

    /// Whether selection must consider individual devices: it is shared, or has core affinity or
    /// links.
    pub(crate) fn has_places(&self) -> bool {
        let is_near = |device: &GresDevice| !device.near.is_empty() || !device.links.is_empty();
        is_shared_gres(&self.name) || self.devices.iter().any(is_near)
    }
}

fn device(of: &GresFound, number: u32, amount: u64) -> GresDevice {
    let link = |text: &str| text.trim().parse::<u16>().unwrap_or(0);
    GresDevice {
        number,
        near: BitSet::parse_known(of.cores.as_deref().unwrap_or_default(), CORES_MAX),
        links: of.links.iter().flat_map(|text| text.split(',')).map(link).collect(),
        amount,
    }
}

/// Builds the devices of one name and type, numbered from `next`.
fn devices(own: &[(u32, GresFound)], next: &mut u32, count: u64) -> Vec<GresDevice> {
    let mut devices = Vec::new();
    let mut put = |of: &GresFound| {
        devices.push(device(of, *next, 1));
        *next = next.saturating_add(1);
    };
    let each = own.iter().flat_map(|(_, one)| (0..one.count.min(DEVICES_MAX)).map(move |_| one));
    each.for_each(&mut put);
    if own.is_empty() {
        return devices;
    }
    // A node with fewer devices than configured is drained, but keeps the configured count.
    let none = GresFound::default();
    let count = usize::try_from(count.min(DEVICES_MAX)).unwrap_or(usize::MAX);
    let found = own.iter().map(|(_, one)| one.count.min(DEVICES_MAX)).sum::<u64>();
    (found..count as u64).for_each(|_| put(&none));
    devices.truncate(count);
    devices
}

/// Upper bound on reported core indexes.
const CORES_MAX: usize = 1 << 13;

/// Formats detected GRES for the node record: `gpu:tesla:2(IDX)` with devices, `craynet:3` if
/// count-only. Cores and links are appended as `(IDX;C=0-3+8;L=-1+2)`.
pub fn list_found(found: &[GresFound]) -> Option<String> {
    let text = |one: &GresFound| {
        let kind = one.kind.as_ref().map(|kind| format!(":{kind}")).unwrap_or_default();
        let head = format!("{}{kind}:{}", one.name, one.count);
        if !one.has_devices {
            return head;
        }
        let message = |key: &str, text: &Option<String>| {
            let text =
                text.as_deref().filter(|text| !text.is_empty() && !text.contains([';', ')']));
            text.map(|text| format!(";{key}={}", text.replace(',', "+"))).unwrap_or_default()
        };
        let one_at_once = if one.one_at_once { ";ONE" } else { "" };
        format!("{head}(IDX{}{}{one_at_once})", message("C", &one.cores), message("L", &one.links))
    };
    (!found.is_empty()).then(|| found.iter().map(text).collect::<Vec<_>>().join(","))
}

/// Parses the output of [`list_found`].
fn read_found(text: &str) -> Vec<GresFound> {
    let one = |item: &str| {
        let (name, kind, count) = item_of(item).ok()?;
        let message = item.split_once('(').and_then(|(_, rest)| rest.strip_suffix(')'));
        let words: Vec<&str> = message.unwrap_or_default().split(';').collect();
        let value = |key: &str| {
            words.iter().find_map(|word| word.strip_prefix(key)).map(|text| text.replace('+', ","))
        };
        Some(GresFound {
            name,
            kind,
            count,
            has_devices: words.contains(&"IDX"),
            cores: value("C="),
            links: value("L="),
            one_at_once: words.contains(&"ONE"),
        })
    };
    text.split(',').filter(|item| !item.is_empty()).filter_map(one).collect()
}

/// Total count per GRES name in a list, over all types.
pub fn found_counts(text: &str) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for item in text.split(',').filter(|item| !item.is_empty()) {
        if let Ok((name, _, count)) = item_of(item) {
            let sum: &mut u64 = counts.entry(name).or_default();
            *sum = sum.saturating_add(count);
        }
    }
    counts
}

/// List entries that are not GRES: `--gres=none`, and `--tres-per-task=cpu:N`, which clients
/// convert to `--cpus-per-task`.
pub(crate) const NOT_GRES: [&str; 2] = ["none", "cpu"];

/// Accessor for one of a request's counts.
type Field = fn(&mut GresRequest) -> &mut u64;

type Item = (String, Option<String>, u64);

/// The items of a list such as `gpu:tesla:2,craynet:3`.
pub(crate) fn items(text: &str) -> Result<Vec<Item>, GresFault> {
    let texts: Vec<&str> = text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect();
    if texts.len() > KINDS_MAX {
        return Err(GresFault(format!("more than {KINDS_MAX} GRES are listed")));
    }
    texts.into_iter().map(item_of).collect()
}

/// `[gres:]name[:type][:count]`, as releases write it (`gres:` before 23.11, `gres/` since).
fn item_of(text: &str) -> Result<Item, GresFault> {
    let bare = text.strip_prefix("gres:").or_else(|| text.strip_prefix("gres/")).unwrap_or(text);
    let fault = || GresFault(format!("invalid GRES specification {text:?}"));
    // A suffix such as `(S:0-1)` gives the sockets and does not affect the count.
    let bare = bare.split('(').next().unwrap_or(bare);
    let words: Vec<&str> = bare.split([':', '=']).collect();
    let (name, kind, count) = match *words.as_slice() {
        [name] => (name, None, 1),
        [name, last] => match count::parse(last) {
            Some(count) => (name, None, count),
            None => (name, Some(last), 1),
        },
        [name, "no_consume", last] => (name, None, count::parse(last).ok_or_else(fault)?),
        [name, kind, last] => (name, Some(kind), count::parse(last).ok_or_else(fault)?),
        _ => return Err(fault()),
    };
    if name.is_empty() || kind.is_some_and(str::is_empty) {
        return Err(fault());
    }
    Ok((name.to_owned(), kind.map(str::to_owned), count))
}

impl GresRequest {
    /// Parses and validates a job's GRES requests by the rules before cluster version 20. Later
    /// versions use [`gres_requests`](crate::shape::request::gres_requests).
    pub fn of(requests: &Requests, size: &Size) -> Result<Vec<Self>, GresFault> {
        let text = |value: &Option<String>| value.clone().unwrap_or_default();
        let mut requested = Self::read(
            &text(&requests.tres_per_job),
            &text(&requests.tres_per_node),
            &text(&requests.tres_per_socket),
            &text(&requests.tres_per_task),
            &text(&requests.cpus_per_tres),
            &text(&requests.mem_per_tres),
        )?;
        by_sockets(&mut requested, size)?;
        by_tasks(&mut requested, size)?;
        check_shared(&requested, size)?;
        Ok(requested)
    }

    /// Parses and merges the values of `--gpus`, `--gres`, `--gpus-per-socket`, `--gpus-per-task`,
    /// `--cpus-per-gpu` and `--mem-per-gpu`.
    pub fn read(
        per_job: &str,
        per_node: &str,
        per_socket: &str,
        per_task: &str,
        cpus_each: &str,
        memory_each: &str,
    ) -> Result<Vec<Self>, GresFault> {
        let mut requested: Vec<Self> = Vec::new();
        let counts: [(&str, Field); 4] = [
            (per_job, |request| &mut request.per_job),
            (per_node, |request| &mut request.per_node),
            (per_socket, |request| &mut request.per_socket),
            (per_task, |request| &mut request.per_task),
        ];
        for (text, field) in counts {
            let named = items(text)?.into_iter().filter(|(name, ..)| !NOT_GRES.contains(&&**name));
            for (name, kind, count) in named {
                let same = |request: &&mut Self| request.name == name && request.kind == kind;
                let request = match requested.iter_mut().find(same) {
                    Some(request) => request,
                    None => {
                        requested.push(Self { name, kind, ..Self::default() });
                        requested.last_mut().expect("pushed above")
                    }
                };
                let sum = field(request);
                *sum = sum.saturating_add(count);
            }
        }
        requested.retain(|request| {
            let per_part = request.per_node.max(request.per_socket).max(request.per_task);
            request.per_job.max(per_part) > 0
        });
        for (name, kind, cpus) in items(cpus_each)? {
            let with = |request: &&mut Self| {
                request.name == name && (kind.is_none() || request.kind == kind)
            };
            let cpus = u32::try_from(cpus).unwrap_or(u32::MAX);
            requested.iter_mut().filter(with).for_each(|request| request.cpus_each = cpus);
        }
        for (name, kind, mb) in items(memory_each)? {
            let with = |request: &&mut Self| {
                request.name == name && (kind.is_none() || request.kind == kind)
            };
            requested.iter_mut().filter(with).for_each(|request| request.memory_each_mb = mb);
        }
        let mixed = |request: &&Self| {
            let typed = |other: &Self| other.name == request.name && other.kind.is_some();
            request.kind.is_none() && requested.iter().any(typed)
        };
        if let Some(request) = requested.iter().find(mixed) {
            return Err(GresFault(format!(
                "{} is requested with and without a type",
                request.name
            )));
        }
        Ok(requested)
    }

    /// Whether a GRES name and type match the request.
    pub fn is_met_by(&self, name: &str, kind: Option<&str>) -> bool {
        self.name == name && self.kind.as_deref().is_none_or(|wanted| Some(wanted) == kind)
    }

    /// Whether the request has no count, as with `srun --gpus-per-socket` inside a job.
    pub fn names_no_number(&self) -> bool {
        let by_tasks = u64::from(self.tasks_each);
        self.per_job | self.per_node | self.per_task | self.per_socket | by_tasks == 0
    }

    /// Minimum count on a node with `tasks` tasks, ignoring the per-job total.
    pub fn on_node(&self, tasks: u32) -> u64 {
        let by_tasks = if self.tasks_each > 0 { tasks.div_ceil(self.tasks_each) } else { 0 };
        let by_tasks = u64::from(by_tasks).max(self.per_task.saturating_mul(u64::from(tasks)));
        self.per_node.max(by_tasks)
    }

    /// Takes `count` units from the matching `parts` in order; `None` if too few are free. `free`
    /// maps an index in `parts` to its free count.
    pub fn take(
        &self,
        parts: &[GresPart],
        free: impl Fn(usize) -> u64,
        count: u64,
    ) -> Option<Vec<GresGrant>> {
        let mut left = count;
        let mut taken = Vec::new();
        let fitting = parts.iter().enumerate();
        for (at, part) in fitting.filter(|(_, p)| self.is_met_by(&p.name, p.kind.as_deref())) {
            let count = free(at).min(left);
            if count > 0 {
                let (name, kind) = part.key();
                taken.push(GresGrant { name, kind, count });
                left -= count;
            }
        }
        (left == 0).then_some(taken)
    }
}

/// Converts `--gpus-per-socket` to a per-node count.
fn by_sockets(requested: &mut [GresRequest], size: &Size) -> Result<(), GresFault> {
    for request in requested.iter_mut().filter(|request| request.per_socket > 0) {
        let Some(sockets) = size.sockets_per_node.filter(|sockets| *sockets > 0) else {
            let text = "a per-socket GRES count requires --sockets-per-node";
            return Err(GresFault(text.to_owned()));
        };
        let per_node = request.per_socket.saturating_mul(u64::from(sockets));
        if request.per_node > 0 && request.per_node != per_node {
            let text = "the per-node and per-socket GRES counts are inconsistent";
            return Err(GresFault(text.to_owned()));
        }
        request.per_node = per_node;
    }
    Ok(())
}

/// Applies `--ntasks-per-gpu` to the requested GPUs, or derives the GPU count from the tasks.
fn by_tasks(requested: &mut Vec<GresRequest>, size: &Size) -> Result<(), GresFault> {
    let Some(each) = size.tasks_per_tres.filter(|each| *each > 0).map(u32::from) else {
        return Ok(());
    };
    let mut shared_requests =
        requested.iter_mut().filter(|request| request.name == SHARING).peekable();
    if shared_requests.peek().is_some() {
        shared_requests.for_each(|request| request.tasks_each = each);
        return Ok(());
    }
    let fixed = size.nodes_max == Some(size.nodes_min);
    let tasks = size.tasks.or(fixed.then(|| size.nodes_min.saturating_mul(each)));
    let Some(tasks) = tasks else {
        return Err(GresFault("--ntasks-per-gpu requires a GPU count or --ntasks".to_owned()));
    };
    if !tasks.is_multiple_of(each) {
        return Err(GresFault(format!(
            "--ntasks={tasks} is not divisible by --ntasks-per-gpu={each}"
        )));
    }
    let (name, per_job) = (SHARING.to_owned(), u64::from(tasks / each));
    requested.push(GresRequest { name, per_job, tasks_each: each, ..GresRequest::default() });
    Ok(())
}

/// Checks that a shared GRES needs only one device per node and is not combined with whole GPUs.
fn check_shared(requested: &[GresRequest], size: &Size) -> Result<(), GresFault> {
    let Some(shared) = requested.iter().find(|request| is_shared_gres(&request.name)) else {
        return Ok(());
    };
    if requested.iter().any(|request| request.name == SHARING) {
        let text = format!("{} and {SHARING} cannot be requested together", shared.name);
        return Err(GresFault(text));
    }
    let spreads = shared.per_job > 0 && size.nodes_max != Some(1)
        || shared.per_socket > 0 && size.sockets_per_node != Some(1)
        || shared.per_task > 0 && size.tasks_or_default() != 1;
    match spreads {
        true => Err(GresFault(format!("{} can only be requested per node", shared.name))),
        false => Ok(()),
    }
}

/// The count in `held` that matches a request.
pub fn held_of(held: &[GresHeld], request: &GresRequest) -> u64 {
    let like = held.iter().filter(|held| request.is_met_by(&held.name, held.kind.as_deref()));
    like.map(|held| held.count).fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requested(
        per_job: &str,
        per_node: &str,
        per_task: &str,
    ) -> Result<Vec<GresRequest>, GresFault> {
        GresRequest::read(per_job, per_node, "", per_task, "", "")
    }

    #[test]
    fn lists_are_read_as_both_generations_of_clients_write_them() {
        for text in ["gres:gpu:tesla:2,gres:craynet:3", "gres/gpu:tesla:2,gres/craynet:3"] {
            let read = requested("", text, "").unwrap();
            let short = |request: &GresRequest| {
                (request.name.clone(), request.kind.clone(), request.per_node)
            };
            let found: Vec<_> = read.iter().map(short).collect();
            assert_eq!(
                found,
                [("gpu".into(), Some("tesla".into()), 2), ("craynet".into(), None, 3)]
            );
        }
        assert_eq!(requested("", "gres:gpu:x", "").unwrap()[0].kind.as_deref(), Some("x"));
        assert_eq!(requested("", "gres:gpu:2k", "").unwrap()[0].per_node, 2048);
        assert_eq!(requested("", "gres:gpu:0", "").unwrap(), []);
        assert_eq!(requested("", "none", "").unwrap(), []);
    }

    #[test]
    fn malformed_requests_are_refused() {
        for bad in ["gres:gpu:a:b", "gres::2", "gres:gpu::2", "gres:gpu:a:1:2"] {
            assert!(requested("", bad, "").is_err(), "{bad}");
        }
        assert!(requested("gres:gpu:tesla:1,gres:gpu:1", "", "").is_err());
        let many = vec!["gpu:1"; KINDS_MAX + 1].join(",");
        assert!(requested("", &many, "").is_err());
    }

    #[test]
    fn cpus_and_memory_per_gpu_are_parsed() {
        let texts = ["gres:gpu:2", "", "", "gres:gpu:1", "gres:gpu:2", "gres:gpu:100"];
        let [job, node, socket, task, cpus, memory] = texts;
        let read = GresRequest::read(job, node, socket, task, cpus, memory);
        let request = &read.unwrap()[0];
        assert_eq!((request.per_job, request.per_task), (2, 1));
        assert_eq!((request.cpus_each, request.memory_each_mb), (2, 100));
        assert_eq!(request.on_node(3), 3);
    }

    #[test]
    fn devices_of_one_name_are_numbered_together() {
        let conf = "gpu:tesla:2,gpu:kepler:2,craynet:3";
        let found = "gpu:tesla:2(IDX),gpu:kepler:2(IDX),craynet:3";
        let parts = GresPart::of_node(Some(conf), Some(found));
        let numbers = |part: &GresPart| part.devices.iter().map(|one| one.number).collect();
        let numbers: Vec<Vec<u32>> = parts.iter().map(numbers).collect();
        assert_eq!(numbers, [vec![0, 1], vec![2, 3], vec![]]);
        assert_eq!(found_counts(found), BTreeMap::from([("craynet".into(), 3), ("gpu".into(), 4)]));
        let one = GresPart::of_node(Some(conf), None);
        assert!(one.iter().all(|part| part.devices.is_empty()));
    }

    #[test]
    fn shared_gres_keep_devices_and_core_affinity() {
        let line = |name: &str, count, cores: &str| GresFound {
            name: name.into(),
            count,
            has_devices: true,
            cores: Some(cores.into()),
            links: Some("-1,2".into()),
            ..GresFound::default()
        };
        let found = [line("shard", 4, "0,1"), line("shard", 2, "2-3"), line("gpu", 2, "0-3")];
        let text = list_found(&found).unwrap();
        assert_eq!(text.split(',').next(), Some("shard:4(IDX;C=0+1;L=-1+2)"));
        assert_eq!(read_found(&text), found);
        let parts = GresPart::of_node(Some("gpu:2,shard:6"), Some(&text));
        let amounts: Vec<u64> = parts[1].devices.iter().map(|one| one.amount).collect();
        assert_eq!((amounts, parts[1].devices[1].near.len()), (vec![4, 2], 2));
        assert_eq!(
            (parts[0].devices.len(), parts[0].devices[0].links.as_slice()),
            (2, &[0, 2][..])
        );
    }

    #[test]
    fn per_socket_and_per_gpu_counts_are_converted() {
        let of = |per_socket: &str, per_node: &str, size: Size| {
            let requests = Requests {
                tres_per_socket: Some(per_socket.into()),
                tres_per_node: Some(per_node.into()),
                ..Requests::default()
            };
            GresRequest::of(&requests, &size)
        };
        let sockets = Size { sockets_per_node: Some(2), ..Size::default() };
        assert_eq!(of("gres:gpu:2", "", sockets.clone()).unwrap()[0].on_node(1), 4);
        assert!(of("gres:gpu:2", "", Size::default()).is_err());
        assert!(of("gres:gpu:2", "gres:gpu:3", sockets).is_err());
        let tasks = Size { tasks: Some(6), tasks_per_tres: Some(2), ..Size::default() };
        let found = of("", "", tasks.clone()).unwrap();
        assert_eq!((found[0].per_job, found[0].tasks_each), (3, 2));
        assert!(of("", "", Size { tasks: Some(5), ..tasks.clone() }).is_err());
        assert_eq!(of("", "gres:gpu:1", tasks).unwrap()[0].tasks_each, 2);
        assert!(of("", "gres:gpu:1,gres:shard:1", Size::default()).is_err());
        assert_eq!(of("", "gres:shard:3", Size::default()).unwrap()[0].per_node, 3);
    }

    #[test]
    fn any_type_will_do_where_none_is_named() {
        let parts = GresPart::of_node(Some("gpu:tesla:2,gpu:kepler:2"), None);
        let request = &requested("gres:gpu:3", "", "").unwrap()[0];
        let taken = request.take(&parts, |_| 2, 3).unwrap();
        assert_eq!(taken.iter().map(|take| take.count).collect::<Vec<_>>(), [2, 1]);
        assert_eq!(request.take(&parts, |_| 1, 3), None);
        let typed = &requested("gres:gpu:kepler:2", "", "").unwrap()[0];
        assert_eq!(typed.take(&parts, |_| 2, 2).unwrap()[0].kind.as_deref(), Some("kepler"));
    }
}
