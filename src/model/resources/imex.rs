//! The channels of `switch/nvidia_imex`. GPUs on different nodes can share memory only through a
//! common channel, so each job, or each of its segments, gets one that no other job has.

use std::collections::BTreeSet;

use flurm_base::{Time, hostlist};

use crate::job::details::Channels;
use crate::{Cluster, Job, JobSpec, Node, Start};

impl Job {
    /// The channels of the job's last start, each with the hostlist that it is limited to.
    pub fn imex_channels(&self) -> impl Iterator<Item = (u32, Option<&str>)> {
        let all = self.details().imex_channels.iter().flat_map(|all| &all.0);
        all.map(|(id, nodes)| (*id, nodes.as_deref()))
    }
}

impl Cluster {
    /// The number of free channels; `None` without the plugin.
    pub fn imex_channels_free(&self) -> Option<usize> {
        let counts = !flurm_base::planted::is("model_counts_no_imex_channels");
        let used = self.holding().flat_map(Job::imex_channels).take_while(|_| counts);
        Some((self.imex_channel_count()? as usize).saturating_sub(used.count()))
    }

    /// The number of channels with which a job starts in a partition.
    pub fn imex_channels_needed(&self, spec: &JobSpec, partition: &str) -> usize {
        self.imex_segment(spec, partition).map_or(1, |size| spec.size.nodes_min as usize / size)
    }

    fn imex_channel_count(&self) -> Option<u32> {
        self.settings.fabric.imex_channels.filter(|_| crate::legacy::rules::heeds_fabric(self))
    }

    /// The segment size of a job with `--network=unique-channel-per-segment`.
    fn imex_segment(&self, spec: &JobSpec, partition: &str) -> Option<usize> {
        let network = spec.requests.network.as_deref()?;
        let size = spec.requests.segment;
        (network.contains("unique-channel-per-segment")
            && (1..=spec.size.nodes_min).contains(&size.into())
            && self.fabrics().of_partition(partition)?.has_blocks())
        .then_some(size.into())
    }

    /// Gives a starting job the lowest free channels. Channel 0 is the driver's default.
    pub(crate) fn assign_imex_channels(&mut self, at: Time, start: &Start) {
        let job = &self.jobs[&start.job];
        let Some(count) = self.imex_channel_count() else {
            if job.imex_channels().next().is_some() {
                self.change_details(at, start.job, |it| {
                    it.set_imex_channels(Some(Channels(Vec::new())))
                });
            }
            return;
        };
        let used: BTreeSet<u32> =
            self.holding().flat_map(Job::imex_channels).map(|it| it.0).collect();
        let free = (1..=count).filter(|id| !used.contains(id));
        let fabric = self.fabrics().of_partition(&start.partition);
        let channels: Vec<_> = match self.imex_segment(&job.spec, &start.partition).zip(fabric) {
            None => free.take(1).map(|id| (id, None)).collect(),
            Some((size, fabric)) => {
                let mut nodes: Vec<&Node> =
                    start.placements.iter().filter_map(|part| self.node(&part.node)).collect();
                nodes.sort_by_key(|node| (fabric.leaf_of(node.index), node.index));
                let names = |all: &[&Node]| hostlist::compress(all.iter().map(|it| &*it.conf.name));
                free.zip(nodes.chunks(size)).map(|(id, all)| (id, Some(names(all)))).collect()
            }
        };
        self.change_details(at, start.job, |it| it.set_imex_channels(Some(Channels(channels))));
    }
}
