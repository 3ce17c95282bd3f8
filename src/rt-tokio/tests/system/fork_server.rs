//! Spawning through a fork server.

use std::path::Path;
use std::time::{Duration, Instant};

use flurm_rt::{Child, Env, ForkServer, Proc, Spawn};
use flurm_rt_tokio::{Containment, Tokio};

use crate::cases::{TempDir, eventually, lives, machine, parent_of, run, session_of};
use crate::harness::{Case, Need};

pub(crate) fn cases() -> Vec<Case> {
    let case = |name, run| Case { name, need: Need::Nothing, run };
    vec![
        case("a_fork_server_forks_for_each_spawn", forks),
        case("a_new_edition_restarts_the_fork_server", editions),
        case("spawn_falls_back_to_exec", without),
    ]
}

/// Role of the fork server and its children.
#[expect(clippy::disallowed_methods, reason = "a program reads its environment")]
pub(crate) fn serve() {
    let channel = std::env::var(flurm_rt_tokio::NURSERY).unwrap();
    if let Some(argv) = flurm_rt_tokio::serve_as_nursery(&channel, c"a-copy").unwrap() {
        note("copied", &argv);
    }
}

/// Records how the process started in the file named by the last argument, then runs until that
/// file is removed.
pub(crate) fn note(how: &str, argv: &[String]) {
    let shown = std::fs::read_to_string("/proc/self/cmdline").unwrap();
    let shown: Vec<&str> = shown.split('\0').filter(|word| !word.is_empty()).collect();
    let name = std::fs::read_to_string("/proc/self/comm").unwrap();
    let path = Path::new(argv.last().unwrap());
    let text = format!("{how} {} {}", name.trim(), shown.join(" "));
    std::fs::write(path.with_extension("new"), text).unwrap();
    std::fs::rename(path.with_extension("new"), path).unwrap();
    let started = Instant::now();
    while path.exists() && started.elapsed() < crate::roles::LIFE {
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Spawns a process that calls [`note`]. Returns its PID and its record.
async fn start(env: &Tokio, dir: &TempDir, file: &str, role: &str, edition: u64) -> (u32, String) {
    let program = std::env::current_exe().unwrap();
    let words = |words: [&str; 3]| words.map(str::to_owned).to_vec();
    let path = dir.join(file);
    let mut argv = words(["a-program", "--role", "note-start"]);
    argv.push(path.to_string_lossy().into_owned());
    let fork_server = Some(ForkServer { argv: words(["a-fork-server", "--role", role]), edition });
    let spawn = Spawn { detached: true, nursery: fork_server, ..Spawn::new(program, argv) };
    let child = env.proc().spawn(spawn).await.unwrap();
    eventually("the child writes its record", async || path.exists()).await;
    (child.pid(), dir.text(file))
}

fn forks() {
    run(async {
        let (env, dir) = (machine(Containment::Best), TempDir::new("copies"));
        let (first, noted) = start(&env, &dir, "one", "fork-server", 0).await;
        let path = dir.join("one");
        let shown = format!("copied a-copy a-program --role note-start {}", path.display());
        assert_eq!(noted, shown);
        assert_eq!(session_of(first), first, "it leads its own session");
        let (second, noted) = start(&env, &dir, "other", "fork-server", 0).await;
        assert!(noted.starts_with("copied "), "{noted}");
        let server = parent_of(first);
        assert_eq!(parent_of(second), server);
        drop(env);
        eventually("the server exits with its daemon", async || !lives(server)).await;
        assert!(lives(second), "the child survives");
        drop(dir);
        eventually("the child exits", async || !lives(second)).await;
    });
}

fn editions() {
    run(async {
        let (env, dir) = (machine(Containment::Best), TempDir::new("editions"));
        let (first, _) = start(&env, &dir, "one", "fork-server", 0).await;
        let before = parent_of(first);
        let (second, noted) = start(&env, &dir, "other", "fork-server", 1).await;
        assert!(noted.starts_with("copied "), "{noted}");
        assert_ne!(parent_of(second), before);
    });
}

fn without() {
    run(async {
        let (env, dir) = (machine(Containment::Best), TempDir::new("anew"));
        let (pid, noted) = start(&env, &dir, "one", "no-fork-server", 0).await;
        assert!(noted.starts_with("started "), "{noted}");
        assert_eq!(session_of(pid), pid);
    });
}
