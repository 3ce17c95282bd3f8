//! Counts the jobs that backfill tries in one pass, against [`BackfillLimits`].
//!
//! Slurm's main scheduler starts jobs until one does not fit, and backfill tries that job and those
//! behind it. Likewise, only those count here. A job beyond a limit neither starts nor is booked,
//! except for the first of a partition, which is never delayed.

use std::collections::BTreeMap;

use crate::{BackfillLimits, JobView, PartitionView};

/// Default of [`BackfillLimits::array_bookings`].
const ARRAY_BOOKINGS: u32 = 20;

/// The jobs that share a limit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Group<'a> {
    User(u32),
    Partition(&'a str),
    UserAndPartition(u32, &'a str),
    Association(u32, &'a str),
}

/// The counts of one pass.
pub(crate) struct Depth<'a> {
    limits: BackfillLimits,
    tried: BTreeMap<Group<'a>, u32>,
    starts: u32,
    counted: usize,
}

impl<'a> Depth<'a> {
    pub(crate) fn new(limits: BackfillLimits) -> Self {
        Self { limits, tried: BTreeMap::new(), starts: 0, counted: 0 }
    }

    /// Number of jobs that started ahead of another.
    pub(crate) fn starts(&self) -> u32 {
        self.starts
    }

    /// How often a job was counted against a limit.
    pub(crate) fn counted(&self) -> usize {
        self.counted
    }

    /// How many more jobs or array tasks like this one backfill may try.
    pub(crate) fn left(&self, job: &'a JobView, partition: &'a PartitionView) -> u32 {
        if self.limits.starts.is_some_and(|most| self.starts >= most) {
            return 0;
        }
        let tried = |group| self.tried.get(&group).copied().unwrap_or(0);
        let left = groups(self.limits, job, partition)
            .map(|(group, most)| most.saturating_sub(tried(group)));
        left.min().unwrap_or(u32::MAX)
    }

    /// Counts a job that starts ahead of another.
    pub(crate) fn start(&mut self, job: &'a JobView, partition: &'a PartitionView) {
        self.starts += 1;
        self.count(job, partition, 1);
    }

    /// Counts a job whose `tasks` do not fit now. Returns how many of them to book: at least one.
    pub(crate) fn book(
        &mut self,
        job: &'a JobView,
        partition: &'a PartitionView,
        tasks: u32,
    ) -> u32 {
        let most = self.limits.array_bookings.unwrap_or(ARRAY_BOOKINGS);
        let booked = tasks.min(most).min(self.left(job, partition)).max(1);
        self.count(job, partition, booked);
        booked
    }

    fn count(&mut self, job: &'a JobView, partition: &'a PartitionView, tasks: u32) {
        for (group, _) in groups(self.limits, job, partition) {
            let tried = self.tried.entry(group).or_default();
            *tried = tried.saturating_add(tasks);
            self.counted += 1;
        }
    }
}

/// The limited groups that a job belongs to, with their limits.
fn groups<'a>(
    limits: BackfillLimits,
    job: &'a JobView,
    partition: &'a PartitionView,
) -> impl Iterator<Item = (Group<'a>, u32)> {
    let (uid, name) = (job.spec.uid, partition.conf.name.as_str());
    let association = job.spec.account.as_deref().map(|account| Group::Association(uid, account));
    let all = [
        Some(Group::User(uid)).zip(limits.per_user),
        Some(Group::Partition(name)).zip(limits.per_partition),
        Some(Group::UserAndPartition(uid, name)).zip(limits.per_user_and_partition),
        association.zip(limits.per_association),
    ];
    all.into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use flurm_base::Span;
    use flurm_model::{Limit, PartitionName, Reason};

    use crate::test_support::{NOW, add_job, add_partition, cluster};
    use crate::{BackfillLimits, Plan, Policy, Snapshot, plan_under};

    /// Job 1 takes a CPU for 100 minutes and job 2 then needs all eight. The other jobs, given by
    /// uid and account, fit before it.
    fn queue(others: &[(u32, &str)]) -> Snapshot {
        let mut snapshot = Snapshot { planned_max: 100, ..cluster(&[8]) };
        add_job(&mut snapshot, 1, |job, spec| (job.time_limit, spec.uid) = (Limit::Max(100), 1));
        add_job(&mut snapshot, 8, |_, spec| (spec.uid, spec.account) = (1, Some("a".into())));
        for (uid, account) in others {
            add_job(&mut snapshot, 1, |_, spec| {
                (spec.uid, spec.account) = (*uid, Some((*account).into()))
            });
        }
        snapshot
    }

    fn started(plan: &Plan) -> Vec<u32> {
        plan.starts.iter().map(|start| start.job.0).collect()
    }

    fn under(snapshot: &Snapshot, limits: BackfillLimits) -> Plan {
        plan_under(snapshot, None, &Policy::new(limits))
    }

    #[test]
    fn each_limit_counts_its_own_group_from_the_first_blocked_job() {
        let snapshot = queue(&[(1, "a"), (1, "a"), (1, "b"), (2, "a"), (2, "a"), (2, "a")]);
        let (none, two) = (BackfillLimits::default(), Some(2));
        let rows: [(BackfillLimits, &[u32]); 6] = [
            (none, &[1, 3, 4, 5, 6, 7, 8]),
            (BackfillLimits { per_user: two, ..none }, &[1, 3, 6, 7]),
            (BackfillLimits { per_user_and_partition: two, ..none }, &[1, 3, 6, 7]),
            (BackfillLimits { per_association: two, ..none }, &[1, 3, 5, 6, 7]),
            (BackfillLimits { per_partition: two, ..none }, &[1, 3]),
            (BackfillLimits { starts: two, ..none }, &[1, 3, 4]),
        ];
        for (limits, expected) in rows {
            let plan = under(&snapshot, limits);
            assert_eq!(started(&plan), expected, "{limits:?}");
            assert!(plan.waiting.iter().skip(1).all(|why| why.reason == Reason::Priority));
            assert_eq!(plan.planned.keys().map(|job| job.0).collect::<Vec<_>>(), [2]);
        }
    }

    #[test]
    fn array_tasks_count_singly() {
        let mut snapshot = queue(&[(2, "a")]);
        (snapshot.pending[2].tasks, snapshot.pending[2].tasks_startable) = (5, 5);
        let limits = BackfillLimits { per_user: Some(2), ..BackfillLimits::default() };
        assert_eq!(started(&under(&snapshot, limits)), [1, 3, 3]);
    }

    #[test]
    fn a_paused_partition_starts_nothing_until_its_time() {
        let mut snapshot = cluster(&[1, 1]);
        add_partition(&mut snapshot, "other", [1], |_| {});
        add_job(&mut snapshot, 1, |_, _| {});
        add_job(&mut snapshot, 1, |job, _| job.partitions = vec![PartitionName::from("other")]);
        let until = NOW + Span::secs(5);
        let policy =
            Policy { paused: [(PartitionName::from("main"), until)].into(), ..Policy::default() };
        let plan = plan_under(&snapshot, None, &policy);
        assert_eq!((started(&plan), plan.again_at), (vec![2], Some(until)));
    }
}
