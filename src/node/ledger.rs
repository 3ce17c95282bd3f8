//! The node ledger: a durable record of attempts. It ensures that no attempt starts twice, stale
//! orders are rejected, and an ended attempt stays ended.
//!
//! Each order carries the Raft term of the leader that issued it and yields a verdict. `host`
//! persists the ledger before acting on a verdict that starts or ends anything, and reports when an
//! attempt's processes are gone.
//!
//! Orders arrive late, twice or out of order. The ledger keeps the newest attempt of each job, whose
//! phase only advances:
//!
//! ```text
//!          launch             terminate           processes gone
//! unknown --------> Launched -----------> Ending ----------------> Ended
//!    |                                                               ^
//!    +------------------------- terminate ---------------------------+
//! ```
//!
//! A newer attempt starts only once the older one has ended here.
//!
//! ```
//! use flurm_base::{AttemptId, JobId, Time};
//! use flurm_node::ledger::{LaunchVerdict, Ledger, TerminateVerdict};
//!
//! let mut ledger = Ledger::default();
//! let (job, first, second) = (JobId(7), AttemptId(1), AttemptId(2));
//!
//! // A cancellation overtakes the launch, which then starts nothing.
//! let verdict = ledger.on_terminate(Time::from_secs(0), 1, job, first);
//! assert_eq!(verdict, TerminateVerdict::NothingHere);
//! assert_eq!(ledger.on_launch(1, None, job, first), LaunchVerdict::Ended);
//!
//! // The job is requeued. The leader of term 2 repeats its predecessor's launch.
//! assert_eq!(ledger.on_launch(1, None, job, second), LaunchVerdict::Start);
//! assert_eq!(ledger.on_launch(2, None, job, second), LaunchVerdict::AlreadyLaunched);
//!
//! // From then on, the leader of term 1 is ignored.
//! assert_eq!(ledger.on_launch(1, None, JobId(8), AttemptId(3)), LaunchVerdict::Stale);
//! ```

use std::collections::BTreeMap;

use flurm_base::{AttemptId, JobId, Time};
use flurm_wire::{NO_VAL, StepId};
use serde::{Deserialize, Serialize};

use crate::record;

/// Maximum number of stored suspend and resume orders; those of the oldest attempts are evicted.
/// Each is kept until its attempt ends, so there is one per live attempt.
pub const PAUSES_MAX: usize = 10_000;

/// Maximum number of ended attempts kept; the earliest ended are evicted. A launch order is assumed
/// not to stay in flight while this many attempts end.
pub const ENDED_MAX: usize = 2_000;

/// Format without `pauses`.
const FORMAT_OLDEST: u16 = 1;
/// Format without `ready`.
const FORMAT_BEFORE_READY: u16 = 2;
/// Format without `scripts`.
const FORMAT_BEFORE_SCRIPTS: u16 = 3;
const FORMAT: u16 = 4;
const KIND: [u8; 6] = *b"FLMLDG";

/// State of an attempt on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Accepted: its processes were started, or are about to be.
    Launched,
    /// Termination was ordered; processes may remain.
    Ending,
    /// No process remains, and the attempt must never start again.
    Ended,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    attempt: AttemptId,
    phase: Phase,
    /// End time, which decides the eviction order.
    ended_at: Time,
}

/// The verdict on a launch order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaunchVerdict {
    /// Persist the ledger, then start the attempt.
    Start,
    /// Duplicate order: reply with success and do nothing.
    AlreadyLaunched,
    /// A newer attempt of the job, or a newer leader, has been seen.
    Stale,
    /// The attempt has ended here, or its termination arrived first.
    Ended,
    /// An older attempt of the job still has processes here.
    OlderAttemptEnding,
    /// The order addresses another run of this daemon. It may predate a node failure, and this run
    /// may have missed later decisions about the attempt.
    OtherRun,
}

/// The verdict on a termination order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TerminateVerdict {
    /// Terminate the processes, then confirm.
    End,
    /// Termination is already in progress.
    AlreadyEnding,
    /// The attempt has no processes here, and the ledger bars it from starting.
    NothingHere,
    /// A newer leader has been seen.
    Stale,
}

/// A suspend or resume order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pause {
    /// The attempt.
    pub attempt: AttemptId,
    /// Increases with each order for the attempt.
    pub sequence: u32,
    /// `true` to suspend, `false` to resume.
    pub stops: bool,
}

/// The verdict on a suspend or resume order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PauseVerdict {
    /// Persist the ledger, then apply the order.
    Obey,
    /// Duplicate order: make sure it has taken effect.
    Repeated,
    /// Superseded by a later order or attempt: do nothing.
    Stale,
}

/// Durable state of a node daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    term_max: u64,
    start_stamp_last: i64,
    jobs: BTreeMap<JobId, Entry>,
    pauses: BTreeMap<JobId, Pause>,
    /// Attempts that had a prolog launch (`PrologFlags=Alloc`) but no batch launch yet.
    ready: BTreeMap<JobId, AttemptId>,
    /// Live attempts whose batch launch was accepted.
    scripts: BTreeMap<JobId, AttemptId>,
}

/// Contents of format 1. Each later format appends a field.
type Oldest = (u64, i64, BTreeMap<JobId, Entry>);
/// Contents of format 2.
type BeforeReady = (Oldest, BTreeMap<JobId, Pause>);
/// Contents of format 3.
type BeforeScripts = (BeforeReady, BTreeMap<JobId, AttemptId>);

impl Ledger {
    /// Validates a batch launch and records it if it may start. `run` is the daemon start stamp
    /// that the order addresses, if any.
    pub fn on_launch(
        &mut self,
        term: u64,
        run: Option<Time>,
        job: JobId,
        attempt: AttemptId,
    ) -> LaunchVerdict {
        let verdict = self.on_begin(term, run, job, attempt);
        if verdict == LaunchVerdict::Start {
            self.scripts.insert(job, attempt);
        }
        verdict
    }

    /// Validates a batch or prolog launch and records the attempt if it may start.
    fn on_begin(
        &mut self,
        term: u64,
        run: Option<Time>,
        job: JobId,
        attempt: AttemptId,
    ) -> LaunchVerdict {
        if !self.accept_term(term) {
            return LaunchVerdict::Stale;
        }
        if run.is_some_and(|run| run.secs() != self.start_stamp_last)
            && !flurm_base::planted::is("node_obeys_orders_for_an_earlier_run")
        {
            return LaunchVerdict::OtherRun;
        }
        if let Some(entry) = self.jobs.get(&job) {
            if attempt < entry.attempt && !flurm_base::planted::is("node_starts_older_attempts") {
                return LaunchVerdict::Stale;
            }
            if attempt == entry.attempt {
                return match entry.phase {
                    // A prepared attempt accepts exactly one batch launch.
                    Phase::Launched if self.ready.remove(&job).is_some() => LaunchVerdict::Start,
                    Phase::Launched => LaunchVerdict::AlreadyLaunched,
                    Phase::Ended if flurm_base::planted::is("node_obeys_a_deposed_leader") => {
                        LaunchVerdict::Start
                    }
                    Phase::Ending | Phase::Ended => LaunchVerdict::Ended,
                };
            }
            if entry.phase != Phase::Ended {
                return LaunchVerdict::OlderAttemptEnding;
            }
        }
        let entry = Entry { attempt, phase: Phase::Launched, ended_at: Time::default() };
        self.jobs.insert(job, entry);
        LaunchVerdict::Start
    }

    /// Validates a prolog launch like [`Ledger::on_launch`]. The batch launch may arrive before or
    /// after it.
    pub fn on_prepare(
        &mut self,
        term: u64,
        run: Option<Time>,
        job: JobId,
        attempt: AttemptId,
    ) -> LaunchVerdict {
        let ready = self.ready.remove(&job);
        let verdict = self.on_begin(term, run, job, attempt);
        if verdict == LaunchVerdict::Start {
            self.ready.insert(job, attempt);
        } else if let Some(ready) = ready {
            self.ready.insert(job, ready);
        }
        verdict
    }

    /// Records an attempt whose launch a lost write may have accepted, unless the ledger bars it.
    pub fn adopt(&mut self, job: JobId, attempt: AttemptId, has_script: bool) {
        match has_script {
            true => self.on_launch(self.term_max, None, job, attempt),
            false => self.on_prepare(self.term_max, None, job, attempt),
        };
    }

    /// Returns whether the attempt had a prolog launch but no batch launch yet.
    pub fn awaits_script(&self, job: JobId, attempt: AttemptId) -> bool {
        self.ready.get(&job) == Some(&attempt)
    }

    /// Returns whether the attempt is live and its batch launch was accepted.
    pub fn has_script(&self, job: JobId, attempt: AttemptId) -> bool {
        self.scripts.get(&job) == Some(&attempt)
    }

    /// Validates a step launch and records the attempt if it is new. No term is needed: the
    /// credential was issued after the step was committed.
    pub fn on_step(&mut self, job: JobId, attempt: AttemptId) -> LaunchVerdict {
        if let Some(entry) = self.jobs.get(&job) {
            if attempt < entry.attempt {
                return LaunchVerdict::Stale;
            }
            if attempt == entry.attempt {
                return match entry.phase {
                    Phase::Launched => LaunchVerdict::AlreadyLaunched,
                    Phase::Ending | Phase::Ended => LaunchVerdict::Ended,
                };
            }
            if entry.phase != Phase::Ended {
                return LaunchVerdict::OlderAttemptEnding;
            }
        }
        let entry = Entry { attempt, phase: Phase::Launched, ended_at: Time::default() };
        self.jobs.insert(job, entry);
        LaunchVerdict::Start
    }

    /// Validates and records a termination order. An unknown attempt is recorded as ended, so that
    /// a launch still in flight is rejected.
    pub fn on_terminate(
        &mut self,
        now: Time,
        term: u64,
        job: JobId,
        attempt: AttemptId,
    ) -> TerminateVerdict {
        if !self.accept_term(term) {
            return TerminateVerdict::Stale;
        }
        self.clear_pending(job, attempt);
        let Some(entry) = self.jobs.get_mut(&job) else {
            if flurm_base::planted::is("node_forgets_what_never_came") {
                return TerminateVerdict::NothingHere;
            }
            self.jobs.insert(job, Entry { attempt, phase: Phase::Ended, ended_at: now });
            self.evict_oldest_ended();
            return TerminateVerdict::NothingHere;
        };
        if attempt < entry.attempt {
            return TerminateVerdict::NothingHere;
        }
        if attempt > entry.attempt {
            if entry.phase != Phase::Ended {
                // The order names a newer attempt, so the older one must end too.
                entry.phase = Phase::Ending;
                return TerminateVerdict::End;
            }
            *entry = Entry { attempt, phase: Phase::Ended, ended_at: now };
            return TerminateVerdict::NothingHere;
        }
        match entry.phase {
            Phase::Launched => {
                entry.phase = Phase::Ending;
                TerminateVerdict::End
            }
            Phase::Ending => TerminateVerdict::AlreadyEnding,
            Phase::Ended => TerminateVerdict::NothingHere,
        }
    }

    /// Like [`Self::on_terminate`], but an unknown attempt passes through [`Phase::Ending`] too, so
    /// that its epilog runs once.
    pub fn on_terminate_with_epilog(
        &mut self,
        now: Time,
        term: u64,
        job: JobId,
        attempt: AttemptId,
    ) -> TerminateVerdict {
        if self.accept_term(term) {
            self.on_step(job, attempt);
        }
        self.on_terminate(now, term, job, attempt)
    }

    /// Rolls back a termination that could not be persisted, so that the retried order starts it.
    pub fn on_end_refused(&mut self, job: JobId, attempt: AttemptId) {
        let entry = self.jobs.get_mut(&job).filter(|entry| entry.attempt == attempt);
        if let Some(entry) = entry.filter(|entry| entry.phase == Phase::Ending) {
            entry.phase = Phase::Launched;
        }
    }

    /// Validates and records a suspend or resume order. It also applies to processes of the attempt
    /// that start later.
    pub fn on_pause(&mut self, job: JobId, wanted: Pause) -> PauseVerdict {
        let entry = self.jobs.get(&job);
        let over = entry.is_some_and(|entry| {
            let ends = entry.attempt == wanted.attempt && entry.phase != Phase::Launched;
            ends || entry.attempt > wanted.attempt
        });
        if over {
            return PauseVerdict::Stale;
        }
        if let Some(last) = self.pauses.get(&job) {
            let (known, given) = ((last.attempt, last.sequence), (wanted.attempt, wanted.sequence));
            if known == given {
                return PauseVerdict::Repeated;
            }
            if known > given {
                return PauseVerdict::Stale;
            }
        }
        self.pauses.insert(job, wanted);
        if self.pauses.len() > PAUSES_MAX {
            let oldest = self.pauses.iter().min_by_key(|(job, pause)| (pause.attempt, **job));
            let oldest = oldest.map(|(job, _)| *job);
            oldest.map(|job| self.pauses.remove(&job));
        }
        PauseVerdict::Obey
    }

    /// Returns the attempt's latest suspend or resume order.
    pub fn pause(&self, job: JobId, attempt: AttemptId) -> Option<Pause> {
        self.pauses.get(&job).copied().filter(|pause| pause.attempt == attempt)
    }

    /// A terminating attempt is no longer suspended and awaits no batch launch.
    fn clear_pending(&mut self, job: JobId, attempt: AttemptId) {
        if self.ready.get(&job).is_some_and(|ready| *ready <= attempt) {
            self.ready.remove(&job);
        }
        if self.pauses.get(&job).is_some_and(|pause| pause.attempt <= attempt) {
            self.pauses.remove(&job);
        }
    }

    /// Records that no process of the attempt remains.
    pub fn on_ended(&mut self, now: Time, job: JobId, attempt: AttemptId) {
        if let Some(entry) = self.jobs.get_mut(&job)
            && entry.attempt == attempt
        {
            entry.phase = Phase::Ended;
            entry.ended_at = now;
            self.scripts.remove(&job);
            self.clear_pending(job, attempt);
        }
        self.evict_oldest_ended();
    }

    /// Removes every trace of an attempt that no controller can order again.
    pub fn forget(&mut self, job: JobId, attempt: AttemptId) {
        if self.phase(job, attempt).is_some() {
            self.jobs.remove(&job);
        }
    }

    /// Forgets the job's attempt if it ended before a credential was `issued`. slurmctld's attempts
    /// are not ordered: it uses job IDs again after a loss of state.
    pub fn forget_ended_before(&mut self, job: JobId, issued: Time) {
        let is_over = |entry: &Entry| entry.phase == Phase::Ended && entry.ended_at < issued;
        if self.jobs.get(&job).is_some_and(is_over) {
            self.jobs.remove(&job);
        }
    }

    /// Forgets the job's latest suspend or resume order, so that any order supersedes it.
    pub fn forget_pause(&mut self, job: JobId) {
        self.pauses.remove(&job);
    }

    /// Forgets the highest Raft term, once slurmctld has replaced the controllers that used it.
    pub const fn reset_term(&mut self) {
        self.term_max = 0;
    }

    /// Returns the job's newest known attempt.
    pub fn newest(&self, job: JobId) -> Option<(AttemptId, Phase)> {
        self.jobs.get(&job).map(|entry| (entry.attempt, entry.phase))
    }

    /// The attempts that are launched or ending, for registration.
    pub fn live(&self) -> impl Iterator<Item = (JobId, AttemptId, Phase)> + '_ {
        let live = self.jobs.iter().filter(|(_, entry)| entry.phase != Phase::Ended);
        live.map(|(job, entry)| (*job, entry.attempt, entry.phase))
    }

    /// Returns the live attempt that a client names by job ID or, from 26.05 on, by SLUID alone.
    pub fn live_attempt(&self, id: StepId) -> Option<(JobId, AttemptId)> {
        let mut live = self.live().map(|(job, attempt, _)| (job, attempt));
        match id.job_id {
            0 | NO_VAL => live.find(|(_, attempt)| attempt.0 == id.sluid),
            job_id => live.find(|(job, _)| job.0 == job_id),
        }
    }

    /// Returns the attempt's phase, if it is the job's newest known attempt.
    pub fn phase(&self, job: JobId, attempt: AttemptId) -> Option<Phase> {
        let entry = self.jobs.get(&job).filter(|entry| entry.attempt == attempt)?;
        Some(entry.phase)
    }

    /// Returns the start stamp for this run of the daemon: wall-clock seconds, but strictly
    /// increasing even if the clock goes back.
    pub fn next_start_stamp(&mut self, wall: Time) -> Time {
        let stamp = wall.secs().max(self.start_stamp_last + 1);
        self.start_stamp_last = stamp;
        Time::from_secs(stamp)
    }

    /// Encodes the ledger.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(KIND, FORMAT, self)
    }

    /// Decodes a ledger of any known format. Corruption is an error: a node must not guess what it
    /// has run.
    pub fn decode(bytes: &[u8]) -> Result<Self, record::Error> {
        let older: BeforeScripts = match record::format_of(bytes) {
            Some(FORMAT_OLDEST) => {
                let oldest: Oldest = record::decode(KIND, FORMAT_OLDEST, bytes)?;
                ((oldest, BTreeMap::new()), BTreeMap::new())
            }
            Some(FORMAT_BEFORE_READY) => {
                let before: BeforeReady = record::decode(KIND, FORMAT_BEFORE_READY, bytes)?;
                (before, BTreeMap::new())
            }
            Some(FORMAT_BEFORE_SCRIPTS) => record::decode(KIND, FORMAT_BEFORE_SCRIPTS, bytes)?,
            _ => return record::decode(KIND, FORMAT, bytes),
        };
        let (((term_max, start_stamp_last, jobs), pauses), ready) = older;
        let scripts = BTreeMap::new();
        Ok(Self { term_max, start_stamp_last, jobs, pauses, ready, scripts })
    }

    fn accept_term(&mut self, term: u64) -> bool {
        if term < self.term_max {
            return flurm_base::planted::is("node_obeys_a_deposed_leader");
        }
        self.term_max = term;
        true
    }

    fn evict_oldest_ended(&mut self) {
        let ended = self.jobs.values().filter(|entry| entry.phase == Phase::Ended).count();
        if ended <= ENDED_MAX {
            return;
        }
        let by_end = |(job, entry): (&JobId, &Entry)| (entry.ended_at, *job);
        let of_ended = self.jobs.iter().filter(|(_, entry)| entry.phase == Phase::Ended);
        if let Some((_, oldest)) = of_ended.map(by_end).min() {
            self.jobs.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB: JobId = JobId(7);
    const FIRST: AttemptId = AttemptId(100);
    const SECOND: AttemptId = AttemptId(200);
    /// A launch of `FIRST` in term 3, in format 1.
    const LEDGER_1: &str = "464c4d4c444700019ad5178403000107640000";
    /// The same in format 2.
    const LEDGER_2: &str = "464c4d4c44470002178b2a210300010764000000";
    /// The same in format 3.
    const LEDGER_3: &str = "464c4d4c4447000380bcd5a6030001076400000000";

    fn at(secs: i64) -> Time {
        Time::from_secs(secs)
    }

    #[test]
    fn a_live_attempt_is_found_by_job_id_or_sluid() {
        let mut ledger = Ledger::default();
        ledger.on_launch(1, None, JOB, FIRST);
        let by_sluid = |attempt: AttemptId| StepId::job(NO_VAL).with_sluid(attempt.0);
        assert_eq!(ledger.live_attempt(StepId::job(JOB.0)), Some((JOB, FIRST)));
        assert_eq!(ledger.live_attempt(by_sluid(FIRST)), Some((JOB, FIRST)));
        assert_eq!(ledger.live_attempt(by_sluid(SECOND)), None);
        ledger.on_ended(at(1), JOB, FIRST);
        assert_eq!(ledger.live_attempt(by_sluid(FIRST)), None);
    }

    #[test]
    fn a_repeated_launch_starts_once() {
        let mut ledger = Ledger::default();
        assert_eq!(ledger.on_launch(1, None, JOB, FIRST), LaunchVerdict::Start);
        assert_eq!(ledger.on_launch(1, None, JOB, FIRST), LaunchVerdict::AlreadyLaunched);
        ledger.on_ended(at(1), JOB, FIRST);
        assert_eq!(ledger.on_launch(1, None, JOB, FIRST), LaunchVerdict::Ended);
    }

    #[test]
    fn a_script_starts_once_on_a_node_that_was_made_ready_for_it() {
        let mut ledger = Ledger::default();
        assert_eq!(ledger.on_prepare(1, None, JOB, FIRST), LaunchVerdict::Start);
        assert_eq!(ledger.on_prepare(1, None, JOB, FIRST), LaunchVerdict::AlreadyLaunched);
        assert_eq!(ledger.on_step(JOB, FIRST), LaunchVerdict::AlreadyLaunched);
        let again = Ledger::decode(&ledger.encode()).unwrap();
        assert_eq!(again, ledger);
        assert!(ledger.awaits_script(JOB, FIRST) && !ledger.awaits_script(JOB, SECOND));
        assert_eq!(ledger.on_launch(1, None, JOB, FIRST), LaunchVerdict::Start);
        assert_eq!(ledger.on_launch(1, None, JOB, FIRST), LaunchVerdict::AlreadyLaunched);
        assert_eq!(ledger.on_prepare(1, None, JOB, FIRST), LaunchVerdict::AlreadyLaunched);
        assert_eq!(ledger.on_launch(1, None, JOB, FIRST), LaunchVerdict::AlreadyLaunched);
        ledger.on_ended(at(1), JOB, FIRST);
        assert_eq!(ledger.on_prepare(1, None, JOB, FIRST), LaunchVerdict::Ended);
        assert_eq!(ledger.on_prepare(1, None, JOB, SECOND), LaunchVerdict::Start);
        assert_eq!(ledger.on_terminate(at(2), 1, JOB, SECOND), TerminateVerdict::End);
        assert_eq!(ledger.on_launch(1, None, JOB, SECOND), LaunchVerdict::Ended);
    }

    #[test]
    fn a_launch_that_arrives_after_its_end_is_refused() {
        let mut ledger = Ledger::default();
        let verdict = ledger.on_terminate(at(1), 1, JOB, FIRST);
        assert_eq!(verdict, TerminateVerdict::NothingHere);
        assert_eq!(ledger.on_launch(1, None, JOB, FIRST), LaunchVerdict::Ended);
        assert_eq!(ledger.on_launch(1, None, JOB, SECOND), LaunchVerdict::Start);
    }

    #[test]
    fn a_step_joins_its_attempt_and_never_an_ended_one() {
        let mut ledger = Ledger::default();
        assert_eq!(ledger.on_step(JOB, FIRST), LaunchVerdict::Start);
        assert_eq!(ledger.on_step(JOB, FIRST), LaunchVerdict::AlreadyLaunched);
        assert_eq!(ledger.on_terminate(at(1), 1, JOB, FIRST), TerminateVerdict::End);
        assert_eq!(ledger.on_step(JOB, FIRST), LaunchVerdict::Ended);
        assert_eq!(ledger.on_step(JOB, SECOND), LaunchVerdict::OlderAttemptEnding);
        ledger.on_ended(at(2), JOB, FIRST);
        assert_eq!(ledger.on_step(JOB, SECOND), LaunchVerdict::Start);
        assert_eq!(ledger.on_step(JOB, FIRST), LaunchVerdict::Stale);
    }

    #[test]
    fn orders_of_a_deposed_leader_are_rejected() {
        let mut ledger = Ledger::default();
        assert_eq!(ledger.on_launch(5, None, JOB, FIRST), LaunchVerdict::Start);
        assert_eq!(ledger.on_launch(4, None, JobId(8), SECOND), LaunchVerdict::Stale);
        assert_eq!(ledger.on_terminate(at(1), 4, JOB, FIRST), TerminateVerdict::Stale);
        assert_eq!(ledger.phase(JOB, FIRST), Some(Phase::Launched));
    }

    #[test]
    fn an_order_for_an_earlier_run_is_rejected() {
        let mut ledger = Ledger::default();
        let first = Some(ledger.next_start_stamp(at(1_000)));
        let second = Some(ledger.next_start_stamp(at(2_000)));
        assert_eq!(ledger.on_launch(1, first, JOB, FIRST), LaunchVerdict::OtherRun);
        assert_eq!(ledger.phase(JOB, FIRST), None);
        assert_eq!(ledger.on_launch(1, second, JOB, FIRST), LaunchVerdict::Start);
        assert_eq!(ledger.on_launch(1, None, JobId(8), FIRST), LaunchVerdict::Start);
    }

    #[test]
    fn an_end_that_was_not_begun_can_be_ordered_again() {
        let mut ledger = Ledger::default();
        ledger.on_launch(1, None, JOB, FIRST);
        assert_eq!(ledger.on_terminate(at(1), 1, JOB, FIRST), TerminateVerdict::End);
        ledger.on_end_refused(JOB, FIRST);
        assert_eq!(ledger.on_terminate(at(2), 1, JOB, FIRST), TerminateVerdict::End);
        assert_eq!(ledger.on_terminate(at(3), 1, JOB, FIRST), TerminateVerdict::AlreadyEnding);
        ledger.on_ended(at(4), JOB, FIRST);
        ledger.on_end_refused(JOB, FIRST);
        assert_eq!(ledger.phase(JOB, FIRST), Some(Phase::Ended));
    }

    #[test]
    fn a_newer_attempt_waits_until_the_older_one_is_gone() {
        let mut ledger = Ledger::default();
        ledger.on_launch(1, None, JOB, FIRST);
        assert_eq!(ledger.on_launch(1, None, JOB, SECOND), LaunchVerdict::OlderAttemptEnding);
        assert_eq!(ledger.on_terminate(at(1), 1, JOB, FIRST), TerminateVerdict::End);
        assert_eq!(ledger.on_launch(1, None, JOB, SECOND), LaunchVerdict::OlderAttemptEnding);
        ledger.on_ended(at(2), JOB, FIRST);
        assert_eq!(ledger.on_launch(1, None, JOB, SECOND), LaunchVerdict::Start);
        assert_eq!(ledger.on_launch(1, None, JOB, FIRST), LaunchVerdict::Stale);
    }

    #[test]
    fn round_trips_and_detects_corruption() {
        let mut ledger = Ledger::default();
        ledger.on_launch(3, None, JOB, FIRST);
        let bytes = ledger.encode();
        assert_eq!(Ledger::decode(&bytes).unwrap(), ledger);
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x10;
            assert!(Ledger::decode(&damaged).is_err(), "a flipped bit at {at} went unnoticed");
        }
        assert!(Ledger::decode(&bytes[..bytes.len() - 1]).is_err());
    }

    #[test]
    fn older_formats_decode() {
        let mut ledger = Ledger::default();
        ledger.on_launch(3, None, JOB, FIRST);
        // Older formats have no `scripts`.
        ledger.scripts.clear();
        for older in [LEDGER_1, LEDGER_2, LEDGER_3] {
            let bytes = flurm_base::hex::decode(older).expect("hexadecimal");
            assert_eq!(Ledger::decode(&bytes), Ok(ledger.clone()));
        }
    }

    fn pause(sequence: u32, stops: bool) -> Pause {
        Pause { attempt: FIRST, sequence, stops }
    }

    #[test]
    fn the_latest_suspend_or_resume_order_wins() {
        let mut ledger = Ledger::default();
        ledger.on_launch(1, None, JOB, FIRST);
        assert_eq!(ledger.on_pause(JOB, pause(1, true)), PauseVerdict::Obey);
        assert_eq!(ledger.on_pause(JOB, pause(1, true)), PauseVerdict::Repeated);
        assert_eq!(ledger.on_pause(JOB, pause(2, false)), PauseVerdict::Obey);
        assert_eq!(ledger.on_pause(JOB, pause(1, true)), PauseVerdict::Stale);
        assert_eq!(ledger.pause(JOB, FIRST), Some(pause(2, false)));
        let read = Ledger::decode(&ledger.encode()).unwrap();
        assert_eq!(read.pause(JOB, FIRST), Some(pause(2, false)));
        ledger.on_terminate(at(1), 1, JOB, FIRST);
        assert_eq!(ledger.pause(JOB, FIRST), None);
        assert_eq!(ledger.on_pause(JOB, pause(3, true)), PauseVerdict::Stale);
        let next = Pause { attempt: SECOND, sequence: 1, stops: true };
        assert_eq!(ledger.on_pause(JOB, next), PauseVerdict::Obey, "before it comes");
        assert_eq!(ledger.pause(JOB, FIRST), None);
        ledger.on_ended(at(2), JOB, FIRST);
        assert_eq!(ledger.pause(JOB, SECOND), Some(next));
    }

    #[test]
    fn start_stamps_grow_although_the_clock_goes_back() {
        let mut ledger = Ledger::default();
        let first = ledger.next_start_stamp(at(1_000));
        let second = ledger.next_start_stamp(at(10));
        assert_eq!((first, second), (at(1_000), at(1_001)));
    }

    #[test]
    fn the_earliest_ended_attempt_is_evicted() {
        let mut ledger = Ledger::default();
        for number in 0..=ENDED_MAX {
            let job = JobId(u32::try_from(number).unwrap() + 1);
            ledger.on_terminate(at(number as i64), 1, job, FIRST);
        }
        assert_eq!(ledger.phase(JobId(1), FIRST), None);
        assert_eq!(ledger.phase(JobId(2), FIRST), Some(Phase::Ended));
    }
}
