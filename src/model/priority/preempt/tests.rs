//! Tests of preemption modes, grace time and exempt time.

use flurm_base::{JobId, Span};

use crate::test_support::{ALICE, Fixture, config, spec};
use crate::{
    Cluster, Command, JobSpec, Operation, PartitionName, PreemptMode, PreemptType, Preemption,
    Rank, Ranks, Reply, job_spec,
};

/// Partition `short` preempts `main`.
fn fixture(mode: PreemptMode, grace_s: u32, exempt: Span) -> Fixture {
    let mut fixture = Fixture::new(2);
    let mut config = config(2);
    config.settings.preemption = Preemption {
        kind: PreemptType::Partition,
        mode: Some(mode),
        exempt,
        ..Preemption::default()
    };
    config.partitions[0].grace_time_s = grace_s;
    config.partitions[1].priority_tier = 9;
    assert_eq!(fixture.configure(config), Reply::Done);
    fixture
}

fn urgent(fixture: &mut Fixture) -> JobId {
    let partitions = vec![PartitionName::from("short")];
    fixture.try_submit(job_spec! { partitions, ..spec() }).expect("accepted")
}

fn preempt(fixture: &Fixture, job: JobId, victims: &[JobId]) -> Command {
    let victims = victims.iter().map(|id| (*id, fixture.attempt(*id))).collect();
    let (at, attempt) = (fixture.now, fixture.attempt(job));
    Operation::Preempt { job, attempt, partition: PartitionName::from("short"), victims }.at(at)
}

fn preempts(fixture: &mut Fixture, job: JobId, victims: &[JobId]) -> Reply {
    let command = preempt(fixture, job, victims);
    fixture.apply(&command).reply
}

#[test]
fn a_cancelled_victim_holds_resources_until_its_node_confirms() {
    let mut fixture = fixture(PreemptMode::Cancel, 0, Span(0));
    let victim = fixture.runs("n1");
    let job = urgent(&mut fixture);
    assert_eq!(preempts(&mut fixture, job, &[victim]), Reply::Done);
    assert_eq!(fixture.state(victim), "Preempted+COMPLETING");
    assert_eq!(fixture.job(victim).preempt, Some(fixture.now));
    assert_eq!(fixture.orders(), [format!("terminate {victim} n1 Preempted")]);
    assert_eq!(fixture.cluster.node_use("n1").cpus, 1);
    fixture.epilog(victim, "n1");
    assert_eq!(fixture.state(victim), "Preempted");
    assert_eq!(fixture.cluster.node_use("n1").cpus, 0);
}

#[test]
fn a_requeued_victim_gets_a_new_attempt_and_one_that_cannot_run_twice_ends() {
    let mut fixture = fixture(PreemptMode::Requeue, 0, Span(0));
    let victim = fixture.runs("n1");
    let once = fixture.try_submit(job_spec! { requeue: Some(false), ..spec() }).expect("accepted");
    fixture.starts(once, &["n2"]);
    let (job, first) = (urgent(&mut fixture), fixture.attempt(victim));
    assert_eq!(preempts(&mut fixture, job, &[victim, once]), Reply::Done);
    assert_eq!(fixture.state(victim), "Pending+COMPLETING");
    assert_eq!(fixture.state(once), "Preempted+COMPLETING");
    fixture.epilog(victim, "n1");
    assert_eq!(fixture.state(victim), "Pending");
    assert!(fixture.attempt(victim) > first);
    assert_eq!(fixture.job(victim).restarts, 1);
    assert_eq!(fixture.job(victim).preempt, None);
}

#[test]
fn grace_is_given_once_and_survives_a_snapshot() {
    let mut fixture = fixture(PreemptMode::Cancel, 30, Span(0));
    let victim = fixture.runs("n1");
    let job = urgent(&mut fixture);
    assert_eq!(preempts(&mut fixture, job, &[victim]), Reply::Done);
    assert_eq!(fixture.state(victim), "Running");
    assert_eq!(fixture.orders(), [format!("signal {victim} 18"), format!("signal {victim} 15")]);
    fixture.passes(10);
    assert_eq!(preempts(&mut fixture, job, &[victim]), Reply::Stale);
    let until = fixture.now + Span::secs(20);
    fixture.cluster = Cluster::restore(&fixture.cluster.snapshot()).expect("it is readable");
    assert_eq!(fixture.cluster.time_limit_next(), Some(until));
    let attempt = fixture.attempt(victim);
    let over =
        |fixture: &Fixture| Operation::TimeLimitReached { job: victim, attempt }.at(fixture.now);
    let early = over(&fixture);
    assert_eq!(fixture.apply(&early).reply, Reply::Stale);
    fixture.passes(20);
    let due = over(&fixture);
    assert_eq!(fixture.apply(&due).reply, Reply::Done);
    assert_eq!(fixture.state(victim), "Preempted+COMPLETING");
}

#[test]
fn all_victims_are_preempted_or_none() {
    let mut fixture = fixture(PreemptMode::Cancel, 0, Span::secs(60));
    let (old, job) = (fixture.runs("n1"), urgent(&mut fixture));
    fixture.passes(60);
    let young = fixture.runs("n2");
    assert_eq!(preempts(&mut fixture, job, &[old, young]), Reply::Stale);
    assert_eq!(preempts(&mut fixture, job, &[]), Reply::Stale);
    let equal = urgent(&mut fixture);
    fixture.starts(equal, &["n2"]);
    fixture.passes(60);
    assert_eq!(preempts(&mut fixture, job, &[old, equal]), Reply::Stale);
    assert_eq!(fixture.state(old), "Running");
    let late = preempt(&fixture, job, &[old]);
    fixture.cancels(job, ALICE);
    assert_eq!(fixture.apply(&late).reply, Reply::Stale);
    assert_eq!(fixture.state(old), "Running");
}

/// QOS `urgent` preempts `normal`, with 60 seconds of exempt time and 30 of grace time.
#[test]
fn qos_overrides_preempt_mode_and_times() {
    let text = "QOS - normal:GraceTime=30:PreemptExemptTime='00:01:00':PreemptMode=requeue\n\
                QOS - urgent:Preempt=normal";
    let load = |_: &str| Ok(text.to_owned());
    let parsed = flurm_conf::associations::parse(&load, "f").expect("it is good");
    let mut fixture = Fixture::new(2);
    let mut config = config(2);
    let (kind, mode) = (PreemptType::Qos, Some(PreemptMode::Cancel));
    config.settings.preemption = Preemption { kind, mode, ..Preemption::default() };
    config.settings.accounting.associations = parsed.associations;
    assert_eq!(fixture.configure(config), Reply::Done);
    let of = |qos: &str| job_spec! { qos: Some(qos.into()), requeue: Some(true), ..spec() };
    let victim = fixture.try_submit(of("normal")).expect("accepted");
    fixture.starts(victim, &["n1"]);
    let job = fixture.try_submit(of("urgent")).expect("accepted");
    let partition = PartitionName::from("main");
    let try_preempt = |fixture: &mut Fixture, job: JobId, victim: JobId| {
        let (at, attempt) = (fixture.now, fixture.attempt(job));
        let (partition, victims) = (partition.clone(), vec![(victim, fixture.attempt(victim))]);
        fixture.apply(&Operation::Preempt { job, attempt, partition, victims }.at(at)).reply
    };
    fixture.passes(59);
    assert_eq!(try_preempt(&mut fixture, job, victim), Reply::Stale);
    fixture.passes(1);
    assert_eq!(try_preempt(&mut fixture, job, victim), Reply::Done);
    let until = fixture.now + Span::secs(30);
    let room = fixture.job(victim).preempt_grace.expect("in grace time");
    assert_eq!((room.job, room.mode, room.until), (job, PreemptMode::Requeue, until));
    let other = fixture.try_submit(of("normal")).expect("accepted");
    fixture.starts(job, &["n2"]);
    fixture.passes(600);
    assert_eq!(try_preempt(&mut fixture, other, job), Reply::Stale);
}

#[test]
fn grace_time_does_not_extend_the_time_limit() {
    let mut fixture = fixture(PreemptMode::Cancel, 600, Span(0));
    let victim = fixture.runs("n1");
    let (job, end) = (urgent(&mut fixture), fixture.cluster.time_limit_next());
    fixture.passes(3_540);
    assert_eq!(preempts(&mut fixture, job, &[victim]), Reply::Done);
    assert_eq!(fixture.job(victim).preempt_grace.map(|room| room.until), end);
    fixture.passes(60);
    let (at, attempt) = (fixture.now, fixture.attempt(victim));
    let over = Operation::TimeLimitReached { job: victim, attempt }.at(at);
    assert_eq!(fixture.apply(&over).reply, Reply::Done);
    assert_eq!(fixture.state(victim), "Preempted+COMPLETING");
}

#[test]
fn priority_mode_protects_higher_priority_jobs() {
    let rank =
        |tier, priority, by_priority| Rank { tier, priority, by_priority, ..Rank::default() };
    let yields = |ranks: &Ranks, theirs, by_priority| {
        ranks.yields(&rank(1, 5, false), &rank(9, theirs, by_priority))
    };
    let tiers = Ranks::by_tier();
    assert!(yields(&tiers, 4, false));
    assert!(!yields(&tiers, 4, true));
    assert!(yields(&tiers, 5, true));
    assert!(!yields(&tiers.with_priorities(false, true), 4, false));
    let within = Ranks::by_qos(std::collections::BTreeMap::new()).with_priorities(true, false);
    assert!(within.yields(&rank(1, 4, false), &rank(1, 5, false)));
    assert!(!within.yields(&rank(1, 5, false), &rank(1, 5, false)), "equals do not preempt");
}

#[test]
fn all_components_of_a_hetjob_can_be_victims() {
    for (mode, state) in [(PreemptMode::Cancel, "Preempted"), (PreemptMode::Requeue, "Pending")] {
        let mut fixture = fixture(mode, 0, Span(0));
        let specs =
            vec![job_spec! { requeue: Some(true), ..spec() }, JobSpec { batch: None, ..spec() }];
        fixture.apply(
            &Operation::SubmitHet { key: None, by: ALICE, specs, client: None, submit_key: None }
                .at(fixture.now),
        );
        let victims = [JobId(1), JobId(2)];
        fixture.schedule(vec![
            fixture.start_of(victims[0], &["n1"]),
            fixture.start_of(victims[1], &["n2"]),
        ]);
        let job = urgent(&mut fixture);
        assert_eq!(preempts(&mut fixture, job, &victims), Reply::Done);
        assert_eq!(
            victims.map(|id| fixture.state(id)),
            [0; 2].map(|_| format!("{state}+COMPLETING"))
        );
    }
}
