//! The policy on a cluster whose leader polls each minute.

use flurm_conf::FlurmConf;
use flurm_model::{
    Batch, GresFound, JobBase, JobSpec, LimitUsage, Operation, Order, Reply, job_spec, list_found,
};

use super::*;
use crate::cluster_config;
use crate::test_support::new_cluster;

const CONF: &str = "ClusterName=c\nSlurmctldHost=c\nGresTypes=gpu\nSelectType=select/cons_tres\n\
                    DefMemPerCPU=1\nNodeName=n[1-2] CPUs=4 RealMemory=1000 Gres=gpu:2\n\
                    PartitionName=main Nodes=n1 Default=YES\nPartitionName=other Nodes=n2\n";
const ROOT: Actor = Actor { uid: 0, privileged: true };
const CANCEL: &str = "IdleGpuPolicy=p IdleTime=10 GraceTime=5 Action=cancel";

/// A leader that polls each minute.
struct Fixture {
    cluster: Cluster,
    policies: Vec<IdleGpuPolicy>,
    monitor: Monitor,
    minute: u64,
    /// How far the leader's wall clock is ahead.
    skew: Span,
    /// The minute since which each GPU of n1 is idle; `None` if it is not measured.
    idle_since: [Option<u64>; 2],
    /// The minutes of the warnings.
    warnings: Vec<u64>,
    idle_time: Span,
}

impl Fixture {
    fn new(policy: &str) -> Self {
        let conf = flurm_conf::parse(&|_| Ok(CONF.to_owned()), "slurm.conf").unwrap();
        let parsed = FlurmConf::parse(&|_| Ok(policy.to_owned()), "f", &conf);
        let mut fixture = Self {
            cluster: new_cluster(),
            policies: parsed.unwrap().idle_gpu_policies,
            monitor: Monitor::default(),
            minute: 0,
            skew: Span(0),
            idle_since: [Some(0); 2],
            warnings: Vec::new(),
            idle_time: Span(0),
        };
        let at = fixture.now();
        fixture.cluster.apply(&Operation::configure(Box::new(cluster_config(&conf, 0))).at(at));
        for node in ["n1", "n2"] {
            let found =
                GresFound { name: "gpu".into(), count: 2, has_devices: true, ..Default::default() };
            let facts = flurm_model::NodeFacts {
                cpus: 4,
                boards: 1,
                sockets: 4,
                cores_per_socket: 1,
                threads_per_core: 1,
                real_memory_mb: 1_000,
                gres: list_found(&[found]),
                ..Default::default()
            };
            let (node, facts) = (node.into(), Box::new(facts));
            fixture.cluster.apply(
                &Operation::NodeRegistered { node, facts, running: Vec::new(), features: None }
                    .at(at),
            );
        }
        fixture
    }

    fn now(&self) -> Time {
        Time::from_secs(1_700_000_000) + Span::secs(60 * self.minute) + self.skew
    }

    fn submit(&mut self, gpus: u32, change: impl FnOnce(&mut JobSpec)) -> JobId {
        let batch = Some(std::sync::Arc::new(Batch::default()));
        let mut spec =
            job_spec! { uid: 7, user_name: Some("ann".into()), batch, ..JobSpec::default() };
        spec.requests.tres_per_node = Some(format!("gres/gpu:{gpus}"));
        change(&mut spec);
        let command = Operation::submit(None, ROOT, Box::new(spec)).at(self.now());
        let reply = self.cluster.apply(&command).reply;
        let Reply::Submitted { job, .. } = reply else { panic!("{reply:?}") };
        self.settle();
        job
    }

    /// Confirms terminations, and runs the scheduler.
    fn settle(&mut self) {
        let at = self.now();
        for order in self.cluster.outstanding().collect::<Vec<_>>() {
            if let Order::Terminate { job, attempt, node, .. } = order {
                self.cluster.apply(&Operation::EpilogComplete { job, attempt, node, rc: 0 }.at(at));
            }
        }
        let snapshot = flurm_sched::Snapshot::of(&self.cluster, at);
        let plan = flurm_sched::plan_within(&snapshot, LimitUsage::apart(&self.cluster, at));
        plan.command(at).map(|command| self.cluster.apply(&command));
    }

    /// Returns the minute in which the job's attempt is ended, unless it runs until `last`.
    fn run(&mut self, id: JobId, last: u64) -> Option<u64> {
        let attempt = self.job(id).attempt;
        while self.minute < last {
            self.minute += 1;
            let polled = Span::secs(60 * self.minute);
            let idle = |since: u64| {
                Idleness::new(Span::secs(60 * self.minute.saturating_sub(since)), Span(0))
            };
            let report =
                (0..).zip(self.idle_since).filter_map(|(index, since)| Some((index, idle(since?))));
            let reports = [("n1".into(), report.collect())].into();
            let review =
                self.monitor.review(&self.cluster, &self.policies, &reports, (self.now(), polled));
            self.idle_time = self.idle_time + review.idle_time;
            review.commands.iter().for_each(|command| drop(self.cluster.apply(command)));
            for (job, finding) in self.monitor.warnings(&self.cluster, &self.policies) {
                self.warnings.push(self.minute);
                self.monitor.record_warning(job, finding, polled);
            }
            self.settle();
            if self.job(id).base != JobBase::Running || self.job(id).attempt != attempt {
                return Some(self.minute);
            }
        }
        None
    }

    fn job(&self, id: JobId) -> &Job {
        self.cluster.job(id).unwrap()
    }
}

#[test]
fn each_action_does_what_it_names() {
    for (action, requeue, warnings, end) in [
        ("report", true, &[][..], None),
        ("warn", true, &[10], None),
        ("cancel", true, &[10], Some(JobBase::Cancelled)),
        ("requeue", true, &[10], Some(JobBase::Pending)),
        ("requeue", false, &[10], Some(JobBase::Cancelled)),
    ] {
        let mut fixture = Fixture::new(&CANCEL.replace("cancel", action));
        let id = fixture.submit(2, |spec| {
            (spec.requeue, spec.admin_comment) = (Some(requeue), Some("own".into()))
        });
        assert_eq!(fixture.run(id, 60), end.map(|_| 15), "{action}");
        let job = fixture.job(id);
        assert_eq!((&fixture.warnings[..], job.base), (warnings, end.unwrap_or(JobBase::Running)));
        assert_eq!(fixture.cluster.idle_gpus(job).unwrap().is_enforced, end.is_some());
        assert_eq!(
            job.spec.admin_comment.as_ref().unwrap().starts_with("own IdleGPUs: "),
            end.is_some()
        );
        assert_eq!(fixture.idle_time, Span::secs(2 * 60 * (fixture.minute - 1)));
    }
}

#[test]
fn the_first_matching_policy_decides_and_may_exempt() {
    for (lines, ends) in [
        (format!("{CANCEL} Partitions=other,main"), true),
        (format!("{CANCEL} Partitions=other"), false),
        (format!("{CANCEL} QOS=long"), false),
        (format!("{CANCEL} ExemptUsers=bob,8"), true),
        (format!("{CANCEL} ExemptUsers=7"), false),
        (format!("{CANCEL} ExemptAccounts=Lab"), false),
        (format!("{CANCEL} ExemptUsers=ann\n{CANCEL}"), false),
        (format!("IdleGpuPolicy=first Partitions=main\n{CANCEL}"), false),
        (format!("IdleGpuPolicy=first Partitions=other\n{CANCEL}"), true),
    ] {
        let mut fixture = Fixture::new(&lines);
        let id = fixture.submit(1, |spec| spec.account = Some("lab".into()));
        assert_eq!(fixture.run(id, 60).is_some(), ends, "{lines}");
    }
}

#[test]
fn one_busy_or_unmeasured_gpu_keeps_a_job() {
    for other in [Some(u64::MAX), None] {
        let mut fixture = Fixture::new(CANCEL);
        let id = fixture.submit(2, |_| ());
        fixture.idle_since[1] = other;
        assert_eq!((fixture.run(id, 60), fixture.warnings.len()), (None, 0));
    }
}

#[test]
fn use_during_the_grace_time_begins_the_count_again() {
    let mut fixture = Fixture::new(CANCEL);
    let id = fixture.submit(1, |_| ());
    assert_eq!(fixture.run(id, 14), None);
    fixture.idle_since = [Some(14); 2];
    assert_eq!((fixture.run(id, 60), &fixture.warnings[..]), (Some(29), &[10, 24][..]));
}

#[test]
fn idle_time_before_a_job_starts_is_not_its_own() {
    let mut fixture = Fixture::new(CANCEL);
    fixture.minute = 100;
    let id = fixture.submit(1, |_| ());
    assert_eq!(fixture.run(id, 200), Some(115));
}

#[test]
fn a_new_leader_whose_clock_is_ahead_gives_the_whole_grace_time() {
    let mut fixture = Fixture::new(CANCEL);
    let id = fixture.submit(1, |_| ());
    fixture.run(id, 11);
    (fixture.monitor, fixture.skew) = (Monitor::default(), Span::secs(3_600));
    assert_eq!((fixture.run(id, 60), &fixture.warnings[..]), (Some(17), &[10, 12][..]));
}

#[test]
fn only_if_needed_ends_as_many_jobs_as_a_waiting_one_needs() {
    let mut fixture =
        Fixture::new(&format!("{} OnlyIfNeeded=yes", CANCEL.replace("cancel", "requeue")));
    let [first, second] = [(); 2].map(|()| fixture.submit(1, |_| ()));
    // These wait for another node, and for their release.
    (0..2).for_each(|_| _ = fixture.submit(2, |spec| spec.partitions = vec!["other".into()]));
    fixture.submit(1, |spec| spec.priority = Some(0));
    assert_eq!(fixture.run(first, 30), None);
    let waiting = fixture.submit(1, |_| ());
    assert_eq!(fixture.run(first, 60), Some(31));
    fixture.idle_since[0] = Some(u64::MAX);
    assert_eq!((fixture.run(second, 90), fixture.job(waiting).base), (None, JobBase::Running));
}
