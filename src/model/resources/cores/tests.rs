//! Tests of core selection for jobs and steps.

use flurm_base::{BitSet, JobId};

use super::{CoreMap, CoreRequest, CoreUse, Spread};
use crate::test_support::{ALICE, Fixture, config, spec};
use crate::{
    AllocClient, Config, Errno, JobSpec, NodeConf, Operation, Reply, SelectUnit, Size, StepSpec,
    job_spec,
};

/// Nodes of two sockets with two cores of two threads.
fn threaded() -> Config {
    let mut config = config(1);
    config.settings.select.unit = SelectUnit::Core;
    for node in &mut config.nodes {
        let shape = NodeConf { cpus: 8, sockets: 2, cores_per_socket: 2, ..node.clone() };
        *node = NodeConf { threads_per_core: 2, real_memory_mb: 9_000, ..shape };
    }
    config
}

fn fixture_of(config: Config) -> Fixture {
    let mut fixture = Fixture::new(1);
    fixture.configure(config);
    fixture
}

fn cores(fixture: &Fixture, job: JobId) -> Vec<usize> {
    fixture.job(job).allocation.as_ref().unwrap().shares[0].cores.iter().collect()
}

/// Starts a job with `cpus` CPUs.
fn runs(fixture: &mut Fixture, cpus: u32, spec: JobSpec) -> JobId {
    let id = fixture.try_submit(spec).unwrap();
    let mut start = fixture.start_of(id, &["n1"]);
    start.placements[0].cpus = cpus;
    let Reply::Scheduled { refused, .. } = fixture.schedule(vec![start]) else { panic!("no plan") };
    assert_eq!(refused, []);
    id
}

#[test]
fn jobs_get_disjoint_cores() {
    let mut fixture = Fixture::new(1);
    let first = runs(&mut fixture, 2, spec());
    let second = runs(&mut fixture, 1, spec());
    assert_eq!((cores(&fixture, first), cores(&fixture, second)), (vec![0, 1], vec![2]));
    fixture.cancels(first, ALICE);
    let third = runs(&mut fixture, 1, spec());
    assert_eq!(cores(&fixture, third), [3], "the node has not confirmed the end yet");
    fixture.epilog(first, "n1");
    let fourth = runs(&mut fixture, 2, spec());
    assert_eq!(cores(&fixture, fourth), [0, 1]);
}

#[test]
fn a_distribution_chooses_sockets() {
    let mut fixture = fixture_of(threaded());
    let cyclic = runs(&mut fixture, 4, spec());
    assert_eq!(cores(&fixture, cyclic), [0, 2]);
    fixture.cancels(cyclic, ALICE);
    fixture.epilog(cyclic, "n1");
    let mut in_blocks = spec();
    in_blocks.requests.task_dist = Some(0x0022);
    let block = runs(&mut fixture, 4, in_blocks);
    assert_eq!(cores(&fixture, block), [0, 1]);
}

#[test]
fn the_cores_of_a_suspended_job_go_to_others() {
    let mut fixture = Fixture::new(1);
    let first = runs(&mut fixture, 4, spec());
    fixture.suspends(first);
    let second = runs(&mut fixture, 3, spec());
    assert_eq!(cores(&fixture, second), [0, 1, 2]);
    fixture.resumes(first);
    fixture.cancels(second, ALICE);
    fixture.epilog(second, "n1");
    let id = fixture.submits();
    let start = fixture.start_of(id, &["n1"]);
    let Reply::Scheduled { refused, .. } = fixture.schedule(vec![start]) else { panic!("no plan") };
    assert_eq!(refused.len(), 1, "the first one has them all again");
}

#[test]
fn a_core_with_a_job_is_full_though_its_threads_are_not_all_counted() {
    let mut fixture = fixture_of(threaded());
    let ids = [(); 4].map(|()| runs(&mut fixture, 1, spec()));
    assert_eq!(ids.map(|id| cores(&fixture, id)[0]), [0, 1, 2, 3]);
    let id = fixture.submits();
    let start = fixture.start_of(id, &["n1"]);
    let Reply::Scheduled { refused, .. } = fixture.schedule(vec![start]) else { panic!("no plan") };
    assert_eq!(refused.len(), 1);
}

#[test]
fn steps_divide_the_cores_of_their_job() {
    let mut fixture = fixture_of(threaded());
    let client = AllocClient {
        host: String::from("login"),
        allocation_port: 1,
        message_port: 2,
        release: 0x2d00,
    };
    let size = Size { cpus_min: 6, ..spec().size };
    let spec = Box::new(job_spec! { batch: None, size, ..spec() });
    let at = fixture.now;
    let ask = Operation::Allocate {
        key: None,
        by: ALICE,
        spec,
        client: Box::new(client),
        clusters: None,
    }
    .at(at);
    let Reply::Submitted { job, .. } = fixture.apply(&ask).reply else { panic!("not accepted") };
    let mut start = fixture.start_of(job, &["n1"]);
    start.placements[0].cpus = 6;
    fixture.schedule(vec![start]);
    assert_eq!(cores(&fixture, job), [0, 1, 2]);
    let mut step = |cpus: u32| {
        let spec =
            StepSpec { cpus, tasks: 1, nodes_min: Some(1), distribution: 2, ..StepSpec::default() };
        match fixture.create_step(job, spec) {
            Reply::StepCreated { step, .. } => {
                let part = &fixture.cluster.step(job, step).unwrap().parts[0];
                Ok(part.cores.iter().collect::<Vec<usize>>())
            }
            Reply::Refused(refusal) => Err(refusal.errno),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(step(1), Ok(vec![0]));
    assert_eq!(step(3), Ok(vec![1, 2]));
    assert_eq!(step(1), Err(Errno::ESLURM_NODES_BUSY), "a thread is left, and no core");
}

const TWO_BY_FOUR: CoreMap = CoreMap { sockets: 2, per_socket: 4, cpus_per_core: 1 };

fn set(cores: &[usize]) -> BitSet {
    let mut set = BitSet::new();
    cores.iter().for_each(|core| _ = set.insert(*core));
    set
}

fn list(set: &BitSet) -> Vec<usize> {
    set.iter().collect()
}

fn request(cpus: u32, cpus_per_task: u32, spread: Spread) -> CoreRequest {
    CoreRequest { cpus, cpus_per_task, tasks_per_socket: None, spread }
}

#[test]
fn a_node_has_as_many_cores_as_its_cpus_need() {
    let conf = |cpus, sockets, cores_per_socket, threads_per_core| NodeConf {
        cpus,
        sockets,
        cores_per_socket,
        threads_per_core,
        ..NodeConf::default()
    };
    let short = |conf: &NodeConf| {
        let map = CoreMap::of(conf);
        (map.sockets, map.per_socket, map.cpus_per_core)
    };
    assert_eq!(short(&conf(8, 2, 2, 2)), (2, 2, 2));
    assert_eq!(short(&conf(4, 2, 2, 2)), (2, 2, 1), "CPUs= names the cores");
    assert_eq!(short(&conf(6, 1, 1, 1)), (1, 6, 1), "a record that contradicts itself");
    assert_eq!(list(&TWO_BY_FOUR.usable(3)), [0, 1, 2, 4, 5], "the last ones in turns");
}

#[test]
fn cyclic_distribution_alternates_sockets() {
    let all = TWO_BY_FOUR.usable(0);
    assert_eq!(list(&TWO_BY_FOUR.choose(&all, &request(3, 1, Spread::Cyclic))), [0, 1, 4]);
    let free = set(&[1, 2, 3, 7]);
    assert_eq!(list(&TWO_BY_FOUR.choose(&free, &request(3, 1, Spread::Cyclic))), [1, 2, 7]);
    let tasks = request(4, 2, Spread::Cyclic);
    assert_eq!(list(&TWO_BY_FOUR.choose(&free, &tasks)), [1, 2, 3, 7], "whole tasks first");
    let threads = CoreMap { sockets: 2, per_socket: 2, cpus_per_core: 2 };
    assert_eq!(list(&threads.choose(&threads.usable(0), &request(4, 1, Spread::Cyclic))), [0, 2]);
}

#[test]
fn tasks_per_socket_skips_unneeded_sockets() {
    let all = TWO_BY_FOUR.usable(0);
    let one = CoreRequest { tasks_per_socket: Some(1), ..request(2, 1, Spread::Cyclic) };
    assert_eq!(list(&TWO_BY_FOUR.choose(&all, &one)), [0, 4]);
    let four = CoreRequest { tasks_per_socket: Some(4), ..request(4, 1, Spread::Cyclic) };
    assert_eq!(list(&TWO_BY_FOUR.choose(&all, &four)), [4, 5, 6, 7]);
}

#[test]
fn in_blocks_the_tightest_socket_is_taken() {
    let free = set(&[0, 1, 2, 3, 5, 6]);
    let take = |cpus| list(&TWO_BY_FOUR.choose(&free, &request(cpus, 1, Spread::Block)));
    assert_eq!(take(2), [5, 6]);
    assert_eq!(take(3), [0, 1, 2]);
    assert_eq!(take(5), [0, 1, 2, 3, 5]);
    assert_eq!(take(9), [0, 1, 2, 3, 5, 6], "no more than there are");
    let one = CoreRequest { tasks_per_socket: Some(1), ..request(2, 1, Spread::Block) };
    assert_eq!(list(&TWO_BY_FOUR.choose(&free, &one)), [0, 5]);
}

#[test]
fn steps_take_their_jobs_cores_task_by_task() {
    let all = TWO_BY_FOUR.usable(0);
    let pick = |count, per_task, spread| list(&TWO_BY_FOUR.pick(&all, count, per_task, spread));
    assert_eq!(pick(3, 1, Spread::Cyclic), [0, 1, 4]);
    assert_eq!(pick(4, 2, Spread::Cyclic), [0, 1, 4, 5]);
    assert_eq!(pick(3, 2, Spread::Block), [0, 1, 2]);
    assert_eq!(pick(3, 3, Spread::Full), [0, 1, 4]);
}

#[test]
fn shared_cores_stay_allocated_until_the_last_job_ends() {
    let mut used = CoreUse::default();
    used.count(&set(&[0, 1]), true);
    used.count(&set(&[1, 2]), true);
    used.count(&set(&[1]), true);
    used.count(&set(&[0, 1]), false);
    assert_eq!(list(&used.taken), [1, 2]);
    used.count(&set(&[1]), false);
    used.count(&set(&[1, 2]), false);
    assert_eq!(used, CoreUse::default());
}
