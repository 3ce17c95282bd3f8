//! `flurm events` and `/events`.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Child;
use std::time::{SystemTime, UNIX_EPOCH};

use flurm_tests::client::Ran;
use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::{
    Client, Cluster, ClusterSpec, eventually, full_matrix, http, process, skip, token,
};
use serde_json::Value;

use crate::{ALICE, BOB, UNTIL_FINISHED, alice, ended, finish, reaches};

const KEY: &[u8] = b"a key of thirty-two bytes, or more";
const HOSTILE: &str = "a\"<b>\n\ndata: {}\r\x1b[2J";

/// Starts a cluster that accepts tokens and has a `flurm` that every user can run.
fn start(shape: ClusterSpec, flurm_conf: &str) -> Option<Cluster> {
    if against_slurm() {
        skip("Slurm has no event stream");
        return None;
    }
    let shape =
        shape.line("AuthAltTypes=auth/jwt").line("AuthAltParameters=jwt_key=FOLDER/jwt.key");
    Some(Cluster::prepared(&shape, |dir| {
        fs::write(dir.join("jwt.key"), KEY).unwrap();
        fs::set_permissions(dir.join("jwt.key"), fs::Permissions::from_mode(0o600)).unwrap();
        let conf = fs::read_to_string(dir.join("flurm.conf")).unwrap();
        fs::write(dir.join("flurm.conf"), conf + flurm_conf).unwrap();
        if fs::hard_link(binary("flurm"), dir.join("flurm")).is_err() {
            crate::copy_executable(&binary("flurm"), &dir.join("flurm"));
        }
    }))
}

fn program(cluster: &Cluster) -> String {
    cluster.folder.join("flurm").display().to_string()
}

fn events(cluster: &Cluster, client: &Client, arguments: &[&str]) -> Ran {
    client.run(&program(cluster), &[&["events"], arguments].concat())
}

/// Parses the complete lines.
fn parse(text: &str) -> Vec<Value> {
    let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    lines.map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn listed(cluster: &Cluster, client: &Client, arguments: &[&str]) -> Vec<Value> {
    parse(&events(cluster, client, &[&["--json"], arguments].concat()).ok())
}

fn field<'a>(events: &'a [Value], name: &str) -> Vec<&'a str> {
    events.iter().map(|event| event[name].as_str().unwrap_or("")).collect()
}

/// A running `flurm events --follow --json`.
struct Follower {
    child: Child,
    output: PathBuf,
}

impl Follower {
    fn start(cluster: &Cluster, client: &Client, name: &str) -> Self {
        let output = cluster.folder.join(name);
        let mut command = client.command(&program(cluster), &["events", "--follow", "--json"]);
        let child = command.stdout(File::create(&output).unwrap()).spawn().unwrap();
        let follower = Self { child, output };
        follower.until(|_| true);
        follower
    }

    /// Waits for an event, and returns all that were printed.
    fn until(&self, is_wanted: impl Fn(&Value) -> bool) -> Vec<Value> {
        eventually("the follower to print an event", || {
            let events = parse(&fs::read_to_string(&self.output).unwrap());
            if events.iter().any(&is_wanted) { Ok(events) } else { Err(events.len()) }
        })
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        process::signal(self.child.id(), "TERM");
        self.child.wait().unwrap();
    }
}

fn bearer(user: &str, lifespan_s: u64) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    format!("Bearer {}", token::signed(KEY, user, now, now + lifespan_s))
}

fn get(cluster: &Cluster, name: &str, query: &str, headers: &[(&str, &str)]) -> http::Response {
    let path = format!("/events?follow=false&{query}");
    http::get_at(http::controller(cluster, name), &path, headers).unwrap()
}

fn subscribe(cluster: &Cluster, name: &str, query: &str, token: &str) -> BufReader<TcpStream> {
    let (address, path) = (http::controller(cluster, name), format!("/events?{query}"));
    let (head, body) = http::open_at(address, &path, &[("Authorization", token)]).unwrap();
    assert_eq!((head.status, head.header("content-type")), (200, Some("text/event-stream")));
    body
}

/// The data of a stream's messages.
fn data(stream: impl BufRead) -> impl Iterator<Item = Value> {
    let lines = stream.lines().map(Result::unwrap);
    lines.filter_map(|line| Some(serde_json::from_str(line.strip_prefix("data: ")?).unwrap()))
}

#[test]
fn a_user_follows_events_through_the_loss_of_any_controller() {
    let Some(cluster) = start(ClusterSpec::replicated(), "") else { return };
    let (root, alice, token) = (cluster.client(), alice(&cluster), bearer(ALICE, 600));
    let follower = Follower::start(&cluster, &alice, "followed");
    let script = format!("srun true; {UNTIL_FINISHED}; exit 3");
    let job = alice.sbatch(&["-H", "-J", HOSTILE, "-w", "n1"], &script);
    let id = job.to_string();
    alice.run("scontrol", &["update", &format!("JobId={id}"), "Comment=x"]).ok();
    alice.run("scontrol", &["release", &id]).ok();
    follower.until(|event| event["type"] == "step.finished");
    // The follower reads from the first controller, which need not lead.
    let mut victims = vec![cluster.wait_leader(), "c1".to_owned()];
    victims.dedup();
    for (victim, verb) in victims.iter().zip(["suspend", "resume"]) {
        cluster.kill(victim);
        root.run("scontrol", &[verb, &id]).ok();
        cluster.start_daemon(victim);
    }
    if victims.len() == 1 {
        root.run("scontrol", &["resume", &id]).ok();
    }
    root.run("scontrol", &["update", "NodeName=n2", "State=DRAIN", "Reason=bad fan"]).ok();
    finish(&cluster, job);
    let followed = follower.until(|event| event["type"] == "job.finished");

    let own: Vec<Value> = followed.iter().filter(|it| it["job_id"] == job).cloned().collect();
    let expected = "job.submitted job.changed job.released job.started step.started step.finished \
                    job.suspended job.resumed job.finished";
    assert_eq!(field(&own, "type").join(" "), expected);
    assert!(own.iter().all(|event| event["name"] == HOSTILE && event["user"] == ALICE), "{own:?}");
    for name in cluster.controller_names() {
        let served = eventually("a controller to serve events", || {
            let address = http::controller(&cluster, &name);
            let response = http::get_at(address, "/events?follow=0", &[("Authorization", &token)]);
            response.ok().filter(|response| response.head.status == 200).ok_or(&name)
        });
        assert_eq!(data(served.body.as_bytes()).take(followed.len()).collect::<Vec<_>>(), followed);
    }

    let cursor = field(&own, "cursor")[5];
    assert_eq!(listed(&cluster, &alice, &["--since", cursor, "--job", &id]), own[6..]);
    let headers = [("Authorization", &*token), ("Last-Event-ID", cursor)];
    let resumed = get(&cluster, "c2", "since=oldest&type=job", &headers).ok();
    assert_eq!(data(resumed.as_bytes()).collect::<Vec<_>>(), own[6..]);
    let line = events(&cluster, &alice, &["-t", "job.finished", "-u", ALICE, "-w", "n[1-9]"]).ok();
    assert!(line.contains(&format!(" job.finished JobId={job} State=FAILED ExitCode=3:0 ")));
    assert!(line.ends_with("JobName=\"a\\\"<b>\\n\\ndata: {}\\r\\u{1b}[2J\"\n"), "{line}");
    let nodes = events(&cluster, &alice, &["--node", "n2"]).ok();
    assert!(nodes.contains(" NodeName=n2 State=IDLE+DRAIN Reason=\"bad fan\"\n"), "{nodes}");

    let piped = format!("set -o pipefail; {} events --follow | head -1", program(&cluster));
    let ran = alice.run("bash", &["-c", &piped]);
    assert_eq!((ran.status, ran.out.lines().count(), &*ran.err), (0, 1, ""));
    cluster.assert_healthy();
}

#[test]
fn readers_see_only_their_own_and_are_told_of_gaps() {
    let shape = ClusterSpec::small().nodes(1).line("PrivateData=jobs,nodes,partitions,usage");
    let Some(cluster) = start(shape, "SnapshotEvery=10\n") else { return };
    let (root, alice, bob) = (cluster.client(), alice(&cluster), cluster.client().user(BOB));
    let token = bearer(ALICE, 600);
    let headers = [("Authorization", &*token)];
    let expiring = subscribe(&cluster, "c1", "since=now", &bearer(BOB, 3));
    let live = subscribe(&cluster, "c1", "since=now", &token);
    let jobs = [&bob, &alice].map(|client| client.sbatch(&["-o", "/dev/null"], "true"));
    ended(&root, jobs[0]);
    let seen: Vec<Value> = data(live).take(3).collect();
    assert_eq!(field(&seen, "type"), ["job.submitted", "job.started", "job.finished"]);
    assert_eq!(field(&seen, "user"), [ALICE; 3]);
    assert_eq!(listed(&cluster, &alice, &["--type", "job,step,node,partition"]), seen);
    assert_eq!(listed(&cluster, &root, &["--type", "job.submitted"]).len(), 2);

    let cursor = field(&seen, "cursor")[0];
    let [id, epoch, ..] = cursor.split('-').collect::<Vec<_>>()[..] else { panic!("{cursor}") };
    let refuses = |since: &str, status: i32, code: u16, text: &str| {
        let ran = events(&cluster, &alice, &["--follow", "--since", since]);
        assert!(ran.status == status && ran.out.is_empty() && ran.err.contains(text), "{ran:?}");
        let response = get(&cluster, "c1", &format!("since={since}"), &headers);
        assert!(response.head.status == code && response.body.contains(text), "{response:?}");
    };
    refuses("yesterday", 2, 400, "invalid cursor");
    refuses(&format!("{id}-1-1-0"), 4, 409, "another epoch");
    refuses(&format!("{id}-{epoch}-99999999-0"), 4, 409, "beyond the end");
    assert_eq!(get(&cluster, "c1", "", &[]).head.status, 401);
    let with_token = |expires_s| {
        let client = alice.clone().with("SLURM_JWT", &token::signed(KEY, ALICE, 1, expires_s));
        events(&cluster, &client, &["--json", "--type", "job"])
    };
    assert_eq!(parse(&with_token(u64::from(u32::MAX)).ok()), seen);
    assert!(with_token(2).refused().contains("renew SLURM_JWT"));

    // Streams that nobody reads reach their user's limit, and affect neither others nor a shutdown.
    let path = "/events?since=now";
    let open = || http::open_at(http::controller(&cluster, "c1"), path, &headers).unwrap();
    let idle: Vec<_> = (0..17).map(|_| open()).collect();
    assert_eq!(idle[16].0.status, 429);
    let from_file = ["--cursor-file", "cursor", "--type", "job.submitted"];
    assert_eq!(listed(&cluster, &bob, &from_file).len(), 1);
    for _ in 0..12 {
        bob.sbatch(&["-H"], "true");
    }
    assert_eq!(listed(&cluster, &bob, &from_file).len(), 12);
    assert_eq!(data(expiring).last().unwrap()["error"], "unauthorized");
    listed(&cluster, &bob, &from_file);

    // A restart retains only the entries after the last snapshot.
    cluster.stop("c1");
    cluster.start_daemon("c1");
    cluster.wait_leader();
    let after = bob.sbatch(&["-H"], "true");
    refuses(cursor, 3, 410, "has expired");
    let resumed = listed(&cluster, &bob, &from_file);
    assert_eq!(field(&resumed, "job"), [after.to_string()]);
    cluster.assert_healthy();
}

#[test]
fn streams_end_without_a_quorum_and_obey_a_reconfigure() {
    if !full_matrix() {
        return skip("waits for timeouts");
    }
    let Some(cluster) = start(ClusterSpec::replicated().line("MinJobAge=2"), "") else { return };
    let (root, alice, token) = (cluster.client(), alice(&cluster), bearer(ALICE, 600));
    let bob = cluster.client().user(BOB);
    let purged = bob.sbatch(&["-o", "/dev/null"], "true");
    eventually("the purge", || root.find_job(purged).err().ok_or("the job is still listed"));
    assert_eq!(listed(&cluster, &alice, &["--user", BOB]).len(), 3);
    let follower = Follower::start(&cluster, &alice, "followed");
    let streams =
        ["c1", "c2", "c3"].map(|name| subscribe(&cluster, name, "since=now&type=job", &token));

    let conf = fs::read_to_string(cluster.slurm_conf()).unwrap();
    fs::write(cluster.slurm_conf(), conf + "PrivateData=jobs\n").unwrap();
    root.run("scontrol", &["reconfigure"]).ok();
    for name in cluster.controller_names() {
        eventually("a controller to reload its files", || {
            let body = get(&cluster, &name, "type=job", &[("Authorization", &token)]).ok();
            if body.contains("data:") { Err(body) } else { Ok(()) }
        });
    }
    bob.sbatch(&["-H"], "true");
    let own = alice.sbatch(&["-o", "/dev/null"], UNTIL_FINISHED);
    reaches(&alice, own, "RUNNING");
    let mut streams = streams.map(data);
    for stream in &mut streams {
        assert_eq!(stream.next().unwrap()["job_id"], own);
    }
    assert_eq!(listed(&cluster, &alice, &["--user", BOB]).len(), 0);
    assert_eq!(listed(&cluster, &bob, &["--job", &purged.to_string()]).len(), 3);

    cluster.kill("c2");
    cluster.kill("c3");
    let [alone, ..] = streams;
    assert_eq!(alone.last().unwrap()["error"], "unavailable");
    assert!(events(&cluster, &alice, &[]).refused().contains("no quorum"));
    cluster.kill("c1");
    cluster.controller_names().iter().for_each(|name| cluster.start_daemon(name));
    finish(&cluster, own);
    let mut followed = follower.until(|it| it["job_id"] == own && it["type"] == "job.finished");
    followed.retain(|event| event["job_id"] == own);
    assert_eq!(field(&followed, "type"), ["job.submitted", "job.started", "job.finished"]);
    cluster.assert_healthy();
}

#[test]
fn a_reader_that_stalls_is_disconnected_and_can_resume() {
    if !full_matrix() {
        return skip("waits for the write timeout");
    }
    let shape = ClusterSpec::small().line("MaxArraySize=10001").line("MaxJobCount=50000");
    let Some(cluster) = start(shape, "") else { return };
    let (alice, token) = (alice(&cluster), bearer(ALICE, 600));
    let stalled: Vec<_> = (0..16).map(|_| subscribe(&cluster, "c1", "since=now", &token)).collect();
    let array =
        alice.sbatch(&["--array=0-10000", "--begin=now+1day", "-J", &"x".repeat(900)], "true");
    // In parts, so that a debug build answers each within MessageTimeout.
    for first in (0..10_000).step_by(1_000) {
        let tasks = format!("{array}_[{first}-{}]", first + 999);
        alice.run("scontrol", &["hold", &tasks]).ok();
        alice.run("scancel", &[&tasks]).ok();
    }
    alice.run("scancel", &[&array.to_string()]).ok();
    eventually("a reader to be disconnected", || {
        let status = get(&cluster, "c1", "since=now", &[("Authorization", &token)]).head.status;
        if status == 200 { Ok(()) } else { Err(status) }
    });
    let finished = listed(&cluster, &alice, &["--type", "job.finished"]);
    assert_eq!(field(&finished, "state"), vec!["CANCELLED"; 10_001]);
    drop(stalled);
    cluster.assert_healthy();
}
