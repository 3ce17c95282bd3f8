//! Three clusters that exchange batches by hand.

use flurm_base::{JobId, Time};

use super::receive::GENERATION_MAX;
use crate::test_support::{ALICE, Fixture, ROOT, config, spec};
use crate::{
    AllocClient, BatchEntry, Cluster, ClusterAct, Command, Dependency, DependencyKind,
    DependencyState, DependencyTasks, Errno, Exchange, Federation, FederationAct, Hold, JobBase,
    JobBatch, JobChanges, JobFlags, JobSpec, Member, NewEpoch, Notice, Offer, Offered, Operation,
    Position, Question, Reason, RemoteEnd, RemoteRequeue, Reply, Stage, member_states,
};

const NAMES: [&str; 3] = ["a", "b", "c"];

fn federation(own: u8) -> Federation {
    let member = |name: &str| Member {
        name: name.to_owned(),
        state: member_states::ACTIVE,
        features: vec![format!("f{name}")],
        ..Member::default()
    };
    let members = (1..).zip(NAMES.map(member)).collect();
    Federation { name: "grid".to_owned(), own, members, remote_singleton: true }
}

pub(crate) fn golden_commands(at: Time, job: JobId) -> Vec<(&'static str, Command)> {
    let (host, text) = ("login".to_owned(), "no".to_owned());
    let client = Some(AllocClient { host, allocation_port: 1, message_port: 2, release: 3 });
    let offer = |job| Offer { job, client: client.clone(), restarts: 1, viable: 7, active: 3 };
    let (base, reason) = (JobBase::Failed, Reason::FederationLock);
    let end = RemoteEnd { base, reason, start: at, end: at, exit_status: 256, is_unfenced: true };
    let reason = (reason, text.clone());
    let requeue = RemoteRequeue {
        restarts: 2,
        begin: Some(at),
        hold: Hold::User,
        reason,
        is_special_exit: true,
    };
    let offers =
        [Offered::Admitted(Box::new(spec())), Offered::Refused(text.clone()), Offered::Known];
    let stages = [
        Stage::Requested,
        Stage::Granted(at),
        Stage::Started(at),
        Stage::Ended(Box::new(end)),
        Stage::Returned(Some(Box::new(requeue))),
        Stage::Declined(text.clone()),
        Stage::Cancelled(1000),
    ];
    let orders = [Notice::Grant { is_started: true, cancel: Some(1000) }, Notice::Withdraw];
    let notices = offers.into_iter().map(|job| Notice::Offer(Box::new(offer(job))));
    let notices = notices.chain(orders).chain(stages.map(Notice::Report));
    let entry = |(changed, notice)| BatchEntry { job, changed, generation: 2, notice };
    let (clock, received) = (Position { epoch: 9, cursor: 20 }, Position { epoch: 8, cursor: 4 });
    let entries = (3..).zip(notices).map(entry).collect();
    let batch = JobBatch { clock, floor: 1, after: 2, through: 19, received, entries };
    let (kind, tasks, state) =
        (DependencyKind::AfterOk, DependencyTasks::None, DependencyState::Met);
    let condition = Question::Job(Dependency { kind, job, tasks, state, saw_failure: false });
    let singleton = Question::Singleton { job, key: (1, text.clone()), submit: at, is_clear: true };
    let mut unsupported = Operation::Purge;
    unsupported.set_clusters("a,b".into());
    let acts = [
        ("federation_members", FederationAct::Membership(Some(federation(1)))),
        ("federation_batch", FederationAct::Receive { peer: 2, batch }),
        ("federation_link", FederationAct::Link { peer: 2, controllers: Some(vec![(text, 1)]) }),
        ("federation_return", FederationAct::ReturnGrants(vec![(job, 2)])),
        (
            "federation_answers",
            FederationAct::Answers { peer: 2, answers: vec![(condition, singleton)] },
        ),
        ("federation_sibling", FederationAct::RemoveSibling { job, cluster: "b".into() }),
    ];
    [
        &acts.map(|(name, act)| (name, Operation::OfFederation { act: Box::new(act) }.at(at)))[..],
        &[("federation_clusters", unsupported.at(at))],
    ]
    .concat()
}

/// Clusters 1 to 3; index 0 is not a member.
struct Grid([Fixture; 4]);

impl Grid {
    fn new() -> Self {
        let mut grid = Self(std::array::from_fn(|_| Fixture::new(1)));
        for own in 1..=3 {
            grid.act(own, FederationAct::Membership(Some(federation(own))));
        }
        grid.sync();
        grid
    }

    fn on(&mut self, id: u8) -> &mut Fixture {
        &mut self.0[usize::from(id)]
    }

    fn cluster(&self, id: u8) -> &Cluster {
        &self.0[usize::from(id)].cluster
    }

    fn act(&mut self, id: u8, act: FederationAct) -> Reply {
        let fixture = self.on(id);
        let reply =
            fixture.apply(&Operation::OfFederation { act: Box::new(act) }.at(fixture.now)).reply;
        assert!(Cluster::restore(&fixture.cluster.snapshot()).unwrap() == fixture.cluster);
        reply
    }

    /// The next batch, with its offers admitted.
    fn batch(&self, from: u8, to: u8) -> JobBatch {
        let position = self.cluster(to).peer(from).map(|peer| peer.position);
        let batch = self.cluster(from).batch_for(to, position);
        let bytes = Exchange { batch, ..Exchange::default() }.encode();
        let mut batch = Exchange::decode(&bytes).unwrap().batch;
        for entry in &mut batch.entries {
            if let Notice::Offer(offer) = &mut entry.notice
                && let Offered::Submitted(spec) = &offer.job
            {
                offer.job = Offered::Admitted(spec.clone());
            }
        }
        batch
    }

    fn send(&mut self, from: u8, to: u8) {
        self.act(to, FederationAct::Receive { peer: from, batch: self.batch(from, to) });
    }

    fn sync_among(&mut self, members: &[u8]) {
        for _ in 0..4 {
            for (&from, &to) in members.iter().flat_map(|it| std::iter::repeat(it).zip(members)) {
                if from == to {
                    continue;
                }
                self.send(from, to);
                let requested = self.cluster(to).questions_for(from).into_iter();
                let answers =
                    requested.map(|it| (it.clone(), self.cluster(from).answer(&it))).collect();
                self.act(to, FederationAct::Answers { peer: from, answers });
            }
        }
    }

    fn sync(&mut self) {
        self.sync_among(&[1, 2, 3]);
    }

    fn submit(&mut self, id: u8, change: impl FnOnce(&mut JobSpec)) -> JobId {
        let mut spec = spec();
        change(&mut spec);
        let job = self.on(id).try_submit(spec).unwrap();
        self.sync();
        job
    }

    /// Has the scheduler of a cluster place a job, and returns whether it started.
    fn tries(&mut self, id: u8, job: JobId) -> bool {
        let fixture = self.on(id);
        fixture.cluster.job(job).is_some()
            && matches!(fixture.schedule(vec![fixture.start_of(job, &["n1"])]), Reply::Scheduled { started, .. } if !started.is_empty())
    }

    fn runs_on(&mut self, id: u8, job: JobId) {
        assert!(!self.tries(id, job));
        self.sync();
        assert!(self.tries(id, job));
        self.sync();
    }

    fn ends_on(&mut self, id: u8, job: JobId, status: u32) {
        self.on(id).ends(job, "n1", status);
        self.on(id).epilog(job, "n1");
    }

    /// Replaces a cluster's state with a backup, and begins an epoch.
    fn restore(&mut self, id: u8, backup: Fixture) -> &mut Fixture {
        let fixture = self.on(id);
        *fixture = backup;
        fixture.passes(600);
        let act = ClusterAct::BeginEpoch(NewEpoch::default());
        fixture.apply(&Operation::OfCluster { act }.at(fixture.now));
        fixture
    }

    fn copies(&self, job: JobId) -> Vec<u8> {
        let shows =
            |id: &u8| self.cluster(*id).job(job).is_some_and(|it| !it.flags.has(JobFlags::REVOKED));
        (1..=3).filter(shows).collect()
    }

    fn base(&self, id: u8, job: JobId) -> JobBase {
        self.cluster(id).job(job).unwrap().base
    }
}

#[test]
fn of_two_requests_one_is_granted_and_the_origin_learns_the_end() {
    let mut grid = Grid::new();
    let job = grid.submit(1, |_| {});
    assert_eq!((job, grid.copies(job)), (JobId(1 << 26 | 1), vec![1, 2, 3]));
    assert!(!grid.tries(2, job) && !grid.tries(3, job));
    grid.send(3, 1);
    grid.send(2, 1);
    assert!(!grid.tries(1, job), "the grant is out");
    grid.sync();
    assert_eq!([1, 2, 3].map(|id| grid.tries(id, job)), [false, false, true]);
    grid.ends_on(3, job, 3 << 8);
    grid.sync();
    assert_eq!((grid.base(1, job), grid.on(1).job(job).exit_status), (JobBase::Failed, 3 << 8));
    assert_eq!(grid.copies(job), [3]);
    assert!((1..=3).all(|id| !grid.cluster(id).has_federated_work()));
}

#[test]
fn a_delayed_grant_does_not_start_a_later_generation() {
    let mut grid = Grid::new();
    let job = grid.submit(1, |_| {});
    grid.tries(2, job);
    grid.send(2, 1);
    let delayed = grid.batch(1, 2);
    grid.sync();
    let grants = grid.cluster(2).unused_grants().collect();
    grid.act(2, FederationAct::ReturnGrants(grants));
    grid.sync();
    assert_eq!(grid.copies(job), [1, 2, 3]);
    assert_eq!(grid.act(2, FederationAct::Receive { peer: 1, batch: delayed }), Reply::Stale);
    assert!(!grid.tries(2, job) && grid.tries(1, job));
}

#[test]
fn a_requeued_job_is_offered_again_only_after_its_cleanup() {
    let mut grid = Grid::new();
    let job = grid.submit(1, |_| {});
    grid.runs_on(2, job);
    assert!(
        matches!(grid.on(1).requeues(job), Reply::Refused(it) if it.errno == Errno::ESLURM_FED_JOB_LOCK)
    );
    assert_eq!(grid.on(2).requeues(job), Reply::Done);
    grid.sync();
    assert_eq!(grid.copies(job), [2]);
    grid.on(2).epilog(job, "n1");
    grid.sync();
    assert_eq!((grid.copies(job), grid.on(3).job(job).restarts), (vec![1, 2, 3], 1));
}

#[test]
fn a_cancellation_reaches_the_job_from_any_member() {
    let mut grid = Grid::new();
    let (running, pending) = (grid.submit(1, |_| {}), grid.submit(1, |_| {}));
    grid.runs_on(2, running);
    grid.on(1).cancels(running, ALICE);
    grid.on(3).cancels(pending, ALICE);
    assert_eq!(grid.base(1, running), JobBase::Pending, "it may still be alive");
    grid.sync();
    grid.on(2).epilog(running, "n1");
    grid.sync();
    assert_eq!([running, pending].map(|job| grid.base(1, job)), [JobBase::Cancelled; 2]);
    assert_eq!(grid.copies(pending), [1]);
}

#[test]
fn holds_updates_and_constraints_decide_where_copies_are() {
    let mut grid = Grid::new();
    let job = grid.submit(1, |spec| spec.requests.cluster_features = Some("!fa".into()));
    assert_eq!(grid.copies(job), [2, 3]);
    assert!(!grid.tries(1, job));
    grid.on(1).holds(job, ALICE);
    grid.sync();
    assert_eq!(grid.copies(job), [1]);
    let (name, cluster_features) = (Some("renamed".to_owned()), Some("fc".to_owned()));
    grid.on(1).updates(job, ALICE, JobChanges { name, cluster_features, ..JobChanges::default() });
    grid.on(1).releases(job, ALICE);
    grid.sync();
    assert_eq!((grid.copies(job), &*grid.on(3).job(job).spec.name), (vec![3], "renamed"));
    assert!(matches!(grid.on(3).holds(job, ROOT), Reply::Refused(_)));
    grid.act(1, FederationAct::RemoveSibling { job, cluster: "c".into() });
    grid.sync();
    assert_eq!((grid.copies(job), grid.on(1).job(job).hold), (vec![1], Hold::User));
}

#[test]
fn viable_clusters_follow_names_features_and_states() {
    let mut grid = federation(1);
    let errno = |result: Result<u64, crate::Refusal>| result.map_err(|refusal| refusal.errno);
    assert_eq!(errno(grid.viable(Some("B,other"), None)), Ok(0b010));
    assert_eq!(errno(grid.viable(Some("all"), Some("fa,fc"))), Ok(0b101));
    assert_eq!(errno(grid.viable(None, Some("!fa,fb"))), Ok(0b100));
    assert_eq!(errno(grid.viable(None, Some("gpu"))), Err(Errno::ESLURM_INVALID_CLUSTER_FEATURE));
    assert_eq!(errno(grid.viable(Some("a"), Some("fb"))), Err(Errno::ESLURM_FED_NO_VALID_CLUSTERS));
    grid.members.get_mut(&2).unwrap().state |= member_states::DRAIN;
    grid.members.get_mut(&3).unwrap().state = member_states::INACTIVE;
    assert_eq!(errno(grid.viable(None, None)), Ok(0b001));
}

#[test]
fn a_sibling_that_was_cut_off_drops_copies_of_purged_jobs() {
    let mut grid = Grid::new();
    let (gone, kept) = (grid.submit(1, |_| {}), grid.submit(1, |_| {}));
    grid.act(3, FederationAct::Link { peer: 1, controllers: None });
    assert_eq!(grid.on(3).job(kept).reason, Reason::FederationLock);
    assert!(grid.tries(1, gone));
    grid.ends_on(1, gone, 0);
    grid.on(1).passes(3_600);
    let at = grid.on(1).now;
    grid.on(1).apply(&Operation::Purge.at(at));
    grid.act(3, FederationAct::Link { peer: 1, controllers: Some(Vec::new()) });
    grid.sync();
    assert_eq!((grid.copies(gone), grid.copies(kept)), (vec![], vec![1, 2, 3]));
    grid.runs_on(3, kept);
}

#[test]
fn a_recovered_origin_finds_the_job_that_it_had_granted() {
    let mut grid = Grid::new();
    let job = grid.submit(1, |_| {});
    let backup = grid.on(1).clone();
    grid.runs_on(2, job);
    let fixture = grid.restore(1, backup);
    fixture.registers("n1", &[]);
    grid.sync_among(&[1, 3]);
    assert!(!grid.tries(1, job) && !grid.tries(3, job));
    grid.sync();
    assert_eq!((grid.cluster(1).remote_holder(job), grid.copies(job)), (Some(2), vec![2]));
}

#[test]
fn a_recovered_origin_waits_for_its_own_cleanup_before_it_reads_a_start() {
    let mut grid = Grid::new();
    let job = grid.submit(1, |_| {});
    assert!(grid.tries(1, job));
    grid.on(1).requeues(job);
    let backup = grid.on(1).clone();
    grid.on(1).epilog(job, "n1");
    grid.sync();
    grid.on(2).passes(600);
    grid.runs_on(2, job);
    let fixture = grid.restore(1, backup);
    let attempt = fixture.attempt(job);
    fixture.registers("n1", &[(job, attempt)]);
    grid.sync();
    grid.on(1).epilog(job, "n1");
    grid.sync();
    assert_eq!((grid.cluster(1).remote_holder(job), grid.copies(job)), (Some(2), vec![2]));
}

#[test]
fn a_recovered_cluster_does_not_launch_a_job_that_has_moved_on() {
    for first in [1, 2] {
        let mut grid = Grid::new();
        let job = grid.submit(1, |_| {});
        if first == 1 {
            assert!(grid.tries(1, job));
        } else {
            grid.runs_on(2, job);
        }
        let backup = grid.on(first).clone();
        let launch = format!("launch {job} n1");
        assert!(backup.orders().contains(&launch));
        grid.on(first).requeues(job);
        grid.on(first).epilog(job, "n1");
        grid.sync();
        grid.on(3).passes(600);
        grid.runs_on(3, job);

        let fixture = grid.restore(first, backup);
        assert!(!fixture.orders().contains(&launch), "cluster {first}");
        fixture.registers("n1", &[]);
        fixture.epilog(job, "n1");
        grid.sync();
        assert_eq!((grid.cluster(1).remote_holder(job), grid.copies(job)), (Some(3), vec![3]));
    }
}

#[test]
fn a_recovered_origin_does_not_requeue_a_job_whose_later_attempt_runs() {
    let mut grid = Grid::new();
    let job = grid.submit(1, |_| {});
    assert!(grid.tries(1, job));
    grid.ends_on(1, job, 0);
    let backup = grid.on(1).clone();
    grid.on(1).requeues(job);
    grid.sync();
    grid.on(2).passes(600);
    grid.runs_on(2, job);
    grid.restore(1, backup).registers("n1", &[]);
    grid.sync();
    assert!(matches!(grid.on(1).requeues(job), Reply::Refused(_)));
    grid.ends_on(2, job, 0);
    grid.sync();
    assert_eq!(grid.on(1).requeues(job), Reply::Done);
}

#[test]
fn a_report_cannot_exhaust_the_generations() {
    let mut grid = Grid::new();
    let job = grid.submit(1, |_| {});
    let backup = grid.on(1).clone();
    grid.runs_on(2, job);
    for (generation, holder) in [(GENERATION_MAX + 1, None), (GENERATION_MAX, Some(2))] {
        grid.restore(1, backup.clone()).registers("n1", &[]);
        let mut batch = grid.batch(2, 1);
        batch.entries[0].generation = generation;
        assert_eq!(grid.act(1, FederationAct::Receive { peer: 2, batch }), Reply::Done);
        assert_eq!(grid.cluster(1).remote_holder(job), holder);
    }
}

#[test]
fn pending_copies_fill_at_most_half_of_max_job_count() {
    let mut grid = Grid::new();
    let mut small = config(1);
    small.settings.job_count_max = 4;
    grid.on(2).configure(small);
    let jobs = [1, 3, 1].map(|origin| grid.submit(origin, |_| {}));
    assert_eq!(jobs.map(|job| grid.copies(job).contains(&2)), [true, true, false]);
    grid.submit(2, |_| {});
    grid.runs_on(2, jobs[0]);
    grid.on(1).holds(jobs[2], ALICE);
    grid.on(1).releases(jobs[2], ALICE);
    grid.sync();
    assert_eq!(grid.copies(jobs[2]), [1, 2, 3]);
}

#[test]
fn finished_jobs_cannot_be_requeued_after_their_cluster_has_left() {
    let mut grid = Grid::new();
    let (own, copy) = (grid.submit(2, |_| {}), grid.submit(1, |_| {}));
    assert!(grid.tries(2, own));
    grid.ends_on(2, own, 0);
    grid.runs_on(2, copy);
    grid.ends_on(2, copy, 0);
    grid.act(2, FederationAct::Membership(None));
    for job in [own, copy] {
        assert!(matches!(grid.on(2).requeues(job), Reply::Refused(_)), "job {job}");
    }
}

#[test]
fn inactive_and_draining_clusters_refuse_submissions() {
    let mut grid = Grid::new();
    let job = grid.submit(1, |_| {});
    let draining = member_states::ACTIVE | member_states::DRAIN;
    for (state, starts) in [(member_states::INACTIVE, false), (draining, true)] {
        let mut next = federation(1);
        next.members.get_mut(&1).unwrap().state = state;
        grid.act(1, FederationAct::Membership(Some(next)));
        assert_eq!(
            grid.on(1).try_submit(spec()).unwrap_err().errno,
            Errno::ESLURM_SUBMISSIONS_DISABLED
        );
        assert_eq!(grid.tries(1, job), starts);
    }
}

#[test]
fn dependencies_and_singletons_wait_for_other_clusters() {
    let mut grid = Grid::new();
    let first = grid.submit(1, |_| {});
    let depend = |text: String| move |spec: &mut JobSpec| spec.requests.dependency = Some(text);
    grid.on(2).passes(1);
    let single = grid.submit(2, depend("singleton".into()));
    grid.on(3).passes(2);
    let texts =
        [format!("afterok:{first}"), format!("afternotok:{first}"), format!("after:{first}")];
    let [ok, not_ok, after] = texts.map(|text| grid.submit(3, depend(text)));
    grid.runs_on(2, first);
    assert_eq!([single, ok, after].map(|job| grid.copies(job).len()), [1, 1, 3]);
    grid.ends_on(2, first, 0);
    grid.sync();
    assert_eq!([single, ok].map(|job| grid.copies(job).len()), [3, 3]);
    assert_eq!(grid.on(3).job(not_ok).reason, Reason::DependencyNeverSatisfied);
}

#[test]
fn a_removed_cluster_keeps_its_running_jobs_and_loses_no_pending_one() {
    let mut grid = Grid::new();
    let [running, granted, pending] = [(); 3].map(|()| grid.submit(1, |_| {}));
    grid.runs_on(2, running);
    grid.tries(2, granted);
    grid.send(2, 1);
    grid.act(2, FederationAct::Membership(None));
    for own in [1, 3] {
        let mut smaller = federation(own);
        smaller.members.remove(&2);
        grid.act(own, FederationAct::Membership(Some(smaller)));
    }
    grid.sync_among(&[1, 3]);
    assert_eq!(
        (grid.base(2, running), grid.base(1, running)),
        (JobBase::Running, JobBase::Cancelled)
    );
    assert!(matches!(grid.on(1).requeues(running), Reply::Refused(_)));
    assert_eq!((grid.copies(granted), grid.on(1).job(granted).hold), (vec![1], Hold::User));
    assert_eq!(grid.copies(pending), [1, 3]);
    assert_eq!(grid.on(2).submits(), JobId(1));
}
