//! `scontrol create`, `update`, `delete` and `show reservation`.

mod lists;

use std::collections::BTreeMap;

use flurm_base::license::LicenseList;
use flurm_base::{Span, Time};
use flurm_model::{
    Chosen, Cluster, Command, CoreMap, Errno, GresGrant, NodeConf, NodeName, PartitionName,
    Reservation, reservation_flags as flags,
};
use flurm_wire::records::{
    ReservationInfo, ReservationInfoMsg, ReservationName, ReservedCores, UpdateReservation,
};
use flurm_wire::{INFINITE, Message, NO_VAL, NO_VAL64, Release, UnixTime};

use crate::refused::Refused;
use crate::request::{Decision, ReplyKind, Request};
use crate::view::context::ViewContext;

/// Start and end times may be this far in the past, as in Slurm.
const LATE_MAX: Span = Span::secs(600);
/// Duration of an unlimited reservation.
const YEAR: Span = Span::secs(365 * 24 * 3_600);
/// The supported flags.
const SUPPORTED: u64 = flags::MAINT
    | flags::DAILY
    | flags::WEEKLY
    | flags::IGNORE_JOBS
    | flags::STATIC
    | flags::PART_NODES
    | flags::OVERLAP
    | flags::SPEC_NODES
    | flags::FIRST_CORES
    | flags::ALL_NODES
    | flags::FLEX
    | flags::NO_HOLD_JOBS
    | flags::MAGNETIC
    | flags::HOURLY
    | flags::ANY_NODES
    | flags::TIME_FLOAT
    | flags::REPLACE
    | flags::REPLACE_DOWN
    | flags::PURGE_COMP
    | flags::WEEKDAY
    | flags::WEEKEND
    | flags::SKIP
    | flags::GRES_REQ
    | flags::TRES_PER_NODE
    | flags::USER_DELETE
    | flags::FORCE_START;
/// Clears `PURGE_COMP` (slurm.h, `RESERVE_FLAG_NO_PURGE_COMP`).
const NO_PURGE_COMP: u64 = 1 << 31;
/// Default idle time before a `PURGE_COMP` reservation is deleted.
const PURGE_AFTER: Span = Span::secs(300);
/// `Duration+=` and `Duration-=` (slurm.h, `RESERVE_FLAG_DUR_PLUS`, `RESERVE_FLAG_DUR_MINUS`).
const LONGER: u64 = 1 << 27;
const SHORTER: u64 = 1 << 28;
/// Request bits that are not stored in the reservation.
const REQUEST_ONLY: u64 = LONGER | SHORTER | NO_PURGE_COMP;
/// Flags that a request clears by setting the next higher bit.
const CLEARABLE: [u64; 13] = [
    flags::MAINT,
    flags::DAILY,
    flags::WEEKLY,
    flags::IGNORE_JOBS,
    flags::PART_NODES,
    flags::FLEX,
    flags::MAGNETIC,
    flags::HOURLY,
    flags::ANY_NODES,
    flags::STATIC,
    flags::WEEKDAY,
    flags::WEEKEND,
    flags::USER_DELETE,
];

/// Handles `scontrol create reservation` and `scontrol update reservation`.
pub(crate) fn answer(
    request: &Request<'_>,
    change: &UpdateReservation,
    create: bool,
    cluster: &Cluster,
    now: Time,
) -> Result<Decision, Refused> {
    let (caller, settings) = (request.identity, cluster.settings());
    check_user(request, change.name.as_deref(), cluster)?;
    // A reservation's user may only skip it; other fields of the request are ignored.
    let skip = UpdateReservation {
        name: change.name.clone(),
        flags: flags::SKIP,
        ..UpdateReservation::default()
    };
    let change = if caller.is_operator(settings) { change } else { &skip };
    let name = change.name.as_deref().filter(|name| !name.is_empty());
    let mut wanted = match (create, name) {
        (true, Some(name)) => Reservation { name: name.to_owned(), ..Reservation::default() },
        (true, None) => Reservation::default(),
        (false, name) => {
            let known = name.and_then(|name| cluster.reservation(name));
            known.cloned().ok_or_else(|| Refused::from(Errno::ReservationInvalid))?
        }
    };
    put_times(change, create, now, &mut wanted)?;
    put_flags(change, create, now, &mut wanted)?;
    lists::check(change, create, cluster)?;
    lists::put(change, create, request, &mut wanted)?;
    put_amounts(change, &mut wanted)?;
    put_nodes(change, cluster, &mut wanted)?;
    check_whole_partition(change, &wanted)?;
    check_cores(request.release, change, &wanted)?;
    check_replacing(change, &wanted)?;
    wanted.flags |= flags::REVISED;
    if wanted.name.is_empty() {
        wanted.name = fresh_name(&wanted, cluster);
    }
    let (by, kind) = (caller.actor(settings), ReplyKind::Reserved(wanted.name.clone()));
    let kind = if create { kind } else { ReplyKind::Code };
    let reservation = Box::new(wanted);
    let command = Command::PutReservation { at: now, by, create, reservation };
    Ok(Decision::Propose(Box::new(command), kind))
}

/// Handles `scontrol delete reservation`: for operators and, with `USER_DELETE`, its users.
pub(crate) fn delete(
    request: &Request<'_>,
    msg: &ReservationName,
    cluster: &Cluster,
    now: Time,
) -> Result<Decision, Refused> {
    let (caller, settings) = (request.identity, cluster.settings());
    check_user(request, msg.name.as_deref(), cluster)?;
    let name = msg.name.as_deref().unwrap_or("").to_owned();
    let command = Command::DeleteReservation { at: now, by: caller.actor(settings), name };
    Ok(Decision::Propose(Box::new(command), ReplyKind::Code))
}

/// Admits operators and, with `USER_DELETE` or `user_resv_delete`, the reservation's users
/// (`validate_resv_uid`).
fn check_user(request: &Request<'_>, name: Option<&str>, cluster: &Cluster) -> Result<(), Refused> {
    let known = name.and_then(|name| cluster.reservation(name));
    let all_are_open = cluster.settings().users_delete_reservations;
    let open = known.filter(|one| all_are_open || one.has(flags::USER_DELETE));
    let open = open.zip(request.user.as_ref());
    let own = open.is_some_and(|(one, (user, gids))| cluster.is_reservation_user(one, user, gids));
    match own || request.identity.is_operator(cluster.settings()) {
        true => Ok(()),
        false => Err(Errno::UserIdMissing.into()),
    }
}

/// Builds the reply for a created reservation.
pub(crate) fn created(name: &str) -> Message {
    Message::ResponseCreateReservation(ReservationName { name: Some(name.into()) })
}

fn put_times(
    change: &UpdateReservation,
    create: bool,
    now: Time,
    wanted: &mut Reservation,
) -> Result<(), Refused> {
    let time = |time: UnixTime| {
        let given = time.0 != i64::from(NO_VAL) && time.0 != 0;
        given.then(|| Time::from_secs(time.0))
    };
    let (start, end) = (time(change.start_time), time(change.end_time));
    let early = |at: &Option<Time>| at.is_some_and(|at| at + LATE_MAX < now);
    let forced = change.flags != NO_VAL64 && change.flags & flags::FORCE_START != 0;
    if early(&start) && !forced || early(&end) {
        return Err(Errno::InvalidTimeValue.into());
    }
    let length = wanted.end.since(wanted.start);
    if create || start.is_some() {
        wanted.start = start.unwrap_or(now);
        wanted.end = wanted.start + length;
    }
    let by = Span::secs(u64::from(change.duration) * 60);
    let changes_by = |flag: u64| change.flags != NO_VAL64 && change.flags & flag != 0;
    if !create && change.duration != NO_VAL && changes_by(LONGER | SHORTER) {
        let end = if changes_by(LONGER) { wanted.end + by } else { wanted.end - by };
        wanted.end = end;
        return Ok(());
    }
    let lasts = match change.duration {
        NO_VAL if create => Some(YEAR),
        NO_VAL => None,
        INFINITE => Some(YEAR),
        minutes => Some(Span::secs(u64::from(minutes) * 60)),
    };
    if let Some(end) = end.or_else(|| lasts.map(|lasts| wanted.start + lasts)) {
        wanted.end = end;
    }
    Ok(())
}

fn put_flags(
    change: &UpdateReservation,
    create: bool,
    now: Time,
    wanted: &mut Reservation,
) -> Result<(), Refused> {
    if change.max_start_delay != NO_VAL {
        wanted.lends_for = Span::secs(u64::from(change.max_start_delay));
    }
    if change.purge_comp_time != NO_VAL {
        wanted.purge_after = Span::secs(u64::from(change.purge_comp_time));
    } else if create {
        wanted.purge_after = PURGE_AFTER;
    }
    if change.flags == NO_VAL64 {
        return Ok(());
    }
    let takes = CLEARABLE.into_iter().filter(|flag| change.flags & (flag << 1) != 0);
    let taken: u64 = takes.fold(0, |all, flag| all | flag);
    let given = change.flags & !CLEARABLE.iter().fold(REQUEST_ONLY, |all, flag| all | flag << 1);
    if given & !SUPPORTED != 0 {
        let text = format!("reservation flags {:#x} are not supported", given & !SUPPORTED);
        return Err(Refused::because(Errno::NotSupported.number(), text));
    }
    let taken = if change.flags & NO_PURGE_COMP != 0 { taken | flags::PURGE_COMP } else { taken };
    check_recurrence(wanted.flags & !taken | given)?;
    if given & flags::TIME_FLOAT != 0 {
        if !create {
            let text = "TIME_FLOAT can only be set when a reservation is created";
            return Err(Refused::because(Errno::NotSupported.number(), text));
        }
        let lasts = change.duration != NO_VAL && change.duration != 0;
        let lasts = lasts.then(|| wanted.end.since(wanted.start));
        wanted.floats = Some((wanted.start.since(now), lasts));
    }
    wanted.flags = (wanted.flags | given) & !taken;
    Ok(())
}

/// A reservation recurs in at most one way, and not at all if it floats.
fn check_recurrence(all: u64) -> Result<(), Refused> {
    let text = match (all & flags::COMES_AGAIN).count_ones() {
        0 => return Ok(()),
        1 if all & flags::TIME_FLOAT == 0 => return Ok(()),
        1 => "a TIME_FLOAT reservation cannot recur",
        _ => "a reservation can have only one of HOURLY, DAILY, WEEKDAY, WEEKEND and WEEKLY",
    };
    Err(Refused::because(Errno::NotSupported.number(), text))
}

/// `PART_NODES` requires a partition and `Nodes=ALL`.
fn check_whole_partition(change: &UpdateReservation, wanted: &Reservation) -> Result<(), Refused> {
    if change.flags == NO_VAL64 || change.flags & flags::PART_NODES == 0 {
        return Ok(());
    }
    if wanted.partition.is_none() {
        let text = "PART_NODES requires PartitionName";
        return Err(Refused::because(Errno::InvalidPartitionName.number(), text));
    }
    let all = change.node_list.as_deref().is_some_and(|list| list.eq_ignore_ascii_case("ALL"));
    if !all {
        let text = "PART_NODES requires Nodes=ALL";
        return Err(Refused::because(Errno::InvalidNodeName.number(), text));
    }
    Ok(())
}

/// Clients before 23.11 must send one core count per listed node.
fn check_cores(
    release: u16,
    change: &UpdateReservation,
    wanted: &Reservation,
) -> Result<(), Refused> {
    let named = change.node_list.as_deref().is_some_and(|list| !list.is_empty());
    let counts = change.core_cnt.iter().filter(|count| **count != NO_VAL && **count > 0).count();
    let each = release < Release::V23_11.version() && named && counts > 0;
    if each && counts != wanted.nodes.len() {
        return Err(Refused::plain(flurm_wire::Errno::ESLURM_INVALID_CORE_CNT.0));
    }
    Ok(())
}

/// `REPLACE` and `REPLACE_DOWN` require nodes selected by count.
fn check_replacing(change: &UpdateReservation, wanted: &Reservation) -> Result<(), Refused> {
    if !wanted.has(flags::REPLACE | flags::REPLACE_DOWN) {
        return Ok(());
    }
    let named = change.node_list.as_deref().is_some_and(|list| !list.is_empty());
    if named || wanted.nodes_wanted == 0 {
        let text = "REPLACE and REPLACE_DOWN require NodeCnt instead of Nodes";
        return Err(Refused::because(Errno::InvalidNodeName.number(), text));
    }
    if wanted.has(flags::STATIC | flags::MAINT) {
        let text = "REPLACE and REPLACE_DOWN cannot be combined with STATIC_ALLOC or MAINT";
        return Err(Refused::because(Errno::NotSupported.number(), text));
    }
    Ok(())
}

/// `Licenses`, `Features`, `BurstBuffer`, `CoreCnt` and `TRES`.
fn put_amounts(change: &UpdateReservation, wanted: &mut Reservation) -> Result<(), Refused> {
    let cores = change.core_cnt.iter().copied().filter(|count| *count != NO_VAL);
    let mut cores: Vec<u32> = cores.collect();
    // A zero ends the list of clients before 23.11.
    while cores.len() > 1 && cores.last() == Some(&0) {
        cores.pop();
    }
    if !cores.is_empty() {
        wanted.cores_wanted = cores;
        wanted.parts = Vec::new();
    }
    if let Some(text) = change.burst_buffer.as_deref() {
        wanted.burst_buffer = (!text.is_empty()).then(|| text.to_owned());
    }
    if let Some(text) = change.licenses.as_deref() {
        let list = LicenseList::parse(text).filter(|list| !list.any);
        let list = list.ok_or_else(|| Refused::from(Errno::InvalidLicenses));
        wanted.licenses = if text.is_empty() { Vec::new() } else { list?.items };
    }
    if let Some(text) = change.features.as_deref() {
        wanted.features = (!text.is_empty()).then(|| text.to_owned());
    }
    let tres = change.tres_str.as_deref().unwrap_or("");
    if tres.contains("gres/") {
        wanted.gres_wanted = Vec::new();
        wanted.flags |= flags::GRES_REQ;
    }
    tres.split(',').filter(|part| !part.is_empty()).try_for_each(|part| put_tres(part, wanted))
}

/// One item of `TRES`, such as `gres/gpu:tesla=2`.
fn put_tres(part: &str, wanted: &mut Reservation) -> Result<(), Refused> {
    let (name, count) = part.split_once('=').unwrap_or((part, ""));
    let count: Option<u32> = count.parse().ok();
    match (name.split_once('/'), count) {
        (None, Some(count)) if name == "node" => {
            wanted.nodes_wanted = count;
            wanted.nodes = Vec::new();
        }
        (None, Some(count)) if name == "cpu" => {
            wanted.cores_wanted = vec![count];
            wanted.parts = Vec::new();
        }
        (Some(("license", name)), Some(count)) => {
            wanted.licenses.retain(|(known, _)| known != name);
            wanted.licenses.push((name.to_owned(), count));
        }
        (Some(("gres", name)), Some(count)) if !flurm_model::is_shared_gres(name) => {
            let (name, kind) = match name.split_once(':') {
                Some((name, kind)) => (name, Some(kind.to_owned())),
                None => (name, None),
            };
            let take = GresGrant { name: name.to_owned(), kind, count: u64::from(count) };
            wanted.gres_wanted.push(take);
            wanted.parts = Vec::new();
        }
        _ => {
            let text = format!("TRES={part} is not supported by this controller");
            return Err(Refused::because(Errno::NotSupported.number(), text));
        }
    }
    Ok(())
}

fn put_nodes(
    change: &UpdateReservation,
    cluster: &Cluster,
    wanted: &mut Reservation,
) -> Result<(), Refused> {
    if let Some(name) = change.partition.as_deref().filter(|name| !name.is_empty()) {
        let known = cluster.partition(name).is_some();
        let name = PartitionName::from(name);
        wanted.partition = Some(name).filter(|_| known);
        if !known {
            return Err(Errno::InvalidPartitionName.into());
        }
    }
    let count = change
        .node_cnt
        .iter()
        .copied()
        .filter(|count| *count != NO_VAL)
        .fold(0, u32::saturating_add);
    if count > 0 {
        wanted.nodes_wanted = count;
        (wanted.nodes, wanted.parts) = (Vec::new(), Vec::new());
    }
    let Some(text) = change.node_list.as_deref().filter(|text| !text.is_empty()) else {
        if wanted.is_partial() && wanted.parts.is_empty() && !wanted.has(flags::SPEC_NODES) {
            wanted.nodes = Vec::new();
        }
        if wanted.partition.is_none() && (wanted.nodes_wanted > 0 || wanted.is_partial()) {
            // Select from a partition that its jobs may use (`_validate_and_set_partition`).
            let first = wanted.partitions_allowed.first().and_then(|name| cluster.partition(name));
            wanted.partition = first.map(|partition| partition.conf.name.clone());
        }
        return Ok(());
    };
    wanted.flags |= flags::SPEC_NODES;
    wanted.parts = Vec::new();
    let of_partition = wanted.partition.as_ref().filter(|_| wanted.has(flags::PART_NODES));
    let partition = of_partition.and_then(|name| cluster.partition(name));
    wanted.nodes = match (text.eq_ignore_ascii_case("ALL"), partition) {
        (true, Some(partition)) => partition.conf.nodes.clone(),
        (true, None) => {
            wanted.flags = (wanted.flags | flags::ALL_NODES) & !flags::PART_NODES;
            cluster.nodes().map(|node| node.conf.name.clone()).collect()
        }
        (false, _) => {
            wanted.flags &= !(flags::ALL_NODES | flags::PART_NODES);
            crate::node::selection::update(cluster, &wanted.nodes, text, "Nodes")?
        }
    };
    let in_order = |name: &NodeName| cluster.node(name).map(|node| node.index);
    wanted.nodes.sort_by_key(in_order);
    wanted.nodes.dedup();
    Ok(())
}

/// Generates a name in Slurm's format, `<first user or account>_<number>`.
fn fresh_name(wanted: &Reservation, cluster: &Cluster) -> String {
    let first = wanted.users.first().or(wanted.accounts.first());
    let first = first.map_or("resv", |name| name.trim_start_matches('-'));
    let mut number = 1u32;
    loop {
        let name = format!("{first}_{number}");
        if cluster.reservation(&name).is_none() {
            return name;
        }
        number += 1;
    }
}

fn purge_after(one: &Reservation) -> u32 {
    let seconds = one.purge_after.as_secs();
    if one.has(flags::PURGE_COMP) { u32::try_from(seconds).unwrap_or(u32::MAX) } else { 0 }
}

impl ViewContext<'_> {
    /// The reservations that `shown` selects.
    pub(crate) fn reservations(&self, shown: impl Fn(&Reservation) -> bool) -> Message {
        let reservations = self.reservation_records(shown).collect();
        let last_update = UnixTime(self.now.secs());
        Message::ResponseReservationInfo(ReservationInfoMsg { last_update, reservations })
    }

    /// Returns the records of [`Self::reservations`].
    pub(crate) fn reservation_records(
        &self,
        shown: impl Fn(&Reservation) -> bool,
    ) -> impl Iterator<Item = ReservationInfo> {
        self.cluster.reservations().filter(move |one| shown(one)).map(|one| self.reservation(one))
    }

    fn reservation(&self, one: &Reservation) -> ReservationInfo {
        let (cores, cpus) = self.cores_and_cpus(one);
        let list = |names: &[String]| (!names.is_empty()).then(|| names.join(","));
        let licenses = one.licenses.iter().map(|(name, count)| format!("{name}:{count}"));
        let licenses = licenses.collect::<Vec<_>>().join(",");
        let groups: Vec<String> = one.groups.iter().map(|(name, _)| name.clone()).collect();
        let allowed: Vec<String> = one.partitions_allowed.clone();
        let (start, end) = one.times(self.now);
        ReservationInfo {
            accounts: list(&one.accounts),
            burst_buffer: one.burst_buffer.clone(),
            comment: one.comment.clone(),
            core_cnt: cores,
            end_time: UnixTime(end.secs()),
            features: one.features.clone(),
            flags: one.flags & !flags::REVISED,
            licenses: (!licenses.is_empty()).then_some(licenses),
            max_start_delay: u32::try_from(one.lends_for.as_secs()).unwrap_or(u32::MAX),
            name: Some(one.name.clone()),
            node_cnt: u32::try_from(one.nodes.len()).unwrap_or(u32::MAX),
            node_list: Some(self.host_list(&one.nodes)),
            partition: one.partition.as_ref().map(|name| name.to_string()),
            purge_comp_time: purge_after(one),
            resv_watts: NO_VAL,
            start_time: UnixTime(start.secs()),
            tres_str: Some(reserved_tres(one, cpus)),
            users: list(&one.users),
            groups: list(&groups),
            qos: list(&one.qos),
            allowed_parts: list(&allowed),
            node_inx: self.bits(one.nodes.iter().map(NodeName::as_str)),
            core_spec: one.parts.iter().map(reserved_cores).collect(),
        }
    }

    /// How many cores and CPUs a reservation has.
    fn cores_and_cpus(&self, one: &Reservation) -> (u32, u32) {
        let each = |conf: &NodeConf| u32::from(CoreMap::of(conf).cpus_per_core);
        let of = |name: &NodeName, some: Option<&Chosen>| {
            let conf = self.cluster.node(name).map(|node| &node.conf)?;
            let all = u32::from(conf.sockets) * u32::from(conf.cores_per_socket);
            let some = some.map(|part| u32::try_from(part.cores.len()).unwrap_or(u32::MAX));
            Some(some.map_or((all, conf.cpus), |cores| (cores, cores.saturating_mul(each(conf)))))
        };
        let counts: Vec<(u32, u32)> = match one.parts.is_empty() {
            true => one.nodes.iter().filter_map(|name| of(name, None)).collect(),
            false => one.parts.iter().filter_map(|(name, part)| of(name, Some(part))).collect(),
        };
        counts.into_iter().fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1))
    }
}

fn reserved_cores((node, part): &(NodeName, Chosen)) -> ReservedCores {
    let cores = part.cores.iter().filter_map(|core| u32::try_from(core).ok());
    ReservedCores {
        node_name: Some(node.to_string()),
        core_id: Some(crate::node::gres::ranges(cores)),
    }
}

/// Formats a reservation's TRES in Slurm's order.
fn reserved_tres(one: &Reservation, cpus: u32) -> String {
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    for held in one.parts.iter().flat_map(|(_, part)| &part.gres) {
        *counts.entry(format!("gres/{}", held.name)).or_default() += held.count;
        if let Some(kind) = &held.kind {
            *counts.entry(format!("gres/{}:{kind}", held.name)).or_default() += held.count;
        }
    }
    let gres = counts.into_iter().map(|(name, count)| format!("{name}={count}"));
    gres.chain([format!("cpu={cpus}")]).collect::<Vec<_>>().join(",")
}
