//! A frozen first controller, and its guard process.

use std::fs;
use std::net::TcpStream;

use flurm_tests::conf::against_slurm;
use flurm_tests::process::Daemon;
use flurm_tests::{Accounting, Cluster, ClusterSpec, Release, eventually, http, skip};

use super::{flurm, healthy};
use crate::{alice, reaches};

/// Waits until a controller has exactly one guard.
fn guard_of(controller: &Daemon) -> Daemon {
    eventually("the controller has a guard", || {
        let threads = fs::read_dir(format!("/proc/{}/task", controller.pid)).unwrap().flatten();
        let children: String =
            threads.flat_map(|thread| fs::read_to_string(thread.path().join("children"))).collect();
        let is_guard = |pid: &u32| {
            fs::read_to_string(format!("/proc/{pid}/comm"))
                .is_ok_and(|name| name == "flurm-guard\n")
        };
        match children.split_whitespace().flat_map(str::parse).filter(is_guard).collect::<Vec<_>>()
            [..]
        {
            [pid] => Daemon::found(pid).ok_or(children),
            _ => Err(children),
        }
    })
}

/// Stops a process and waits for all its threads, which can accept a connection after `kill` returns.
fn freeze(process: &Daemon) {
    assert!(process.signal("STOP"));
    eventually("all threads are stopped", || {
        let threads = fs::read_dir(format!("/proc/{}/task", process.pid)).unwrap().flatten();
        let mut states = threads.flat_map(|thread| fs::read_to_string(thread.path().join("stat")));
        states.find(|stat| !stat.contains(") T ")).map_or(Ok(()), Err)
    });
}

#[test]
fn clients_get_past_a_frozen_first_controller() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let shape = ClusterSpec::replicated().nodes(1).accounting(Accounting::Embedded);
    // The accounting clients know only the frozen controller.
    let shape = shape.line("MessageTimeout=60").line("AccountingStorageBackupHost=127.0.0.1");
    let cluster = Cluster::start(&shape);
    let (first, port) = (cluster.daemon("c1").unwrap(), http::controller(&cluster, "c1"));
    let status = || http::get_at(port, "/readyz", &[]).unwrap().head.status;
    healthy(&cluster);
    let replaced = guard_of(&first);
    flurm(&cluster.client(), &["upgrade", "apply"]).ok();
    replaced.wait_gone();
    let guard = guard_of(&first);
    healthy(&cluster);

    freeze(&first);
    for release in Release::ALL {
        let client = alice(&cluster).release(release);
        let id = client.sbatch(&["-o", "/dev/null"], "true");
        reaches(&client, id, "COMPLETED");
        assert_eq!(client.run("srun", &["echo", "ran"]).ok(), "ran\n");
        let listed = client.run("sacct", &["-nPX", "-o", "state", "-j", &id.to_string()]);
        assert_eq!((listed.out.as_str(), listed.err.as_str()), ("COMPLETED\n", ""));
    }
    cluster.client().run("sacctmgr", &["-i", "add", "account", "physics"]).ok();
    assert_eq!(status(), 503);

    assert!(first.signal("CONT"));
    eventually("c1 serves again", || Some(status()).filter(|status| *status < 300).ok_or(()));
    let jobs = alice(&cluster).run("squeue", &["-h", "-t", "all"]).ok();
    assert_eq!(jobs.lines().count(), 2 * Release::ALL.len(), "{jobs}");

    // Even a guard that holds the sockets and cannot run ends with its controller.
    freeze(&first);
    assert_eq!(status(), 503);
    freeze(&guard);
    first.kill();
    guard.wait_gone();
    eventually("the port is closed", || TcpStream::connect(port).err().ok_or(()));
    cluster.assert_no_panic();
}

#[test]
fn the_guard_issues_tokens_for_a_frozen_controller() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster =
        Cluster::start(&ClusterSpec::replicated().nodes(1).auth_slurm().line("MessageTimeout=60"));
    // The daemons share one SACK socket, and c1 is to serve it.
    ["n1", "c2", "c3"].into_iter().for_each(|name| cluster.kill(name));
    eventually("c1 serves tokens", || {
        fs::read_to_string(cluster.log("c1")).unwrap().find("serving tokens").ok_or(())
    });
    ["c2", "c3"].into_iter().for_each(|name| cluster.start_daemon(name));
    let first = cluster.daemon("c1").unwrap();
    guard_of(&first);
    freeze(&first);
    let submitted = alice(&cluster).release(Release::V26_05).try_sbatch(&["-H"], "true");
    first.kill();
    submitted.ok();
}

/// The number of connections that wait in the backlog of the first controller's port.
fn backlog(cluster: &Cluster) -> u32 {
    let local =
        format!("0100007F:{:04X} 00000000:0000 0A ", http::controller(cluster, "c1").port());
    let sockets = fs::read_to_string("/proc/net/tcp").unwrap();
    let (_, queues) = sockets.split_once(&local).unwrap();
    u32::from_str_radix(&queues[9..17], 16).unwrap()
}

#[test]
fn nodes_avoid_a_frozen_controller_without_its_guard() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated().nodes(1).cpus(1));
    let (client, first) = (alice(&cluster), cluster.daemon("c1").unwrap());
    guard_of(&first).kill();
    let guard = guard_of(&first);
    let script = "touch started$SLURM_JOB_ID; until [ -e go$SLURM_JOB_ID ]; do sleep 0.1; done";
    let jobs = [(); 4].map(|()| client.sbatch(&["-o", "/dev/null"], script));
    let starts = |job: u32| {
        eventually("the next job starts", || {
            fs::metadata(cluster.work().join(format!("started{job}")))
        });
    };
    starts(jobs[0]);
    freeze(&guard);
    freeze(&first);
    let backlogs = [0, 1, 2].map(|at| {
        fs::write(cluster.work().join(format!("go{}", jobs[at])), "").unwrap();
        starts(jobs[at + 1]);
        backlog(&cluster)
    });
    first.kill();
    assert_eq!(backlogs, [backlogs[0]; 3], "later reports went to the frozen controller");
}
