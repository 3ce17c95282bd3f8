//! Kubernetes and the Raft cluster, as far as the controllers are concerned.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use flurm_operator::render::config::Stored;

/// The highest cluster version that an image supports. It starts only if that is at least the
/// cluster's, so image 0 never does.
pub(super) type Image = u32;

/// One version of slurm.conf.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Files {
    pub(super) members: u32,
    pub(super) text: String,
    pub(super) sha256: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StatefulSet {
    pub(super) replicas: u32,
    pub(super) digest: String,
    pub(super) image: Image,
}

#[derive(Clone, Debug)]
pub(super) struct Daemon {
    /// The files as of its start or the last reconfigure.
    pub(super) loaded: Rc<Files>,
    pub(super) is_caught_up: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deleter {
    Operator,
    Other,
}

#[derive(Clone, Debug)]
pub(super) struct Pod {
    pub(super) revision: String,
    pub(super) image: Image,
    pub(super) on_disk: Rc<Files>,
    pub(super) daemon: Option<Daemon>,
    /// The result of the last probe.
    pub(super) is_ready: bool,
    pub(super) deleted_by: Option<Deleter>,
    /// Its machine is cut off from the API server, the operator and the other controllers.
    pub(super) is_isolated: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    Kept,
    /// The retention policy deletes it after its pod.
    Condemned,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Accounting {
    pub(super) image: Image,
    pub(super) is_available: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct World {
    pub(super) config_map: Option<(Stored, Rc<Files>)>,
    pub(super) set: Option<StatefulSet>,
    /// The version of `set` that the StatefulSet controller acts on.
    pub(super) observed_set: Option<StatefulSet>,
    pub(super) pods: BTreeMap<u32, Pod>,
    pub(super) claims: BTreeMap<u32, Claim>,
    pub(super) accounting: Option<Accounting>,
    /// Empty before the bootstrap.
    pub(super) voters: BTreeSet<u32>,
    pub(super) leader: Option<u32>,
    /// The replicated configuration, towards whose members the leader moves the voters.
    pub(super) in_force: Option<Rc<Files>>,
    pub(super) version: u32,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    ObserveSet,
    CreatePod(u32),
    CondemnPod(u32),
    RemovePod(u32),
    RemoveClaim(u32),
    SyncVolume(u32),
    Start(u32),
    /// A removed member exits.
    Exit(u32),
    Probe(u32),
    StartAccounting,
    Bootstrap(u32),
    Elect(u32),
    CatchUp(u32),
    Promote(u32),
    Demote(u32),
}

impl World {
    pub(super) fn can_start(&self, image: Image) -> bool {
        image >= self.version.max(1)
    }

    /// The daemon of a controller that the others can reach.
    pub(super) fn daemon(&self, ordinal: u32) -> Option<&Daemon> {
        self.pods.get(&ordinal).filter(|pod| !pod.is_isolated)?.daemon.as_ref()
    }

    pub(super) fn is_serving(&self, ordinal: u32) -> bool {
        self.leader.is_some() && self.daemon(ordinal).is_some_and(|daemon| daemon.is_caught_up)
    }

    pub(super) fn members(&self) -> u32 {
        self.in_force.as_ref().map_or(0, |files| files.members)
    }

    fn has_majority(&self, voters: impl Iterator<Item = u32> + Clone) -> bool {
        2 * voters.clone().filter(|it| self.daemon(*it).is_some()).count() > voters.count()
    }

    pub(super) fn steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        if self.observed_set != self.set {
            steps.push(Step::ObserveSet);
        }
        if self.accounting.is_some_and(|it| !it.is_available && self.can_start(it.image)) {
            steps.push(Step::StartAccounting);
        }
        let replicas = self.observed_set.as_ref().map_or(0, |set| set.replicas);
        let is_condemned = |ordinal: &u32| self.claims.get(ordinal) == Some(&Claim::Condemned);
        let is_absent = |ordinal: &u32| !self.pods.contains_key(ordinal);
        let missing = (0..replicas).filter(|it| is_absent(it) && !is_condemned(it));
        steps.extend(missing.filter(|_| self.config_map.is_some()).map(Step::CreatePod));
        let unused = self.claims.keys().copied().filter(is_absent);
        steps.extend(unused.filter(is_condemned).map(Step::RemoveClaim));
        let surplus = self.claims.range(replicas..).map(|(ordinal, _)| *ordinal);
        let surplus = surplus.filter(|it| self.observed_set.is_some() && !is_condemned(it));
        steps.extend(surplus.map(Step::CondemnPod));
        for (ordinal, pod) in &self.pods {
            self.add_pod_steps(*ordinal, pod, &mut steps);
        }
        self.add_raft_steps(&mut steps);
        steps
    }

    fn add_pod_steps(&self, ordinal: u32, pod: &Pod, steps: &mut Vec<Step>) {
        if pod.is_ready != self.is_serving(ordinal) {
            steps.push(Step::Probe(ordinal));
        }
        if pod.is_isolated {
            return;
        }
        let is_member = ordinal < pod.on_disk.members || self.voters.contains(&ordinal);
        if pod.deleted_by.is_some() {
            steps.push(Step::RemovePod(ordinal));
        } else if pod.daemon.is_none() && is_member && self.can_start(pod.image) {
            steps.push(Step::Start(ordinal));
        } else if pod.daemon.is_some() && !is_member && ordinal >= self.members() {
            steps.push(Step::Exit(ordinal));
        }
        if self.config_map.as_ref().is_some_and(|(_, files)| files.sha256 != pod.on_disk.sha256) {
            steps.push(Step::SyncVolume(ordinal));
        }
    }

    fn add_raft_steps(&self, steps: &mut Vec<Step>) {
        let voters = || self.voters.iter().copied();
        if self.voters.is_empty() {
            let members = self.daemon(0).map(|daemon| daemon.loaded.members);
            let all_run = |count: &u32| (0..*count).all(|it| self.daemon(it).is_some());
            steps.extend(members.filter(all_run).map(Step::Bootstrap));
        } else if self.leader.is_none() {
            let candidates = voters().filter(|it| self.daemon(*it).is_some());
            steps.extend(candidates.filter(|_| self.has_majority(voters())).map(Step::Elect));
        } else {
            let members = self.members();
            let lags = |it: &u32| self.daemon(*it).is_some_and(|daemon| !daemon.is_caught_up);
            steps.extend((0..members).chain(voters()).filter(lags).map(Step::CatchUp));
            let learners = || (0..members).filter(|it| !self.voters.contains(it));
            steps.extend(learners().filter(|it| self.is_serving(*it)).map(Step::Promote));
            let may_leave = |leaving: &u32| {
                learners().next().is_none()
                    && self.has_majority(voters().filter(|it| it != leaving))
            };
            steps.extend(self.voters.range(members..).copied().filter(may_leave).map(Step::Demote));
        }
    }

    pub(super) fn take(&mut self, step: Step) {
        match step {
            Step::ObserveSet => self.observed_set.clone_from(&self.set),
            Step::CreatePod(ordinal) => self.create_pod(ordinal),
            Step::CondemnPod(ordinal) => {
                assert!(!self.voters.contains(&ordinal), "voter {ordinal} loses its pod");
                self.claims.insert(ordinal, Claim::Condemned);
                self.delete_pod(ordinal, Deleter::Operator);
            }
            Step::RemovePod(ordinal) => _ = self.pods.remove(&ordinal),
            Step::RemoveClaim(ordinal) => {
                assert!(!self.voters.contains(&ordinal), "voter {ordinal} loses its volume");
                self.claims.remove(&ordinal);
            }
            Step::SyncVolume(ordinal) => self.pod(ordinal).on_disk = self.published(),
            Step::Start(ordinal) => {
                let pod = self.pod(ordinal);
                pod.daemon = Some(Daemon { loaded: pod.on_disk.clone(), is_caught_up: false });
            }
            Step::Exit(ordinal) => self.pod(ordinal).daemon = None,
            Step::Probe(ordinal) => self.pod(ordinal).is_ready = self.is_serving(ordinal),
            Step::StartAccounting => {
                self.accounting.iter_mut().for_each(|it| it.is_available = true);
            }
            Step::Bootstrap(members) => {
                self.voters = (0..members).collect();
                self.in_force = self.daemon(0).map(|daemon| daemon.loaded.clone());
                self.version = self.common_version();
            }
            Step::Elect(ordinal) => {
                self.leader = Some(ordinal);
                self.set_caught_up(ordinal, true);
            }
            Step::CatchUp(ordinal) => self.set_caught_up(ordinal, true),
            Step::Promote(ordinal) => _ = self.voters.insert(ordinal),
            Step::Demote(ordinal) => {
                self.voters.remove(&ordinal);
                self.set_caught_up(ordinal, false);
            }
        }
        self.check_leadership();
    }

    /// Deposes a leader that is down, is no voter or has no quorum.
    pub(super) fn check_leadership(&mut self) {
        let has_quorum = self.has_majority(self.voters.iter().copied());
        let leads = |it: &u32| has_quorum && self.voters.contains(it) && self.daemon(*it).is_some();
        self.leader = self.leader.filter(leads);
    }

    fn pod(&mut self, ordinal: u32) -> &mut Pod {
        self.pods.get_mut(&ordinal).expect("the step is for an existing pod")
    }

    fn published(&self) -> Rc<Files> {
        self.config_map.as_ref().expect("the step needs the ConfigMap").1.clone()
    }

    fn create_pod(&mut self, ordinal: u32) {
        let set = self.observed_set.as_ref().expect("the step needs the StatefulSet");
        let pod = Pod {
            revision: set.digest.clone(),
            image: set.image,
            on_disk: self.published(),
            daemon: None,
            is_ready: false,
            deleted_by: None,
            is_isolated: false,
        };
        self.pods.insert(ordinal, pod);
        self.claims.insert(ordinal, Claim::Kept);
    }

    pub(super) fn delete_pod(&mut self, ordinal: u32, deleter: Deleter) {
        if let Some(pod) = self.pods.get_mut(&ordinal) {
            pod.deleted_by.get_or_insert(deleter);
        }
    }

    pub(super) fn set_caught_up(&mut self, ordinal: u32, is_caught_up: bool) {
        if let Some(daemon) = self.pods.get_mut(&ordinal).and_then(|pod| pod.daemon.as_mut()) {
            daemon.is_caught_up = is_caught_up;
        }
    }

    fn common_version(&self) -> u32 {
        self.voters.iter().map(|it| self.pods[it].image).min().unwrap_or(0)
    }

    /// `flurm conf apply`: the leader commits the files on its disk, and each daemon reloads its
    /// own. An isolated one does so when it returns, before its kubelet updates them.
    pub(super) fn reconfigure(&mut self) -> bool {
        let Some(leader) = self.leader else { return false };
        let files = self.pods[&leader].on_disk.clone();
        let wanted: BTreeSet<u32> = (0..files.members).collect();
        let is_silent = |it: &&u32| self.voters.contains(it) && self.daemon(**it).is_none();
        if 2 * wanted.iter().filter(is_silent).count() >= wanted.len() {
            return false;
        }
        let changes = wanted.symmetric_difference(&self.voters).count();
        assert!(changes <= 1, "voters {:?} become {wanted:?} in one change", self.voters);
        self.in_force = Some(files);
        for pod in self.pods.values_mut() {
            pod.daemon.iter_mut().for_each(|daemon| daemon.loaded = pod.on_disk.clone());
        }
        true
    }

    /// `flurm upgrade finalize`, which needs every voter.
    pub(super) fn finalize(&mut self) {
        if self.leader.is_some() && self.voters.iter().all(|it| self.daemon(*it).is_some()) {
            self.version = self.version.max(self.common_version());
        }
    }
}
