//! Sites whose nodes and files come and go: dynamic nodes, configless mode and IPv6.

use std::fs;
use std::net::{Ipv6Addr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, Release, eventually, munge, skip};

use crate::alice;

fn append(cluster: &Cluster, line: &str) {
    let text = fs::read_to_string(cluster.slurm_conf()).unwrap();
    fs::write(cluster.slurm_conf(), format!("{line}\n{text}")).unwrap();
}

fn setting(cluster: &Cluster, key: &str) -> u16 {
    let text = fs::read_to_string(cluster.slurm_conf()).unwrap();
    text.split_whitespace().find_map(|word| word.strip_prefix(key)?.parse().ok()).unwrap()
}

fn reaches_dynamic_nodes(shape: ClusterSpec, releases: &[Release]) {
    if against_slurm() {
        return skip("slurmd takes no port for a dynamic node");
    }
    let cluster = Cluster::start(&shape.nodes(1).line("MaxNodeCount=5").line("TreeWidth=1"));
    let ports = ["d1", "d2", "d3"].map(|name| cluster.join(name, "CPUs=1 RealMemory=500"));
    let client = alice(&cluster);
    eventually("all nodes are idle", || {
        let states = client.run("sinfo", &["-hN", "-o%T"]).ok();
        if states == "idle\n".repeat(4) { Ok(()) } else { Err(states) }
    });
    // Clients before 23.11 learn addresses but no ports.
    append(&cluster, &format!("SlurmdPort={}", ports[0].first));
    for release in releases {
        let options = ["-N3", "-w", "d[1-3]", "printenv", "SLURMD_NODENAME"];
        let printed = client.clone().release(*release).run("srun", &options).ok();
        let mut names: Vec<&str> = printed.lines().collect();
        names.sort_unstable();
        assert_eq!(names, ["d1", "d2", "d3"], "{}", release.number());
    }
}

#[test]
fn srun_reaches_dynamic_nodes_through_the_tree() {
    reaches_dynamic_nodes(ClusterSpec::small(), &Release::ALL);
}

#[test]
fn dynamic_nodes_find_the_key_beside_slurm_conf() {
    reaches_dynamic_nodes(ClusterSpec::small().auth_slurm(), &[Release::V24_11, Release::V26_05]);
}

#[test]
fn configless_nodes_get_changed_files_and_scripts() {
    if against_slurm() {
        return skip("22.05 sends no scripts");
    }
    let shape = ClusterSpec::small().nodes(1).line("SlurmctldParameters=enable_configless");
    let cluster = Cluster::start(&shape);
    let server = format!("127.0.0.1:{}-65535", setting(&cluster, "SlurmctldPort="));
    let authinfo = format!("socket={}", munge::socket(&cluster.folder.join("munge")).display());
    // flurmd does not start without the files that cgroup.conf includes.
    for (name, text) in
        [("cgroup.conf", "Include a.conf"), ("a.conf", "Include b.conf"), ("b.conf", "")]
    {
        fs::write(cluster.folder.join(name), text).unwrap();
    }
    cluster.stop("n1");
    cluster.start_with("n1", &["--conf-server", &server, "--authinfo", &authinfo]);
    let client = alice(&cluster);
    assert!(client.run("srun", &["printenv", "SLURM_CONF"]).ok().contains("/conf-cache/"));
    client.run("srun", &["test", "-r", "/run/slurm/conf/b.conf"]).ok();

    let script = cluster.slurm_conf().with_file_name("task.sh");
    fs::write(&script, "#!/bin/sh\necho export FETCHED=yes\n").unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o644)).unwrap();
    append(&cluster, "TaskProlog=task.sh");
    cluster.client().run("scontrol", &["reconfigure"]).ok();
    eventually("the node runs the new script", || {
        let ran = client.run("srun", &["printenv", "FETCHED"]);
        if ran.out == "yes\n" { Ok(()) } else { Err(ran) }
    });

    // A file that the controller cannot read must not vanish from the node.
    let side_file = cluster.slurm_conf().with_file_name("mpi.conf");
    let copy = client.run("srun", &["printenv", "SLURM_CONF"]).ok();
    let copy = std::path::Path::new(copy.trim()).with_file_name("mpi.conf");
    fs::write(&side_file, "# kept\n").unwrap();
    cluster.client().run("scontrol", &["reconfigure"]).ok();
    eventually("the node has the file", || fs::read(&copy));
    fs::remove_file(&side_file).unwrap();
    std::os::unix::fs::symlink(&side_file, &side_file).unwrap();
    cluster.client().run("scontrol", &["reconfigure"]).ok();
    eventually("the controller names the file", || {
        let log = fs::read_to_string(cluster.log("c1")).unwrap();
        if log.contains("cannot send the configuration to a node") { Ok(()) } else { Err(log) }
    });
    assert_eq!(fs::read_to_string(&copy).unwrap(), "# kept\n");
}

#[test]
fn daemons_accept_both_families_with_enable_ipv6() {
    if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_err() {
        return skip("this machine has no IPv6 loopback address");
    }
    // The harness reserves its ports by listening on them, which excludes the wildcard address.
    let is_free = |port: u16| TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)).is_ok();
    let port = (22_300..23_000).find(|port| (*port..port + 14).all(is_free)).unwrap();
    let shape = ClusterSpec::small().nodes(1).line("CommunicationParameters=EnableIPv6");
    let cluster = Cluster::prepared(&shape.line(format!("SlurmctldPort={port}")), |dir| {
        let text = fs::read_to_string(dir.join("slurm.conf")).unwrap();
        let held = text.split(' ').find(|word| word.starts_with("Port=")).unwrap();
        let text = text.replace(held, &format!("Port={}", port + 1));
        fs::write(dir.join("slurm.conf"), text).unwrap();
    });
    for port in [port, port + 1] {
        TcpStream::connect((Ipv6Addr::LOCALHOST, port)).unwrap();
    }
    let printed = alice(&cluster).run("srun", &["printenv", "SLURM_LAUNCH_NODE_IPADDR"]).ok();
    assert_eq!(printed, "127.0.0.1\n");
}
