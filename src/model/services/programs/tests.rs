//! Tests of `PrologSlurmctld` and `EpilogSlurmctld`.

use flurm_base::JobId;

use super::{JobProgram, ProgramRules};
use crate::test_support::{ALICE, Kit, config, spec};
use crate::{Command, JobFlags, Reply};

fn kit() -> Kit {
    let mut kit = Kit::new(1);
    let mut config = config(1);
    config.settings.programs = ProgramRules { prolog: true, epilog: true, node_flags: 0 };
    kit.configure(config);
    kit
}

fn ran(kit: &mut Kit, job: JobId, program: JobProgram, failed: bool) -> Reply {
    let (at, attempt) = (kit.now, kit.attempt(job));
    kit.apply(&Command::ProgramRan { at, job, attempt, program, failed }).reply
}

#[test]
fn a_job_begins_after_its_prolog_and_is_over_after_its_epilog() {
    let mut kit = kit();
    let job = kit.submits();
    kit.starts(job, &["n1"]);
    assert_eq!(kit.orders(), ["Prolog 1"]);
    assert!(kit.job(job).flags.has(JobFlags::CONFIGURING));
    kit.passes(9);
    assert_eq!(ran(&mut kit, job, JobProgram::Epilog, false), Reply::Stale);
    assert_eq!(ran(&mut kit, job, JobProgram::Prolog, false), Reply::Done);
    assert_eq!(ran(&mut kit, job, JobProgram::Prolog, false), Reply::Stale);
    assert_eq!(kit.job(job).start, Some(kit.now));
    assert_eq!(kit.orders(), ["launch 1 n1"]);
    kit.launches(job, "n1");
    kit.ends(job, "n1", 0);
    assert_eq!(kit.orders(), ["terminate 1 n1 Finished", "Epilog 1"]);
    kit.epilog(job, "n1");
    assert_eq!(kit.state(job), "Completed+COMPLETING");
    assert_eq!(kit.cluster.node_use("n1").jobs, 0, "its nodes do not wait");
    assert_eq!(ran(&mut kit, job, JobProgram::Epilog, true), Reply::Done);
    assert_eq!(kit.state(job), "Completed");
}

#[test]
fn a_failed_prolog_queues_the_job_again_or_ends_it() {
    let mut kit = kit();
    let again = kit.submits();
    let once = kit.try_submit(crate::JobSpec { requeue: Some(false), ..spec() }).unwrap();
    for job in [again, once] {
        kit.starts(job, &["n1"]);
        assert_eq!(ran(&mut kit, job, JobProgram::Prolog, true), Reply::Done);
    }
    assert_eq!(kit.orders(), ["Epilog 1", "Epilog 2"], "nothing was sent to the node");
    assert_eq!(kit.state(again), "Pending+COMPLETING");
    for job in [again, once] {
        ran(&mut kit, job, JobProgram::Epilog, false);
    }
    assert_eq!((kit.state(again), kit.state(once)), ("Pending".into(), "Cancelled".into()));
    assert_eq!(kit.job(again).restarts, 1);
}

#[test]
fn a_job_that_is_cancelled_in_its_prolog_is_over() {
    let mut kit = kit();
    let job = kit.submits();
    kit.starts(job, &["n1"]);
    kit.cancels(job, ALICE);
    assert_eq!(kit.orders(), ["Epilog 1"]);
    assert_eq!(ran(&mut kit, job, JobProgram::Prolog, false), Reply::Stale);
}
