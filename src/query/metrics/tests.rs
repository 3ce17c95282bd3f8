//! The counters against a recount for random histories; label limits; the access rule.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::{JobId, Span, Time};
use flurm_conf::Conf;
use flurm_ctld::{Diagnostics, StartEstimates, cluster_config};
use flurm_model::{
    Actor, ArrayRequest, Batch, BatchEnd, Cluster, Command, DownCause, Job, JobBase, JobChanges,
    JobSpec, LimitUsage, NodeFacts, NodeName, Operation, Order, PartitionName, PriorityChange,
    Reply, RequeueFlags, Size, TaskAct, TaskSet, job_spec,
};
use proptest::prelude::*;

use super::groups::{GROUPS_MAX, LABEL_BYTES_MAX, OTHERS};
use super::tally::Figure::{Cancelled, Completed, Completing, Failed, Held, Running, Suspended};
use super::{Endpoint, JobCounters, MetricsAccess, Scrape, Sources};
use crate::new_cluster;

const ROOT: Actor = Actor { uid: 0, privileged: true };

fn conf(lines: &str) -> Conf {
    let text = format!(
        "ClusterName=c\nSlurmctldHost=c\nDefMemPerCPU=100\nMinJobAge=30\n{lines}\n\
         NodeName=n[1-3] CPUs=2 RealMemory=1000\nPartitionName=main Nodes=ALL Default=YES\n"
    );
    flurm_conf::parse(&|_: &str| Ok(text.clone()), "slurm.conf").unwrap()
}

/// A cluster whose counters follow every command.
struct Fixture {
    cluster: Cluster,
    counters: JobCounters,
    now: Time,
}

impl Fixture {
    fn new() -> Self {
        let now = Time::from_secs(1_700_000_000);
        let mut fixture = Self { cluster: new_cluster(), counters: JobCounters::default(), now };
        fixture.configure(true);
        (0..3).for_each(|index| fixture.register(node(index)));
        assert!(fixture.cluster.nodes().all(flurm_model::Node::is_usable));
        fixture
    }

    fn apply(&mut self, command: &Command) -> Reply {
        let reply = self.cluster.apply(command).reply;
        self.counters.applied(&self.cluster);
        reply
    }

    fn configure(&mut self, with_small: bool) {
        let small = if with_small { "PartitionName=small Nodes=n[1-2] MaxNodes=1" } else { "" };
        let config = Box::new(cluster_config(&conf(small), 0));
        self.apply(&Operation::configure(config).at(self.now));
    }

    fn register(&mut self, node: NodeName) {
        let facts = Box::new(NodeFacts {
            cpus: 2,
            boards: 1,
            sockets: 2,
            cores_per_socket: 1,
            threads_per_core: 1,
            real_memory_mb: 1_000,
            ..NodeFacts::default()
        });
        self.apply(
            &Operation::NodeRegistered { node, facts, running: Vec::new(), features: None }
                .at(self.now),
        );
    }

    fn submit(&mut self, spec: JobSpec) -> Reply {
        self.apply(&Operation::submit(None, ROOT, Box::new(spec)).at(self.now))
    }

    fn schedule(&mut self) {
        let snapshot = flurm_sched::Snapshot::of(&self.cluster, self.now);
        let plan = flurm_sched::plan_within(&snapshot, LimitUsage::apart(&self.cluster, self.now));
        if let Some(command) = plan.command(self.now) {
            self.apply(&command);
        }
    }

    /// Confirms the outstanding launches, terminations and signals.
    fn confirm(&mut self) {
        let at = self.now;
        for order in self.cluster.outstanding().collect::<Vec<_>>() {
            self.apply(&match order {
                Order::Launch { job, attempt, node } => {
                    Operation::LaunchConfirmed { job, attempt, node }.at(at)
                }
                Order::Terminate { job, attempt, node, .. } => {
                    Operation::EpilogComplete { job, attempt, node, rc: 0 }.at(at)
                }
                Order::Signal { job, attempt, sequence, .. } => {
                    Operation::SignalDelivered { job, attempt, sequence }.at(Time::EPOCH)
                }
                _ => continue,
            });
        }
    }

    fn text(&mut self, endpoint: Endpoint) -> String {
        self.counters.count_more(&self.cluster, usize::MAX);
        let sources = Sources {
            cluster: &self.cluster,
            counters: &self.counters,
            diagnostics: &mut Diagnostics::default(),
            now: self.now,
        };
        Scrape::take(endpoint, sources).render(&StartEstimates::default())
    }

    fn series(&mut self, endpoint: Endpoint) -> BTreeMap<String, u64> {
        let text = self.text(endpoint);
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let pairs = lines.map(|line| line.rsplit_once(' ').unwrap());
        pairs.map(|(name, value)| (name.to_owned(), value.parse().unwrap())).collect()
    }

    /// Performs the action that three random numbers select.
    fn act(&mut self, (kind, which, x): (u8, u8, u8)) {
        let at = self.now;
        match kind {
            0..=5 => _ = self.submit(random_spec(which, x)),
            6 => {
                let specs =
                    [0, 1].map(|_| job_spec! { array: None, ..random_spec(which, x) }).into();
                self.apply(
                    &Operation::SubmitHet {
                        key: None,
                        by: ROOT,
                        specs,
                        client: None,
                        submit_key: None,
                    }
                    .at(at),
                );
            }
            7..=11 => self.schedule(),
            12..=14 => self.confirm(),
            15 if x < 128 => self.register(node(which)),
            15 => {
                let cause = DownCause::Silence;
                self.apply(&Operation::NodeDown { node: node(which), cause }.at(at));
            }
            16 => {
                self.now = at + Span::secs(20);
                self.apply(&Operation::Purge.at(self.now));
            }
            17 if x < 64 => {
                self.apply(
                    &Operation::DeletePartition { by: ROOT, partition: "small".into() }.at(at),
                );
            }
            17 => self.configure(x >= 96),
            18 if x < 64 => self.counters = JobCounters::default(),
            18 | 19 => _ = self.counters.count_more(&self.cluster, usize::from(which % 4)),
            _ => {
                let index = usize::from(which) % self.cluster.jobs_count().max(1);
                let job = self.cluster.jobs().nth(index);
                if let Some(command) = job.and_then(|job| job_command(at, job, kind, x)) {
                    self.apply(&command);
                }
            }
        }
    }
}

fn node(index: u8) -> NodeName {
    format!("n{}", 1 + index % 3).into()
}

fn spec(user: &str, account: &str) -> JobSpec {
    let batch = Batch { script: "#!/bin/sh\n".into(), ..Batch::default() };
    job_spec! {
        uid: 1_000,
        user_name: Some(user.into()),
        account: Some(account.to_owned()).filter(|account| !account.is_empty()),
        batch: Some(Arc::new(batch)),
        ..JobSpec::default()
    }
}

fn random_spec(which: u8, x: u8) -> JobSpec {
    let nodes = 1 + u32::from(x.is_multiple_of(5));
    let tasks = TaskSet::parse("1-4", 10).unwrap();
    let partitions: &[&str] = [&[][..], &["small"], &["small", "main"]][usize::from(x % 3)];
    job_spec! {
        size: Size { nodes_min: nodes, cpus_min: nodes, ..Size::default() },
        partitions: partitions.iter().copied().map(PartitionName::from).collect(),
        priority: (x % 7 == 1).then_some(0),
        array: (x % 4 == 2).then(|| ArrayRequest { tasks, running_max: None, step: 1 }.into()),
        ..spec(["ada", "bob"][usize::from(which % 2)], ["", "a", "b"][usize::from(which % 3)])
    }
}

fn job_command(at: Time, record: &Job, kind: u8, x: u8) -> Option<Command> {
    let (job, by) = (record.id, ROOT);
    let mut changes = Box::<JobChanges>::default();
    match x % 5 {
        0 => changes.priority = Some(PriorityChange::Set(0)),
        1 => changes.priority = Some(PriorityChange::Release),
        2 => changes.account = Some("c".into()),
        3 => changes.partitions = Some(vec!["small".into()]),
        _ => changes.nodes = Some((1, Some(u32::from(x % 3) + 1))),
    }
    Some(match kind {
        20 | 21 => Operation::update(job, by, changes).at(at),
        22 => Operation::Kill { job, by, signal: [9, 19][usize::from(x % 2)], flags: 0 }.at(at),
        23 => {
            let flags = RequeueFlags { hold: x < 64, ..RequeueFlags::default() };
            Operation::Requeue { job, by, flags }.at(at)
        }
        24 => Operation::Suspend { job, by, resume: record.base == JobBase::Suspended }.at(at),
        25 => {
            let kill = TaskAct::Kill { signal: 9, flags: 0 };
            let act = if x < 128 { TaskAct::Update(changes) } else { kill };
            let (array, tasks) = (record.array.as_ref()?.job, TaskSet::parse("2-3", 10).ok());
            Operation::OfTasks { by, array, tasks, act }.at(at)
        }
        _ => {
            let end = BatchEnd {
                job,
                attempt: record.attempt,
                node: record.allocation.as_ref()?.batch_host().clone(),
                status: u32::from(x % 2) << 8,
                errno: 0,
                out_of_memory: x > 240,
                node_restarted: false,
            };
            Operation::batch_complete(end).at(at)
        }
    })
}

/// Some figures of the selected jobs, computed without the counters.
fn expected(cluster: &Cluster, selects: impl Fn(&Job) -> bool) -> [(&'static str, u64); 5] {
    let jobs = || cluster.jobs().filter(|job| selects(job));
    let pending = jobs().filter(|job| job.base == JobBase::Pending);
    let tasks = |job: &Job| job.array.as_ref().map_or(1, |array| array.undivided.count().max(1));
    let holders = jobs().filter(|job| matches!(job.base, JobBase::Running | JobBase::Suspended));
    let shares: Vec<_> = holders.flat_map(|job| &job.allocation.as_ref().unwrap().shares).collect();
    let nodes: BTreeSet<&NodeName> = shares.iter().map(|share| &share.node).collect();
    [
        ("pending", pending.map(tasks).sum::<u32>().into()),
        ("running", jobs().filter(|job| job.base == JobBase::Running).count() as u64),
        ("finished", jobs().filter(|job| job.base.is_terminal()).count() as u64),
        ("cpus_alloc", shares.iter().map(|share| u64::from(share.cpus)).sum()),
        ("nodes_alloc", nodes.len() as u64),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn counters_equal_a_recount(
        actions in prop::collection::vec((0u8..29, any::<u8>(), any::<u8>()), 1..120),
    ) {
        let mut fixture = Fixture::new();
        for action in actions {
            fixture.act(action);
            if fixture.counters.count_more(&fixture.cluster, 0) {
                prop_assert_eq!(&fixture.counters, &JobCounters::of(&fixture.cluster));
            }
        }
        let mut all = fixture.series(Endpoint::Jobs);
        all.extend(fixture.series(Endpoint::UsersAndAccounts));
        prop_assert_eq!(&fixture.counters, &JobCounters::of(&fixture.cluster));
        for (name, value) in expected(&fixture.cluster, |_| true) {
            prop_assert_eq!(all[&format!("slurm_jobs_{name}")], value, "{}", name);
        }
        let in_a = |job: &Job| job.spec.account.as_deref() == Some("a");
        let has_jobs = fixture.cluster.jobs().any(in_a);
        for (name, value) in expected(&fixture.cluster, in_a) {
            let found = all.get(&format!("slurm_account_jobs_{name}{{account=\"a\"}}"));
            prop_assert_eq!(found.copied(), has_jobs.then_some(value), "{}", name);
        }
    }
}

#[test]
fn the_random_histories_reach_every_common_state() {
    let mut rng = flurm_base::Rng::from_seed(1);
    let mut reached = BTreeSet::new();
    for _ in 0..20 {
        let mut fixture = Fixture::new();
        for _ in 0..120 {
            let mut bytes = [0; 3];
            rng.fill(&mut bytes);
            fixture.act((bytes[0] % 29, bytes[1], bytes[2]));
            let total = JobCounters::of(&fixture.cluster).total();
            let figures = [Held, Running, Suspended, Completed, Cancelled, Failed, Completing];
            reached.extend(figures.into_iter().filter(|one| total[*one] > 0).map(|one| one as u8));
        }
    }
    assert_eq!(reached.len(), 7, "{reached:?}");
}

#[test]
fn accounts_beyond_the_limit_are_summed_and_the_largest_keep_their_series() {
    let mut fixture = Fixture::new();
    let small = (0..GROUPS_MAX + 20).map(|index| format!("a{index}"));
    for account in small.chain(["z", "z", OTHERS].map(String::from)) {
        assert!(matches!(fixture.submit(spec("ada", &account)), Reply::Submitted { .. }));
    }
    let series = fixture.series(Endpoint::UsersAndAccounts);
    let pending = series.iter().filter(|(name, _)| name.starts_with("slurm_account_jobs_pending{"));
    let pending: Vec<u64> = pending.map(|(_, value)| *value).collect();
    assert_eq!(pending.len(), GROUPS_MAX + 1);
    assert_eq!(pending.iter().sum::<u64>(), fixture.cluster.jobs_count() as u64);
    assert_eq!(series["slurm_account_jobs_pending{account=\"z\"}"], 2);
    assert_eq!(series["slurm_account_jobs_pending{account=\"(other)\"}"], 22);
}

#[test]
fn label_values_stay_text_and_go_with_their_jobs() {
    let mut fixture = Fixture::new();
    let long = "é".repeat(LABEL_BYTES_MAX);
    for account in ["x\"} 1\nslurm_jobs 7\\\r\u{1b}", &long, &format!("{long}2"), ""] {
        fixture.submit(spec("ada", account));
    }
    let text = fixture.text(Endpoint::UsersAndAccounts);
    let lines: Vec<&str> = text.lines().collect();
    let shortened = format!("slurm_account_jobs{{account=\"{}\"}} 2", &long[..LABEL_BYTES_MAX]);
    let escaped = r#"slurm_account_jobs{account="x\"} 1\nslurm_jobs 7\\??"} 1"#;
    for line in [escaped, &shortened, "slurm_account_jobs 1"] {
        assert!(lines.contains(&line), "{line}\n{text}");
    }
    for job in (1..=4).map(JobId) {
        fixture.apply(&Operation::Kill { job, by: ROOT, signal: 9, flags: 0 }.at(fixture.now));
    }
    fixture.apply(&Operation::Purge.at(fixture.now + Span::secs(60)));
    assert_eq!(fixture.text(Endpoint::UsersAndAccounts), "");
}

#[test]
fn private_data_or_a_list_of_users_requires_a_token() {
    const IGNORE: &str = "MetricsParameters=IGNORE_PRIVATE_DATA";
    for (lines, needs_token) in [
        (String::new(), false),
        ("PrivateData=reservations".into(), true),
        (format!("PrivateData=jobs\n{IGNORE}"), false),
        ("MetricsAuthUsers=ada".into(), true),
        (format!("MetricsAuthUsers=ada\nPrivateData=jobs\n{IGNORE}"), true),
    ] {
        assert_eq!(MetricsAccess::of(&conf(&lines)).needs_token(), needs_token, "{lines}");
    }
    let listed = conf("MetricsType=metrics/openmetrics\nMetricsAuthUsers=ada,bob,");
    let access = MetricsAccess::of(&listed);
    assert_eq!(["ada", "bob", "ad", ""].map(|name| access.lists(name)), [true, true, false, false]);
    let (plain, flurm) = (conf(""), flurm_conf::FlurmConf::without_file(&listed).unwrap());
    assert!(access.is_enabled(&flurm) && !MetricsAccess::of(&plain).is_enabled(&flurm));
    let flurm = flurm_conf::FlurmConf { metrics: true, ..flurm };
    assert!(MetricsAccess::of(&plain).is_enabled(&flurm));
}
