//! `scontrol create reservation` (`create_resv`).

use flurm_base::{Span, Time};
use flurm_model::{Cluster, Errno, Refusal, Reservation, reservation_flags as flags};
use flurm_wire::Release;
use flurm_wire::records::UpdateReservation;

use super::amounts::Amounts;
use super::flag_rules::{self, PURGE_AFTER, REPLACING};
use super::{YEAR, given_duration, given_time, lists, nodes, refuse_if};
use crate::request::Rpc;

/// Start and end times may be this far in the past, as in Slurm.
const LATE_MAX: Span = Span::secs(600);
/// The number in a generated name wraps after this one.
const SUFFIX_MAX: u64 = 9_999;

/// Builds and validates the new reservation.
pub(super) fn reservation(
    rpc: Rpc<'_>,
    change: &UpdateReservation,
) -> Result<Reservation, Refusal> {
    let Rpc { request, cluster, now, .. } = rpc;
    let amounts = Amounts::of(change, cluster)?;
    let mut wanted = Reservation {
        name: change.name.clone().unwrap_or_default(),
        features: change.features.clone().filter(|text| !text.is_empty()),
        purge_after: PURGE_AFTER,
        ..Reservation::default()
    };
    flag_rules::put(change, &mut wanted)?;
    wanted.flags &= !(flags::SKIP | flags::SPEC_NODES | flags::ALL_NODES | flags::GRES_REQ);
    put_times(change, now, &mut wanted)?;
    flag_rules::check_recurrence(&wanted, true)?;
    let list = change.node_list.as_deref().filter(|text| !text.is_empty());
    if wanted.has(REPLACING) {
        let text = "REPLACE or REPLACE_DOWN flags should be used with the NodeCnt reservation \
                    option; do not specify";
        refuse_if(list.is_some(), Errno::ESLURM_INVALID_NODE_NAME, &format!("{text} Nodes"))?;
        refuse_if(
            !amounts.cores.is_empty(),
            Errno::ESLURM_INVALID_CPU_COUNT,
            &format!("{text} CoreCnt"),
        )?;
    }
    flag_rules::check_static(&wanted)?;
    nodes::put_partition(change, cluster, &mut wanted)?;
    lists::put(change, true, request, cluster, &mut wanted)?;
    amounts.put_licenses(change, true, cluster, &mut wanted)?;
    put_resources(request.release, list, amounts, cluster, &mut wanted)?;
    // Unnamed, so that it conflicts with an existing reservation of its name.
    cluster.test_reservation(&Reservation { name: String::new(), ..wanted.clone() })?;
    if wanted.name.is_empty() {
        wanted.name = fresh_name(&wanted, cluster);
    }
    // The name is an argument of `ResvProlog` and `ResvEpilog`.
    let is_unsafe = wanted.name.starts_with('-') || wanted.name.contains(char::is_control);
    let text = "a reservation's name may not begin with `-` or have a control character";
    refuse_if(is_unsafe, Errno::ESLURM_RESERVATION_INVALID, text)?;
    refuse_if(cluster.reservation(&wanted.name).is_some(), Errno::ESLURM_RESERVATION_NAME_DUP, "")?;
    lists::check_associations(&wanted, cluster)?;
    Ok(wanted)
}

fn put_times(
    change: &UpdateReservation,
    now: Time,
    wanted: &mut Reservation,
) -> Result<(), Refusal> {
    let (end, lasts) = (given_time(change.end_time), given_duration(change));
    wanted.start = given_time(change.start_time).unwrap_or(now);
    if wanted.has(flags::TIME_FLOAT) {
        let second = Time::from_secs(now.secs());
        wanted.start = wanted.start.max(second);
        wanted.floats = Some((wanted.start.since(second), lasts.filter(|lasts| lasts.0 > 0)));
    }
    wanted.end = end.unwrap_or(wanted.start + lasts.unwrap_or(YEAR));
    if lasts.is_none() {
        wanted.has_fixed_end = true;
    }
    let first = if wanted.has(flags::FORCE_START) { wanted.end } else { wanted.start };
    refuse_if(
        first + LATE_MAX < now || wanted.end <= wanted.start,
        Errno::ESLURM_INVALID_TIME_VALUE,
        "",
    )
}

fn put_resources(
    release: u16,
    list: Option<&str>,
    amounts: Amounts,
    cluster: &Cluster,
    wanted: &mut Reservation,
) -> Result<(), Refusal> {
    match list {
        Some(text) => nodes::put_list(text, cluster, wanted)?,
        // As in Slurm, `ANY_NODES` selects no nodes by count.
        None if wanted.has(flags::ANY_NODES) => {
            return refuse_if(!amounts.cores.is_empty(), Errno::ESLURM_INVALID_CPU_COUNT, "");
        }
        None => wanted.nodes_wanted = amounts.nodes.unwrap_or(0),
    }
    if !amounts.gres.is_empty() {
        wanted.flags |= flags::GRES_REQ;
    }
    (wanted.cores_wanted, wanted.gres_wanted) = (amounts.cores, amounts.gres);
    if wanted.is_partial() {
        nodes::default_partition(cluster, wanted)?;
        return check_cores(release, wanted);
    }
    if list.is_some() { Ok(()) } else { nodes::put_count(wanted.nodes_wanted, cluster, wanted) }
}

/// Every node needs a core. Clients before 23.11 must send one count per listed node.
fn check_cores(release: u16, wanted: &Reservation) -> Result<(), Refusal> {
    let counts = &wanted.cores_wanted;
    let nodes = wanted.nodes.len().max(wanted.nodes_wanted as usize).max(1);
    let least = if wanted.has(flags::TRES_PER_NODE) { 1 } else { nodes as u64 };
    let is_per_node = release < Release::V23_11.version() && !wanted.nodes.is_empty();
    let total: u64 = counts.iter().copied().map(u64::from).sum();
    if !counts.is_empty() && (total < least || is_per_node && counts.len() != nodes) {
        return Err(Refusal::from(Errno::ESLURM_INVALID_CORE_CNT));
    }
    Ok(())
}

/// Generates a name in Slurm's format, `<first account, user or group>_<serial number>`.
fn fresh_name(wanted: &Reservation, cluster: &Cluster) -> String {
    let group = wanted.groups.first().map(|(name, _)| name);
    let first = wanted.accounts.first().or(wanted.users.first()).or(group);
    let first = first.map_or("resv", |name| name.trim_start_matches('-'));
    let mut number = cluster.reservations_created();
    loop {
        number = number % SUFFIX_MAX + 1;
        let name = format!("{first}_{number}");
        if cluster.reservation(&name).is_none() {
            return name;
        }
    }
}
