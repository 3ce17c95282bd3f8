//! Golden-file tests: every release reads what earlier releases wrote.
//!
//! Each line of `golden/vN.txt` holds a name and the hex encoding of a command or a snapshot. When
//! a stored type changes, increment `FORMAT_VERSION` and add a file; the old files must still
//! decode.

use std::collections::BTreeMap;

use flurm_base::{AttemptId, JobId, RequestKey, Time, hex};

use crate::test_support::{ALICE, Fixture, ROOT, facts, golden_config, name, spec};
use crate::{
    AllocClient, AllocationNotice, ArrayRequest, BatchEnd, CLUSTER_VERSION_FIRST, Cluster,
    ClusterAct, CodecError, Command, DownCause, FORMAT_VERSION, JobChanges, JobSpec, Limit,
    NodeChanges, NodeStateChange, Operation, PartitionName, Placement, PowerProgram, PowerStep,
    PriorityChange, Reason, Reply, RequeueFlags, SiteFactorAct, Start, StepSpec, TaskAct, TaskSet,
    job_spec,
};

/// Golden files, oldest first; the last is the current format.
const GOLDEN: [&str; 28] = [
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
    include_str!("../golden/v28.txt"),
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
    let (at, job, attempt, node) =
        (Time::from_micros(1_234_567), JobId(7), AttemptId(300), name("n1"));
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
    all.push(("schedule", Operation::schedule(vec![start], reasons).at(at)));
    let confirmed = Operation::LaunchConfirmed { job, attempt, node: node.clone() }.at(at);
    all.push(("launch_confirmed", confirmed));
    let failed = Operation::LaunchFailed { job, attempt, node: node.clone(), errno: 4022 }.at(at);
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
    all.push(("batch_complete", Operation::batch_complete(end).at(at)));
    all.push(("epilog_complete", Operation::EpilogComplete { job, attempt, node, rc: 1 }.at(at)));
    all.push((
        "signal_delivered",
        Operation::SignalDelivered { job, attempt, sequence: 3 }.at(Time::EPOCH),
    ));
    all.push(("time_limit_reached", Operation::TimeLimitReached { job, attempt }.at(at)));
    all.push(("warn", Operation::Warn { job, attempt }.at(at)));
    all.push(("purge", Operation::Purge.at(at)));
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
        end: Time::from_micros(at.micros() + 1),
        flags: crate::reservation_flags::MAINT,
        nodes: vec![node.clone()],
        users: vec!["root".into()],
        ..crate::Reservation::default()
    });
    vec![
        (
            "submit_het",
            Operation::SubmitHet {
                key: None,
                by,
                specs: vec![spec(), spec()],
                client: Some(Box::new(client())),
                submit_key: None,
            }
            .at(at),
        ),
        ("mark_passed", Operation::MarkPassed { job, attempt }.at(at)),
        ("mail_sent", Operation::MailSent { job, kind: 1, written: at }.at(at)),
        (
            "set_crontab",
            Operation::SetCrontab { by: ALICE, uid: 9, text: Some("a".into()), specs: Vec::new() }
                .at(at),
        ),
        ("of_burst", Operation::OfBurst { job, act: Box::new(crate::BurstAct::Begin) }.at(at)),
        ("program_ran", {
            let program = crate::JobProgram::Epilog;
            Operation::ProgramRan { job, attempt, program, failed: true }.at(at)
        }),
        ("node_prepared", {
            let node = crate::NodeName::from("n1");
            Operation::NodePrepared { job, attempt, node, errno: 4022 }.at(at)
        }),
        ("judge_reservation", Operation::EvaluateReservation { name: "r".into() }.at(at)),
        ("tune", Operation::Tune { tune: crate::Tune::DebugFlags { on: 4, off: 1 } }.at(at)),
        ("of_triggers", Operation::OfTriggers { act: Box::new(crate::TriggerAct::Ran(3)) }.at(at)),
        ("of_het", Operation::OfHet { by, leader: job, act: act.clone() }.at(at)),
        ("put_reservation", Operation::PutReservation { by, create: true, reservation }.at(at)),
        ("delete_reservation", Operation::DeleteReservation { by, name: "maint".into() }.at(at)),
        ("reservation_over", Operation::ReservationOver { name: "maint".into() }.at(at)),
        ("preempt", {
            let (partition, victims) = (PartitionName::from("main"), vec![(JobId(8), attempt)]);
            Operation::Preempt { job, attempt, partition, victims }.at(at)
        }),
        ("take_turns", {
            let (stop, go) = (vec![(JobId(8), attempt)], vec![(job, attempt)]);
            Operation::RotateTimeSlices { stop, go }.at(at)
        }),
        ("top", Operation::Top { by, jobs: vec![job, JobId(8)] }.at(at)),
        ("suspend", Operation::Suspend { job, by, resume: false }.at(at)),
        ("suspension_told", Operation::SuspendConfirmed { job, attempt, node, sequence }.at(at)),
        ("suspend_tasks", Operation::OfTasks { by, array: job, tasks: None, act }.at(at)),
    ]
}

fn arrays(at: Time) -> Vec<(&'static str, Command)> {
    let tasks = TaskSet::parse("1-7:2,20", 1001).expect("a good list");
    let array = Some(ArrayRequest { tasks: tasks.clone(), running_max: Some(2), step: 2 });
    let spec = Box::new(job_spec! { array: array.map(Box::new), ..spec() });
    let act = TaskAct::Kill { signal: 9, flags: 0 };
    let (by, array) = (ALICE, JobId(7));
    vec![
        ("submit_array", Operation::submit(None, by, spec).at(at)),
        ("of_tasks", Operation::OfTasks { by, array, tasks: Some(tasks), act }.at(at)),
    ]
}

fn steps(at: Time, job: JobId, attempt: AttemptId) -> Vec<(&'static str, Command)> {
    let (key, step) = (Some(RequestKey([9; 16])), 2);
    let client = Box::new(client());
    let reported = Operation::NoticeDelivered { job, attempt, news: AllocationNotice::Over }.at(at);
    let range = (0, 1);
    vec![
        (
            "allocate",
            Operation::Allocate { key, by: ALICE, spec: Box::new(spec()), client, clusters: None }
                .at(at),
        ),
        ("allocation_over", Operation::AllocationOver { job, by: ALICE, status: 256 }.at(at)),
        ("client_silent", Operation::ClientSilent { job, attempt }.at(at)),
        ("news_told", reported),
        (
            "create_step",
            Operation::PlaceStep {
                job,
                key,
                spec: Box::new(step_spec()),
                options: None,
                launch: None,
            }
            .at(at),
        ),
        (
            "step_part_ended",
            Operation::StepPartEnded { job, attempt, step, range, status: 9, usage: None }.at(at),
        ),
        (
            "signal_step",
            Operation::SignalStep { job, step, signal: 10, flags: 1, killer: None }.at(at),
        ),
        (
            "step_signal_delivered",
            Operation::StepSignalDelivered { job, attempt, step, sequence: 3 }.at(Time::EPOCH),
        ),
        (
            "update_step",
            Operation::UpdateStep { job, step: Some(step), time_limit: Limit::Max(5) }.at(at),
        ),
        ("step_time_limit_reached", Operation::StepTimeLimitReached { job, attempt, step }.at(at)),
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
        ("configure", Operation::configure(Box::new(golden_config(2))).at(at)),
        ("configure_accounts", Operation::configure(Box::new(accounts())).at(at)),
        ("submit", Operation::submit(key, ALICE, Box::new(spec())).at(at)),
        ("update", Operation::update(job, ROOT, Box::new(changes)).at(at)),
        ("requeue", Operation::Requeue { job, by: ALICE, flags }.at(at)),
        ("kill", Operation::Kill { job, by: ALICE, signal: 9, flags: 1 }.at(at)),
        (
            "update_partition",
            Operation::UpdatePartition { by: ROOT, create: true, partition }.at(at),
        ),
        ("delete_partition", Operation::DeletePartition { by: ROOT, partition: name }.at(at)),
    ]
}

/// A configuration with multifactor priority and associations.
fn accounts() -> crate::Config {
    let text = "QOS - high:Priority=5:Preempt=normal:GraceTime=9:MaxTRESPerUser=cpu=4,mem=2G\n\
                Parent - root\nAccount - a:Fairshare=3:GrpTRES=cpu=10:MaxWall=60\n\
                Parent - a\nUser - alice:Fairshare=parent:QOS=high:DefaultQOS=high";
    let load = |_: &str| Ok(text.to_owned());
    let mut parsed = flurm_conf::associations::parse(&load, "f").expect("it is good");
    // The released bytes have a root without a list.
    parsed.associations.list[0].qos.clear();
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
    let registered = Operation::NodeRegistered {
        node: node.clone(),
        facts: Box::new(facts()),
        running: vec![(job, attempt)],
        features: None,
    }
    .at(at);
    let responding =
        Operation::NodeResponding { node: node.clone(), cpu_load: Some(150), free_memory_mb: None }
            .at(at);
    let update =
        Operation::UpdateNode { node: node.clone(), by: ROOT, changes: Box::new(changes) }.at(at);
    vec![
        ("node_registered", registered),
        ("node_responding", responding),
        ("node_not_responding", Operation::NodeNotResponding { node: node.clone() }.at(at)),
        ("node_down", Operation::NodeDown { node, cause: DownCause::Silence }.at(at)),
        ("update_node", update),
        (
            "reboot",
            Operation::Reboot {
                node: name("n1"),
                by: ROOT,
                asap: true,
                next_state: Some(crate::next_states::RESUME),
                reason: Some("disk".into()),
            }
            .at(at),
        ),
        ("power", Operation::Power { step: PowerStep::Suspend, nodes: vec![name("n1")] }.at(at)),
        (
            "create_nodes",
            Operation::CreateNodes { nodes: golden_config(1).nodes, settings: None }.at(at),
        ),
        ("delete_node", Operation::DeleteNode { node: name("n1") }.at(at)),
        ("energy_used", {
            let used = crate::PowerUse { joules: 70, watts: 50, average_watts: 40, measured: at };
            Operation::EnergyUsed { readings: vec![(name("n1"), used)] }.at(at)
        }),
        ("power_told", {
            let (program, nodes) = (PowerProgram::Resume, vec![name("n1")]);
            Operation::PowerProgramRan { program, since: at, nodes }.at(at)
        }),
    ]
}

/// Commands that recover from faults.
fn recovery(at: Time, job: JobId, attempt: AttemptId) -> Vec<(&'static str, Command)> {
    let (node, since, fence) = (name("n1"), Time::from_micros(1_000), crate::FenceKind::PowerDown);
    vec![
        ("quarantine", Operation::Quarantine { job, attempt }.at(at)),
        ("users_found", Operation::UsersFound { uids: [("alice".into(), 1000)].into() }.at(at)),
        ("evaluate_dependencies", Operation::EvaluateDependencies.at(at)),
        ("node_lost", Operation::NodeLost { node: node.clone() }.at(at)),
        ("node_fenced", Operation::NodeFenced { node, since, fence }.at(at)),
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
    let access = |change| Operation::OfCluster { act: ClusterAct::Access(change) }.at(at);
    let membership =
        crate::Membership { gid: 100, gids: vec![7, 100], allowed: vec!["lab".into()] };
    let holder = crate::LeaseHolder::new(job, AttemptId(9), "n1".into());
    let (script, factors) = (Some("return 1".into()), vec![(job, -3)]);
    vec![
        ("checkpoint", Operation::OfCluster { act: ClusterAct::Checkpoint }.at(at)),
        ("finalize", Operation::OfCluster { act: ClusterAct::Finalize(18) }.at(at)),
        ("confirm", Operation::OfCluster { act: ClusterAct::Confirm }.at(at)),
        ("discard", Operation::OfCluster { act: ClusterAct::Discard { first: 5, last: 6 } }.at(at)),
        ("purge_expired", Operation::OfCluster { act: ClusterAct::PurgeExpired }.at(at)),
        ("purge_job", Operation::OfCluster { act: ClusterAct::PurgeJob(JobId(7)) }.at(at)),
        ("evaluate_job", Operation::OfCluster { act: ClusterAct::EvaluateJob(JobId(7)) }.at(at)),
        (
            "raise_priorities",
            Operation::OfCluster { act: ClusterAct::RaisePriorities(vec![job]) }.at(at),
        ),
        (
            "store_evaluations",
            Operation::OfCluster { act: ClusterAct::StoreEvaluations(vec![evaluation]) }.at(at),
        ),
        (
            "override",
            Operation::OfCluster {
                act: ClusterAct::Override {
                    kind: crate::Overridable::PartitionTopology,
                    subject: "main".into(),
                    value: Some("racks".into()),
                },
            }
            .at(at),
        ),
        (
            "change_suspend_exceptions",
            Operation::OfCluster {
                act: ClusterAct::ChangeSuspendExceptions(
                    crate::Overridable::SuspendExcNodes,
                    crate::ExceptionChange::Add("n1".into()),
                ),
            }
            .at(at),
        ),
        ("lease_lost", Operation::OfCluster { act: ClusterAct::LeaseLost(holder.clone()) }.at(at)),
        ("lease_fenced", Operation::OfCluster { act: ClusterAct::LeaseFenced(holder) }.at(at)),
        ("access_groups", access(crate::AccessChange::Groups(vec![JobId(7)], membership))),
        ("access_unknown", access(crate::AccessChange::Unknown(1001))),
        ("access_known", access(crate::AccessChange::Known(1001))),
        ("access_sign_out", access(crate::AccessChange::SignOut(1001))),
        ("begin_epoch", Operation::OfCluster { act: ClusterAct::BeginEpoch(epoch) }.at(at)),
        ("site_script", Operation::OfSiteFactor { act: SiteFactorAct::Script(script) }.at(at)),
        ("site_factors", Operation::OfSiteFactor { act: SiteFactorAct::Set(factors) }.at(at)),
    ]
}

fn schedule_selected(at: Time, job: JobId) -> Command {
    let gpu = crate::GresHeld { name: "gpu".into(), kind: None, count: 1, devices: vec![2] };
    let selected =
        vec![vec![crate::Chosen { cores: [1, 3].into_iter().collect(), gres: vec![gpu] }]];
    let reasons = vec![(job, crate::Reason::MaxMemPerLimit)];
    Operation::Schedule { starts: Vec::new(), selected, reasons, submission: None }.at(at)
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
    Operation::PlaceStep {
        job,
        key: None,
        spec: Box::new(step_spec()),
        options: Some(options),
        launch: None,
    }
    .at(at)
}

/// Raises the version of a cluster.
fn finalized(mut cluster: Cluster, version: u8) -> Cluster {
    cluster.apply(&Operation::OfCluster { act: ClusterAct::Finalize(version) }.at(Time::EPOCH));
    cluster
}

/// Commands that come from the accounting storage or feed it.
fn storage(at: Time, job: JobId, attempt: AttemptId) -> Vec<(&'static str, Command)> {
    let wanted = accounts().settings.accounting;
    let changes =
        crate::AssociationChanges::between(&Default::default(), &wanted.associations, &wanted.uids);
    let change = Box::new(crate::AssociationAct::Change(changes.expect("they differ")));
    let trim = crate::OutboxAct::Trim { queue: crate::Queue::Completions, epoch: 5, through: 6 };
    let max = crate::TaskUsage { value: 4, node: 1, task: 2 };
    let input = [(2, crate::TresUsage { max, total: 7, ..Default::default() })].into();
    let usage = Box::new(crate::StepUsage { user_us: 3, input, ..Default::default() });
    let report = Operation::StepPartEnded {
        job,
        attempt,
        step: 1,
        range: (0, 1),
        status: 9,
        usage: Some(usage),
    }
    .at(at);
    let request = crate::RequestId::new(7, RequestKey([9; 16]));
    vec![
        ("once_opening", request.opening(at, vec![1, 2], None)),
        ("once_part", request.part(at, 3, Operation::Purge.at(at))),
        ("of_associations", Operation::OfAssociations { act: change }.at(at)),
        ("trim_outbox", Operation::OfOutbox { act: Box::new(trim) }.at(at)),
        (
            "write_outbox",
            Operation::OfOutbox { act: Box::new(crate::OutboxAct::Write(vec![1, 2])) }.at(at),
        ),
        ("with_usage", report),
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
    let (at, request) = (Time::from_micros(1), crate::RequestId::new(7, RequestKey([9; 16])));
    let checkpoint = Operation::OfCluster { act: ClusterAct::Checkpoint }.at(at);
    cluster.apply(&request.opening(at, vec![1, 2], Some(checkpoint)));
    cluster.apply(&request.part(at, 1, Operation::DeleteNode { node: name("none") }.at(at)));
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
    let reply = fixture
        .apply(&Operation::Allocate { key, by: ALICE, spec, client, clusters: None }.at(at))
        .reply;
    let Reply::Submitted { job, .. } = reply else { panic!("{reply:?}") };
    fixture.starts(job, &["n1"]);
    let spec = Box::new(StepSpec { memory: None, ..step_spec() });
    let reply = fixture
        .apply(
            &Operation::PlaceStep { job, key, spec: spec.clone(), options: None, launch: None }
                .at(at),
        )
        .reply;
    assert_eq!(reply, Reply::Refused(crate::Errno::ESLURM_TOO_MANY_REQUESTED_CPUS.into()));
    let spec = Box::new(StepSpec { cpus: 1, tasks: 1, ..*spec });
    let reply = fixture
        .apply(&Operation::PlaceStep { job, key, spec, options: None, launch: None }.at(at))
        .reply;
    assert_eq!(reply, Reply::StepCreated { job, step: 0 });
    fixture
        .apply(&Operation::SignalStep { job, step: 0, signal: 10, flags: 0, killer: None }.at(at));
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
    for version in CLUSTER_VERSION_FIRST..=FORMAT_VERSION {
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
    let mut bytes = Operation::Purge.at(Time::EPOCH).encode();
    *bytes.last_mut().unwrap() = 200;
    let error = Command::decode(&bytes).expect_err("there is no such command");
    assert!(matches!(error, CodecError::Content(_)), "{error}");
}

#[test]
fn version_kind_and_content_errors_are_distinct() {
    let bytes = Operation::Purge.at(Time::EPOCH).encode();
    let mut newer = bytes.clone();
    newer[1] = FORMAT_VERSION + 1;
    let found = FORMAT_VERSION + 1;
    assert_eq!(Command::decode(&newer), Err(CodecError::Version { found }));
    assert_eq!(Cluster::restore(&bytes), Err(CodecError::Kind { found: Some(0xC1) }));
    assert_eq!(Command::decode(&[]), Err(CodecError::Kind { found: None }));
    let long = [bytes, vec![0]].concat();
    assert!(matches!(Command::decode(&long), Err(CodecError::Content(_))));
}
