//! A controller whose embedded store is full, failing or damaged steps aside and repairs it.

use std::fs::{self, File};
use std::io;
use std::net::TcpStream;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use flurm_tests::client::Ran;
use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, Client, Cluster, ClusterSpec, eventually, full_matrix, http, skip};

use crate::{ALICE, alice, ended};

const NAMES: [&str; 3] = ["c1", "c2", "c3"];
const PAGE_BYTES: usize = 8_192;
/// The number of jobs that [`record_history`] records.
const JOBS: usize = 12;

fn shape() -> ClusterSpec {
    ClusterSpec::replicated().nodes(1).accounting(Accounting::Embedded)
}

fn store(cluster: &Cluster, name: &str) -> PathBuf {
    cluster.folder.join(format!("state/flurm-{name}/accounting.db"))
}

fn flurm(client: &Client, arguments: &[&str]) -> Ran {
    client.run(binary("flurm").to_str().unwrap(), arguments)
}

/// A client that knows only the store of controller `name`.
fn via(cluster: &Cluster, name: &str) -> Client {
    let conf = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let is_host = |line: &&str| line.starts_with("AccountingStorage") && line.contains("Host=");
    let host = format!("AccountingStorageHost={}\n", http::controller(cluster, name).ip());
    let lines: Vec<&str> = conf.lines().filter(|line| !is_host(line)).chain([&*host]).collect();
    let path = cluster.folder.join(format!("via-{name}.conf"));
    fs::write(&path, lines.join("\n")).unwrap();
    cluster.client().with("SLURM_CONF", path.to_str().unwrap())
}

#[track_caller]
fn wait_history(cluster: &Cluster, name: &str, jobs: usize) {
    let ids: Vec<String> = (1..=jobs).map(|id| id.to_string()).collect();
    eventually("the store lists every job", || {
        let ran =
            via(cluster, name).user(ALICE).run("sacct", &["-nX", "-j", &ids.join(","), "-oJobID"]);
        (ran.out.lines().count() == jobs).then_some(()).ok_or(ran)
    });
}

#[track_caller]
fn wait_status(client: &Client, text: &str) -> Ran {
    eventually(text, || {
        let ran = flurm(client, &["status"]);
        if ran.out.contains(text) { Ok(ran) } else { Err(ran) }
    })
}

#[track_caller]
fn wait_readiness(cluster: &Cluster, name: &str, status: u16) {
    eventually("/readyz has the status", || {
        let response = http::get_at(http::controller(cluster, name), "/readyz", &[]);
        let found = response.ok().map(|response| response.head.status);
        (found == Some(status)).then_some(()).ok_or(found)
    });
}

#[track_caller]
fn wait_aside(cluster: &Cluster, name: &str) {
    wait_readiness(cluster, name, 500);
    let port = (http::controller(cluster, name).ip(), cluster.accounting_port());
    eventually("the port is closed", || TcpStream::connect(port).err().ok_or("open"));
    eventually("another controller leads", || cluster.leader().filter(|it| it != name).ok_or("no"));
}

/// Records jobs that fill several pages of each store.
fn record_history(cluster: &Cluster) {
    let user = alice(cluster);
    for number in 0..JOBS {
        user.sbatch(&["-H", "-J", &format!("job{number}-{}", "x".repeat(1_000))], "true");
    }
    user.run("scancel", &["-u", ALICE]).ok();
    cluster.controller_names().iter().for_each(|name| wait_history(cluster, name, JOBS));
    eventually("the outbox is trimmed", || {
        let report = user.run("sdiag", &[]).out;
        report.contains("DBD Agent queue size: 0").then_some(()).ok_or(report)
    });
}

/// Runs a statement on a store, and stays connected until its input ends.
fn sqlite(cluster: &Cluster, name: &str, sql: &str) -> Command {
    let program = "import sqlite3, sys\n\
                   db = sqlite3.connect(sys.argv[1], timeout=60)\n\
                   db.execute(sys.argv[2]).fetchall(); sys.stdin.read()";
    let mut command = Command::new("/usr/bin/python3");
    command.args(["-c", program]).arg(store(cluster, name)).arg(sql);
    command
}

/// Zeroes the pages that contain `text`.
fn damage(cluster: &Cluster, name: &str, text: &str) {
    let checkpoint = sqlite(cluster, name, "PRAGMA wal_checkpoint(TRUNCATE)").output().unwrap();
    assert!(checkpoint.status.success(), "{checkpoint:?}");
    let bytes = fs::read(store(cluster, name)).unwrap();
    let file = File::options().write(true).open(store(cluster, name)).unwrap();
    for (number, page) in bytes.chunks(PAGE_BYTES).enumerate() {
        if String::from_utf8_lossy(page).contains(text) {
            file.write_all_at(&[0; PAGE_BYTES], (number * PAGE_BYTES) as u64).unwrap();
        }
    }
}

#[track_caller]
fn wait_replaced(cluster: &Cluster, name: &str) {
    let kept = store(cluster, name).with_extension("db.damaged");
    eventually("the store is set aside", || fs::remove_file(&kept));
    wait_history(cluster, name, JOBS);
}

/// A tmpfs, until it is dropped.
struct SmallDisk(PathBuf);

impl SmallDisk {
    fn mount(path: PathBuf) -> Self {
        fs::create_dir_all(&path).unwrap();
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=32m,mode=700", "none"]).arg(&path);
        assert!(mount.status().unwrap().success());
        Self(path)
    }

    fn available(&self) -> usize {
        let df = Command::new("df").args(["-B1", "--output=avail"]).arg(&self.0).output().unwrap();
        String::from_utf8(df.stdout).unwrap().split_whitespace().last().unwrap().parse().unwrap()
    }

    /// Takes all space but `left` bytes.
    fn fill(&self, left: usize) {
        fs::create_dir(self.0.join("other")).unwrap();
        let written = fs::write(self.0.join("other/filler"), vec![0; self.available() - left]);
        assert!(written.err().is_none_or(|error| error.kind() == io::ErrorKind::StorageFull));
    }

    fn free(&self) {
        fs::remove_dir_all(self.0.join("other")).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

/// Starts a cluster whose controllers each have a small disk for the Raft log and the store.
fn on_small_disks(shape: &ClusterSpec) -> (Cluster, Vec<SmallDisk>) {
    let mut disks = Vec::new();
    let cluster = Cluster::prepared(shape, |dir| {
        disks.extend(NAMES.map(|name| SmallDisk::mount(dir.join(format!("state/flurm-{name}")))));
    });
    (cluster, disks)
}

#[test]
fn a_leader_with_a_full_store_steps_aside_unless_all_are_full() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let (cluster, disks) = on_small_disks(&shape().line("AccountingStorageEnforce=associations"));
    let (user, leader) = (alice(&cluster), cluster.wait_leader());
    let at = NAMES.iter().position(|name| *name == leader).unwrap();
    let admin = via(&cluster, NAMES[(at + 1) % 3]);
    admin.run("sacctmgr", &["-i", "add", "account", "lab"]).ok();
    disks[at].fill(8 << 20);
    admin.run("sacctmgr", &["-i", "add", "user", ALICE, "account=lab"]).ok();
    ended(&user, user.sbatch(&[], "true"));
    wait_aside(&cluster, &leader);
    wait_status(&user, &format!("the accounting store of {leader} is failing: it recovers"));
    wait_status(&admin, "reserved for the Raft log");

    [1, 2].into_iter().for_each(|offset| disks[(at + offset) % 3].fill(8 << 20));
    ended(&user, user.sbatch(&[], "true"));
    for name in NAMES {
        wait_status(&user, &format!("{name} is failing: no peer has a healthy store"));
    }
    let log = |name| fs::read_to_string(cluster.log(name)).unwrap();
    let transfers = || NAMES.map(|name| log(name).matches("transferring leadership").count());
    let before = transfers();
    NAMES.into_iter().for_each(|name| wait_readiness(&cluster, name, 204));
    ended(&user, user.sbatch(&[], "sleep 2"));
    flurm(&admin, &["backup", "full.bak"]).ok();
    assert_eq!(transfers(), before);

    disks.iter().for_each(SmallDisk::free);
    NAMES.into_iter().for_each(|name| wait_history(&cluster, name, 3));
    cluster.assert_no_panic();
}

#[test]
fn a_damaged_store_is_replaced_and_spoils_no_copy_or_backup() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&shape());
    record_history(&cluster);
    damage(&cluster, "c1", "job1-");
    flurm(&cluster.client(), &["backup", "damaged.bak"]).ok();
    wait_replaced(&cluster, "c1");

    damage(&cluster, "c3", "job1-");
    cluster.kill("c2");
    cluster.wipe("c2");
    cluster.start_daemon("c2");
    wait_history(&cluster, "c2", JOBS);
    wait_replaced(&cluster, "c3");
    wait_status(&alice(&cluster), "The cluster is healthy");
    cluster.assert_no_panic();
}

#[test]
fn the_only_store_is_reported_as_damaged_and_kept_in_service() {
    if against_slurm() {
        return skip("needs embedded accounting");
    }
    let cluster = Cluster::start(&shape().controllers(1));
    record_history(&cluster);
    cluster.kill("c1");
    damage(&cluster, "c1", "job1-");
    cluster.start_daemon("c1");
    let user = alice(&cluster);
    assert_eq!(wait_status(&user, "store of c1 is damaged: no peer").status, 1);
    wait_readiness(&cluster, "c1", 204);
    ended(&user, user.sbatch(&[], "true"));
    let stored = fs::read(store(&cluster, "c1")).unwrap();
    assert!(String::from_utf8_lossy(&stored).contains("job11-"));
}

#[test]
fn a_store_recovers_from_other_faults() {
    if against_slurm() || !full_matrix() {
        return skip("needs replicated controllers, and waits out several timeouts");
    }
    let (cluster, disks) = on_small_disks(&shape());
    record_history(&cluster);
    let (user, disk) = (alice(&cluster), &disks[0]);

    cluster.kill("c1");
    damage(&cluster, "c1", "SQLite format 3");
    cluster.start_daemon("c1");
    wait_replaced(&cluster, "c1");

    assert!(sqlite(&cluster, "c2", "DROP TABLE outbox_cursors").output().unwrap().status.success());
    fs::remove_file(store(&cluster, "c3")).unwrap();
    wait_replaced(&cluster, "c2");
    eventually("the removed store is back", || fs::metadata(store(&cluster, "c3")));
    wait_history(&cluster, "c3", JOBS);

    let leader = cluster.wait_leader();
    let mut lock = sqlite(&cluster, &leader, "BEGIN IMMEDIATE");
    let holder = lock.stdin(Stdio::piped()).spawn().unwrap();
    wait_status(&user, &format!("the accounting store of {leader} does not respond"));
    wait_aside(&cluster, &leader);
    assert!(holder.wait_with_output().unwrap().status.success());
    wait_history(&cluster, &leader, JOBS);

    cluster.kill("c1");
    damage(&cluster, "c1", "job1-");
    disk.fill(8 << 20);
    cluster.start_daemon("c1");
    eventually("the damaged store makes way", || {
        let log = fs::read_to_string(cluster.log("c1")).unwrap();
        log.contains("removing the accounting store").then_some(()).ok_or("not yet")
    });
    disk.free();
    wait_history(&cluster, "c1", JOBS);
    cluster.assert_no_panic();
}

#[test]
fn a_growing_store_leaves_the_raft_log_its_space() {
    if against_slurm() {
        return skip("needs embedded accounting");
    }
    let (cluster, disks) =
        on_small_disks(&shape().controllers(1).line("AccountingStoreFlags=job_script"));
    let (user, padding) = (alice(&cluster), "x".repeat(400_000));
    disks[0].fill(20 << 20);
    let mut jobs = 0;
    eventually("the store is full", || {
        jobs += 1;
        ended(&user, user.sbatch(&[], &format!("# {jobs} {padding}")));
        cluster.tail("c1").contains("reserved for the Raft log").then_some(()).ok_or(jobs)
    });
    ended(&user, user.sbatch(&[], "true"));
    assert!(disks[0].available() > 2 << 20);
    disks[0].free();
    wait_history(&cluster, "c1", jobs + 1);
}
