//! `plan::cluster` under crashes, partitions, delays and changes of the spec.

mod operator;
mod world;

use flurm_operator::api::{FlurmClusterSpec, Postgres};
use proptest::prelude::*;
use proptest::sample::select;

use self::operator::{Operator, Status, image_name, image_of};
use self::world::{Deleter, Image, Step, World};
use crate::schedule::{Event, Model, PASSES_MAX, Reached, check, events};

const CASES: u32 = 80;
const NEWEST: Image = 3;

/// A number selects one of the existing pods.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Replicas(u32),
    Image(Image),
    SlurmConf(u8),
    FinalizeUpgrades(bool),
    Crash(u8),
    DeletePod(u8),
    Isolate(u8),
    Reconnect,
    Lag(u8),
    Takeover(u8),
    CutOffOperator,
    DeleteConfigMap,
    /// The resource is deleted and created again, and its volumes are retained.
    Recreate,
}

struct Cluster {
    spec: FlurmClusterSpec,
    world: World,
    operator: Operator,
}

impl Model for Cluster {
    type Fault = Fault;
    type Step = Step;

    fn steps(&self) -> Vec<Step> {
        self.world.steps()
    }

    fn take(&mut self, step: Step) {
        self.world.take(step);
    }

    fn inject(&mut self, fault: Fault) {
        let Self { spec, world, operator } = self;
        match fault {
            Fault::Replicas(count) => spec.controllers.replicas = count,
            Fault::Image(image) => spec.image = image_name(image),
            Fault::SlurmConf(value) => spec.slurm_conf = format!("KillWait={value}\n"),
            Fault::FinalizeUpgrades(is_set) => spec.finalize_upgrades = is_set,
            Fault::Crash(choice)
            | Fault::DeletePod(choice)
            | Fault::Isolate(choice)
            | Fault::Lag(choice)
            | Fault::Takeover(choice) => disturb_pod(world, fault, choice),
            Fault::Reconnect => world.pods.values_mut().for_each(|pod| pod.is_isolated = false),
            Fault::CutOffOperator => operator.is_cut_off = true,
            Fault::DeleteConfigMap => world.config_map = None,
            Fault::Recreate => {
                operator.kill();
                operator.status = Status::default();
                (world.config_map, world.set, world.observed_set) = (None, None, None);
                world.accounting = None;
                world.pods.clear();
            }
        }
        world.check_leadership();
    }

    fn operate(&mut self) -> bool {
        self.operator.operate(&self.spec, &mut self.world)
    }

    fn kill(&mut self) {
        self.operator.kill();
    }
}

fn disturb_pod(world: &mut World, fault: Fault, choice: u8) {
    let index = usize::from(choice) % world.pods.len().max(1);
    let Some((&ordinal, pod)) = world.pods.iter_mut().nth(index) else { return };
    match fault {
        Fault::Crash(_) => pod.daemon = None,
        Fault::Isolate(_) => pod.is_isolated = true,
        Fault::DeletePod(_) => world.delete_pod(ordinal, Deleter::Other),
        Fault::Lag(_) if world.leader != Some(ordinal) => world.set_caught_up(ordinal, false),
        Fault::Takeover(_) if world.is_serving(ordinal) => world.leader = Some(ordinal),
        _ => {}
    }
}

impl Cluster {
    fn new(replicas: u32, has_postgres: bool) -> Self {
        let mut spec = FlurmClusterSpec { image: image_name(1), ..FlurmClusterSpec::default() };
        spec.controllers.replicas = replicas;
        spec.accounting.postgres = has_postgres.then(Postgres::default);
        Self { spec, world: World::default(), operator: Operator::default() }
    }

    /// Ends all faults, and runs until the operator reports no progress.
    fn converge(&mut self) {
        self.inject(Fault::Reconnect);
        self.finish_pass();
        self.operator.is_cut_off = false;
        for _ in 0..PASSES_MAX {
            self.settle();
            if !self.world.can_start(image_of(&self.spec.image)) {
                self.inject(Fault::Image(NEWEST));
            }
            self.finish_pass();
            if self.operator.last_plan.as_ref().is_some_and(|plan| plan.progress.is_none()) {
                return self.settle();
            }
        }
        let progress = self.operator.last_plan.take().and_then(|plan| plan.progress);
        panic!("no convergence: {progress:?}");
    }

    fn assert_matches_spec(&self) {
        let Self { spec, world, operator } = self;
        let (members, image) = (|| 0..spec.controllers.replicas, image_of(&spec.image));
        assert!(world.voters.iter().copied().eq(members()), "voters {:?}", world.voters);
        assert!(world.pods.keys().copied().eq(members()), "pods {:?}", world.pods.keys());
        assert!(world.claims.keys().copied().eq(members()), "claims {:?}", world.claims);
        let files = world.config_map.as_ref().map(|(_, files)| files);
        assert!(files.is_some_and(|files| files.text.starts_with(&spec.slurm_conf)));
        for line in ["\nSelectTypeParameters=CR_CPU_Memory\n", "\nDefMemPerCPU=512\n"] {
            assert!(files.is_some_and(|files| files.text.contains(line)), "{line}");
        }
        assert!(world.in_force.as_ref() == files, "outdated files are in force");
        for (ordinal, pod) in &world.pods {
            assert!(world.is_serving(*ordinal) && pod.image == image, "{ordinal} is outdated");
            let loaded = pod.daemon.as_ref().map(|daemon| &daemon.loaded);
            assert!(loaded == files, "{ordinal} has loaded outdated files");
        }
        assert_eq!(
            world.accounting.map(|it| it.image),
            spec.accounting.postgres.as_ref().map(|_| image)
        );
        assert_eq!(operator.status.image.as_ref(), Some(&spec.image));
        assert!(!spec.finalize_upgrades || world.version == image, "not finalized");
    }

    fn assert_fixed_point(&mut self) {
        let before = (self.operator.last_plan.take(), self.operator.status.clone());
        self.finish_pass();
        assert!(before.0.as_ref().is_some_and(|plan| plan.action.is_none()));
        assert!(before.0 == self.operator.last_plan, "the plan changes without a cause");
        assert_eq!(before.1, self.operator.status);
    }
}

fn run(replicas: u32, has_postgres: bool, events: &[Event<Fault>]) -> Reached {
    let mut cluster = Cluster::new(replicas, has_postgres);
    cluster.play(events);
    cluster.converge();
    cluster.assert_matches_spec();
    cluster.assert_fixed_point();
    cluster.operator.reached
}

fn replicas() -> impl Strategy<Value = u32> {
    select(&[1, 3, 3, 5, 7][..])
}

fn failures() -> impl Strategy<Value = Fault> {
    prop_oneof![
        3 => any::<u8>().prop_map(Fault::Crash),
        1 => any::<u8>().prop_map(Fault::DeletePod),
        2 => any::<u8>().prop_map(Fault::Isolate),
        4 => Just(Fault::Reconnect),
        1 => any::<u8>().prop_map(Fault::Lag),
        3 => any::<u8>().prop_map(Fault::Takeover),
        1 => Just(Fault::CutOffOperator),
    ]
}

fn upgrades() -> impl Strategy<Value = Fault> {
    prop_oneof![
        3 => (0..=NEWEST).prop_map(Fault::Image),
        1 => any::<bool>().prop_map(Fault::FinalizeUpgrades),
    ]
}

fn reconfigurations() -> impl Strategy<Value = Fault> {
    prop_oneof![2 => replicas().prop_map(Fault::Replicas), 1 => (0..3u8).prop_map(Fault::SlurmConf)]
}

fn check_with(changes: impl Strategy<Value = Fault> + 'static, expected: &[&str]) {
    let inputs = (replicas(), any::<bool>(), events(prop_oneof![changes, failures()]));
    check(CASES, inputs, expected, |(replicas, postgres, events)| run(replicas, postgres, &events));
}

#[test]
fn reconfigurations_are_safe_and_converge() {
    check_with(
        reconfigurations(),
        &["voter added", "voter removed", "reconfigured without a voter"],
    );
}

#[test]
fn upgrades_are_safe_and_converge() {
    let restarts = ["follower restarted", "leader restarted", "broken controller replaced"];
    check_with(upgrades(), &[&restarts[..], &["workers upgraded", "finalized"]].concat());
}

#[test]
fn overlapping_changes_and_deleted_objects_are_safe_and_converge() {
    let deletions = select(&[Fault::DeleteConfigMap, Fault::Recreate][..]);
    let changes = prop_oneof![4 => reconfigurations(), 3 => upgrades(), 1 => deletions];
    check_with(changes, &["voter added", "voter removed", "leader restarted"]);
}

#[test]
fn no_restart_begins_while_a_deleted_controller_still_leads() {
    let upgrade = [Event::Rounds(4), Event::Fault(Fault::Image(2)), Event::Rounds(2)];
    let takeover = [Event::Fault(Fault::Takeover(2)), Event::Requests(8)];
    let reached = run(3, false, &[&upgrade[..], &takeover].concat());
    assert!(reached.contains("workers upgraded"));
}
