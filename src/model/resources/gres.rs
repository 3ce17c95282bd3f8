//! Generic resources: what nodes have, what jobs ask for, and what each was given (gres.conf(5),
//! sbatch(1) `--gres`, `--gpus` and kin).

use std::collections::BTreeMap;

use flurm_base::{BitSet, count};
use serde::{Deserialize, Serialize};

use crate::{Requests, Size};

/// Kinds that one list may name.
const KINDS_MAX: usize = 64;

/// Names of what is shared: so many of it belong to each GPU, and who has a GPU has none of them.
const SHARED: [&str; 2] = ["mps", "shard"];
/// The name of the devices that those share.
const SHARING: &str = "gpu";
/// Devices of one part that are told apart.
const DEVICES_MAX: u64 = 4_096;

/// Whether so many of something belong to each GPU (gres.conf(5), "gres/shard").
pub fn is_shared_gres(name: &str) -> bool {
    SHARED.contains(&name)
}

/// A device of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GresDevice {
    /// Its number among all of its name; of what is shared, that of the GPU.
    pub number: u32,
    /// Cores near to it; none where all are alike to it.
    pub near: BitSet,
    /// How well it is connected with each device of its name; none where nobody says.
    pub links: Vec<u16>,
    /// How much of it can be had: 1 but of what is shared.
    pub amount: u64,
}

/// A part of a node's generic resources: one name and type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GresPart {
    /// Its name, such as `gpu`.
    pub name: String,
    /// Its type, if it has one.
    pub kind: Option<String>,
    /// How many there are.
    pub count: u64,
    /// Its devices; none where it is counted only.
    pub devices: Vec<GresDevice>,
    /// Of what is shared: only one device at a time is.
    pub one_at_once: bool,
}

/// A line of what a node found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GresFound {
    /// The name.
    pub name: String,
    /// The type.
    pub kind: Option<String>,
    /// How many.
    pub count: u64,
    /// Whether there are devices.
    pub has_devices: bool,
    /// Cores near to them, as `0-3,8`.
    pub cores: Option<String>,
    /// How well they are connected, as `-1,2,0`.
    pub links: Option<String>,
    /// See [`GresPart::one_at_once`].
    pub one_at_once: bool,
}

/// So many of a node's part.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GresGrant {
    /// The part's name.
    pub name: String,
    /// The part's type.
    pub kind: Option<String>,
    /// How many.
    pub count: u64,
}

/// What a job or step has of a node's part.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GresHeld {
    /// The part's name.
    pub name: String,
    /// The part's type.
    pub kind: Option<String>,
    /// How many.
    pub count: u64,
    /// Which devices; empty where they are counted only.
    pub devices: Vec<u32>,
}

/// What jobs have of one part of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GresUse {
    /// How many.
    pub count: u64,
    /// How much of which devices.
    pub devices: BTreeMap<u32, u64>,
}

impl GresUse {
    /// Takes in what somebody has, or out what they give back.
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
    /// How much it is of each device.
    pub(crate) fn amounts(&self) -> impl Iterator<Item = (u32, u64)> + '_ {
        // Only what is shared has more than one for a device, and then of a single one.
        let each = if self.devices.len() == 1 { self.count } else { 1 };
        self.devices.iter().map(move |device| (*device, each))
    }
}

/// What jobs have of a node, by name and type.
pub type GresUses = BTreeMap<(String, Option<String>), GresUse>;

/// What a job or step asks of one name and type.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GresRequest {
    /// The name.
    pub name: String,
    /// The type; `None` takes any.
    pub kind: Option<String>,
    /// On all nodes together; 0 where that is not asked.
    pub per_job: u64,
    /// On each node.
    pub per_node: u64,
    /// For each task.
    pub per_task: u64,
    /// CPUs beside each.
    pub cpus_each: u32,
    /// Memory beside each, MB.
    pub memory_each_mb: u64,
    /// On each socket that the job has.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub per_socket: u64,
    /// Tasks for each of them; 0 for no matter how many (`--ntasks-per-gpu`).
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub tasks_each: u32,
}

/// Why a request for generic resources cannot be taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GresFault(pub String);

impl GresPart {
    /// The parts of a node: what its configuration says (`Gres=`), with devices where the node has
    /// said that it has some (`found`, as [`list_found`] writes it).
    pub fn of_node(conf: Option<&str>, found: Option<&str>) -> Vec<Self> {
        let mut next: BTreeMap<String, u32> = BTreeMap::new();
        let mut found = read_found(found.unwrap_or_default());
        let mut parts: Vec<Self> = Vec::new();
        for (name, kind, count) in items(conf.unwrap_or_default()).unwrap_or_default() {
            let like = |one: &GresFound| {
                one.has_devices && one.name == name && (kind.is_none() || one.kind == kind)
            };
            let is_shared = is_shared_gres(&name);
            let own: Vec<(u32, GresFound)> = match is_shared {
                // Each line is about one device, and they come in the order of those.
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
        parts
    }

    /// What a list such as `gpu:tesla:2,craynet:3` says that a node has, without its devices.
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

    /// Its key among what jobs have.
    pub fn key(&self) -> (String, Option<String>) {
        (self.name.clone(), self.kind.clone())
    }

    /// Whether it matters which cores or devices somebody gets of it.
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

/// The devices of a part, numbered on from `next`.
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
    // A node that has fewer than it was promised to have is drained, and counted as promised.
    let none = GresFound::default();
    let count = usize::try_from(count.min(DEVICES_MAX)).unwrap_or(usize::MAX);
    let found = own.iter().map(|(_, one)| one.count.min(DEVICES_MAX)).sum::<u64>();
    (found..count as u64).for_each(|_| put(&none));
    devices.truncate(count);
    devices
}

/// The largest number of a core that is believed.
const CORES_MAX: usize = 1 << 13;

/// What a node found of generic resources, as one text for its record: `gpu:tesla:2(IDX)` where it
/// has devices, `craynet:3` where it only counts. Cores and links stand behind, `(IDX;C=0-3+8;L=-1+2)`.
pub fn list_found(found: &[GresFound]) -> Option<String> {
    let text = |one: &GresFound| {
        let kind = one.kind.as_ref().map(|kind| format!(":{kind}")).unwrap_or_default();
        let head = format!("{}{kind}:{}", one.name, one.count);
        if !one.has_devices {
            return head;
        }
        let said = |key: &str, text: &Option<String>| {
            let text =
                text.as_deref().filter(|text| !text.is_empty() && !text.contains([';', ')']));
            text.map(|text| format!(";{key}={}", text.replace(',', "+"))).unwrap_or_default()
        };
        let one_at_once = if one.one_at_once { ";ONE" } else { "" };
        format!("{head}(IDX{}{}{one_at_once})", said("C", &one.cores), said("L", &one.links))
    };
    (!found.is_empty()).then(|| found.iter().map(text).collect::<Vec<_>>().join(","))
}

/// Reads what [`list_found`] writes.
fn read_found(text: &str) -> Vec<GresFound> {
    let one = |item: &str| {
        let (name, kind, count) = item_of(item).ok()?;
        let said = item.split_once('(').and_then(|(_, rest)| rest.strip_suffix(')'));
        let words: Vec<&str> = said.unwrap_or_default().split(';').collect();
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

/// How many of each name a node found, of all types together.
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

/// What stands in such lists and is no generic resource: `--gres=none`, and the CPUs of
/// `--tres-per-task=cpu:N`, which clients turn into `--cpus-per-task` themselves.
const PASSED_OVER: [&str; 2] = ["none", "cpu"];

/// Which of a wish's counts a text is about.
type Field = fn(&mut GresRequest) -> &mut u64;

type Item = (String, Option<String>, u64);

/// The items of a list such as `gpu:tesla:2,craynet:3`.
fn items(text: &str) -> Result<Vec<Item>, GresFault> {
    let texts: Vec<&str> = text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect();
    if texts.len() > KINDS_MAX {
        return Err(GresFault(format!("more than {KINDS_MAX} kinds are named")));
    }
    texts.into_iter().map(item_of).collect()
}

/// `[gres:]name[:type][:count]`, as releases write it (`gres:` before 23.11, `gres/` since).
fn item_of(text: &str) -> Result<Item, GresFault> {
    let bare = text.strip_prefix("gres:").or_else(|| text.strip_prefix("gres/")).unwrap_or(text);
    let fault = || GresFault(format!("{text:?} is no generic resource"));
    // Sockets behind a node's count (`gpu:2(S:0-1)`) say where, not how many.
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
    /// What a job asks for; nothing where it asks for no generic resource.
    pub fn of(requests: &Requests, size: &Size) -> Result<Vec<Self>, GresFault> {
        let text = |value: &Option<String>| value.clone().unwrap_or_default();
        let mut wishes = Self::read(
            &text(&requests.tres_per_job),
            &text(&requests.tres_per_node),
            &text(&requests.tres_per_socket),
            &text(&requests.tres_per_task),
            &text(&requests.cpus_per_tres),
            &text(&requests.mem_per_tres),
        )?;
        by_sockets(&mut wishes, size)?;
        by_tasks(&mut wishes, size)?;
        check_shared(&wishes, size)?;
        Ok(wishes)
    }

    /// What the texts of `--gpus`, `--gres`, `--gpus-per-socket`, `--gpus-per-task`, `--cpus-per-gpu`
    /// and `--mem-per-gpu` say together.
    pub fn read(
        per_job: &str,
        per_node: &str,
        per_socket: &str,
        per_task: &str,
        cpus_each: &str,
        memory_each: &str,
    ) -> Result<Vec<Self>, GresFault> {
        let mut wishes: Vec<Self> = Vec::new();
        let counts: [(&str, Field); 4] = [
            (per_job, |wish| &mut wish.per_job),
            (per_node, |wish| &mut wish.per_node),
            (per_socket, |wish| &mut wish.per_socket),
            (per_task, |wish| &mut wish.per_task),
        ];
        for (text, field) in counts {
            let named =
                items(text)?.into_iter().filter(|(name, ..)| !PASSED_OVER.contains(&&**name));
            for (name, kind, count) in named {
                let same = |wish: &&mut Self| wish.name == name && wish.kind == kind;
                let wish = match wishes.iter_mut().find(same) {
                    Some(wish) => wish,
                    None => {
                        wishes.push(Self { name, kind, ..Self::default() });
                        wishes.last_mut().expect("it was put there just now")
                    }
                };
                let sum = field(wish);
                *sum = sum.saturating_add(count);
            }
        }
        wishes.retain(|wish| {
            let per_part = wish.per_node.max(wish.per_socket).max(wish.per_task);
            wish.per_job.max(per_part) > 0
        });
        for (name, kind, cpus) in items(cpus_each)? {
            let with =
                |wish: &&mut Self| wish.name == name && (kind.is_none() || wish.kind == kind);
            let cpus = u32::try_from(cpus).unwrap_or(u32::MAX);
            wishes.iter_mut().filter(with).for_each(|wish| wish.cpus_each = cpus);
        }
        for (name, kind, mb) in items(memory_each)? {
            let with =
                |wish: &&mut Self| wish.name == name && (kind.is_none() || wish.kind == kind);
            wishes.iter_mut().filter(with).for_each(|wish| wish.memory_each_mb = mb);
        }
        let mixed = |wish: &&Self| {
            let typed = |other: &Self| other.name == wish.name && other.kind.is_some();
            wish.kind.is_none() && wishes.iter().any(typed)
        };
        if let Some(wish) = wishes.iter().find(mixed) {
            return Err(GresFault(format!("{} is asked for with and without a type", wish.name)));
        }
        Ok(wishes)
    }

    /// Whether a node's part is something like it.
    pub fn is_met_by(&self, name: &str, kind: Option<&str>) -> bool {
        self.name == name && self.kind.as_deref().is_none_or(|wanted| Some(wanted) == kind)
    }

    /// Whether it says of what, and not how many: `srun --gpus-per-socket` within a job.
    pub fn names_no_number(&self) -> bool {
        let by_tasks = u64::from(self.tasks_each);
        self.per_job | self.per_node | self.per_task | self.per_socket | by_tasks == 0
    }

    /// How many are needed on a node with so many tasks, whatever the job needs in all.
    pub fn on_node(&self, tasks: u32) -> u64 {
        let by_tasks = if self.tasks_each > 0 { tasks.div_ceil(self.tasks_each) } else { 0 };
        let by_tasks = u64::from(by_tasks).max(self.per_task.saturating_mul(u64::from(tasks)));
        self.per_node.max(by_tasks)
    }

    /// So many of a node's parts, in their order; `None` where they do not suffice. `free` says how
    /// many of each part, by position, are to be had.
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

/// `--gpus-per-socket` is a number for each node once the sockets are known.
fn by_sockets(wishes: &mut [GresRequest], size: &Size) -> Result<(), GresFault> {
    for wish in wishes.iter_mut().filter(|wish| wish.per_socket > 0) {
        let Some(sockets) = size.sockets_per_node.filter(|sockets| *sockets > 0) else {
            let text = "so many for each socket needs --sockets-per-node";
            return Err(GresFault(text.to_owned()));
        };
        let per_node = wish.per_socket.saturating_mul(u64::from(sockets));
        if wish.per_node > 0 && wish.per_node != per_node {
            let text = "the numbers for each node and for each socket contradict each other";
            return Err(GresFault(text.to_owned()));
        }
        wish.per_node = per_node;
    }
    Ok(())
}

/// `--ntasks-per-gpu`: so many tasks for each GPU that is asked for, or as many GPUs as the tasks need.
fn by_tasks(wishes: &mut Vec<GresRequest>, size: &Size) -> Result<(), GresFault> {
    let Some(each) = size.tasks_per_tres.filter(|each| *each > 0).map(u32::from) else {
        return Ok(());
    };
    let mut asked = wishes.iter_mut().filter(|wish| wish.name == SHARING).peekable();
    if asked.peek().is_some() {
        asked.for_each(|wish| wish.tasks_each = each);
        return Ok(());
    }
    let fixed = size.nodes_max == Some(size.nodes_min);
    let tasks = size.tasks.or(fixed.then(|| size.nodes_min.saturating_mul(each)));
    let Some(tasks) = tasks else {
        return Err(GresFault("so many tasks for each GPU needs GPUs or --ntasks".to_owned()));
    };
    if !tasks.is_multiple_of(each) {
        return Err(GresFault(format!("{tasks} tasks are no multiple of {each} for each GPU")));
    }
    let (name, per_job) = (SHARING.to_owned(), u64::from(tasks / each));
    wishes.push(GresRequest { name, per_job, tasks_each: each, ..GresRequest::default() });
    Ok(())
}

/// What is shared comes from one device, and not beside devices of one's own.
fn check_shared(wishes: &[GresRequest], size: &Size) -> Result<(), GresFault> {
    let Some(shared) = wishes.iter().find(|wish| is_shared_gres(&wish.name)) else { return Ok(()) };
    if wishes.iter().any(|wish| wish.name == SHARING) {
        let text = format!("{} of a GPU and a whole {SHARING} cannot be had together", shared.name);
        return Err(GresFault(text));
    }
    let spreads = shared.per_job > 0 && size.nodes_max != Some(1)
        || shared.per_socket > 0 && size.sockets_per_node != Some(1)
        || shared.per_task > 0 && size.tasks_or_default() != 1;
    match spreads {
        true => Err(GresFault(format!("{} can be asked for by node only", shared.name))),
        false => Ok(()),
    }
}

/// How many of a name and type are among what is held.
pub fn held_of(held: &[GresHeld], wish: &GresRequest) -> u64 {
    let like = held.iter().filter(|held| wish.is_met_by(&held.name, held.kind.as_deref()));
    like.map(|held| held.count).fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wishes(
        per_job: &str,
        per_node: &str,
        per_task: &str,
    ) -> Result<Vec<GresRequest>, GresFault> {
        GresRequest::read(per_job, per_node, "", per_task, "", "")
    }

    #[test]
    fn lists_are_read_as_both_generations_of_clients_write_them() {
        for text in ["gres:gpu:tesla:2,gres:craynet:3", "gres/gpu:tesla:2,gres/craynet:3"] {
            let read = wishes("", text, "").unwrap();
            let short = |wish: &GresRequest| (wish.name.clone(), wish.kind.clone(), wish.per_node);
            let found: Vec<_> = read.iter().map(short).collect();
            assert_eq!(
                found,
                [("gpu".into(), Some("tesla".into()), 2), ("craynet".into(), None, 3)]
            );
        }
        assert_eq!(wishes("", "gres:gpu:x", "").unwrap()[0].kind.as_deref(), Some("x"));
        assert_eq!(wishes("", "gres:gpu:2k", "").unwrap()[0].per_node, 2048);
        assert_eq!(wishes("", "gres:gpu:0", "").unwrap(), []);
        assert_eq!(wishes("", "none", "").unwrap(), []);
    }

    #[test]
    fn requests_that_mean_nothing_are_refused() {
        for bad in ["gres:gpu:a:b", "gres::2", "gres:gpu::2", "gres:gpu:a:1:2"] {
            assert!(wishes("", bad, "").is_err(), "{bad}");
        }
        assert!(wishes("gres:gpu:tesla:1,gres:gpu:1", "", "").is_err());
        let many = vec!["gpu:1"; KINDS_MAX + 1].join(",");
        assert!(wishes("", &many, "").is_err());
    }

    #[test]
    fn what_goes_with_each_is_found() {
        let texts = ["gres:gpu:2", "", "", "gres:gpu:1", "gres:gpu:2", "gres:gpu:100"];
        let [job, node, socket, task, cpus, memory] = texts;
        let read = GresRequest::read(job, node, socket, task, cpus, memory);
        let wish = &read.unwrap()[0];
        assert_eq!((wish.per_job, wish.per_task), (2, 1));
        assert_eq!((wish.cpus_each, wish.memory_each_mb), (2, 100));
        assert_eq!(wish.on_node(3), 3);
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
    fn what_is_shared_belongs_to_devices_that_are_near_some_cores() {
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
    fn numbers_for_sockets_and_tasks_are_numbers_for_nodes_and_jobs() {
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
        let wish = &wishes("gres:gpu:3", "", "").unwrap()[0];
        let taken = wish.take(&parts, |_| 2, 3).unwrap();
        assert_eq!(taken.iter().map(|take| take.count).collect::<Vec<_>>(), [2, 1]);
        assert_eq!(wish.take(&parts, |_| 1, 3), None);
        let typed = &wishes("gres:gpu:kepler:2", "", "").unwrap()[0];
        assert_eq!(typed.take(&parts, |_| 2, 2).unwrap()[0].kind.as_deref(), Some("kepler"));
    }
}
