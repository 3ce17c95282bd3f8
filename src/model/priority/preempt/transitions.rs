//! Validating victims, granting grace time and preempting jobs.

use std::collections::BTreeMap;

use flurm_base::{AttemptId, JobId, Span, Time};

use super::{PreemptGrace, PreemptMode, PreemptType, mode_bits};
use crate::cluster::apply::Context;
use crate::job::lifecycle::Ending;
use crate::signals::{SIGCONT, SIGTERM};
use crate::{
    Cluster, EndCause, Event, Hold, Job, JobBase, PartitionName, Rank, Ranks, Reason, Reply,
    SignalRequest, StopCause,
};

impl Cluster {
    /// How a job would be preempted; `None` if it cannot be.
    pub fn preempt_mode(&self, job: &Job) -> Option<PreemptMode> {
        // A job that may overlap reservations (`--signal=R:`) is preemptable in any configuration.
        let mode = match job.spec.borrows() {
            Some(_) if self.cancels_borrower(job) => Some(PreemptMode::Cancel),
            Some(_) => Some(PreemptMode::Requeue),
            None => self.configured_preempt_mode(job),
        };
        let once = job.spec.requeue != Some(true) || !job.is_batch();
        mode.map(|mode| match mode {
            PreemptMode::Requeue if once => PreemptMode::Cancel,
            PreemptMode::Requeue | PreemptMode::Cancel | PreemptMode::Suspend => mode,
        })
    }

    /// Whether a `--signal=R:` job is cancelled, because preemption has another mode than REQUEUE.
    fn cancels_borrower(&self, job: &Job) -> bool {
        self.version() >= crate::CLUSTER_VERSION_LIMITS
            && self.settings().preemption.kind != PreemptType::None
            && self.configured_preempt_mode(job) != Some(PreemptMode::Requeue)
    }

    /// The `PreemptMode` configured for a job's partition or QOS, or else the cluster's.
    pub(crate) fn configured_preempt_mode(&self, job: &Job) -> Option<PreemptMode> {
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

    /// When a running job's exempt time ends (`acct_policy_get_preemptable_time`).
    pub fn preemptable_from(&self, job: &Job) -> Option<Time> {
        let start = job.start?;
        let qos = self.applicable_qos(&job.spec, &job.partition);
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

    /// Whether `job` runs on nodes borrowed from the reservation of `other`.
    fn is_lent(&self, job: &Job, other: &Job) -> bool {
        let rank = self.rank(&Ranks::default(), job, &job.partition);
        let theirs = other.spec.requests.reservation.as_ref();
        theirs.is_some_and(|theirs| rank.borrows.contains(theirs))
    }

    /// Whether a job of rank `to` can preempt a running attempt that is not yet in its grace time.
    fn is_preemptable(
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
        let in_grace = job.preempt_grace.is_some();
        let runs = job.base == JobBase::Running
            && (!in_grace || flurm_base::planted::is("model_asks_twice_for_room"));
        let past_exempt_time = self.preemptable_from(job).is_some_and(|from| from <= at)
            || flurm_base::planted::is("model_forgets_exempt_times");
        let lower = ranks.yields(&self.rank(ranks, job, &job.partition), to);
        runs && past_exempt_time && lower && self.preempt_mode(job).is_some()
    }

    /// Preempts all `victims` for a pending job, or none if any is no longer preemptable.
    pub(crate) fn preempt(
        &mut self,
        cx: &mut Context<'_>,
        preemptor: (JobId, AttemptId),
        partition: &PartitionName,
        victims: &[(JobId, AttemptId)],
    ) -> Reply {
        let (id, attempt) = preemptor;
        let Some(job) = self.jobs.get(&id).filter(|job| job.attempt == attempt) else {
            return Reply::Stale;
        };
        let (partition, qos) = job.spec.split_target(partition);
        let partition = &PartitionName::from(partition);
        let held =
            job.hold != Hold::None && !flurm_base::planted::is("model_makes_room_for_what_is_held");
        let waits = job.is_startable() && !held && !self.is_inactive();
        if !waits || !job.partitions.contains(partition) || !self.claim(cx.at, id) {
            return Reply::Stale;
        }
        let job = &self.jobs[&id];
        let ranks = self.ranks();
        let rank = self.preemptor_rank(cx.at, &ranks, &job.under_qos(qos), partition);
        let all: BTreeMap<JobId, AttemptId> = victims.iter().copied().collect();
        let yields = |(id, attempt): (&JobId, &AttemptId)| {
            self.is_preemptable(cx.at, *id, *attempt, &ranks, &rank)
        };
        if all.is_empty() || !all.iter().all(yields) {
            return Reply::Stale;
        }
        for victim in all.into_keys() {
            // Ending one component of a hetjob may have ended the others.
            if self.jobs[&victim].base == JobBase::Running {
                self.begin_preemption(cx, victim, id);
            }
        }
        Reply::Done
    }

    fn begin_preemption(&mut self, cx: &mut Context<'_>, id: JobId, preemptor: JobId) {
        let at = cx.at;
        let job = &self.jobs[&id];
        let mode = self.preempt_mode(job).expect("victims are preemptable");
        if mode == PreemptMode::Suspend {
            flurm_base::sometimes!("a job stood aside for another");
            return self.stop(cx, id, StopCause::Room(preemptor));
        }
        let lent = self.jobs.get(&preemptor).is_some_and(|preemptor| self.is_lent(job, preemptor));
        let grace = job.spec.borrows().filter(|_| lent).unwrap_or_else(|| self.grace(job));
        // The grace time never extends the job's time limit.
        let until = self.ends_by(job).map_or(at + grace, |end| end.clamp(at, at + grace));
        let wanted = job.spec.warning.filter(|warning| warning.signal > 0 && !job.warned);
        let wanted = wanted.filter(|_| self.settings.preemption.user_signal);
        self.change_job(at, id, |job, _| {
            job.preempt = Some(at);
            job.preempt_grace = Some(PreemptGrace { job: preemptor, mode, until });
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
        cx.events.push(Event::JobChanged(id));
        if grace.0 == 0 {
            self.finish_preemption(cx, id);
        } else {
            flurm_base::sometimes!("a job got time to make room");
        }
    }

    /// Whether the exit of a job completes its preemption. Its exit status then does not count: it
    /// may only have saved its work (preempt.html, `GraceTime`).
    pub(crate) fn exits_as_preempted(&self, id: JobId) -> bool {
        self.version() >= crate::CLUSTER_VERSION_LIMITS
            && self.jobs[&id].preempt_grace.is_some()
            && !flurm_base::planted::is("model_completes_jobs_in_their_grace_time")
    }

    /// Cancels or requeues a job that has exited in its grace time, or outlasted it.
    pub(crate) fn finish_preemption(&mut self, cx: &mut Context<'_>, id: JobId) {
        let Some(grace) = self.jobs[&id].preempt_grace else { return };
        flurm_base::sometimes!("a job made room for another");
        // `scontrol update Requeue=` is possible during the grace time.
        let current = self.preempt_mode(&self.jobs[&id]).filter(|mode| {
            *mode != PreemptMode::Suspend && self.version() >= crate::CLUSTER_VERSION_LIMITS
        });
        match current.unwrap_or(grace.mode) {
            PreemptMode::Cancel => {
                let ending = Ending::new(JobBase::Preempted, EndCause::Preempted, Reason::None);
                self.end_attempt(cx, id, ending);
            }
            PreemptMode::Requeue => {
                let ending = Ending::new(JobBase::Pending, EndCause::Preempted, Reason::None);
                self.change_job(cx.at, id, |job, _| job.restarts = job.restarts.saturating_add(1));
                self.end_attempt(cx, id, ending);
            }
            PreemptMode::Suspend => {}
        }
    }
}
