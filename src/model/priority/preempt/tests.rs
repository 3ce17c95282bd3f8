//! Tests of preemption modes, grace time and exempt time.

use flurm_base::{JobId, Span};

use crate::test_support::{ALICE, Kit, config, spec};
use crate::{
    Cluster, Command, JobSpec, PartitionName, PreemptMode, PreemptType, Preemption, Rank, Ranks,
    Reply,
};

/// Partition `short` preempts `main`.
fn kit(mode: PreemptMode, grace_s: u32, exempt: Span) -> Kit {
    let mut kit = Kit::new(2);
    let mut config = config(2);
    config.settings.preemption = Preemption {
        kind: PreemptType::Partition,
        mode: Some(mode),
        exempt,
        ..Preemption::default()
    };
    config.partitions[0].grace_time_s = grace_s;
    config.partitions[1].priority_tier = 9;
    assert_eq!(kit.configure(config), Reply::Done);
    kit
}

fn urgent(kit: &mut Kit) -> JobId {
    let partitions = vec![PartitionName::from("short")];
    kit.try_submit(JobSpec { partitions, ..spec() }).expect("accepted")
}

fn preempt(kit: &Kit, job: JobId, victims: &[JobId]) -> Command {
    let victims = victims.iter().map(|id| (*id, kit.attempt(*id))).collect();
    let (at, attempt) = (kit.now, kit.attempt(job));
    Command::Preempt { at, job, attempt, partition: PartitionName::from("short"), victims }
}

fn preempts(kit: &mut Kit, job: JobId, victims: &[JobId]) -> Reply {
    let command = preempt(kit, job, victims);
    kit.apply(&command).reply
}

#[test]
fn a_cancelled_victim_holds_resources_until_its_node_confirms() {
    let mut kit = kit(PreemptMode::Cancel, 0, Span(0));
    let victim = kit.runs("n1");
    let job = urgent(&mut kit);
    assert_eq!(preempts(&mut kit, job, &[victim]), Reply::Done);
    assert_eq!(kit.state(victim), "Preempted+COMPLETING");
    assert_eq!(kit.job(victim).preempt, Some(kit.now));
    assert_eq!(kit.orders(), [format!("terminate {victim} n1 Preempted")]);
    assert_eq!(kit.cluster.node_use("n1").cpus, 1);
    kit.epilog(victim, "n1");
    assert_eq!(kit.state(victim), "Preempted");
    assert_eq!(kit.cluster.node_use("n1").cpus, 0);
}

#[test]
fn a_requeued_victim_gets_a_new_attempt_and_one_that_cannot_run_twice_ends() {
    let mut kit = kit(PreemptMode::Requeue, 0, Span(0));
    let victim = kit.runs("n1");
    let once = kit.try_submit(JobSpec { requeue: Some(false), ..spec() }).expect("accepted");
    kit.starts(once, &["n2"]);
    let (job, first) = (urgent(&mut kit), kit.attempt(victim));
    assert_eq!(preempts(&mut kit, job, &[victim, once]), Reply::Done);
    assert_eq!(kit.state(victim), "Pending+COMPLETING");
    assert_eq!(kit.state(once), "Preempted+COMPLETING");
    kit.epilog(victim, "n1");
    assert_eq!(kit.state(victim), "Pending");
    assert!(kit.attempt(victim) > first);
    assert_eq!(kit.job(victim).restarts, 1);
    assert_eq!(kit.job(victim).preempt, None);
}

#[test]
fn grace_is_given_once_and_survives_a_snapshot() {
    let mut kit = kit(PreemptMode::Cancel, 30, Span(0));
    let victim = kit.runs("n1");
    let job = urgent(&mut kit);
    assert_eq!(preempts(&mut kit, job, &[victim]), Reply::Done);
    assert_eq!(kit.state(victim), "Running");
    assert_eq!(kit.orders(), [format!("signal {victim} 18"), format!("signal {victim} 15")]);
    kit.passes(10);
    assert_eq!(preempts(&mut kit, job, &[victim]), Reply::Stale);
    let until = kit.now + Span::secs(20);
    kit.cluster = Cluster::restore(&kit.cluster.snapshot()).expect("it is readable");
    assert_eq!(kit.cluster.time_limit_next(), Some(until));
    let attempt = kit.attempt(victim);
    let over = |kit: &Kit| Command::TimeLimitReached { at: kit.now, job: victim, attempt };
    let early = over(&kit);
    assert_eq!(kit.apply(&early).reply, Reply::Stale);
    kit.passes(20);
    let due = over(&kit);
    assert_eq!(kit.apply(&due).reply, Reply::Done);
    assert_eq!(kit.state(victim), "Preempted+COMPLETING");
}

#[test]
fn all_victims_are_preempted_or_none() {
    let mut kit = kit(PreemptMode::Cancel, 0, Span::secs(60));
    let (old, job) = (kit.runs("n1"), urgent(&mut kit));
    kit.passes(60);
    let young = kit.runs("n2");
    assert_eq!(preempts(&mut kit, job, &[old, young]), Reply::Stale);
    assert_eq!(preempts(&mut kit, job, &[]), Reply::Stale);
    let equal = urgent(&mut kit);
    kit.starts(equal, &["n2"]);
    kit.passes(60);
    assert_eq!(preempts(&mut kit, job, &[old, equal]), Reply::Stale);
    assert_eq!(kit.state(old), "Running");
    let late = preempt(&kit, job, &[old]);
    kit.cancels(job, ALICE);
    assert_eq!(kit.apply(&late).reply, Reply::Stale);
    assert_eq!(kit.state(old), "Running");
}

/// QOS `urgent` preempts `normal`, with 60 seconds of exempt time and 30 of grace time.
#[test]
fn qos_overrides_preempt_mode_and_times() {
    let text = "QOS - normal:GraceTime=30:PreemptExemptTime='00:01:00':PreemptMode=requeue\n\
                QOS - urgent:Preempt=normal";
    let load = |_: &str| Ok(text.to_owned());
    let parsed = flurm_conf::associations::parse(&load, "f").expect("it is good");
    let mut kit = Kit::new(2);
    let mut config = config(2);
    let (kind, mode) = (PreemptType::Qos, Some(PreemptMode::Cancel));
    config.settings.preemption = Preemption { kind, mode, ..Preemption::default() };
    config.settings.accounting.associations = parsed.associations;
    assert_eq!(kit.configure(config), Reply::Done);
    let of = |qos: &str| JobSpec { qos: Some(qos.into()), requeue: Some(true), ..spec() };
    let victim = kit.try_submit(of("normal")).expect("accepted");
    kit.starts(victim, &["n1"]);
    let job = kit.try_submit(of("urgent")).expect("accepted");
    let partition = PartitionName::from("main");
    let try_preempt = |kit: &mut Kit, job: JobId, victim: JobId| {
        let (at, attempt) = (kit.now, kit.attempt(job));
        let (partition, victims) = (partition.clone(), vec![(victim, kit.attempt(victim))]);
        kit.apply(&Command::Preempt { at, job, attempt, partition, victims }).reply
    };
    kit.passes(59);
    assert_eq!(try_preempt(&mut kit, job, victim), Reply::Stale);
    kit.passes(1);
    assert_eq!(try_preempt(&mut kit, job, victim), Reply::Done);
    let until = kit.now + Span::secs(30);
    let room = kit.job(victim).making_room.expect("in grace time");
    assert_eq!((room.job, room.mode, room.until), (job, PreemptMode::Requeue, until));
    let other = kit.try_submit(of("normal")).expect("accepted");
    kit.starts(job, &["n2"]);
    kit.passes(600);
    assert_eq!(try_preempt(&mut kit, other, job), Reply::Stale);
}

#[test]
fn grace_time_does_not_extend_the_time_limit() {
    let mut kit = kit(PreemptMode::Cancel, 600, Span(0));
    let victim = kit.runs("n1");
    let (job, end) = (urgent(&mut kit), kit.cluster.time_limit_next());
    kit.passes(3_540);
    assert_eq!(preempts(&mut kit, job, &[victim]), Reply::Done);
    assert_eq!(kit.job(victim).making_room.map(|room| room.until), end);
    kit.passes(60);
    let (at, attempt) = (kit.now, kit.attempt(victim));
    let over = Command::TimeLimitReached { at, job: victim, attempt };
    assert_eq!(kit.apply(&over).reply, Reply::Done);
    assert_eq!(kit.state(victim), "Preempted+COMPLETING");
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
        let mut kit = kit(mode, 0, Span(0));
        let specs =
            vec![JobSpec { requeue: Some(true), ..spec() }, JobSpec { batch: None, ..spec() }];
        kit.apply(&Command::SubmitHet { at: kit.now, key: None, by: ALICE, specs, client: None });
        let victims = [JobId(1), JobId(2)];
        kit.schedule(vec![kit.start_of(victims[0], &["n1"]), kit.start_of(victims[1], &["n2"])]);
        let job = urgent(&mut kit);
        assert_eq!(preempts(&mut kit, job, &victims), Reply::Done);
        assert_eq!(victims.map(|id| kit.state(id)), [0; 2].map(|_| format!("{state}+COMPLETING")));
    }
}
