//! Records of the cluster's configuration, nodes and reservations.

use flurm_base::Time;
use serde::{Deserialize, Serialize};

use super::tracker::{counts, fingerprint};
use crate::{
    Amounts, Cluster, Node, NodeBase, NodeFlags, NodeName, NodeRecord, Record, Reservation,
    ReservationChange, ReservationRecord, Storage, TresCounts,
};

/// The last record of a reservation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TrackedReservation {
    pub(super) id: u32,
    /// The start time that the storage has.
    start: Time,
    end: Time,
    /// Of everything but the times.
    content: u64,
    /// The reservation's own start time.
    begins: Time,
}

impl Cluster {
    /// Records the TRES to track and, for the embedded store, the content of associations.conf.
    pub(super) fn record_registration(&mut self, at: Time) {
        let tres = self.settings.accounting.tres.clone();
        let registered = Some(fingerprint(&tres));
        if self.tracker.registered != registered && self.record(Record::Registered { at, tres }) {
            self.tracker.registered = registered;
            self.tracker.resources = None;
        }
        if self.settings.recording.storage != Storage::Embedded {
            return;
        }
        let accounting = &self.settings.accounting;
        let file = accounting.source == crate::AssociationSource::File;
        let file =
            file.then(|| Box::new((accounting.associations.clone(), accounting.rights.clone())));
        let import = Some(fingerprint(&file));
        if self.tracker.import != import && self.record(Record::Import(at, file)) {
            self.tracker.import = import;
        }
    }

    pub(super) fn record_resources(&mut self, at: Time) {
        let nodes: Vec<NodeName> = self.nodes().map(|node| node.conf.name.clone()).collect();
        let mut amounts = self.node_amounts(&nodes);
        for (name, count) in &self.settings.licenses {
            amounts.others.insert(format!("license/{name}").to_lowercase(), u64::from(*count));
        }
        let tres = counts(&amounts);
        let resources = Some(fingerprint(&(&nodes, &tres)));
        if self.tracker.resources != resources && self.record(Record::Resources { at, nodes, tres })
        {
            self.tracker.resources = resources;
        }
    }

    /// The TRES of nodes. As in Slurm, a node's billing is its highest in any partition.
    fn node_amounts(&self, names: &[NodeName]) -> Amounts {
        let mut total = Amounts::default();
        for node in names.iter().filter_map(|name| self.nodes.get(name)) {
            let mut one = Amounts::of_nodes(self, std::iter::once(node), true);
            let partitions = self.partitions.keys().filter(|name| self.has_member(name, node));
            let billing = partitions.map(|name| self.billing(name, &one)).max();
            one.billing = billing.unwrap_or(0) / 1_000 * 1_000;
            total.join(&one);
        }
        total
    }

    /// The flags that keep a node out of service; `None` if it is in service. A draining node is in
    /// service until its last job ends.
    fn outage(&self, node: &Node) -> Option<(NodeBase, u32)> {
        let is_idle = self.node_use(&node.conf.name).jobs == 0;
        let drained = if is_idle { NodeFlags::DRAIN | NodeFlags::FAIL } else { 0 };
        let flags = node.flags.0 & (drained | NodeFlags::POWERED_DOWN);
        match node.base {
            NodeBase::Down | NodeBase::Future => Some((node.base, flags)),
            NodeBase::Up | NodeBase::Unknown => (flags != 0).then_some((NodeBase::Up, flags)),
        }
    }

    pub(super) fn record_node(&mut self, at: Time, name: &NodeName) {
        let node = self.nodes.get(name);
        let down = node.and_then(|node| Some((node, self.outage(node)?)));
        let content = down.map(|(node, outage)| fingerprint(&(outage, &node.reason)));
        if self.tracker.nodes.get(name).copied() == content {
            return;
        }
        let node = down.map(|(node, _)| node);
        let mut tres = counts(&self.node_amounts(std::slice::from_ref(name)));
        tres.retain(|(name, _)| name != "node");
        let record = NodeRecord {
            node: name.clone(),
            at,
            down: node.map(|node| self.node_state_number(node)),
            reason: node.map(|node| node.reason.clone()).unwrap_or_default(),
            reason_uid: node.map_or(0, |node| node.reason_uid),
            tres,
        };
        if self.record(Record::Node(Box::new(record))) {
            match content {
                Some(content) => self.tracker.nodes.insert(name.clone(), content),
                None => self.tracker.nodes.remove(name),
            };
        }
    }

    pub(super) fn record_reservations(&mut self, at: Time) {
        let names = self.reservations.keys().chain(self.tracker.reservations.keys());
        for name in names.cloned().collect::<Vec<_>>() {
            self.record_reservation(at, &name);
        }
    }

    /// Floating reservations are not recorded, as in Slurm.
    pub(super) fn record_reservation(&mut self, at: Time, name: &str) {
        let current = self.reservations.get(name).filter(|one| one.floats.is_none());
        let tracked = self.tracker.reservations.remove(name);
        let Some(current) = current else {
            if let Some(old) = tracked.filter(|old| old.end > at) {
                let gone = Reservation { name: name.to_owned(), ..Reservation::default() };
                let (change, id, start) = (ReservationChange::Deleted(at), old.id, old.start);
                let record =
                    ReservationRecord { change, id, start, end: at, ..self.describe(&gone) };
                self.record(Record::Reservation(Box::new(record)));
            }
            return;
        };
        let mut record = self.describe(current);
        let content = fingerprint(&record);
        let begins = current.start;
        (record.start, record.end) = (begins, current.end);
        match tracked {
            Some(old) if (old.content, old.begins, old.end) == (content, begins, record.end) => {
                self.tracker.reservations.insert(name.to_owned(), old);
                return;
            }
            Some(old) if old.end > at || begins == old.begins => {
                (record.id, record.change) = (old.id, ReservationChange::Changed(old.start));
                // The part of an active reservation that has passed keeps its record.
                if old.start < at && begins == old.begins {
                    record.start = if old.content == content { old.start } else { at };
                }
            }
            Some(_) | None => {
                self.tracker.reservation_last =
                    self.tracker.reservation_last.wrapping_add(1).max(1);
                record.id = self.tracker.reservation_last;
            }
        }
        let (id, start, end) = (record.id, record.start, record.end);
        let tracked = TrackedReservation { id, start, end, content, begins };
        self.tracker.reservations.insert(name.to_owned(), tracked);
        self.record(Record::Reservation(Box::new(record)));
    }

    /// The record of a reservation, without ID and times.
    fn describe(&self, reservation: &Reservation) -> ReservationRecord {
        let threads =
            |name: &NodeName| self.nodes.get(name).map_or(1, |node| node.conf.threads_per_core);
        let of_parts = reservation.parts.iter();
        let of_parts =
            of_parts.map(|(name, part)| part.cores.len() as u64 * u64::from(threads(name)));
        let cpus = match reservation.parts.is_empty() {
            true => self.node_amounts(&reservation.nodes).cpus,
            false => of_parts.sum(),
        };
        let licenses = reservation.licenses.iter();
        let licenses = licenses.map(|(name, count)| (format!("license/{name}"), u64::from(*count)));
        let tres: TresCounts = [("cpu".to_owned(), cpus)].into_iter().chain(licenses).collect();
        ReservationRecord {
            change: ReservationChange::Created,
            id: 0,
            name: reservation.name.clone(),
            start: Time::EPOCH,
            end: Time::EPOCH,
            flags: reservation.flags,
            nodes: self.indexed(reservation.nodes.iter()),
            tres,
            users: reservation.users.clone(),
            accounts: reservation.accounts.clone(),
            comment: reservation.comment.clone(),
        }
    }
}
