//! `PrologFlags`: the extern step (`Contain`), prologs at allocation (`Alloc`) and X11 forwarding
//! (`X11`).

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::{Child, Stdio};

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, skip};

use crate::execution::programs::prepared;
use crate::{BOB, alice, each_release, ended, first_text, reaches};

/// Runs PAM account management as sshd does, prints the result and keeps running.
const PAM_LOGIN: &str = r#"
import ctypes, sys, time
pam = ctypes.CDLL("libpam.so.0", mode=ctypes.RTLD_GLOBAL)
folder, user = [text.encode() for text in sys.argv[1:]]
kind = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_int, *[ctypes.c_void_p] * 3)
silence = kind(lambda *said: 19)
talk = (ctypes.c_void_p * 2)(ctypes.cast(silence, ctypes.c_void_p), None)
handle = ctypes.c_void_p()
begun = pam.pam_start_confdir(b"visit", user, talk, folder, ctypes.byref(handle))
errno = begun or pam.pam_acct_mgmt(handle, 0)
print("kept out: %d" % errno if errno else "let in", flush=True)
time.sleep(1000)
"#;
const MODULE: &str = "/lib/security/pam_slurm_adopt.so";

/// Simulates an SSH login to `n1`.
pub(super) fn log_in(cluster: &Cluster, user: &str) -> (Child, String) {
    let dir = cluster.folder.join("pam");
    fs::create_dir_all(&dir).unwrap();
    let options = "service=* nodename=n1 action_generic_failure=deny action_adopt_failure=deny";
    fs::write(dir.join("visit"), format!("account required {MODULE} {options}\n")).unwrap();
    let dir = dir.display().to_string();
    let mut session = cluster.client().command("python3", &["-c", PAM_LOGIN, &dir, user]);
    let mut session = session.stdout(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(session.stdout.take().unwrap()).read_line(&mut line).unwrap();
    (session, line.trim().to_owned())
}

/// Rows of `scontrol listpids`: PID, step, task. The extern step's task has PID -1.
fn processes(client: &Client, job: u32) -> Vec<(i32, String, String)> {
    let ran = client.run("scontrol", &["listpids", &job.to_string(), "n1"]);
    let rows = ran.out.lines().skip(1).map(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        (words[0].parse().unwrap(), words[2].to_owned(), words[4].to_owned())
    });
    rows.collect()
}

#[test]
fn ssh_session_is_adopted_and_ends_with_the_job() {
    if against_slurm() {
        return skip("slurmd needs its own cgroups for pam_slurm_adopt");
    }
    let cluster = Cluster::start(&ClusterSpec::small().line("PrologFlags=Contain"));
    let client = alice(&cluster);
    let id = client.sbatch(&["-w", "n1"], "echo up > up; sleep 1000");
    first_text(&cluster.work().join("up"));
    eventually("the extern step is listed", || {
        let steps = client.run("squeue", &["-h", "-s", "-o", "%i"]).ok();
        let has = |step: &str| steps.lines().any(|line| line == format!("{id}.{step}"));
        if has("extern") && has("batch") { Ok(()) } else { Err(steps) }
    });
    let (_stranger, output) = log_in(&cluster, BOB);
    assert_eq!(output, "kept out: 6", "a user without a job there");
    let (mut session, output) = log_in(&cluster, crate::ALICE);
    assert_eq!(output, "let in");
    let rows = processes(&cluster.client(), id);
    let inside = rows.iter().filter(|(pid, step, _)| *pid > 0 && step == "extern");
    let names = inside.map(|(pid, ..)| fs::read_to_string(format!("/proc/{pid}/comm")).unwrap());
    let names: Vec<String> = names.map(|name| name.trim().to_owned()).collect();
    assert!(names.contains(&"sleep".to_owned()), "{rows:?} {names:?}");
    assert!(names.iter().any(|name| name.starts_with("python3")), "{rows:?} {names:?}");
    let script = rows.iter().find(|(_, step, task)| step == "batch" && task == "0");
    assert!(script.is_some(), "{rows:?}");
    client.run("scancel", &[&id.to_string()]).ok();
    assert!(!session.wait().unwrap().success(), "it was ended with the job");
    cluster.wait_idle();
    let left = fs::read_dir(cluster.folder.join("spool/n1"));
    let left = left.into_iter().flatten().flatten().map(|entry| entry.file_name());
    let left: Vec<String> = left.filter_map(|name| name.into_string().ok()).collect();
    assert!(!left.iter().any(|name| name.starts_with("n1_")), "{left:?}");
    cluster.assert_healthy();
}

#[test]
fn step_daemons_answer_listpids_and_getent() {
    let shape = ClusterSpec::small().line("PrologFlags=Contain");
    let shape = shape.line("LaunchParameters=enable_nss_slurm");
    each_release(&shape, |cluster, client| {
        let id = client.sbatch(&["-w", "n1"], "srun sh -c 'echo up > up; sleep 1000'");
        first_text(&cluster.work().join("up"));
        let root = cluster.client().release(client.of_release());
        let rows = processes(&root, id);
        let task = (-1, "extern".to_owned(), "0".to_owned());
        assert!(rows.contains(&task), "{rows:?}");
        for step in ["0", "batch", "extern"] {
            assert!(rows.iter().any(|(_, found, _)| found == step), "{rows:?}");
        }
        let users = root.run("scontrol", &["getent", "n1"]).ok();
        let line = users.lines().find(|line| line.starts_with("backup:*:34:"));
        assert!(line.is_some_and(|line| line.ends_with("/usr/sbin/nologin")), "{users}");
        assert!(users.contains("backup:*:34:"), "{users}");
        client.run("scancel", &[&id.to_string()]).ok();
        cluster.wait_idle();
        fs::remove_file(cluster.work().join("up")).unwrap();
    });
}

#[test]
fn prologs_run_on_all_nodes_before_an_allocation_is_used() {
    let shape = ClusterSpec::small().line("PrologFlags=Alloc").line("Prolog=FOLDER/prolog");
    let prolog = "while [ ! -e WORK/go ]; do sleep 0.1; done; \
                  sleep 2; echo $SLURMD_NODENAME >> WORK/order; chmod 666 WORK/order";
    let cluster = prepared(&shape, &[("prolog", prolog)]);
    let client = alice(&cluster);
    let order = cluster.work().join("order");
    let mut waiting = client.command("salloc", &["-N2", "cat", "order"]);
    let waiting = waiting.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    eventually("the job waits for its prologs", || {
        let shown = client.run("squeue", &["-h", "-o", "%T %r"]).ok();
        if shown.trim() == "RUNNING Prolog" { Ok(()) } else { Err(shown) }
    });
    fs::write(cluster.work().join("go"), "").unwrap();
    let output = waiting.wait_with_output().unwrap();
    let mut nodes: Vec<String> =
        String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect();
    nodes.sort();
    assert_eq!(nodes, ["n1", "n2"], "{}", String::from_utf8_lossy(&output.stderr));
    fs::remove_file(&order).unwrap();
    let id = client.sbatch(&["-w", "n1", "-o", "said"], "cat order; echo ran");
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    assert_eq!(fs::read_to_string(cluster.work().join("said")).unwrap(), "n1\nran\n");
    cluster.wait_idle();
    cluster.assert_healthy();
}

/// Starts a background process and records its PID.
const SPAWN_BACKGROUND: &str =
    "sleep 1000 & echo $! > WORK/NAME.pid; chmod 644 WORK/NAME.pid; sleep 2";

#[test]
fn prologs_and_epilogs_may_belong_to_their_job() {
    // 22.05 clients reject this flag in slurm.conf; auth/slurm selects 24.11 clients.
    let shape = ClusterSpec::small().auth_slurm().line("PrologFlags=RunInJob");
    let shape = shape.line("Prolog=FOLDER/prolog").line("Epilog=FOLDER/epilog");
    let programs = ["prolog", "epilog"].map(|name| (name, SPAWN_BACKGROUND.replace("NAME", name)));
    let programs = programs.each_ref().map(|(name, body)| (*name, body.as_str()));
    let cluster = prepared(&shape, &programs);
    let client = alice(&cluster);
    let id = client.sbatch(&["-w", "n1"], "sleep 1000");
    let is_inside = |pid: i32| {
        let rows = processes(&cluster.client(), id);
        let inside = rows.iter().any(|(found, step, _)| *found == pid && step == "extern");
        if inside { Ok(()) } else { Err(format!("{rows:?}")) }
    };
    let pid = |name: &str| -> i32 {
        first_text(&cluster.work().join(format!("{name}.pid"))).trim().parse().unwrap()
    };
    let of_prolog = pid("prolog");
    eventually("the prolog's background process belongs to the job", || is_inside(of_prolog));
    reaches(&client, id, "RUNNING");
    client.run("scancel", &[&id.to_string()]).ok();
    let of_epilog = pid("epilog");
    assert!(!is_alive(of_prolog), "it ended before the epilog");
    cluster.wait_idle();
    assert!(!is_alive(of_epilog), "it ended with the job");
    cluster.assert_healthy();
}

/// Whether a process exists and is not a zombie.
fn is_alive(pid: i32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with('Z'))
}

#[test]
fn a_node_stays_in_service_when_a_job_is_cancelled_during_its_prolog() {
    let shape = ClusterSpec::small().line("PrologFlags=Alloc").line("Prolog=FOLDER/prolog");
    let prolog = "echo up > WORK/begun; while [ ! -e WORK/go ]; do sleep 0.1; done; sleep 1";
    let cluster = prepared(&shape, &[("prolog", prolog)]);
    let client = alice(&cluster);
    let id = client.sbatch(&["-w", "n1"], "sleep 1000");
    first_text(&cluster.work().join("begun"));
    client.run("scancel", &[&id.to_string()]).ok();
    fs::write(cluster.work().join("go"), "").unwrap();
    assert_eq!(ended(&client, id).get("JobState"), "CANCELLED");
    cluster.wait_idle();
    cluster.assert_healthy();
}

#[test]
fn a_node_whose_prolog_fails_takes_the_allocation_with_it() {
    let shape = ClusterSpec::small().line("PrologFlags=Alloc").line("Prolog=FOLDER/prolog");
    let cluster = prepared(&shape, &[("prolog", "[ $SLURMD_NODENAME = n1 ]")]);
    let client = alice(&cluster);
    let ran = client.run("salloc", &["-N2", "sleep", "1000"]);
    assert_ne!(ran.status, 0, "{}", ran.err);
    assert!(ran.err.contains("Prolog failure on node n2"), "{}", ran.err);
    eventually("the node is drained", || {
        let node = cluster.client().node("n2");
        let drained =
            node.get("State").contains("DRAIN") && node.get("Reason").starts_with("Prolog error");
        if drained { Ok(()) } else { Err(node) }
    });
    let id = client.sbatch(&["-w", "n1"], "true");
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
}

/// A mock X11 client: sends a line to `DISPLAY` and prints the reply.
const X11_CLIENT: &str = "xauth list; exec 3<>/dev/tcp/localhost/$((6000 + $(echo $DISPLAY | tr -dc 0-9) / 10)); \
    echo window $SLURM_PROCID >&3; head -n1 <&3";

/// Runs the mock client in a step, against a mock display, and returns the step's output.
fn run_x11_client(cluster: &Cluster, client: Client, cookie: &str) -> String {
    let display = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = display.local_addr().unwrap().port();
    let screen = format!("localhost:{}", port - 6000);
    let authority = cluster.work().join("authority").display().to_string();
    let client = client.with("DISPLAY", &screen).with("XAUTHORITY", &authority);
    client.run("xauth", &["add", &screen, ".", cookie]).ok();
    let shown = std::thread::spawn(move || {
        let (mut window, _) = display.accept().unwrap();
        let mut line = String::new();
        BufReader::new(window.try_clone().unwrap()).read_line(&mut line).unwrap();
        window.write_all(b"shown\n").unwrap();
        line
    });
    let out = client.run("srun", &["--x11", "-w", "n2", "bash", "-c", X11_CLIENT]).ok();
    assert_eq!(shown.join().unwrap(), "window 0\n");
    assert!(out.contains("MIT-MAGIC-COOKIE-1") && out.contains(cookie), "{out}");
    assert!(out.ends_with("shown\n"), "{out}");
    cluster.wait_idle();
    cluster.assert_healthy();
    out
}

/// A cluster with X11 forwarding.
fn with_x11() -> ClusterSpec {
    ClusterSpec::small().line("PrologFlags=X11").line("ProctrackType=proctrack/pgid")
}

#[test]
fn x11_is_forwarded_to_the_srun_host() {
    let cluster = Cluster::start(&with_x11());
    run_x11_client(&cluster, alice(&cluster), "0123456789abcdef0123456789abcdef");
}

#[test]
fn x11_forwarding_supports_home_xauthority() {
    let cluster = Cluster::start(&with_x11().line("X11Parameters=home_xauthority"));
    // root is the only standard user with a writable home directory.
    let client = cluster.client();
    let cookie = format!("{:032x}", std::process::id());
    run_x11_client(&cluster, cluster.client(), &cookie);
    let home = client.run("sh", &["-c", "echo ~root"]).ok();
    let file = format!("{}/.Xauthority", home.trim());
    assert!(fs::exists(&file).unwrap(), "{file}");
    let left = client.run("xauth", &["-f", &file, "list"]).ok();
    assert!(!left.contains(&cookie), "{left}");
}

#[test]
fn x11_forwarding_is_rejected_when_disabled() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let authority = cluster.work().join("authority").display().to_string();
    let client = alice(&cluster).with("DISPLAY", "localhost:5").with("XAUTHORITY", &authority);
    client.run("xauth", &["add", "localhost:5", ".", "0123456789abcdef"]).ok();
    let refused = client.run("srun", &["--x11", "true"]).refused();
    assert!(refused.contains("X11 forwarding not available"), "{refused}");
}

#[test]
fn steps_start_in_a_contained_job_with_constrained_cores() {
    let shape = flurm_tests::ClusterSpec::small().nodes(1).cpus(2).line("PrologFlags=Contain");
    let shape = shape.line("ProctrackType=proctrack/cgroup").line("TaskPlugin=task/cgroup");
    if flurm_tests::conf::against_slurm() {
        return flurm_tests::skip("slurmd needs systemd for cgroups");
    }
    let cluster = flurm_tests::Cluster::prepared(&shape, |dir| {
        std::fs::write(dir.join("cgroup.conf"), "ConstrainCores=yes\n").unwrap();
    });
    assert_eq!(crate::alice(&cluster).run("srun", &["-n1", "echo", "ran"]).ok(), "ran\n");
    assert!(!cluster.tail("n1").contains("Permission denied"), "{}", cluster.tail("n1"));
}
