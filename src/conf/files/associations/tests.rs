//! Tests of the associations.conf reader.

use super::{AdminLevel, Association, Associations, DUMP_HEADER, Parsed, USE_PARENT, parse};

fn parsed(text: &str) -> Parsed {
    parse(&|_: &str| Ok(text.to_owned()), "a.conf").expect("the file is valid")
}

fn error(text: &str) -> String {
    parse(&|_: &str| Ok(text.to_owned()), "a.conf").expect_err("the file is invalid")[0].to_string()
}

fn user<'a>(all: &'a Associations, name: &str) -> &'a Association {
    all.list.iter().find(|one| one.user == name).expect("the user exists")
}

fn tres(counts: &[(&str, u64)]) -> super::Tres {
    counts.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect()
}

#[test]
fn relative_qos_lists_change_the_inherited_list() {
    let all = parsed(
        "QOS - high\nQOS - low\nCluster - 'lab':QOS='normal'\nParent - 'root'\n\
         Account - 'phys':QOS='+high':Priority=7\nParent - 'phys'\nUser - 'a':QOS='+low,-high'\n\
         User - 'b':QOS='-high,-normal':Priority=0\nUser - 'c'\nUser - 'd':QOS-=normal",
    )
    .associations;
    assert_eq!(user(&all, "a").qos, ["normal", "low"]);
    assert_eq!(user(&all, "a").qos_changes, ["+low", "-high"]);
    assert!(user(&all, "b").allows_no_qos);
    assert!(user(&all, "c").qos.is_empty() && !user(&all, "c").allows_no_qos);
    assert_eq!(user(&all, "d").qos, ["high"]);
    assert_eq!((user(&all, "a").priority, user(&all, "b").priority), (7, 0));
}

#[test]
fn quotes_protect_separators_and_comments() {
    let all = parsed(
        "\u{feff}Account - 'chem':Description='grant #12: Bob's lab':Organization='a/b':\\\r\n\
         \tGrpTRES=cpu=1,gres/gpu:a100=2,mem=1.50G:MaxWall=1:30:00 # it's a comment\r\n",
    )
    .associations;
    assert_eq!(all.accounts["chem"].description, "grant #12: Bob's lab");
    assert_eq!(all.accounts["chem"].organization, "a/b");
    let limits = &all.list[1].limits;
    assert_eq!(limits.grp_tres, tres(&[("cpu", 1), ("gres/gpu:a100", 2), ("mem", 1_536)]));
    assert_eq!(limits.max_wall_min, Some(90));
}

#[test]
fn a_dump_is_read_with_its_own_conventions() {
    let body = "QOS - 's':Description='s':Flags='DenyOnLimit,Relative':LimitFactor=2.000000:\
        MaxJobsAccruePA=4:MaxTRESRunMinsPerUser=cpu=100:Preempt='':PreemptMode='gang,suspend':\
        PreemptExemptTime=90:UsageThreshold=0.250000\nCluster - 'lab':Fairshare=1:QOS='normal'\n\
        Parent - 'root'\nUser - 'Ann':DefaultAccount='root':DefaultWCKey='y':AdminLevel='Operator':\
        Coordinator='elsewhere,root':WCKeys='x,y':Comment='hi':Fairshare=2147483647:\
        GrpTRES=(null):MaxJobsAccrue=3:MinPrioThresh=9\nAccount - 'sub'";
    let Parsed { associations: all, warnings } = parsed(&format!("{DUMP_HEADER}\n{body}"));
    let qos = &all.qos[1];
    assert_eq!((qos.exempt_s, qos.limit_factor_millionths), (Some(90), Some(2_000_000)));
    assert_eq!(qos.usage_threshold_millionths, Some(250_000));
    assert_eq!(qos.flags, ["denyonlimit", "relative"]);
    assert_eq!(qos.limits.max_tres_run_mins, tres(&[("cpu", 100)]));
    let own = user(&all, "Ann");
    assert_eq!((own.shares, own.comment.as_str()), (USE_PARENT, "hi"));
    assert_eq!((own.limits.max_jobs_accrue, own.limits.min_priority), (Some(3), Some(9)));
    assert_eq!(all.users["Ann"].default_wckey.as_deref(), Some("y"));
    assert_eq!(all.users["Ann"].wckeys.len(), 2);
    assert_eq!(all.rights.admins["Ann"], AdminLevel::Operator);
    assert!(all.rights.coordinators["sub"].contains("Ann"));
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    // `sacctmgr load` folds the case of names and reads a bare time as minutes.
    let typed = parsed(&body.replace("elsewhere,", "")).associations;
    assert_eq!((typed.qos[1].exempt_s, user(&typed, "ann").shares), (Some(5_400), USE_PARENT));
}

#[test]
fn a_file_without_qos_lines_defines_the_qos_that_it_names() {
    let file = parsed("Cluster - 'lab':QOS='high,normal'");
    assert_eq!(file.associations.qos.len(), 2);
    assert!(file.warnings[0].message.contains("high has no limits"));
    assert!(parsed("# a failed export").warnings[0].message.contains("empty"));
    assert!(error("QOS - low\nCluster - 'lab':QOS='high'").contains("unknown QOS high"));
}

#[test]
fn errors_name_the_line_and_the_cause() {
    for (text, wanted) in [
        ("\nAccount - 'a':Description='x:GrpJobs=1", "a.conf:2:1: error: the quote in"),
        ("Account - a:GrpTRES=cpu=1.5", "`1.5` is not a count"),
        ("Account - a:MaxTRESPA=cpu=1", "only valid for a QOS"),
        ("Account - a:Colour=red", "not a supported sacctmgr option"),
        ("Account - ‘a’", "typographic quotes"),
        ("Account a", "expected `Cluster`"),
        ("QOS - a:UsageFactor=nan", "not a number"),
        ("QOS - a:Preempt=b\nQOS - b:Preempt=a", "preempts itself"),
    ] {
        assert!(error(text).contains(wanted), "{text}: {}", error(text));
    }
}
