//! The step oracle: every committed command must change each job as `tla/Step/Step.tla` allows.
//!
//! It sits between the log and each controller's state machine, and checks a command once, when the
//! first member applies it. The prior state is that after the previous command, on whichever member
//! applied it, so state lost in a snapshot or restart is detected too. It also checks that all
//! members apply the same entry at each index of an epoch.
//!
//! Each cluster of a world has its own log, and members are numbered through all clusters.

use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, PoisonError, RwLock};

use flurm_base::{BoxError, JobId, Time};
use flurm_host::Replica;
use flurm_model::{ClusterAct, Command, Operation};
use flurm_raft::witness::{self, Carried, Visible};
use flurm_raft::{Config, Consensus, Handshake, OrderedLog, StartError, StateMachine};
use flurm_rt::Env;
use flurm_tla::{
    AttemptNumbers, LogEvent, RaftEvent, ScanScope, Step, StepChecker, StepSpec, Steps,
};

use crate::cluster;
use crate::leaders::WatchedLog;
use crate::preconditions::raft::{self, ELECTION_BITS};
use crate::replicas::{self, Stop};
use crate::world::crash_point::Point;
use crate::world::history::Content;
use crate::world::history::Violation;
use crate::world::{self, MachineId};

/// Failure kind of a refused step.
pub const NAME: &str = "step_is_allowed";

/// File name prefix of `flurm_raft` log segments.
const LOG_FILES: &str = "log-";

static SPEC: OnceLock<StepSpec> = OnceLock::new();

thread_local! {
    static CHECKER: RefCell<Option<StepChecker<'static>>> = const { RefCell::new(None) };
    static WATCH: RefCell<Option<Watch>> = const { RefCell::new(None) };
}

/// The oracle's state for one run.
#[derive(Default)]
struct Watch {
    /// By site.
    logs: BTreeMap<usize, Log>,
    refused: Option<Violation>,
    /// All steps, if they are recorded.
    kept: Option<Kept>,
}

/// The oracle's state for one cluster.
#[derive(Default)]
struct Log {
    steps: Steps,
    /// `steps` before each entry, once panics have been planted.
    before: BTreeMap<u64, Steps>,
    /// The member that first applied the last command, unless its state has been reset since.
    first: Option<u64>,
    /// The latest epoch in which a command was applied; 0 until a recovery.
    epoch: u64,
    /// Term and length of every entry that was applied, by epoch and index.
    applied: BTreeMap<(u64, u64), (u64, usize)>,
}

impl Log {
    /// Takes back the steps of the entries that `command` discards, if another build has applied them.
    fn follow_discards(&mut self, index: u64, command: &Command) {
        if let Some(range) = command.discards(index) {
            self.first = None;
            if let Some(before) = self.before.remove(&range.start) {
                self.steps = before;
            }
            self.before.clear();
        } else if cluster::current().is_some_and(|cluster| cluster.has_had_planted_panics()) {
            self.before.insert(index, self.steps.clone());
        }
    }
}

/// The steps of a run.
#[derive(Debug, Default)]
pub(crate) struct Kept {
    /// Each step with the number of effects that preceded it.
    pub(crate) steps: Vec<(usize, JobId, Step)>,
    /// The attempts of all jobs, by number.
    pub(crate) attempts: AttemptNumbers,
    /// Log events.
    pub(crate) log: Vec<LogEvent>,
    /// Vote and storage events of the members.
    pub(crate) raft: Vec<RaftEvent>,
    /// Distinct snapshots taken or restored; the index identifies each.
    states: Vec<Content>,
}

impl Kept {
    /// Interns a snapshot and returns its index.
    fn state(&mut self, bytes: &[u8]) -> u64 {
        let state = Content::of(bytes);
        let known = self.states.iter().position(|other| *other == state);
        let place = known.unwrap_or_else(|| {
            self.states.push(state);
            self.states.len() - 1
        });
        place as u64
    }

    fn shown(&mut self, member: u64, what: Visible) {
        match &what {
            Visible::Applied(at, Carried::Blank) => {
                self.log.push(LogEvent::Began { member, index: at.index, term: at.term });
            }
            // A membership change takes a log index like a command, except the initial one.
            Visible::Applied(at, Carried::Members(_)) if at.index > 0 => {
                self.log.push(LogEvent::Applied { member, index: at.index, term: at.term });
            }
            Visible::Voted(vote) if vote.elected && vote.candidate == member => {
                self.log.push(LogEvent::Leads { member, term: vote.term });
            }
            _ => {}
        }
        let durable = what != Visible::Written || is_durable(member);
        self.raft.push(RaftEvent { member, what, durable });
    }
}

/// The oracle's result for one run.
#[derive(Debug, Default)]
pub(crate) struct Watched {
    /// The first step that was refused.
    pub(crate) refused: Option<Violation>,
    /// All steps, if they were recorded.
    pub(crate) kept: Option<Kept>,
}

/// Starts checking this thread's run. With `keep`, also records the steps.
pub(crate) fn begin(keep: bool) {
    CHECKER.with_borrow_mut(|judge| {
        judge.get_or_insert_with(|| {
            let spec = SPEC.get_or_init(|| StepSpec::read().expect("Step.tla can be evaluated"));
            spec.judge().expect("Step.tla has the constants that it is given")
        });
    });
    let kept = keep.then(Kept::default);
    WATCH.set(Some(Watch { kept, ..Watch::default() }));
    let mut groups: BTreeMap<u64, raft::Group> = BTreeMap::new();
    witness::watch(move |member, what| {
        if let Some(place) = world::current() {
            let group = groups.entry(u64::from(place.machine.0) + 1 - member).or_default();
            world::with(|w| group.check(w, place.machine, member, &what));
        }
        with_kept(|kept| kept.shown(member, what));
    });
}

/// Stops checking and returns the result.
pub(crate) fn end() -> Watched {
    witness::unwatch();
    let seen = |watch: Watch| Watched { refused: watch.refused, kept: watch.kept };
    WATCH.take().map(seen).unwrap_or_default()
}

/// Records a log event and returns its index, if recording is on.
pub(crate) fn seen(what: LogEvent) -> Option<usize> {
    with_kept(|kept| {
        kept.log.push(what);
        kept.log.len() - 1
    })
}

/// Forces a comparison of all jobs after a member's state is reset, to detect lost state.
fn on_state_reset(member: u64) {
    WATCH.with_borrow_mut(|watch| {
        for log in watch.iter_mut().flat_map(|watch| watch.logs.values_mut()) {
            log.first.take_if(|first| *first == member);
        }
    });
}

/// Notes that a member has not applied an entry, because of a panic. The specifications of histories
/// have no such action, so the run then records none.
fn on_stall(member: u64) {
    crate::commits::abandon();
    on_state_reset(member);
    WATCH.with_borrow_mut(|watch| watch.as_mut().map(|watch| watch.kept.take()));
    reach(Point::Commit, member);
}

/// Records that a member took or restored a snapshot.
fn noted_state(member: u64, bytes: &[u8], restored: bool) {
    reach(Point::Snapshot, member);
    world::evidence::fingerprint(bytes);
    with_kept(|kept| {
        let state = kept.state(bytes);
        kept.log.push(match restored {
            true => LogEvent::Restored { member, state },
            false => LogEvent::Kept { member, state },
        });
    });
}

/// Reports that a member is at a crash point. Members are the first machines, in order.
fn reach(point: Point, member: u64) {
    let machine = MachineId(u32::try_from(member - 1).expect("members are few"));
    world::with(|w| w.reach(point, machine));
}

fn with_kept<T>(note: impl FnOnce(&mut Kept) -> T) -> Option<T> {
    WATCH.with_borrow_mut(|watch| watch.as_mut().and_then(|watch| watch.kept.as_mut()).map(note))
}

/// Whether a member's log is durable. Members are the first machines, in order.
fn is_durable(member: u64) -> bool {
    let place = usize::try_from(member.saturating_sub(1)).unwrap_or(usize::MAX);
    world::with(|w| w.machines.get(place).is_some_and(|machine| machine.disk.is_durable(LOG_FILES)))
}

/// Wraps a consensus implementation to observe the commands it commits.
#[derive(Clone, Copy, Debug)]
pub struct Tap<C>(pub C);

impl<E: Env, C: Consensus<E>> Consensus<E> for Tap<C> {
    async fn start<S: StateMachine, H: Handshake>(
        &self,
        env: E,
        config: Config,
        machine: Arc<RwLock<S>>,
        handshake: H,
    ) -> Result<Arc<dyn OrderedLog<E>>, StartError> {
        let any: &(dyn Any + Send + Sync) = &machine;
        let (site, id) = (cluster::current_site(), config.id);
        let each = cluster::current().map_or(0, |cluster| cluster.controllers_of(site).len());
        let member = (site * each) as u64 + id;
        match any.downcast_ref::<Arc<RwLock<Replica>>>() {
            Some(replica) => {
                seen(LogEvent::Started { member });
                on_state_reset(member);
                let tapped = Tapped { site, member, replica: Arc::clone(replica) };
                let tapped = Arc::new(RwLock::new(tapped));
                let log = self.0.start(env, config, tapped, handshake).await?;
                Ok(Arc::new(WatchedLog::new(member, id, log)))
            }
            None => {
                seen(LogEvent::Started { member });
                let noted = Arc::new(RwLock::new(Noted { member, machine }));
                let log = self.0.start(env, config, noted, handshake).await?;
                Ok(Arc::new(WatchedLog::new(member, id, log)))
            }
        }
    }
}

/// Wraps a state machine other than [`Replica`]; records commands without checking them.
struct Noted<S> {
    member: u64,
    machine: Arc<RwLock<S>>,
}

impl<S: StateMachine> StateMachine for Noted<S> {
    fn apply(&mut self, index: u64, term: u64, command: &[u8]) -> Vec<u8> {
        seen(LogEvent::Applied { member: self.member, index, term });
        self.machine.write().unwrap_or_else(PoisonError::into_inner).apply(index, term, command)
    }

    fn failure(&self) -> Option<String> {
        self.machine.read().unwrap_or_else(PoisonError::into_inner).failure()
    }

    fn snapshot(&self) -> Vec<u8> {
        let bytes = self.machine.read().unwrap_or_else(PoisonError::into_inner).snapshot();
        noted_state(self.member, &bytes, false);
        bytes
    }

    fn restore(&mut self, bytes: &[u8]) -> Result<(), BoxError> {
        noted_state(self.member, bytes, true);
        self.machine.write().unwrap_or_else(PoisonError::into_inner).restore(bytes)
    }
}

/// Wraps a controller's replica and checks each applied command.
struct Tapped {
    site: usize,
    member: u64,
    replica: Arc<RwLock<Replica>>,
}

impl StateMachine for Tapped {
    fn apply(&mut self, index: u64, term: u64, command: &[u8]) -> Vec<u8> {
        let mut replica = self.replica.write().unwrap_or_else(PoisonError::into_inner);
        let epoch = term >> ELECTION_BITS;
        WATCH.with_borrow_mut(|watch| {
            if let Some(watch) = watch {
                watch.enter_epoch(self.site, epoch, &replica);
            }
        });
        if let Some(extra) = replicas::take_corruption(self.member, &replica) {
            replica.apply(index, term, &extra);
        }
        let answer = replica.apply(index, term, command);
        if let Some(text) = replica.failure() {
            assert!(Stop::of(&text) == Some(Stop::TooOld), "member {}: {text}", self.member);
            return answer;
        }
        if replica.stall().is_some() {
            on_stall(self.member);
            return answer;
        }
        seen(LogEvent::Applied { member: self.member, index, term });
        WATCH.with_borrow_mut(|watch| {
            if let Some(watch) = watch {
                watch.applied((self.site, self.member), (index, term), command, &replica);
            }
        });
        replicas::compare(self.site, self.member, (epoch, index), &replica);
        answer
    }

    fn failure(&self) -> Option<String> {
        self.replica.read().unwrap_or_else(PoisonError::into_inner).failure()
    }

    fn snapshot(&self) -> Vec<u8> {
        let replica = self.replica.read().unwrap_or_else(PoisonError::into_inner);
        let bytes = replica.snapshot();
        replicas::check_snapshot(&replica, &bytes);
        noted_state(self.member, &bytes, false);
        bytes
    }

    fn restore(&mut self, bytes: &[u8]) -> Result<(), BoxError> {
        noted_state(self.member, bytes, true);
        on_state_reset(self.member);
        replicas::note_restore(self.site, self.member);
        self.replica.write().unwrap_or_else(PoisonError::into_inner).restore(bytes)
    }

    fn can_snapshot(&self) -> bool {
        self.replica.read().unwrap_or_else(PoisonError::into_inner).can_snapshot()
    }

    fn restored_at(&mut self, index: u64) {
        self.replica.write().unwrap_or_else(PoisonError::into_inner).restored_at(index);
    }
}

impl Watch {
    /// Continues from a recovered state if `epoch` is a later one. The specifications of histories
    /// have no action that loses committed entries, so the run then records none.
    fn enter_epoch(&mut self, site: usize, epoch: u64, replica: &Replica) {
        let log = self.logs.entry(site).or_default();
        if epoch <= log.epoch {
            return;
        }
        crate::commits::abandon();
        let nothing = Operation::OfCluster { act: ClusterAct::Checkpoint }.at(Time::EPOCH);
        log.steps.after(&nothing, replica.cluster(), ScanScope::All);
        (log.epoch, log.first, self.kept) = (epoch, None, None);
    }

    fn applied(&mut self, by: (usize, u64), at: (u64, u64), bytes: &[u8], replica: &Replica) {
        let ((site, member), (index, term)) = (by, at);
        let log = self.logs.entry(site).or_default();
        let (position, entry) = ((term >> ELECTION_BITS, index), (term, bytes.len()));
        if let Some(&earlier) = log.applied.get(&position) {
            if earlier != entry {
                let text = "StateMachineSafety: conflicting entries applied at one index";
                self.refuse(format!("{text}: {index}, of term {}, then {term}", earlier.0));
            }
            return;
        }
        let newest = log.applied.last_key_value().is_none_or(|(last, _)| *last < position);
        log.applied.insert(position, entry);
        if !newest {
            return;
        }
        reach(Point::Commit, member);
        // An undecodable command has already stopped the replica.
        let Ok(command) = Command::decode(bytes) else { return };
        replicas::note(site, position, &command);
        log.follow_discards(index, &command);
        world::evidence::fingerprint(bytes);
        crate::commits::check_preconditions(site, &command);
        crate::commits::record(&command, replica.cluster());
        let look = match log.first.replace(member) == Some(member) {
            true => ScanScope::Touched,
            false => ScanScope::All,
        };
        for (job, step) in log.steps.after(&command, replica.cluster(), look) {
            let verdict = CHECKER.with_borrow_mut(|judge| match judge {
                Some(judge) => judge.judge(&step),
                None => Ok(()),
            });
            if let Err(text) = verdict {
                self.refuse(format!("entry {index}, job {job}: {text}"));
            }
            if let Some(kept) = &mut self.kept {
                if let Some(job) = replica.cluster().job(job) {
                    kept.attempts.learn(job);
                }
                let effects = world::with(|w| w.history.effects().len());
                kept.steps.push((effects, job, step));
            }
        }
    }

    fn refuse(&mut self, text: String) {
        if self.refused.is_none() {
            let at = world::with(|w| w.now());
            self.refused = Some(Violation { oracle: NAME, at, text });
        }
    }
}
