//! Reservations, with the nodes, cores and devices that slurmctld selected for them.

use flurm_base::license::LicenseList;
use flurm_base::{BitSet, Hostlist, Span, Time};
use flurm_model::{
    Chosen, Cluster, GresGrant, GresHeld, GresPart, Import, NodeName, PartitionName, Reservation,
    reservation_flags as flags,
};
use flurm_wire::launch_fields::gres_plugin_id;
use flurm_wire::records::{GresJobState, JobResources};
use flurm_wire::{Bits, INFINITE, NO_VAL};

use super::{time, words};
use crate::import::Findings;
use crate::import::findings::Loss;
use crate::slurm_state::{ReservationState, ResvStateRecord};

// `RESV_CTLD_*` bits of `ctld_flags`.
const WHOLE_NODES: u32 = 1 << 2;
const PROLOG_HAS_RUN: u32 = 1 << 5;
/// The duration of an unlimited reservation.
const YEAR: Span = Span::secs(365 * 24 * 3_600);
/// The default of `PURGE_COMP`.
const PURGE_AFTER: Span = Span::secs(300);
/// The flags that describe a reservation. The other bits are commands of the request that last
/// changed it, or slurmctld's notes.
const CARRIED: u64 = flags::MAINT
    | flags::COMES_AGAIN
    | flags::IGNORE_JOBS
    | flags::ANY_NODES
    | flags::STATIC
    | flags::PART_NODES
    | flags::OVERLAP
    | flags::SPEC_NODES
    | flags::FIRST_CORES
    | flags::TIME_FLOAT
    | flags::REPLACE
    | flags::REPLACE_DOWN
    | flags::ALL_NODES
    | flags::PURGE_COMP
    | flags::FLEX
    | flags::NO_HOLD_JOBS
    | flags::MAGNETIC
    | flags::GRES_REQ
    | flags::USER_DELETE
    | flags::FORCE_START;

pub(super) fn import(
    import: &mut Import,
    state: &ReservationState,
    gid_of: &dyn Fn(&str) -> Option<u32>,
    findings: &mut Findings,
) {
    for saved in &state.reservations {
        let subject = format!("reservation {}", saved.name.as_deref().unwrap_or_default());
        match convert(saved, import.cluster(), import.at(), gid_of) {
            Ok(reservation) => import.add_reservation(reservation, saved.resv_id),
            Err(cause) => findings.lost(subject.as_str(), cause),
        }
        if ![0, NO_VAL].contains(&saved.resv_watts) {
            findings.changed(subject, "Watts is not supported and is dropped");
        }
    }
    import.set_last_reservation_id(state.top_suffix);
}

fn convert(
    saved: &ResvStateRecord,
    cluster: &Cluster,
    at: Time,
    gid_of: &dyn Fn(&str) -> Option<u32>,
) -> Result<Reservation, Loss> {
    let text = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
    let seconds = |value: u32| (value > 0 && value < NO_VAL).then(|| Span::secs(value.into()));
    let group = |name: String| match gid_of(&name) {
        Some(gid) => Ok((name, gid)),
        None => Err(Loss::UnknownGroup(name)),
    };
    let partition = text(&saved.partition).map(PartitionName::from);
    if let Some(name) = partition.as_ref().filter(|name| cluster.partition(name).is_none()) {
        return Err(Loss::UnknownPartition(name.to_string()));
    }
    let licenses = match text(&saved.licenses) {
        Some(list) => {
            LicenseList::parse(&list).ok_or(Loss::Damaged("its Licenses cannot be parsed"))?.items
        }
        None => Vec::new(),
    };
    let mut reservation = Reservation {
        name: saved.name.clone().unwrap_or_default(),
        start: time(saved.start_time_first).unwrap_or(at),
        end: time(saved.end_time).unwrap_or(at),
        flags: saved.flags & CARRIED,
        is_revised: true,
        nodes: nodes(saved.node_list.as_deref(), cluster)?,
        partition,
        users: words(saved.users.as_deref()),
        accounts: words(saved.accounts.as_deref()),
        comment: text(&saved.comment),
        groups: words(saved.groups.as_deref()).into_iter().map(group).collect::<Result<_, _>>()?,
        qos: words(saved.qos.as_deref()),
        partitions_allowed: words(saved.allowed_parts.as_deref()),
        licenses,
        features: text(&saved.features),
        purge_after: seconds(saved.purge_comp_time).unwrap_or(PURGE_AFTER),
        idle_since: time(saved.idle_start_time),
        burst_buffer: text(&saved.burst_buffer),
        lends_for: seconds(saved.max_start_delay).unwrap_or_default(),
        begun: saved.ctld_flags & PROLOG_HAS_RUN != 0,
        ..Reservation::default()
    };
    if reservation.has(flags::TIME_FLOAT) {
        float(&mut reservation, saved, at);
    }
    if let Some(cores) = saved.core_resrcs.as_ref().filter(|_| saved.ctld_flags & WHOLE_NODES == 0)
    {
        reserve_parts(&mut reservation, cores, &saved.gres_list_alloc, cluster)?;
    }
    if !reservation.has(flags::SPEC_NODES) && !reservation.is_partial() {
        reservation.nodes_wanted = if saved.node_cnt == NO_VAL { 0 } else { saved.node_cnt };
    }
    let index = |name: &NodeName| cluster.node(name).map(|node| node.index);
    reservation.nodes.sort_by_key(index);
    reservation.parts.sort_by_key(|(name, _)| index(name));
    Ok(reservation)
}

fn nodes(list: Option<&str>, cluster: &Cluster) -> Result<Vec<NodeName>, Loss> {
    let hosts = Hostlist::parse(list.unwrap_or_default())?;
    let known = |name: String| match cluster.node(&name) {
        Some(_) => Ok(NodeName::from(name)),
        None => Err(Loss::UnknownNode(name)),
    };
    hosts.iter().map(known).collect()
}

/// With `TIME_FLOAT` the saved start is an offset from the current time.
fn float(reservation: &mut Reservation, saved: &ResvStateRecord, at: Time) {
    let ahead = Span::secs(u32::try_from(saved.start_time.0).unwrap_or(0).into());
    let lasts = match saved.duration {
        0 | NO_VAL => None,
        INFINITE => Some(YEAR),
        minutes => Some(Span::secs(u64::from(minutes) * 60)),
    };
    reservation.floats = Some((ahead, lasts));
    (reservation.start, reservation.end) = reservation.times(at);
}

/// Sets the cores and devices of a reservation that does not take whole nodes.
fn reserve_parts(
    reservation: &mut Reservation,
    resources: &JobResources,
    gres: &[GresJobState],
    cluster: &Cluster,
) -> Result<(), Loss> {
    const DAMAGED: Loss = Loss::Damaged("its saved cores do not match its nodes");
    let bitmap = resources.core_bitmap.as_ref().ok_or(DAMAGED)?;
    // The bitmap has the cores of one node after the other; the node shapes are run-length encoded.
    let shapes = resources.sockets_per_node.iter().zip(resources.cores_per_socket.iter());
    let runs = shapes.zip(resources.sock_core_rep_count.iter());
    let mut sizes = runs.flat_map(|((sockets, cores), repeats)| {
        std::iter::repeat_n(u32::from(*sockets) * u32::from(*cores), *repeats as usize)
    });
    let mut first = 0_u32;
    for name in nodes(resources.nodes.as_deref(), cluster)? {
        let size = sizes.next().ok_or(DAMAGED)?;
        let end = first.checked_add(size).filter(|end| *end <= bitmap.size()).ok_or(DAMAGED)?;
        let taken = (first..end).filter(|bit| bitmap.get(*bit));
        let cores: BitSet = taken.map(|bit| (bit - first) as usize).collect();
        reservation.parts.push((name, Chosen { cores, gres: Vec::new() }));
        first = end;
    }
    reservation.cores_wanted = vec![bitmap.count()];
    gres.iter().try_for_each(|gres| reserve_gres(reservation, gres, cluster))
}

fn reserve_gres(
    reservation: &mut Reservation,
    gres: &GresJobState,
    cluster: &Cluster,
) -> Result<(), Loss> {
    let mut types = cluster.settings().gres_types.iter();
    let name = types.find(|name| gres_plugin_id(name) == gres.plugin_id);
    let name = name.ok_or(Loss::Unsupported("its GRES is not in GresTypes"))?;
    let counts = gres.nodes.gres_cnt_node_alloc.as_deref().unwrap_or_default();
    // The arrays span slurmctld's whole node table. Each reserved node has at least one unit.
    let held: Vec<usize> = (0..counts.len()).filter(|index| counts[*index] > 0).collect();
    if held.len() != reservation.parts.len() {
        return Err(Loss::Damaged("its saved GRES do not match its nodes"));
    }
    let bitmaps = gres.nodes.gres_bit_alloc.as_deref().unwrap_or_default();
    for ((node, part), index) in reservation.parts.iter_mut().zip(held) {
        let devices = bitmaps.get(index).into_iter().flatten().flat_map(Bits::iter).collect();
        let (name, kind) = (name.clone(), gres.type_name.clone());
        let held = GresHeld { name, kind, count: counts[index], devices };
        part.gres.extend(by_type(held, cluster.gres_of(node)));
    }
    let count = counts.iter().fold(0_u64, |sum, count| sum.saturating_add(*count));
    reservation.gres_wanted.push(GresGrant {
        name: name.clone(),
        kind: gres.type_name.clone(),
        count,
    });
    Ok(())
}

/// Gives GRES that were reserved without a type the types that the node has. Devices are numbered
/// through the types in the order of the node's `Gres`.
fn by_type(held: GresHeld, parts: &[GresPart]) -> Vec<GresHeld> {
    if held.kind.is_some() {
        return vec![held];
    }
    let (mut first, mut left) = (0_u64, held.count);
    let take = |part: &GresPart| {
        let numbers = first..first.saturating_add(part.count);
        first = numbers.end;
        let devices = held.devices.iter().copied();
        let devices: Vec<u32> = devices.filter(|it| numbers.contains(&u64::from(*it))).collect();
        let count = if held.devices.is_empty() { part.count } else { devices.len() as u64 };
        let count = count.min(left);
        left -= count;
        GresHeld { name: held.name.clone(), kind: part.kind.clone(), count, devices }
    };
    let own = parts.iter().filter(|part| part.name == held.name);
    own.map(take).filter(|held| held.count > 0).collect()
}
