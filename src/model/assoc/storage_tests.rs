//! Tests of associations that come from the accounting storage, and of the newer limits and flags.

use std::collections::BTreeMap;

use flurm_base::{JobId, Span};
use flurm_conf::associations::{Associations, parse};

use crate::test_support::{ALICE, Fixture, ROOT, config, spec};
use crate::{
    Accounting, Amounts, AssociationAct, AssociationChanges, AssociationSource, Config,
    EnforcePartLimits, Errno, FORMAT_VERSION, JobBase, JobChanges, Limit, LimitUsage, Multifactor,
    Operation, Reason, Reply, enforce, job_spec,
};

const ENFORCED: u16 = enforce::ASSOCIATIONS | enforce::LIMITS | enforce::QOS;
const TREE: &str = "Account - a\nAccount - b\nParent - a\nAccount - c\nParent - c\nUser - alice\n";

fn parsed(text: &str) -> Associations {
    parse(&|_: &str| Ok(text.to_owned()), "f").expect("the file is valid").associations
}

fn from_storage() -> Config {
    let mut config = config(2);
    let source = AssociationSource::Storage;
    config.settings.accounting = Accounting { enforce: ENFORCED, source, ..Accounting::default() };
    config
}

fn delta(fixture: &Fixture, wanted: &Associations) -> Option<AssociationChanges> {
    let uids = BTreeMap::from([("alice".to_owned(), ALICE.uid)]);
    AssociationChanges::between(&fixture.cluster.settings().accounting, wanted, &uids)
}

fn acts(fixture: &mut Fixture, act: AssociationAct) -> Reply {
    fixture.apply(&Operation::OfAssociations { act: Box::new(act) }.at(fixture.now)).reply
}

fn stores(fixture: &mut Fixture, text: &str) {
    let wanted = parsed(text);
    let changes = delta(fixture, &wanted).expect("something differs");
    assert_eq!(acts(fixture, AssociationAct::Change(changes)), Reply::Done);
    assert_eq!(delta(fixture, &wanted), None, "the changes are complete");
}

fn stored_with(config: Config, text: &str) -> Fixture {
    stored_at(FORMAT_VERSION, config, text)
}

fn stored_at(version: u8, config: Config, text: &str) -> Fixture {
    let mut fixture = Fixture::at(version, 2);
    fixture.configure(config);
    stores(&mut fixture, text);
    fixture
}

fn stored(text: &str) -> Fixture {
    stored_with(from_storage(), text)
}

/// Alice in an account with the options `of_account`, and a default QOS `q` with `of_qos`.
fn one_user(of_account: &str, of_qos: &str) -> String {
    format!("QOS - q:{of_qos}\nAccount - a:QOS=q:{of_account}\nParent - a\nUser - alice")
}

fn wall_s(fixture: &Fixture, account: &str, user: &str) -> f64 {
    let all = fixture.cluster.associations().iter().zip(fixture.cluster.usage_at(fixture.now));
    let mut found = all.filter(|(one, _)| one.account == account && one.user == user);
    found.next().expect("the association exists").1.wall_s()
}

fn limit_reached(fixture: &Fixture, cpus: u32, minutes: u32) -> Option<Reason> {
    let mut spec = job_spec! { qos: Some("q".into()), account: Some("a".into()), ..spec() };
    spec.size.cpus_min = cpus;
    let usage = LimitUsage::new(&fixture.cluster, fixture.now);
    usage.refuses(&spec, &"main".into(), Amounts::asked(&spec), Limit::Max(minutes))
}

#[test]
fn enforcement_without_associations_refuses_jobs() {
    let mut fixture = Fixture::new(2);
    for (source, cause) in [
        (AssociationSource::None, "neither an associations.conf"),
        (AssociationSource::Storage, "has not sent"),
    ] {
        let mut config = from_storage();
        config.settings.accounting.source = source;
        fixture.configure(config);
        let refusal = fixture.try_submit(spec()).expect_err("there are no associations");
        assert!(refusal.text.contains(cause), "{refusal:?}");
    }
    let mut released = from_storage();
    released.settings.accounting.source = AssociationSource::Unspecified;
    fixture.configure(released);
    fixture.try_submit(spec()).expect("a log of format 13 accepted this job");
}

#[test]
fn a_reconfiguration_keeps_what_the_storage_sent() {
    let resource = "Resource - x:Server=s:Count=40:Allowed=25:LastConsumed=38\n";
    let mut fixture =
        stored(&format!("{TREE}User - boss:AdminLevel=Operator:Coordinator=a\n{resource}"));
    let before = fixture.cluster.settings().clone();
    fixture.configure(from_storage());
    assert_eq!(*fixture.cluster.settings(), before);
    assert!(before.accounting.rights.coordinators["c"].contains("boss"));
    let license = fixture.cluster.licenses().next().expect("the resource is a license");
    assert_eq!(
        (license.name, license.total, fixture.cluster.free_licenses(license)),
        ("x@s", 10, 2)
    );
    stores(&mut fixture, TREE);
    assert_eq!(fixture.cluster.licenses().count(), 0);
    assert!(fixture.cluster.settings().accounting.rights.admins.is_empty());
}

#[test]
fn adding_a_user_makes_a_small_log_entry() {
    let users: String = (0..2_000).map(|number| format!("User - u{number}\n")).collect();
    let fixture = stored(&format!("{TREE}{users}"));
    let changes =
        delta(&fixture, &parsed(&format!("{TREE}{users}User - new"))).expect("one more user");
    let command = Operation::OfAssociations { act: Box::new(AssociationAct::Change(changes)) }
        .at(fixture.now);
    assert!(command.encode().len() < 200, "{}", command.encode().len());
}

#[test]
fn a_large_difference_comes_in_parts_that_keep_jobs_valid() {
    let mut fixture = stored(&format!("{TREE}User - gone"));
    let job = fixture.submits();
    let users: String = (0..50).map(|number| format!("User - u{number}\n")).collect();
    let wanted =
        parsed(&format!("Account - z\nParent - z\nAccount - c\n{users}Parent - c\nUser - alice"));
    let uids = (0..50).map(|number| (format!("u{number}"), 2_000 + number)).collect();
    let next = |fixture: &Fixture| {
        AssociationChanges::within(300, &fixture.cluster.settings().accounting, &wanted, &uids)
    };
    let mut parts = 0;
    while let Some(changes) = next(&fixture) {
        assert!(flurm_base::codec::encode(&changes).len() < 450 && parts < 100);
        acts(&mut fixture, AssociationAct::Change(changes));
        let own = fixture
            .cluster
            .association_of(fixture.job(job))
            .expect("the job keeps its association");
        assert_eq!(fixture.cluster.associations_up(own).last(), Some(0), "it hangs below the root");
        parts += 1;
    }
    assert!(parts > 5, "{parts}");
    assert_eq!(fixture.cluster.associations(), crate::in_tree_order(wanted.list.clone()));
    assert_eq!(fixture.cluster.settings().accounting.uids.len(), 51);
}

#[test]
fn cycles_and_dangling_names_are_harmless() {
    let mut fixture = stored(TREE);
    let mut wanted = parsed(TREE);
    wanted.list.iter_mut().filter(|one| one.account == "a").for_each(|one| one.parent = "c".into());
    wanted.list[2].parent = "gone".into();
    wanted.list[2].qos_default = Some("gone".into());
    fixture.runs("n1");
    let changes = delta(&fixture, &wanted).expect("parents differ");
    acts(&mut fixture, AssociationAct::Change(changes));
    fixture.passes(10);
    assert_eq!(wall_s(&fixture, "c", "alice"), 10.0);
    assert_eq!(crate::standings(&fixture.cluster, &Multifactor::default(), fixture.now).len(), 5);
    assert_eq!(delta(&fixture, &wanted), None);
}

#[test]
fn a_job_waits_while_its_association_or_qos_is_gone() {
    let text = "QOS - q\nQOS - r\nAccount - a:QOS=q\nParent - a\nUser - alice";
    let mut fixture = stored(text);
    let (job, granted) = (fixture.submits(), fixture.submits());
    fixture.updates(granted, ROOT, JobChanges { qos: Some("r".into()), ..JobChanges::default() });
    let reason = |fixture: &Fixture, id| {
        fixture.cluster.association_reason(&fixture.job(id).spec, &"main".into())
    };
    stores(&mut fixture, &text.replace("QOS=q", "QOS=normal"));
    assert_eq!(
        [reason(&fixture, job), reason(&fixture, granted)],
        [Some(Reason::InvalidQos), None]
    );
    stores(&mut fixture, "Account - a");
    assert_eq!(reason(&fixture, job), Some(Reason::InvalidAccount));
    fixture.schedule(vec![fixture.start_of(job, &["n1"])]);
    assert_eq!(fixture.job(job).base, JobBase::Pending);
    stores(&mut fixture, text);
    fixture.starts(job, &["n1"]);
}

#[test]
fn usage_follows_a_moved_account_and_can_be_reset() {
    // From version 22, suspended time is charged, as in Slurm.
    for (version, charged_s) in [(21, 7.0), (FORMAT_VERSION, 67.0)] {
        let mut fixture = stored_at(version, from_storage(), TREE);
        let first = fixture.runs("n1");
        fixture.passes(100);
        fixture.ends(first, "n1", 0);
        stores(&mut fixture, &TREE.replace("Parent - a", "Parent - b"));
        assert_eq!(
            ["root", "a", "b", "c"].map(|name| wall_s(&fixture, name, "")),
            [100.0, 0.0, 100.0, 100.0]
        );
        let second = fixture.runs("n2");
        fixture.passes(50);
        let associations = vec![("c".to_owned(), String::new(), String::new())];
        acts(
            &mut fixture,
            AssociationAct::ResetUsage { associations, qos: vec![("normal".into(), 0)] },
        );
        fixture.apply(&Operation::Purge.at(fixture.now));
        fixture.passes(7);
        assert_eq!([wall_s(&fixture, "root", ""), wall_s(&fixture, "c", "alice")], [7.0, 7.0]);
        fixture.suspends(second);
        fixture.passes(60);
        assert_eq!(wall_s(&fixture, "c", "alice"), charged_s);
        assert_eq!(fixture.cluster.qos_usage_at(fixture.now)[0].wall_s(), charged_s);
    }
}

#[test]
fn only_so_many_jobs_accrue_age() {
    // From version 22, the time without a place counts once the limit is gone.
    for (version, lost_s) in [(21, 100), (FORMAT_VERSION, 0)] {
        let mut fixture = stored_at(
            version,
            from_storage(),
            &one_user("MaxJobsAccrue=3", "MaxJobsAccruePerUser=1"),
        );
        let jobs: [JobId; 3] = std::array::from_fn(|_| fixture.submits());
        let since = |fixture: &Fixture| jobs.map(|id| fixture.job(id).accrues_since());
        let submitted = fixture.now;
        fixture.schedule(Vec::new());
        assert_eq!(since(&fixture), [Some(submitted), None, None]);
        fixture.passes(100);
        fixture.cancels(jobs[0], ALICE);
        let review = fixture.cluster.review_limits(fixture.now).expect("a place is free");
        acts(&mut fixture, review);
        assert_eq!(since(&fixture)[1..], [Some(fixture.now), None]);
        assert_eq!(fixture.cluster.review_limits(fixture.now), None);
        stores(&mut fixture, &one_user("", ""));
        assert_eq!(since(&fixture)[2], Some(submitted + Span::secs(lost_s)));
    }
}

#[test]
fn a_job_times_out_when_its_account_has_used_up_its_minutes() {
    let mut fixture = stored(&one_user("GrpWall=2", ""));
    let job = fixture.runs("n1");
    fixture.passes(119);
    assert_eq!(fixture.cluster.review_limits(fixture.now), None);
    fixture.passes(1);
    let review = fixture.cluster.review_limits(fixture.now).expect("two minutes are used");
    acts(&mut fixture, review);
    assert_eq!(fixture.job(job).base, JobBase::Timeout);
}

#[test]
fn factors_and_percentages_scale_limits() {
    for (of_account, of_qos, most, reason) in [
        ("GrpTRES=cpu=2", "LimitFactor=1.5", 3, Reason::AssocGrpCpu),
        ("MaxTRES=cpu=4", "LimitFactor=0.5", 2, Reason::AssocMaxCpuPerJob),
        ("", "Flags=Relative:MaxTRESPerJob=cpu=25", 2, Reason::QosMaxCpuPerJob),
        ("", "MaxTRESRunMinsPerUser=cpu=30", 3, Reason::QosMaxCpuRunMinutesPerUser),
        ("", "MaxTRESRunMinsPerAccount=cpu=40", 4, Reason::QosMaxCpuRunMinutesPerAccount),
        ("GrpTRESRunMins=cpu=40", "UsageFactor=2", 4, Reason::AssocGrpCpuRunMinutes),
        (
            "GrpTRESRunMins=cpu=40",
            "UsageFactor=2:Flags=UsageFactorSafe",
            2,
            Reason::AssocGrpCpuRunMinutes,
        ),
    ] {
        let fixture = stored(&one_user(of_account, of_qos));
        let found = [most, most + 1].map(|cpus| limit_reached(&fixture, cpus, 10));
        assert_eq!(found, [None, Some(reason)], "{of_account} {of_qos}");
    }
}

#[test]
fn a_job_without_a_time_limit_gets_the_minutes_that_it_may_use() {
    let mut config = from_storage();
    config.partitions[0].time_default = None;
    let mut fixture =
        stored_with(config, &one_user("MaxTRESMins=cpu=5", "Flags=DenyOnLimit:MaxTRESMins=cpu=30"));
    let mut spec = job_spec! { time_limit: None, ..spec() };
    spec.size.cpus_min = 4;
    let job = fixture.try_submit(spec).expect("a shorter limit fits");
    assert_eq!(fixture.job(job).time_limit, Limit::Max(7));
}

#[test]
fn flags_exempt_from_partition_limits() {
    let mut config = from_storage();
    config.settings.enforce_part_limits = EnforcePartLimits::All;
    (config.partitions[0].time_max, config.partitions[0].nodes_min) = (Limit::Max(5), 2);
    let mut spec = job_spec! { time_limit: Some(Limit::Max(10)), ..spec() };
    spec.size.nodes_max = Some(1);
    for (flags, errno) in [
        ("PartitionMinNodes", Errno::ESLURM_INVALID_TIME_LIMIT),
        ("PartitionTimeLimit", Errno::ESLURM_INVALID_NODE_COUNT),
        ("PartitionTimeLimit,PartitionMinNodes,RequiresReservation", Errno::ESLURM_INVALID_QOS),
    ] {
        let mut fixture = stored_with(config.clone(), &one_user("", &format!("Flags={flags}")));
        assert_eq!(fixture.try_submit(spec.clone()).expect_err(flags).errno, errno);
    }
    let mut fixture =
        stored_with(config, &one_user("", "Flags=PartitionTimeLimit,PartitionMinNodes"));
    let job = fixture.try_submit(spec).expect("both limits are lifted");
    fixture.starts(job, &["n1"]);
    assert_eq!(fixture.job(job).time_limit, Limit::Max(10));
}

#[test]
fn backfill_reserves_only_above_the_threshold() {
    let reserves = |of_account, of_qos, priority| {
        let mut fixture = stored(&one_user(of_account, of_qos));
        let job = fixture.submits();
        fixture.cluster.may_reserve(&fixture.job(job).spec, &"main".into(), priority)
    };
    assert!(reserves("MinPrioThresh=50", "", 50) && !reserves("MinPrioThresh=50", "", 49));
    assert!(reserves("MinPrioThresh=50", "MinPrioThresh=10", 10));
    assert!(!reserves("", "Flags=NoReserve", u32::MAX));
}
