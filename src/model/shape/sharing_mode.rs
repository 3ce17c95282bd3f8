//! The sharing mode of a job, as clients and accounting records show it.

use crate::{Cluster, Job, OverSubscribe, SelectUnit, Sharing};

impl Cluster {
    /// The job's own sharing mode, which its partition overrides once it has started.
    fn own_sharing(&self, job: &Job, partition: OverSubscribe) -> Option<Sharing> {
        let is_selected =
            job.spec.placed_cpus().is_some() && (job.array.is_some() || job.reason.is_limit());
        let is_linear = self.settings().select.unit == SelectUnit::Node;
        match (job.allocation.as_ref().map(|_| partition), job.spec.sharing) {
            (Some(OverSubscribe::Exclusive), _) => Some(Sharing::Exclusive),
            (Some(OverSubscribe::Force(2..)), _)
            | (Some(OverSubscribe::Yes(2..)), Some(Sharing::Oversubscribe)) => {
                Some(Sharing::Oversubscribe)
            }
            (None, None) if matches!(partition, OverSubscribe::Force(2..)) && is_selected => {
                Some(Sharing::Oversubscribe)
            }
            (Some(_), _) if is_linear => Some(Sharing::Exclusive),
            _ if job.spec.size.core_spec.is_some() => Some(Sharing::Exclusive),
            (_, own) => own,
        }
    }

    /// The sharing mode to show, and the partition's `OverSubscribe`.
    pub fn shown_sharing(&self, job: &Job) -> (Option<Sharing>, OverSubscribe) {
        let conf = self.partition(&job.partition).map(|partition| &partition.conf);
        let mode = conf.map_or(OverSubscribe::No, |conf| conf.over_subscribe);
        let by_user = conf.is_some_and(|conf| conf.exclusive_user).then_some(Sharing::User);
        let by_node = (mode == OverSubscribe::Exclusive).then_some(Sharing::Exclusive);
        let by_block = self.has_exclusive_topology(&job.partition).then_some(Sharing::Topology);
        (self.own_sharing(job, mode).or(by_block).or(by_user).or(by_node), mode)
    }

    /// The separate values of 26.05 (slurm.h, `JOB_EXCLUSIVE_*` and `JOB_OVERSUBSCRIBE_*`).
    pub fn sharing_codes(&self, job: &Job) -> (u8, u8) {
        let (sharing, mode) = self.shown_sharing(job);
        let may = matches!(mode, OverSubscribe::Force(_) | OverSubscribe::Yes(2..));
        let usual = if may { 2 } else { 0 };
        match sharing {
            None => (0, usual),
            Some(Sharing::Exclusive) => (1, 0),
            Some(Sharing::Oversubscribe) => (0, 1),
            Some(Sharing::User) => (2, usual),
            Some(Sharing::Mcs) => (3, usual),
            Some(Sharing::Topology) => (4, usual),
        }
    }
}
