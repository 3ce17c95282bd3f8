//! `flurm console` on a live cluster: scripts, a terminal, a failover and a lost quorum.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::process::Child;
use std::sync::{Arc, Mutex};

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, Ran, eventually, skip};
use serde_json::Value;

use super::explain::program;
use crate::execution::interactive::terminal;
use crate::{ALICE, BOB, alice, reaches};

/// A job name that would clear the screen and forge a row.
const HOSTILE: &str = "a\x1b[2J\n999 root RUNNING\u{9b}";
/// The line editor enables bracketed paste before each prompt.
const BEGINS_TO_READ: &str = "\x1b[?2004h";

fn console(cluster: &Cluster, client: &Client, command: &str) -> Ran {
    client.run(&program(cluster), &["console", "-c", command])
}

/// A console on a pseudo-terminal.
struct Terminal {
    child: Child,
    screen: Arc<Mutex<Vec<u8>>>,
    /// The output before this offset has been matched.
    seen: usize,
}

impl Terminal {
    fn open(cluster: &Cluster, client: &Client) -> Self {
        let state = cluster.work().join("state");
        let client =
            client.clone().with("XDG_STATE_HOME", state.to_str().unwrap()).with("TERM", "xterm");
        // Job control keeps Ctrl-C from `timeout`, which would send SIGINT again at any later time.
        let line = format!("stty cols 200; set -m; {} console; exit $?", program(cluster));
        let mut child = terminal(&client, &line).spawn().expect("script runs");
        let screen = Arc::<Mutex<Vec<u8>>>::default();
        let (mut output, shared) = (child.stdout.take().unwrap(), Arc::clone(&screen));
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(length @ 1..) = output.read(&mut buffer) {
                shared.lock().unwrap().extend(&buffer[..length]);
            }
        });
        let mut terminal = Self { child, screen, seen: 0 };
        terminal.expect("flurm> ");
        terminal
    }

    #[track_caller]
    fn expect(&mut self, text: &str) {
        self.seen += eventually(&format!("the terminal shows {text:?}"), || {
            let screen = self.screen.lock().unwrap();
            let new = &screen[self.seen..];
            let found = new.windows(text.len()).position(|part| part == text.as_bytes());
            found.map(|at| at + text.len()).ok_or_else(|| String::from_utf8_lossy(new).into_owned())
        });
    }

    #[track_caller]
    fn press(&mut self, keys: &str, shown: &str) {
        self.child.stdin.as_mut().unwrap().write_all(keys.as_bytes()).unwrap();
        self.expect(shown);
    }

    /// Ends a command with `keys`, and waits for its output and the next prompt.
    #[track_caller]
    fn enter(&mut self, keys: &str, shown: &str) {
        self.press(&format!("{keys}\r"), shown);
        self.expect("flurm> ");
    }

    /// Presses Ctrl-C, and waits for a new prompt rather than a redrawn one.
    #[track_caller]
    fn interrupt(&mut self) {
        self.press("\x03", BEGINS_TO_READ);
        self.expect("flurm> ");
    }

    fn close(mut self) {
        self.child.stdin.as_mut().unwrap().write_all(b"\x04").unwrap();
        assert!(self.child.wait().unwrap().success());
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // It has already exited, unless the test has failed.
        let _ = self.child.kill();
    }
}

#[test]
fn console_answers_scripts_and_terminals_through_failures() {
    if against_slurm() {
        return skip("Slurm has no such feature");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated().line("PrivateData=jobs"));
    let client = alice(&cluster);
    let running = client.sbatch(&["-N2", "--exclusive", "-t10", "-J", "first"], "sleep 300");
    reaches(&client, running, "RUNNING");
    let pending = client.sbatch(&["-c4", "-t5", "-J", HOSTILE], "exit 0");
    client.sbatch(&["-H", "--array=1-3"], "exit 0");
    let private = cluster.client().user(BOB).sbatch(&["-H"], "exit 0");
    queries(&cluster, &client, (running, pending));
    scripts(&cluster, &client, private);

    let mut terminal = Terminal::open(&cluster, &client);
    completion(&mut terminal, pending);
    terminal.press("watch -n 0.1 count nodes\r", "Ctrl-C stops");
    terminal.expect("Ctrl-C stops");
    terminal.interrupt();
    terminal.enter("frobnicate", "error: unknown command");
    let first = cluster.wait_leader();
    cluster.kill(&first);
    let second = cluster.wait_leader();
    terminal.enter("count jobs by state", "PENDING");
    terminal.close();
    let history = fs::metadata(cluster.work().join("state/flurm/console_history")).unwrap();
    assert_eq!(history.permissions().mode() & 0o777, 0o600);
    let mut terminal = Terminal::open(&cluster, &client);
    terminal.press("\x1b[A", "count jobs by state");
    terminal.enter("", "PENDING");
    terminal.close();

    client.run("scancel", &["-u", ALICE]).ok();
    reaches(&client, running, "CANCELLED");
    cluster.kill(&second);
    let raft = console(&cluster, &client, "raft").ok();
    assert!(
        raft.contains("Quorum           no") && raft.matches("unreachable").count() >= 2,
        "{raft}"
    );
    cluster.assert_no_panic();
}

fn queries(cluster: &Cluster, client: &Client, (running, pending): (u32, u32)) {
    let ask = |command: &str| console(cluster, client, command).ok();
    let shows = |command: &str, text: &str| {
        let shown = ask(command);
        assert!(shown.contains(text), "{command}: no {text:?} in\n{shown}");
        assert!(
            !shown.contains(['\x1b', '\u{9b}']) && !shown.contains("\n999"),
            "{command}: {shown:?}"
        );
    };
    assert_eq!(ask("count jobs state=pending"), "4\n");
    assert_eq!(ask("count jobs by state"), "COUNT  STATE\n4      PENDING\n1      RUNNING\n");
    assert_eq!(ask("count nodes state=allocated"), "2\n");
    let widest = ask("jobs cpus>=4 sort -cpus limit 1");
    let row = widest.lines().nth(1).unwrap();
    assert!(row.starts_with(&format!("{running} ")) && row.ends_with(" first"), "{widest}");
    assert!(widest.contains("rows 1 to 1 of 2"), "{widest}");
    eventually("the job is planned", || {
        let plan = ask("plan");
        if plan.contains(&format!("\n{pending} ")) { Ok(()) } else { Err(plan) }
    });
    let escaped = r"a\u{1b}[2J\n999 root RUNNING\u{9b}";
    let about_pending = ["job", "explain"].map(|command| format!("{command} {pending}"));
    for command in ["jobs", "plan", "count jobs by name", &about_pending[0], &about_pending[1]] {
        shows(command, escaped);
    }
    shows(&about_pending[0], "needs 4 CPUs on one node");
    shows(&format!("history {pending}"), "submitted");
    shows(&format!("history {running}"), "started");
    shows("node n2", " first\n");
    shows("nodes name=n[2-9]", "n2    allocated  4/4");
    shows("partitions", "main*");
    shows("usage", "PENDING_CPUS");
    shows("summary", "8 of 8 allocated");
    shows("raft", "leader");
    shows("help", "watch");
    shows("help jobs", "priority");
}

fn scripts(cluster: &Cluster, client: &Client, private: u32) {
    let run = |options: &[&str], input: &str| {
        client.run_with_input(&program(cluster), &[&["console"], options].concat(), input)
    };
    let script = "# a comment\n\njobs name~999\nwatch -n 0.1 -c 2 count nodes\nquit\nnonsense\n";
    let printed = run(&["--json"], script).ok();
    assert!(!printed.contains(['\x1b', '\u{9b}']), "{printed:?}");
    let replies: Vec<Value> =
        printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(replies[0]["rows"][0]["name"], HOSTILE);
    assert_eq!((replies.len(), &replies[2]["count"]), (3, &Value::from(2)));
    let failed = run(&[], "count nodes\njobs colour=red\ncount nodes\n");
    assert_eq!((failed.status, failed.out.as_str()), (1, "2\n"));
    assert!(failed.err.contains("line 2: ") && failed.err.contains("colour"), "{}", failed.err);
    assert!(console(cluster, client, "at 3").refused().contains("--data-dir"));
    for command in ["job", "explain", "history"].map(|command| format!("{command} {private}")) {
        console(cluster, client, &command).refused();
        console(cluster, &cluster.client(), &command).ok();
    }
}

fn completion(terminal: &mut Terminal, pending: u32) {
    terminal.press("cou\t", "count ");
    terminal.press("j\t", "jobs ");
    terminal.press("parti\t", "partition=");
    terminal.press("\t", "main");
    terminal.press(" state=runn\t", "running");
    terminal.enter("", "\n1\r\n");
    terminal.press("node \t", "node n");
    terminal.press("\t", "n2");
    terminal.enter("1", "NodeName");
    terminal.press("explain \t\t", &format!("  {pending}  "));
    terminal.interrupt();
}
