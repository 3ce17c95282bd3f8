//! Tests of event triggers.

use super::{Trigger, TriggerAct, TriggerArgument, Watched, trigger_events as on};
use crate::test_support::{ALICE, Fixture, ROOT, name};
use crate::{Actor, Errno, NodeStateChange, Operation, Refusal, Reply};

fn acts(fixture: &mut Fixture, act: TriggerAct) -> Reply {
    let at = fixture.now;
    fixture.apply(&Operation::OfTriggers { act: Box::new(act) }.at(at)).reply
}

fn on_event(of: Watched, events: u32, offset_s: i32) -> Trigger {
    let program = String::from("/bin/true");
    Trigger {
        of,
        events,
        offset_s,
        permanent: false,
        uid: 1000,
        gid: 1000,
        program,
        is_by_sluid: false,
    }
}

/// Evaluates triggers until none is due and returns the arguments of the programs run.
fn run_due(fixture: &mut Fixture) -> Vec<TriggerArgument> {
    for _ in 0..10 {
        if fixture.cluster.trigger_next().is_none_or(|next| fixture.now < next) {
            break;
        }
        assert_eq!(acts(fixture, TriggerAct::Judge), Reply::Done);
    }
    assert!(fixture.cluster.trigger_next().is_none_or(|next| fixture.now < next), "never done");
    let runs: Vec<u32> = fixture.cluster.triggers.runs.keys().copied().collect();
    let reported = runs.iter().map(|run| fixture.cluster.trigger_run(*run).unwrap().told.clone());
    let reported = reported.collect();
    for run in runs {
        assert_eq!(acts(fixture, TriggerAct::Ran(run)), Reply::Done);
        assert_eq!(acts(fixture, TriggerAct::Ran(run)), Reply::Stale);
    }
    reported
}

#[test]
fn node_failures_are_batched_and_reported_once() {
    let mut fixture = Fixture::new(3);
    let down = on_event(Watched::Nodes(Vec::new()), on::DOWN, 0);
    assert_eq!(acts(&mut fixture, TriggerAct::Set(down.clone())), Reply::Done);
    let again = acts(&mut fixture, TriggerAct::Set(down.clone()));
    assert_eq!(again, Reply::Refused(Refusal::from(Errno::ESLURM_TRIGGER_DUP)));
    fixture.times_out("n1");
    fixture.passes(1);
    fixture.operator("n3", NodeStateChange::Down);
    assert_eq!(run_due(&mut fixture), []);
    fixture.passes(5);
    assert_eq!(run_due(&mut fixture), [TriggerArgument::Nodes(vec![name("n1"), name("n3")])]);
    // A program that re-registers its trigger sees the events in between.
    fixture.times_out("n2");
    fixture.passes(1);
    assert_eq!(acts(&mut fixture, TriggerAct::Set(down)), Reply::Done);
    fixture.passes(5);
    assert_eq!(run_due(&mut fixture), [TriggerArgument::Nodes(vec![name("n2")])]);
    fixture.passes(5);
    assert_eq!(run_due(&mut fixture), []);
    assert_eq!(fixture.cluster.trigger_next(), None);
}

#[test]
fn nodes_are_drained_when_their_last_job_is_gone_and_come_back() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    let n1 = || Watched::Nodes(vec![name("n1")]);
    acts(&mut fixture, TriggerAct::Set(on_event(n1(), on::DRAINED, 0)));
    acts(&mut fixture, TriggerAct::Set(on_event(n1(), on::RESUME, 60)));
    fixture.operator("n1", NodeStateChange::Drain);
    fixture.passes(6);
    assert_eq!(run_due(&mut fixture), []);
    fixture.ends(job, "n1", 0);
    fixture.epilog(job, "n1");
    fixture.passes(6);
    assert_eq!(run_due(&mut fixture), [TriggerArgument::Nodes(vec![name("n1")])]);
    fixture.operator("n1", NodeStateChange::Resume);
    fixture.passes(6);
    assert_eq!(run_due(&mut fixture), [], "a minute later");
    fixture.passes(60);
    assert_eq!(run_due(&mut fixture), [TriggerArgument::Nodes(vec![name("n1")])]);
}

#[test]
fn a_job_is_watched_until_it_is_over() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    for events in [on::FINI, on::TIME, on::DOWN] {
        let offset = if events == on::TIME { -600 } else { 0 };
        let trigger = Trigger { permanent: true, ..on_event(Watched::Job(job), events, offset) };
        assert_eq!(acts(&mut fixture, TriggerAct::Set(trigger)), Reply::Done);
    }
    assert_eq!(run_due(&mut fixture), []);
    fixture.passes(49 * 60);
    assert_eq!(run_due(&mut fixture), []);
    fixture.passes(60);
    assert_eq!(run_due(&mut fixture), [TriggerArgument::Job(job)], "ten minutes before its limit");
    fixture.ends(job, "n1", 0);
    fixture.epilog(job, "n1");
    assert_eq!(run_due(&mut fixture), [TriggerArgument::Job(job)]);
    assert_eq!(fixture.cluster.triggers().count(), 0);
    let late = acts(&mut fixture, TriggerAct::Set(on_event(Watched::Job(job), on::FINI, 0)));
    assert_eq!(late, Reply::Refused(Refusal::from(Errno::ESLURM_ALREADY_DONE)));
}

#[test]
fn idle_nodes_and_new_leaders_are_noticed() {
    let mut fixture = Fixture::new(1);
    let idle = on_event(Watched::Nodes(Vec::new()), on::IDLE, 600);
    acts(&mut fixture, TriggerAct::Set(Trigger { permanent: true, ..idle }));
    let moved = on_event(Watched::Controllers, on::BACKUP_LEADS, 0);
    acts(&mut fixture, TriggerAct::Set(moved));
    assert!(fixture.cluster.triggers_miss_leader(0));
    acts(&mut fixture, TriggerAct::Leads(0));
    assert!(!fixture.cluster.triggers_miss_leader(0));
    acts(&mut fixture, TriggerAct::Leads(2));
    fixture.passes(6);
    let event_name = TriggerArgument::Word("backup_slurmctld_assumed_control".into());
    assert_eq!(run_due(&mut fixture), [event_name]);
    fixture.passes(600);
    assert_eq!(run_due(&mut fixture), [TriggerArgument::Nodes(vec![name("n1")])]);
    fixture.passes(600);
    assert_eq!(run_due(&mut fixture), [], "once for each time it is idle");
}

#[test]
fn controllers_that_fall_silent_and_return_are_noticed() {
    let mut fixture = Fixture::new(1);
    let mut config = crate::test_support::config(1);
    let controller =
        |id, left| crate::ControllerConf { id, name: format!("c{id}"), addr: String::new(), left };
    config.settings.controllers = vec![controller(4, false), controller(5, false)];
    config.settings.controllers.push(controller(6, true));
    fixture.configure(config);
    let report = |fixture: &mut Fixture, silent: &[u64]| {
        let silent = silent.iter().copied().collect();
        assert!(fixture.cluster.triggers_miss_silence(&silent));
        acts(fixture, TriggerAct::Silent(silent));
        fixture.passes(6);
        run_due(fixture)
    };
    let events = on::BACKUP_FAILED | on::BACKUP_WORKS | on::PRIMARY_FAILED | on::PRIMARY_WORKS;
    let trigger = on_event(Watched::Controllers, events, 0);
    acts(&mut fixture, TriggerAct::Set(Trigger { permanent: true, ..trigger }));
    let event_name = |event_name: &str| [TriggerArgument::Word(event_name.into())];
    assert_eq!(report(&mut fixture, &[6]), [], "the first report is the baseline");
    assert_eq!(report(&mut fixture, &[5]), event_name("backup_slurmctld_failure"));
    assert_eq!(report(&mut fixture, &[]), event_name("backup_slurmctld_resumed_operation"));
    // Losing leadership and then not responding counts as one failure of the primary.
    acts(&mut fixture, TriggerAct::Leads(0));
    acts(&mut fixture, TriggerAct::Leads(1));
    fixture.passes(6);
    assert_eq!(run_due(&mut fixture), event_name("primary_slurmctld_failure"));
    assert_eq!(report(&mut fixture, &[4]), []);
    assert_eq!(report(&mut fixture, &[6]), event_name("primary_slurmctld_resumed_operation"));
}

#[test]
fn a_failure_of_a_burst_buffer_is_noticed_and_databases_have_none() {
    let mut fixture = Fixture::new(1);
    let database = on_event(Watched::Database, on::DATABASE_FAILED, 0);
    acts(&mut fixture, TriggerAct::Set(database));
    acts(&mut fixture, TriggerAct::Set(on_event(Watched::BurstBuffers, on::BURST_BUFFER, 0)));
    fixture.cluster.note_burst_failure(fixture.now);
    fixture.passes(6);
    assert_eq!(run_due(&mut fixture), [TriggerArgument::Word(String::new())]);
    assert_eq!(fixture.cluster.triggers().count(), 1);
}

#[test]
fn triggers_are_cleared_by_their_owner_and_root() {
    let mut fixture = Fixture::new(1);
    let down = || on_event(Watched::Nodes(Vec::new()), on::DOWN, 0);
    acts(&mut fixture, TriggerAct::Set(down()));
    let clear = |by: Actor| TriggerAct::Clear { by, id: Some(1), job: None, uid: None };
    let other = Actor { uid: 7, privileged: false };
    let denied = acts(&mut fixture, clear(other));
    assert_eq!(denied, Reply::Refused(Refusal::from(Errno::ESLURM_ACCESS_DENIED)));
    assert_eq!(acts(&mut fixture, clear(ALICE)), Reply::Done);
    let gone = acts(&mut fixture, clear(ROOT));
    assert_eq!(gone, Reply::Refused(Refusal::from(Errno::ESRCH)));
    assert_eq!(fixture.cluster.trigger_next(), None);
}
