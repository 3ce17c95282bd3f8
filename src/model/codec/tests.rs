//! Golden-file tests: every release reads what earlier releases wrote.
//!
//! Each line of `golden/vN.txt` holds a name and the hex encoding of a command or a snapshot. When
//! a stored type changes, increment `FORMAT_VERSION` and add a file; the old files must still
//! decode.

use std::collections::BTreeMap;

use flurm_base::{AttemptId, JobId, RequestKey, Time, hex};

use crate::test_support::{ALICE, Fixture, ROOT, facts, golden_config, name, spec};
use crate::{
    AllocClient, AllocationNotice, ArrayRequest, BatchEnd, CLUSTER_VERSION_OLDEST, Cluster,
    ClusterAct, CodecError, Command, DownCause, FORMAT_VERSION, JobChanges, JobSpec, Limit,
    NodeChanges, NodeStateChange, PartitionName, Placement, PowerProgram, PowerStep,
    PriorityChange, Reason, Reply, RequeueFlags, SiteFactorAct, Start, StepSpec, TaskAct, TaskSet,
};

/// Golden files, oldest first; the last is the current format.
const GOLDEN: [&str; 27] = [
    include_str!("../golden/v1.txt"),
    include_str!("../golden/v2.txt"),
    include_str!("../golden/v3.txt"),
    include_str!("../golden/v4.txt"),
    include_str!("../golden/v5.txt"),
    include_str!("../golden/v6.txt"),
    include_str!("../golden/v7.txt"),
    include_str!("../golden/v8.txt"),
    include_str!("../golden/v9.txt"),
    include_str!("../golden/v10.txt"),
    include_str!("../golden/v11.txt"),
    include_str!("../golden/v12.txt"),
    include_str!("../golden/v13.txt"),
    include_str!("../golden/v14.txt"),
    include_str!("../golden/v15.txt"),
    include_str!("../golden/v16.txt"),
    include_str!("../golden/v17.txt"),
    include_str!("../golden/v18.txt"),
    include_str!("../golden/v19.txt"),
    include_str!("../golden/v20.txt"),
    include_str!("../golden/v21.txt"),
    include_str!("../golden/v22.txt"),
    include_str!("../golden/v23.txt"),
    include_str!("../golden/v24.txt"),
    include_str!("../golden/v25.txt"),
    include_str!("../golden/v26.txt"),
    include_str!("../golden/v27.txt"),
];

fn golden(version: usize) -> BTreeMap<&'static str, Vec<u8>> {
    let entry = |line: &'static str| {
        let (name, bytes) = line.split_once(' ').expect("a name and bytes");
        (name, hex::decode(bytes).expect("hexadecimal"))
    };
    GOLDEN[version - 1].lines().map(entry).collect()
}

/// One command of every kind.
fn commands() -> Vec<(&'static str, Command)> {
    let (at, job, attempt, node) = (Time(1_234_567), JobId(7), AttemptId(300), name("n1"));
    let mut all = user_commands(at, job);
    all.extend(nodes(at, job, attempt));
    all.extend(recovery(at, job, attempt));
    all.extend(storage(at, job, attempt));
    all.extend(whole_cluster(at, job));
    all.push(("schedule_selected", schedule_selected(at, job)));
    all.push(("packed", crate::packing::tests::golden_command()));
    all.push(("place_step", place_step(at, job)));
    all.extend(crate::federation::tests::golden_commands(at, job));
    let part = Placement {
        node: node.clone(),
        cpus: 2,
        memory_mb: 99,
        tasks: 1,
        whole_node: true,
        shared: false,
        gres: Vec::new(),
    };
    let partition = PartitionName::from("main");
    let start = Start { job, attempt, partition, placements: vec![part], time_limit: None };
    let reasons = vec![(JobId(8), Reason::Resources)];
    all.push(("schedule", Command::Schedule { at, starts: vec![start], reasons }));
    let confirmed = Command::LaunchConfirmed { at, job, attempt, node: node.clone() };
    all.push(("launch_confirmed", confirmed));
    let failed = Command::LaunchFailed { at, job, attempt, node: node.clone(), errno: 4022 };
    all.push(("launch_failed", failed));
    let end = BatchEnd {
        job,
        attempt,
        node: node.clone(),
        status: 256,
        errno: 0,
        out_of_memory: false,
        node_restarted: true,
    };
    all.push(("batch_complete", Command::BatchComplete { at, end }));
    all.push(("epilog_complete", Command::EpilogComplete { at, job, attempt, node, rc: 1 }));
    all.push(("signal_delivered", Command::SignalDelivered { job, attempt, sequence: 3 }));
    all.push(("time_limit_reached", Command::TimeLimitReached { at, job, attempt }));
    all.push(("warn", Command::Warn { at, job, attempt }));
    all.push(("purge", Command::Purge { at }));
    all.extend(arrays(at));
    all.extend(steps(at, job, attempt));
    all.extend(suspensions(at, job, attempt));
    all
}

fn suspensions(at: Time, job: JobId, attempt: AttemptId) -> Vec<(&'static str, Command)> {
    let (node, sequence, by) = (name("n1"), 3, ROOT);
    let act = TaskAct::Suspend { resume: true };
    let reservation = Box::new(crate::Reservation {
        name: "maint".into(),
        start: at,
        end: Time(at.0 + 1),
        flags: crate::reservation_flags::MAINT,
        nodes: vec![node.clone()],
        users: vec!["root".into()],
        ..crate::Reservation::default()
    });
    vec![
        (
            "submit_het",
            Command::SubmitHet {
                at,
                key: None,
                by,
                specs: vec![spec(), spec()],
                client: Some(Box::new(client())),
            },
        ),
        ("mark_passed", Command::MarkPassed { at, job, attempt }),
        ("mail_sent", Command::MailSent { at, job, kind: 1, written: at }),
        (
            "set_crontab",
            Command::SetCrontab {
                at,
                by: ALICE,
                uid: 9,
                text: Some("a".into()),
                specs: Vec::new(),
            },
        ),
        ("of_burst", Command::OfBurst { at, job, act: Box::new(crate::BurstAct::Begin) }),
        ("program_ran", {
            let program = crate::JobProgram::Epilog;
            Command::ProgramRan { at, job, attempt, program, failed: true }
        }),
        ("node_prepared", {
            let node = crate::NodeName::from("n1");
            Command::NodePrepared { at, job, attempt, node, errno: 4022 }
        }),
        ("judge_reservation", Command::JudgeReservation { at, name: "r".into() }),
        ("tune", Command::Tune { at, tune: crate::Tune::DebugFlags { on: 4, off: 1 } }),
        ("of_triggers", Command::OfTriggers { at, act: Box::new(crate::TriggerAct::Ran(3)) }),
        ("of_het", Command::OfHet { at, by, leader: job, act: act.clone() }),
        ("put_reservation", Command::PutReservation { at, by, create: true, reservation }),
        ("delete_reservation", Command::DeleteReservation { at, by, name: "maint".into() }),
        ("reservation_over", Command::ReservationOver { at, name: "maint".into() }),
        ("preempt", {
            let (partition, victims) = (PartitionName::from("main"), vec![(JobId(8), attempt)]);
            Command::Preempt { at, job, attempt, partition, victims }
        }),
        ("take_turns", {
            let (stop, go) = (vec![(JobId(8), attempt)], vec![(job, attempt)]);
            Command::TakeTurns { at, stop, go }
        }),
        ("top", Command::Top { at, by, jobs: vec![job, JobId(8)] }),
        ("suspend", Command::Suspend { at, job, by, resume: false }),
        ("suspension_told", Command::SuspensionTold { at, job, attempt, node, sequence }),
        ("suspend_tasks", Command::OfTasks { at, by, array: job, tasks: None, act }),
    ]
}

fn arrays(at: Time) -> Vec<(&'static str, Command)> {
    let tasks = TaskSet::parse("1-7:2,20", 1001).expect("a good list");
    let array = Some(ArrayRequest { tasks: tasks.clone(), running_max: Some(2), step: 2 });
    let spec = Box::new(JobSpec { array: array.map(Box::new), ..spec() });
    let act = TaskAct::Kill { signal: 9, flags: 0 };
    let (by, array) = (ALICE, JobId(7));
    vec![
        ("submit_array", Command::Submit { at, key: None, by, spec }),
        ("of_tasks", Command::OfTasks { at, by, array, tasks: Some(tasks), act }),
    ]
}

fn steps(at: Time, job: JobId, attempt: AttemptId) -> Vec<(&'static str, Command)> {
    let (key, step) = (Some(RequestKey([9; 16])), 2);
    let client = Box::new(client());
    let reported = Command::NewsTold { at, job, attempt, news: AllocationNotice::Over };
    let range = (0, 1);
    vec![
        ("allocate", Command::Allocate { at, key, by: ALICE, spec: Box::new(spec()), client }),
        ("allocation_over", Command::AllocationOver { at, job, by: ALICE, status: 256 }),
        ("client_silent", Command::ClientSilent { at, job, attempt }),
        ("news_told", reported),
        ("create_step", Command::CreateStep { at, job, key, spec: Box::new(step_spec()) }),
        ("step_part_ended", Command::StepPartEnded { at, job, attempt, step, range, status: 9 }),
        ("signal_step", Command::SignalStep { at, job, step, signal: 10, flags: 1 }),
        ("step_signal_delivered", Command::StepSignalDelivered { job, attempt, step, sequence: 3 }),
        (
            "update_step",
            Command::UpdateStep { at, job, step: Some(step), time_limit: Limit::Max(5) },
        ),
        ("step_time_limit_reached", Command::StepTimeLimitReached { at, job, attempt, step }),
    ]
}

fn client() -> AllocClient {
    AllocClient {
        host: String::from("login"),
        allocation_port: 40_001,
        message_port: 40_002,
        release: 0x2a00,
    }
}

fn step_spec() -> StepSpec {
    StepSpec {
        nodes_min: Some(1),
        cpus: 2,
        tasks: 2,
        memory: Some(crate::Memory::PerCpu(100)),
        flags: 8,
        distribution: 2,
        time_limit: Some(Limit::Max(5)),
        name: String::from("hostname"),
        host: Some(String::from("login")),
        port: 40_003,
        client_release: 0x2a00,
        ..StepSpec::default()
    }
}

fn user_commands(at: Time, job: JobId) -> Vec<(&'static str, Command)> {
    let key = Some(RequestKey([9; 16]));
    let changes = JobChanges {
        priority: Some(PriorityChange::Hold { as_user: true }),
        time_limit: Some(Limit::Unlimited),
        comment: Some(String::from("why")),
        ..JobChanges::default()
    };
    let flags = RequeueFlags { hold: true, ..RequeueFlags::default() };
    let partition = Box::new(golden_config(2).partitions[1].clone());
    let name = PartitionName::from("short");
    vec![
        ("configure", Command::Configure { at, config: Box::new(golden_config(2)) }),
        ("configure_accounts", Command::Configure { at, config: Box::new(accounts()) }),
        ("submit", Command::Submit { at, key, by: ALICE, spec: Box::new(spec()) }),
        ("update", Command::Update { at, job, by: ROOT, changes: Box::new(changes) }),
        ("requeue", Command::Requeue { at, job, by: ALICE, flags }),
        ("kill", Command::Kill { at, job, by: ALICE, signal: 9, flags: 1 }),
        ("update_partition", Command::UpdatePartition { at, by: ROOT, create: true, partition }),
        ("delete_partition", Command::DeletePartition { at, by: ROOT, partition: name }),
    ]
}

/// A configuration with multifactor priority and associations.
fn accounts() -> crate::Config {
    let text = "QOS - high:Priority=5:Preempt=normal:GraceTime=9:MaxTRESPerUser=cpu=4,mem=2G\n\
                Parent - root\nAccount - a:Fairshare=3:GrpTRES=cpu=10:MaxWall=60\n\
                Parent - a\nUser - alice:Fairshare=parent:QOS=high:DefaultQOS=high";
    let load = |_: &str| Ok(text.to_owned());
    let parsed = flurm_conf::associations::parse(&load, "f").expect("it is good");
    let mut config = golden_config(1);
    config.settings.priority = Some(crate::Multifactor {
        age: 1,
        tres: vec![("cpu".into(), 1_500)],
        age_max: flurm_base::Span::secs(60),
        ..crate::Multifactor::default()
    });
    config.settings.accounting = crate::Accounting {
        enforce: crate::enforce::LIMITS,
        associations: parsed.associations,
        uids: BTreeMap::from([("alice".into(), 1000)]),
        ..crate::Accounting::default()
    };
    config
}

fn nodes(at: Time, job: JobId, attempt: AttemptId) -> Vec<(&'static str, Command)> {
    let node = name("n1");
    let changes = NodeChanges {
        state: Some(NodeStateChange::Drain),
        reason: Some(String::from("disk")),
        ..NodeChanges::default()
    };
    let registered = Command::NodeRegistered {
        at,
        node: node.clone(),
        facts: Box::new(facts()),
        running: vec![(job, attempt)],
    };
    let responding = Command::NodeResponding {
        at,
        node: node.clone(),
        cpu_load: Some(150),
        free_memory_mb: None,
    };
    let update =
        Command::UpdateNode { at, node: node.clone(), by: ROOT, changes: Box::new(changes) };
    vec![
        ("node_registered", registered),
        ("node_responding", responding),
        ("node_not_responding", Command::NodeNotResponding { at, node: node.clone() }),
        ("node_down", Command::NodeDown { at, node, cause: DownCause::Silence }),
        ("update_node", update),
        (
            "reboot",
            Command::Reboot {
                at,
                node: name("n1"),
                by: ROOT,
                asap: true,
                next_state: Some(crate::next_states::RESUME),
                reason: Some("disk".into()),
            },
        ),
        ("power", Command::Power { at, step: PowerStep::Suspend, nodes: vec![name("n1")] }),
        ("create_nodes", Command::CreateNodes { at, nodes: golden_config(1).nodes }),
        ("delete_node", Command::DeleteNode { at, node: name("n1") }),
        ("energy_used", {
            let used = crate::PowerUse { joules: 70, watts: 50, average_watts: 40, measured: at };
            Command::EnergyUsed { at, readings: vec![(name("n1"), used)] }
        }),
        ("power_told", {
            let (program, nodes) = (PowerProgram::Resume, vec![name("n1")]);
            Command::PowerTold { at, program, since: at, nodes }
        }),
    ]
}

/// Commands that recover from faults.
fn recovery(at: Time, job: JobId, attempt: AttemptId) -> Vec<(&'static str, Command)> {
    let (node, since, fence) = (name("n1"), Time(1_000), crate::FenceKind::PowerDown);
    vec![
        ("quarantine", Command::Quarantine { at, job, attempt }),
        ("users_found", Command::UsersFound { at, uids: [("alice".into(), 1000)].into() }),
        ("evaluate_dependencies", Command::EvaluateDependencies { at }),
        ("node_lost", Command::NodeLost { at, node: node.clone() }),
        ("node_fenced", Command::NodeFenced { at, node, since, fence }),
    ]
}

/// Commands that concern the cluster as a whole.
fn whole_cluster(at: Time, job: JobId) -> Vec<(&'static str, Command)> {
    let controller = crate::ControllerConf { id: 2, name: "c2".into(), ..Default::default() };
    let epoch = crate::NewEpoch { job_id_next: Some(9), controllers: vec![controller] };
    let evaluation = crate::Evaluation {
        job,
        attempt: AttemptId(9),
        target: "main".into(),
        nodes: Some(2),
        cpus: Some(8),
    };
    let holder = crate::LeaseHolder::new(job, AttemptId(9), "n1".into());
    let (script, factors) = (Some("return 1".into()), vec![(job, -3)]);
    vec![
        ("checkpoint", Command::OfCluster { at, act: ClusterAct::Checkpoint }),
        ("finalize", Command::OfCluster { at, act: ClusterAct::Finalize(18) }),
        ("confirm", Command::OfCluster { at, act: ClusterAct::Confirm }),
        ("discard", Command::OfCluster { at, act: ClusterAct::Discard { first: 5, last: 6 } }),
        ("purge_expired", Command::OfCluster { at, act: ClusterAct::PurgeExpired }),
        ("purge_job", Command::OfCluster { at, act: ClusterAct::PurgeJob(JobId(7)) }),
        ("evaluate_job", Command::OfCluster { at, act: ClusterAct::EvaluateJob(JobId(7)) }),
        (
            "raise_priorities",
            Command::OfCluster { at, act: ClusterAct::RaisePriorities(vec![job]) },
        ),
        (
            "store_evaluations",
            Command::OfCluster { at, act: ClusterAct::StoreEvaluations(vec![evaluation]) },
        ),
        (
            "override",
            Command::OfCluster {
                at,
                act: ClusterAct::Override {
                    kind: crate::Extension::PartitionTopology,
                    subject: "main".into(),
                    value: Some("racks".into()),
                },
            },
        ),
        (
            "change_suspend_exceptions",
            Command::OfCluster {
                at,
                act: ClusterAct::ChangeSuspendExceptions(
                    crate::Extension::SuspendExcNodes,
                    crate::ExceptionChange::Add("n1".into()),
                ),
            },
        ),
        ("lease_lost", Command::OfCluster { at, act: ClusterAct::LeaseLost(holder.clone()) }),
        ("lease_fenced", Command::OfCluster { at, act: ClusterAct::LeaseFenced(holder) }),
        ("begin_epoch", Command::OfCluster { at, act: ClusterAct::BeginEpoch(epoch) }),
        ("site_script", Command::OfSiteFactor { at, act: SiteFactorAct::Script(script) }),
        ("site_factors", Command::OfSiteFactor { at, act: SiteFactorAct::Set(factors) }),
    ]
}

fn schedule_selected(at: Time, job: JobId) -> Command {
    let gpu = crate::GresHeld { name: "gpu".into(), kind: None, count: 1, devices: vec![2] };
    let selected =
        vec![vec![crate::Chosen { cores: [1, 3].into_iter().collect(), gres: vec![gpu] }]];
    let reasons = vec![(job, crate::Reason::MaxMemPerLimit)];
    Command::ScheduleSelected { at, starts: Vec::new(), selected, reasons }
}

fn place_step(at: Time, job: JobId) -> Command {
    let options = Box::new(crate::shape::step::StepOptions {
        threads_per_core: Some(1),
        tasks_per_core: Some(2),
        tasks_per_gpu: Some(3),
        plane_size: Some(4),
        cpu_freq: [Some(5), None, Some(6)],
        cpus_per_task: 7,
    });
    Command::PlaceStep { at, job, key: None, spec: Box::new(step_spec()), options }
}

/// Raises the version of a cluster.
fn finalized(mut cluster: Cluster, version: u8) -> Cluster {
    cluster.apply(&Command::OfCluster { at: Time(0), act: ClusterAct::Finalize(version) });
    cluster
}

/// Commands that come from the accounting storage or feed it.
fn storage(at: Time, job: JobId, attempt: AttemptId) -> Vec<(&'static str, Command)> {
    let wanted = accounts().settings.accounting;
    let changes =
        crate::AssociationChanges::between(&Default::default(), &wanted.associations, &wanted.uids);
    let change = Box::new(crate::AssociationAct::Change(changes.expect("they differ")));
    let trim = crate::OutboxAct::Trim { queue: crate::Queue::Completions, epoch: 5, through: 6 };
    let report = Command::StepPartEnded { at, job, attempt, step: 1, range: (0, 1), status: 9 };
    let max = crate::TaskUsage { value: 4, node: 1, task: 2 };
    let input = [(2, crate::TresUsage { max, total: 7, ..Default::default() })].into();
    let usage = Box::new(crate::StepUsage { user_us: 3, input, ..Default::default() });
    let request = crate::RequestId::new(7, RequestKey([9; 16]));
    vec![
        ("once_opening", request.opening(at, vec![1, 2], None)),
        ("once_part", request.part(at, 3, Command::Purge { at })),
        ("of_associations", Command::OfAssociations { at, act: change }),
        ("trim_outbox", Command::OfOutbox { at, act: Box::new(trim) }),
        (
            "write_outbox",
            Command::OfOutbox { at, act: Box::new(crate::OutboxAct::Write(vec![1, 2])) },
        ),
        ("with_usage", Command::WithUsage { report: Box::new(report), usage }),
    ]
}

/// A cluster whose outboxes hold records of jobs, steps and nodes.
fn cluster_with_backlog() -> Cluster {
    let mut fixture = fixture_before_suspensions();
    let mut config = golden_config(2);
    let (storage, flags) = (crate::Storage::Embedded, crate::store_flags::SCRIPT);
    config.settings.recording =
        crate::Recording { storage, backlog_max: 99, flags, completions: true };
    fixture.configure(config);
    let job = fixture.runs("n1");
    fixture.suspends(job);
    fixture.cancels(job, ROOT);
    fixture.epilog(job, "n1");
    fixture.operator("n2", NodeStateChange::Down);
    fixture.cluster
}

/// Adds a receipt with a success and a refusal, if the cluster's version has receipts.
fn with_receipt(mut cluster: Cluster) -> Cluster {
    let (at, request) = (Time(1), crate::RequestId::new(7, RequestKey([9; 16])));
    let checkpoint = Command::OfCluster { at, act: ClusterAct::Checkpoint };
    cluster.apply(&request.opening(at, vec![1, 2], Some(checkpoint)));
    cluster.apply(&request.part(at, 1, Command::DeleteNode { at, node: name("none") }));
    cluster
}

/// A cluster with a job in each stage of its life.
fn cluster() -> Cluster {
    let mut fixture = fixture_before_suspensions();
    let stopped = fixture.runs("n1");
    fixture.passes(60);
    assert_eq!(fixture.suspends(stopped), Reply::Done);
    fixture.cluster
}

/// Like `cluster`, limited to what formats before 6 can represent.
fn cluster_before_suspensions() -> Cluster {
    fixture_before_suspensions().cluster
}

fn fixture_before_suspensions() -> Fixture {
    let mut fixture = fixture_before_steps();
    let (at, key) = (fixture.now, None);
    let spec = Box::new(JobSpec { batch: None, ..spec() });
    let client = Box::new(client());
    let reply = fixture.apply(&Command::Allocate { at, key, by: ALICE, spec, client }).reply;
    let Reply::Submitted { job, .. } = reply else { panic!("{reply:?}") };
    fixture.starts(job, &["n1"]);
    let spec = Box::new(StepSpec { memory: None, ..step_spec() });
    let reply = fixture.apply(&Command::CreateStep { at, job, key, spec: spec.clone() }).reply;
    assert_eq!(reply, Reply::Refused(crate::Errno::TooManyRequestedCpus.into()));
    let spec = Box::new(StepSpec { cpus: 1, tasks: 1, ..*spec });
    let reply = fixture.apply(&Command::CreateStep { at, job, key, spec }).reply;
    assert_eq!(reply, Reply::StepCreated { job, step: 0 });
    fixture.apply(&Command::SignalStep { at, job, step: 0, signal: 10, flags: 0 });
    fixture
}

/// Like `cluster`, limited to what formats before 4 can represent.
fn cluster_before_steps() -> Cluster {
    fixture_before_steps().cluster
}

fn fixture_before_steps() -> Fixture {
    let mut fixture = Fixture::golden();
    let ended = fixture.runs("n1");
    fixture.ends(ended, "n1", 256);
    fixture.epilog(ended, "n1");
    let ending = fixture.runs("n1");
    fixture.cancels(ending, ALICE);
    fixture.runs("n2");
    let launching = fixture.submits();
    fixture.starts(launching, &["n2"]);
    let held = fixture.submits();
    fixture.holds(held, ROOT);
    fixture.submit_with(Some(RequestKey([1; 16])), ALICE, spec()).expect("accepted");
    fixture.operator("n2", NodeStateChange::Drain);
    fixture
}

/// The golden entries of a version that this release can write.
fn written(version: u8) -> BTreeMap<&'static str, Vec<u8>> {
    let (plain, backlog) = (finalized(cluster(), version), cluster_with_backlog());
    let commands = commands().into_iter();
    let commands = commands.filter_map(|(name, one)| Some((name, one.encode_for(&plain).ok()?)));
    let snapshots = [
        ("snapshot", plain.snapshot()),
        ("backlog", with_receipt(finalized(backlog, version)).snapshot()),
    ];
    let packed = (version >= crate::CLUSTER_VERSION_PACKING)
        .then(|| ("texts", crate::packing::tests::golden_cluster(version).snapshot()));
    commands.chain(snapshots).chain(packed).collect()
}

/// During an upgrade, this release must write exactly what the previous one does.
#[test]
fn every_writable_version_keeps_its_bytes() {
    assert_eq!(GOLDEN.len(), usize::from(FORMAT_VERSION));
    let mut differing = String::new();
    for version in CLUSTER_VERSION_OLDEST..=FORMAT_VERSION {
        let (golden, written) = (golden(version.into()), written(version));
        for (name, bytes) in written.iter().filter(|(name, bytes)| golden.get(*name) != Some(bytes))
        {
            differing.push_str(&format!("\nv{version} {name} {}", hex::encode(bytes)));
        }
        assert!(golden.keys().all(|name| written.contains_key(name)), "version {version}");
    }
    assert!(differing.is_empty(), "the bytes differ:{differing}");
}

#[test]
fn a_restored_snapshot_is_consistent() {
    let restored = Cluster::restore(&golden(GOLDEN.len())["snapshot"]).expect("it is readable");
    assert_eq!(restored.check(), Ok(()));
    assert_eq!(restored.outstanding().count(), 4);
}

/// Formats before 12 do not record whether memory was requested explicitly.
fn without_memory_set(mut cluster: Cluster) -> Cluster {
    cluster.jobs.update_all(|job| {
        let mut spec = (*job.spec).clone();
        spec.requests.bitflags &= !crate::MEMORY_SET;
        job.spec = spec.into();
    });
    cluster
}

/// Formats before 12 record CPU counts but not cores.
fn without_cores(mut cluster: Cluster) -> Cluster {
    cluster.jobs.update_all(|job| {
        let shares = job.allocation.iter_mut().flat_map(|all| &mut all.shares);
        shares.for_each(|share| share.cores.clear());
    });
    cluster.steps.update_all(|steps| {
        let parts = steps.running.values_mut().flat_map(|step| &mut step.parts);
        parts.for_each(|part| part.cores.clear());
    });
    cluster.reindex();
    cluster
}

#[test]
fn all_formats_decode() {
    let today: BTreeMap<&str, Command> = commands().into_iter().collect();
    for version in 1..=FORMAT_VERSION {
        for (name, bytes) in golden(version.into()) {
            if name == "snapshot" {
                let restored = Cluster::restore(&bytes).expect("it is readable");
                let expected = match version {
                    ..4 => cluster_before_steps(),
                    4..6 => cluster_before_suspensions(),
                    6.. => finalized(cluster(), version),
                };
                let expected = if version < 12 {
                    without_cores(without_memory_set(expected))
                } else {
                    expected
                };
                assert!(restored == expected, "the snapshot of version {version}");
                continue;
            }
            if name == "texts" {
                crate::packing::tests::check_golden_cluster(&Cluster::restore(&bytes).unwrap());
                continue;
            }
            if name == "backlog" {
                let expected = with_receipt(finalized(cluster_with_backlog(), version));
                assert!(Cluster::restore(&bytes).expect("it is readable") == expected);
                continue;
            }
            let read = Command::decode(&bytes);
            assert_eq!(read.as_ref(), Ok(&today[name]), "{name} of version {version}");
        }
    }
}

#[test]
fn an_unknown_kind_of_command_is_an_error_and_not_skipped() {
    let mut bytes = Command::Purge { at: Time(0) }.encode();
    bytes[2] = 200;
    let error = Command::decode(&bytes).expect_err("there is no such command");
    assert!(matches!(error, CodecError::Content(_)), "{error}");
}

#[test]
fn version_kind_and_content_errors_are_distinct() {
    let bytes = Command::Purge { at: Time(0) }.encode();
    let mut newer = bytes.clone();
    newer[1] = FORMAT_VERSION + 1;
    let found = FORMAT_VERSION + 1;
    assert_eq!(Command::decode(&newer), Err(CodecError::Version { found }));
    assert_eq!(Cluster::restore(&bytes), Err(CodecError::Kind { found: Some(0xC1) }));
    assert_eq!(Command::decode(&[]), Err(CodecError::Kind { found: None }));
    let long = [bytes, vec![0]].concat();
    assert!(matches!(Command::decode(&long), Err(CodecError::Content(_))));
}
