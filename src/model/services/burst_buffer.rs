//! Burst buffers (`burst_buffer/lua`): site functions stage a job's data in before it starts and
//! out after it ends.
//!
//! Each job's stage is replicated. The leader runs a stage's functions and commits the result; a
//! new leader reruns the stage from its beginning.

use flurm_base::{JobId, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::{Events, Outcome};
use crate::job::lifecycle::hold_for;
use crate::{Cluster, Event, Hold, Job, JobBase, JobFlags, JobSpec, Launch, Order, Reason, Reply};

/// Maximum stages that run concurrently.
const STAGES_MAX: usize = 64;

/// The stage of a job's burst buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum BurstStage {
    /// Not yet allocated.
    Waits,
    /// Setup and stage-in.
    In,
    /// Staged in: the job may start.
    Staged,
    /// Pre-run: nodes are allocated but the script has not started.
    Before,
    /// The job runs.
    Running,
    /// Stage-out.
    Out,
    /// Teardown is in progress.
    Teardown,
    /// Torn down.
    Over,
}

/// A job's burst buffer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Burst {
    /// The current stage.
    pub stage: BurstStage,
    /// Stage sequence number, to detect stale results.
    pub turn: u32,
    /// When the current stage began.
    pub since: Time,
    /// The pool; meaningless if `size` is 0.
    pub pool: String,
    /// Size in the pool's units.
    pub size: u64,
    /// Variables added to the job's environment.
    pub environment: Vec<String>,
    /// Stage-in or stage-out failed; the data is kept for inspection.
    pub failed: bool,
    /// Stage-out is skipped (`scancel --hurry`).
    pub hurried: bool,
}

/// A pool of burst buffer storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BurstPool {
    /// Its name.
    pub name: String,
    /// Total capacity.
    pub total: u64,
    /// Sizes are multiples of this.
    pub granularity: u64,
}

/// A burst buffer stage transition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BurstAct {
    /// Start stage-in: the job is eligible and its pool has space.
    Begin,
    /// The functions of a stage have ended.
    Done {
        /// Sequence number of the stage.
        turn: u32,
        /// The error message, if the stage failed.
        error: Option<String>,
        /// Variables to add to the job's environment.
        environment: Vec<String>,
    },
}

impl Burst {
    /// Parses `capacity=` and `pool=` from a job's directives.
    pub(crate) fn asked(text: &str, pools: &[BurstPool], at: Time) -> Self {
        let word = |key: &str| {
            let found = text.split_whitespace().find_map(|word| word.strip_prefix(key));
            found.unwrap_or_default().to_owned()
        };
        let size = size_of(&word("capacity="));
        let first = pools.first().map(|pool| pool.name.clone()).unwrap_or_default();
        let pool = Some(word("pool=")).filter(|name| !name.is_empty()).unwrap_or(first);
        let grain =
            pools.iter().find(|one| one.name == pool).map_or(1, |one| one.granularity.max(1));
        let size = size.div_ceil(grain).saturating_mul(grain);
        let stage = BurstStage::Waits;
        let (environment, failed, hurried) = (Vec::new(), false, false);
        Self { stage, turn: 0, since: at, pool, size, environment, failed, hurried }
    }

    pub(crate) fn enter(&mut self, at: Time, stage: BurstStage) {
        self.stage = stage;
        self.since = at;
        self.turn = self.turn.wrapping_add(1);
        self.failed = false;
    }

    /// Whether it occupies space in its pool.
    pub fn is_held(&self) -> bool {
        !matches!(self.stage, BurstStage::Waits | BurstStage::Over)
    }
}

/// Parses `100`, `100K`, `100GB` or `100GiB`. Two-letter units are powers of 1000, others of 1024.
fn size_of(text: &str) -> u64 {
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let unit = unit.to_ascii_uppercase();
    let base: u64 = if unit.len() == 2 { 1_000 } else { 1_024 };
    let power = ["K", "M", "G", "T", "P"].iter().position(|letter| unit.starts_with(letter));
    let factor = power.map_or(1, |power| base.saturating_pow(power as u32 + 1));
    number.parse::<u64>().unwrap_or(0).saturating_mul(factor)
}

impl Cluster {
    /// The burst buffer that a new job asks for.
    pub(crate) fn burst_for(&self, at: Time, spec: &JobSpec) -> Option<Burst> {
        let text = spec.requests.burst_buffer.as_deref()?;
        let pools = self.settings.burst.as_ref().map_or(&[][..], |rules| &rules.pools);
        Some(Burst::asked(text, pools, at))
    }

    /// The allocated space of a pool.
    pub fn burst_used(&self, pool: &str) -> u64 {
        let bursts = self.index.bursting.iter().filter_map(|id| self.jobs[id].burst.as_ref());
        let taken = bursts.filter(|burst| burst.is_held() && burst.pool == pool);
        taken.fold(0, |sum, burst| sum.saturating_add(burst.size))
    }

    /// Jobs whose burst buffer is not yet torn down.
    pub fn bursting(&self) -> impl Iterator<Item = &Job> {
        self.index.bursting.iter().map(|id| &self.jobs[id])
    }

    fn burst_fits(&self, burst: &Burst) -> bool {
        let pools = self.settings.burst.as_ref().map_or(&[][..], |rules| &rules.pools);
        let pool = pools.iter().find(|pool| pool.name == burst.pool);
        let total = pool.map_or(0, |pool| pool.total);
        burst.size == 0 || self.burst_used(&burst.pool).saturating_add(burst.size) <= total
    }

    /// The pending reason that a job's burst buffer causes, if any.
    pub fn burst_reason(&self, job: &Job) -> Option<Reason> {
        let burst = job.burst.as_ref()?;
        match burst.stage {
            BurstStage::Staged => None,
            BurstStage::Waits if !self.burst_fits(burst) => Some(Reason::BurstBufferResources),
            _ => Some(Reason::BurstBufferStageIn),
        }
    }

    /// Jobs ready for stage-in, for [`BurstAct::Begin`].
    pub fn bursts_to_begin(&self, now: Time) -> Vec<JobId> {
        let ready = |job: &&Job| self.may_stage(job, now);
        self.bursting().filter(ready).map(|job| job.id).collect()
    }

    fn may_stage(&self, job: &Job, now: Time) -> bool {
        let Some(burst) = job.burst.as_ref() else { return false };
        let begins = job.spec.begin.is_none_or(|begin| begin <= now);
        let free = job.hold == Hold::None && job.dependency_reason(now).is_none();
        let begins = begins && free && job.is_startable();
        match burst.stage {
            BurstStage::Waits => begins && self.burst_fits(burst),
            // Releasing the hold after a failed stage-in starts a retry.
            BurstStage::In => begins && burst.failed,
            _ => false,
        }
    }

    pub(crate) fn act_on_burst(
        &mut self,
        at: Time,
        id: JobId,
        act: &BurstAct,
        events: &mut Events,
    ) -> Outcome {
        let job = self.find_job(id)?;
        match act {
            BurstAct::Begin if self.may_stage(job, at) => {
                let again = job.burst.as_ref().is_some_and(|burst| burst.failed);
                let stage = if again { BurstStage::Teardown } else { BurstStage::In };
                self.enter_stage(at, id, stage, events);
            }
            BurstAct::Begin => return Ok(Reply::Stale),
            BurstAct::Done { turn, error, environment } => {
                let Some(burst) = job.burst.as_ref().filter(|burst| burst.turn == *turn) else {
                    return Ok(Reply::Stale);
                };
                let stage = burst.stage;
                if error.is_some() {
                    self.note_burst_failure(at);
                }
                self.end_stage(at, id, stage, error.as_deref(), environment, events);
            }
        }
        Ok(Reply::Done)
    }

    fn enter_stage(&mut self, at: Time, id: JobId, stage: BurstStage, events: &mut Events) {
        self.change_job(at, id, |job, _| {
            job.flags.set(JobFlags::STAGE_OUT, stage == BurstStage::Out);
            if let Some(burst) = &mut job.burst {
                burst.enter(at, stage);
            }
        });
        events.push(Event::JobChanged(id));
    }

    fn end_stage(
        &mut self,
        at: Time,
        id: JobId,
        stage: BurstStage,
        error: Option<&str>,
        environment: &[String],
        events: &mut Events,
    ) {
        let waits = self.jobs[&id].base == JobBase::Pending;
        let tears_down = self.settings.burst.as_ref().is_some_and(|it| it.tears_down_failures);
        let keeps = error.is_some() && !tears_down;
        let keeps = keeps && matches!(stage, BurstStage::In | BurstStage::Out);
        let next = match (stage, error) {
            (BurstStage::In, None) => BurstStage::Staged,
            (BurstStage::Before, None) => BurstStage::Running,
            (kept, Some(_)) if keeps => kept,
            (BurstStage::In | BurstStage::Before | BurstStage::Out, _) => BurstStage::Teardown,
            (BurstStage::Teardown, _) if waits => BurstStage::Waits,
            (BurstStage::Teardown, _) => BurstStage::Over,
            (kept, _) => kept,
        };
        if stage == BurstStage::Before && error.is_some() {
            self.requeue_attempt(at, id, Reason::BurstBufferOperation, events);
        }
        self.enter_stage(at, id, next, events);
        self.change_job(at, id, |job, _| {
            if next == BurstStage::Running
                && let Launch::Needed { .. } = job.launch
            {
                job.launch = Launch::Needed { since: at };
            }
            if let Some(burst) = job.burst.as_mut().filter(|_| next == BurstStage::Running) {
                burst.environment = environment.to_vec();
            }
            job.burst.iter_mut().for_each(|burst| burst.failed = keeps);
            let Some(text) = error.filter(|_| stage != BurstStage::Teardown) else { return };
            if job.base == JobBase::Pending {
                hold_for(job, Reason::BurstBufferOperation, text);
            } else {
                job.reason = Reason::BurstBufferOperation;
                job.reason_text = text.to_owned();
            }
        });
        if next == BurstStage::Over {
            self.queue_mail(at, id, crate::mail_types::STAGE_OUT);
            events.push(Event::BurstOver(id));
        }
    }

    /// Starts stage-out if `out` is set and the job ran; otherwise releases the buffer.
    pub(crate) fn end_burst(&mut self, at: Time, id: JobId, out: bool, events: &mut Events) {
        let Some(burst) = &self.jobs[&id].burst else { return };
        let next = match burst.stage {
            BurstStage::Over | BurstStage::Out | BurstStage::Teardown => return,
            BurstStage::Waits if out => BurstStage::Over,
            BurstStage::Waits => return,
            BurstStage::Running if out && !burst.hurried => BurstStage::Out,
            _ => BurstStage::Teardown,
        };
        self.enter_stage(at, id, next, events);
    }

    /// Skips stage-out (`scancel --hurry`). Returns whether it was in progress, in which case
    /// nothing else is left to cancel.
    pub(crate) fn hurry_burst(&mut self, at: Time, id: JobId, events: &mut Events) -> bool {
        let Some(burst) = &self.jobs[&id].burst else { return false };
        if burst.stage == BurstStage::Out {
            self.enter_stage(at, id, BurstStage::Teardown, events);
            return true;
        }
        self.change_job(at, id, |job, _| {
            job.burst.iter_mut().for_each(|burst| burst.hurried = true);
        });
        false
    }

    /// Orders for the stages in progress.
    pub(crate) fn burst_orders(&self) -> impl Iterator<Item = Order> {
        let works = |job: &Job| {
            let burst = job.burst.as_ref()?;
            let works = matches!(
                burst.stage,
                BurstStage::In | BurstStage::Before | BurstStage::Out | BurstStage::Teardown
            );
            (works && !burst.failed).then_some(Order::Burst { job: job.id, turn: burst.turn })
        };
        self.bursting().filter_map(works).take(STAGES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{ALICE, Kit, config, spec};
    use crate::{BurstRules, Command};

    fn kit() -> Kit {
        let mut kit = Kit::new(1);
        let mut config = config(1);
        let pool = BurstPool { name: "fast".into(), total: 10, granularity: 2 };
        let rules = BurstRules { directive: "BB".into(), pools: vec![pool], ..<_>::default() };
        config.settings.burst = Some(rules);
        kit.configure(config);
        kit
    }

    fn submits(kit: &mut Kit, size: u64) -> JobId {
        let mut spec = spec();
        spec.requests.burst_buffer = Some(format!("#BB capacity={size} pool=fast"));
        kit.try_submit(JobSpec { ..spec }).unwrap()
    }

    fn acts(kit: &mut Kit, job: JobId, act: BurstAct) -> Reply {
        let at = kit.now;
        kit.apply(&Command::OfBurst { at, job, act: Box::new(act) }).reply
    }

    fn done(kit: &mut Kit, job: JobId, error: Option<&str>) -> Reply {
        let turn = kit.job(job).burst.as_ref().unwrap().turn;
        let error = error.map(str::to_owned);
        acts(kit, job, BurstAct::Done { turn, error, environment: vec!["A=1".into()] })
    }

    fn stage(kit: &Kit, job: JobId) -> BurstStage {
        kit.job(job).burst.as_ref().unwrap().stage
    }

    #[test]
    fn stage_in_precedes_the_job_and_stage_out_follows() {
        let mut kit = kit();
        let (first, second) = (submits(&mut kit, 5), submits(&mut kit, 5));
        assert_eq!(kit.cluster.bursts_to_begin(kit.now), [first, second]);
        assert_eq!(acts(&mut kit, first, BurstAct::Begin), Reply::Done);
        assert_eq!(kit.cluster.bursts_to_begin(kit.now), Vec::new(), "twice six are too many");
        let waits = |kit: &Kit, id| kit.cluster.burst_reason(kit.job(id));
        assert_eq!(waits(&kit, second), Some(Reason::BurstBufferResources));
        assert_eq!(waits(&kit, first), Some(Reason::BurstBufferStageIn));
        assert_eq!(kit.orders(), ["burst 1"]);
        assert_eq!(done(&mut kit, first, None), Reply::Done);
        assert_eq!(waits(&kit, first), None);
        kit.starts(first, &["n1"]);
        assert_eq!(kit.orders(), ["burst 1"], "the script waits for its nodes");
        done(&mut kit, first, None);
        assert_eq!(kit.orders(), ["launch 1 n1"]);
        assert_eq!(kit.job(first).burst.as_ref().unwrap().environment, ["A=1"]);
        kit.launches(first, "n1");
        kit.ends(first, "n1", 0);
        kit.epilog(first, "n1");
        assert_eq!(stage(&kit, first), BurstStage::Out);
        assert!(kit.job(first).flags.has(JobFlags::STAGE_OUT));
        assert_eq!(kit.cluster.purge_next(), None);
        done(&mut kit, first, None);
        done(&mut kit, first, None);
        assert_eq!(stage(&kit, first), BurstStage::Over);
        assert!(kit.cluster.purge_next().is_some());
        assert_eq!(kit.cluster.bursts_to_begin(kit.now), [second]);
    }

    #[test]
    fn failure_holds_the_job_and_cancel_tears_down() {
        let mut kit = kit();
        let job = submits(&mut kit, 2);
        acts(&mut kit, job, BurstAct::Begin);
        let late = BurstAct::Done { turn: 0, error: None, environment: Vec::new() };
        assert_eq!(acts(&mut kit, job, late), Reply::Stale);
        done(&mut kit, job, Some("no disk"));
        assert_eq!(kit.job(job).reason_text, "no disk");
        assert_eq!((stage(&kit, job), kit.job(job).hold), (BurstStage::In, Hold::Admin));
        assert_eq!(kit.orders(), Vec::<String>::new(), "what is there is kept");
        assert_eq!(kit.cluster.bursts_to_begin(kit.now), Vec::new());
        kit.releases(job, crate::test_support::ROOT);
        acts(&mut kit, job, BurstAct::Begin);
        assert_eq!(stage(&kit, job), BurstStage::Teardown);
        done(&mut kit, job, None);
        assert_eq!(stage(&kit, job), BurstStage::Waits);
        kit.cancels(job, ALICE);
        let other = submits(&mut kit, 2);
        acts(&mut kit, other, BurstAct::Begin);
        kit.cancels(other, ALICE);
        assert_eq!(stage(&kit, other), BurstStage::Teardown);
        let hurried = submits(&mut kit, 2);
        acts(&mut kit, hurried, BurstAct::Begin);
        done(&mut kit, hurried, None);
        kit.starts(hurried, &["n1"]);
        done(&mut kit, hurried, None);
        kit.launches(hurried, "n1");
        kit.ends(hurried, "n1", 0);
        kit.epilog(hurried, "n1");
        done(&mut kit, hurried, Some("the disk is full"));
        assert_eq!(stage(&kit, hurried), BurstStage::Out, "data that went nowhere are kept");
        let (at, job, by, signal) = (kit.now, hurried, ALICE, crate::signals::SIGKILL);
        let hurry = Command::Kill { at, job, by, signal, flags: crate::job::control::KILL_HURRY };
        assert_eq!(kit.apply(&hurry).reply, Reply::Done);
        assert_eq!(stage(&kit, hurried), BurstStage::Teardown);
        assert_eq!(size_of("3GB"), 3_000_000_000);
        assert_eq!((size_of("2k"), size_of("7"), size_of("x")), (2_048, 7, 0));
    }
}
