//! Commands that a follower forwards while leaders die take effect once, and report success.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::{fs, thread};

use flurm_tests::accounting::Accounting;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, Release, eventually, skip};

use super::flurm;
use crate::operations::members::Stop;
use crate::{alice, first_text};

/// Writes a line for each signal 40. Real-time signals are queued, so none is merged with another.
const COUNT_SIGNALS: &str = "exec python3 -u -c 'import signal
signal.pthread_sigmask(signal.SIG_BLOCK, [40])
print(0, file=open(\"ready\", \"w\"), flush=True)
while True: print(signal.sigwait([40]))' > signals";

fn run(client: &Client, line: &str) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    client.run(words[0], &words[1..]).ok()
}

/// Repeats each command on a thread while leaders are killed, and returns how often each ran. The
/// clients talk to c1, which stays up.
fn under_kills<const N: usize>(cluster: &Cluster, commands: [&(dyn Fn() + Sync); N]) -> [usize; N] {
    let kills = std::env::var("FLURM_KILLS").map_or(2, |text| text.parse().unwrap());
    let (stop, counts) = (&AtomicBool::new(false), [(); N].map(|()| AtomicUsize::new(0)));
    let read = || counts.each_ref().map(|count| count.load(Ordering::Relaxed));
    thread::scope(|scope| {
        let _stopping = Stop(stop);
        for (command, count) in commands.iter().zip(&counts) {
            scope.spawn(move || {
                let _stopping = Stop(stop);
                while !stop.load(Ordering::Relaxed) {
                    command();
                    count.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        for _ in 0..kills {
            let leader = eventually("c1 follows", || match cluster.wait_leader() {
                leader if leader != "c1" => Ok(leader),
                _ => Err(cluster.client().run("scontrol", &["takeover", "1"]).err),
            });
            let before = read();
            eventually("every client is served", || {
                assert!(!stop.load(Ordering::Relaxed), "a command failed");
                read().iter().zip(before).all(|(now, then)| *now > then).then_some(()).ok_or("no")
            });
            cluster.kill(&leader);
            cluster.start_daemon(&leader);
        }
    });
    read()
}

/// Leaves time for an election on an overloaded machine.
fn start(accounting: Accounting) -> Cluster {
    let shape =
        ClusterSpec::replicated().nodes(1).line("MessageTimeout=60").line("MaxNodeCount=64");
    Cluster::prepared(&shape.accounting(accounting), |dir| {
        append(&dir.join("flurm.conf"), "HoldTime=50s\n")
    })
}

fn append(path: &Path, line: &str) {
    fs::write(path, fs::read_to_string(path).unwrap() + line).unwrap();
}

fn reserve(root: &Client, name: &str) -> String {
    let options = "starttime=now+9days duration=1 users=root nodes=n1 flags=overlap";
    run(root, &format!("scontrol create reservation {options}{name}"))
}

fn added_minutes(root: &Client) -> usize {
    let shown = run(root, "env SLURM_TIME_FORMAT=%s scontrol -o show reservation");
    assert_eq!(shown.lines().count(), 1, "{shown}");
    let time = |key| shown.split(' ').find_map(|it| it.strip_prefix(key)?.parse::<usize>().ok());
    (time("EndTime=").unwrap() - time("StartTime=").unwrap()) / 60 - 1
}

#[test]
fn commands_take_effect_once_across_leader_kills() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = start(Accounting::Embedded);
    let (root, user) = (&cluster.client(), &alice(&cluster));
    let job = user.sbatch(&["-t", "60"], COUNT_SIGNALS);
    first_text(&cluster.work().join("ready"));
    reserve(root, " reservationname=long");
    let lengthen = || _ = run(root, "scontrol update reservationname=long duration+=1");
    let signal = || _ = run(user, &format!("scancel --batch --signal=40 {job}"));
    let create = || {
        let created = reserve(root, "");
        let name = created.split_whitespace().last().unwrap();
        run(root, &format!("scontrol delete reservationname={name}"));
        run(root, "scontrol create nodename=x[1-20] cpus=1 state=cloud");
        run(root, "scontrol delete nodename=x[1-20]");
    };
    let account = || {
        run(root, "sacctmgr -i add account brief");
        run(root, "sacctmgr -i delete account brief");
    };
    let [lengthened, signalled, ..] =
        under_kills(&cluster, [&lengthen, &signal, &create, &account]);
    assert_eq!(added_minutes(root), lengthened);
    eventually("each signal arrives once", || {
        let count = fs::read_to_string(cluster.work().join("signals")).unwrap().lines().count();
        (count == signalled).then_some(()).ok_or(format!("{count} of {signalled}"))
    });
}

#[test]
fn each_reconfigure_and_rollback_makes_one_configuration() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = start(Accounting::None);
    append(&cluster.slurm_conf(), "MaxArraySize=77\n");
    let root = &cluster.client();
    let reconfigure = || _ = run(root, "scontrol reconfigure");
    let roll_back = || {
        let reply = flurm(root, &["conf", "rollback"]).ok();
        let serial = reply.split("in force as number ").nth(1).and_then(|it| it.split('.').next());
        serial.unwrap().parse::<usize>().unwrap()
    };
    reconfigure();
    let first = roll_back();
    let both = || {
        reconfigure();
        roll_back();
    };
    let [rounds] = under_kills(&cluster, [&both]);
    assert_eq!(roll_back() - first, 2 * rounds + 1);
}

/// Slurm's `auth/slurm` tokens are equal for equal messages within a second.
#[test]
fn identical_commands_all_apply_with_auth_slurm() {
    if against_slurm() {
        return skip("tests request keys");
    }
    let cluster = Cluster::start(&ClusterSpec::small().auth_slurm());
    let root = cluster.client().release(Release::V24_11);
    reserve(&root, " reservationname=long");
    let lines = "update reservationname=long duration+=1\n".repeat(10);
    root.run_with_input("scontrol", &[], &lines).ok();
    assert_eq!(added_minutes(&root), 10);
}
