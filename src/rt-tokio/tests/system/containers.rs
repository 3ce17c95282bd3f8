//! Process tracking with the cgroup and process-tree backends.

use flurm_rt::{Child, Container, Env, Limit, Proc, Spawn};
use flurm_rt_tokio::{Containment, SystemContainer, Tokio};

use crate::cases::{TempDir, eventually, kill, lives, machine, nobody, run, shell};
use crate::harness::{Case, Need, role};

pub(crate) fn cases() -> Vec<Case> {
    let case = |name, need, run| Case { name, need, run };
    vec![
        case("cgroup_catches_a_daemonized_process", Need::Cgroup, || daemonized("best")),
        case("tree_catches_a_daemonized_process", Need::Nothing, || daemonized("tree")),
        case("cgroup_ends_a_fork_bomb", Need::RootAndCgroup, || bomb("best")),
        case("tree_ends_a_fork_bomb", Need::Root, || bomb("tree")),
        case("cgroup_opens_in_another_process", Need::Cgroup, || opened_elsewhere("best")),
        case("tree_opens_in_another_process", Need::Nothing, || opened_elsewhere("tree")),
        case("cgroup_outlasts_the_process_that_made_it", Need::Cgroup, || maker_dies("best")),
        case("cgroup_signals_and_counts", Need::Cgroup, || signals_and_counts("best")),
        case("tree_signals_and_counts", Need::Nothing, || signals_and_counts("tree")),
        case("tree_keeps_two_containers_apart", Need::Nothing, || two("tree")),
        case("cgroup_keeps_two_containers_apart", Need::Cgroup, || two("best")),
        case("jobs_do_not_inherit_oom_score_adj", Need::Root, not_protected),
        case("a_stopped_process_waits_for_sigcont", Need::Nothing, starts_stopped),
        case("tree_reaps_orphans", Need::Nothing, orphans_are_collected),
    ]
}

struct Fixture {
    env: Tokio,
    dir: TempDir,
    name: String,
    kind: &'static str,
}

impl Fixture {
    fn new(kind: &'static str, word: &str) -> Self {
        let env = machine(crate::roles::containment(kind));
        let name = format!("test-{word}-{}", std::process::id());
        Self { env, dir: TempDir::new(word), name, kind }
    }

    async fn container(&self) -> SystemContainer {
        self.env.proc().container(&self.name).await.unwrap()
    }

    /// Removes the container once it is empty: `kill` waits only a bounded time for that.
    async fn remove(&self) {
        let container = self.container().await;
        eventually("the container is removed", async || container.remove().await.is_ok()).await;
    }

    async fn start(&self, script: &str) -> impl Child {
        let mut spawn = shell(&self.dir, script);
        spawn.container = Some(self.name.clone());
        self.env.proc().spawn(spawn).await.unwrap()
    }

    /// Waits until the script has written a process id into the file `name`.
    async fn read_pid(&self, name: &str) -> u32 {
        let path = self.dir.join(name);
        let read = || std::fs::read_to_string(&path).ok()?.trim().parse::<u32>().ok();
        eventually("the script writes its PID", async || read().is_some()).await;
        read().unwrap()
    }
}

/// Tracks an orphaned grandchild with its own session and an empty environment.
fn daemonized(kind: &'static str) {
    run(async {
        let fixture = Fixture::new(kind, "hides");
        let hidden = "env -i /usr/bin/setsid /bin/sh -c \
                      '/usr/bin/setsid /bin/sh -c \"echo \\$\\$ > pid.new; mv pid.new pid; exec sleep 1000\" &'";
        let mut child = fixture.start(hidden).await;
        assert_eq!(child.wait().await.unwrap().code(), Some(0), "{}", fixture.dir.text("err"));
        let pid = fixture.read_pid("pid").await;
        let container = fixture.container().await;
        eventually("one process is left", async || container.pids().await.unwrap() == [pid]).await;
        let busy = container.remove().await.unwrap_err();
        assert_eq!(busy.kind(), std::io::ErrorKind::ResourceBusy);
        assert!(container.kill().await.unwrap());
        eventually("it is dead", async || !lives(pid)).await;
        eventually("none is left", async || container.pids().await.unwrap().is_empty()).await;
        assert!(!container.kill().await.unwrap(), "nothing is left to kill");
        fixture.remove().await;
    });
}

/// Kills a fork bomb that only `RLIMIT_NPROC` bounds.
fn bomb(kind: &'static str) {
    run(async {
        let fixture = Fixture::new(kind, "bomb");
        let mut user = nobody(&fixture.env).await;
        // An unused UID, so that the limit counts only these processes.
        user.uid = 1_999_999_000 + std::process::id() % 1_000;
        let script = "exec perl -e 'while (1) { fork; select undef, undef, undef, 0.001 }'";
        let mut spawn = shell(&fixture.dir, script);
        spawn.user = Some(user.clone());
        spawn.container = Some(fixture.name.clone());
        spawn.limits = vec![Limit { name: "NPROC".to_owned(), soft: 300 }];
        spawn.stderr = flurm_rt::Output::Null;
        let mut child = fixture.env.proc().spawn(spawn).await.unwrap();
        let container = fixture.container().await;
        let mut most = 0;
        eventually("the bomb goes off", async || {
            most = most.max(container.pids().await.unwrap().len());
            most > 100
        })
        .await;
        assert!(container.kill().await.unwrap());
        eventually("the bomb is dead", async || container.pids().await.unwrap().is_empty()).await;
        assert!(child.wait().await.is_ok());
        eventually("no process survives", async || living_of(user.uid) == 0).await;
        fixture.remove().await;
    });
}

fn living_of(uid: u32) -> usize {
    use std::os::unix::fs::MetadataExt;
    let entries = std::fs::read_dir("/proc").unwrap().flatten();
    let pids = entries.filter(|entry| entry.metadata().is_ok_and(|m| m.uid() == uid));
    let pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    pids.filter(|pid| lives(*pid)).count()
}

fn opened_elsewhere(kind: &'static str) {
    run(async {
        let fixture = Fixture::new(kind, "shared");
        let child = fixture.start("env -i setsid sleep 1000 & sleep 1000").await;
        let container = fixture.container().await;
        eventually("both run", async || container.pids().await.unwrap().len() >= 2).await;
        let pids = container.pids().await.unwrap();
        let output = role(&["kill-container", fixture.kind, &fixture.name]).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), "true\n");
        for pid in pids {
            eventually("all are dead", async || !lives(pid)).await;
        }
        assert!(!lives(child.pid()));
        fixture.remove().await;
    });
}

/// After a step daemon dies, the node daemon can still find and kill its processes.
fn maker_dies(kind: &'static str) {
    run(async {
        let fixture = Fixture::new(kind, "orphaned");
        let mut child =
            fixture.start("setsid sleep 1000 & echo $! > pid.new; mv pid.new pid").await;
        child.wait().await.unwrap();
        let pid = fixture.read_pid("pid").await;
        let other = Tokio::contained_by(Containment::Best);
        let container = other.proc().container(&fixture.name).await.unwrap();
        eventually("one process is left", async || container.pids().await.unwrap() == [pid]).await;
        assert!(container.kill().await.unwrap());
        fixture.remove().await;
    });
}

fn signals_and_counts(kind: &'static str) {
    run(async {
        let fixture = Fixture::new(kind, "signals");
        let container = fixture.container().await;
        assert!(!container.signal(0).await.unwrap(), "the container is empty");
        let script = "trap 'echo usr1 >> heard; exit 5' USR1; \
                      n=0; while [ $n -lt 200000 ]; do n=$((n+1)); done; \
                      echo $$ > pid.new; mv pid.new pid; while :; do sleep 0.05; done";
        let mut child = fixture.start(script).await;
        fixture.read_pid("pid").await;
        let used = container.usage().await.unwrap();
        assert!(used.user_us > 20_000, "{used:?}");
        assert!(used.max_rss_kib > 100, "{used:?}");
        assert!(container.signal(libc::SIGUSR1).await.unwrap());
        assert_eq!(child.wait().await.unwrap().code(), Some(5));
        assert_eq!(fixture.dir.text("heard"), "usr1\n");
        let after = container.usage().await.unwrap();
        assert!(after.user_us >= used.user_us, "ended processes count: {after:?} after {used:?}");
        assert!(after.max_rss_kib >= used.max_rss_kib, "{after:?} after {used:?}");
        container.kill().await.unwrap();
        fixture.remove().await;
    });
}

fn starts_stopped() {
    run(async {
        let fixture = Fixture::new("tree", "still");
        let container = fixture.container().await;
        let spawn = shell(&fixture.dir, "echo ran; exit 4");
        let spawn = Spawn { stopped: true, container: Some(fixture.name.clone()), ..spawn };
        let mut child = fixture.env.proc().spawn(spawn).await.unwrap();
        let state = || std::fs::read_to_string(format!("/proc/{}/stat", child.pid())).unwrap();
        eventually("it is stopped", async || state().contains("(sh) T ")).await;
        assert_eq!(fixture.dir.text("out"), "");
        assert!(container.wake().await.unwrap());
        assert_eq!(child.wait().await.unwrap().code(), Some(4));
        assert_eq!(fixture.dir.text("out"), "ran\n");
        fixture.remove().await;
    });
}

fn two(kind: &'static str) {
    run(async {
        let (first, second) = (Fixture::new(kind, "first"), Fixture::new(kind, "second"));
        let left = first.start("sleep 1000 & sleep 1000").await;
        let right = second.start("sleep 1000").await;
        let alone = first.env.proc().spawn(shell(&first.dir, "exec sleep 1000")).await.unwrap();
        assert!(first.container().await.kill().await.unwrap());
        eventually("the first container is killed", async || !lives(left.pid())).await;
        assert!(lives(right.pid()), "the other container is untouched");
        assert!(lives(alone.pid()), "a process outside containers is untouched");
        assert!(second.container().await.kill().await.unwrap());
        assert!(lives(alone.pid()));
        kill(alone.pid());
        for fixture in [first, second] {
            fixture.remove().await;
        }
    });
}

fn not_protected() {
    run(async {
        let fixture = Fixture::new("tree", "oom");
        std::fs::write("/proc/self/oom_score_adj", "500").unwrap();
        let script = "cat /proc/self/oom_score_adj";
        let mut alone = fixture.env.proc().spawn(shell(&fixture.dir, script)).await.unwrap();
        alone.wait().await.unwrap();
        assert_eq!(fixture.dir.text("out"), "500\n", "non-job processes inherit it");
        let mut job = fixture.start(script).await;
        job.wait().await.unwrap();
        assert_eq!(fixture.dir.text("out"), "0\n");
        fixture.remove().await;
    });
}

fn orphans_are_collected() {
    run(async {
        let fixture = Fixture::new("tree", "orphans");
        let script = "(sleep 1000 & echo $! > pid.new; mv pid.new pid)";
        let mut child = fixture.start(script).await;
        child.wait().await.unwrap();
        let pid = fixture.read_pid("pid").await;
        assert_eq!(crate::cases::parent_of(pid), std::process::id());
        kill(pid);
        let path = format!("/proc/{pid}");
        eventually("it is reaped", async || !std::path::Path::new(&path).exists()).await;
        fixture.remove().await;
    });
}
