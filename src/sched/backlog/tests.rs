//! Passes over a backlog agree with a pass over the whole queue, at a cost that its length does not
//! affect.

use std::sync::Arc;

use flurm_base::{JobId, Rng, Span, Time, work};
use flurm_model::{
    Actor, ArrayRequest, Batch, BatchEnd, Chosen, Cluster, Config, Job, JobBase, JobSpec, Limit,
    Multifactor, NodeFacts, Operation, PartitionConf, PartitionName, Reason, Reply, Start, TaskSet,
};

use crate::analysis::replay::tests::{config, job};
use crate::test_support::new_state;
use crate::{BackfillLimits, Backlog, FullPass, HeadHints, Policy, SampleSizes, Snapshot};

const SMALLEST: SampleSizes = SampleSizes { full: 1, head: 1 };
const USUAL: SampleSizes = SampleSizes { full: 1_500, head: 50 };
const ROOT: Actor = Actor { uid: 0, privileged: true };

/// A cluster whose nodes have four CPUs each, and its clock.
struct Site {
    cluster: Cluster,
    now: Time,
}

impl Site {
    fn new(mut config: Config) -> Self {
        config.settings.job_count_max = 1_000_000;
        let nodes: Vec<_> = config.nodes.iter().map(|node| node.name.clone()).collect();
        let mut site = Self { cluster: new_state(), now: Time::from_secs(1_000_000) };
        let at = site.now;
        site.cluster.apply(&Operation::configure(Box::new(config)).at(at));
        for node in nodes {
            let facts = Box::new(NodeFacts {
                cpus: 4,
                boards: 1,
                sockets: 1,
                cores_per_socket: 4,
                threads_per_core: 1,
                real_memory_mb: 4_000,
                boot: Some(at),
                daemon_start: Some(at),
                ..NodeFacts::default()
            });
            site.cluster.apply(
                &Operation::NodeRegistered { node, facts, running: Vec::new(), features: None }
                    .at(at),
            );
        }
        site
    }

    fn submit(&mut self, cpus: u32, minutes: u32, change: impl FnOnce(&mut JobSpec)) -> JobId {
        let mut spec = job(0, cpus, 0).spec;
        spec.name = format!("job{}", self.cluster.jobs_count());
        spec.time_limit = Some(Limit::Max(minutes));
        spec.batch = Some(Arc::new(Batch { script: "#!/bin/sh\n".into(), ..Batch::default() }));
        change(&mut spec);
        let id = JobId(self.cluster.job_id_next().max(1));
        let submit = Operation::submit(None, ROOT, Box::new(spec)).at(self.now);
        let reply = self.cluster.apply(&submit).reply;
        assert!(matches!(reply, Reply::Submitted { .. }), "{reply:?}");
        id
    }

    fn finish(&mut self, job: JobId) {
        let record = self.cluster.job(job).unwrap();
        let (at, attempt, allocation) = (self.now, record.attempt, record.allocation.clone());
        let allocation = allocation.unwrap();
        let node = allocation.batch_host().clone();
        let (out_of_memory, node_restarted) = (false, false);
        let end =
            BatchEnd { job, attempt, node, status: 0, errno: 0, out_of_memory, node_restarted };
        self.cluster.apply(&Operation::batch_complete(end).at(at));
        for node in allocation.shares.iter().map(|share| share.node.clone()) {
            self.cluster.apply(&Operation::EpilogComplete { job, attempt, node, rc: 0 }.at(at));
        }
    }

    fn commit(
        &mut self,
        starts: Vec<Start>,
        selected: Vec<Vec<Chosen>>,
        reasons: Vec<(JobId, Reason)>,
    ) {
        let reply =
            self.cluster.apply(&crate::schedule_command(self.now, starts, selected, reasons)).reply;
        assert!(matches!(&reply, Reply::Scheduled { refused, .. } if refused.is_empty()));
    }

    fn version(&self) -> Arc<Cluster> {
        Arc::new(self.cluster.clone())
    }

    fn full(&self, backlog: &Backlog, sizes: SampleSizes) -> FullPass {
        backlog.plan(self.now, &Policy::default(), sizes).0.unwrap()
    }

    /// Runs and commits a full pass.
    fn schedule(&mut self) -> HeadHints {
        let FullPass { plan, selected, reasons, hints, .. } =
            self.full(&Backlog::of(self.version()), USUAL);
        self.commit(plan.starts, selected, reasons);
        hints
    }

    fn head(&self, hints: &HeadHints) -> Vec<JobId> {
        let pass = Backlog::of(self.version()).plan_head(self.now, &Policy::default(), hints, 1);
        pass.starts.iter().map(|start| start.job).collect()
    }

    /// Submits, cancels and finishes some jobs.
    fn churn(&mut self, rng: &mut Rng, partitions: &[&str]) {
        self.now = self.now + Span::secs(rng.range(1..=90));
        for _ in 0..rng.range(0..=12) {
            let (cpus, minutes) =
                (*rng.pick(&[1, 1, 1, 3, 8]).unwrap(), *rng.pick(&[5, 60]).unwrap());
            let (now, last) = (self.now, self.cluster.jobs().last().map(|job| job.id));
            self.submit(cpus, minutes, |spec| {
                spec.partitions = vec![PartitionName::from(*rng.pick(partitions).unwrap())];
                match rng.below(16) {
                    0 => spec.priority = Some(0),
                    1 => spec.nice = -50,
                    2 => spec.begin = Some(now + Span::secs(100)),
                    3 => spec.uid += 1,
                    4 => spec.requests.dependency = last.map(|job| format!("afterany:{job}")),
                    5 => {
                        let tasks = TaskSet::parse("0-5", 10).unwrap();
                        let array = ArrayRequest { tasks, running_max: Some(3), step: 1 };
                        spec.array = Some(Box::new(array));
                    }
                    _ => {}
                }
            });
        }
        let state = |job: &Job| (job.id, job.base);
        for (job, base) in self.cluster.jobs().map(state).collect::<Vec<_>>() {
            if base == JobBase::Running && rng.chance(0.3) {
                self.finish(job);
            } else if base == JobBase::Pending && rng.chance(0.02) {
                let at = self.now;
                self.cluster.apply(&Operation::Kill { job, by: ROOT, signal: 9, flags: 0 }.at(at));
            }
        }
    }
}

fn add_partition(config: &mut Config, name: &str, nodes: std::ops::Range<usize>, tier: u16) {
    let nodes = config.nodes[nodes].iter().map(|node| node.name.clone()).collect();
    let conf = PartitionConf::default();
    config.partitions.push(PartitionConf { name: name.into(), nodes, priority_tier: tier, ..conf });
}

/// Four nodes, with a random scheduler and priority type.
fn random_config(rng: &mut Rng) -> Config {
    let mut config = config(4, true);
    config.settings.jobs_planned_max = *rng.pick(&[0, 3, 100]).unwrap();
    let (age, age_max) = (*rng.pick(&[0, 1_000_000]).unwrap(), Span::secs(100_000));
    let rules = Multifactor { age, age_max, size: 1_000, ..Multifactor::default() };
    config.settings.priority = rng.chance(0.5).then_some(rules);
    config
}

#[test]
fn a_full_pass_decides_like_a_pass_over_every_job() {
    let mut unread = 0;
    for seed in 0..30 {
        let rng = &mut Rng::from_seed(seed);
        let mut config = random_config(rng);
        add_partition(&mut config, "urgent", 2..4, 2);
        let per_user = rng.chance(0.3).then_some(4);
        let policy = Policy::new(BackfillLimits { per_user, ..BackfillLimits::default() });
        let mut site = Site::new(config);
        let mut backlog = Backlog::of(site.version());
        for _ in 0..20 {
            site.churn(rng, &["main", "main", "urgent"]);
            backlog = backlog.advance(site.version());
            let whole = crate::plan_under(&Snapshot::of(&site.cluster, site.now), None, &policy);
            let mut pass = backlog.plan(site.now, &policy, SMALLEST).0.unwrap();
            assert_eq!(pass.plan.starts, whole.starts, "seed {seed}");
            assert_eq!(pass.plan.planned, whole.planned, "seed {seed}");
            let news = whole.waiting.iter().filter(|why| why.is_news);
            let mut reasons: Vec<_> = news.map(|why| (why.job, why.reason)).collect();
            reasons.sort_unstable();
            pass.reasons.sort_unstable();
            assert_eq!(pass.reasons, reasons, "seed {seed}");
            unread += whole.waiting.len() - pass.plan.waiting.len();
            site.commit(whole.starts, pass.selected, reasons);
        }
    }
    assert!(unread > 1_000, "only {unread} jobs were left out");
}

#[test]
fn a_head_pass_starts_what_a_full_pass_starts_before_the_first_blocked_job() {
    let mut started = 0;
    for seed in 0..30 {
        let rng = &mut Rng::from_seed(seed);
        let mut site = Site::new(random_config(rng));
        let mut backlog = Backlog::of(site.version());
        for _ in 0..20 {
            site.churn(rng, &["main"]);
            backlog = backlog.advance(site.version());
            // Without backfill, the first job that does not fit ends the pass.
            let fifo = Snapshot { planned_max: 0, ..Snapshot::of(&site.cluster, site.now) };
            let head = backlog.plan_head(site.now, &Policy::default(), &HeadHints::default(), 1);
            assert_eq!(head.starts, crate::plan(&fifo).starts, "seed {seed}");
            started += head.starts.len();
            site.commit(head.starts, head.selected, Vec::new());
        }
    }
    assert!(started > 500, "only {started} jobs started");
}

#[test]
fn a_head_pass_backfills_only_around_a_known_booking() {
    let mut site = Site::new(config(2, true));
    site.submit(4, 60, |_| {});
    site.submit(8, 60, |_| {});
    let hints = site.schedule();
    site.submit(1, 600, |_| {});
    assert_eq!(site.head(&hints), [], "it would delay the booking");
    let short = site.submit(1, 5, |_| {});
    assert_eq!(site.head(&hints), [], "the job before it has no known booking");
    let hints = site.full(&Backlog::of(site.version()), USUAL).hints;
    assert_eq!(site.head(&hints), [short]);
    assert_eq!(site.head(&HeadHints::default()), []);
}

#[test]
fn a_head_pass_does_not_delay_the_second_task_of_an_array() {
    let mut site = Site::new(config(4, true));
    for minutes in [10, 10, 20] {
        site.submit(4, minutes, |_| {});
    }
    site.submit(2, 20, |_| {});
    site.submit(8, 60, |spec| {
        let tasks = TaskSet::parse("0-1", 10).unwrap();
        spec.array = Some(Box::new(ArrayRequest { tasks, running_max: None, step: 1 }));
    });
    let hints = site.schedule();
    site.submit(1, 40, |_| {});
    assert_eq!(site.head(&hints), [], "the second task has its node in 20 minutes");
}

#[test]
fn a_head_pass_does_not_skip_a_job_that_a_resumed_node_makes_feasible() {
    use flurm_model::{NodeChanges, NodeStateChange};
    let update = |site: &mut Site, state, reason: Option<&str>| {
        let node = site.cluster.nodes().last().unwrap().conf.name.clone();
        let reason = reason.map(str::to_owned);
        let changes = Box::new(NodeChanges { state: Some(state), reason, ..<_>::default() });
        site.cluster.apply(&Operation::UpdateNode { node, by: ROOT, changes }.at(site.now));
    };
    let mut site = Site::new(config(2, true));
    update(&mut site, NodeStateChange::Drain, Some("maintenance"));
    site.submit(2, 60, |_| {});
    site.submit(8, 60, |_| {});
    let hints = site.schedule();
    let long = site.submit(1, 600, |_| {});
    assert_eq!(site.head(&hints), [long]);
    update(&mut site, NodeStateChange::Resume, None);
    assert_eq!(site.head(&hints), []);
}

#[test]
fn a_blocked_partition_halts_only_its_own_nodes() {
    let mut config = config(3, true);
    add_partition(&mut config, "left", 0..2, 1);
    add_partition(&mut config, "right", 1..3, 1);
    let mut site = Site::new(config);
    let into = |name: &'static str| move |spec: &mut JobSpec| spec.partitions = vec![name.into()];
    site.submit(4, 60, into("left"));
    site.schedule();
    for minutes in 1..30 {
        site.submit(8, minutes, into("left"));
    }
    let beside = site.submit(4, 600, into("right"));
    site.submit(4, 600, into("right"));
    assert_eq!(site.head(&HeadHints::default()), [beside]);
}

#[test]
fn a_wide_job_keeps_its_nodes_while_one_terminates_an_orphan() {
    for backfills in [true, false] {
        let mut site = Site::new(config(2, backfills));
        let job = site.submit(4, 5, |_| {});
        site.schedule();
        let wide = site.submit(8, 5, |_| {});
        site.submit(4, 60, |_| {});
        let hints = site.schedule();
        let starts = |site: &Site| {
            let policy = Policy::default().with_state(&site.cluster);
            let backlog = Backlog::of(site.version());
            let full = backlog.plan(site.now, &policy, USUAL).0.unwrap().plan.starts;
            assert_eq!(backlog.plan_head(site.now, &policy, &hints, 1).starts, full);
            full.iter().map(|start| start.job).collect::<Vec<_>>()
        };

        // The job's end overtakes a registration that lists it.
        let record = site.cluster.job(job).unwrap();
        let (at, attempt) = (site.now, record.attempt);
        let node = record.allocation.as_ref().unwrap().batch_host().clone();
        let facts = Box::new(site.cluster.node(&node).unwrap().facts.clone().unwrap());
        site.finish(job);
        let running = vec![(job, attempt)];
        site.cluster.apply(
            &Operation::NodeRegistered { node: node.clone(), facts, running, features: None }
                .at(at),
        );
        assert_eq!(starts(&site), []);
        site.cluster.apply(&Operation::EpilogComplete { job, attempt, node, rc: 0 }.at(at));
        assert_eq!(starts(&site), [wide]);
    }
}

#[test]
fn a_job_that_can_never_fit_halts_nothing() {
    let mut site = Site::new(config(1, true));
    site.submit(8, 60, |_| {});
    let hints = site.schedule();
    let small = site.submit(1, 600, |_| {});
    assert_eq!(site.head(&hints), [small]);
}

#[test]
fn a_new_leader_starts_jobs_without_reading_the_whole_queue() {
    let mut site = Site::new(config(1, true));
    let jobs: Vec<JobId> = (0..200).map(|_| site.submit(1, 5, |_| {})).collect();
    let (backlog, read) = work::limit(u64::MAX, || Backlog::of_head(site.version(), 10).unwrap());
    let pass = backlog.plan_head(site.now, &Policy::default(), &HeadHints::default(), 1);
    assert_eq!(pass.starts.iter().map(|start| start.job).collect::<Vec<_>>(), jobs[..4]);
    assert_eq!(read, 10);
}

#[test]
fn the_work_after_a_job_ends_does_not_depend_on_the_length_of_the_queue() {
    let work_with = |pending: u32| {
        let mut site = Site::new(config(2, true));
        let jobs: Vec<JobId> = (0..pending).map(|_| site.submit(1, 5, |_| {})).collect();
        site.schedule();
        let backlog = Backlog::of(site.version());
        site.finish(jobs[0]);
        site.submit(1, 5, |_| {});
        let passes = || {
            let backlog = backlog.advance(site.version());
            let head = backlog.plan_head(site.now, &Policy::default(), &HeadHints::default(), 1);
            let full = site.full(&backlog, SMALLEST);
            assert_eq!((head.starts.len(), &head.starts), (1, &full.plan.starts));
        };
        work::limit(u64::MAX, passes).1
    };
    assert_eq!(work_with(600), work_with(3_000));
}

#[test]
fn the_work_of_a_head_pass_does_not_depend_on_the_number_of_classes() {
    let work_with = |classes: u32| {
        let mut site = Site::new(config(2, true));
        let first = site.submit(4, 10, |_| ());
        for minutes in 0..classes {
            site.submit(4, 20 + minutes, |_| ());
        }
        let backlog = Backlog::of(site.version());
        let pass = || backlog.plan_head(site.now, &Policy::default(), &HeadHints::default(), 10);
        let (pass, work) = work::limit(u64::MAX, pass);
        assert_eq!(Vec::from_iter(pass.starts.iter().map(|it| it.job.0)), [first.0, first.0 + 1]);
        work
    };
    assert_eq!(work_with(100), work_with(1_000));
}
