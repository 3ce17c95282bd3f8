//! `scontrol update reservation` (`update_resv`).

use flurm_base::{Span, Time};
use flurm_model::{Cluster, Errno, JobBase, Refusal, Reservation, reservation_flags as flags};
use flurm_wire::records::UpdateReservation;

use super::amounts::Amounts;
use super::flag_rules::{self, LONGER, REPLACING, SHORTER, requests};
use super::{given_duration, given_time, lists, nodes, refuse_if};
use crate::request::Rpc;

/// New start and end times may be this far in the past, as in Slurm.
const LATE_MAX: Span = Span::secs(60);

/// Builds and validates the changed reservation.
pub(super) fn reservation(
    rpc: Rpc<'_>,
    change: &UpdateReservation,
) -> Result<Reservation, Refusal> {
    let Rpc { request, cluster, now, .. } = rpc;
    let amounts = Amounts::of(change, cluster)?;
    let before = change.name.as_deref().and_then(|name| cluster.reservation(name));
    let before = before.ok_or(Errno::ESLURM_RESERVATION_INVALID)?;
    let changes_nodes = amounts.nodes.is_some() || change.node_list.is_some();
    if before.is_partial() && changes_nodes || !amounts.cores.is_empty() {
        let text = "Updating core/node TRES not supported for core-based reservations";
        return Err(Refusal::new(Errno::ESLURM_CORE_RESERVATION_UPDATE, text));
    }
    let mut wanted = before.clone();
    put_flags(change, &mut wanted)?;
    let text = "Reservation partition cannot be removed";
    refuse_if(change.partition.as_deref() == Some(""), Errno::ESLURM_INVALID_PARTITION_NAME, text)?;
    nodes::put_partition(change, cluster, &mut wanted)?;
    let has_no_nodes = amounts.nodes.map_or(wanted.nodes.is_empty(), |count| count == 0);
    refuse_if(
        has_no_nodes && change.licenses.as_deref() == Some(""),
        Errno::ESLURM_INVALID_LICENSES,
        "",
    )?;
    amounts.put_licenses(change, false, cluster, &mut wanted)?;
    if let Some(text) = change.features.as_deref() {
        refuse_if(!text.is_empty(), Errno::ESLURM_NOT_SUPPORTED, "Features can only be removed")?;
        wanted.features = None;
    }
    lists::put(change, false, request, cluster, &mut wanted)?;
    put_times(change, now, &mut wanted)?;
    put_resources(change, amounts, cluster, &mut wanted)?;
    cluster.test_reservation(&wanted)?;
    lists::check_associations(&wanted, cluster)?;
    check_jobs(before, &wanted, cluster)?;
    Ok(wanted)
}

fn put_flags(change: &UpdateReservation, wanted: &mut Reservation) -> Result<(), Refusal> {
    /// The flags that an update cannot set.
    const KEPT: u64 = flags::FORCE_START | flags::SPEC_NODES | flags::ALL_NODES | flags::TIME_FLOAT;
    let kept = wanted.flags & KEPT;
    flag_rules::put(change, wanted)?;
    wanted.flags = wanted.flags & !KEPT | kept;
    flag_rules::check_recurrence(wanted, false)?;
    let is_fixed = wanted.has(flags::SPEC_NODES) || wanted.is_partial();
    let text = "Reservation can't be updated with REPLACE or REPLACE_DOWN flags; they should be \
                updated on a NodeCnt reservation";
    refuse_if(requests(change, REPLACING) && is_fixed, Errno::ESLURM_NOT_SUPPORTED, text)?;
    flag_rules::check_static(wanted)?;
    let text = "TIME_FLOAT can only be set when a reservation is created";
    refuse_if(requests(change, flags::TIME_FLOAT), Errno::ESLURM_INVALID_TIME_VALUE, text)?;
    let is_single = !wanted.has(flags::COMES_AGAIN);
    refuse_if(wanted.has(flags::SKIP) && is_single, Errno::ESLURM_RESERVATION_NO_SKIP, "")
}

fn put_times(
    change: &UpdateReservation,
    now: Time,
    wanted: &mut Reservation,
) -> Result<(), Refusal> {
    let length = wanted.end.since(wanted.start);
    if let Some(start) = given_time(change.start_time) {
        if wanted.start <= now || wanted.floats.is_some() {
            return Err(Refusal::from(Errno::ESLURM_RSV_ALREADY_STARTED));
        }
        refuse_if(start + LATE_MAX < now, Errno::ESLURM_INVALID_TIME_VALUE, "")?;
        wanted.start = start;
        if !wanted.has_fixed_end {
            wanted.end = start + length;
        }
    }
    if let Some(end) = given_time(change.end_time) {
        refuse_if(end + LATE_MAX < now, Errno::ESLURM_INVALID_TIME_VALUE, "")?;
        wanted.end = end;
        wanted.floats = wanted.floats.map(|(ahead, _)| (ahead, None));
        wanted.has_fixed_end = true;
    }
    if let Some(given) = given_duration(change) {
        let length = wanted.floats.and_then(|(_, lasts)| lasts).unwrap_or(length);
        let lasts = match (requests(change, LONGER), requests(change, SHORTER)) {
            (true, _) => length + given,
            (false, true) => length - given,
            (false, false) => given,
        };
        wanted.end = (wanted.start + lasts).max(now);
        wanted.floats = wanted.floats.map(|(ahead, _)| (ahead, Some(lasts).filter(|it| it.0 > 0)));
        wanted.has_fixed_end = false;
    }
    refuse_if(wanted.start >= wanted.end, Errno::ESLURM_INVALID_TIME_VALUE, "")
}

fn put_resources(
    change: &UpdateReservation,
    amounts: Amounts,
    cluster: &Cluster,
    wanted: &mut Reservation,
) -> Result<(), Refusal> {
    let mut count = amounts.nodes;
    match change.node_list.as_deref() {
        None => {}
        Some("") => {
            wanted.flags &= !flags::SPEC_NODES;
            let before = u32::try_from(std::mem::take(&mut wanted.nodes).len()).ok();
            count = count.filter(|count| *count > 0).or(before);
        }
        Some(text) => {
            let why = "Reservation can't be updated with Nodes option; it is incompatible with \
                       REPLACE[_DOWN]";
            refuse_if(wanted.has(REPLACING), Errno::ESLURM_NOT_SUPPORTED, why)?;
            nodes::put_list(text, cluster, wanted)?;
        }
    }
    if let Some(count) = count {
        nodes::put_count(count, cluster, wanted)?;
    }
    let is_empty = count.map_or(wanted.nodes.is_empty(), |count| count == 0);
    refuse_if(is_empty && !wanted.has(flags::ANY_NODES), Errno::ESLURM_RESERVATION_INVALID, "")?;
    if !amounts.gres.is_empty() {
        (wanted.gres_wanted, wanted.parts) = (amounts.gres, Vec::new());
        wanted.flags |= flags::GRES_REQ;
        if !wanted.has(flags::SPEC_NODES) {
            wanted.nodes.clear();
        }
    }
    Ok(())
}

/// No job may lose its access, and only an unused occurrence can be skipped.
fn check_jobs(
    before: &Reservation,
    wanted: &Reservation,
    cluster: &Cluster,
) -> Result<(), Refusal> {
    let is_used = cluster.is_reservation_used(&wanted.name);
    refuse_if(is_used && wanted.has(flags::SKIP), Errno::ESLURM_RESERVATION_BUSY, "")?;
    let [old, new] = [before, wanted].map(|one| (&one.users, &one.groups, &one.accounts));
    if !is_used || old == new {
        return Ok(());
    }
    let mut jobs = cluster.jobs().filter(|job| {
        matches!(job.base, JobBase::Pending | JobBase::Running)
            && job.reservations().any(|name| *name == wanted.name)
    });
    match jobs.find(|job| !cluster.reservation_accepts(wanted, &job.spec)) {
        None => Ok(()),
        Some(job) => {
            let text = format!("Reservation update rejected because of JobId={}", job.id);
            Err(Refusal::new(Errno::ESLURM_RESERVATION_BUSY, text))
        }
    }
}
