//! The queue at one moment: the jobs that hold resources, and the eligible ones in Slurm's order
//! (Slurm's "Scheduling Configuration Guide").

use std::cmp::Reverse;

use flurm_wire::NO_VAL;

use super::job_state::{PENDING, SUSPENDED};
use super::priority::Bounds;
use super::{Coverage, MINUTE, Model, Moment, NEVER, Request, Reservation, Truth, user_name};
use crate::site::{Options, Partition};
use crate::world::evidence::JobStatus;
use crate::world::{Nanos, SECOND};

/// A job that has resources.
#[derive(Clone, Copy)]
pub(crate) struct Holder<'m> {
    pub(crate) job: u32,
    pub(crate) status: &'m JobStatus,
    pub(crate) request: &'m Request,
    /// When its time limit frees them.
    pub(crate) until: Nanos,
}

/// One task of a pending job in one of its partitions.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'m> {
    pub(crate) job: u32,
    pub(crate) task: Option<u32>,
    pub(crate) status: &'m JobStatus,
    pub(crate) request: &'m Request,
    pub(crate) partition: &'m Partition,
    pub(crate) length: Nanos,
    pub(crate) eligible: Truth,
    /// Its preemption rank, whether it has a reservation, and its `PriorityTier`.
    rank: (u64, bool, u64),
    priority: Bounds,
}

#[derive(Clone)]
pub(crate) struct Queue<'m> {
    pub(crate) model: &'m Model<'m>,
    pub(crate) now: Nanos,
    pub(crate) nodes: &'m [u32],
    pub(crate) reservations: Vec<&'m Reservation>,
    pub(crate) holders: Vec<Holder<'m>>,
    /// The holders that the current pass has started, perhaps after it considered an entry.
    pub(crate) just_started: Vec<u32>,
    pub(crate) entries: Vec<Entry<'m>>,
    /// Whether the future of every node is known.
    pub(crate) is_predictable: bool,
}

impl Entry<'_> {
    pub(crate) fn is_task(&self, status: &JobStatus) -> bool {
        self.status.submission == status.submission && self.task == status.tasks.first().copied()
    }

    pub(crate) fn is_certainly_ahead_of(&self, other: &Self) -> bool {
        if self.rank != other.rank {
            return self.rank > other.rank;
        }
        if self.job == other.job {
            return self.request.partitions.len() == 1 && self.task < other.task;
        }
        let (own, theirs) = (self.status, other.status);
        // Slurm compares submit times in seconds, and then job IDs.
        let is_older = own.submit / SECOND < theirs.submit / SECOND
            || own.submit <= theirs.submit && own.submission < theirs.submission;
        self.priority.0 > other.priority.1 || self.priority.0 == other.priority.1 && is_older
    }
}

impl<'m> Model<'m> {
    /// Whether the state, the node counts and the access lists of a partition allow a job.
    pub(crate) fn admits(&self, partition: &Partition, request: &Request) -> bool {
        let (options, nodes) = (&partition.options, request.nodes as u64);
        let mut chain = self.evidence.accounts.chain(request.desc.user_id, &request.account);
        let is_member = chain.any(|it| !it.is_user && options.has("AllowAccounts", &it.name));
        options.text("State") != "DOWN"
            && options.number("MinNodes").is_none_or(|least| least <= nodes)
            && options.number("MaxNodes").is_none_or(|most| nodes <= most)
            && (is_member || options.text("AllowAccounts").is_empty())
            && !options.has("DenyQos", &request.qos)
    }

    fn meets_deadline(&self, request: &Request, start: Nanos) -> Truth {
        let Some(deadline) = request.deadline else { return Truth::Yes };
        let end = start + u64::from(request.desc.time_limit.min(1 << 20)) * MINUTE;
        let is_timely = self.has_true_clocks && self.is_calm(start, start);
        Truth::of(!is_timely || end <= deadline + self.reaction(), end + SECOND < deadline)
    }

    /// Whether one task of a pending job may start in `partition`, resources and limits aside, and
    /// the weakest condition.
    pub(crate) fn eligibility(
        &self,
        (status, task): (&JobStatus, Option<u32>),
        request: &Request,
        partition: &Partition,
        at: Moment,
    ) -> (Truth, &'static str) {
        let sure = |holds: bool| Truth::of(holds, true);
        let limit = request.time_limit(partition).unwrap_or(u64::MAX);
        let most = request.time_limit_max(partition).unwrap_or(u64::MAX);
        let back_off = (5 * SECOND) << status.restarts.min(6);
        let named = self.reservations.iter().filter(|it| it.name == request.reservation());
        let admits = named.map(|it| {
            let is_member = it.users.split(',').any(|user| user == user_name(request.desc.user_id));
            Truth::of(is_member, it.start < at.now && at.now < it.end)
                .min(it.exists(at.now, at.now))
        });
        let conditions = [
            (sure(!status.is_held), "it is held"),
            (sure(!status.is_completing()), "its last attempt is completing"),
            (sure(request.begin <= at.now || !self.has_true_clocks), "its begin time has not come"),
            (Truth::of(true, status.restarts == 0 || status.submit + back_off < at.now), ""),
            (self.dependencies_met(status, request, task, at), "its dependency is not satisfied"),
            (
                sure(request.partitions.contains(&partition.name)),
                "it did not ask for the partition",
            ),
            (
                Truth::of(request.time_min().unwrap_or(limit) <= most, limit <= most),
                "its time limit is too high",
            ),
            (sure(self.admits(partition, request)), "the partition does not admit it"),
            (self.meets_deadline(request, at.now), "it would miss its deadline"),
            (
                admits.max().unwrap_or(sure(request.reservation().is_empty())),
                "its reservation does not admit it",
            ),
        ];
        conditions.into_iter().min().expect("there are conditions")
    }

    /// The partition or the QOS that says how a job is preempted.
    pub(crate) fn preemption_options(&self, victim: &Holder<'_>) -> Option<&Options> {
        match self.site.options.text("PreemptType") {
            "preempt/qos" => self.evidence.accounts.qos.get(&victim.request.qos),
            _ => Some(&self.site.partition(&victim.status.partition)?.options),
        }
    }

    pub(crate) fn preempt_mode(&self, victim: &Holder<'_>) -> &str {
        let own = self.preemption_options(victim).map(|options| options.text("PreemptMode"));
        own.filter(|mode| !mode.is_empty()).unwrap_or(self.site.options.text("PreemptMode"))
    }

    pub(crate) fn may_preempt(&self, entry: &Entry<'_>, victim: &Holder<'_>) -> bool {
        let outranks = match self.site.options.text("PreemptType") {
            "preempt/partition_prio" => {
                let theirs = self.site.partition(&victim.status.partition);
                theirs.is_some_and(|theirs| theirs.tier < entry.partition.tier)
            }
            "preempt/qos" => {
                let own = self.evidence.accounts.qos.get(&entry.request.qos);
                own.is_some_and(|own| own.has("Preempt", &victim.request.qos))
            }
            _ => false,
        };
        outranks && self.preempt_mode(victim) != "OFF"
    }

    pub(crate) fn holder(
        &'m self,
        job: u32,
        status: &'m JobStatus,
        at: Moment,
    ) -> Option<Holder<'m>> {
        let elapsed = self.jobs[&job].run_at(at)?.elapsed(at.now);
        let limit = status.time_limit_min.map_or(NEVER, |minutes| u64::from(minutes) * MINUTE);
        let end = if limit == NEVER { NEVER } else { (at.now + limit).saturating_sub(elapsed) };
        let end = if status.is_active() { end.min(status.grace_end.unwrap_or(NEVER)) } else { 0 };
        let request = self.request(status, at.now)?;
        Some(Holder { job, status, request, until: end.max(at.now + SECOND) })
    }

    fn entries(&'m self, job: u32, status: &'m JobStatus, at: Moment) -> Option<Vec<Entry<'m>>> {
        let (request, mut entries) = (self.request(status, at.now)?, Vec::new());
        for name in &request.partitions {
            let partition = self.site.partition(name)?;
            let qos = self.evidence.accounts.qos.get(&request.qos);
            let preempts = match self.site.options.text("PreemptType") {
                "preempt/partition_prio" => partition.tier,
                "preempt/qos" => {
                    qos.map_or(0, |it| it.text("Preempt").split_terminator(',').count() as u64)
                }
                _ => 0,
            };
            let rank = (preempts, !request.reservation().is_empty(), partition.tier);
            let priority = self.priority((job, status), request, partition, at);
            let length = request.time_limit(partition).map_or(NEVER, |minutes| minutes * MINUTE);
            for nth in 0..status.tasks.len().max(1) {
                let task = status.tasks.get(nth).copied();
                let (mut eligible, _) = self.eligibility((status, task), request, partition, at);
                // Slurm tests the dependency of an array for its first pending task only.
                if nth > 0 && !request.dependency().is_empty() {
                    eligible = eligible.min(Truth::Maybe);
                }
                if eligible != Truth::No {
                    entries.push(Entry {
                        job,
                        task,
                        status,
                        request,
                        partition,
                        length,
                        eligible,
                        rank,
                        priority,
                    });
                }
            }
        }
        Some(entries)
    }

    /// Whether the site has only policies that the model knows.
    pub(crate) fn knows_policies(&self) -> bool {
        let accounts = &self.evidence.accounts;
        let is_enforced = !self.site.options.text("AccountingStorageEnforce").is_empty();
        self.site.coverage == Coverage::Queue
            && !accounts.has_unknown_options
            && is_enforced != accounts.associations.is_empty()
    }

    /// Returns `None` if a setting, or an option of an unfinished job, is beyond the model.
    pub(crate) fn queue(&'m self, at: Moment) -> Option<Queue<'m>> {
        (self.knows_policies() && self.has_true_clocks).then_some(())?;
        let exists =
            |it: &Reservation| it.exists(at.now.saturating_sub(self.evidence.step_max), at.now);
        let reservations: Vec<_> =
            self.reservations.iter().filter(|it| exists(it) != Truth::No).collect();
        let mut queue = Queue {
            model: self,
            now: at.now,
            nodes: &self.evidence.commits.get(at.commits.checked_sub(1)?)?.nodes,
            is_predictable: reservations.iter().all(|it| exists(it) == Truth::Yes),
            reservations,
            holders: Vec::new(),
            just_started: Vec::new(),
            entries: Vec::new(),
        };
        for (job, status) in self.statuses(at) {
            if status.shares.iter().any(|share| !share.is_freed) {
                let holder = self.holder(job, status, at)?;
                let is_cut_short = |it: &&Reservation| {
                    it.name == holder.request.reservation() && it.end < holder.until
                };
                queue.is_predictable &=
                    status.base() != SUSPENDED && !queue.reservations.iter().any(is_cut_short);
                queue.holders.push(holder);
            }
            if status.base() == PENDING {
                queue.entries.extend(self.entries(job, status, at)?);
            }
        }
        // A time limit that the scheduler has chosen outlasts a requeue.
        let has_chosen_limit = |it: &Entry<'_>| {
            it.status.restarts > 0
                && (it.request.time_min().is_some() || it.request.desc.time_limit == NO_VAL)
        };
        queue.is_predictable &= !queue
            .entries
            .iter()
            .any(|it| has_chosen_limit(it) || it.request.may_have_imposed_limit());
        queue
            .entries
            .sort_by_key(|it| (Reverse(it.rank), Reverse(it.priority.0 as i64), it.status.submit));
        Some(queue)
    }
}

/// One line for each job, to explain a violation. Nodes are counted from 0.
impl std::fmt::Display for Queue<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let secs =
            |time: Nanos| if time < NEVER { time as f32 / SECOND as f32 } else { f32::INFINITY };
        write!(f, "      at {} s, the nodes are in the states {:x?}", secs(self.now), self.nodes)?;
        for it in &self.reservations {
            write!(
                f,
                "\n      {} has {:?} from {} to {} s",
                it.name,
                it.nodes,
                secs(it.start),
                secs(it.end)
            )?;
        }
        for Holder { job, status, until, .. } in &self.holders {
            let (amount, nodes) = (status.shares[0].amount(), status.nodes());
            write!(
                f,
                "\n      {job} in {} has {amount:?} of {nodes:?} until {} s",
                status.partition,
                secs(*until)
            )?;
        }
        for it in self.entries.iter().take(12) {
            let Request { nodes, suitable, required, .. } = it.request;
            let (job, amount) = (it.job, it.request.allocated_on(&self.model.site.nodes[0]));
            write!(
                f,
                "\n      {job} in {} needs {amount:?} of {nodes} of {suitable:?} with {required:?}",
                it.partition.name
            )?;
            let (dependency, limited) = (it.request.dependency(), self.is_limited(it));
            write!(f, " for {} s; order {:?} {:?}", secs(it.length), it.rank, it.priority)?;
            write!(f, ", eligible {:?}, limited {limited:?} {dependency}", it.eligible)?;
        }
        Ok(())
    }
}
