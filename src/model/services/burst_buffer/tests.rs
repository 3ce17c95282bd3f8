//! Tests of burst buffer stages.

use flurm_base::JobId;

use super::{BurstAct, BurstPool, BurstStage, size_of};
use crate::test_support::{ALICE, Kit, config, spec};
use crate::{BurstRules, Command, Hold, JobFlags, JobSpec, Reason, Reply};

fn kit() -> Kit {
    let mut kit = Kit::new(1);
    let mut config = config(1);
    let pool = BurstPool { name: "fast".into(), total: 10, granularity: 2 };
    let rules = BurstRules { directive: "BB".into(), pools: vec![pool], ..<_>::default() };
    config.settings.burst = Some(rules);
    kit.configure(config);
    kit
}

fn submits(kit: &mut Kit, size: u64) -> JobId {
    let mut spec = spec();
    spec.requests.burst_buffer = Some(format!("#BB capacity={size} pool=fast"));
    kit.try_submit(JobSpec { ..spec }).unwrap()
}

fn acts(kit: &mut Kit, job: JobId, act: BurstAct) -> Reply {
    let at = kit.now;
    kit.apply(&Command::OfBurst { at, job, act: Box::new(act) }).reply
}

fn done(kit: &mut Kit, job: JobId, error: Option<&str>) -> Reply {
    let turn = kit.job(job).burst.as_ref().unwrap().turn;
    let error = error.map(str::to_owned);
    acts(kit, job, BurstAct::Done { turn, error, environment: vec!["A=1".into()] })
}

fn stage(kit: &Kit, job: JobId) -> BurstStage {
    kit.job(job).burst.as_ref().unwrap().stage
}

#[test]
fn stage_in_precedes_the_job_and_stage_out_follows() {
    let mut kit = kit();
    let (first, second) = (submits(&mut kit, 5), submits(&mut kit, 5));
    assert_eq!(kit.cluster.bursts_to_begin(kit.now), [first, second]);
    assert_eq!(acts(&mut kit, first, BurstAct::Begin), Reply::Done);
    assert_eq!(kit.cluster.bursts_to_begin(kit.now), Vec::new(), "twice six are too many");
    let waits = |kit: &Kit, id| kit.cluster.burst_reason(kit.job(id));
    assert_eq!(waits(&kit, second), Some(Reason::BurstBufferResources));
    assert_eq!(waits(&kit, first), Some(Reason::BurstBufferStageIn));
    assert_eq!(kit.orders(), ["burst 1"]);
    assert_eq!(done(&mut kit, first, None), Reply::Done);
    assert_eq!(waits(&kit, first), None);
    kit.starts(first, &["n1"]);
    assert_eq!(kit.orders(), ["burst 1"], "the script waits for its nodes");
    done(&mut kit, first, None);
    assert_eq!(kit.orders(), ["launch 1 n1"]);
    assert_eq!(kit.job(first).burst.as_ref().unwrap().environment, ["A=1"]);
    kit.launches(first, "n1");
    kit.ends(first, "n1", 0);
    kit.epilog(first, "n1");
    assert_eq!(stage(&kit, first), BurstStage::Out);
    assert!(kit.job(first).flags.has(JobFlags::STAGE_OUT));
    assert_eq!(kit.cluster.purge_next(), None);
    done(&mut kit, first, None);
    done(&mut kit, first, None);
    assert_eq!(stage(&kit, first), BurstStage::Over);
    assert!(kit.cluster.purge_next().is_some());
    assert_eq!(kit.cluster.bursts_to_begin(kit.now), [second]);
}

#[test]
fn pre_run_failure_does_not_requeue_a_cancelled_job() {
    let mut fixture = kit();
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
    let mut kit = kit();
    let job = submits(&mut kit, 2);
    acts(&mut kit, job, BurstAct::Begin);
    let late = BurstAct::Done { turn: 0, error: None, environment: Vec::new() };
    assert_eq!(acts(&mut kit, job, late), Reply::Stale);
    done(&mut kit, job, Some("no disk"));
    assert_eq!(kit.job(job).reason_text, "no disk");
    assert_eq!((stage(&kit, job), kit.job(job).hold), (BurstStage::In, Hold::Admin));
    assert_eq!(kit.orders(), Vec::<String>::new(), "what is there is kept");
    assert_eq!(kit.cluster.bursts_to_begin(kit.now), Vec::new());
    kit.releases(job, crate::test_support::ROOT);
    acts(&mut kit, job, BurstAct::Begin);
    assert_eq!(stage(&kit, job), BurstStage::Teardown);
    done(&mut kit, job, None);
    assert_eq!(stage(&kit, job), BurstStage::Waits);
    kit.cancels(job, ALICE);
    let other = submits(&mut kit, 2);
    acts(&mut kit, other, BurstAct::Begin);
    kit.cancels(other, ALICE);
    assert_eq!(stage(&kit, other), BurstStage::Teardown);
    let hurried = submits(&mut kit, 2);
    acts(&mut kit, hurried, BurstAct::Begin);
    done(&mut kit, hurried, None);
    kit.starts(hurried, &["n1"]);
    done(&mut kit, hurried, None);
    kit.launches(hurried, "n1");
    kit.ends(hurried, "n1", 0);
    kit.epilog(hurried, "n1");
    done(&mut kit, hurried, Some("the disk is full"));
    assert_eq!(stage(&kit, hurried), BurstStage::Out, "data that went nowhere are kept");
    let (at, job, by, signal) = (kit.now, hurried, ALICE, crate::signals::SIGKILL);
    let hurry = Command::Kill { at, job, by, signal, flags: crate::job::control::KILL_HURRY };
    assert_eq!(kit.apply(&hurry).reply, Reply::Done);
    assert_eq!(stage(&kit, hurried), BurstStage::Teardown);
    assert_eq!(size_of("3GB"), 3_000_000_000);
    assert_eq!((size_of("2k"), size_of("7"), size_of("x")), (2_048, 7, 0));
}
