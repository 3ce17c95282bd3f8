//! Drives the model through the actions of `Upgrade.tla`: one `Cluster` per replica, a log of
//! encoded commands, and encoded snapshots.
//!
//! An old binary is this one, except that it refuses later formats. The survey and the vote on
//! digests are part of the environment. The upgrade is from the first cluster version to the newest.

use std::rc::Rc;

use flurm_model::{
    Cluster, ClusterAct, Command, FORMAT_VERSION as NEW, NodeFlags, Operation, SiteFactorAct,
};
use tla_eval::{State, Value};

use crate::site::{NOW, Site};
use crate::walk::World;

/// The version without a configuration history and a site factor script, which stand for any later
/// rule and command.
const OLD: u8 = 17;
const REPLICAS: usize = 3;
const NODE: &str = "n1";

/// The constants of the specification.
#[derive(Clone, Debug, serde::Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(crate) struct Bounds {
    upgrading: bool,
    rolling_back: Vec<usize>,
    snapshotting: Vec<usize>,
    max_commands: usize,
    checkpoints: bool,
    max_faults: usize,
    bugs: Vec<String>,
}

/// The format in the header of an entry or snapshot.
fn format_of(bytes: &[u8]) -> u8 {
    bytes[1]
}

#[derive(Clone, PartialEq)]
struct Machine {
    applied: usize,
    cluster: Rc<Cluster>,
}

impl Machine {
    fn after(&self, command: &Command) -> Self {
        let mut next = self.clone();
        Rc::make_mut(&mut next.cluster).apply(command);
        next
    }

    /// The fault is a command that is not in the log and marks the node as unresponsive.
    fn corrupted(&self) -> Self {
        self.after(&Operation::NodeNotResponding { node: NODE.into() }.at(NOW))
    }

    fn is_corrupt(&self) -> bool {
        self.cluster.node(NODE).is_some_and(|node| node.flags.has(NodeFlags::NO_RESPOND))
    }

    /// `None` if the snapshot cannot be restored, which makes the graphs differ.
    fn snapshot(&self) -> Option<Rc<Snapshot>> {
        let bytes = self.cluster.snapshot();
        let cluster = Rc::new(Cluster::restore(&bytes).ok()?);
        Some(Rc::new(Snapshot { bytes, restored: Self { applied: self.applied, cluster } }))
    }

    fn view(&self) -> Value {
        let history = self.cluster.config_history().iter();
        let history = history.map(|record| int(record.config.settings.files.digest));
        record([
            ("applied", int(self.applied)),
            ("version", version(self.cluster.version())),
            ("config", int(self.cluster.settings().files.digest)),
            ("history", Value::Seq(history.collect())),
            ("script", Value::Bool(self.cluster.site_factor_script().is_some())),
            ("corrupt", Value::Bool(self.is_corrupt())),
        ])
    }
}

struct Snapshot {
    bytes: Vec<u8>,
    restored: Machine,
}

#[derive(Clone)]
struct Entry {
    kind: &'static str,
    bytes: Rc<[u8]>,
}

#[derive(Clone, Copy, PartialEq)]
enum Status {
    Running,
    TooOld,
    Diverged,
}

#[derive(Clone)]
struct Replica {
    binary: u8,
    status: Status,
    machine: Machine,
    snapshot: Rc<Snapshot>,
    /// The encoded state stands for its hash.
    digest: Option<Rc<Snapshot>>,
    has_answered: bool,
    is_faulty: bool,
}

impl Replica {
    fn runs(&self) -> bool {
        self.status == Status::Running
    }

    fn digest(&self) -> Option<&[u8]> {
        self.digest.as_ref().map(|digest| &digest.bytes[..])
    }

    fn stopped(&self, status: Status) -> Self {
        Self { status, ..self.clone() }
    }

    fn applying(&self, entry: &Entry) -> Option<Self> {
        if self.binary < format_of(&entry.bytes) {
            return Some(self.stopped(Status::TooOld));
        }
        let mut machine = self.machine.after(&Command::decode(&entry.bytes).ok()?);
        machine.applied += 1;
        Some(Self { machine, ..self.clone() })
    }

    fn restoring(&self, snapshot: Rc<Snapshot>) -> Self {
        if self.binary < format_of(&snapshot.bytes) {
            return self.stopped(Status::TooOld);
        }
        let machine = snapshot.restored.clone();
        Self { status: Status::Running, machine, snapshot, ..self.clone() }
    }
}

/// Implementation state for `Upgrade.tla`.
#[derive(Clone)]
pub(crate) struct Upgrade {
    bounds: Rc<Bounds>,
    first: Machine,
    log: Vec<Entry>,
    replicas: Vec<Replica>,
    checkpoint: usize,
}

type Steps = Vec<(&'static str, Upgrade)>;

impl Upgrade {
    /// Builds the initial state.
    ///
    /// # Errors
    /// The configuration is rejected.
    pub(crate) fn new(bounds: Bounds) -> Result<Self, String> {
        if !bounds.bugs.is_empty() {
            return Err("a configuration with `walk` must have an empty `Bugs` set".into());
        }
        let cluster = Rc::new(Site::at(OLD, &[NODE.to_owned()], 1, |_| {})?.cluster);
        let first = Machine { applied: 0, cluster };
        let replica = Replica {
            binary: if bounds.upgrading { OLD } else { NEW },
            status: Status::Running,
            machine: first.clone(),
            snapshot: first.snapshot().ok_or("the first snapshot cannot be restored")?,
            digest: None,
            has_answered: false,
            is_faulty: false,
        };
        let replicas = vec![replica; REPLICAS];
        Ok(Self { bounds: Rc::new(bounds), first, log: Vec::new(), replicas, checkpoint: 0 })
    }

    fn is_proposed(&self) -> bool {
        self.log.iter().any(|entry| entry.kind == "finalize")
    }

    /// `None` if the leader refuses the command.
    fn proposing(&self, leader: &Replica, kind: &'static str, command: &Command) -> Option<Self> {
        let bytes = command.encode_for(&leader.machine.cluster).ok()?.into();
        let mut next = self.clone();
        next.log.push(Entry { kind, bytes });
        Some(next)
    }

    fn leader_steps(&self, leader: &Replica, steps: &mut Steps) {
        let mut propose = |action, kind, command: Command| {
            steps.extend(self.proposing(leader, kind, &command).map(|next| (action, next)));
        };
        let finalize =
            |version| Operation::OfCluster { act: ClusterAct::Finalize(version) }.at(NOW);
        let all_answered = self.replicas.iter().all(|replica| replica.has_answered);
        if !self.is_proposed() && all_answered && leader.binary == NEW {
            propose("Finalize", "finalize", finalize(NEW));
        }
        if self.log.len() >= self.bounds.max_commands + usize::from(self.is_proposed()) {
            return;
        }
        let mut config = Box::new(self.first.cluster.config_in_force());
        config.settings.files.digest = u64::try_from(self.log.len() + 1).unwrap_or(u64::MAX);
        propose("Propose", "configure", Operation::configure(config).at(NOW));
        let act = SiteFactorAct::Script(Some("return 0".into()));
        propose("Propose", "script", Operation::OfSiteFactor { act }.at(NOW));
        if self.is_proposed() {
            propose("FinalizeOld", "finalize", finalize(OLD));
        }
    }

    fn is_outvoted(&self, replica: &Replica) -> bool {
        let digests = || self.replicas.iter().filter_map(Replica::digest);
        let has_majority = |one: &[u8]| 2 * digests().filter(|two| *two == one).count() > REPLICAS;
        replica.digest().is_some_and(|own| digests().any(|one| one != own && has_majority(one)))
    }

    /// What a running replica can become. `number` counts from 1.
    fn changes(&self, number: usize, replica: &Replica) -> Vec<(&'static str, Replica)> {
        let (machine, same) = (&replica.machine, || replica.clone());
        let mut changes = Vec::new();
        let mut add = |action, next: Option<Replica>| changes.extend(next.map(|it| (action, it)));
        if self.bounds.upgrading && !self.is_proposed() && replica.binary == NEW {
            add("Answer", Some(Replica { has_answered: true, ..same() }));
        }
        add("Apply", self.log.get(machine.applied).and_then(|entry| replica.applying(entry)));
        if self.bounds.snapshotting.contains(&number) {
            if replica.snapshot.restored.applied < machine.applied {
                let taken = machine.snapshot().map(|snapshot| Replica { snapshot, ..same() });
                add("TakeSnapshot", taken);
            }
            let peers = self.replicas.iter().filter(|peer| peer.runs()).map(|peer| &peer.machine);
            for peer in peers.filter(|peer| machine.applied < peer.applied && !peer.is_corrupt()) {
                add("InstallSnapshot", peer.snapshot().map(|sent| replica.restoring(sent)));
            }
        }
        if self.checkpoint != 0 && machine.applied == self.checkpoint {
            let machine =
                machine.after(&Operation::OfCluster { act: ClusterAct::Checkpoint }.at(NOW));
            add("Digest", Some(Replica { digest: machine.snapshot(), machine, ..same() }));
        }
        if self.is_outvoted(replica) {
            add("Diverge", Some(replica.stopped(Status::Diverged)));
        }
        if self.replicas.iter().filter(|one| one.is_faulty).count() < self.bounds.max_faults {
            add(
                "Corrupt",
                Some(Replica { machine: machine.corrupted(), is_faulty: true, ..same() }),
            );
        }
        changes
    }

    /// The replica after a restart with the other binary.
    fn replaced(&self, number: usize, replica: &Replica) -> Option<Replica> {
        let may_change = replica.binary == OLD || self.bounds.rolling_back.contains(&number);
        (may_change && replica.status != Status::Diverged).then(|| {
            let binary = if replica.binary == OLD { NEW } else { OLD };
            let machine = self.first.clone();
            Replica { binary, machine, digest: None, ..replica.clone() }
                .restoring(Rc::clone(&replica.snapshot))
        })
    }
}

fn int(number: impl TryInto<i64>) -> Value {
    Value::Int(number.try_into().unwrap_or(i64::MAX))
}

/// The specification's `Old` or `New`; 0 for any other version.
fn version(number: u8) -> Value {
    Value::Int(match number {
        OLD => 1,
        NEW => 2,
        _ => 0,
    })
}

fn record<const N: usize>(fields: [(&str, Value); N]) -> Value {
    Value::function(fields.into_iter().map(|(name, value)| (Value::string(name), value)).collect())
}

impl World for Upgrade {
    fn view(&self) -> State {
        let each =
            |value: fn(&Replica) -> Value| Value::Seq(self.replicas.iter().map(value).collect());
        let those = |holds: fn(&Replica) -> bool| {
            let numbered = (1..=REPLICAS).zip(&self.replicas);
            Value::Set(numbered.filter(|(_, one)| holds(one)).map(|(at, _)| int(at)).collect())
        };
        let entry = |entry: &Entry| {
            record([
                ("kind", Value::string(entry.kind)),
                ("format", version(format_of(&entry.bytes))),
            ])
        };
        let status = |replica: &Replica| match replica.status {
            Status::Running => Value::string("running"),
            Status::TooOld => Value::string("too-old"),
            Status::Diverged => Value::string("diverged"),
        };
        let snapshot = |replica: &Replica| {
            let Snapshot { bytes, restored } = &*replica.snapshot;
            record([("format", version(format_of(bytes))), ("state", restored.view())])
        };
        let digest = |replica: &Replica| {
            Value::Set(replica.digest.iter().map(|digest| digest.restored.view()).collect())
        };
        let variables = [
            ("log", Value::Seq(self.log.iter().map(entry).collect())),
            ("binary", each(|replica| version(replica.binary))),
            ("status", each(status)),
            ("state", each(|replica| replica.machine.view())),
            ("snapshot", each(snapshot)),
            ("answered", those(|replica| replica.has_answered)),
            ("checkpoint", int(self.checkpoint)),
            ("digest", each(digest)),
            ("faulty", those(|replica| replica.is_faulty)),
        ];
        variables.into_iter().map(|(name, value)| (String::from(name), value)).collect()
    }

    /// Which replicas are equal, so that a difference outside the view reaches the digests.
    fn hidden(&self) -> Vec<u16> {
        let pairs = self.replicas.iter().zip(self.replicas.iter().cycle().skip(1));
        let equal = pairs.map(|(a, b)| [a.machine == b.machine, a.digest() == b.digest()]);
        equal.flatten().map(u16::from).collect()
    }

    fn steps(&self) -> Steps {
        let mut steps = Vec::new();
        if self.bounds.checkpoints && self.checkpoint < self.log.len() {
            let mut next = Self { checkpoint: self.log.len(), ..self.clone() };
            next.replicas.iter_mut().for_each(|replica| replica.digest = None);
            steps.push(("Checkpoint", next));
        }
        for (at, replica) in self.replicas.iter().enumerate() {
            let mut changes = Vec::new();
            if replica.runs() {
                self.leader_steps(replica, &mut steps);
                changes = self.changes(at + 1, replica);
            }
            changes.extend(self.replaced(at + 1, replica).map(|next| ("Replace", next)));
            for (action, changed) in changes {
                let mut next = self.clone();
                next.replicas[at] = changed;
                steps.push((action, next));
            }
        }
        steps
    }
}
