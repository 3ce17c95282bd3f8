//! `flurm dev up` and `flurm dev down`.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use flurm_tests::process::{self, Daemon};
use flurm_tests::{Client, Release, eventually, http, releases};

use super::Installation;
use crate::{ALICE, BOB, first_text, reaches};

/// The default directory, below the home directory.
const DEFAULT: &str = "home/.local/state/flurm/dev";

fn daemons(site: &Installation, part: &str) -> Vec<u32> {
    let is_daemon = |pid: &u32| {
        let program = process::arguments(*pid).first().cloned().unwrap_or_default();
        ["/flurmctld", "/flurmd", "/munged"].iter().any(|name| program.ends_with(name))
    };
    process::of_cluster(&site.0.join(part)).into_iter().filter(is_daemon).collect()
}

fn is_accounted(client: &Client, id: u32, state: &str) {
    eventually(&format!("sacct shows job {id} as {state}"), || {
        let shown = client.run("sacct", &["-nPX", "-j", &id.to_string(), "-o", "State"]).ok();
        if shown.trim() == state { Ok(()) } else { Err(shown) }
    });
}

/// The user whom the address that `up` has printed signs in to the dashboard.
fn dashboard_user(printed: &str) -> String {
    let (_, address) = printed.split_once("http://").expect(printed);
    let (address, code) = address.trim().split_once("/dashboard/#login=").expect(printed);
    let headers = [("X-SLURM-USER-TOKEN", code)];
    let sent = http::send("POST", address.parse().unwrap(), "/dashboard/api/sign-in", &headers);
    let session: serde_json::Value = serde_json::from_reader(sent.unwrap().1).unwrap();
    let headers = [("X-SLURM-USER-TOKEN", session["token"].as_str().unwrap())];
    let reply = http::get_at(address.parse().unwrap(), "/dashboard/api/summary", &headers);
    let summary: serde_json::Value = serde_json::from_str(&reply.unwrap().ok()).unwrap();
    summary["user"].as_str().unwrap().to_owned()
}

/// Starts a job with a process that has left its session and environment, and returns that.
fn start_stubborn_job(site: &Installation, client: &Client) -> (u32, Daemon) {
    let script = "(setsid env -i sh -c 'trap \"\" TERM; echo $$ > pid-$0; exec sleep 600' \
                  $SLURM_JOB_ID &); sleep 600";
    let id = client.sbatch(&["--no-requeue"], script);
    let pid = first_text(&site.0.join(format!("home/pid-{id}")));
    (id, Daemon::found(pid.trim().parse().unwrap()).unwrap())
}

#[test]
fn an_unprivileged_user_runs_jobs_with_accounting() {
    let site = Installation::new();
    let started = site.flurm(&site.alice(DEFAULT), &["dev", "up"]);
    assert_eq!(dashboard_user(&started.err), ALICE);
    let printed = started.ok();
    assert_eq!(printed, format!("export SLURM_CONF={}/slurm.conf\n", site.path(DEFAULT)));
    for release in releases(&Release::ALL) {
        let client = site.alice(DEFAULT).release(release);
        assert_eq!(client.run("srun", &["-N2", "id", "-un"]).ok(), format!("{ALICE}\n{ALICE}\n"));
        let account = format!("lab{}", release.number().replace('.', ""));
        client.run("sacctmgr", &["-i", "add", "account", &account]).ok();
        assert!(client.run("sacctmgr", &["-nP", "show", "account"]).ok().contains(&account));
        is_accounted(&client, client.sbatch(&["-N2"], "srun true"), "COMPLETED");
        client.run("squeue", &[]).ok();
    }
    let alice = site.alice(DEFAULT);
    let before = daemons(&site, DEFAULT);
    assert_eq!(site.flurm(&alice, &["dev", "up"]).ok(), printed);
    assert_eq!((before.len(), &daemons(&site, DEFAULT)), (4, &before));
    assert!(site.flurm(&alice, &["dev", "up", "--nodes=3"]).refused().contains("has --nodes 2"));
    site.flurm(&alice, &["conf", "check"]).ok();

    let listening = site.root(DEFAULT).run("ss", &["-Hltnp"]).ok();
    let ours = |line: &&str| before.iter().any(|pid| line.contains(&format!("pid={pid},")));
    let listening: Vec<&str> = listening.lines().filter(ours).collect();
    assert_eq!(listening.len(), 5, "{listening:#?}");
    assert!(listening.iter().all(|line| line.contains(" 127.0.")), "{listening:#?}");

    // Another user who knows the configuration still gets no credential.
    let socket = format!("{}/munge.socket", site.path(DEFAULT));
    let denied = site.root(DEFAULT).user(BOB).run("munge", &["-n", "-S", &socket]).refused();
    assert!(denied.contains("Permission denied"), "{denied}");
    let listed = site.flurm(&alice, &["dev", "status"]).ok();
    assert!(before.iter().all(|pid| listed.contains(&format!(" {pid} "))), "{listed}");
    site.flurm(&alice, &["dev", "down"]).ok();
    let stopped = site.flurm(&alice, &["dev", "status"]);
    assert!(stopped.status == 1 && stopped.out.contains("The cluster is down"), "{}", stopped.out);
}

#[test]
fn down_ends_only_its_cluster_and_up_keeps_the_queue() {
    let site = Installation::new();
    let (alice, other) = (site.alice(DEFAULT), site.alice("home/other"));
    site.flurm(&alice, &["dev", "up", "--nodes=1"]).ok();
    site.flurm(&other, &["dev", "up", "--nodes=1", "--dir=other"]).ok();
    let (done, held) = (alice.sbatch(&[], "true"), alice.sbatch(&["-H"], "true"));
    is_accounted(&alice, done, "COMPLETED");
    let (killed, task) = start_stubborn_job(&site, &alice);
    let (_, other_task) = start_stubborn_job(&site, &other);
    // A stale PID file may name any process.
    fs::write(site.0.join(DEFAULT).join("run/n1.pid"), other_task.pid.to_string()).unwrap();

    site.flurm(&alice, &["dev", "down"]).ok();
    assert!(!task.alive() && other_task.alive());
    assert_eq!(process::of_cluster(&site.0.join(DEFAULT)), [0; 0]);
    assert!(site.flurm(&alice, &["dev", "down"]).err.contains("is not running"));

    let ports = fs::read_to_string(site.0.join(DEFAULT).join("ports.conf")).unwrap();
    let port = ports.lines().find_map(|line| line.strip_prefix("SlurmdPort=")).unwrap();
    let _taken = TcpListener::bind(format!("127.0.1.1:{port}")).unwrap();
    site.flurm(&alice, &["dev", "up"]).ok();
    is_accounted(&alice, done, "COMPLETED");
    is_accounted(&alice, killed, "NODE_FAIL");
    alice.run("scontrol", &["release", &held.to_string()]).ok();
    is_accounted(&alice, held, "COMPLETED");
    site.flurm(&alice, &["dev", "down"]).ok();

    fs::remove_dir_all(site.0.join("home/other")).unwrap();
    site.flurm(&other, &["dev", "down", "--dir=other"]).ok();
    assert!(!other_task.alive());
}

#[test]
fn roots_cluster_serves_other_users_and_survives_a_crash() {
    let site = Installation::new();
    let (root, alice, dir) = (site.root("dev"), site.alice("dev"), site.path("dev"));
    site.flurm(&root, &["dev", "up", "--dir", &dir, "--controllers=3", "--nodes=1"]).ok();
    let (id, task) = start_stubborn_job(&site, &alice);
    for pid in daemons(&site, "dev") {
        Daemon::found(pid).unwrap().kill();
    }
    site.flurm(&root, &["dev", "up", "--dir", &dir]).ok();
    reaches(&alice, id, "RUNNING");
    assert_eq!(alice.run("srun", &["--jobid", &id.to_string(), "id", "-un"]).ok().trim(), ALICE);
    assert!(site.flurm(&alice, &["dev", "down", "--dir", &dir]).refused().contains("uid 0"));
    assert!(task.alive());
    site.flurm(&root, &["dev", "down", "--dir", &dir]).ok();
    assert!(!task.alive());
}

#[test]
fn unsuitable_directories_and_a_missing_munged_are_refused() {
    let site = Installation::new();
    let alice = site.alice(DEFAULT);
    alice.run("sh", &["-c", "mkdir full && touch full/thesis"]).ok();
    fs::create_dir(site.0.join("open")).unwrap();
    fs::set_permissions(site.0.join("open"), fs::Permissions::from_mode(0o777)).unwrap();
    for (dir, message) in [
        ("full", "is not empty"),
        (&"x".repeat(100), "choose a shorter directory"),
        ("a b", "cannot hold the ' '"),
        ("../open/dev", "another user can modify"),
        ("../dev", "Permission denied"),
    ] {
        let refusal = site.flurm(&alice, &["dev", "up", "--dir", dir]).refused();
        assert!(refusal.contains(message) && refusal.contains("--dir"), "{refusal}");
    }
    assert_eq!(fs::read_dir(site.0.join("home/full")).unwrap().count(), 1);
    assert!(
        site.flurm(&alice, &["dev", "down", "--dir=full"]).refused().contains("no local cluster")
    );

    let hidden = "mount -t tmpfs none /usr/sbin && exec \"$0\" dev up --dir \"$1\"";
    let arguments = ["--mount", "sh", "-c", hidden, &site.path("bin/flurm"), &site.path("dev")];
    let refusal = site.root("dev").run("unshare", &arguments).refused();
    assert!(refusal.contains("install the package munge"), "{refusal}");
    assert!(!Path::new(&site.path("dev")).exists());
}
