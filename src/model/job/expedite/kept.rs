//! The nodes that a job keeps between a node failure and its restart.
//!
//! The scheduler sees them as a reservation that bars every other job and ends by itself. The job
//! requires those that are healthy, so node selection adds replacements that fit their topology, and
//! preempts for them by the site's rules.

use std::collections::BTreeSet;

use flurm_base::hostlist::{self};
use flurm_base::{JobId, Span, Time};

use crate::job::details::{KeptNodes, node_names};
use crate::{Cluster, Hold, Job, JobBase, JobSpec, Node, NodeName, Reservation, job_spec};

impl Job {
    pub(crate) fn has_kept_nodes(&self) -> bool {
        self.base == JobBase::Pending
            && self.spec.requests_expediting()
            && self.spec.requests.details.kept_nodes.is_some()
    }

    /// The time up to which the job keeps nodes, if that is after `now`, and their hostlist.
    pub fn kept_until(&self, now: Time) -> Option<(Time, &str)> {
        if !self.has_kept_nodes() || self.hold != Hold::None {
            return None;
        }
        let kept = self.spec.requests.details.kept_nodes.as_ref()?;
        (now < kept.until).then_some((kept.until, &kept.nodes))
    }

    /// The hostlist of the previous attempt's nodes that this one lacks, if a node failed that one.
    pub fn replaced_nodes(&self) -> Option<String> {
        let previous = node_names(self.details().previous_nodes.as_ref()?).unwrap_or_default();
        let own: BTreeSet<&NodeName> = self.attempt_nodes().collect();
        let gone = previous.iter().filter(|name| !own.contains(name));
        Some(hostlist::compress(gone.map(NodeName::as_str)))
    }

    fn attempt_nodes(&self) -> impl Iterator<Item = &NodeName> {
        self.allocation.iter().flat_map(|all| &all.shares).map(|share| &share.node)
    }
}

impl Cluster {
    /// A reservation for each job that keeps nodes at `now`. They are not part of the state.
    pub fn restart_reservations(&self, now: Time) -> impl Iterator<Item = Reservation> {
        let is_ignored = flurm_base::planted::is("sched_gives_kept_nodes_away");
        self.index.keeping.iter().filter(move |_| !is_ignored).filter_map(move |id| {
            let (end, nodes) = self.jobs[id].kept_until(now)?;
            let (name, nodes) =
                (Reservation::name_for_restart(*id), node_names(nodes).unwrap_or_default());
            Some(Reservation { name, start: Time::EPOCH, end, nodes, ..Reservation::default() })
        })
    }

    /// The job's request with its healthy nodes as required ones, while it keeps them.
    pub fn restart_request(&self, job: &Job, now: Time) -> Option<JobSpec> {
        let (_, kept) = job.kept_until(now).filter(|_| !job.spec.chooses_among_nodes())?;
        let excluded: BTreeSet<&NodeName> = job.spec.nodes_excluded.iter().collect();
        let mut required = BTreeSet::from_iter(node_names(kept).unwrap_or_default());
        required.retain(|name| {
            self.node(name).is_some_and(Node::is_usable)
                && job.failed_node.as_ref() != Some(name)
                && !excluded.contains(name)
        });
        required.extend(job.spec.nodes_required.iter().cloned());
        let spec =
            job_spec! { nodes_required: required.into_iter().collect(), ..(*job.spec).clone() };
        // An operator may have changed the request meanwhile.
        let most = spec.size.nodes_max.map_or(usize::MAX, |most| most as usize);
        Some(spec).filter(|spec| spec.nodes_required.len() <= most && !spec.chooses_among_nodes())
    }

    /// Keeps the attempt's nodes for `replacement_wait` from now, except those that other jobs have
    /// taken since it ended.
    pub(super) fn keep_nodes(&mut self, at: Time, id: JobId) {
        let wait = self
            .settings
            .expedited
            .replacement_wait_s
            .filter(|_| crate::legacy::rules::has_leases(self))
            .filter(|wait| *wait > 0);
        let Some(wait) = wait else { return };
        let job = &self.jobs[&id];
        let is_later = |other: &Job| other.id != id && other.start >= job.end.or(Some(at));
        let free = job.attempt_nodes().filter(|name| !self.jobs_on(name).any(is_later));
        let nodes = hostlist::compress(free.map(NodeName::as_str));
        let kept = KeptNodes { job: id, until: at + Span::secs(wait.into()), nodes };
        self.change_details(at, id, |it| it.set_kept_nodes(Some(Box::new(kept))));
    }

    /// Stores the attempt's nodes for [`Job::replaced_nodes`].
    pub(super) fn remember_nodes(&mut self, at: Time, id: JobId) {
        let nodes = hostlist::compress(self.jobs[&id].attempt_nodes().map(NodeName::as_str));
        if crate::legacy::rules::has_leases(self) {
            self.change_details(at, id, |it| it.set_previous_nodes(Some(nodes)));
        }
    }
}
