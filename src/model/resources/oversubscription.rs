//! `OverSubscribe` in overlapping partitions, from cluster version 22 (slurm.conf(5)).

use flurm_base::JobId;

use crate::{CLUSTER_VERSION_LIMITS, Cluster, NodeName, PartitionConf, PreemptType};

/// `PreemptMode=OFF` in [`PartitionConf::preempt_mode`].
const PREEMPT_MODE_OFF: u16 = 0;

/// The `OverSubscribe` rule for CPUs that are allocated in another partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Overlap {
    /// They do not count towards the job's `OverSubscribe` limit.
    Ignored,
    /// The scheduler counts them as unavailable.
    Excluded,
}

impl Cluster {
    /// How a job in `own` treats the shared CPUs of the partition `other`; `None` if they count like
    /// those of `own`. With `GANG`, those of possible victims and preemptors do, so that one of them is
    /// suspended.
    pub fn overlap(&self, own: &PartitionConf, other: &str) -> Option<Overlap> {
        if own.rows_max() < 2
            || own.name.as_str() == other
            || self.version() < CLUSTER_VERSION_LIMITS
        {
            return None;
        }
        let rules = &self.settings.preemption;
        match rules.kind {
            PreemptType::None => Some(Overlap::Ignored),
            PreemptType::Qos => (!rules.gang).then_some(Overlap::Ignored),
            PreemptType::Partition => {
                let other = &self.partition(other)?.conf;
                if rules.gang {
                    return (other.priority_tier == own.priority_tier).then_some(Overlap::Ignored);
                }
                let is_protected = other.priority_tier > own.priority_tier
                    || other.preempt_mode == Some(PREEMPT_MODE_OFF);
                Some(if is_protected { Overlap::Excluded } else { Overlap::Ignored })
            }
        }
    }

    /// The jobs on a node whose shared CPUs have an [`Overlap`] with a partition, and those CPUs.
    pub fn sharing_jobs<'a>(
        &'a self,
        conf: &'a PartitionConf,
        node: &'a NodeName,
    ) -> impl Iterator<Item = (JobId, u32, Overlap)> + 'a {
        let jobs = (conf.rows_max() > 1).then(|| self.jobs_on(node)).into_iter().flatten();
        jobs.filter(|job| !job.gives_cpus_away()).filter_map(move |job| {
            let share = job
                .allocation
                .as_ref()?
                .share(node)
                .filter(|share| share.is_open() && share.is_shared())?;
            Some((job.id, share.cpus, self.overlap(conf, &job.partition)?))
        })
    }

    /// The shared CPUs of a node that do not count towards a partition's `OverSubscribe`.
    pub(crate) fn cpus_shared_by_others(&self, conf: &PartitionConf, node: &NodeName) -> u32 {
        let ignored =
            self.sharing_jobs(conf, node).filter(|(_, _, overlap)| *overlap == Overlap::Ignored);
        ignored.map(|(_, cpus, _)| cpus).fold(0, u32::saturating_add)
    }
}
