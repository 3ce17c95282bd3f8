//! Tests of `PrologSlurmctld` and `EpilogSlurmctld`.

use flurm_base::JobId;

use super::{JobProgram, ProgramRules};
use crate::test_support::{ALICE, Fixture, config, spec};
use crate::{JobFlags, Operation, Reply, job_spec};

fn fixture() -> Fixture {
    let mut fixture = Fixture::new(1);
    let mut config = config(1);
    config.settings.programs = ProgramRules { prolog: true, epilog: true, ..Default::default() };
    fixture.configure(config);
    fixture
}

fn ran(fixture: &mut Fixture, job: JobId, program: JobProgram, failed: bool) -> Reply {
    let (at, attempt) = (fixture.now, fixture.attempt(job));
    fixture.apply(&Operation::ProgramRan { job, attempt, program, failed }.at(at)).reply
}

#[test]
fn a_job_begins_after_its_prolog_and_is_over_after_its_epilog() {
    let mut fixture = fixture();
    let job = fixture.submits();
    fixture.starts(job, &["n1"]);
    assert_eq!(fixture.orders(), ["Prolog 1"]);
    assert!(fixture.job(job).flags.has(JobFlags::CONFIGURING));
    let allocated = fixture.now;
    fixture.passes(9);
    assert_eq!(ran(&mut fixture, job, JobProgram::Epilog, false), Reply::Stale);
    assert_eq!(ran(&mut fixture, job, JobProgram::Prolog, false), Reply::Done);
    assert_eq!(ran(&mut fixture, job, JobProgram::Prolog, false), Reply::Stale);
    assert_eq!(fixture.job(job).start, Some(allocated));
    assert_eq!(fixture.orders(), ["launch 1 n1"]);
    fixture.launches(job, "n1");
    fixture.ends(job, "n1", 0);
    assert_eq!(fixture.orders(), ["terminate 1 n1 Finished", "Epilog 1"]);
    fixture.epilog(job, "n1");
    assert_eq!(fixture.state(job), "Completed+COMPLETING");
    assert_eq!(fixture.cluster.node_use("n1").jobs, 0, "its nodes do not wait");
    assert_eq!(ran(&mut fixture, job, JobProgram::Epilog, true), Reply::Done);
    assert_eq!(fixture.state(job), "Completed");
}

#[test]
fn a_failed_prolog_queues_the_job_again_or_ends_it() {
    let mut fixture = fixture();
    let again = fixture.submits();
    let once = fixture.try_submit(job_spec! { requeue: Some(false), ..spec() }).unwrap();
    for job in [again, once] {
        fixture.starts(job, &["n1"]);
        assert_eq!(ran(&mut fixture, job, JobProgram::Prolog, true), Reply::Done);
    }
    assert_eq!(fixture.orders(), ["Epilog 1", "Epilog 2"], "nothing was sent to the node");
    assert_eq!(fixture.state(again), "Pending+COMPLETING");
    for job in [again, once] {
        ran(&mut fixture, job, JobProgram::Epilog, false);
    }
    assert_eq!((fixture.state(again), fixture.state(once)), ("Pending".into(), "Cancelled".into()));
    assert_eq!(fixture.job(again).restarts, 1);
}

#[test]
fn a_job_in_its_prolog_fails_with_a_node_and_runs_no_node_epilog() {
    let mut fixture = Fixture::new(2);
    let mut config = config(2);
    config.settings.programs.prolog = true;
    fixture.configure(config);
    let details = crate::SettingDetails { has_epilog: true, ..Default::default() };
    fixture.apply(&Operation::ReplaceSettingDetails { details: details.into() }.at(fixture.now));
    let size = crate::Size { nodes_min: 2, cpus_min: 2, ..spec().size };
    let spec = job_spec! { size, requeue: Some(false), kill_on_node_fail: false, ..spec() };
    let job = fixture.try_submit(spec).unwrap();
    fixture.starts(job, &["n1", "n2"]);
    fixture.times_out("n2");
    assert_eq!(fixture.job(job).base, crate::JobBase::NodeFail);
    assert_eq!(fixture.orders(), [""; 0]);
}

#[test]
fn a_job_that_is_cancelled_in_its_prolog_is_over() {
    let mut fixture = fixture();
    let job = fixture.submits();
    fixture.starts(job, &["n1"]);
    fixture.cancels(job, ALICE);
    assert_eq!(fixture.orders(), ["Epilog 1"]);
    assert_eq!(ran(&mut fixture, job, JobProgram::Prolog, false), Reply::Stale);
}
