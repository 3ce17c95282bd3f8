//! Listings that are cached and streamed, and `last_update`.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Stdio;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, Release, eventually, full_matrix, skip};

use crate::{ALICE, BOB, alice, each_release};

/// More records than are listed without the cache.
const TASKS: usize = 140;
const COMMENT_BYTES: usize = 1_000;
/// Two such paths make a listing of [`TASKS`] records larger than 1 MiB.
const PATH_BYTES: usize = 4_000;

/// Submits a held array with a record for each task.
fn divided_array(client: &Client, tasks: usize) -> u32 {
    let comment = format!("--comment={}", "c".repeat(COMMENT_BYTES));
    let (array, path) = (format!("--array=1-{tasks}"), "/p".repeat(PATH_BYTES / 2));
    let id =
        client.sbatch(&["-H", "-J", "old", "-o", &path, "-e", &path, &array, &comment], "true");
    client.run("scontrol", &["update", &format!("JobId={id}_[2-{tasks}]"), "Nice=1"]).ok();
    id
}

/// Returns the listed task IDs with their job names, in order.
fn tasks(client: &Client, filter: &[&str]) -> Vec<(usize, String)> {
    let listed = client.run("squeue", &[&["-hr", "-o", "%K %j %k"], filter].concat()).ok();
    let task = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        assert_eq!(words[2].len(), COMMENT_BYTES);
        (words[0].parse().unwrap(), words[1].to_owned())
    };
    let mut tasks: Vec<_> = listed.lines().map(task).collect();
    tasks.sort();
    tasks
}

fn unchanged(count: usize) -> Vec<(usize, String)> {
    (1..=count).map(|task| (task, "old".to_owned())).collect()
}

#[test]
fn a_large_listing_shows_each_change() {
    each_release(&ClusterSpec::small().nodes(1), |_, client| {
        let id = divided_array(client, TASKS);
        let mut expected = unchanged(TASKS);
        assert_eq!(tasks(client, &[]), expected);
        client.run("scontrol", &["update", &format!("JobId={id}_70"), "JobName=new"]).ok();
        client.run("scancel", &[&format!("{id}_100")]).ok();
        expected[69].1 = "new".into();
        expected.remove(99);
        for filter in [&[][..], &["-u", ALICE], &["-j", &id.to_string()]] {
            assert_eq!(tasks(client, filter), expected, "{filter:?}");
        }
        assert_eq!(tasks(client, &["-u", BOB]), []);
        client.run("scancel", &[&id.to_string()]).ok();
        assert_eq!(tasks(client, &[]), []);
    });
}

#[test]
fn clients_of_22_05_accept_the_credential_of_a_large_listing() {
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1));
    let client = alice(&cluster).release(Release::V22_05);
    divided_array(&client, TASKS);
    // With this option, the client refuses a credential that does not cover the body.
    let conf = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let strict = "CommunicationParameters=block_zero_hash,";
    fs::write(cluster.slurm_conf(), conf.replace("CommunicationParameters=", strict)).unwrap();
    assert_eq!(tasks(&client, &[]), unchanged(TASKS));
}

#[test]
fn an_unchanged_listing_is_not_sent_again() {
    each_release(&ClusterSpec::small().nodes(1), |_, client| {
        let id = client.sbatch(&["-H", "-J", "old"], "true");
        // An interactive scontrol keeps its copy between commands.
        let session = |input: &str| client.run_with_input("scontrol", &["-v"], input).ok();
        for table in ["job", "node", "partition"] {
            eventually(&format!("the second {table} listing is skipped"), || {
                let printed = session(&format!("show {table}\nshow {table}\n"));
                if printed.contains("no change in data") { Ok(()) } else { Err(printed) }
            });
        }
        let printed = session(&format!("show job\nupdate JobId={id} JobName=new\nshow job\n"));
        assert!(printed.contains(&format!("JobId={id} JobName=new")), "{printed}");
        client.run("scancel", &[&id.to_string()]).ok();
    });
}

/// Sends the request of an squeue to the controller, and returns once the reply has begun.
fn stalled_reader(cluster: &Cluster) -> TcpStream {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let conf = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let line = conf.lines().find(|line| line.starts_with("SlurmctldPort=")).unwrap();
    let own = format!("SlurmctldPort={}", listener.local_addr().unwrap().port());
    let path = cluster.folder.join("stalled.conf");
    fs::write(&path, conf.replace(line, &own)).unwrap();
    let client = alice(cluster).release(Release::V22_05);
    let client = client.with("SLURM_CONF", path.to_str().unwrap());
    let mut squeue = client.command("squeue", &["--local"]).stderr(Stdio::null()).spawn().unwrap();
    let (mut from, _) = listener.accept().unwrap();
    let mut length = [0; 4];
    from.read_exact(&mut length).unwrap();
    let mut request = vec![0; u32::from_be_bytes(length) as usize];
    from.read_exact(&mut request).unwrap();
    drop((from, listener));
    squeue.wait().unwrap();
    let port = line["SlurmctldPort=".len()..].parse::<u16>().unwrap();
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.write_all(&[&length[..], &request].concat()).unwrap();
    stream.read_exact(&mut length).unwrap();
    assert!(u32::from_be_bytes(length) > 8_000_000, "the reply exceeds the sockets' buffers");
    stream
}

#[test]
fn stalled_readers_do_not_block_another_users_listing() {
    if against_slurm() || !full_matrix() {
        return skip("slow; tests a limit of FLURM");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1));
    divided_array(&alice(&cluster), 1_000);
    let stalled: Vec<TcpStream> = (0..8).map(|_| stalled_reader(&cluster)).collect();
    assert_eq!(tasks(&cluster.client().user(BOB), &[]), unchanged(1_000));
    drop(stalled);
    assert_eq!(tasks(&alice(&cluster), &[]), unchanged(1_000));
    cluster.assert_healthy();
}
