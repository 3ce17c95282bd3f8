//! Tests of event triggers.

use super::{Trigger, TriggerAct, TriggerArgument, Watched, trigger_events as on};
use crate::test_support::{ALICE, Kit, ROOT, name};
use crate::{Actor, Command, Errno, NodeStateChange, Refusal, Reply};

fn acts(kit: &mut Kit, act: TriggerAct) -> Reply {
    let at = kit.now;
    kit.apply(&Command::OfTriggers { at, act: Box::new(act) }).reply
}

fn on_event(of: Watched, events: u32, offset_s: i32) -> Trigger {
    let program = String::from("/bin/true");
    Trigger { of, events, offset_s, permanent: false, uid: 1000, gid: 1000, program }
}

/// Evaluates triggers until none is due and returns the arguments of the programs run.
fn run_due(kit: &mut Kit) -> Vec<TriggerArgument> {
    for _ in 0..10 {
        if kit.cluster.trigger_next().is_none_or(|next| kit.now < next) {
            break;
        }
        assert_eq!(acts(kit, TriggerAct::Judge), Reply::Done);
    }
    assert!(kit.cluster.trigger_next().is_none_or(|next| kit.now < next), "never done");
    let runs: Vec<u32> = kit.cluster.triggers.runs.keys().copied().collect();
    let told = runs.iter().map(|run| kit.cluster.trigger_run(*run).unwrap().told.clone());
    let told = told.collect();
    for run in runs {
        assert_eq!(acts(kit, TriggerAct::Ran(run)), Reply::Done);
        assert_eq!(acts(kit, TriggerAct::Ran(run)), Reply::Stale);
    }
    told
}

#[test]
fn node_failures_are_batched_and_reported_once() {
    let mut kit = Kit::new(3);
    let down = on_event(Watched::Nodes(Vec::new()), on::DOWN, 0);
    assert_eq!(acts(&mut kit, TriggerAct::Set(down.clone())), Reply::Done);
    let again = acts(&mut kit, TriggerAct::Set(down.clone()));
    assert_eq!(again, Reply::Refused(Refusal::from(Errno::TriggerDup)));
    kit.times_out("n1");
    kit.passes(1);
    kit.operator("n3", NodeStateChange::Down);
    assert_eq!(run_due(&mut kit), []);
    kit.passes(5);
    assert_eq!(run_due(&mut kit), [TriggerArgument::Nodes(vec![name("n1"), name("n3")])]);
    // A program that re-registers its trigger sees the events in between.
    kit.times_out("n2");
    kit.passes(1);
    assert_eq!(acts(&mut kit, TriggerAct::Set(down)), Reply::Done);
    kit.passes(5);
    assert_eq!(run_due(&mut kit), [TriggerArgument::Nodes(vec![name("n2")])]);
    kit.passes(5);
    assert_eq!(run_due(&mut kit), []);
    assert_eq!(kit.cluster.trigger_next(), None);
}

#[test]
fn nodes_are_drained_when_their_last_job_is_gone_and_come_back() {
    let mut kit = Kit::new(1);
    let job = kit.runs("n1");
    let n1 = || Watched::Nodes(vec![name("n1")]);
    acts(&mut kit, TriggerAct::Set(on_event(n1(), on::DRAINED, 0)));
    acts(&mut kit, TriggerAct::Set(on_event(n1(), on::RESUME, 60)));
    kit.operator("n1", NodeStateChange::Drain);
    kit.passes(6);
    assert_eq!(run_due(&mut kit), []);
    kit.ends(job, "n1", 0);
    kit.epilog(job, "n1");
    kit.passes(6);
    assert_eq!(run_due(&mut kit), [TriggerArgument::Nodes(vec![name("n1")])]);
    kit.operator("n1", NodeStateChange::Resume);
    kit.passes(6);
    assert_eq!(run_due(&mut kit), [], "a minute later");
    kit.passes(60);
    assert_eq!(run_due(&mut kit), [TriggerArgument::Nodes(vec![name("n1")])]);
}

#[test]
fn a_job_is_watched_until_it_is_over() {
    let mut kit = Kit::new(1);
    let job = kit.runs("n1");
    for events in [on::FINI, on::TIME, on::DOWN] {
        let offset = if events == on::TIME { -600 } else { 0 };
        let trigger = Trigger { permanent: true, ..on_event(Watched::Job(job), events, offset) };
        assert_eq!(acts(&mut kit, TriggerAct::Set(trigger)), Reply::Done);
    }
    assert_eq!(run_due(&mut kit), []);
    kit.passes(49 * 60);
    assert_eq!(run_due(&mut kit), []);
    kit.passes(60);
    assert_eq!(run_due(&mut kit), [TriggerArgument::Job(job)], "ten minutes before its limit");
    kit.ends(job, "n1", 0);
    kit.epilog(job, "n1");
    assert_eq!(run_due(&mut kit), [TriggerArgument::Job(job)]);
    assert_eq!(kit.cluster.triggers().count(), 0);
    let late = acts(&mut kit, TriggerAct::Set(on_event(Watched::Job(job), on::FINI, 0)));
    assert_eq!(late, Reply::Refused(Refusal::from(Errno::AlreadyDone)));
}

#[test]
fn idle_nodes_and_new_leaders_are_noticed() {
    let mut kit = Kit::new(1);
    let idle = on_event(Watched::Nodes(Vec::new()), on::IDLE, 600);
    acts(&mut kit, TriggerAct::Set(Trigger { permanent: true, ..idle }));
    let moved = on_event(Watched::Controllers, on::BACKUP_LEADS, 0);
    acts(&mut kit, TriggerAct::Set(moved));
    assert!(kit.cluster.triggers_miss_leader(0));
    acts(&mut kit, TriggerAct::Leads(0));
    assert!(!kit.cluster.triggers_miss_leader(0));
    acts(&mut kit, TriggerAct::Leads(2));
    kit.passes(6);
    let event_name = TriggerArgument::Word("backup_slurmctld_assumed_control".into());
    assert_eq!(run_due(&mut kit), [event_name]);
    kit.passes(600);
    assert_eq!(run_due(&mut kit), [TriggerArgument::Nodes(vec![name("n1")])]);
    kit.passes(600);
    assert_eq!(run_due(&mut kit), [], "once for each time it is idle");
}

#[test]
fn controllers_that_fall_silent_and_return_are_noticed() {
    let mut kit = Kit::new(1);
    let mut config = crate::test_support::config(1);
    let controller =
        |id, left| crate::ControllerConf { id, name: format!("c{id}"), addr: String::new(), left };
    config.settings.controllers = vec![controller(4, false), controller(5, false)];
    config.settings.controllers.push(controller(6, true));
    kit.configure(config);
    let report = |kit: &mut Kit, silent: &[u64]| {
        let silent = silent.iter().copied().collect();
        assert!(kit.cluster.triggers_miss_silence(&silent));
        acts(kit, TriggerAct::Silent(silent));
        kit.passes(6);
        run_due(kit)
    };
    let events = on::BACKUP_FAILED | on::BACKUP_WORKS | on::PRIMARY_FAILED | on::PRIMARY_WORKS;
    let trigger = on_event(Watched::Controllers, events, 0);
    acts(&mut kit, TriggerAct::Set(Trigger { permanent: true, ..trigger }));
    let event_name = |event_name: &str| [TriggerArgument::Word(event_name.into())];
    assert_eq!(report(&mut kit, &[6]), [], "the first report is the baseline");
    assert_eq!(report(&mut kit, &[5]), event_name("backup_slurmctld_failure"));
    assert_eq!(report(&mut kit, &[]), event_name("backup_slurmctld_resumed_operation"));
    // Losing leadership and then not responding counts as one failure of the primary.
    acts(&mut kit, TriggerAct::Leads(0));
    acts(&mut kit, TriggerAct::Leads(1));
    kit.passes(6);
    assert_eq!(run_due(&mut kit), event_name("primary_slurmctld_failure"));
    assert_eq!(report(&mut kit, &[4]), []);
    assert_eq!(report(&mut kit, &[6]), event_name("primary_slurmctld_resumed_operation"));
}

#[test]
fn a_failure_of_a_burst_buffer_is_noticed_and_databases_have_none() {
    let mut kit = Kit::new(1);
    let database = on_event(Watched::Database, on::DATABASE_FAILED, 0);
    acts(&mut kit, TriggerAct::Set(database));
    acts(&mut kit, TriggerAct::Set(on_event(Watched::BurstBuffers, on::BURST_BUFFER, 0)));
    kit.cluster.note_burst_failure(kit.now);
    kit.passes(6);
    assert_eq!(run_due(&mut kit), [TriggerArgument::Word(String::new())]);
    assert_eq!(kit.cluster.triggers().count(), 1);
}

#[test]
fn triggers_are_cleared_by_their_owner_and_root() {
    let mut kit = Kit::new(1);
    let down = || on_event(Watched::Nodes(Vec::new()), on::DOWN, 0);
    acts(&mut kit, TriggerAct::Set(down()));
    let clear = |by: Actor| TriggerAct::Clear { by, id: Some(1), job: None, uid: None };
    let other = Actor { uid: 7, privileged: false };
    let denied = acts(&mut kit, clear(other));
    assert_eq!(denied, Reply::Refused(Refusal::from(Errno::AccessDenied)));
    assert_eq!(acts(&mut kit, clear(ALICE)), Reply::Done);
    let gone = acts(&mut kit, clear(ROOT));
    assert_eq!(gone, Reply::Refused(Refusal::from(Errno::NoSuchTrigger)));
    assert_eq!(kit.cluster.trigger_next(), None);
}
