//! The daemons as services: the options of Slurm's units, `sd_notify(3)` and log rotation.
//!
//! The tests take systemd's part with a socket of their own.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::process::Daemon;
use flurm_tests::{Accounting, Cluster, ClusterSpec, eventually, skip};

use crate::{UNTIL_FINISHED, alice, ended, finish, first_text};

const WATCHDOG: Duration = Duration::from_millis(400);
const PING: &str = "WATCHDOG=1";

/// Stops the threads that its arguments name, until its standard input ends.
const FREEZE: &str = r#"
#include <stdio.h>
#include <stdlib.h>
#include <sys/ptrace.h>
#include <sys/wait.h>
int main(int argc, char **argv) {
    for (int i = 1; i < argc; i++) {
        int tid = atoi(argv[i]);
        if (!ptrace(PTRACE_SEIZE, tid, 0, 0) && !ptrace(PTRACE_INTERRUPT, tid, 0, 0))
            waitpid(tid, 0, __WALL);
    }
    puts("frozen");
    fflush(stdout);
    return getchar() != EOF;
}
"#;

/// A daemon and the socket that it notifies.
struct Service {
    daemon: Daemon,
    socket: UnixDatagram,
}

impl Service {
    /// Starts the stopped daemon `name` of the cluster with the environment that systemd provides.
    fn start(cluster: &Cluster, name: &str, options: &[&str]) -> Self {
        let path = cluster.folder.join(format!("{name}.notify"));
        let socket = UnixDatagram::bind(&path).unwrap();
        socket.set_read_timeout(Some(WATCHDOG)).unwrap();
        let (program, identity) = match name {
            "dbd" => ("flurmdbd", ["-f", "slurmdbd.conf"]),
            "n1" => ("flurmd", ["-N", name]),
            _ => ("flurmctld", ["--host", name]),
        };
        let mut command = Command::new(binary(program));
        command.args(identity).args(options).current_dir(&cluster.folder);
        command.env("SLURM_CONF", cluster.slurm_conf()).env("NOTIFY_SOCKET", path);
        command.env("WATCHDOG_USEC", WATCHDOG.as_micros().to_string());
        let daemon = Daemon::start(command, &cluster.log(name));
        let pid_file = cluster.folder.join("pid").join(name);
        fs::write(pid_file, format!("{} {}\n", daemon.pid, daemon.born)).unwrap();
        Self { daemon, socket }
    }

    /// The next message; `None` after a watchdog period of silence.
    fn next(&self) -> Option<String> {
        let mut buffer = [0; 256];
        let length = self.socket.recv(&mut buffer).ok()?;
        Some(String::from_utf8_lossy(&buffer[..length]).into_owned())
    }

    /// Reads messages until `wanted`, or until silence for `None`, and returns those before it.
    #[track_caller]
    fn until(&self, wanted: Option<&str>) -> Vec<String> {
        let mut before = Vec::new();
        eventually(&format!("the daemon sends {wanted:?}"), || {
            let began = Instant::now();
            while began.elapsed() < WATCHDOG {
                match self.next() {
                    message if message.as_deref() == wanted => return Ok(()),
                    message => before.extend(message),
                }
            }
            Err(before.last().cloned())
        });
        before
    }

    #[track_caller]
    fn expect_pings(&self, count: usize) {
        (0..count).for_each(|_| drop(self.until(Some(PING))));
    }

    fn proc(&self, name: &str) -> PathBuf {
        Path::new("/proc").join(self.daemon.pid.to_string()).join(name)
    }

    /// Stops every thread but the one that notifies, until the child's standard input is closed.
    fn freeze_runtime(&self, dir: &Path) -> Child {
        fs::write(dir.join("freeze.c"), FREEZE).unwrap();
        let mut cc = Command::new("cc");
        assert!(cc.args(["-o", "freeze", "freeze.c"]).current_dir(dir).status().unwrap().success());
        let threads = fs::read_dir(self.proc("task")).unwrap().flatten().filter(|thread| {
            fs::read_to_string(thread.path().join("comm")).is_ok_and(|name| name != "sd-notify\n")
        });
        let mut freeze = Command::new(dir.join("freeze"));
        freeze.args(threads.map(|thread| thread.file_name()));
        let mut freeze = freeze.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let line = BufReader::new(freeze.stdout.take().unwrap()).lines().next();
        assert_eq!(line.unwrap().unwrap(), "frozen");
        freeze
    }
}

#[test]
fn a_controller_without_a_quorum_is_ready_and_pings_unless_it_is_frozen() {
    if against_slurm() {
        return skip("slurmctld has no watchdog");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated());
    ["c1", "c2", "c3"].into_iter().for_each(|name| cluster.kill(name));
    let c1 = Service::start(&cluster, "c1", &["--systemd"]);
    c1.until(Some("READY=1"));
    assert!(cluster.tail("c1").contains("listening for clients"), "{}", cluster.tail("c1"));
    c1.expect_pings(10);

    c1.daemon.signal("STOP");
    c1.until(None);
    c1.daemon.signal("CONT");
    c1.expect_pings(3);

    let mut freeze = c1.freeze_runtime(&cluster.folder);
    c1.until(None);
    assert_eq!(c1.next(), None);
    assert!(freeze.wait().unwrap().success());
    c1.expect_pings(3);

    c1.daemon.signal("TERM");
    c1.until(Some("STOPPING=1"));
    c1.daemon.wait_gone();
}

#[test]
fn a_slow_start_extends_the_timeout_and_a_failed_one_is_never_ready() {
    if against_slurm() {
        return skip("slurmctld does not extend the timeout");
    }
    let cluster = Cluster::start(&ClusterSpec::small());
    cluster.stop("c1");
    // Reading a FIFO blocks the start until the test opens its other end.
    let (slow, draft) = (cluster.folder.join("flurm.conf"), cluster.folder.join("draft"));
    assert!(Command::new("mkfifo").arg(&draft).status().unwrap().success());
    fs::rename(&draft, &slow).unwrap();
    let c1 = Service::start(&cluster, "c1", &["--systemd"]);
    for _ in 0..10 {
        let before = c1.until(Some("EXTEND_TIMEOUT_USEC=30000000"));
        assert!(before.is_empty(), "{before:?}");
    }
    // The controller may read the file again, so a regular one replaces the FIFO.
    let mut fifo = fs::File::options().write(true).open(&slow).unwrap();
    fs::write(&draft, "Nonsense=1\n").unwrap();
    fs::rename(&draft, &slow).unwrap();
    // Its reader is gone if the controller has read the regular file and exited already.
    if let Err(error) = fifo.write_all(b"Nonsense=1\n") {
        assert_eq!(error.kind(), std::io::ErrorKind::BrokenPipe);
    }
    drop(fifo);
    c1.daemon.wait_gone();
    let rest = c1.until(None);
    assert!(!rest.contains(&"READY=1".to_owned()), "{rest:?}");
    assert!(cluster.tail("c1").contains("Nonsense"), "{}", cluster.tail("c1"));
}

#[test]
fn services_are_ready_again_after_a_reload_and_jobs_inherit_nothing() {
    if against_slurm() {
        return skip("needs hot reloads");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1).accounting(Accounting::Sqlite));
    let services = ["dbd", "c1", "n1"].map(|name| {
        cluster.stop(name);
        let service = Service::start(&cluster, name, &["--systemd"]);
        service.until(Some("READY=1"));
        service
    });
    let client = alice(&cluster);
    let id = client.sbatch(&[], &format!("env > e; srun env >> e; mv e env; {UNTIL_FINISHED}"));
    let flurm = binary("flurm");
    std::thread::scope(|scope| {
        // Like systemd, read all the time: a full socket blocks the sender.
        for service in &services {
            scope.spawn(|| {
                service.until(Some("READY=1"));
                service.expect_pings(3);
            });
        }
        let environment = first_text(&cluster.work().join("env"));
        assert!(!environment.contains("NOTIFY_SOCKET") && !environment.contains("WATCHDOG_"));
        cluster.client().run(flurm.to_str().unwrap(), &["upgrade", "apply"]).ok();
    });
    finish(&cluster, id);
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    cluster.assert_healthy();
}

#[test]
fn daemons_take_the_options_of_older_units_and_reopen_rotated_logs() {
    if against_slurm() {
        return skip("starts FLURM's daemons");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1));
    let dir = cluster.folder.join("rotated");
    fs::create_dir(&dir).unwrap();
    for (name, own) in [("c1", "-R"), ("n1", "-M")] {
        cluster.stop(name);
        // A relative path keeps its meaning although -s changes the directory.
        let (log, rotated) = (dir.join(name), dir.join(format!("{name}.1")));
        let options = ["-D", "-s", own, "-L", &format!("rotated/{name}")];
        let service = Service::start(&cluster, name, &options);
        service.until(Some("READY=1"));
        assert_eq!(fs::read_link(service.proc("cwd")).unwrap(), dir);
        fs::rename(&log, &rotated).unwrap();
        service.daemon.signal("USR2");
        eventually("only the new log is open", || {
            let open = fs::read_dir(service.proc("fd")).unwrap().flatten();
            let open: Vec<PathBuf> = open.flat_map(|fd| fs::read_link(fd.path())).collect();
            if open.contains(&log) && !open.contains(&rotated) { Ok(()) } else { Err(open) }
        });
        // Slurm's logrotate file signals only Slurm's daemon.
        fs::rename(&log, &rotated).unwrap();
        cluster.stop(name);
        assert!(fs::read_to_string(&log).unwrap().contains("Terminate signal"));
    }
}
