//! Tests of burst buffer stages.

use flurm_base::JobId;

use super::{BurstAct, BurstPool, BurstStage, size_of};
use crate::test_support::{ALICE, Fixture, config, spec};
use crate::{BurstRules, Hold, JobFlags, JobSpec, Operation, Reason, Reply};

fn fixture() -> Fixture {
    let mut fixture = Fixture::new(1);
    let mut config = config(1);
    let pool = BurstPool { name: "fast".into(), total: 10, granularity: 2 };
    let rules = BurstRules { directive: "BB".into(), pools: vec![pool], ..<_>::default() };
    config.settings.burst = Some(rules);
    fixture.configure(config);
    fixture
}

fn submits(fixture: &mut Fixture, size: u64) -> JobId {
    let mut spec = spec();
    spec.requests.burst_buffer = Some(format!("#BB capacity={size} pool=fast"));
    fixture.try_submit(JobSpec { ..spec }).unwrap()
}

fn acts(fixture: &mut Fixture, job: JobId, act: BurstAct) -> Reply {
    let at = fixture.now;
    fixture.apply(&Operation::OfBurst { job, act: Box::new(act) }.at(at)).reply
}

fn done(fixture: &mut Fixture, job: JobId, error: Option<&str>) -> Reply {
    let turn = fixture.job(job).burst.as_ref().unwrap().turn;
    let error = error.map(str::to_owned);
    acts(fixture, job, BurstAct::Done { turn, error, environment: vec!["A=1".into()] })
}

fn stage(fixture: &Fixture, job: JobId) -> BurstStage {
    fixture.job(job).burst.as_ref().unwrap().stage
}

#[test]
fn stage_in_precedes_the_job_and_stage_out_follows() {
    let mut fixture = fixture();
    let (first, second) = (submits(&mut fixture, 5), submits(&mut fixture, 5));
    assert_eq!(fixture.cluster.bursts_to_begin(fixture.now), [first, second]);
    assert_eq!(acts(&mut fixture, first, BurstAct::Begin), Reply::Done);
    assert_eq!(fixture.cluster.bursts_to_begin(fixture.now), Vec::new(), "twice six are too many");
    let waits = |fixture: &Fixture, id| fixture.cluster.burst_reason(fixture.job(id));
    assert_eq!(waits(&fixture, second), Some(Reason::BurstBufferResources));
    assert_eq!(waits(&fixture, first), Some(Reason::BurstBufferStageIn));
    assert_eq!(fixture.orders(), ["burst 1"]);
    assert_eq!(done(&mut fixture, first, None), Reply::Done);
    assert_eq!(waits(&fixture, first), None);
    fixture.starts(first, &["n1"]);
    assert_eq!(fixture.orders(), ["burst 1"], "the script waits for its nodes");
    done(&mut fixture, first, None);
    assert_eq!(fixture.orders(), ["launch 1 n1"]);
    assert_eq!(fixture.job(first).burst.as_ref().unwrap().environment, ["A=1"]);
    fixture.launches(first, "n1");
    fixture.ends(first, "n1", 0);
    fixture.epilog(first, "n1");
    assert_eq!(stage(&fixture, first), BurstStage::Out);
    assert!(fixture.job(first).flags.has(JobFlags::STAGE_OUT));
    assert_eq!(fixture.cluster.purge_next(), None);
    done(&mut fixture, first, None);
    done(&mut fixture, first, None);
    assert_eq!(stage(&fixture, first), BurstStage::Over);
    assert!(fixture.cluster.purge_next().is_some());
    assert_eq!(fixture.cluster.bursts_to_begin(fixture.now), [second]);
}

#[test]
fn pre_run_failure_does_not_requeue_a_cancelled_job() {
    let mut fixture = fixture();
    let job = submits(&mut fixture, 2);
    acts(&mut fixture, job, BurstAct::Begin);
    done(&mut fixture, job, None);
    fixture.starts(job, &["n1"]);
    fixture.cancels(job, ALICE);
    done(&mut fixture, job, Some("no mount"));
    fixture.epilog(job, "n1");
    assert_eq!((fixture.job(job).base, fixture.job(job).restarts), (crate::JobBase::Cancelled, 0));
    done(&mut fixture, job, None);
    assert_eq!(fixture.cluster.burst_used("fast"), 0);
}

#[test]
fn failure_holds_the_job_and_cancel_tears_down() {
    let mut fixture = fixture();
    let job = submits(&mut fixture, 2);
    acts(&mut fixture, job, BurstAct::Begin);
    let late = BurstAct::Done { turn: 0, error: None, environment: Vec::new() };
    assert_eq!(acts(&mut fixture, job, late), Reply::Stale);
    done(&mut fixture, job, Some("no disk"));
    assert_eq!(&*fixture.job(job).reason_text, "no disk");
    assert_eq!((stage(&fixture, job), fixture.job(job).hold), (BurstStage::In, Hold::Admin));
    assert_eq!(fixture.orders(), Vec::<String>::new(), "what is there is kept");
    assert_eq!(fixture.cluster.bursts_to_begin(fixture.now), Vec::new());
    fixture.releases(job, crate::test_support::ROOT);
    acts(&mut fixture, job, BurstAct::Begin);
    assert_eq!(stage(&fixture, job), BurstStage::Teardown);
    done(&mut fixture, job, None);
    assert_eq!(stage(&fixture, job), BurstStage::Waits);
    fixture.cancels(job, ALICE);
    let other = submits(&mut fixture, 2);
    acts(&mut fixture, other, BurstAct::Begin);
    fixture.cancels(other, ALICE);
    assert_eq!(stage(&fixture, other), BurstStage::Teardown);
    let hurried = submits(&mut fixture, 2);
    acts(&mut fixture, hurried, BurstAct::Begin);
    done(&mut fixture, hurried, None);
    fixture.starts(hurried, &["n1"]);
    done(&mut fixture, hurried, None);
    fixture.launches(hurried, "n1");
    fixture.ends(hurried, "n1", 0);
    fixture.epilog(hurried, "n1");
    done(&mut fixture, hurried, Some("the disk is full"));
    assert_eq!(stage(&fixture, hurried), BurstStage::Out, "data that went nowhere are kept");
    let (at, job, by, signal) = (fixture.now, hurried, ALICE, crate::signals::SIGKILL);
    let hurry = Operation::Kill { job, by, signal, flags: crate::job::control::KILL_HURRY }.at(at);
    assert_eq!(fixture.apply(&hurry).reply, Reply::Done);
    assert_eq!(stage(&fixture, hurried), BurstStage::Teardown);
    assert_eq!(size_of("3GB"), 3_000_000_000);
    assert_eq!((size_of("2k"), size_of("7"), size_of("x")), (2_048, 7, 0));
}
