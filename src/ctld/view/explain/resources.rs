//! Findings about the resources of nodes.

use std::collections::{BTreeMap, BTreeSet};

use flurm_model::{Job, Node, NodeBase, NodeBounds, NodeFlags, NodeName, Reason, Reservation};
use flurm_sched::{Resource, Shortage, Shortfall, Supply};

use super::{Finding, duration};
use crate::access::visibility::Visibility;
use crate::view::context::ViewContext;

/// The category and TRES of a shortage.
fn kind_of(resource: &Resource) -> (&'static str, String) {
    let (kind, tres) = match resource {
        Resource::Gres(name) => return ("gres", format!("gres/{name}")),
        Resource::Cpus => ("cpu", "cpu"),
        Resource::PartitionCpus(_) => ("limit", "cpu"),
        Resource::Memory => ("memory", "mem"),
        Resource::TmpDisk => ("tmp_disk", "tmp_disk"),
        Resource::Nodes | Resource::RequiredNodes | Resource::Geometry => ("nodes", "node"),
        Resource::IdleNodes | Resource::UserNodes => ("exclusive", "node"),
        Resource::Features(_) => ("features", "node"),
        Resource::Tasks | Resource::Layout(_) => ("placement", "task"),
    };
    (kind, tres.to_owned())
}

/// Why a node takes no jobs.
fn condition(node: &Node) -> &'static str {
    let flags = [
        (NodeFlags::DRAIN, "drained"),
        (NodeFlags::FAIL, "failing"),
        (NodeFlags::POWERING_DOWN, "powering down"),
        (NodeFlags::REBOOT_ISSUED, "rebooting"),
        (NodeFlags::NO_RESPOND, "not responding"),
    ];
    match flags.into_iter().find(|(flag, _)| node.flags.has(*flag)) {
        _ if node.is_down() => "DOWN",
        Some((_, word)) => word,
        None if node.base == NodeBase::Up => "still terminating earlier jobs",
        None => "not registered",
    }
}

impl ViewContext<'_> {
    /// One finding per scarce resource, and one per group of nodes that the job cannot use now.
    pub(super) fn shortfall_findings(
        &self,
        job: &Job,
        reason: Reason,
        found: &Shortfall,
        visibility: Visibility<'_>,
    ) -> Vec<Finding> {
        let names = visibility.nodes().is_ok();
        let partition = format!("partition {}", found.partition);
        let reservation = job.spec.requests.reservation_text();
        let place = reservation.filter(|_| !job.spec.requests.is_attracted());
        let place = place.map_or(partition, |name| format!("reservation {name}"));
        let finding = |one: &Shortage| {
            let is_private = matches!(one.resource, Resource::PartitionCpus(_))
                && visibility.partitions().is_err();
            let plain = is_private.then(|| Shortage { resource: Resource::Cpus, ..one.clone() });
            let one = plain.as_ref().unwrap_or(one);
            let (kind, tres) = kind_of(&one.resource);
            let mut text = one.describe(&place, found.supply, names);
            if self.keeps_nodes(job) {
                let own = if job.spec.nodes_required.is_empty() { "" } else { "--nodelist and " };
                text = text.replace(
                    "--nodelist",
                    &format!("{own}the nodes that it keeps for its restart"),
                );
            }
            let (matching, all) = found.matching;
            if matching < all && !matches!(kind, "features" | "tmp_disk" | "nodes") {
                text += &format!(", on the {matching} of {all} nodes that match its constraints");
            }
            let cap = match one.resource {
                Resource::PartitionCpus(most) => Some(u64::from(most)),
                _ => None,
            };
            Finding {
                place: Some(place.clone()),
                nodes: one.node.as_ref().filter(|_| names).map(ToString::to_string),
                limit_name: cap.map(|_| String::from("MaxCPUsPerNode")),
                limit: cap,
                ..Finding::new(reason.text(), kind, text).with_amounts(
                    &tres,
                    one.needed,
                    one.available,
                )
            }
        };
        let mut all: Vec<Finding> = found.shortages.iter().map(finding).collect();
        // Unavailable nodes are the cause only if the available ones can never suffice.
        let reason = match found.supply {
            Supply::Available => Reason::RequiredNodeNotAvailable,
            Supply::Free | Supply::Configured => reason,
        };
        all.extend(self.unusable_nodes(job, reason, found, &place, visibility));
        all
    }

    /// Whether the scheduler requires nodes of an expedited job that its owner has not named.
    pub(super) fn keeps_nodes(&self, job: &Job) -> bool {
        let request = self.cluster.restart_request(job, self.now);
        request.is_some_and(|it| it.nodes_required.len() > job.spec.nodes_required.len())
    }

    /// One finding per group of suitable nodes that are out of service or reserved.
    fn unusable_nodes(
        &self,
        job: &Job,
        reason: Reason,
        found: &Shortfall,
        place: &str,
        visibility: Visibility<'_>,
    ) -> Vec<Finding> {
        let (names, mut all) = (visibility.nodes().is_ok(), Vec::new());
        let mut groups: BTreeMap<(&str, String), Vec<&NodeName>> = BTreeMap::new();
        for name in &found.out_of_service {
            let node = self.cluster.node(name.as_str()).filter(|_| names);
            let why = node.map_or("unavailable", condition).to_owned();
            groups.entry(("unavailable_nodes", why)).or_default().push(name);
        }
        for (why, nodes) in self.by_reservation(job, found, visibility) {
            groups.entry(("reserved_nodes", why)).or_default().extend(nodes);
        }
        for ((kind, why), nodes) in groups {
            let count = nodes.len();
            let list = names.then(|| self.host_list(nodes));
            let named = list.as_ref().map(|list| format!(": {list}")).unwrap_or_default();
            let subject = if count == 1 { "node is" } else { "nodes are" };
            let text = format!("{count} suitable {subject} {why}{named}");
            let place = Some(place.to_owned());
            all.push(Finding { place, nodes: list, ..Finding::new(reason.text(), kind, text) });
        }
        all
    }

    /// Groups reserved nodes by a description of the first reservation that keeps the job from them.
    fn by_reservation<'n>(
        &self,
        job: &Job,
        found: &'n Shortfall,
        visibility: Visibility<'_>,
    ) -> Vec<(String, Vec<&'n NodeName>)> {
        let mut left: BTreeSet<&NodeName> = found.reserved.iter().collect();
        let mut take =
            |nodes: &[NodeName]| Vec::from_iter(nodes.iter().filter_map(|it| left.take(it)));
        let mut groups = Vec::new();
        for kept in self
            .cluster
            .restart_reservations(self.now)
            .filter(|it| !it.is_for_restart_of(&job.spec))
        {
            let why = format!(
                "kept for the restart of another job (for up to {})",
                duration(kept.end.since(self.now))
            );
            groups.push((why, take(&kept.nodes)));
        }
        let most = self.cluster.partition(&found.partition).map(|it| it.conf.time_max);
        let limit =
            job.time_limit.min(most.filter(|_| !job.time_limit_fixed).unwrap_or(job.time_limit));
        let own =
            job.spec.requests.reservation.as_deref().and_then(|it| self.cluster.reservation(it));
        let applies = |one: &&Reservation| {
            let both = own.into_iter().chain([*one]);
            let bounds = NodeBounds::for_whole_limit(both, &job.spec, limit, self.now);
            bounds.is_ok_and(|it| it.has_parts() || one.nodes.iter().any(|node| !it.allow(node)))
        };
        let visible = self.cluster.reservations().filter(|one| visibility.reservation(one));
        let mut visible = Vec::from_iter(visible.filter(applies));
        visible.sort_by_key(|one| one.times(self.now).0);
        for reservation in visible {
            let (start, end) = reservation.times(self.now);
            let when = match start > self.now {
                true => format!(
                    "starts in {}, within the job's time limit",
                    duration(start.since(self.now))
                ),
                false => format!("ends in {}", duration(end.since(self.now))),
            };
            groups.push((
                format!("in reservation {} ({when})", reservation.name),
                take(&reservation.nodes),
            ));
        }
        groups.push((String::from("reserved"), left.into_iter().collect()));
        groups.retain(|(_, nodes)| !nodes.is_empty());
        groups
    }
}
