//! Tests of complete files, including the text of diagnostics.

use std::collections::BTreeMap;

use proptest::prelude::*;

use crate::{
    Conf, Diagnostic, FlurmConf, Limit, Memory, NodeState, PartitionState, Severity, Sharing, parse,
};

const ROOT: &str = "/etc/slurm/slurm.conf";

fn parse_files(files: &[(&str, &str)]) -> Result<Conf, Vec<Diagnostic>> {
    let files: BTreeMap<&str, &str> = files.iter().copied().collect();
    let load = |path: &str| {
        files.get(path).map(|t| t.to_string()).ok_or(std::io::Error::other("no such file"))
    };
    parse(&load, ROOT)
}

/// Prepends the two mandatory lines.
fn with(rest: &str) -> String {
    format!("ClusterName=c\nSlurmctldHost=h1\n{rest}")
}

fn good(rest: &str) -> Conf {
    parse_files(&[(ROOT, &with(rest))]).unwrap_or_else(|errors| panic!("{}", show(&errors)))
}

fn show(messages: &[Diagnostic]) -> String {
    let short = |message: &Diagnostic| message.to_string().replace("/etc/slurm/", "");
    messages.iter().map(short).collect::<Vec<_>>().join("\n")
}

/// The errors of a file, one to a line.
fn errors(rest: &str) -> String {
    let mut messages = parse_files(&[(ROOT, &with(rest))]).expect_err("the file was accepted");
    messages.retain(|message| message.severity == Severity::Error);
    show(&messages)
}

fn warnings(rest: &str) -> String {
    show(&good(rest).warnings)
}

#[test]
fn the_smallest_file_has_slurms_defaults() {
    let conf = good("");
    assert_eq!(conf.cluster_name, "c");
    assert_eq!((conf.controllers[0].name.as_str(), conf.slurmctld_ports.first), ("h1", 6817));
    assert_eq!(conf.times.kill_wait.as_secs(), 30);
    assert_eq!(conf.times.slurmd_timeout.map(|span| span.as_secs()), Some(300));
    assert_eq!(conf.times.unkillable_step_timeout.as_secs(), 60);
    assert_eq!((conf.jobs.first_id, conf.jobs.last_id), (1, 67_043_328));
    assert_eq!(conf.jobs.default_memory, None);
    assert!(conf.jobs.requeue);
    assert!(conf.propagate_limits.contains("NOFILE"));
    assert_eq!(conf.number("SelectTypeParameters"), Some(20));
    assert!(conf.nodes.is_empty() && conf.partitions.is_empty() && conf.warnings.is_empty());
}

#[test]
fn mandatory_keys_are_required() {
    let messages = parse_files(&[(ROOT, "")]).unwrap_err();
    let expected = "slurm.conf: error: ClusterName: must be set\n\
                    slurm.conf: error: SlurmctldHost: must be set, once for each controller";
    assert_eq!(show(&messages), expected);
}

#[test]
fn keys_are_found_in_any_case_and_the_last_value_counts() {
    let conf = good("killwait=5\nKILLWAIT=7");
    assert_eq!(conf.times.kill_wait.as_secs(), 7);
    let expected = "slurm.conf:4:10: warning: KillWait: is set again, overriding line 3";
    assert_eq!(show(&conf.warnings), expected);
}

#[test]
fn unknown_keys_are_refused_with_the_nearest_known() {
    let expected = "slurm.conf:3:1: error: KilWait: is not a known key; did you mean KillWait?\n\
                    slurm.conf:4:1: error: Frobnicate: is not a known key\n\
                    slurm.conf:5:13: error: CPU: is not a known key of NodeName; did you mean CPUs?";
    assert_eq!(errors("KilWait=5\nFrobnicate=1\nNodeName=n1 CPU=4"), expected);
}

#[test]
fn ill_typed_values_are_refused_with_what_is_allowed() {
    let rows = [
        (
            "KillWait=abc",
            "3:10: error: KillWait: `abc` is not a whole number from 0 to 65535 or UNLIMITED",
        ),
        (
            "KillWait=65536",
            "3:10: error: KillWait: `65536` is not a whole number from 0 to 65535 or UNLIMITED",
        ),
        ("DisableRootJobs=maybe", "3:17: error: DisableRootJobs: `maybe` is not YES or NO"),
        (
            "SelectType=select/foo",
            "3:12: error: SelectType: `select/foo` is not one of select/cons_tres, select/cons_res, select/linear, select/cray_aries",
        ),
        (
            "SlurmctldPort=0",
            "3:15: error: SlurmctldPort: `0` is not a port from 1 to 65535 or a range",
        ),
        ("PropagatePrioProcess=3", "3:22: error: PropagatePrioProcess: expected 0, 1 or 2"),
        ("FirstJobId=10\nMaxJobId=9", "3:12: error: FirstJobId: is above MaxJobId 9"),
        (
            "AuthType=auth/foo",
            "3:10: error: AuthType: `auth/foo` is not one of auth/munge, auth/slurm, auth/none",
        ),
        (
            "AuthType=auth/jwt",
            "3:10: error: AuthType: `auth/jwt` is not one of auth/munge, auth/slurm, auth/none",
        ),
        (
            "AuthAltTypes=jwt,auth/none",
            "3:14: error: AuthAltTypes: `auth/none` is not one of auth/jwt, auth/munge, auth/slurm",
        ),
        (
            "CredType=cred/foo",
            "3:10: error: CredType: `cred/foo` is not one of cred/munge, auth/slurm, cred/none",
        ),
        ("HashPlugin=md5", "3:12: error: HashPlugin: `md5` is not one of hash/k12, hash/sha3"),
        ("SlurmctldHost=a(b", "3:15: error: SlurmctldHost: `a(b` is not `name` or `name(address)`"),
        ("SlurmctldHost=h1", "3:15: error: SlurmctldHost: h1 is listed twice"),
        (
            "SuspendTime=soon",
            "3:13: error: SuspendTime: expected a number of seconds, INFINITE or NONE",
        ),
        ("PreemptMode=CANCEL", "3:13: error: PreemptMode: needs a PreemptType"),
    ];
    for (text, expected) in rows {
        assert_eq!(errors(text), format!("slurm.conf:{expected}"), "{text}");
    }
}

#[test]
fn trailing_text_is_rejected() {
    let expected = "slurm.conf:3:12: error: KillOnBadExit: must be on its own line (quote \
                    values with spaces)";
    assert_eq!(errors("KillWait=5 KillOnBadExit=1"), expected);
    assert_eq!(errors("rubbish"), "slurm.conf:3:1: error: `rubbish` is not a `key=value`");
    assert_eq!(errors("KillWait="), "slurm.conf:3:1: error: `KillWait=` is not a `key=value`");
}

#[test]
fn unsupported_values_cause_errors_or_warnings() {
    let text = errors("JobSubmitPlugins=lua,pbs");
    assert!(text.contains("JobSubmitPlugins: `pbs` is not supported"), "{text}");
    let text = errors("JobSubmitPlugins=throttle\nSchedulerParameters=jobs_per_user_per_hour=x");
    assert!(text.contains("`x` is not a whole number"), "{text}");
    assert_eq!(warnings("JobSubmitPlugins=job_submit/lua,partition"), "");
    assert_eq!(warnings("EioTimeout=60\nMailDomain=none\nSwitchType=switch/none"), "");
    assert_eq!(warnings("EioTimeout=50\nVSizeFactor=50"), "");
    let text = warnings("PrivateData=jobs,cloud");
    assert!(text.contains("PrivateData: `cloud`"), "{text}");
    let text = errors("TLSType=tls/s2n");
    assert!(text.ends_with("`tls/s2n` is refused: connections would not be encrypted"));
    assert!(!warnings("JobCompPass=secret").contains("secret"));
    let expected =
        "slurm.conf:3:18: warning: SlurmdParameters: `shutdown_on_reboot` is not enforced";
    assert_eq!(warnings("SlurmdParameters=config_overrides,shutdown_on_reboot"), expected);
    let text = warnings("CryptoType=crypto/munge");
    assert!(text.contains("CryptoType: is the old name of CredType"), "{text}");
}

#[test]
fn what_works_causes_no_warning() {
    let text = "LaunchParameters=use_interactive_step\nJobAcctGatherType=jobacct_gather/cgroup\n\
                SchedulerParameters=bf_continue,bf_max_job_user=5,max_switch_wait=60\n\
                MpiDefault=pmix_v4\nCompleteWait=32\nNodeName=n1 Procs=2 Feature=a\n\
                PartitionName=a Nodes=n1 Priority=50 Shared=EXCLUSIVE AllocNodes=login[1-2]";
    assert_eq!(warnings(text), "");
}

#[test]
fn namespace_plugin_none_is_no_plugin() {
    for line in ["JobContainerType=job_container/none", "NamespaceType=namespace/none"] {
        assert_eq!(good(line).text("NamespaceType"), "", "{line}");
    }
}

#[test]
fn a_misspelled_or_unenforced_restriction_is_an_error() {
    for (line, expected) in [
        ("TaskPlugin=task/cgroups", "did you mean cgroup?"),
        ("ProctrackType=proctrack/cgroups", "is not one of proctrack/cgroup,"),
        ("PrivateData=jbos", "`jbos`"),
        ("ReconfigFlags=x", "`x`"),
        ("AcctGatherEnergyType=acct_gather_energy/ipmi", "enforce it; remove it"),
    ] {
        assert!(errors(line).contains(expected), "{line}: {}", errors(line));
    }
    assert!(!errors("AcctGatherEnergyType=acct_gather_energy/ipmi").contains("did you mean"));
}

#[test]
fn malformed_options_are_reported() {
    let text = errors("SchedulerParameters=requeue_delay=soon");
    assert!(text.ends_with("`requeue_delay` takes a whole number"), "{text}");
    let text = errors("SchedulerParameters=bf_max_job_user=ten");
    assert!(text.ends_with("`bf_max_job_user` takes a whole number"), "{text}");
    assert!(errors("PreemptType=preempt/qso\nPreemptMode=CANCEL").contains("preempt/qos"));
    assert!(errors("PriorityType=priority/multi").contains("priority/multifactor"));
    assert!(errors("PriorityWeightTRES=CPU=1000,Mem").contains("`Mem` is not a `name=weight`"));
    assert!(errors("AuthInfo=ttl=9999").contains("`ttl` must be"));
    assert!(errors("PartitionName=p AllocNodes=a[1-").contains("unbalanced brackets"));
}

#[test]
fn what_slurm_only_logs_is_a_warning() {
    let rows = [
        ("ReturnToService=3", "is out of range; 2 is used"),
        ("DownNodes=n1", "unknown node n1"),
        ("PartitionName=p OverSubscribe=YES:1", "`YES:1` has an invalid count; NO is used"),
    ];
    for (text, expected) in rows {
        assert!(warnings(text).ends_with(expected), "{text}: {}", warnings(text));
    }
}

#[test]
fn rare_spellings_are_accepted() {
    let conf = good(
        "PropagateResourceLimitsExcept=\"RLIMIT_MEMLOCK CORE\"\nSlurmdDebug=10\nSuspendTime=300s\nSrunPortRange=0-0",
    );
    let limits = conf.propagate_limits;
    assert!(limits.contains("NOFILE") && !limits.contains("MEMLOCK") && !limits.contains("CORE"));
    assert_eq!((conf.number("SlurmdDebug"), conf.times.suspend_time_s), (Some(9), Limit::At(300)));
    assert!(errors("SlurmctldPort=0-0").contains("expected a port"));
    assert!(errors("NodeName=\"n1 CPUs=2\"").ends_with("quote each value, not the whole line"));
}

#[test]
fn files_are_bytes() {
    let read = |bytes: &[u8]| parse(&|_| crate::decode(bytes), ROOT).map_err(|all| show(&all));
    let file = b"ClusterName=c # f\xfcr\0\nSlurmctldHost=h\nNodeName=n Reason=\"gr\xfcn\"\n";
    let reason = read(file).unwrap().nodes[0].reason.clone().unwrap();
    assert_eq!(flurm_base::text::to_bytes(&reason), b"gr\xfcn");
    assert!(read(&[b"\xef\xbb\xbf", &file[..]].concat()).unwrap_err().contains("byte order mark"));
    assert!(read(b"# c\rClusterName=c\rSlurmctldHost=h\r").unwrap_err().contains("CR alone"));
    assert!(read(b"\xff\xfeC\0").unwrap_err().contains("UTF-16"));
    let text = "\u{feff}# comment\rConstrainCores=yes\r";
    assert!(crate::CgroupConf::parse(&|_| Ok(text.to_owned()), "c").unwrap().constrain_cores);
}

#[test]
fn controllers_have_names_and_addresses() {
    let conf = good("SlurmctldHost=h2(10.0.0.2)\nSlurmctldPort=7000-7003");
    let hosts: Vec<_> =
        conf.controllers.iter().map(|h| (h.name.as_str(), h.addr.as_str())).collect();
    assert_eq!(hosts, [("h1", "h1"), ("h2", "10.0.0.2")]);
    assert_eq!(conf.slurmctld_ports.iter().count(), 4);
    assert_eq!(conf.controller("h2"), Some(1));
    let old = "ClusterName=c\nControlMachine=a\nControlAddr=1.1.1.1\nBackupController=b\n";
    let conf = parse_files(&[(ROOT, old)]).unwrap();
    let hosts: Vec<_> =
        conf.controllers.iter().map(|h| (h.name.as_str(), h.addr.as_str())).collect();
    assert_eq!(hosts, [("a", "1.1.1.1"), ("b", "b")]);
}

#[test]
fn includes_are_relative_to_the_root_file() {
    let conf = parse_files(&[
        (ROOT, "ClusterName=Big\nInclude nodes-%c.conf\ninclude /else/where"),
        ("/etc/slurm/nodes-big.conf", "NodeName=n[1-2]\n"),
        ("/else/where", "SlurmctldHost=h1\nInclude more.conf"),
        ("/etc/slurm/more.conf", "KillWait=9"),
    ]);
    let conf = conf.unwrap();
    assert_eq!((conf.nodes.len(), conf.times.kill_wait.as_secs()), (2, 9));
    assert_eq!(conf.files.len(), 4);
}

#[test]
fn invalid_includes_are_rejected() {
    assert_eq!(
        errors("Include gone.conf"),
        "slurm.conf:3:9: error: could not read gone.conf: no such file"
    );
    assert!(errors("Include slurm.conf").contains("nested more than 16 deep"));
    assert!(errors("Include *.conf").contains("name each file"));
    let early = parse_files(&[(ROOT, "Include %c.conf\nClusterName=c\nSlurmctldHost=h")]);
    assert!(show(&early.unwrap_err()).contains("%c needs ClusterName"));
}

#[test]
fn a_node_line_describes_several_nodes() {
    let conf = good(
        "NodeName=DEFAULT CPUs=4 RealMemory=4K\n\
         NodeName=n[1-3] NodeHostname=h NodeAddr=10.0.0.[1-3] Port=7001-7003 Feature=a,b\n\
         NodeName=x State=future",
    );
    let n3 = conf.node("n3").unwrap();
    assert_eq!((n3.hostname.as_str(), n3.addr.as_str(), n3.port), ("h", "10.0.0.3", 7003));
    assert_eq!((n3.cpus, n3.sockets, n3.real_memory_mib), (4, 4, 4096));
    assert_eq!(n3.features, ["a", "b"]);
    let x = conf.node("x").unwrap();
    assert_eq!((x.addr.as_str(), x.port, x.state), ("x", 6818, NodeState::Future));
    assert_eq!(conf.paths.slurmd_spool_dir(x), "/var/spool/slurmd");
}

#[test]
fn nodes_are_in_natural_order_of_their_names() {
    let conf = good("NodeName=n10\nNodeName=n9,b\n");
    let names: Vec<&str> = conf.nodes.iter().map(|node| node.name.as_str()).collect();
    assert_eq!(names, ["b", "n9", "n10"]);
}

#[test]
fn invalid_node_lines_are_rejected() {
    let rows = [
        ("NodeName=n[1-2] NodeAddr=a[1-3]", "NodeAddr: has 3 hosts for 2 nodes; expected 1 or 2"),
        ("NodeName=n[1-2] Port=[1-3]", "Port: has 3 ports for 2 nodes; expected 1 or 2"),
        ("NodeName=n1 Port=0", "Port: `0` is not a port from 1 to 65535 or a range of them"),
        ("NodeName=n1\nNodeName=n[1-2]", "NodeName: node n1 is defined twice"),
        ("NodeName=n[1-", "NodeName: unbalanced brackets in host list `n[1-`"),
        ("NodeName=ALL", "NodeName: `ALL` is a reserved word"),
        ("NodeName=n[0-65536]", "NodeName: host list has more than 65536 hosts"),
        (
            "NodeName=n1 State=sleepy",
            "State: `sleepy` is not one of UNKNOWN, DOWN, IDLE, DRAIN, FAIL, FUTURE, CLOUD, EXTERNAL",
        ),
        ("NodeName=DEFAULT NodeAddr=a", "NodeAddr: is not allowed with NodeName=DEFAULT"),
        (
            "NodeName=n1 Sockets=1000 CoresPerSocket=1000",
            "NodeName: the line defines 1000000 CPUs; the maximum is 65535",
        ),
    ];
    for (text, expected) in rows {
        let errors = errors(text);
        assert!(errors.ends_with(expected), "{text}: {errors}");
    }
}

#[test]
fn partitions_take_nodes_by_name_set_and_all() {
    let nodes = "NodeName=n[1-4] Feature=f\nNodeName=m1\nNodeSet=set Feature=f Nodes=m1\n";
    let conf = good(&format!(
        "{nodes}PartitionName=a Nodes=all Default=yes\nPartitionName=b Nodes=set\n\
         PartitionName=c Nodes=n2,n1,n1 Default=YES DefMemPerCPU=5 DefMemPerNode=7"
    ));
    let nodes = |name: &str| conf.partition(name).unwrap().nodes.to_string();
    assert_eq!(
        (nodes("a"), nodes("b"), nodes("c")),
        ("m1,n[1-4]".into(), "m1,n[1-4]".into(), "n[1-2]".into())
    );
    let c = conf.partition("c").unwrap();
    assert!(c.default && !conf.partition("a").unwrap().default);
    assert_eq!(c.default_memory, Some(Memory::PerNode(7)));
    assert_eq!(
        (c.state, c.sharing, c.max_time_min),
        (PartitionState::Up, Sharing::No, Limit::Unlimited)
    );
}

#[test]
fn invalid_partition_lines_are_rejected() {
    let rows = [
        ("PartitionName=p Nodes=n9", "Nodes: unknown node n9"),
        ("PartitionName=p\nPartitionName=p", "PartitionName: partition p is defined twice"),
        (
            "PartitionName=p MaxTime=soon",
            "MaxTime: `soon` is not a time: expected minutes, minutes:seconds, hours:minutes:seconds, days-hours[:minutes[:seconds]] or UNLIMITED",
        ),
        ("PartitionName=p State=open", "State: `open` is not one of UP, DOWN, DRAIN, INACTIVE"),
        (
            "PartitionName=p OverSubscribe=x",
            "OverSubscribe: `x` is not NO, EXCLUSIVE, YES[:n] or FORCE[:n]",
        ),
        ("PartitionName=p Exclusive=x", "Exclusive: `x` is not one of NO, NODE, USER, TOPO"),
        ("NodeName=n1\nNodeSet=n1", "NodeSet: n1 is already a node name"),
    ];
    for (text, expected) in rows {
        let errors = errors(text);
        assert!(errors.ends_with(expected), "{text}: {errors}");
    }
}

#[test]
fn exclusive_use_has_an_old_and_a_new_spelling() {
    let conf = good(
        "PartitionName=a Exclusive=TOPO\nPartitionName=b OverSubscribe=EXCLUSIVE Exclusive=NO\n\
         PartitionName=c Exclusive=user\nPartitionName=d OverSubscribe=FORCE Exclusive=NO",
    );
    let get = |name: &str| {
        let partition = conf.partition(name).unwrap();
        (partition.sharing, partition.exclusive_user, partition.exclusive_topo)
    };
    assert_eq!(get("a"), (Sharing::Exclusive, false, true));
    assert_eq!(get("b"), (Sharing::No, false, false));
    assert_eq!(get("c"), (Sharing::No, true, false));
    assert_eq!(get("d"), (Sharing::Force(4), false, false));
}

#[test]
fn programs_may_be_listed_by_repeating_the_key() {
    let conf = good("Prolog=/a\nProlog=/b\nEpilog=/c");
    assert_eq!(conf.paths.prolog, ["/a", "/b"]);
    assert_eq!(conf.text("Prolog"), "/a,/b");
}

#[test]
fn excepted_rlimits_are_not_propagated() {
    let conf = good("PropagateResourceLimitsExcept=MEMLOCK,STACK");
    let limits = conf.propagate_limits;
    assert!(limits.contains("NOFILE") && !limits.contains("MEMLOCK") && !limits.contains("STACK"));
    assert!(!good("PropagateResourceLimits=NONE").propagate_limits.contains("NOFILE"));
}

#[test]
fn the_check_sum_is_slurms() {
    let files: BTreeMap<&str, &str> = BTreeMap::from([
        ("/a/slurm.conf", "ClusterName=c # x\nInclude b.conf\nKillWait=\\\n5"),
        ("/a/b.conf", "SlurmctldHost=hé\n"),
    ]);
    let load = |path: &str| Ok(files[path].to_owned());
    assert_eq!(parse(&load, "/a/slurm.conf").unwrap().hash, HASH);
}

/// The result of Slurm's own hash function for these files.
const HASH: u32 = 2633810812;

fn flurm(text: &str) -> Result<FlurmConf, String> {
    let conf = good("SlurmctldHost=h2(10.0.0.2)\nSlurmctldPort=7000\nStateSaveLocation=/state");
    let load = |_: &str| Ok(text.to_owned());
    FlurmConf::parse(&load, "/etc/slurm/flurm.conf", &conf).map_err(|errors| show(&errors))
}

#[test]
fn without_flurm_conf_the_peers_follow_from_slurm_conf() {
    let flurm = FlurmConf::without_file(&good("SlurmctldHost=h2(10.0.0.2)\nSlurmctldPort=7000"));
    let flurm = flurm.unwrap();
    let peers: Vec<_> = flurm.peers.iter().map(|p| (p.id, p.addr.as_str(), p.port)).collect();
    assert_eq!(peers, [(1, "h1", 7013), (2, "10.0.0.2", 7013)]);
    assert_eq!(flurm.data_dir("h2"), "/var/spool/flurm-h2");
    assert_eq!(flurm.heartbeat_interval.as_millis(), 100);
    assert_eq!(flurm.energy_counters, "/sys/class/powercap");
}

#[test]
fn flurm_conf_overrides_the_defaults() {
    let text = "RaftPort=9000\nPeer=h2 Addr=10.1.0.2 Port=9001 Id=7\nDataDir=/d/%h\n\
                HeartbeatInterval=50ms\nListenAddr=10.0.0.1,10.1.0.1";
    let flurm = flurm(text).unwrap();
    let peers: Vec<_> = flurm.peers.iter().map(|p| (p.id, p.addr.as_str(), p.port)).collect();
    assert_eq!(peers, [(1, "h1", 9000), (7, "10.1.0.2", 9001)]);
    assert_eq!((flurm.data_dir("x").as_str(), flurm.listen_addrs.len()), ("/d/x", 2));
    assert_eq!(flurm.heartbeat_interval.as_millis(), 50);
}

#[test]
fn invalid_flurm_conf_is_rejected() {
    let rows = [
        (
            "Peer=h3",
            "Peer: h3 is not a SlurmctldHost; expected one of h1, h2, or Addr= for an additional voter",
        ),
        ("Peer=h2 Id=1", "Peer: two controllers have the same Id"),
        ("Raftport=x", "RaftPort: `x` is not a whole number from 0 to 65535 or UNLIMITED"),
        ("RaftPorts=1", "RaftPorts: is not a known key; did you mean RaftPort?"),
        ("HoldTime=8", "HoldTime: `8` is not a time such as 500us, 100ms or 8s"),
        ("HeartbeatInterval=1s", "ElectionTimeoutMin: must be at least twice HeartbeatInterval"),
        ("ElectionTimeoutMax=150ms", "ElectionTimeoutMax: must be above ElectionTimeoutMin"),
        ("SnapshotEvery=0", "SnapshotEvery: must be above 0"),
        (
            "Dashboard=yes",
            "Dashboard: needs AuthAltTypes=auth/jwt in slurm.conf, because viewers sign in with a token from `scontrol token`",
        ),
    ];
    for (text, expected) in rows {
        let errors = flurm(text).expect_err(text);
        assert!(errors.lines().any(|line| line.ends_with(expected)), "{text}: {errors}");
    }
}

/// Generates files from meaningful tokens, to get past the lexer.
fn any_file() -> impl Strategy<Value = String> {
    let words = [
        "NodeName",
        "PartitionName",
        "SlurmctldHost",
        "ClusterName",
        "KillWait",
        "Include",
        "DEFAULT",
        "ALL",
        "n[1-3]",
        "n[",
        "=",
        " ",
        "\n",
        "\\",
        "\\\n",
        "\"",
        "#",
        "CPUs",
        "Sockets",
        "Nodes",
        "Port",
        "1",
        "0",
        "4294967295",
        "UNLIMITED",
        "é",
        "%c",
        "State",
        "DownNodes",
        "NodeSet",
        "Feature",
        "-",
        ",",
        "SlurmctldPort",
    ];
    proptest::collection::vec(proptest::sample::select(words.to_vec()), 0..60)
        .prop_map(|parts| parts.concat())
}

proptest! {
    #[test]
    fn any_text_is_read_or_refused(text in any_file(), noise in "\\PC{0,60}") {
        for text in [text.as_str(), noise.as_str(), &with(&text)] {
            let load = |_: &str| Ok(text.to_owned());
            if let Err(messages) = parse(&load, "slurm.conf") {
                prop_assert!(messages.iter().any(|m| m.severity == Severity::Error));
            }
        }
    }

    /// Displayed values parse back to the same settings.
    #[test]
    fn shown_settings_read_back_the_same(
        kill_wait in 0u16..65_535, memory in 1u64..1_000_000, root: bool, flags in 0usize..8,
    ) {
        let names = ["Alloc", "X11", "Contain"].iter().enumerate();
        let prolog: Vec<&str> =
            names.filter(|(bit, _)| flags >> bit & 1 == 1).map(|(_, name)| *name).collect();
        let first = good(&format!(
            "KillWait={kill_wait}\nDefMemPerCPU={memory}\nDisableRootJobs={}\nPrologFlags=\"{}\"",
            u8::from(root), prolog.join(",")
        ));
        let shown: String = first
            .settings
            .iter()
            .filter(|(key, setting)| setting.set && *key != "ClusterName")
            .map(|(key, setting)| format!("{key}=\"{}\"\n", setting.text))
            .collect();
        let second = good(&shown);
        prop_assert_eq!(&first.settings, &second.settings);
    }
}

#[test]
fn accounting_is_embedded_only_where_clients_are_sent_to_it() {
    let embedded = |slurm: &str, own: &'static str| {
        let load = |_: &str| Ok(format!("AccountingStorage=embedded\n{own}"));
        let parsed = FlurmConf::parse(&load, "flurm.conf", &good(slurm));
        parsed
            .map(|flurm| (flurm.embedded_accounting, flurm.warnings.len()))
            .map_err(|all| show(&all))
    };
    let named = "AccountingStorageType=accounting_storage/slurmdbd";
    assert_eq!(embedded(named, ""), Ok((true, 0)));
    assert_eq!(embedded(named, "AccountingPort=6819"), Ok((true, 0)));
    assert_eq!(embedded(named, "AccountingPort=7000"), Ok((false, 1)));
    assert!(embedded("", "").unwrap_err().contains("needs AccountingStorageType"));
}
