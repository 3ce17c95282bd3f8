//! Jobs that lack nodes. Descriptions have Slurm's exact words, which tools parse.

use std::collections::BTreeSet;

use flurm_base::Span;
use flurm_model::reservation_flags::{ALL_NODES, MAINT, PART_NODES};
use flurm_model::{Job, Node, NodeName, PartitionConf, Reason, Reservation, Sharing};
use flurm_wire::{Errno, Message};

use crate::view::context::ViewContext;
use crate::view::estimates::NODE_SHORTAGE;

/// Assumed time limit of an unlimited job, in minutes.
const YEAR_MINUTES: u32 = 365 * 24 * 60;

impl ViewContext<'_> {
    /// Says why the job's nodes are unavailable (`select_nodes`).
    pub(crate) fn nodes_lacking(&self, job: &Job) -> Option<String> {
        if job.reason != Reason::RequiredNodeNotAvailable {
            return None;
        }
        let partition = &self.cluster.partition(job.last_tried().0)?.conf;
        if self.awaits_maintenance(job, partition) {
            return Some(String::from("ReqNodeNotAvail, Reserved for maintenance"));
        }
        if self.is_overlapped(job) {
            return Some(String::from("ReqNodeNotAvail, Reserved for other reservations"));
        }
        let named: BTreeSet<&NodeName> = job.spec.nodes_required.iter().collect();
        let down = match named.is_empty() {
            true => self.down_in(partition),
            false => self.down_among(named.into_iter()),
        };
        Some(match down {
            Some(list) => format!("ReqNodeNotAvail, UnavailableNodes:{list}"),
            None => String::from("ReqNodeNotAvail, May be reserved for other job"),
        })
    }

    /// The description of a job whose partition has too few nodes in service, if one of them reboots.
    pub(crate) fn nodes_rebooting(&self, job: &Job) -> Option<String> {
        let text = self.detailed_reason(job).filter(|text| *text == NODE_SHORTAGE)?;
        let partition = &self.cluster.partition(job.last_tried().0)?.conf;
        self.has_rebooting_node(partition).then(|| text.replace("DRAINED", "DRAINED, REBOOTING"))
    }

    /// The nodes of the job's partition that are in service.
    fn usable_nodes(&self, job: &Job) -> impl Iterator<Item = &NodeName> {
        let nodes = self.cluster.partition(&job.partition).map_or(&[][..], |it| &it.conf.nodes);
        nodes.iter().filter(|name| self.cluster.node(name).is_some_and(Node::is_usable))
    }

    /// Whether a node that the job requires, or too many of its partition, are out of service.
    pub(crate) fn lacks_usable_nodes(&self, job: &Job) -> bool {
        let needed = job.spec.size.nodes_min.max(1) as usize;
        self.lacks_required_node(job) || self.usable_nodes(job).take(needed).count() < needed
    }

    fn lacks_required_node(&self, job: &Job) -> bool {
        let mut required =
            job.spec.nodes_required.iter().filter_map(|name| self.cluster.node(name));
        !required.all(Node::is_usable)
    }

    /// Whether the job's partition has a node that it cannot share. Slurm then reports only that,
    /// unless a required node is out of service.
    pub(crate) fn needs_busy_node(&self, job: &Job) -> bool {
        let is_exclusive = job.spec.sharing == Some(Sharing::Exclusive);
        let mut uses = self.usable_nodes(job).map(|name| self.cluster.node_use(name));
        !self.lacks_required_node(job)
            && uses
                .any(|used| used.whole_node_jobs + used.ending > 0 || is_exclusive && used.jobs > 0)
    }

    /// The reply to an `--immediate` allocation that is still pending.
    pub fn immediate_refusal(&self, job: &Job) -> Message {
        let partition = self
            .cluster
            .partition(job.last_tried().0)
            .filter(|_| job.reason == Reason::RequiredNodeNotAvailable);
        match partition.is_some_and(|partition| self.awaits_maintenance(job, &partition.conf)) {
            true => Errno::ESLURM_RESERVATION_BUSY.into(),
            false => crate::immediate_refusal(job.reason),
        }
    }

    /// Whether another reservation has all nodes of the job's own.
    fn is_overlapped(&self, job: &Job) -> bool {
        let requests = &job.spec.requests;
        let name = requests.reservation.as_deref().filter(|_| !requests.is_attracted());
        name.and_then(|name| self.cluster.reservation(name)).is_some_and(|own| {
            let has_all = |other: &Reservation| {
                BTreeSet::from_iter(&other.nodes).is_superset(&BTreeSet::from_iter(&own.nodes))
            };
            let mut others = self.cluster.reservations().filter(|other| other.name != own.name);
            !own.nodes.is_empty()
                && others.any(|it| it.start < own.end && self.now < it.end && has_all(it))
        })
    }

    /// Whether another reservation takes the whole partition within the job's time limit.
    fn awaits_maintenance(&self, job: &Job, partition: &PartitionConf) -> bool {
        let now = job.end.unwrap_or(self.now);
        let end = now + Span::secs(u64::from(job.time_limit.or(YEAR_MINUTES)) * 60);
        let takes_all = |one: &Reservation| {
            one.has(ALL_NODES)
                || one.has(PART_NODES) && one.partition.as_ref() == Some(&partition.name)
                || one.has(MAINT) && self.covers(one, partition)
        };
        let mut overlapping =
            self.cluster.reservations().filter(|one| one.start < end && now < one.end);
        let requests = &job.spec.requests;
        let Some(name) = requests.reservation.as_ref().filter(|_| !requests.is_attracted()) else {
            return overlapping.any(takes_all);
        };
        overlapping.any(|one| one.name != *name && one.has(MAINT) && takes_all(one))
    }
}
