//! A pass of the operator over a `FlurmCluster`, one request at a time, and its safety properties.

use std::collections::VecDeque;
use std::rc::Rc;

use flurm_operator::api::FlurmClusterSpec;
use flurm_operator::names::{self, Names};
use flurm_operator::plan::cluster::{self as plan, Action, Health, Observed, Plan};
use flurm_operator::render::config::Stored;
use flurm_operator::render::{self, Kind, Manifest};
use serde_json::Value;

use super::world::{Accounting, Deleter, Files, Image, StatefulSet, World};
use crate::schedule::Reached;

/// The fields of the resource's status that a plan depends on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Status {
    pub(super) applied_revision: i64,
    pub(super) image: Option<String>,
}

enum Request {
    /// `flurm status`, after the objects have been read.
    Health(Box<(FlurmClusterSpec, Observed)>),
    Apply(Manifest),
    Act(Action),
    SaveStatus,
}

#[derive(Default)]
pub(super) struct Operator {
    pub(super) status: Status,
    /// Whether the next `flurm status` reaches no controller.
    pub(super) is_cut_off: bool,
    pub(super) last_plan: Option<Plan>,
    pub(super) reached: Reached,
    requests: VecDeque<Request>,
    unsaved: Status,
}

pub(super) fn image_name(image: Image) -> String {
    format!("flurm:{image}")
}

pub(super) fn image_of(name: &str) -> Image {
    name.strip_prefix("flurm:").and_then(|tag| tag.parse().ok()).expect("an image of the model")
}

fn cluster_names() -> Names {
    Names { cluster: "lab".into(), namespace: "hpc".into(), domain: "cluster.local".into() }
}

impl Operator {
    pub(super) fn kill(&mut self) {
        self.requests.clear();
    }

    /// Makes the next request, and returns whether the pass continues.
    pub(super) fn operate(&mut self, spec: &FlurmClusterSpec, world: &mut World) -> bool {
        match self.requests.pop_front() {
            None => {
                let read = (spec.clone(), read_objects(world, &self.status));
                self.requests.push_back(Request::Health(Box::new(read)));
            }
            Some(Request::Health(read)) => self.plan(&read.0, read.1, world),
            Some(Request::Apply(manifest)) => apply(&manifest, world),
            Some(Request::Act(Action::Reconfigure)) => {
                if let Some(plan) = self.last_plan.as_ref().filter(|_| world.reconfigure()) {
                    self.unsaved.applied_revision = plan.config.revision;
                }
            }
            Some(Request::Act(Action::Restart(ordinal))) => {
                world.delete_pod(ordinal, Deleter::Operator);
            }
            Some(Request::Act(Action::Finalize)) => world.finalize(),
            Some(Request::SaveStatus) => self.status = self.unsaved.clone(),
        }
        !self.requests.is_empty()
    }

    fn plan(&mut self, spec: &FlurmClusterSpec, mut observed: Observed, world: &World) {
        if let Some(set) = &observed.stateful_set
            && !std::mem::take(&mut self.is_cut_off)
        {
            observed.health = health(world, set.replicas);
        }
        let names = cluster_names();
        let plan = plan::plan(&names, "uid", spec, &observed);
        self.check(spec, &observed, &plan, world);
        let modelled = [
            (Kind::ConfigMap, names.cluster.clone()),
            (Kind::StatefulSet, names.of("controller")),
            (Kind::Deployment, names.of("accounting")),
        ];
        let manifests = plan.manifests.iter();
        let manifests = manifests.filter(|it| modelled.contains(&(it.kind, it.name.clone())));
        self.requests.extend(manifests.cloned().map(Request::Apply));
        self.requests.extend(plan.action.map(Request::Act));
        self.requests.push_back(Request::SaveStatus);
        self.unsaved = Status { image: plan.image.clone(), ..self.status.clone() };
        self.last_plan = Some(plan);
    }

    /// Checks a plan against the true state at the end of its observation, since no plan can foresee a
    /// later failure.
    fn check(&mut self, spec: &FlurmClusterSpec, observed: &Observed, plan: &Plan, world: &World) {
        let image = image_of(&spec.image);
        let mut voter_pods = world.voters.iter().filter_map(|it| world.pods.get(it));
        let is_rolled = voter_pods.all(|pod| pod.image == image) && world.leader.is_some();
        if plan.image != observed.image {
            assert_eq!(plan.image.as_ref(), Some(&spec.image));
            assert!(is_rolled, "the workers' image is ahead of the controllers'");
            self.reached.extend(observed.image.as_ref().map(|_| "workers upgraded"));
        }
        match plan.action {
            Some(Action::Restart(ordinal)) => {
                let situation = check_restart(ordinal, image, observed, world);
                self.reached.insert(situation);
            }
            Some(Action::Finalize) => {
                assert!(spec.finalize_upgrades, "finalized unasked");
                assert!(is_rolled, "finalized during a rollout");
                self.reached.insert("finalized");
            }
            Some(Action::Reconfigure) => {
                let voters = u32::try_from(world.voters.len()).expect("at most seven voters");
                self.reached.insert(match plan.config.members {
                    members if members > voters => "voter added",
                    members if members < voters => "voter removed",
                    _ if world.voters.iter().all(|it| world.is_serving(*it)) => "reconfigured",
                    _ => "reconfigured without a voter",
                });
            }
            None => {}
        }
    }
}

/// A running controller is restarted only while every other voter serves, which preserves the
/// quorum of three or more.
fn check_restart(ordinal: u32, image: Image, observed: &Observed, world: &World) -> &'static str {
    let is_invisible = observed.health == Health::default() && !observed.pods[&ordinal].is_ready;
    if world.daemon(ordinal).is_none() || is_invisible {
        return "broken controller replaced";
    }
    assert_ne!(world.voters.len(), 2, "a restart costs two voters their quorum");
    assert!(world.voters.iter().copied().eq(0..world.members()), "restart while voters change");
    let is_upgraded = |it: Accounting| it.image == image && it.is_available;
    assert!(world.accounting.is_none_or(is_upgraded), "restart before flurmdbd's upgrade");
    let is_leader = world.leader == Some(ordinal);
    for other in world.voters.iter().copied().filter(|it| *it != ordinal) {
        assert!(world.is_serving(other), "{ordinal} is restarted while {other} is down");
        let pod = &world.pods[&other];
        assert_ne!(pod.deleted_by, Some(Deleter::Operator), "two restarts at a time");
        assert!(!is_leader || pod.image == image, "the leader is restarted before {other}");
    }
    if is_leader { "leader restarted" } else { "follower restarted" }
}

fn read_objects(world: &World, status: &Status) -> Observed {
    let set = |set: &StatefulSet| plan::StatefulSet {
        replicas: set.replicas,
        digest: set.digest.clone(),
        revision: (world.observed_set == world.set).then(|| set.digest.clone()),
    };
    let pods = world.pods.iter().map(|(ordinal, pod)| {
        let (revision, is_terminating) = (pod.revision.clone(), pod.deleted_by.is_some());
        (*ordinal, plan::Pod { revision, is_ready: pod.is_ready, is_terminating })
    });
    let accounting = world.accounting.filter(|it| it.is_available);
    Observed {
        config: world.config_map.as_ref().map(|(stored, _)| stored.clone()),
        applied_revision: status.applied_revision,
        image: status.image.clone(),
        stateful_set: world.set.as_ref().map(set),
        pods: pods.collect(),
        claims: world.claims.keys().copied().collect(),
        accounting_image: accounting.map(|it| image_name(it.image)),
        health: Health::default(),
    }
}

/// `flurm status` with the first `count` controllers in its slurm.conf.
fn health(world: &World, count: u32) -> Health {
    let responding = || (0..count).filter(|it| world.daemon(*it).is_some());
    let is_newer = |it: u32| world.daemon(it).is_some() && world.pods[&it].image > world.version;
    let has_leader = world.leader.is_some();
    Health {
        leader: world.leader,
        voters: world.voters.iter().copied().filter(|_| has_leader).collect(),
        is_changing: has_leader && !world.voters.iter().copied().eq(0..world.members()),
        responding: responding().map(|it| (it, world.pods[&it].on_disk.sha256.clone())).collect(),
        caught_up: responding().filter(|it| world.is_serving(*it)).collect(),
        can_finalize: (0..count).all(is_newer),
    }
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

fn apply(manifest: &Manifest, world: &mut World) {
    let Some(object) = &manifest.object else { return };
    let annotation = |name: &str| text(&object["metadata"]["annotations"][name]);
    let image = || image_of(text(&object["spec"]["template"]["spec"]["containers"][0]["image"]));
    match manifest.kind {
        Kind::ConfigMap => {
            let stored = Stored {
                members: annotation(names::MEMBERS).parse().expect("a number"),
                revision: annotation(names::REVISION).parse().expect("a number"),
                digest: annotation(names::DIGEST).to_owned(),
            };
            let text = text(&object["data"]["slurm.conf"]).to_owned();
            let members = text.matches("SlurmctldHost=").map(|_| 1).sum();
            let files = Files { members, sha256: render::digest(&text), text };
            world.config_map = Some((stored, Rc::new(files)));
        }
        Kind::StatefulSet => {
            let replicas = serde_json::from_value(object["spec"]["replicas"].clone());
            let replicas = replicas.expect("a number");
            let digest = annotation(names::DIGEST).to_owned();
            world.set = Some(StatefulSet { replicas, digest, image: image() });
        }
        _ if world.accounting.is_some_and(|it| it.image == image()) => {}
        _ => world.accounting = Some(Accounting { image: image(), is_available: false }),
    }
}
