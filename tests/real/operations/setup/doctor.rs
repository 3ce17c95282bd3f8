//! `flurm doctor`. `ci/namespaces` covers partitions, host names and keys that differ.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;

use flurm_tests::Ran;

use super::Installation;

/// Asserts that a finding of this status and check contains `text`, and is followed by a remedy.
#[track_caller]
fn assert_finds(ran: &Ran, status: &str, check: &str, text: &str) {
    let start = format!("{status:9}{check:15}");
    let mut lines = ran.out.lines().skip_while(|it| !(it.starts_with(&start) && it.contains(text)));
    assert!(lines.next().is_some(), "no {status} of {check} with {text:?} in\n{}", ran.out);
    let has_remedy = lines.next().is_some_and(|line| line.trim().starts_with("Remedy: "));
    assert_eq!(has_remedy, ["warning", "failure"].contains(&status), "{}", ran.out);
}

/// Relays requests to `daemon`, and adds 100 s to the times that it reports. Returns the port.
fn with_fast_clock(daemon: String) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let relay = move |mut client: TcpStream| -> io::Result<()> {
        let (request, mut server) = (read_frame(&mut client)?, TcpStream::connect(&daemon)?);
        server.write_all(&request)?;
        let mut reply = read_frame(&mut server)?;
        // A time is the whole body: `{"Ok":` and 16 digits of microseconds.
        let digits = reply.len() - 17..reply.len() - 1;
        if reply[..digits.start].ends_with(b"{\"Ok\":") {
            let time: u64 = str::from_utf8(&reply[digits.clone()]).unwrap().parse().unwrap();
            reply[digits].copy_from_slice((time + 100_000_000).to_string().as_bytes());
        }
        client.write_all(&reply)
    };
    // A probe of the port closes the connection without a request.
    std::thread::spawn(move || listener.incoming().flatten().for_each(|it| drop(relay(it))));
    port
}

fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = length.to_vec();
    stream.take(u32::from_be_bytes(length).into()).read_to_end(&mut frame)?;
    Ok(frame)
}

#[test]
fn a_running_cluster_passes_and_a_stopped_one_shows_its_faults() {
    let site = Installation::new();
    let (alice, dir) = (site.alice("home/dev"), site.0.join("home/dev"));
    site.flurm(&alice, &["dev", "up", "--dir=dev"]).ok();
    let ran = site.flurm(&alice, &["doctor"]);
    assert_eq!(ran.status, 0, "{}", ran.out);
    assert_finds(&ran, "ok", "keys", "accepted by c1,n[1-2]");
    assert_finds(&ran, "ok", "clocks", "3 daemon(s)");
    assert_finds(&ran, "ok", "cluster", "the leader is c1");
    assert!(site.flurm(&alice, &["doctor", "--json"]).ok().contains("\"failures\": 0"));

    let ports = fs::read_to_string(dir.join("ports.conf")).unwrap();
    let port_of = |key: &str| ports.lines().find_map(|line| line.strip_prefix(key)).unwrap();
    let conf = fs::read_to_string(dir.join("slurm.conf")).unwrap();
    let fast = with_fast_clock(format!("127.0.1.1:{}", port_of("SlurmdPort=")));
    let node = format!("NodeName=fast NodeAddr=127.0.0.1 Port={fast}\n");
    fs::write(dir.join("slurm.conf"), conf.clone() + &node).unwrap();
    assert_finds(&site.flurm(&alice, &["doctor"]), "failure", "clocks", "differs on fast: ");

    fs::write(dir.join("slurm.conf"), conf.replace("ClusterName=", "ClusterName=other")).unwrap();
    let ran = site.flurm(&alice, &["doctor"]);
    assert_finds(&ran, "failure", "configuration", "the controllers serve the cluster dev");
    assert_finds(&ran, "warning", "configuration", "in force in ClusterName");

    site.flurm(&alice, &["dev", "down", "--dir=dev"]).ok();
    let port = port_of("AccountingStoragePort=");
    let _taken = TcpListener::bind(format!("127.0.0.1:{port}")).unwrap();
    fs::set_permissions(dir.join("munge.key"), fs::Permissions::from_mode(0o644)).unwrap();
    fs::remove_dir_all(dir.join("log")).unwrap();
    std::os::unix::fs::chown(dir.join("state/flurm-c1"), Some(0), None).unwrap();
    let more = format!("SrunPortRange={port}-40000\n");
    fs::write(dir.join("slurm.conf"), conf + &more).unwrap();

    let limits = ["--nofile=200", "--memlock=65536", &site.path("bin/flurm"), "doctor"];
    let ran = alice.run("prlimit", &limits);
    assert_eq!(ran.status, 1);
    assert_finds(&ran, "failure", "keys", "open to other users (mode 0644)");
    assert_finds(&ran, "failure", "keys", "could not talk to munged");
    assert_finds(&ran, "ok", "ports", "on c1 is free");
    assert_finds(&ran, "failure", "ports", &format!("{port} on 127.0.0.1 is taken"));
    assert_finds(&ran, "failure", "ports", "SrunPortRange");
    assert_finds(&ran, "failure", "limits", "may open 200 files");
    assert_finds(&ran, "warning", "limits", "may lock 64 KiB");
    assert_finds(&ran, "failure", "directories", "log does not exist");
    assert_finds(&ran, "failure", "directories", "cannot write to");
}

#[test]
fn a_new_host_is_told_what_it_lacks() {
    let site = Installation::new();
    let root = site.root("etc");
    assert_finds(&site.flurm(&root, &["doctor"]), "failure", "configuration", "slurm.conf");
    let init =
        ["init", "--controllers=c1", "--nodes=n[1-3]", "--auth=slurm", "--slurm-user=absent"];
    site.flurm(&root, &init).ok();
    fs::write(site.0.join("etc/slurm.key"), "short").unwrap();
    fs::write(site.0.join("hosts"), "127.0.1.1 n1\n127.0.0.1 n2\n192.0.2.1 c1\n").unwrap();
    fs::write(site.0.join("nsswitch.conf"), "passwd: files\nhosts: files\n").unwrap();
    fs::write(site.0.join("libpmix.so.2"), "").unwrap();
    let mpi_conf = format!("PMIxEnv=LD_LIBRARY_PATH={}", site.path(""));
    fs::write(site.0.join("etc/mpi.conf"), mpi_conf).unwrap();
    // Host n1, without a network or cgroups, and with a broken libpmix.
    let doctor = |prefix: &str| {
        let script = format!(
            "cd \"$0\" && hostname n1 && mount --bind hosts /etc/hosts && \
             mount --bind nsswitch.conf /etc/nsswitch.conf && umount -l /sys/fs/cgroup && \
             {prefix} bin/flurm doctor"
        );
        root.run("unshare", &["--net", "--uts", "--mount", "sh", "-c", &script, &site.path("")])
    };
    let ran = doctor("");
    assert_eq!(ran.status, 1, "{}", ran.err);
    assert_finds(&ran, "ok", "configuration", "host n1 is node n1");
    assert_finds(&ran, "failure", "configuration", "SlurmUser=absent");
    assert_finds(&ran, "failure", "keys", "has 5 bytes");
    assert_finds(&ran, "failure", "ports", "on c1 is unreachable");
    assert_finds(&ran, "warning", "names", "n1 resolves to the loopback address");
    assert_finds(&ran, "failure", "names", "n2 resolves to the loopback address");
    assert_finds(&ran, "failure", "names", "could not resolve n3");
    assert_finds(&ran, "failure", "cgroups", "ConstrainCores");
    assert_finds(&ran, "warning", "pmix", "libpmix.so.2");

    // As in a container, where root may not load eBPF programs.
    let ran =
        doctor("mount -t cgroup2 none /sys/fs/cgroup && setpriv --bounding-set=-bpf,-sys_admin");
    assert_finds(&ran, "failure", "cgroups", "ConstrainDevices: the eBPF device filter");
}
