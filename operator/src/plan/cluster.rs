//! Membership changes, reconfiguration and rolling upgrades of the controllers.

use std::collections::{BTreeMap, BTreeSet};

use super::Progress;
use crate::api::FlurmClusterSpec;
use crate::names::Names;
use crate::render::config::{Config, Stored};
use crate::render::{self, Manifest};

/// Suffix of the stored digest of a configuration that was applied while a member did not respond.
const PARTIAL: &str = "-partial";

/// A controller's pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pod {
    /// The revision of the StatefulSet that it was created from.
    pub revision: String,
    /// Whether the kubelet finds it ready.
    pub is_ready: bool,
    /// Whether it is being deleted.
    pub is_terminating: bool,
}

/// The controllers' StatefulSet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatefulSet {
    /// Its number of pods.
    pub replicas: u32,
    /// The digest of its template.
    pub digest: String,
    /// The revision of that template, once Kubernetes has computed it.
    pub revision: Option<String>,
}

/// The cluster's own report. Controllers are identified by their ordinals.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// The leader, if it has a quorum.
    pub leader: Option<u32>,
    /// The voters, according to the leader.
    pub voters: BTreeSet<u32>,
    /// Whether a membership change is under way.
    pub is_changing: bool,
    /// The controllers that respond, with the digest of the slurm.conf that each has on disk.
    pub responding: BTreeMap<u32, String>,
    /// The controllers that have a quorum and have caught up with the leader.
    pub caught_up: BTreeSet<u32>,
    /// Whether all controllers support a higher cluster version.
    pub can_finalize: bool,
}

/// The state that a plan starts from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    /// The configuration in the ConfigMap.
    pub config: Option<Stored>,
    /// The revision that the cluster was last told to apply.
    pub applied_revision: i64,
    /// The image that all controllers last ran.
    pub image: Option<String>,
    /// The StatefulSet.
    pub stateful_set: Option<StatefulSet>,
    /// Its pods.
    pub pods: BTreeMap<u32, Pod>,
    /// The ordinals that have a volume, possibly from a deleted cluster of this name.
    pub claims: BTreeSet<u32>,
    /// The image that flurmdbd is available with; `None` during its rollout or without it.
    pub accounting_image: Option<String>,
    /// Empty if no controller responds.
    pub health: Health,
}

/// An operation on the running cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Applies the files, and then records their revision as applied.
    Reconfigure,
    /// Deletes a controller's pod, which the StatefulSet replaces.
    Restart(u32),
    /// Raises the cluster version.
    Finalize,
}

/// The next step towards the spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The configuration in the manifests.
    pub config: Config,
    /// The number of controller pods in the manifests.
    pub replicas: u32,
    /// The objects, in the order in which they are applied.
    pub manifests: Vec<Manifest>,
    /// Executed after the manifests.
    pub action: Option<Action>,
    /// The image for workers.
    pub image: Option<String>,
    /// `None` if the cluster matches its spec.
    pub progress: Option<Progress>,
}

impl Health {
    /// Whether exactly the first `count` controllers are the voters of a working cluster.
    fn has_members(&self, count: u32) -> bool {
        self.leader.is_some() && !self.is_changing && self.voters.iter().copied().eq(0..count)
    }
}

impl Observed {
    /// The number of controllers in the present configuration, or of a new cluster.
    pub fn members(&self, wanted: u32) -> u32 {
        let retained = self.claims.last().map(|ordinal| ordinal + 1);
        let stored = self.config.as_ref().map(|config| config.members);
        stored.or(self.stateful_set.as_ref().map(|set| set.replicas)).or(retained).unwrap_or(wanted)
    }

    /// Renders the configuration, and returns whether it is applied without some member.
    ///
    /// Such a member may return, and load its files, before its kubelet has updated them. Once all
    /// respond, the [`PARTIAL`] suffix therefore counts as a change, which is applied again.
    fn next_config(&self, names: &Names, spec: &FlurmClusterSpec) -> (Config, bool) {
        let lost = || Stored { revision: self.applied_revision, ..Stored::default() };
        let mut previous = self.config.clone().unwrap_or_else(lost);
        let members = self.next_members(spec.controllers.replicas);
        let is_partial = previous.digest.ends_with(PARTIAL) && !self.all_respond(members);
        if is_partial {
            previous.digest.truncate(previous.digest.len() - PARTIAL.len());
        }
        (Config::new(names, spec, members, &previous), is_partial)
    }

    fn all_respond(&self, count: u32) -> bool {
        (0..count).all(|ordinal| self.health.responding.contains_key(&ordinal))
    }

    fn is_serving(&self, ordinal: u32) -> bool {
        self.health.caught_up.contains(&ordinal)
            && self.pods.get(&ordinal).is_some_and(|pod| pod.is_ready && !pod.is_terminating)
    }

    /// Moves the number of members by at most one, and only after the previous change has ended.
    fn next_members(&self, wanted: u32) -> u32 {
        let members = self.members(wanted);
        let all_serve = |count: u32| (0..count).all(|ordinal| self.is_serving(ordinal));
        let has_no_surplus = self.stateful_set.as_ref().is_some_and(|set| set.replicas == members)
            && self.pods.range(members..).next().is_none()
            && self.claims.range(members..).next().is_none();
        let is_applied =
            self.config.as_ref().is_some_and(|it| it.revision == self.applied_revision);
        let is_settled = is_applied && self.health.has_members(members);
        // The last member need not have joined, so that a controller that cannot start is revocable.
        let can_shrink = || {
            let others = (0..members - 1).all(|ordinal| self.health.voters.contains(&ordinal));
            let is_known = self.health.voters.range(members..).next().is_none();
            others && is_known && all_serve(members - 1)
        };
        if wanted > members && has_no_surplus && is_settled && all_serve(members) {
            members + 1
        } else if wanted < members && has_no_surplus && can_shrink() {
            members - 1
        } else {
            members
        }
    }

    /// A removed controller keeps its pod and volume until its removal has been committed.
    fn replicas(&self, config: &Config) -> u32 {
        let is_applied = self.applied_revision == config.revision;
        match &self.stateful_set {
            Some(set) if !is_applied || !self.health.has_members(config.members) => {
                set.replicas.max(config.members)
            }
            _ => config.members,
        }
    }
}

/// Plans the next step of a cluster whose spec is valid.
pub fn plan(names: &Names, uid: &str, spec: &FlurmClusterSpec, observed: &Observed) -> Plan {
    let (mut config, is_partial) = observed.next_config(names, spec);
    let replicas = observed.replicas(&config);
    let rolled_image = observed.image.as_deref().unwrap_or(&spec.image);
    let cluster = render::Cluster { names, uid, spec, config: &config, replicas, rolled_image };

    let digest = cluster.controller_digest();
    let set = observed.stateful_set.as_ref().filter(|set| set.digest == digest);
    let revision = set.and_then(|set| set.revision.as_deref());
    let step = Step { names, spec, observed, config: &config, replicas, revision };
    let is_rolled = revision.is_some()
        && step.outdated().next().is_none()
        && observed.health.leader.is_some_and(|leader| observed.pods.contains_key(&leader));
    let image = if is_rolled { Some(spec.image.clone()) } else { observed.image.clone() };
    let (action, progress) = step.next().map_or((None, None), |(it, why)| (it, Some(why)));

    let skips_member = action == Some(Action::Reconfigure) && !observed.all_respond(config.members);
    if is_partial || skips_member {
        config.digest += PARTIAL;
    }
    let cluster = render::Cluster { names, uid, spec, config: &config, replicas, rolled_image };
    let manifests = cluster.manifests();
    Plan { config, replicas, manifests, action, image, progress }
}

type Next = Option<(Option<Action>, Progress)>;

fn wait(reason: &'static str, message: impl Into<String>) -> Next {
    Some((None, Progress::new(reason, message)))
}

struct Step<'a> {
    names: &'a Names,
    spec: &'a FlurmClusterSpec,
    observed: &'a Observed,
    config: &'a Config,
    replicas: u32,
    /// The revision of the pod template, if the StatefulSet already has the one in the spec.
    revision: Option<&'a str>,
}

impl Step<'_> {
    fn next(&self) -> Next {
        let has_quorum = self.observed.health.leader.is_some();
        self.replace_broken()
            .or_else(|| if has_quorum { None } else { wait("NoQuorum", "waiting for a leader") })
            .or_else(|| self.reconfigure())
            .or_else(|| self.await_members())
            .or_else(|| self.roll())
            .or_else(|| self.finalize())
            .or_else(|| self.await_surplus())
    }

    fn outdated(&self) -> impl DoubleEndedIterator<Item = (u32, &Pod)> {
        let pods = self.observed.pods.range(..self.replicas).map(|(ordinal, pod)| (*ordinal, pod));
        pods.filter(|(_, pod)| self.revision.is_some_and(|revision| pod.revision != revision))
    }

    fn restart(&self, ordinal: u32) -> Next {
        let message = format!("replacing {}", self.names.controller(ordinal));
        Some((Some(Action::Restart(ordinal)), Progress::new("RollingUpdate", message)))
    }

    fn list(&self, ordinals: impl Iterator<Item = u32>) -> String {
        ordinals.map(|ordinal| self.names.controller(ordinal)).collect::<Vec<_>>().join(", ")
    }

    /// An outdated controller that is down costs no vote, and the new template may be its remedy.
    fn replace_broken(&self) -> Next {
        let is_down = |(ordinal, pod): &(u32, &Pod)| {
            !pod.is_ready
                && !pod.is_terminating
                && !self.observed.health.responding.contains_key(ordinal)
        };
        self.restart(self.outdated().rfind(is_down)?.0)
    }

    fn reconfigure(&self) -> Next {
        let (health, Config { members, revision, .. }) = (&self.observed.health, self.config);
        let has_members = health.voters.iter().copied().eq(0..*members);
        if self.observed.applied_revision == *revision && (has_members || health.is_changing) {
            return None;
        }
        let reason = if has_members { "Reconfiguring" } else { "ChangingMembers" };
        // Any controller may lead by then. One that is down causes another reconfigure when it
        // returns, but the voters change only with all of them.
        let digest = self.config.slurm_conf_digest();
        let is_behind = |ordinal: &u32| match health.responding.get(ordinal) {
            Some(on_disk) => *on_disk != digest,
            None => !has_members && ordinal < members,
        };
        let behind = self.list((0..self.replicas).filter(is_behind));
        if !behind.is_empty() {
            return wait(reason, format!("waiting for revision {revision} to reach {behind}"));
        }
        let message = format!("applying revision {revision} with {members} controllers");
        Some((Some(Action::Reconfigure), Progress::new(reason, message)))
    }

    fn await_members(&self) -> Next {
        let (observed, members) = (self.observed, self.config.members);
        let absent = self.list((0..members).filter(|ordinal| !observed.is_serving(*ordinal)));
        if !absent.is_empty() {
            return wait("WaitingForControllers", format!("waiting for {absent}"));
        }
        let wanted = self.spec.controllers.replicas;
        if members != wanted || !observed.health.has_members(members) {
            let voters = observed.health.voters.len();
            return wait("ChangingMembers", format!("{voters} voters; the spec has {wanted}"));
        }
        None
    }

    /// Upgrades flurmdbd, then the followers, then the leader. All controllers serve at this point.
    fn roll(&self) -> Next {
        let observed = self.observed;
        let has_flurmdbd = self.spec.accounting.postgres.is_some();
        if has_flurmdbd && observed.accounting_image.as_ref() != Some(&self.spec.image) {
            return wait("WaitingForAccounting", "waiting for flurmdbd");
        }
        if self.revision.is_none() {
            return wait("RollingUpdate", "waiting for the StatefulSet's new revision");
        }
        let outdated = self.outdated().map(|(ordinal, _)| ordinal);
        let order = |ordinal: &u32| (Some(*ordinal) != observed.health.leader, *ordinal);
        self.restart(outdated.max_by_key(order)?)
    }

    /// A removed controller counts in the cluster's report until the StatefulSet has shrunk.
    fn await_surplus(&self) -> Next {
        let (observed, members) = (self.observed, self.config.members);
        let mut surplus: BTreeSet<u32> = observed.claims.range(members..).copied().collect();
        surplus.extend(observed.pods.range(members..).map(|(ordinal, _)| ordinal));
        if surplus.is_empty() {
            return None;
        }
        let names = self.list(surplus.into_iter());
        wait("ChangingMembers", format!("waiting for the pod and claim of {names} to be deleted"))
    }

    fn finalize(&self) -> Next {
        let progress = Progress::new("Finalizing", "raising the cluster version");
        let is_due = self.spec.finalize_upgrades && self.observed.health.can_finalize;
        is_due.then_some((Some(Action::Finalize), progress))
    }
}
