//! The records of `scontrol show reservation`.

use std::collections::BTreeMap;

use flurm_model::{Chosen, CoreMap, NodeConf, NodeName, Reservation};
use flurm_wire::records::{ReservationInfo, ReservationInfoMsg, ReservedCores};
use flurm_wire::{Message, NO_VAL, Release, UnixTime};

use super::amounts::is_tres;
use crate::view::context::ViewContext;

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
        self.cluster
            .reservations_by_age()
            .into_iter()
            .filter(move |one| shown(one))
            .map(|one| self.reservation(one))
    }

    fn reservation(&self, one: &Reservation) -> ReservationInfo {
        let (cores, cpus) = self.cores_and_cpus(one);
        let list = |names: &[String]| (!names.is_empty()).then(|| names.join(","));
        let licenses = one.licenses.iter().map(|(name, count)| format!("{name}:{count}"));
        let separator = if self.release >= Release::V25_05 { ";" } else { "," };
        let licenses = licenses.collect::<Vec<_>>().join(separator);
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
            flags: one.flags,
            licenses: (!licenses.is_empty()).then_some(licenses),
            max_start_delay: u32::try_from(one.lends_for.as_secs()).unwrap_or(u32::MAX),
            name: Some(one.name.clone()),
            node_cnt: u32::try_from(one.nodes.len()).unwrap_or(u32::MAX),
            node_list: (!one.nodes.is_empty()).then(|| self.host_list(&one.nodes)),
            partition: one.partition.as_ref().map(|name| name.to_string()),
            purge_comp_time: u32::try_from(one.purge_after.as_secs()).unwrap_or(u32::MAX),
            resv_watts: NO_VAL,
            start_time: UnixTime(start.secs()),
            tres_str: list(&reserved_tres(self, one, cpus)),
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
fn reserved_tres(view: &ViewContext<'_>, one: &Reservation, cpus: u32) -> Vec<String> {
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    for held in one.parts.iter().flat_map(|(_, part)| &part.gres) {
        *counts.entry(format!("gres/{}", held.name)).or_default() += held.count;
        let is_requested =
            one.gres_wanted.iter().any(|it| it.name == held.name && it.kind == held.kind);
        if let Some(kind) = held.kind.as_ref().filter(|_| is_requested) {
            *counts.entry(format!("gres/{}:{kind}", held.name)).or_default() += held.count;
        }
    }
    let gres = counts.into_iter().filter(|(name, _)| is_tres(name, view.cluster));
    let cpus = (cpus > 0).then(|| ("cpu".to_owned(), cpus.into()));
    let licenses =
        one.licenses.iter().map(|(name, count)| (format!("license/{name}"), u64::from(*count)));
    let licenses =
        licenses.filter(|(name, _)| view.tracked().any(|known| known.eq_ignore_ascii_case(name)));
    cpus.into_iter()
        .chain(gres)
        .chain(licenses)
        .map(|(name, count)| format!("{name}={count}"))
        .collect()
}
