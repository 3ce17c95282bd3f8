//! Tests of the rules of cluster version 22. The expected values follow Slurm 26.05's source.

use std::collections::BTreeMap;

use flurm_base::JobId;

use crate::test_support::{ALICE, Fixture, ROOT, config, spec};
use crate::{
    Accounting, ArrayRequest, AssociationSource, Config, EnforcePartLimits, Errno, JobBase,
    JobChanges, JobSpec, Limit, LimitUsage, Memory, Operation, PartitionConf, Reason, Reply,
    TaskSet, enforce, job_spec,
};

/// Alice is in account `b` below `a`, with the QOS `q`. No partition has a `DefaultTime`.
fn site_config(of_a: &str, of_qos: &str) -> Config {
    let text = format!(
        "QOS - q:{of_qos}\nQOS - single:MaxSubmitJobsPerUser=1\nAccount - a:QOS=q:{of_a}\n\
         Parent - a\nAccount - b\nParent - b\nUser - alice"
    );
    let parsed = flurm_conf::associations::parse(&|_: &str| Ok(text.clone()), "f");
    let mut config = config(2);
    config.partitions[0].time_default = None;
    config.settings.accounting = Accounting {
        enforce: enforce::ASSOCIATIONS | enforce::LIMITS,
        source: AssociationSource::File,
        associations: parsed.expect("the file is valid").associations,
        uids: BTreeMap::from([("alice".into(), ALICE.uid)]),
        ..Accounting::default()
    };
    config
}

fn start(config: Config) -> Fixture {
    let mut fixture = Fixture::new(2);
    fixture.configure(config);
    fixture
}

fn site(of_a: &str, of_qos: &str) -> Fixture {
    start(site_config(of_a, of_qos))
}

/// A job of two CPUs.
fn job(minutes: Option<u32>) -> JobSpec {
    let mut spec = job_spec! { time_limit: minutes.map(Limit::Max), ..spec() };
    spec.size.cpus_min = 2;
    spec
}

fn in_partitions(names: &[&str]) -> JobSpec {
    job_spec! { partitions: names.iter().map(|name| (*name).into()).collect(), ..spec() }
}

fn pending_reason(fixture: &Fixture, id: JobId) -> &'static str {
    let (usage, job) = (LimitUsage::new(&fixture.cluster, fixture.now), fixture.job(id));
    let limits = usage.of_job(&job.spec, &job.partition, job.spec.time_limit);
    let found = limits.before_selection(job.time_limit_fixed).or_else(|| limits.on_any_nodes());
    found.map_or(Reason::None, |violation| violation.reason).text()
}

#[test]
fn limits_are_reported_in_the_order_of_slurm() {
    for (of_a, of_qos, minutes, reason) in [
        ("GrpTRESMins=cpu=5", "", None, "None"),
        ("GrpTRESMins=gres/gpu=0", "GrpTRES=gres/gpu=0", Some(9), "None"),
        ("GrpTRESMins=cpu=0", "", Some(9), "AssocGrpCPUMinutesLimit"),
        ("GrpTRESRunMins=cpu=9000", "", None, "AssocGrpCPURunMinutesLimit"),
        ("MaxJobs=0", "GrpTRES=cpu=1", Some(9), "AssocMaxJobsLimit"),
        ("MaxJobs=0", "MaxJobsPerAccount=1", Some(9), "None"),
        ("GrpTRES=billing=1,cpu=1", "", Some(9), "AssocGrpCpuLimit"),
        ("GrpTRES=cpu=1:MaxTRES=cpu=1", "", Some(9), "AssocMaxCpuPerJobLimit"),
        (
            "MaxWall=10",
            "UsageFactor=2:Flags=UsageFactorSafe",
            Some(9),
            "AssocMaxWallDurationPerJobLimit",
        ),
    ] {
        let mut fixture = site(of_a, of_qos);
        let id = fixture.try_submit(job(minutes)).expect(of_a);
        assert_eq!(pending_reason(&fixture, id), reason, "{of_a} {of_qos}");
    }
}

#[test]
fn a_submission_gets_a_time_limit_or_the_name_of_a_limit() {
    for (of_a, of_qos, minutes, expected) in [
        ("", "", None, Ok(120)),
        ("MaxWall=500", "", None, Ok(500)),
        ("MaxWall=5", "MaxWall=30:GrpWall=20", None, Ok(20)),
        ("MaxTRESMins=cpu=30", "", None, Ok(120)),
        ("GrpTRESMins=cpu=30", "Flags=DenyOnLimit", None, Ok(15)),
        ("GrpTRESMins=cpu=30", "Flags=DenyOnLimit", Some(16), Err("AssocGrpCPUMinutesLimit")),
        ("MaxJobs=0", "Flags=DenyOnLimit", Some(9), Ok(9)),
        ("MaxWall=0", "", None, Err("AssocMaxWallDurationPerJobLimit")),
        ("", "Flags=DenyOnLimit:GrpTRES=cpu=1:MaxTRESPerUser=mem=1", None, Err("QOSGrpCpuLimit")),
        ("GrpSubmitJobs=0", "", None, Err("AssocGrpSubmitJobsLimit")),
        ("MaxSubmitJobs=0", "", None, Err("AssocMaxSubmitJobLimit")),
        ("", "GrpSubmitJobs=0", None, Err("QOSGrpSubmitJobsLimit")),
        ("", "MaxSubmitJobsPerUser=0", None, Err("QOSMaxSubmitJobPerUserLimit")),
        ("", "MaxSubmitJobsPerAccount=0", None, Err("MaxSubmitJobsPerAccount")),
    ] {
        let mut fixture = site(of_a, of_qos);
        let found = fixture.try_submit(job(minutes)).map(|id| fixture.job(id).time_limit);
        let expected = expected.map(Limit::Max).map_err(String::from);
        assert_eq!(found.map_err(|refusal| refusal.text), expected, "{of_a} {of_qos}");
    }
}

#[test]
fn all_memory_of_a_node_counts_at_submission() {
    let mut fixture = site("", "Flags=DenyOnLimit:MaxTRESPerJob=mem=1000");
    let mut all = spec();
    all.size.memory = Some(Memory::PerNode(0));
    assert_eq!(fixture.try_submit(all).expect_err("a node has more").text, "QOSMaxMemoryPerJob");
}

#[test]
fn a_missing_time_limit_follows_the_limits_and_the_partition() {
    let mut fixture = site("MaxWall=7", "");
    let open = fixture.try_submit(in_partitions(&["main", "short"])).expect("it is valid");
    let own = fixture.try_submit(job(Some(7))).expect("it is valid");
    let minutes = |fixture: &Fixture| [open, own].map(|id| fixture.job(id).time_limit.or(0));
    fixture.configure(site_config("MaxWall=9", ""));
    assert_eq!(minutes(&fixture), [9, 7]);
    let mut config = site_config("", "");
    fixture.configure(config.clone());
    assert_eq!(minutes(&fixture), [120, 7]);
    config.partitions[0].time_max = Limit::Max(50);
    fixture.configure(config);
    assert_eq!(minutes(&fixture), [50, 7]);
    fixture.schedule(vec![crate::Start {
        partition: "short".into(),
        ..fixture.start_of(open, &["n1"])
    }]);
    assert_eq!((fixture.job(open).base, minutes(&fixture)), (JobBase::Running, [10, 7]));
}

#[test]
fn a_value_that_an_operator_sets_is_exempt_until_the_owner_changes_it() {
    let mut fixture = site("MaxWall=10:MaxTRES=mem=500", "");
    let id = fixture.try_submit(job(Some(20))).expect("it is valid");
    let memory = |mb| JobChanges { memory: Some(Memory::PerNode(mb)), ..JobChanges::default() };
    fixture.updates(
        id,
        ROOT,
        JobChanges { time_limit: Some(Limit::Max(30)), ..JobChanges::default() },
    );
    assert_eq!(pending_reason(&fixture, id), "AssocMaxMemPerJob");
    fixture.updates(id, ROOT, memory(900));
    assert_eq!(pending_reason(&fixture, id), "None");
    fixture.updates(id, ALICE, memory(2_000));
    assert_eq!(pending_reason(&fixture, id), "AssocMaxMemPerJob");
}

#[test]
fn a_pending_job_counts_in_the_qos_of_each_partition() {
    let mut config = site_config("", "");
    config.partitions[1].qos = Some("single".into());
    let mut fixture = start(config);
    let both = || in_partitions(&["main", "short"]);
    let first = fixture.try_submit(both()).expect("it is the first");
    assert_eq!(
        fixture.try_submit(both()).expect_err("one is queued").errno,
        Errno::ESLURM_ACCOUNTING_POLICY
    );
    fixture.starts(first, &["n1"]);
    fixture.try_submit(both()).expect("the first runs in main");
}

#[test]
fn the_components_of_a_hetjob_count_together() {
    for (of_a, of_qos, is_accepted) in [
        ("GrpTRES=cpu=4", "", true),
        ("GrpTRES=cpu=3", "", false),
        ("", "GrpTRES=cpu=3", false),
        ("", "GrpTRES=node=1", false),
    ] {
        let mut fixture = site(of_a, of_qos);
        let (at, specs) = (fixture.now, vec![job(Some(5)); 2]);
        let reply = fixture
            .apply(
                &Operation::SubmitHet {
                    key: None,
                    by: ALICE,
                    specs,
                    client: None,
                    submit_key: None,
                }
                .at(at),
            )
            .reply;
        assert_eq!(matches!(reply, Reply::Submitted { .. }), is_accepted, "{of_a}{of_qos}");
    }
}

#[test]
fn enforce_part_limits_decides_between_a_refusal_and_a_pending_job() {
    type Rule = fn(&mut PartitionConf);
    let rules: [(Rule, Errno, Reason); 5] = [
        (|it| it.allow_qos.push("single".into()), Errno::ESLURM_INVALID_QOS, Reason::QosNotAllowed),
        (|it| it.deny_qos.push("Q".into()), Errno::ESLURM_INVALID_QOS, Reason::QosNotAllowed),
        (
            |it| it.allow_accounts.push("c".into()),
            Errno::ESLURM_INVALID_ACCOUNT,
            Reason::PartitionConfig,
        ),
        (
            |it| it.deny_accounts.push("a".into()),
            Errno::ESLURM_INVALID_ACCOUNT,
            Reason::PartitionConfig,
        ),
        (
            |it| it.allow_groups.push("staff".into()),
            Errno::ESLURM_JOB_MISSING_REQUIRED_PARTITION_GROUP,
            Reason::AccountNotAllowed,
        ),
    ];
    for (rule, errno, reason) in rules {
        let submit = |mode, names: &[&str]| {
            let mut config = site_config("", "");
            config.settings.enforce_part_limits = mode;
            rule(&mut config.partitions[0]);
            let (mut fixture, mut spec) = (start(config.clone()), in_partitions(names));
            spec.requests.details.set_groups(Some(vec!["users".into(), "lab".into()]));
            let id = fixture.try_submit(spec).map_err(|refusal| refusal.errno)?;
            fixture.schedule(vec![fixture.start_of(id, &["n1"])]);
            assert_eq!(fixture.job(id).base, JobBase::Pending, "main excludes the job");
            Ok(fixture.cluster.access_reason(&fixture.job(id).spec, &config.partitions[0]))
        };
        assert_eq!(submit(EnforcePartLimits::No, &["main"]), Ok(Some(reason)));
        assert_eq!(submit(EnforcePartLimits::Any, &["main"]), Err(errno));
        assert_eq!(
            submit(EnforcePartLimits::Any, &["main", "short"]),
            Ok(Some(Reason::PartitionConfig))
        );
        assert_eq!(submit(EnforcePartLimits::All, &["main", "short"]), Err(errno));
    }
}

#[test]
fn entry_rules_concern_the_sender_the_owner_and_the_reservation() {
    let cluster = site("", "").cluster;
    let root_only = PartitionConf { root_only: true, ..PartitionConf::default() };
    let senders = [ALICE.uid, 0, cluster.settings().slurm_uid];
    let errors = senders.map(|sender| cluster.access_error(&spec(), &root_only, sender));
    assert_eq!(errors, [Some(Errno::ESLURM_ACCESS_DENIED), None, None]);
    let no_root = PartitionConf { no_root: true, ..PartitionConf::default() };
    let errors =
        [0, ALICE.uid].map(|uid| cluster.access_error(&JobSpec { uid, ..spec() }, &no_root, 0));
    assert_eq!(errors, [Some(Errno::ESLURM_USER_ID_MISSING), None]);
    let reserved = PartitionConf { reservation_required: true, ..PartitionConf::default() };
    let mut spec = spec();
    assert_eq!(cluster.access_error(&spec, &reserved, 0), Some(Errno::ESLURM_ACCESS_DENIED));
    spec.requests.reservation = Some("r".into());
    assert_eq!(cluster.access_error(&spec, &reserved, 0), None);
}

#[test]
fn array_tasks_that_accrue_age_get_their_own_records() {
    let mut fixture = site("MaxJobsAccrue=2", "");
    let tasks = TaskSet::parse("1-5", 10).expect("it is a range");
    let array = Some(Box::new(ArrayRequest { tasks, running_max: None, step: 1 }));
    fixture.try_submit(job_spec! { array, ..spec() }).expect("it is valid");
    for _ in 0..2 {
        fixture.passes(1);
        fixture.schedule(Vec::new());
        let jobs =
            fixture.cluster.jobs().map(|job| (job.tasks_waiting(), job.accrues_since().is_some()));
        assert_eq!(jobs.collect::<Vec<_>>(), [(3, false), (0, true), (0, true)]);
    }
}

/// The `RawUsage` of the root account, in seconds.
fn raw_usage(fixture: &Fixture) -> u64 {
    fixture.cluster.usage_at(fixture.now)[0].raw_s().round() as u64
}

/// Runs a job on one CPU of each node for a minute.
fn run_on_two_nodes(fixture: &mut Fixture) -> JobId {
    let mut spec = job(Some(30));
    (spec.size.nodes_min, spec.size.nodes_max) = (2, Some(2));
    let id = fixture.try_submit(spec).unwrap();
    fixture.starts(id, &["n1", "n2"]);
    fixture.passes(60);
    assert_eq!(raw_usage(fixture), 120);
    id
}

#[test]
fn a_job_that_shrinks_keeps_its_usage() {
    let mut fixture = site("", "");
    let id = run_on_two_nodes(&mut fixture);
    fixture.updates(id, ALICE, JobChanges { nodes: Some((1, Some(1))), ..JobChanges::default() });
    fixture.passes(60);
    assert_eq!(raw_usage(&fixture), 180);
}

#[test]
fn new_prices_do_not_apply_to_the_past() {
    let mut fixture = site("", "");
    run_on_two_nodes(&mut fixture);
    for (qos, weights, usage) in [
        ("UsageFactor=0", None, 120),
        ("UsageFactor=2", None, 360),
        ("UsageFactor=2", Some("CPU=10"), 600),
        ("", Some("CPU=3"), 720),
    ] {
        let mut config = site_config("", qos);
        config.partitions[0].billing_weights = weights.map(Into::into);
        fixture.configure(config);
        fixture.passes(60);
        assert_eq!(raw_usage(&fixture), usage, "{qos} {weights:?}");
    }
}
