//! Tests of limit precedence and pending reasons.

use std::collections::BTreeMap;

use flurm_base::JobId;

use crate::test_support::{ALICE, Fixture, config, spec};
use crate::{
    Accounting, Amounts, Errno, JobBase, JobSpec, Limit, LimitUsage, Operation, Reason, enforce,
    job_spec,
};

/// Alice in accounts `a` and `a/b`, with the given options for `a`, `b` and QOS `q`.
fn limited(of_a: &str, of_b: &str, of_q: &str) -> Fixture {
    limited_with(enforce::LIMITS, of_a, of_b, of_q)
}

fn limited_with(enforced: u16, of_a: &str, of_b: &str, of_q: &str) -> Fixture {
    let text = format!(
        "QOS - q:{of_q}\nParent - root\nAccount - a:{of_a}\nParent - a\nUser - alice\n\
         Account - b:{of_b}\nParent - b\nUser - alice\n"
    );
    let load = |_: &str| Ok(text.clone());
    let parsed = flurm_conf::associations::parse(&load, "f").expect("it is good");
    let mut fixture = Fixture::new(2);
    let mut config = config(2);
    config.settings.accounting = Accounting {
        enforce: enforced,
        source: crate::AssociationSource::File,
        associations: parsed.associations,
        uids: BTreeMap::from([("alice".into(), ALICE.uid)]),
        ..Accounting::default()
    };
    fixture.apply(&Operation::configure(Box::new(config)).at(fixture.now));
    fixture
}

fn asks(account: &str, qos: Option<&str>, cpus: u32) -> JobSpec {
    let mut spec = job_spec! { account: Some(account.into()), ..spec() };
    spec.qos = qos.map(str::to_owned);
    spec.size.cpus_min = cpus;
    spec
}

fn runs(fixture: &mut Fixture, account: &str, qos: Option<&str>) -> JobId {
    let job = fixture.submit_with(None, ALICE, asks(account, qos, 1)).expect("accepted");
    fixture.starts(job, &["n1"]);
    job
}

/// The limit, if any, that blocks a job with these CPUs and time limit.
fn refuses(
    fixture: &Fixture,
    account: &str,
    qos: Option<&str>,
    cpus: u32,
    limit: Limit,
) -> Option<Reason> {
    let spec = asks(account, Some(qos.unwrap_or("normal")), cpus);
    let refuses =
        |usage: &LimitUsage<'_>| usage.refuses(&spec, &"main".into(), Amounts::asked(&spec), limit);
    let reason = refuses(&LimitUsage::new(&fixture.cluster, fixture.now));
    let apart = LimitUsage::apart(&fixture.cluster, fixture.now);
    assert_eq!(apart.as_ref().and_then(refuses), reason, "the owned copy disagrees");
    reason
}

const TEN: Limit = Limit::Max(10);

#[test]
fn limits_are_ignored_unless_enforced() {
    let fixture = limited_with(enforce::ASSOCIATIONS, "MaxTRESPerJob=cpu=1", "", "");
    assert_eq!(refuses(&fixture, "a", None, 9, Limit::Unlimited), None);
}

#[test]
fn a_start_that_was_planned_before_an_update_respects_the_new_limits() {
    for (limit, expected) in [("GrpJobs=1", JobBase::Pending), ("GrpJobs=2", JobBase::Running)] {
        let mut fixture = limited("", limit, "");
        let [job, other] = ["a", "b"]
            .map(|account| fixture.submit_with(None, ALICE, asks(account, None, 1)).unwrap());
        let starts = vec![fixture.start_of(job, &["n1"]), fixture.start_of(other, &["n2"])];
        let at = fixture.now;
        let changes = crate::JobChanges { account: Some("b".into()), ..Default::default() };
        fixture.apply(&Operation::update(job, ALICE, changes.into()).at(at));
        fixture.schedule(starts);
        assert_eq!([job, other].map(|id| fixture.job(id).base), [expected, JobBase::Running]);
    }
}

#[test]
fn a_group_counts_everything_below_it() {
    let mut fixture = limited("GrpJobs=2:GrpTRES=cpu=3", "", "");
    runs(&mut fixture, "b", None);
    assert_eq!(refuses(&fixture, "a", None, 1, TEN), None);
    assert_eq!(refuses(&fixture, "a", None, 9, TEN), Some(Reason::AssocGrpCpu));
    runs(&mut fixture, "a", None);
    assert_eq!(refuses(&fixture, "b", None, 1, TEN), Some(Reason::AssocGrpJobs));
}

#[test]
fn the_nearest_limit_of_a_job_counts() {
    let fixture = limited("MaxTRESPerJob=cpu=2:MaxWall=20", "MaxTRESPerJob=cpu=4", "");
    assert_eq!(refuses(&fixture, "a", None, 3, TEN), Some(Reason::AssocMaxCpuPerJob));
    assert_eq!(refuses(&fixture, "b", None, 3, TEN), None);
    assert_eq!(refuses(&fixture, "b", None, 5, TEN), Some(Reason::AssocMaxCpuPerJob));
    assert_eq!(refuses(&fixture, "b", None, 1, Limit::Max(21)), Some(Reason::AssocMaxWall));
    assert_eq!(refuses(&fixture, "b", None, 1, Limit::Unlimited), Some(Reason::AssocMaxWall));
}

#[test]
fn qos_limits_override_association_limits() {
    let mut fixture =
        limited("MaxJobs=1:MaxTRESPerJob=cpu=1", "", "MaxJobsPerUser=2:MaxTRESPerJob=cpu=8");
    runs(&mut fixture, "a", Some("q"));
    assert_eq!(refuses(&fixture, "a", None, 1, TEN), Some(Reason::AssocMaxJobs));
    assert_eq!(refuses(&fixture, "a", Some("q"), 8, TEN), None, "the QOS allows more");
    assert_eq!(refuses(&fixture, "a", Some("q"), 9, TEN), Some(Reason::QosMaxCpuPerJob));
    runs(&mut fixture, "a", Some("q"));
    assert_eq!(refuses(&fixture, "a", Some("q"), 1, TEN), Some(Reason::QosMaxJobsPerUser));
}

#[test]
fn tres_minute_limits_are_enforced() {
    let mut fixture = limited("MaxTRESMinsPerJob=cpu=50", "GrpTRESRunMins=cpu=80", "");
    assert_eq!(refuses(&fixture, "a", None, 6, TEN), Some(Reason::AssocMaxCpuMinutesPerJob));
    assert_eq!(refuses(&fixture, "b", None, 5, TEN), None);
    runs(&mut fixture, "b", None);
    assert_eq!(
        refuses(&fixture, "b", None, 5, TEN),
        Some(Reason::AssocGrpCpuRunMinutes),
        "60 minutes"
    );
    let mut fixture = limited("GrpTRESMins=cpu=20", "", "");
    assert_eq!(refuses(&fixture, "a", None, 1, TEN), None);
    runs(&mut fixture, "a", None);
    fixture.passes(15 * 60);
    assert_eq!(refuses(&fixture, "a", None, 1, TEN), None, "15 of 20 are used");
    fixture.passes(6 * 60);
    assert_eq!(refuses(&fixture, "a", None, 1, TEN), Some(Reason::AssocGrpCpuMinutes));
    let safe = enforce::LIMITS | enforce::SAFE;
    let fixture = limited_with(safe, "GrpTRESMins=cpu=20", "", "");
    assert_eq!(refuses(&fixture, "a", None, 3, TEN), Some(Reason::AssocGrpCpuMinutes));
}

#[test]
fn too_many_submissions_are_refused() {
    let mut fixture = limited("GrpSubmitJobs=3", "", "MaxSubmitJobsPerUser=1");
    let mut submit = |account: &str, qos: Option<&str>| {
        let reply = fixture.submit_with(None, ALICE, asks(account, qos, 1));
        reply.map(drop).map_err(|refusal| refusal.errno)
    };
    assert_eq!(submit("a", Some("q")), Ok(()));
    assert_eq!(submit("b", Some("q")), Err(Errno::ESLURM_ACCOUNTING_POLICY));
    assert_eq!(submit("b", None), Ok(()));
    assert_eq!(submit("a", None), Ok(()));
    assert_eq!(submit("b", None), Err(Errno::ESLURM_ACCOUNTING_POLICY));
}

/// A job that requests per-node GRES and licenses.
fn asks_for(account: &str, gres: &str, licenses: &str) -> JobSpec {
    let mut spec = asks(account, Some("q"), 1);
    spec.requests.tres_per_node = (!gres.is_empty()).then(|| gres.to_owned());
    spec.requests.licenses = (!licenses.is_empty()).then(|| licenses.to_owned());
    spec
}

#[test]
fn devices_and_licences_are_limited_too() {
    let fixture = limited(
        "GrpTRES=license/matlab=2:MaxTRESPerNode=gres/gpu=3",
        "",
        "MaxTRESPerUser='gres/gpu=4,gres/gpu:A100=1':MinTRESPerJob=gres/gpu=1",
    );
    let usage = LimitUsage::new(&fixture.cluster, fixture.now);
    let refuses = |gres: &str, licenses: &str| {
        let spec = asks_for("a", gres, licenses);
        usage.refuses(&spec, &"main".into(), Amounts::asked(&spec), TEN)
    };
    assert_eq!(refuses("gres:gpu:2", "matlab:2"), None);
    assert_eq!(refuses("gres:gpu:5", ""), Some(Reason::QosMaxGresPerUser));
    assert_eq!(refuses("gres:gpu:a100:2", ""), Some(Reason::QosMaxGresPerUser));
    assert_eq!(refuses("gres:gpu:4", ""), Some(Reason::AssocMaxGresPerNode));
    assert_eq!(refuses("", ""), Some(Reason::QosMinGres));
    assert_eq!(refuses("gres:gpu:1", "matlab:3"), Some(Reason::AssocGrpLicense));
}

#[test]
fn a_node_that_a_group_shares_counts_once() {
    let mut fixture = limited("GrpTRES=node=1", "", "");
    runs(&mut fixture, "a", None);
    let spec = asks("b", None, 1);
    let refuses = |nodes: &[&str]| {
        let places = nodes.iter().map(|name| (*name).into()).collect();
        let amounts = Amounts { cpus: 1, nodes: nodes.len() as u64, places, ..Amounts::default() };
        let usage = LimitUsage::new(&fixture.cluster, fixture.now);
        usage.refuses(&spec, &"main".into(), amounts, TEN)
    };
    assert_eq!(refuses(&["n1"]), None);
    assert_eq!(refuses(&["n2"]), Some(Reason::AssocGrpNode));
    assert_eq!(self::refuses(&fixture, "b", None, 1, TEN), None, "it may get the same node");
}

#[test]
fn qos_usage_limits_count_finished_jobs() {
    let mut fixture = limited("", "", "GrpTRESMins=cpu=20:GrpWall=30");
    assert_eq!(refuses(&fixture, "a", Some("q"), 1, TEN), None);
    let job = runs(&mut fixture, "a", Some("q"));
    fixture.passes(21 * 60);
    assert_eq!(refuses(&fixture, "b", Some("q"), 1, TEN), Some(Reason::QosGrpCpuMinutes));
    fixture.ends(job, "n1", 0);
    fixture.epilog(job, "n1");
    assert_eq!(refuses(&fixture, "b", Some("q"), 1, TEN), Some(Reason::QosGrpCpuMinutes));
    assert_eq!(refuses(&fixture, "b", None, 1, TEN), None, "another QOS has no usage");
    let mut fixture = limited("", "", "GrpWall=30");
    runs(&mut fixture, "a", Some("q"));
    fixture.passes(31 * 60);
    assert_eq!(refuses(&fixture, "b", Some("q"), 1, TEN), Some(Reason::QosGrpWall));
}

#[test]
fn deny_on_limit_refuses_at_submission() {
    let mut fixture = limited("MaxTRESPerJob=cpu=3", "", "Flags=DenyOnLimit:MaxTRESPerJob=cpu=4");
    let mut submit = |account: &str, qos: &str, cpus: u32| {
        let reply = fixture.submit_with(None, ALICE, asks(account, Some(qos), cpus));
        reply.map(drop).map_err(|refusal| (refusal.errno, refusal.text))
    };
    assert_eq!(submit("a", "q", 4), Ok(()), "the QOS limit takes precedence");
    let refused = (Errno::ESLURM_ACCOUNTING_POLICY, Reason::QosMaxCpuPerJob.text().to_owned());
    assert_eq!(submit("a", "q", 5), Err(refused));
    assert_eq!(submit("a", "normal", 5), Ok(()), "accepted without DenyOnLimit");
}
