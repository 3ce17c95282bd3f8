//! Previews of reconfigurations and rollbacks.

use flurm_base::Time;
use flurm_conf::{Conf, FlurmConf};
use flurm_model::{Actor, Cluster, Config, JobSpec, Operation, PartitionName, job_spec};

use super::*;

const AT: Time = Time::from_micros(1_000_000);
const NODES: &str = "NodeName=n[1-4] CPUs=2\nPartitionName=main Nodes=ALL Default=YES\n";

fn files(lines: &str) -> (Conf, FlurmConf) {
    let load = |_: &str| Ok(format!("ClusterName=c\nSlurmctldHost=c\n{lines}"));
    let conf = flurm_conf::parse(&load, "slurm.conf").unwrap();
    let flurm = FlurmConf::without_file(&conf).unwrap();
    (conf, flurm)
}

fn config(lines: &str) -> Config {
    crate::cluster_config(&files(lines).0, 0)
}

/// A cluster that has had these configurations, numbered from 1.
fn cluster(each: &[&str]) -> Cluster {
    let mut cluster = crate::test_support::new_cluster();
    for (serial, lines) in (1..).zip(each) {
        let mut config = Box::new(config(lines));
        config.settings.files = flurm_model::FilesStamp { digest: serial, serial };
        cluster.apply(&Operation::configure(config).at(AT));
    }
    cluster
}

fn lines(changes: &[Change]) -> Vec<String> {
    changes.iter().map(Change::to_string).collect()
}

#[test]
fn changes_have_key_names_and_host_lists() {
    let new = "MinJobAge=10\nKillWait=5\nNodeName=n[1-2] CPUs=2 Weight=7\nNodeName=n[3,5,6] CPUs=2\n\
               PartitionName=main Nodes=ALL Default=YES MaxTime=30\n";
    let mut preview = Preview::of(&cluster(&[NODES]), config(new), AT).unwrap();
    let (old, new) = (files(NODES), files(new));
    preview.add_file_changes(file_changes((&old.0, &old.1), (&new.0, &new.1)));
    let expected = [
        "MinJobAge: 300s -> 10s",
        "KillWait: 30 -> 5",
        "node n[5-6] added",
        "node n4 removed",
        "node n[1-2] changed: Weight: 1 -> 7",
        "partition main changed: Nodes: n[1-4] -> n[1-3,5-6]; MaxTime: UNLIMITED -> 30",
    ];
    assert_eq!(lines(&preview.changes), expected);
    assert!(Preview::of(&cluster(&[NODES]), config(NODES), AT).unwrap().is_empty());
}

#[test]
fn fields_without_a_key_and_order_are_reported() {
    let (old, mut new) = (config(NODES), config(NODES));
    new.settings.power.spared_partitions.push("main".into());
    new.nodes.swap(0, 1);
    let expected =
        ["power.spared_partitions: [] -> [\"main\"]", "order of nodes: (current) -> (changed)"];
    assert_eq!(lines(&compare::changes(&old, &new)), expected);
}

#[test]
fn job_of_a_removed_partition_is_held() {
    let mut cluster = cluster(&[&format!("{NODES}PartitionName=old Nodes=n1\n")]);
    let partitions = vec![PartitionName::from("old")];
    let spec = Box::new(job_spec! { uid: 7, partitions, ..JobSpec::default() });
    cluster.apply(&Operation::submit(None, Actor { uid: 7, privileged: false }, spec).at(AT));
    let preview = Preview::of(&cluster, config(NODES), AT).unwrap();
    let reason = "partition old was removed".to_owned();
    assert_eq!(
        preview.jobs,
        [AffectedJob { id: 1, user: "7".into(), effect: JobEffect::Held, reason }]
    );
    assert!(!preview.terminates_jobs());
}

#[test]
fn rollback_takes_an_earlier_configuration_with_a_new_number() {
    let cluster = cluster(&[NODES, &format!("MaxJobCount=5\n{NODES}")]);
    assert_eq!(history(cluster.config_history())[1].summary, "MaxJobCount");
    let (number, config) = rollback_config(&cluster, None).unwrap();
    assert_eq!((number, config.settings.files.serial, config.settings.files.digest), (1, 3, 1));
    assert!(
        rollback_config(&cluster, Some(2)).unwrap_err().to_string().contains("already in force")
    );
    assert!(
        rollback_config(&cluster, Some(9)).unwrap_err().to_string().contains("no configuration 9")
    );
}

#[test]
fn rollback_must_suit_the_files() {
    let check = |lines: &str| {
        let (conf, flurm) = files(lines);
        check_files(&config(NODES), (&conf, &flurm), 0)
    };
    assert_eq!(check(NODES), Ok(None));
    assert!(check("NodeName=n[1-2]\n").unwrap().unwrap().contains("n[3-4]"));
    let stored = format!("AccountingStorageType=accounting_storage/slurmdbd\n{NODES}");
    assert!(check(&stored).unwrap_err().to_string().contains("the accounting storage"));
}
