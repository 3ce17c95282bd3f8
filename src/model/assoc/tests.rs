//! Tests of association lookup, usage and fair-share.

use std::collections::BTreeMap;

use flurm_base::{JobId, Span};
use flurm_conf::associations::{AdminLevel, Associations, parse};

use crate::assoc::usage::{Rates, Usage};
use crate::test_support::{ALICE, Fixture, config, spec};
use crate::{
    Accounting, Actor, Amounts, Errno, FairShare, Multifactor, Operation, enforce, job_spec,
    priority_flags, standings,
};

const BOB: Actor = Actor { uid: ALICE.uid + 1, privileged: false };

fn associations(text: &str) -> Associations {
    let load = |_: &str| Ok(text.to_owned());
    parse(&load, "associations.conf").expect("it is good").associations
}

/// Alice and Bob in `a`, Bob in `b` too.
const TREE: &str = "Parent - root\nAccount - a:Fairshare=30\nAccount - b:Fairshare=10\n\
                    Parent - a\nUser - alice:Fairshare=2\nUser - bob:DefaultAccount=b\n\
                    Parent - b\nUser - bob\nQOS - twice:UsageFactor=2";

fn accounted(text: &str, flags: u16) -> Fixture {
    let mut fixture = Fixture::new(2);
    let mut config = config(2);
    let half_life = Span::secs(10_000);
    let rules = Multifactor { fairshare: 1_000, half_life, flags, dampening: 1, ..rules() };
    config.settings.priority = Some(rules);
    let associations = associations(text);
    config.settings.accounting = Accounting {
        enforce: enforce::ASSOCIATIONS,
        source: crate::AssociationSource::File,
        rights: associations.rights.clone(),
        associations,
        uids: BTreeMap::from([("alice".into(), ALICE.uid), ("bob".into(), BOB.uid)]),
        ..Accounting::default()
    };
    fixture.apply(&Operation::configure(Box::new(config)).at(fixture.now));
    fixture
}

fn rules() -> Multifactor {
    Multifactor { age_max: Span::secs(1_000), ..Multifactor::default() }
}

fn of(fixture: &Fixture, account: &str, user: &str) -> FairShare {
    let rules = fixture.cluster.settings().priority.clone().expect("there are rules");
    let rows = standings(&fixture.cluster, &rules, fixture.now);
    let list = fixture.cluster.associations().iter();
    let found = list.zip(rows).find(|(one, _)| one.account == account && one.user == user);
    found.expect("there is such an association").1
}

fn submits(fixture: &mut Fixture, by: Actor, account: Option<&str>, qos: Option<&str>) -> JobId {
    let (account, qos) = (account.map(str::to_owned), qos.map(str::to_owned));
    let spec = job_spec! { uid: by.uid, account, qos, ..spec() };
    fixture.submit_with(None, by, spec).expect("accepted")
}

/// Runs a job of Alice for `seconds`.
fn runs(fixture: &mut Fixture, seconds: u64, qos: Option<&str>) {
    let job = submits(fixture, ALICE, None, qos);
    fixture.starts(job, &["n1"]);
    fixture.passes(seconds);
    fixture.ends(job, "n1", 0);
    fixture.epilog(job, "n1");
}

#[test]
fn a_job_gets_its_users_default_account() {
    let mut fixture = accounted(TREE, priority_flags::FAIR_TREE);
    let first = submits(&mut fixture, BOB, None, None);
    assert_eq!(fixture.job(first).spec.account.as_deref(), Some("b"));
    let second = submits(&mut fixture, BOB, Some("A"), None);
    assert_eq!(fixture.job(second).spec.account.as_deref(), Some("a"));
    assert_eq!(fixture.job(second).spec.qos.as_deref(), Some("normal"));
    let refused = |fixture: &mut Fixture, by: Actor, account: Option<&str>, qos: Option<&str>| {
        let (account, qos) = (account.map(str::to_owned), qos.map(str::to_owned));
        let spec = job_spec! { uid: by.uid, account, qos, ..spec() };
        fixture.submit_with(None, by, spec).expect_err("refused").errno
    };
    assert_eq!(refused(&mut fixture, ALICE, Some("b"), None), Errno::ESLURM_INVALID_ACCOUNT);
    assert_eq!(refused(&mut fixture, ALICE, None, Some("no")), Errno::ESLURM_INVALID_QOS);
    let stranger = Actor { uid: 77, privileged: false };
    assert_eq!(refused(&mut fixture, stranger, None, None), Errno::ESLURM_INVALID_ACCOUNT);
}

#[test]
fn usage_is_charged_to_ancestors_and_decays() {
    let mut fixture = accounted(TREE, priority_flags::FAIR_TREE);
    runs(&mut fixture, 100, None);
    let cpus =
        fixture.cluster.jobs().next().and_then(|job| job.allocation.as_ref()).expect("it ran");
    let cpus = f64::from(cpus.cpus());
    for (account, user) in [("a", "alice"), ("a", ""), ("root", "")] {
        let used = of(&fixture, account, user).usage.raw_s();
        assert!((99.0..=100.0).contains(&(used / cpus)), "{account} {user}: {used}");
    }
    assert_eq!(of(&fixture, "b", "bob").usage.raw_s(), 0.0);
    fixture.passes(10_000);
    let used = of(&fixture, "a", "alice").usage.raw_s() / cpus;
    assert!((49.0..=50.0).contains(&used), "half is left: {used}");
    runs(&mut fixture, 100, Some("twice"));
    let used = of(&fixture, "a", "alice").usage.raw_s() / cpus;
    assert!((245.0..=250.0).contains(&used), "and twice as much came: {used}");
}

#[test]
fn a_new_usage_factor_applies_from_its_change_across_a_snapshot() {
    let mut fixture = accounted(TREE, priority_flags::FAIR_TREE);
    let job = submits(&mut fixture, ALICE, None, Some("twice"));
    fixture.starts(job, &["n1"]);
    fixture.passes(100);
    let mut settings = fixture.cluster.settings().clone();
    settings.accounting.associations = associations(&TREE.replace("Factor=2", "Factor=1"));
    fixture.configure(crate::Config { settings, ..config(2) });
    assert_eq!(fixture.cluster.job_history(job).unwrap().charged_until, Some(fixture.now));
    fixture.cluster = crate::Cluster::restore(&fixture.cluster.snapshot()).unwrap();
    fixture.passes(100);
    let cpus =
        f64::from(fixture.cluster.job(job).unwrap().allocation.as_ref().unwrap().shares[0].cpus);
    let used = of(&fixture, "a", "alice").usage.raw_s() / cpus;
    assert!((295.0..=300.0).contains(&used), "100 s twice and 100 s once, with decay: {used}");
}

#[test]
fn a_running_job_counts_while_it_runs() {
    let mut fixture = accounted(TREE, priority_flags::FAIR_TREE);
    let job = submits(&mut fixture, ALICE, None, None);
    fixture.starts(job, &["n1"]);
    fixture.passes(50);
    let before = of(&fixture, "a", "alice").usage.raw_s();
    fixture.passes(50);
    let after = of(&fixture, "a", "alice").usage.raw_s();
    assert!(before > 0.0 && after > 1.9 * before, "{before} {after}");
    fixture.ends(job, "n1", 0);
    assert_eq!(
        of(&fixture, "a", "alice").usage.raw_s().round(),
        after.round(),
        "it is counted once"
    );
}

#[test]
fn the_fair_tree_ranks_level_by_level() {
    let mut fixture = accounted(TREE, priority_flags::FAIR_TREE);
    let factors = |fixture: &Fixture| {
        [("a", "alice"), ("a", "bob"), ("b", "bob")]
            .map(|(account, user)| of(fixture, account, user).factor)
    };
    assert_eq!(factors(&fixture), [1.0; 3], "nobody has used anything");
    runs(&mut fixture, 100, None);
    assert_eq!(factors(&fixture), [1.0 / 3.0, 2.0 / 3.0, 1.0]);
    let (alice, a) = (of(&fixture, "a", "alice"), of(&fixture, "a", ""));
    assert_eq!((alice.shares_norm, a.shares_norm), (2.0 / 3.0, 0.75), "of its level");
    assert_eq!((alice.level, a.level), (2.0 / 3.0, 0.75));
    assert_eq!(of(&fixture, "b", "bob").level, f64::INFINITY);
}

#[test]
fn classic_factor_falls_exponentially_with_usage() {
    let mut fixture = accounted(TREE, 0);
    runs(&mut fixture, 100, None);
    let alice = of(&fixture, "a", "alice");
    assert_eq!(alice.shares_norm, 0.75 * (2.0 / 3.0), "of all");
    assert_eq!((alice.usage_norm, alice.usage_effective), (1.0, 1.0));
    assert!((alice.factor - 0.25).abs() < 1e-9, "2 to the power of minus 2: {}", alice.factor);
    let bob = of(&fixture, "a", "bob");
    // Bob has a third of the shares, so he is charged a third of the account's other usage.
    assert!((bob.usage_effective - 1.0 / 3.0).abs() < 1e-9);
    assert!((bob.factor - 2f64.powf(-(1.0 / 3.0) / 0.25)).abs() < 1e-9);
    assert_eq!(of(&fixture, "b", "bob").factor, 1.0);
}

#[test]
fn fairshare_parent_inherits_the_parents_factor() {
    let text = TREE.replace("User - alice:Fairshare=2", "User - alice:Fairshare=parent");
    let mut fixture = accounted(&text, 0);
    runs(&mut fixture, 100, None);
    let (alice, a) = (of(&fixture, "a", "alice"), of(&fixture, "a", ""));
    assert_eq!((alice.shares_norm, alice.factor), (a.shares_norm, a.factor));
    let fixture = accounted(&text, priority_flags::FAIR_TREE);
    assert_eq!(of(&fixture, "a", "alice").level, f64::INFINITY);
}

#[test]
fn parse_errors_report_their_lines() {
    let bad = "Parent - none\nAccount - a:MaxJobs=x\nUser - u:QOS=high\nsomething\n\
               Account - a\nAccount - b:MaxJobsPerUser=1:Frobs=2";
    let load = |_: &str| Ok(bad.to_owned());
    let actual = parse(&load, "f").expect_err("it is bad");
    let lines: Vec<u32> = actual.iter().map(|one| one.place.line).collect();
    assert_eq!(lines.len(), 7, "{actual:?}");
    assert_eq!(std::collections::BTreeSet::from_iter(lines), (1..=6).collect());
}

#[test]
fn coordinators_have_the_accounts_below_too() {
    let text = "Parent - root\nAccount - a\nAccount - b\nParent - a\nAccount - c\n\
                User - alice:Coordinator=a:AdminLevel=Operator\nUser - bob:Coordinator='c,b'";
    let fixture = accounted(text, 0);
    let accounting = &fixture.cluster.settings().accounting;
    let of = |by: Actor| {
        let accounts = ["root", "a", "b", "c"].into_iter();
        accounts.filter(|account| accounting.coordinates(by.uid, account)).collect::<Vec<_>>()
    };
    assert_eq!((of(ALICE), of(BOB)), (vec!["a", "c"], vec!["b", "c"]));
    assert_eq!(accounting.admin_level(ALICE.uid), Some(AdminLevel::Operator));
    assert_eq!(accounting.admin_level(BOB.uid), None);
    for (wrong, message) in [
        ("User - alice:Coordinator=x", "unknown account x"),
        ("User - alice:AdminLevel=boss", "expected None, Operator or Administrator"),
    ] {
        let load = |_: &str| Ok(wrong.to_owned());
        let errors = parse(&load, "associations.conf").expect_err("it is wrong");
        assert!(errors.iter().any(|one| one.to_string().contains(message)), "{errors:?}");
    }
}

#[test]
fn daily_reset_clears_usage() {
    let mut fixture = accounted(TREE, 0);
    let mut config = config(2);
    config.settings = fixture.cluster.settings().clone();
    let rules = config.settings.priority.as_mut().expect("there are rules");
    (rules.reset, rules.half_life) = (Some(crate::UsageReset::Daily), Span(0));
    fixture.apply(&Operation::configure(Box::new(config)).at(fixture.now));
    let to_midnight = 86_400 - fixture.now.secs().rem_euclid(86_400) as u64;
    fixture.passes(to_midnight - 1_000);
    runs(&mut fixture, 500, None);
    assert!(of(&fixture, "a", "alice").usage.raw_s() >= 500.0);
    let job = submits(&mut fixture, ALICE, None, None);
    fixture.starts(job, &["n1"]);
    fixture.passes(1_000);
    let late = of(&fixture, "a", "alice").usage.wall_s();
    assert!((400.0..=500.0).contains(&late), "since midnight: {late}");
    fixture.ends(job, "n1", 0);
    fixture.epilog(job, "n1");
    assert_eq!(of(&fixture, "a", "alice").usage.wall_s(), late);
    fixture.passes(90_000);
    assert_eq!(of(&fixture, "a", "alice").usage.raw_s(), 0.0);
}

/// Fair Tree results that Slurm's testsuite expects. Columns: account, user, raw shares, normalized
/// shares, raw usage, normalized usage, effective usage, factor, level fair-share.
const FAIR_TREE: &str = "\
root|u1|10|0.048077|0|0.000000|0.000000|1.000000|inf
root|u2|10|0.048077|10|0.041667|0.041667|0.666667|1.153846
aA<root||40|0.192308|45|0.187500|0.187500||1.025641
aAA<aA||30|0.750000|20|0.083333|0.444444||1.687500
aAA|uAA1|1|1.000000|20|0.083333|1.000000|0.619048|1.000000
aAB<aA||10|0.250000|25|0.104167|0.555556||0.450000
aAB|uAB1|1|0.500000|25|0.104167|1.000000|0.523810|0.500000
aAB|uAB2|1|0.500000|0|0.000000|0.000000|0.571429|inf
aB<root||60|0.288462|25|0.104167|0.104167||2.769231
aBA<aB||25|0.416667|25|0.104167|1.000000||0.416667
aBA|uBA1|1|1.000000|25|0.104167|1.000000|0.714286|1.000000
aBB<aB||35|0.583333|0|0.000000|0.000000||inf
aBB|uBB1|1|1.000000|0|0.000000|0.000000|0.761905|inf
aC<root||0|0.000000|30|0.125000|0.125000||0.000000
aC|uC1|0|0.000000|30|0.125000|1.000000|0.047619|0.000000
aD<root||50|0.240385|110|0.458333|0.458333||0.524476
aD|uD1|parent|0.240385|20|0.083333|0.181818|0.476190|
aD|uD2|40|0.235294|20|0.083333|0.181818|0.238095|1.294118
aD|uD3|50|0.294118|25|0.104167|0.227273|0.333333|1.294118
aDA<aD||parent|0.240385|45|0.187500|0.409091||
aDA|uDA1|parent|0.240385|10|0.041667|0.090909|0.476190|
aDA|uDA2|30|0.176471|10|0.041667|0.090909|0.380952|1.941176
aDA|uDA3|50|0.294118|25|0.104167|0.227273|0.333333|1.294118
aE<root||10|0.048077|0|0.000000|0.000000||inf
aE|aE1|10|0.500000|0|0.000000|0.000000|1.000000|inf
aE|aE2|10|0.500000|0|0.000000|0.000000|1.000000|inf
aF<root||20|0.096154|0|0.000000|0.000000||inf
aF|uF1|10|0.333333|0|0.000000|0.000000|1.000000|inf
aF|uF2|20|0.666667|0|0.000000|0.000000|1.000000|inf
aG<root||8|0.038462|20|0.083333|0.083333||0.461538
aG|uG1|10|0.500000|10|0.041667|0.500000|0.190476|1.000000
aGA<aG||10|0.500000|10|0.041667|0.500000||1.000000
aGA|uGA1|20|0.500000|4|0.016667|0.400000|0.190476|1.250000
aGA|uGA2|20|0.500000|6|0.025000|0.600000|0.095238|0.833333";

/// Expected results with `NO_FAIR_TREE`, which has no level fair-share column.
const CLASSIC: &str = "\
AccountA<root||40|0.400000|45|0.450000|0.450000|0.458502
AccountB<AccountA||30|0.300000|20|0.200000|0.387500|0.408479
AccountB|User1|1|0.300000|20|0.200000|0.387500|0.408479
AccountC<AccountA||10|0.100000|25|0.250000|0.300000|0.125000
AccountC|User2|1|0.050000|25|0.250000|0.275000|0.022097
AccountC|User3|1|0.050000|0|0.000000|0.150000|0.125000
AccountD<root||60|0.600000|25|0.250000|0.250000|0.749154
AccountE<AccountD||25|0.250000|25|0.250000|0.250000|0.500000
AccountE|User4|1|0.250000|25|0.250000|0.250000|0.500000
AccountF<AccountD||35|0.350000|0|0.000000|0.145833|0.749154
AccountF|User5|1|0.350000|0|0.000000|0.145833|0.749154
AccountG<root||0|0.000000|30|0.300000|0.300000|0.000000";

/// Expected results with `NO_FAIR_TREE` and `Fairshare=parent` on users and an account.
const PARENTS: &str = "\
AccountA<root||40|0.266667|45|0.214286|0.214286|0.572929
AccountB<AccountA||30|0.200000|20|0.095238|0.184524|0.527550
AccountB|User1|1|0.200000|20|0.095238|0.184524|0.527550
AccountC<AccountA||10|0.066667|25|0.119048|0.142857|0.226431
AccountC|User2|1|0.033333|25|0.119048|0.130952|0.065672
AccountC|User3|1|0.033333|0|0.000000|0.071429|0.226431
AccountD<root||60|0.400000|25|0.119048|0.119048|0.813594
AccountE<AccountD||25|0.166667|25|0.119048|0.119048|0.609507
AccountE|User4|1|0.166667|25|0.119048|0.119048|0.609507
AccountF<AccountD||35|0.233333|0|0.000000|0.069444|0.813594
AccountF|User5|1|0.233333|0|0.000000|0.069444|0.813594
AccountG<root||0|0.000000|30|0.142857|0.142857|0.000000
AccountG|User6|0|0.000000|30|0.142857|0.142857|0.000000
AccountH<root||50|0.333333|110|0.523810|0.523810|0.336475
AccountH|UHRA1|parent|0.333333|20|0.095238|0.523810|0.336475
AccountH|UHRA2|40|0.078431|20|0.095238|0.196078|0.176777
AccountH|UHRA3|50|0.098039|25|0.119048|0.238095|0.185749
AccountHTA<AccountH||parent|0.333333|45|0.214286|0.523810|0.336475
AccountHTA|UHTAStd1|parent|0.333333|10|0.047619|0.523810|0.336475
AccountHTA|UHTAStd2|30|0.058824|10|0.047619|0.131653|0.211966
AccountHTA|UHTAStd3|50|0.098039|25|0.119048|0.238095|0.185749";

/// Lists the computed values that differ from `table`.
fn differences(table: &str, flags: u16) -> Vec<String> {
    let rows: Vec<Vec<&str>> = table.lines().map(|line| line.split('|').collect()).collect();
    let mut text = String::new();
    for row in &rows {
        let line = match row[0].split_once('<') {
            Some((name, above)) => format!("Parent - {above}\nAccount - {name}"),
            None => format!("Parent - {}\nUser - {}", row[0], row[1]),
        };
        text += &format!("{line}:Fairshare={}\n", row[2]);
    }
    let mut fixture = accounted(&text, flags);
    let rates = Rates {
        amounts: Amounts { billing: 1_000, ..Amounts::default() },
        factor: 1_000,
        ..Rates::default()
    };
    for row in &rows {
        let (account, used) = (row[0].split('<').next().unwrap(), row[4].parse().unwrap());
        let used = Usage::of_run(fixture.now - Span::secs(used), fixture.now, &rates, Span(0));
        let key = (account.to_lowercase(), row[1].to_lowercase(), String::new());
        fixture.cluster.usage.insert(key, used);
    }
    let top = |row: &&Vec<&str>| row[0].ends_with("<root") || row[0] == "root";
    let all = rows.iter().filter(top).map(|row| row[4].parse::<u64>().unwrap()).sum();
    let used = Usage::of_run(fixture.now - Span::secs(all), fixture.now, &rates, Span(0));
    fixture.cluster.usage.insert(("root".into(), String::new(), String::new()), used);
    let mut found = Vec::new();
    for row in &rows {
        let account = row[0].split('<').next().unwrap().to_lowercase();
        let standing = of(&fixture, &account, &row[1].to_lowercase());
        let actual = [
            (3, standing.shares_norm),
            (5, standing.usage_norm),
            (6, standing.usage_effective),
            (7, standing.factor),
            (8, standing.level),
        ];
        for (at, value) in actual {
            let wanted = row.get(at).copied().unwrap_or("");
            if !wanted.is_empty() && format!("{value:.6}") != wanted {
                found.push(format!("{} column {at}: {value:.6}", row.join("|")));
            }
        }
    }
    found
}

#[test]
fn shares_are_those_that_slurms_testsuite_expects() {
    assert_eq!(differences(FAIR_TREE, priority_flags::FAIR_TREE), Vec::<String>::new());
    assert_eq!(differences(CLASSIC, 0), Vec::<String>::new());
    assert_eq!(differences(PARENTS, 0), Vec::<String>::new());
}
