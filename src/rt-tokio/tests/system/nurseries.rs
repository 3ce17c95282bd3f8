//! Processes that are copies of one that is ready.

use std::path::Path;
use std::time::{Duration, Instant};

use flurm_rt::{Child, Env, ForkServer, Proc, Spawn};
use flurm_rt_tokio::{Containment, Tokio};

use crate::cases::{Folder, eventually, lives, machine, parent_of, run, session_of};
use crate::harness::{Case, Need};

pub(crate) fn cases() -> Vec<Case> {
    let case = |name, run| Case { name, need: Need::Nothing, run };
    vec![
        case("a_nursery_becomes_each_process_that_is_asked_for", copies),
        case("another_edition_comes_from_another_nursery", editions),
        case("without_a_nursery_processes_are_started_anew", without),
    ]
}

/// The part of a nursery, and of its copies.
#[expect(clippy::disallowed_methods, reason = "a program reads its environment")]
pub(crate) fn serve() {
    let channel = std::env::var(flurm_rt_tokio::NURSERY).unwrap();
    if let Some(argv) = flurm_rt_tokio::serve_as_nursery(&channel, c"a-copy").unwrap() {
        note("copied", &argv);
    }
}

/// Says into the file that is the last argument how a process began, and lives on for a moment.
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

/// Starts a process that notes itself in a file, and says its number and what it noted.
async fn start(
    env: &Tokio,
    folder: &Folder,
    file: &str,
    part: &str,
    edition: u64,
) -> (u32, String) {
    let program = std::env::current_exe().unwrap();
    let words = |words: [&str; 3]| words.map(str::to_owned).to_vec();
    let path = folder.join(file);
    let mut argv = words(["a-program", "--role", "note-start"]);
    argv.push(path.to_string_lossy().into_owned());
    let nursery = Some(ForkServer { argv: words(["a-nursery", "--role", part]), edition });
    let spawn = Spawn { detached: true, nursery, ..Spawn::new(program, argv) };
    let child = env.proc().spawn(spawn).await.unwrap();
    eventually("it has noted itself", async || path.exists()).await;
    (child.pid(), folder.text(file))
}

fn copies() {
    run(async {
        let (env, folder) = (machine(Containment::Best), Folder::new("copies"));
        let (first, noted) = start(&env, &folder, "one", "nursery", 0).await;
        let path = folder.join("one");
        let shown = format!("copied a-copy a-program --role note-start {}", path.display());
        assert_eq!(noted, shown);
        assert_eq!(session_of(first), first, "it is on its own");
        let (second, noted) = start(&env, &folder, "other", "nursery", 0).await;
        assert!(noted.starts_with("copied "), "{noted}");
        let nursery = parent_of(first);
        assert_eq!(parent_of(second), nursery);
        drop(env);
        eventually("the nursery has ended with its daemon", async || !lives(nursery)).await;
        assert!(lives(second), "a copy lives on");
        drop(folder);
        eventually("the child exits", async || !lives(second)).await;
    });
}

fn editions() {
    run(async {
        let (env, folder) = (machine(Containment::Best), Folder::new("editions"));
        let (first, _) = start(&env, &folder, "one", "nursery", 0).await;
        let before = parent_of(first);
        let (second, noted) = start(&env, &folder, "other", "nursery", 1).await;
        assert!(noted.starts_with("copied "), "{noted}");
        assert_ne!(parent_of(second), before);
    });
}

fn without() {
    run(async {
        let (env, folder) = (machine(Containment::Best), Folder::new("anew"));
        let (pid, noted) = start(&env, &folder, "one", "no-nursery", 0).await;
        assert!(noted.starts_with("started "), "{noted}");
        assert_eq!(session_of(pid), pid);
    });
}
