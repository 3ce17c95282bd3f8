//! Tests of allocations and of step placement and completion.

use flurm_base::{JobId, RequestKey, Span, steps};

use crate::test_support::{ALICE, Fixture, ROOT, SHAPE_VERSIONS, name, spec};
use crate::{
    AllocClient, AllocationNotice, CLUSTER_VERSION_SHAPES, Cluster, Errno, JobSpec, Limit, Memory,
    Operation, Reply, Size, StepSpec, job_spec, step_flags,
};

const WHOLE: u32 = step_flags::WHOLE;

fn client() -> AllocClient {
    AllocClient {
        host: String::from("login"),
        allocation_port: 1,
        message_port: 2,
        release: 0x2d00,
    }
}

/// An allocation of whole nodes.
fn allocation(fixture: &mut Fixture, nodes: &[&str]) -> JobId {
    let count = u32::try_from(nodes.len()).unwrap();
    let size = Size { nodes_min: count, cpus_min: 4 * count, ..Size::default() };
    let memory = Some(Memory::PerNode(4_000));
    let spec = Box::new(job_spec! { batch: None, size: Size { memory, ..size }, ..spec() });
    let (at, key) = (fixture.now, None);
    let command =
        Operation::Allocate { key, by: ALICE, spec, client: Box::new(client()), clusters: None }
            .at(at);
    let Reply::Submitted { job, .. } = fixture.apply(&command).reply else {
        panic!("not accepted")
    };
    let mut start = fixture.start_of(job, nodes);
    for placement in &mut start.placements {
        placement.cpus = 4;
        placement.memory_mb = 4_000;
    }
    fixture.passes(1);
    fixture.schedule(vec![start]);
    job
}

fn wants(nodes: u32, tasks: u32, flags: u32) -> StepSpec {
    StepSpec {
        nodes_min: Some(nodes),
        cpus: tasks,
        tasks,
        flags,
        distribution: 2,
        client_release: client().release,
        ..StepSpec::default()
    }
}

fn creates(fixture: &mut Fixture, job: JobId, spec: StepSpec) -> Result<u32, Errno> {
    match fixture.create_step(job, spec) {
        Reply::StepCreated { step, .. } => Ok(step),
        Reply::Refused(refusal) | Reply::StepFailed(refusal) => Err(refusal.errno),
        other => panic!("{other:?}"),
    }
}

fn tasks(fixture: &Fixture, job: JobId, step: u32) -> Vec<Vec<u32>> {
    fixture.cluster.step(job, step).unwrap().parts.iter().map(|part| part.tasks.clone()).collect()
}

fn ends(fixture: &mut Fixture, job: JobId, step: u32, part: u32, status: u32) -> Reply {
    let (at, attempt) = (fixture.now, fixture.attempt(job));
    let range = (part, part);
    fixture
        .apply(&Operation::StepPartEnded { job, attempt, step, range, status, usage: None }.at(at))
        .reply
}

#[test]
fn tasks_follow_the_distribution() {
    for version in SHAPE_VERSIONS {
        let mut fixture = Fixture::at(version, 2);
        let job = allocation(&mut fixture, &["n1", "n2"]);
        let step = creates(&mut fixture, job, wants(2, 4, step_flags::OVERLAP)).unwrap();
        assert_eq!(tasks(&fixture, job, step), [vec![0, 1], vec![2, 3]]);
        // SLURM_DIST_PACK_NODES (slurm.h).
        let packed = StepSpec { distribution: 2 | 0x80_0000, ..wants(2, 4, step_flags::OVERLAP) };
        let step = creates(&mut fixture, job, packed).unwrap();
        assert_eq!(tasks(&fixture, job, step), [vec![0, 1, 2], vec![3]]);
        let cyclic = StepSpec { distribution: 1, ..wants(2, 5, step_flags::OVERLAP) };
        let step = creates(&mut fixture, job, cyclic).unwrap();
        assert_eq!(tasks(&fixture, job, step), [vec![0, 2, 4], vec![1, 3]]);
        let plane = StepSpec { distribution: 4, plane_size: 2, ..wants(2, 5, step_flags::OVERLAP) };
        let step = creates(&mut fixture, job, plane).unwrap();
        assert_eq!(tasks(&fixture, job, step), [vec![0, 1, 4], vec![2, 3]]);
        let over =
            StepSpec { cpus: 0, ..wants(2, 10, step_flags::OVERCOMMIT | step_flags::OVERLAP) };
        let step = creates(&mut fixture, job, over).unwrap();
        assert_eq!(tasks(&fixture, job, step), [vec![0, 1, 2, 3, 4], vec![5, 6, 7, 8, 9]]);
    }
}

#[test]
fn a_step_waits_until_another_has_given_its_cpus_back() {
    for version in SHAPE_VERSIONS {
        let mut fixture = Fixture::at(version, 1);
        let job = allocation(&mut fixture, &["n1"]);
        let first = creates(&mut fixture, job, wants(1, 1, WHOLE)).unwrap();
        assert_eq!(creates(&mut fixture, job, wants(1, 1, WHOLE)), Err(Errno::ESLURM_NODES_BUSY));
        assert_eq!(creates(&mut fixture, job, wants(1, 1, 0)), Err(Errno::ESLURM_NODES_BUSY));
        let has_room = |fixture: &Fixture| match fixture.step_command(job, None, wants(1, 1, WHOLE))
        {
            Ok(crate::Command {
                operation: Operation::PlaceStep { spec, options: Some(options), .. },
                ..
            }) => !fixture.cluster.is_step_blocked(job, &spec, &options),
            older => {
                !matches!(fixture.cluster.clone().apply(&older.unwrap()).reply, Reply::Refused(_))
            }
        };
        assert!(!has_room(&fixture));
        let over = creates(&mut fixture, job, wants(1, 1, step_flags::OVERLAP)).unwrap();
        assert_eq!(ends(&mut fixture, job, first, 0, 0), Reply::Done);
        assert!(has_room(&fixture));
        assert_eq!(ends(&mut fixture, job, first, 0, 0), Reply::Stale);
        assert_eq!(ends(&mut fixture, job, over, 0, 0), Reply::Done);
        let exact = [(); 4].map(|()| creates(&mut fixture, job, wants(1, 1, 0)));
        assert_eq!(exact, [Ok(2), Ok(3), Ok(4), Ok(5)]);
        assert_eq!(creates(&mut fixture, job, wants(1, 1, 0)), Err(Errno::ESLURM_NODES_BUSY));
        assert_eq!(
            creates(&mut fixture, job, wants(1, 5, 0)),
            Err(Errno::ESLURM_TOO_MANY_REQUESTED_CPUS)
        );
    }
}

#[test]
fn memory_of_steps_is_counted_within_the_job() {
    for version in SHAPE_VERSIONS {
        let mut fixture = Fixture::at(version, 1);
        let job = allocation(&mut fixture, &["n1"]);
        let with = |mb| StepSpec { memory: Some(Memory::PerNode(mb)), ..wants(1, 1, 0) };
        creates(&mut fixture, job, with(3_000)).unwrap();
        assert_eq!(creates(&mut fixture, job, with(2_000)), Err(Errno::ESLURM_NODES_BUSY));
        assert_eq!(creates(&mut fixture, job, with(5_000)), Err(Errno::ESLURM_INVALID_TASK_MEMORY));
        creates(&mut fixture, job, with(1_000)).unwrap();
    }
}

#[test]
fn a_repeated_request_gets_the_same_step() {
    let mut fixture = Fixture::new(1);
    let job = allocation(&mut fixture, &["n1"]);
    let command = fixture.step_command(job, Some(RequestKey([7; 16])), wants(1, 1, WHOLE)).unwrap();
    let made = Reply::StepCreated { job, step: 0 };
    assert_eq!(
        [fixture.apply(&command).reply, fixture.apply(&command).reply],
        [made.clone(), made]
    );
}

#[test]
fn components_of_a_step_share_its_number() {
    for version in SHAPE_VERSIONS {
        let mut fixture = Fixture::at(version, 2);
        let job = allocation(&mut fixture, &["n1", "n2"]);
        let of = |component, number, node: &str| StepSpec {
            component: Some(component),
            number,
            nodes_required: vec![name(node)],
            ..wants(1, 1, 0)
        };
        let first = creates(&mut fixture, job, of(0, None, "n1")).unwrap();
        assert_eq!(steps::split(first), (0, Some(0)));
        let second = creates(&mut fixture, job, of(1, Some(0), "n2")).unwrap();
        assert_eq!(steps::split(second), (0, Some(1)));
        assert_eq!(
            creates(&mut fixture, job, of(1, Some(0), "n2")),
            Err(Errno::ESLURM_DUPLICATE_STEP_ID)
        );
        let beyond = of(steps::COMPONENTS_MAX, Some(0), "n2");
        assert_eq!(creates(&mut fixture, job, beyond), Err(Errno::ESLURM_DUPLICATE_STEP_ID));
        assert_eq!(
            creates(&mut fixture, job, StepSpec { nodes_max: 1, ..wants(1, 1, 0) }),
            Ok(1),
            "the next step is the next"
        );
    }
}

#[test]
fn nodes_named_or_left_out_are_respected() {
    for version in SHAPE_VERSIONS {
        let mut fixture = Fixture::at(version, 3);
        let job = allocation(&mut fixture, &["n1", "n2", "n3"]);
        let nodes = |fixture: &Fixture, step| {
            let step = fixture.cluster.step(job, step).unwrap();
            step.parts.iter().map(|part| part.node.to_string()).collect::<Vec<_>>().join(",")
        };
        let named = StepSpec { nodes_required: vec![name("n2")], ..wants(1, 1, 0) };
        let step = creates(&mut fixture, job, named).unwrap();
        assert_eq!(nodes(&fixture, step), "n2");
        let without = StepSpec { nodes_excluded: vec![name("n1")], ..wants(1, 1, 0) };
        let step = creates(&mut fixture, job, without).unwrap();
        assert_eq!(nodes(&fixture, step), "n3");
        let relative = StepSpec { relative: Some(1), ..wants(2, 2, 0) };
        let step = creates(&mut fixture, job, relative).unwrap();
        assert_eq!(nodes(&fixture, step), "n2,n3");
        let stranger = StepSpec { nodes_required: vec![name("n9")], ..wants(1, 1, 0) };
        assert_eq!(
            creates(&mut fixture, job, stranger),
            Err(Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE)
        );
    }
}

#[test]
fn job_end_removes_steps_and_notifies_the_client() {
    let mut fixture = Fixture::new(1);
    let job = allocation(&mut fixture, &["n1"]);
    let attempt = fixture.attempt(job);
    creates(&mut fixture, job, wants(1, 1, WHOLE)).unwrap();
    assert_eq!(fixture.orders(), [format!("notify {job} Allocated")]);
    let at = fixture.now;
    let delivered = |news| Operation::NoticeDelivered { job, attempt, news }.at(at);
    assert_eq!(fixture.apply(&delivered(AllocationNotice::Allocated)).reply, Reply::Done);
    assert_eq!(fixture.apply(&delivered(AllocationNotice::Allocated)).reply, Reply::Stale);
    fixture.cancels(job, ROOT);
    let orders = [format!("terminate {job} n1 Killed"), format!("notify {job} Over")];
    assert_eq!(fixture.orders(), orders);
    fixture.epilog(job, "n1");
    assert!(fixture.cluster.step(job, 0).is_none(), "a step outlived its job");
    assert_eq!(fixture.apply(&delivered(AllocationNotice::Over)).reply, Reply::Done);
    assert_eq!(fixture.cluster.steps_of(job), None);
}

#[test]
fn an_allocation_ends_with_the_status_of_its_client() {
    let mut fixture = Fixture::new(1);
    let job = allocation(&mut fixture, &["n1"]);
    let at = fixture.now;
    fixture.apply(&Operation::AllocationOver { job, by: ALICE, status: 3 << 8 }.at(at));
    assert_eq!(
        (fixture.state(job).as_str(), fixture.job(job).exit_status),
        ("Failed+COMPLETING", 768)
    );
}

fn requests_allocation(fixture: &mut Fixture) -> JobId {
    let (at, spec) = (fixture.now, Box::new(JobSpec { batch: None, ..spec() }));
    let command = Operation::Allocate {
        key: None,
        by: ALICE,
        spec,
        client: Box::new(client()),
        clusters: None,
    }
    .at(at);
    let Reply::Submitted { job, .. } = fixture.apply(&command).reply else { panic!("refused") };
    job
}

#[test]
fn the_client_of_a_cancelled_pending_allocation_is_notified() {
    let mut fixture = Fixture::new(1);
    let job = requests_allocation(&mut fixture);
    fixture.cancels(job, ROOT);
    assert_eq!(fixture.orders(), [format!("notify {job} Over")]);
    let (at, attempt) = (fixture.now, fixture.attempt(job));
    fixture
        .apply(&Operation::NoticeDelivered { job, attempt, news: AllocationNotice::Over }.at(at));
    assert_eq!(fixture.cluster.steps_of(job), None);
}

#[test]
fn a_client_learns_of_a_job_that_starts_and_ends_at_its_submit_time() {
    let mut fixture = Fixture::new(1);
    let job = requests_allocation(&mut fixture);
    fixture.starts(job, &["n1"]);
    fixture.cancels(job, ROOT);
    let news = &fixture.cluster.steps_of(job).unwrap().news;
    assert_eq!(*news, [AllocationNotice::Allocated, AllocationNotice::Over]);
}

#[test]
fn a_cancelled_allocation_keeps_the_first_status_of_its_client() {
    let mut fixture = Fixture::new(1);
    let job = allocation(&mut fixture, &["n1"]);
    fixture.cancels(job, ROOT);
    fixture.epilog(job, "n1");
    for status in [15, 9] {
        fixture.apply(&Operation::AllocationOver { job, by: ALICE, status }.at(fixture.now));
        assert_eq!((fixture.state(job).as_str(), fixture.job(job).exit_status), ("Cancelled", 15));
    }
}

#[test]
fn a_failed_node_kills_the_steps_without_no_kill() {
    let mut fixture = Fixture::new(2);
    let size = Size { nodes_min: 2, cpus_min: 2, ..spec().size };
    let job = fixture.try_submit(job_spec! { size, kill_on_node_fail: false, ..spec() }).unwrap();
    fixture.starts(job, &["n1", "n2"]);
    fixture.launches(job, "n1");
    let steps = [0, step_flags::NO_KILL]
        .map(|flags| creates(&mut fixture, job, wants(2, 2, flags | step_flags::OVERLAP)).unwrap());
    fixture.times_out("n2");
    let signals = steps.map(|step| fixture.cluster.step(job, step).unwrap().signals.len());
    assert_eq!(signals, [1, 0]);
}

#[test]
fn the_reason_describes_a_real_time_signal() {
    let mut fixture = Fixture::new(1);
    let job = allocation(&mut fixture, &["n1"]);
    fixture.apply(&Operation::AllocationOver { job, by: ALICE, status: 4022 }.at(fixture.now));
    assert_eq!(&*fixture.job(job).reason_text, "RaisedSignal:54(Real-time signal 20)");
}

#[test]
fn a_step_gets_another_time_limit_while_it_runs() {
    let mut fixture = Fixture::new(1);
    let job = allocation(&mut fixture, &["n1"]);
    let step = creates(&mut fixture, job, wants(1, 1, 0)).unwrap();
    let limit =
        |step| Operation::UpdateStep { job, step, time_limit: Limit::Max(1) }.at(fixture.now);
    let (all, other) = (limit(None), limit(Some(step + 1)));
    assert_eq!(fixture.cluster.step_limit_next(), None);
    let Reply::Refused(refusal) = fixture.apply(&other).reply else {
        panic!("there is no such step")
    };
    assert_eq!(refusal.errno, Errno::ESLURM_INVALID_JOB_ID);
    assert_eq!(fixture.apply(&all).reply, Reply::Done);
    assert_eq!(fixture.cluster.step_limit_next(), Some(fixture.now + Span::secs(60)));
}

#[test]
fn a_step_past_its_time_limit_is_ended_once() {
    let mut fixture = Fixture::new(1);
    let job = allocation(&mut fixture, &["n1"]);
    let limited = StepSpec { time_limit: Some(Limit::Max(1)), ..wants(1, 1, 0) };
    let step = creates(&mut fixture, job, limited).unwrap();
    let attempt = fixture.attempt(job);
    assert_eq!(fixture.cluster.step_limits_reached(fixture.now), []);
    fixture.passes(60);
    assert_eq!(fixture.cluster.step_limits_reached(fixture.now), [(job, attempt, step)]);
    let at = fixture.now;
    fixture.apply(&Operation::StepTimeLimitReached { job, attempt, step }.at(at));
    assert_eq!(fixture.cluster.step_limits_reached(fixture.now + Span::secs(9)), []);
    assert!(fixture.orders().contains(&format!("signal {job}.{step} 996")));
}

#[test]
fn task_count_defaults_to_the_available_cpus_before_version_20() {
    let mut fixture = Fixture::at(CLUSTER_VERSION_SHAPES - 1, 2);
    let job = allocation(&mut fixture, &["n1", "n2"]);
    let each = |cpus, nodes| StepSpec { cpus, tasks: 0, ..wants(nodes, 0, 0) };
    let step = creates(&mut fixture, job, each(2, 2)).unwrap();
    assert_eq!(tasks(&fixture, job, step), [vec![0, 1], vec![2, 3]]);
    assert_eq!(fixture.cluster.step(job, step).unwrap().spec.tasks, 4);
    assert_eq!(
        creates(&mut fixture, job, each(1, 1)),
        Err(Errno::ESLURM_NODES_BUSY),
        "no idle node"
    );
    for part in 0..2 {
        ends(&mut fixture, job, step, part, 0);
    }
    assert_eq!(creates(&mut fixture, job, each(5, 1)), Err(Errno::ESLURM_TOO_MANY_REQUESTED_CPUS));
    let one = StepSpec { nodes_max: 1, ..each(3, 1) };
    let step = creates(&mut fixture, job, one).unwrap();
    assert_eq!(tasks(&fixture, job, step), [vec![0]]);
}

#[test]
fn task_count_defaults_to_the_cpus_of_the_idle_nodes() {
    let mut fixture = Fixture::new(3);
    let job = allocation(&mut fixture, &["n1", "n2", "n3"]);
    let step = creates(&mut fixture, job, StepSpec { nodes_max: 1, ..wants(1, 0, 0) }).unwrap();
    assert_eq!(tasks(&fixture, job, step), [vec![0, 1, 2, 3]]);
    let step = creates(&mut fixture, job, wants(1, 0, 0)).unwrap();
    assert_eq!(tasks(&fixture, job, step), [vec![0, 1, 2, 3], vec![4, 5, 6, 7]]);
    assert_eq!(fixture.cluster.step(job, step).unwrap().spec.tasks, 8);
    assert_eq!(
        creates(&mut fixture, job, wants(1, 0, 0)),
        Err(Errno::ESLURM_NODES_BUSY),
        "no idle node"
    );
}

#[test]
fn commands_on_all_steps_of_a_job_take_linear_time() {
    let mut fixture = Fixture::new(1);
    let job = allocation(&mut fixture, &["n1"]);
    for _ in 0..100 {
        creates(&mut fixture, job, wants(1, 1, step_flags::OVERLAP)).unwrap();
    }
    let (at, attempt) = (fixture.now, fixture.attempt(job));
    for command in [
        Operation::UpdateStep { job, step: None, time_limit: Limit::Max(5) }.at(at),
        Operation::Kill { job, by: ALICE, signal: 9, flags: 0 }.at(at),
        Operation::EpilogComplete { job, attempt, node: name("n1"), rc: 0 }.at(at),
    ] {
        let (applied, _) = flurm_base::work::limit(1_000, || fixture.cluster.apply(&command));
        assert_eq!(applied.reply, Reply::Done);
    }
    assert_eq!((fixture.cluster.step(job, 0), fixture.state(job).as_str()), (None, "Cancelled"));
}

#[test]
fn a_step_from_before_the_finalization_keeps_its_cores_and_memory() {
    let mut fixture = Fixture::at(CLUSTER_VERSION_SHAPES - 1, 1);
    let job = allocation(&mut fixture, &["n1"]);
    let with = |tasks, mb| StepSpec { memory: Some(Memory::PerNode(mb)), ..wants(1, tasks, 0) };
    let earlier = creates(&mut fixture, job, with(2, 3_000)).unwrap();
    fixture.finalize(crate::FORMAT_VERSION);
    let busy = Reply::Refused(Errno::ESLURM_NODES_BUSY.into());
    assert_eq!(fixture.create_step(job, with(3, 1_000)), busy);
    assert_eq!(fixture.create_step(job, with(1, 2_000)), busy);
    assert_eq!(fixture.create_step(job, with(2, 1_000)), Reply::StepCreated { job, step: 1 });
    let cores = &fixture.cluster.step(job, 1).unwrap().parts[0].cores;
    assert_eq!(cores.iter().collect::<Vec<_>>(), [2, 3]);
    ends(&mut fixture, job, earlier, 0, 0);
    assert_eq!(fixture.create_step(job, with(2, 3_000)), Reply::StepCreated { job, step: 2 });
}

#[test]
fn the_steps_of_a_suspended_job_take_no_signal() {
    let mut fixture = Fixture::new(1);
    let job = allocation(&mut fixture, &["n1"]);
    let step = creates(&mut fixture, job, wants(1, 1, WHOLE)).unwrap();
    assert_eq!(fixture.suspends(job), Reply::Done);
    let kill =
        Operation::SignalStep { job, step, signal: 9, flags: 0, killer: None }.at(fixture.now);
    assert_eq!(
        fixture.apply(&kill).reply,
        Reply::Refused(Errno::ESLURM_TRANSITION_STATE_NO_UPDATE.into())
    );
}

#[test]
fn the_next_node_survives_a_snapshot() {
    let mut fixture = Fixture::new(3);
    let job = allocation(&mut fixture, &["n1", "n2", "n3"]);
    for (step, node) in (0..).zip(["n1", "n2", "n3", "n1"]) {
        fixture.create_step(job, StepSpec { nodes_max: 1, ..wants(1, 1, WHOLE) });
        assert_eq!(fixture.cluster.step(job, step).unwrap().nodes_open(), [name(node)]);
        ends(&mut fixture, job, step, 0, 0);
        fixture.cluster = Cluster::restore(&fixture.cluster.snapshot()).unwrap();
    }
}

#[test]
fn a_step_that_fails_on_its_nodes_uses_up_an_id() {
    let mut fixture = Fixture::new(2);
    let job = allocation(&mut fixture, &["n1", "n2"]);
    let too_large = Reply::Refused(Errno::ESLURM_TOO_MANY_REQUESTED_CPUS.into());
    assert_eq!(fixture.create_step(job, wants(2, 9, 0)), too_large);
    let node_without_task = Reply::StepFailed(Errno::ESLURM_BAD_TASK_COUNT.into());
    assert_eq!(fixture.create_step(job, wants(2, 1, 0)), node_without_task);
    assert_eq!(fixture.create_step(job, wants(2, 2, 0)), Reply::StepCreated { job, step: 1 });
}

#[test]
fn busy_step_is_pending_once_for_each_srun_until_a_step_ends() {
    let mut fixture = Fixture::new(1);
    let job = allocation(&mut fixture, &["n1"]);
    let of_srun =
        |srun_pid| StepSpec { host: Some("login".into()), port: 3, srun_pid, ..wants(1, 1, WHOLE) };
    let pending = |fixture: &Fixture| {
        Vec::from_iter(fixture.cluster.pending_steps(job).map(|step| step.srun_pid))
    };
    assert_eq!(creates(&mut fixture, job, of_srun(1)), Ok(0));
    for srun_pid in [2, 3, 2] {
        assert_eq!(creates(&mut fixture, job, of_srun(srun_pid)), Err(Errno::ESLURM_NODES_BUSY));
    }
    assert_eq!(pending(&fixture), [3, 2]);
    ends(&mut fixture, job, 0, 0, 0);
    assert_eq!(pending(&fixture), [0; 0]);
    assert_eq!(creates(&mut fixture, job, of_srun(2)), Ok(1));
    for srun_pid in 3..1_100 {
        _ = fixture.cluster.apply(&fixture.step_command(job, None, of_srun(srun_pid)).unwrap());
    }
    assert_eq!(pending(&fixture).len(), 1_000);
    fixture.cancels(job, ALICE);
    fixture.epilog(job, "n1");
    assert_eq!(pending(&fixture), [0; 0]);
}

#[test]
fn only_sigkill_for_a_step_outlasts_its_job() {
    let mut fixture = Fixture::new(1);
    let job = allocation(&mut fixture, &["n1"]);
    fixture.create_step(job, wants(1, 1, WHOLE));
    for signal in [10, 9] {
        let at = fixture.now;
        fixture
            .apply(&Operation::SignalStep { job, step: 0, signal, flags: 0, killer: None }.at(at));
    }
    fixture.cancels(job, ALICE);
    let signals = &fixture.cluster.step(job, 0).unwrap().signals;
    assert_eq!(Vec::from_iter(signals.iter().map(|request| request.signal)), [9]);
    // The node has not reported the step, which therefore has no status.
    fixture.epilog(job, "n1");
    assert_eq!(
        (fixture.state(job).as_str(), fixture.job(job).derived_exit_status),
        ("Cancelled", 0)
    );
}
