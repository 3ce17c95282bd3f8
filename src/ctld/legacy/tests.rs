//! Tests of the kept rules. The expected outcomes are those of 0.2.0 for an upgraded cluster, and
//! those of Slurm 26.05 for a new one.

use flurm_base::Time;
use flurm_conf::Conf;
use flurm_model::{Cluster, ClusterAct, Command, Errno, FORMAT_VERSION, Operation};
use flurm_wire::Message;
use flurm_wire::records::JobDesc;

use super::{chooses_unweighted_multifactor, keep_basic_priority};
use crate::test_support::request_from;
use crate::{Action, Request, cluster_config, decide};

const NOW: Time = Time::from_micros(1_000_000_000);
const USER: u32 = 1000;

/// The versions that a cluster has had, and whether it keeps the rules of 0.2.0.
const HISTORIES: [(&[u8], bool); 5] = [
    (&[19, 27], true),
    (&[19, FORMAT_VERSION], true),
    (&[26, 27], false),
    (&[26, FORMAT_VERSION], false),
    (&[FORMAT_VERSION], false),
];

const ASSOCIATIONS: &str = "\
Cluster - 'c'
Parent - 'root'
Account - 'science'
Parent - 'science'
Account - 'physics'
User - 'u':DefaultAccount='science'
Parent - 'physics'
User - 'u'
";

fn conf(lines: &str) -> Conf {
    let text = format!(
        "ClusterName=c\nSlurmctldHost=c\nSelectType=select/cons_tres\n\
         NodeName=n1 CPUs=4 RealMemory=1000\nPartitionName=main Nodes=n1 Default=YES\n{lines}"
    );
    flurm_conf::parse(&|_: &str| Ok(text.clone()), "slurm.conf").unwrap()
}

/// A cluster that was configured at the first of `versions`, as restored from a snapshot.
fn cluster(versions: &[u8], lines: &str) -> Cluster {
    let mut config = Box::new(cluster_config(&conf(lines), 0));
    if lines.contains("AccountingStorageEnforce") {
        let parsed = flurm_conf::associations::parse(&|_: &str| Ok(ASSOCIATIONS.to_owned()), "a");
        config.settings.accounting.associations = parsed.unwrap().associations;
        config.settings.accounting.uids = [("u".to_owned(), USER)].into();
    }
    let finalize =
        |version: &u8| Operation::OfCluster { act: ClusterAct::Finalize(*version) }.at(NOW);
    let mut commands: Vec<Command> = versions.iter().map(finalize).collect();
    commands.insert(1, Operation::configure(config).at(NOW));
    let mut cluster = Cluster::default();
    for command in &commands {
        cluster.apply(command);
    }
    assert_eq!(Some(&cluster.version()), versions.last());
    Cluster::restore(&cluster.snapshot()).unwrap()
}

/// Returns the command that the leader proposes for a request, or the error number of its refusal.
fn send(cluster: &Cluster, uid: u32, message: &Message) -> Result<Box<Command>, u32> {
    let request = Request {
        user: Some(("u".to_owned(), vec![uid])),
        group_names: vec!["users".to_owned()],
        gather_s: 30,
        ..request_from(uid, message)
    };
    match decide(&request, cluster, NOW) {
        Action::Propose(command, _) => Ok(command),
        Action::Reply(Message::ResponseSlurmRc(reply)) => Err(reply.return_code),
        Action::Reply(Message::ResponseSlurmRcMsg(reply)) => Err(reply.return_code),
        other => panic!("{other:?}"),
    }
}

fn submit(cluster: &Cluster, desc: JobDesc) -> Result<Box<Command>, u32> {
    let (script, environment) = (Some("#!/bin/sh\n".into()), vec!["A=b".into()]);
    let desc = Box::new(JobDesc { script, environment, time_limit: 10, ..desc });
    send(cluster, USER, &Message::RequestSubmitBatchJob(desc))
}

#[test]
fn an_upgraded_cluster_keeps_basic_priorities_until_its_files_choose() {
    let keeps = |cluster: &Cluster, lines: &str| {
        let mut settings = cluster_config(&conf(lines), 0).settings;
        let is_kept = keep_basic_priority(cluster, &conf(lines), &mut settings);
        assert_eq!(settings.priority.is_none(), is_kept, "{lines}");
        is_kept
    };
    for (versions, is_upgraded) in HISTORIES {
        let basic = cluster(versions, "PriorityType=priority/basic");
        assert_eq!(keeps(&basic, ""), is_upgraded, "{versions:?}");
        for lines in [
            "PriorityType=priority/multifactor",
            "PriorityWeightAge=1",
            "PriorityWeightTRES=CPU=1",
            "PrioritySiteFactorPlugin=site_factor/lua",
        ] {
            assert!(!keeps(&basic, lines), "{versions:?}: {lines}");
        }
        // Release 0.3.0 has put multifactor in force, perhaps at version 19.
        assert!(!keeps(&cluster(versions, ""), ""), "{versions:?}");
    }
    assert!(!keeps(&Cluster::default(), ""));
    assert!(chooses_unweighted_multifactor(&conf("PriorityType=priority/multifactor")));
    assert!(!chooses_unweighted_multifactor(&conf("")));
}

#[test]
fn an_upgraded_cluster_refuses_the_jobs_that_its_access_lists_refused() {
    let enforced = "AllowAccounts=science\nAccountingStorageEnforce=associations";
    let cases = [
        ("AllowAccounts=science", Some("Science"), None),
        ("AllowAccounts=science", Some("arts"), Some(Errno::ESLURM_INVALID_ACCOUNT)),
        ("AllowAccounts=science", None, Some(Errno::ESLURM_INVALID_ACCOUNT)),
        ("DenyAccounts=arts", Some("arts"), Some(Errno::ESLURM_INVALID_ACCOUNT)),
        ("DenyAccounts=arts", None, None),
        (enforced, None, None),
        (enforced, Some("physics"), Some(Errno::ESLURM_INVALID_ACCOUNT)),
        ("AllowQos=high", None, Some(Errno::ESLURM_INVALID_QOS)),
        ("AllowGroups=staff", None, Some(Errno::ESLURM_JOB_MISSING_REQUIRED_PARTITION_GROUP)),
    ];
    for (versions, is_upgraded) in HISTORIES {
        for (rule, account, errno) in cases {
            let cluster = cluster(versions, &format!("PartitionName=lab Nodes=n1 {rule}"));
            let (partition, account) = (Some("lab".into()), account.map(Into::into));
            let outcome = submit(&cluster, JobDesc { partition, account, ..JobDesc::default() });
            let expected = errno.filter(|_| is_upgraded).map(|errno| errno.0);
            assert_eq!(outcome.err(), expected, "{versions:?}: {rule}");
        }
    }
}

#[test]
fn an_upgraded_cluster_accepts_a_preference_that_no_node_satisfies() {
    for (versions, is_upgraded) in HISTORIES {
        let lines = "NodeName=n2 Features=small\nPartitionName=all Nodes=n[1-2]";
        let mut cluster = cluster(versions, lines);
        let (partition, prefer) = (Some("all".into()), Some("small".into()));
        let desc = JobDesc { partition, prefer, min_nodes: 2, ..JobDesc::default() };
        if let Ok(command) = submit(&cluster, desc) {
            cluster.apply(&command);
        }
        assert_eq!(cluster.pending_count(), usize::from(is_upgraded), "{versions:?}");
    }
}
