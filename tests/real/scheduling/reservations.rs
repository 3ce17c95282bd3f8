//! Reservations: access, timing, flags and display.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, Record, Release, eventually, releases, skip};

use crate::{ALICE, BOB, alice, each_release, ended, reaches, unix_time, with_releases};

/// Clients of the same release for root and for a second user.
fn others(cluster: &Cluster, client: &Client) -> (Client, Client) {
    let client = |user: Option<&str>| {
        let other = cluster.client().release(client.of_release());
        match user {
            Some(user) => other.user(user),
            None => other,
        }
    };
    (client(None), client(Some(BOB)))
}

fn create(root: &Client, words: &[&str]) -> flurm_tests::client::Ran {
    root.run("scontrol", &[&["create", "reservation"], words].concat())
}

fn shown(client: &Client, name: &str) -> Record {
    Record::parse(&client.run("scontrol", &["show", "reservation", name]).ok())
}

/// Waits until a job's pending reason starts with `reason`.
#[track_caller]
fn wait_reason(client: &Client, id: u32, reason: &str) {
    eventually(&format!("job {id} waits for {reason}"), || {
        let record = client.job(id);
        if record.get("Reason").starts_with(reason) { Ok(()) } else { Err(record) }
    });
}

#[test]
fn only_allowed_users_run_on_reserved_nodes() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let (root, bob) = others(cluster, client);
        let for_alice = format!("Users={ALICE}");
        let words = ["ReservationName=r", "StartTime=now", "Duration=60", &for_alice, "Nodes=n1"];
        let output = create(&root, &words).ok();
        assert_eq!(output.trim(), "Reservation created: r");
        let record = shown(client, "r");
        assert_eq!((record.get("State"), record.get("Nodes")), ("ACTIVE", "n1"));
        assert_eq!((record.get("Users"), record.get("NodeCnt")), (ALICE, "1"));
        assert_eq!(record.get("Duration"), "01:00:00");
        eventually("the node is shown as reserved", || {
            let state = client.run("sinfo", &["-h", "-n", "n1", "-o", "%T"]).ok();
            if state.trim() == "reserved" { Ok(()) } else { Err(state) }
        });
        let waiting = bob.sbatch(&["-w", "n1", "-t", "5"], "exit 0");
        wait_reason(&bob, waiting, "ReqNodeNotAvail");
        let elsewhere = bob.sbatch(&["-t", "5"], "exit 0");
        assert_eq!(ended(&bob, elsewhere).get("NodeList"), "n2");
        let output = bob.try_sbatch(&["--reservation=r"], "exit 0").refused();
        assert!(output.contains("Access denied to requested reservation"), "{output}");
        let output = client.try_sbatch(&["--reservation=none"], "exit 0").refused();
        assert!(output.contains("Requested reservation is invalid"), "{output}");
        let own = client.sbatch(&["--reservation=r", "-t", "5"], "sleep 300");
        let record = reaches(client, own, "RUNNING");
        assert_eq!((record.get("NodeList"), record.get("Reservation")), ("n1", "r"));
        let delete = || root.run("scontrol", &["delete", "ReservationName=r"]);
        let output = delete().refused();
        assert!(output.contains("Requested reservation is in use"), "{output}");
        client.run("scancel", &[&own.to_string()]).ok();
        ended(client, own);
        eventually("the reservation is deleted", || {
            let ran = delete();
            if ran.status == 0 { Ok(()) } else { Err(ran.err) }
        });
        assert_eq!(ended(&bob, waiting).get("NodeList"), "n1");
        cluster.wait_idle();
    });
}

#[test]
fn a_job_names_several_reservations_and_runs_in_one() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let (root, _) = others(cluster, client);
        let users = format!("Users={ALICE}");
        for (name, nodes) in [("r", "Nodes=n1"), ("s", "Nodes=n2")] {
            let name = format!("ReservationName={name}");
            create(&root, &[&name, "StartTime=now", "Duration=60", &users, nodes]).ok();
        }
        let output = client.try_sbatch(&["--reservation=r,none"], "exit 0").refused();
        assert!(output.contains("Requested reservation is invalid"), "{output}");
        let options = ["--reservation=s,r", "-t5", "--exclusive", "-o", "/dev/null"];
        let jobs = [(); 2].map(|()| client.sbatch(&options, "sleep 300"));
        let mut nodes = jobs.map(|job| {
            let record = reaches(client, job, "RUNNING");
            assert_eq!(record.get("Reservation"), "s,r");
            record.get("NodeList").to_owned()
        });
        nodes.sort();
        assert_eq!(nodes, ["n1", "n2"]);
        for job in jobs {
            client.run("scancel", &[&job.to_string()]).ok();
            ended(client, job);
        }
        for name in ["r", "s"] {
            root.run("scontrol", &["delete", &format!("ReservationName={name}")]).ok();
        }
        cluster.wait_idle();
    });
}

#[test]
fn no_job_is_started_that_would_run_into_a_reservation() {
    each_release(&ClusterSpec::small().nodes(1), |cluster, client| {
        let (root, _) = others(cluster, client);
        let words = ["ReservationName=later", "StartTime=now+20minutes", "Duration=60"];
        create(&root, &[&words[..], &["Users=root", "Nodes=ALL", "Flags=MAINT"]].concat()).ok();
        let record = shown(client, "later");
        assert_eq!(record.get("State"), "INACTIVE");
        assert_eq!(record.get("Flags"), "MAINT,SPEC_NODES,ALL_NODES");
        let long = client.sbatch(&["-t", "30"], "exit 0");
        wait_reason(client, long, "ReqNodeNotAvail");
        let short = client.sbatch(&["-t", "10"], "exit 0");
        assert_eq!(ended(client, short).get("JobState"), "COMPLETED");
        let change = ["update", "ReservationName=later", "StartTime=now"];
        root.run("scontrol", &change).ok();
        eventually("the node is in maintenance", || {
            let state = client.run("sinfo", &["-h", "-o", "%T"]).ok();
            if state.trim() == "maint" { Ok(()) } else { Err(state) }
        });
        root.run("scontrol", &["delete", "ReservationName=later"]).ok();
        assert_eq!(ended(client, long).get("JobState"), "COMPLETED");
        cluster.wait_idle();
    });
}

#[test]
fn invalid_reservations_are_refused() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let (root, _) = others(cluster, client);
        let times = ["StartTime=now", "Duration=10"];
        let refused = |by: &Client, words: &[&str], wanted: &str| {
            let output = create(by, &[&times, words].concat()).refused();
            assert!(output.contains(wanted), "{words:?}: {output}");
        };
        refused(client, &["Users=root", "Nodes=n1"], "Invalid user id");
        refused(&root, &["Users=nobody-at-all", "Nodes=n1"], "Unspecified error");
        refused(&root, &["Users=root", "Nodes=n9"], "Invalid node name specified");
        refused(&root, &["Users=root", "Nodes=n1", "PartitionName=no"], "Invalid partition name");
        create(&root, &[&times, &["ReservationName=one", "Users=root", "Nodes=n1"][..]].concat())
            .ok();
        let whole = ["update", "ReservationName=one", "Flags=PART_NODES"];
        let output = root.run("scontrol", &whole).refused();
        assert!(output.contains("Invalid partition name"), "{output}");
        let again = ["ReservationName=one", "Users=root", "Nodes=n2"];
        refused(&root, &again, "Duplicate reservation name");
        let overlaps = ["Users=root", "Nodes=n[1-2]"];
        refused(&root, &overlaps, "Requested reservation overlaps with another reservation");
        let counted = create(&root, &[&times, &["Users=root", "NodeCnt=1"][..]].concat()).ok();
        let name = counted.trim().rsplit(' ').next().unwrap().to_owned();
        assert!(name.starts_with("root_"), "{counted}");
        assert_eq!(shown(client, &name).get("Nodes"), "n2");
        for name in ["one", &name] {
            root.run("scontrol", &["delete", &format!("ReservationName={name}")]).ok();
        }
        let output = root.run("scontrol", &["delete", "ReservationName=one"]).refused();
        assert!(output.contains("Requested reservation is invalid"), "{output}");
        cluster.wait_idle();
    });
}

#[test]
fn a_reservation_is_kept_through_failover_and_ends_in_time() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::small().controllers(3));
    let (client, root) = (alice(&cluster), cluster.client());
    let words = ["ReservationName=r", "StartTime=now", "Duration=60", "Users=root", "Nodes=n1"];
    create(&root, &words).ok();
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.start_daemon(&leader);
    cluster.wait_leader();
    assert_eq!(shown(&client, "r").get("State"), "ACTIVE");
    let waiting = client.sbatch(&["-w", "n1", "-t", "5"], "exit 0");
    wait_reason(&client, waiting, "ReqNodeNotAvail");
    root.run("scontrol", &["update", "ReservationName=r", "EndTime=now+2"]).ok();
    assert_eq!(ended(&client, waiting).get("NodeList"), "n1");
    eventually("the reservation is purged", || {
        let left = client.run("scontrol", &["show", "reservation"]).out;
        if left.contains("No reservations in the system") { Ok(()) } else { Err(left) }
    });
    cluster.assert_healthy();
}

#[test]
fn jobs_run_until_their_reservation_ends_whatever_their_limit() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let (root, _) = others(cluster, client);
        let user = format!("Users={ALICE}");
        let words = ["ReservationName=r", "StartTime=now", "Duration=60", &user, "Nodes=n1"];
        create(&root, &words).ok();
        let endless = client.sbatch(&["--reservation=r", "-t", "infinite"], "sleep 600");
        let long = client.sbatch(&["--reservation=r", "-t", "90"], "sleep 600");
        assert_eq!(reaches(client, endless, "RUNNING").get("TimeLimit"), "UNLIMITED");
        reaches(client, long, "RUNNING");
        root.run("scontrol", &["update", "ReservationName=r", "EndTime=now+2"]).ok();
        assert_eq!(ended(client, endless).get("JobState"), "TIMEOUT");
        assert_eq!(ended(client, long).get("JobState"), "TIMEOUT");
        cluster.wait_idle();
    });
}

#[test]
fn a_job_may_outlast_its_reservation_where_the_site_lets_it() {
    let shape = ClusterSpec::small().line("ResvOverRun=UNLIMITED");
    each_release(&shape, |cluster, client| {
        let (root, _) = others(cluster, client);
        let user = format!("Users={ALICE}");
        create(&root, &["ReservationName=r", "StartTime=now", "Duration=60", &user, "Nodes=n1"])
            .ok();
        let job = client.sbatch(&["--reservation=r", "-t", "90"], "sleep 600");
        reaches(client, job, "RUNNING");
        root.run("scontrol", &["update", "ReservationName=r", "EndTime=now+1"]).ok();
        std::thread::sleep(std::time::Duration::from_secs(3));
        assert_eq!(client.job(job).get("JobState"), "RUNNING");
        client.run("scancel", &[&job.to_string()]).ok();
        cluster.wait_idle();
        root.run("scontrol", &["delete", "ReservationName=r"]);
    });
}

#[test]
fn max_start_delay_lets_other_jobs_use_reserved_nodes() {
    let shape = ClusterSpec::small()
        .nodes(1)
        .line("PreemptType=preempt/partition_prio")
        .line("PreemptMode=REQUEUE");
    each_release(&shape, |cluster, client| {
        let (root, bob) = others(cluster, client);
        let user = format!("Users={BOB}");
        let words = ["ReservationName=r", "StartTime=now", "Duration=60", &user, "Nodes=n1"];
        create(&root, &[&words[..], &["MaxStartDelay=1"]].concat()).ok();
        assert_eq!(shown(client, "r").get("MaxStartDelay"), "00:01:00");
        let patient = client.sbatch(&["-n4", "-t5", "--signal=R:USR1@90"], "sleep 300");
        wait_reason(client, patient, "ReqNodeNotAvail");
        let once = ["-n4", "-t5", "--no-requeue", "--signal=R:USR1@2"];
        let borrower = client.sbatch(&once, "sleep 300");
        reaches(client, borrower, "RUNNING");
        let own = bob.sbatch(&["-n4", "-t5", "--reservation=r"], "exit 0");
        assert_eq!(ended(&bob, own).get("JobState"), "COMPLETED");
        assert_eq!(ended(client, borrower).get("JobState"), "PREEMPTED");
        client.run("scancel", &[&patient.to_string()]).ok();
        root.run("scontrol", &["delete", "ReservationName=r"]).ok();
        cluster.wait_idle();
    });
}

#[test]
fn flags_of_reservations_have_their_effect() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let (root, _) = others(cluster, client);
        let user = format!("Users={ALICE}");
        let words = ["ReservationName=m", "StartTime=now", "Duration=10", &user, "Nodes=n1"];
        create(&root, &[&words, &["Flags=MAGNETIC,HOURLY"][..]].concat()).ok();
        let flags = shown(client, "m").get("Flags").to_owned();
        assert!(flags.contains("HOURLY") && flags.contains("MAGNETIC"), "{flags}");
        let drawn = client.sbatch(&["-w", "n1", "-t", "1"], "exit 0");
        assert_eq!(ended(client, drawn).get("JobState"), "COMPLETED");
        let update = |change: &str| {
            root.run("scontrol", &["update", "ReservationName=m", change]).ok();
            shown(client, "m").get("Duration").to_owned()
        };
        assert_eq!(update("Duration+=5"), "00:15:00");
        assert_eq!(update("Duration-=3"), "00:12:00");
        update("Flags-=MAGNETIC");
        let barred = client.sbatch(&["-w", "n1", "-t", "1"], "exit 0");
        wait_reason(client, barred, "ReqNodeNotAvail");
        root.run("scontrol", &["delete", "ReservationName=m"]).ok();
        assert_eq!(ended(client, barred).get("JobState"), "COMPLETED");
        cluster.wait_idle();
    });
}

#[test]
fn reservations_support_licenses_time_float_and_purge_comp() {
    let shape = ClusterSpec::small().nodes(3).line("Licenses=app:2");
    each_release(&shape, |cluster, client| {
        let (root, bob) = others(cluster, client);
        let user = format!("Users={ALICE}");
        let times = ["StartTime=now", "Duration=10", &user];
        let make = |words: &[&str]| create(&root, &[&times, words].concat());
        let remove = |name: &str| {
            root.run("scontrol", &["delete", &format!("ReservationName={name}")]).ok();
        };
        make(&["ReservationName=lic", "Licenses=app:2", "Flags=ANY_NODES"]).ok();
        assert_eq!(shown(client, "lic").get("Licenses"), "app:2");
        let barred = bob.sbatch(&["-L", "app", "-t1"], "exit 0");
        wait_reason(&bob, barred, "Licenses");
        let own = client.sbatch(&["--reservation=lic", "-L", "app:2", "-t1"], "exit 0");
        assert_eq!(ended(client, own).get("JobState"), "COMPLETED");
        remove("lic");
        assert_eq!(ended(&bob, barred).get("JobState"), "COMPLETED");
        // The reservation always starts 15 minutes from now, so longer jobs never start.
        let float = ["ReservationName=f", "StartTime=now+15minutes", "Duration=60", &user];
        create(&root, &[&float[..], &["Nodes=ALL", "Flags=TIME_FLOAT"]].concat()).ok();
        let long = bob.sbatch(&["-t30"], "exit 0");
        let short = bob.sbatch(&["-t5"], "exit 0");
        assert_eq!(ended(&bob, short).get("JobState"), "COMPLETED");
        wait_reason(&bob, long, "");
        assert_eq!(bob.job(long).get("JobState"), "PENDING");
        remove("f");
        assert_eq!(ended(&bob, long).get("JobState"), "COMPLETED");
        make(&["ReservationName=p", "NodeCnt=1", "Flags=PURGE_COMP=00:00:02,WEEKDAY"]).ok();
        let today = unix_time(&bob.job(long), "EndTime");
        eventually("the idle reservation moves on to its next day", || {
            let next = shown(client, "p");
            if unix_time(&next, "StartTime") > today + 12 * 3600 { Ok(()) } else { Err(next) }
        });
        let flags = shown(client, "p").get("Flags").to_owned();
        assert!(flags.contains("WEEKDAY") && flags.contains("PURGE_COMP"), "{flags}");
        root.run("scontrol", &["update", "ReservationName=p", "skip"]).ok();
        remove("p");
        cluster.wait_idle();
    });
}

#[test]
fn user_resv_delete_lets_only_its_users_delete_a_reservation() {
    let cluster =
        Cluster::start(&ClusterSpec::small().line("SlurmctldParameters=user_resv_delete"));
    let words = ["ReservationName=r", "StartTime=now", "Duration=60", "Users=daemon", "NodeCnt=1"];
    create(&cluster.client(), &words).ok();
    crate::alice(&cluster).run("scontrol", &["delete", "ReservationName=r"]).refused();
    cluster.client().user(BOB).run("scontrol", &["delete", "ReservationName=r"]).ok();
}

#[test]
fn nodes_of_reservations_are_replaced() {
    each_release(&ClusterSpec::small().nodes(3), |cluster, client| {
        let (root, _) = others(cluster, client);
        let words = ["ReservationName=r", "StartTime=now", "Duration=60", "Groups=daemon"];
        // 22.05 has no `USER_DELETE`.
        let deletes = client.of_release() != Release::V22_05;
        let flags = if deletes { "Flags=REPLACE,USER_DELETE" } else { "Flags=REPLACE" };
        create(&root, &[&words[..], &["NodeCnt=1", flags]].concat()).ok();
        assert_eq!(shown(client, "r").get("Nodes"), "n1");
        let output = client.run("scontrol", &["delete", "ReservationName=r"]).refused();
        assert!(output.contains("Invalid user id") || output.contains("denied"), "{output}");
        let bob = cluster.client().release(client.of_release()).user(BOB);
        let own = bob.sbatch(&["--reservation=r", "-t5"], "sleep 300");
        assert_eq!(reaches(&bob, own, "RUNNING").get("NodeList"), "n1");
        let replaced = |node: &str| {
            eventually(&format!("{node} is the replacement"), || {
                let nodes = shown(client, "r").get("Nodes").to_owned();
                if nodes == node { Ok(()) } else { Err(nodes) }
            });
        };
        replaced("n2");
        root.run("scontrol", &["update", "NodeName=n2", "State=DOWN", "Reason=test"]).ok();
        replaced("n3");
        root.run("scontrol", &["update", "NodeName=n2", "State=RESUME"]).ok();
        bob.run("scancel", &[&own.to_string()]).ok();
        ended(&bob, own);
        eventually("its user deletes it", || {
            let who = if deletes { &bob } else { &root };
            let ran = who.run("scontrol", &["delete", "ReservationName=r"]);
            if ran.status == 0 { Ok(()) } else { Err(ran.err) }
        });
        cluster.wait_idle();
    });
}

#[test]
fn cores_of_a_node_are_reserved() {
    each_release(&ClusterSpec::small().nodes(1), |cluster, client| {
        let (root, bob) = others(cluster, client);
        let user = format!("Users={ALICE}");
        let words = ["ReservationName=r", "StartTime=now", "Duration=60", &user, "Nodes=n1"];
        create(&root, &[&words[..], &["CoreCnt=3"]].concat()).ok();
        let output = client.run("scontrol", &["show", "reservation", "r"]).ok();
        let record = Record::parse(&output);
        assert_eq!((record.get("CoreCnt"), record.get("NodeCnt")), ("3", "1"), "{output}");
        assert_eq!((record.get("NodeName"), record.get("CoreIDs")), ("n1", "0-2"), "{output}");
        assert_eq!(record.get("TRES"), "cpu=3", "{output}");
        let large = bob.sbatch(&["-n2", "-t5"], "exit 0");
        let small = bob.sbatch(&["-n1", "-t5"], "exit 0");
        assert_eq!(ended(&bob, small).get("JobState"), "COMPLETED");
        assert_eq!(bob.job(large).get("JobState"), "PENDING");
        bob.run("scancel", &[&large.to_string()]).ok();
        let own = client.sbatch(&["--reservation=r", "-n3", "-t5"], "sleep 300");
        reaches(client, own, "RUNNING");
        let more = client.sbatch(&["--reservation=r", "-n1", "-t5"], "exit 0");
        let beside = bob.sbatch(&["-n1", "-t5"], "exit 0");
        assert_eq!(ended(&bob, beside).get("JobState"), "COMPLETED");
        assert_eq!(client.job(more).get("JobState"), "PENDING");
        client.run("scancel", &[&own.to_string()]).ok();
        assert_eq!(ended(client, more).get("JobState"), "COMPLETED");
        eventually("the reservation is deleted", || {
            let ran = root.run("scontrol", &["delete", "ReservationName=r"]);
            if ran.status == 0 { Ok(()) } else { Err(ran.err) }
        });
        let large = bob.sbatch(&["-n2", "-t5"], "exit 0");
        assert_eq!(ended(&bob, large).get("JobState"), "COMPLETED");
        cluster.wait_idle();
    });
}

#[test]
fn core_counts_apply_per_node() {
    // Later clients send only the total number of cores.
    let releases = releases(&[Release::V22_05]);
    with_releases(&releases, Cluster::start(&ClusterSpec::small()), |cluster, client| {
        let (root, _) = others(cluster, client);
        let words = ["ReservationName=r", "StartTime=now", "Duration=60", "Users=root"];
        let create = |cores: &str| create(&root, &[&words[..], &["Nodes=n[1-2]", cores]].concat());
        create("CoreCnt=1,3").ok();
        let output = client.run("scontrol", &["show", "reservation", "r"]).ok();
        let cores: Vec<&str> = output.lines().filter(|line| line.contains("CoreIDs=")).collect();
        assert_eq!(
            cores,
            ["     NodeName=n1 CoreIDs=0", "     NodeName=n2 CoreIDs=0-2"],
            "{output}"
        );
        root.run("scontrol", &["delete", "ReservationName=r"]).ok();
        let job = client.sbatch(&["-N2", "-n4", "--ntasks-per-node=2", "-t5"], "sleep 300");
        reaches(client, job, "RUNNING");
        let output = create("CoreCnt=1,3").refused();
        assert!(output.contains("Requested nodes are busy"), "{output}");
        create("CoreCnt=1,2").ok();
        root.run("scontrol", &["delete", "ReservationName=r"]).ok();
        client.run("scancel", &[&job.to_string()]).ok();
        ended(client, job);
        cluster.wait_idle();
    });
}

#[test]
fn devices_of_a_node_are_reserved() {
    if against_slurm() {
        return skip("Slurm 22.05 cannot reserve GRES");
    }
    let shape = ClusterSpec::small().nodes(1).line("GresTypes=gpu").node_words("Gres=gpu:3");
    let releases = releases(&[Release::V24_11, Release::V26_05]);
    with_releases(&releases, Cluster::start(&shape), |cluster, client| {
        let (root, bob) = others(cluster, client);
        let user = format!("Users={ALICE}");
        let words = ["ReservationName=r", "StartTime=now", "Duration=60", &user, "NodeCnt=1"];
        create(&root, &[&words[..], &["TRES=cpu=1,gres/gpu=2"]].concat()).ok();
        assert_eq!(shown(client, "r").get("TRES"), "cpu=1,gres/gpu=2");
        let many = bob.sbatch(&["--gres=gpu:2", "-t5"], "exit 0");
        let one = bob.sbatch(&["--gres=gpu:1", "-t5"], "exit 0");
        assert_eq!(ended(&bob, one).get("JobState"), "COMPLETED");
        let own = client.sbatch(&["--reservation=r", "--gres=gpu:2", "-t5"], "exit 0");
        assert_eq!(ended(client, own).get("JobState"), "COMPLETED");
        assert_eq!(bob.job(many).get("JobState"), "PENDING");
        root.run("scontrol", &["delete", "ReservationName=r"]).ok();
        assert_eq!(ended(&bob, many).get("JobState"), "COMPLETED");
        cluster.wait_idle();
    });
}

#[test]
fn reservation_prolog_and_epilog_run() {
    let directory = std::env::temp_dir().join(format!("flurm-resv-{}", std::process::id()));
    std::fs::create_dir_all(&directory).unwrap();
    for name in ["begins", "ends"] {
        let program = directory.join(name);
        let text =
            format!("#!/bin/sh\necho {name} $1 $# $(id -u) >> {}/log\n", directory.display());
        std::fs::write(&program, text).unwrap();
        std::fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
    }
    std::fs::set_permissions(&directory, Permissions::from_mode(0o777)).unwrap();
    let programs = directory.display();
    let shape = ClusterSpec::small()
        .line(format!("ResvProlog={programs}/begins"))
        .line(format!("ResvEpilog={programs}/ends"));
    let cluster = Cluster::start(&shape);
    let root = cluster.client();
    let words =
        ["create", "reservation=short", "start=now", "duration=60", "nodes=n1", "user=root"];
    root.run("scontrol", &words).ok();
    let log = || std::fs::read_to_string(directory.join("log")).unwrap_or_default();
    let log_is = |wanted: &str| {
        let output = log();
        if output == wanted { Ok(()) } else { Err(output) }
    };
    eventually("ResvProlog runs", || log_is("begins short 1 0\n"));
    let both = "begins short 1 0\nends short 1 0\n";
    root.run("scontrol", &["update", "ReservationName=short", "EndTime=now+2"]).ok();
    eventually("ResvEpilog runs", || log_is(both));
    cluster.assert_no_panic();
    std::fs::remove_dir_all(&directory).unwrap();
}
