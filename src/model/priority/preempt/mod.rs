//! Preemption: jobs that run make room for a job that comes before them.
//!
//! The planner chooses victims, the cluster checks the choice once more: every victim must still run,
//! be of lower rank than the job that waits, and have had its exempt time. All of a choice is done or
//! nothing. A victim with a grace time is warned and ends when that is over; what it holds is free as
//! for every end only once its nodes have confirmed. docs/guide/preemption.md states the protocol.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use flurm_base::{AttemptId, JobId, Span, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Events;
use crate::job::lifecycle::Ending;
use crate::signals::{SIGCONT, SIGTERM};
use crate::{
    Cluster, EndCause, Event, Hold, Job, JobBase, PartitionName, Rank, Ranks, Reason, Reply,
    SignalRequest, StopCause,
};

/// `PreemptType`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PreemptType {
    /// Nobody makes room.
    #[default]
    None,
    /// `preempt/partition_prio`: jobs of lower `PriorityTier`.
    Partition,
    /// `preempt/qos`: jobs whose quality of service is in the `Preempt` list of the other's.
    Qos,
}

/// What becomes of a job that makes room.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PreemptMode {
    /// It ends.
    Cancel,
    /// It waits again; a job that cannot run twice ends.
    Requeue,
    /// It stands aside, with its memory, while others have its CPUs.
    Suspend,
}

impl PreemptMode {
    /// From Slurm's bits (slurm.h, `PREEMPT_MODE_*`); `None` where jobs make no room.
    pub const fn of_bits(bits: u16) -> Option<Self> {
        const SUSPEND: u16 = 1;
        const REQUEUE: u16 = 2;
        const CANCEL: u16 = 8;
        match bits & (SUSPEND | REQUEUE | CANCEL) {
            SUSPEND => Some(Self::Suspend),
            REQUEUE => Some(Self::Requeue),
            CANCEL => Some(Self::Cancel),
            _ => None,
        }
    }
}

/// `PreemptMode=PRIORITY` among Slurm's bits.
pub(crate) const MODE_PRIORITY: u16 = 0x2000;
/// `PreemptMode=WITHIN` among them.
pub(crate) const MODE_WITHIN: u16 = 0x4000;

/// The bits of a quality of service's `PreemptMode`, a list of words.
pub fn mode_bits(words: &str) -> u16 {
    let known = flurm_conf::words::PREEMPT_MODES.iter();
    let chosen =
        known.filter(|(name, _)| words.split(',').any(|word| name.eq_ignore_ascii_case(word)));
    chosen.fold(0, |bits, (_, bit)| bits | u16::try_from(*bit).unwrap_or(0))
}

/// Cluster-wide rules of preemption.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preemption {
    /// `PreemptType`.
    pub kind: PreemptType,
    /// `PreemptMode`; `None` where jobs make no room.
    pub mode: Option<PreemptMode>,
    /// `PreemptExemptTime`: how long a job may run before it makes room.
    pub exempt: Span,
    /// `youngest_first`: who started last makes room first.
    pub youngest_first: bool,
    /// `send_user_signal`: a warning is the signal that the job asked for.
    pub user_signal: bool,
    /// `PreemptMode=WITHIN`: jobs of one quality of service make room for each other, by priority.
    pub within: bool,
    /// `PreemptMode=PRIORITY`: nobody makes room for a job of lower priority.
    pub by_priority: bool,
    /// `PreemptMode=GANG`: jobs that share CPUs take turns.
    pub gang: bool,
    /// `SchedulerTimeSlice`: how long a turn is where others wait for theirs.
    pub slice: Span,
}

/// That an attempt was told to make room and has until then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreemptGrace {
    /// For which job.
    pub job: JobId,
    /// What becomes of the attempt.
    pub mode: PreemptMode,
    /// When its grace time is over.
    pub until: Time,
}

impl Cluster {
    /// What becomes of a job that makes room; `None` where it makes none.
    pub fn preempt_mode(&self, job: &Job) -> Option<PreemptMode> {
        // Whoever borrows nodes of a reservation goes, whatever the cluster does with others.
        let mode = match job.spec.borrows() {
            Some(_) => Some(PreemptMode::Requeue),
            None => self.preempt_mode_set(job),
        };
        let once = job.spec.requeue != Some(true) || !job.is_batch();
        mode.map(|mode| match mode {
            PreemptMode::Requeue if once => PreemptMode::Cancel,
            PreemptMode::Requeue | PreemptMode::Cancel | PreemptMode::Suspend => mode,
        })
    }

    /// What the configuration says of a job that is to make room.
    pub(crate) fn preempt_mode_set(&self, job: &Job) -> Option<PreemptMode> {
        let rules = &self.settings().preemption;
        match rules.kind {
            PreemptType::None => None,
            PreemptType::Partition => {
                let own = self.partition(&job.partition).and_then(|one| one.conf.preempt_mode);
                own.map_or(rules.mode, PreemptMode::of_bits)
            }
            PreemptType::Qos => {
                let qos = job.spec.qos.as_deref().and_then(|name| self.qos(name));
                let own = qos.map_or(0, |qos| mode_bits(&qos.preempt_mode));
                PreemptMode::of_bits(own).or(rules.mode)
            }
        }
    }

    /// From when on a job that runs may be told to make room (`acct_policy_get_preemptable_time`).
    pub fn preemptable_from(&self, job: &Job) -> Option<Time> {
        let start = job.start?;
        let qos = self.qos_over(&job.spec, &job.partition);
        let own = qos.into_iter().find_map(|at| self.qos_all()[at].exempt_s);
        let own = own.map(|seconds| Span::secs(u64::from(seconds)));
        Some(start + own.unwrap_or(self.settings().preemption.exempt))
    }

    fn grace(&self, job: &Job) -> Span {
        let seconds = match self.settings().preemption.kind {
            _ if flurm_base::planted::is("model_gives_no_time_to_go") => 0,
            PreemptType::None => 0,
            PreemptType::Partition => {
                self.partition(&job.partition).map_or(0, |one| one.conf.grace_time_s)
            }
            PreemptType::Qos => {
                let qos = job.spec.qos.as_deref().and_then(|name| self.qos(name));
                qos.map_or(0, |qos| qos.grace_s)
            }
        };
        Span::secs(u64::from(seconds))
    }

    /// Whether a job has nodes of the other's reservation until that needs them.
    fn is_lent(&self, job: &Job, other: &Job) -> bool {
        let rank = self.rank(&Ranks::default(), job, &job.partition);
        let theirs = other.spec.requests.reservation.as_ref();
        theirs.is_some_and(|theirs| rank.borrows.contains(theirs))
    }

    /// Whether a job that runs is to make room and was not told so.
    fn must_yield(
        &self,
        at: Time,
        id: JobId,
        attempt: AttemptId,
        ranks: &Ranks,
        to: &Rank,
    ) -> bool {
        let Some(job) = self.jobs.get(&id).filter(|job| job.attempt == attempt) else {
            return false;
        };
        let told = job.making_room.is_some();
        let runs = job.base == JobBase::Running
            && (!told || flurm_base::planted::is("model_asks_twice_for_room"));
        let had_its_time = self.preemptable_from(job).is_some_and(|from| from <= at)
            || flurm_base::planted::is("model_forgets_exempt_times");
        let lower = ranks.yields(&self.rank(ranks, job, &job.partition), to);
        runs && had_its_time && lower && self.preempt_mode(job).is_some()
    }

    /// Jobs make room for one that waits: all of them, or none where one no longer has to.
    pub(crate) fn preempt(
        &mut self,
        at: Time,
        waiting: (JobId, AttemptId),
        partition: &PartitionName,
        victims: &[(JobId, AttemptId)],
        events: &mut Events,
    ) -> Reply {
        let (id, attempt) = waiting;
        let Some(job) = self.jobs.get(&id).filter(|job| job.attempt == attempt) else {
            return Reply::Stale;
        };
        let held =
            job.hold != Hold::None && !flurm_base::planted::is("model_makes_room_for_what_is_held");
        let waits = job.is_startable() && !held;
        if !waits || !job.partitions.contains(partition) {
            return Reply::Stale;
        }
        let ranks = self.ranks();
        let rank = self.rank(&ranks, job, partition);
        let all: BTreeMap<JobId, AttemptId> = victims.iter().copied().collect();
        let yields =
            |(id, attempt): (&JobId, &AttemptId)| self.must_yield(at, *id, *attempt, &ranks, &rank);
        if all.is_empty() || !all.iter().all(yields) {
            return Reply::Stale;
        }
        for victim in all.into_keys() {
            self.tell_to_make_room(at, victim, id, events);
        }
        Reply::Done
    }

    fn tell_to_make_room(&mut self, at: Time, id: JobId, waiting: JobId, events: &mut Events) {
        let job = &self.jobs[&id];
        let mode = self.preempt_mode(job).expect("the caller asked");
        if mode == PreemptMode::Suspend {
            flurm_base::sometimes!("a job stood aside for another");
            return self.stop(at, id, StopCause::Room(waiting), events);
        }
        let lent = self.jobs.get(&waiting).is_some_and(|waiting| self.is_lent(job, waiting));
        let grace = job.spec.borrows().filter(|_| lent).unwrap_or_else(|| self.grace(job));
        // Nobody gets more time than was left.
        let until = self.ends_by(job).map_or(at + grace, |end| end.clamp(at, at + grace));
        let wanted = job.spec.warning.filter(|warning| warning.signal > 0 && !job.warned);
        let wanted = wanted.filter(|_| self.settings.preemption.user_signal);
        self.change_job(at, id, |job, _| {
            job.preempt = Some(at);
            job.making_room = Some(PreemptGrace { job: waiting, mode, until });
            if grace.0 == 0 {
                return;
            }
            let warning = match wanted {
                Some(warning) => (warning.signal, warning.flags),
                None => (SIGTERM, 0),
            };
            job.warned |= wanted.is_some();
            for (signal, flags) in [(SIGCONT, 0), warning] {
                let sequence = job.signal_next;
                job.signal_next = job.signal_next.wrapping_add(1);
                job.signals.push(SignalRequest { sequence, signal, flags, at });
            }
        });
        events.push(Event::JobChanged(id));
        if grace.0 == 0 {
            self.make_room(at, id, events);
        } else {
            flurm_base::sometimes!("a job got time to make room");
        }
    }

    /// The grace time of a job that makes room is over.
    pub(crate) fn make_room(&mut self, at: Time, id: JobId, events: &mut Events) {
        let Some(room) = self.jobs[&id].making_room else { return };
        flurm_base::sometimes!("a job made room for another");
        match room.mode {
            PreemptMode::Cancel => {
                let ending = Ending::new(JobBase::Preempted, EndCause::Preempted, Reason::None);
                self.end_attempt(at, id, ending, events);
            }
            PreemptMode::Requeue => {
                let ending = Ending::new(JobBase::Pending, EndCause::Preempted, Reason::None);
                self.change_job(at, id, |job, _| job.restarts = job.restarts.saturating_add(1));
                self.end_attempt(at, id, ending, events);
            }
            PreemptMode::Suspend => {}
        }
    }
}
