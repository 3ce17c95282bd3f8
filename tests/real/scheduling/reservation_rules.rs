//! Reservations: access lists, incompatible flags, overlap and attraction.

use flurm_tests::client::Ran;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, Record, Release, eventually, releases, skip};

use crate::{ALICE, BOB, each_release, ended, reaches, with_releases};

fn root_of(cluster: &Cluster, client: &Client) -> Client {
    cluster.client().release(client.of_release())
}

fn scontrol(client: &Client, line: &str) -> Ran {
    client.run("scontrol", &line.split(' ').collect::<Vec<_>>())
}

fn create(root: &Client, name: &str, words: &str) -> Ran {
    scontrol(root, &format!("create ReservationName={name} StartTime=now Duration=10 {words}"))
}

fn shown(client: &Client, name: &str, key: &str) -> String {
    Record::parse(&scontrol(client, &format!("show reservation {name}")).ok()).get(key).to_owned()
}

fn delete(root: &Client, name: &str) {
    scontrol(root, &format!("delete ReservationName={name}")).ok();
}

#[track_caller]
fn refused(ran: Ran, wanted: &str) {
    let output = ran.refused();
    assert!(output.contains(wanted), "{output}");
}

#[test]
fn a_reservation_recurs_in_one_way_and_overlaps_in_any_occurrence() {
    if against_slurm() {
        return skip("Slurm 22.05 accepts some of these");
    }
    each_release(&ClusterSpec::small(), |cluster, client| {
        let root = root_of(cluster, client);
        refused(create(&root, "r", "Users=root Nodes=n1 Flags=TIME_FLOAT,DAILY"), "not supported");
        // 2040-01-07 is a Saturday, so the first occurrence of one meets none of the other.
        let at = |name: &str, day: &str, flag: &str| {
            let times = format!("StartTime=2040-01-{day}T10:00:00 Duration=10 Flags={flag}");
            scontrol(&root, &format!("create ReservationName={name} {times} Users=root Nodes=n1"))
        };
        at("r", "21", "DAILY").ok();
        refused(at("s", "07", "WEEKDAY"), "overlaps");
        refused(scontrol(&root, "update ReservationName=r Flags=WEEKEND"), "not supported");
        scontrol(&root, "update ReservationName=r Flags-=DAILY").ok();
        scontrol(&root, "update ReservationName=r Flags=WEEKEND").ok();
        at("s", "07", "WEEKDAY").ok();
        delete(&root, "r");
        delete(&root, "s");
    });
}

#[test]
fn nodes_of_an_overlap_reservation_are_selected_last() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let root = root_of(cluster, client);
        create(&root, "open", "Users=root Nodes=n1 Flags=OVERLAP").ok();
        create(&root, "r", "Users=root NodeCnt=1").ok();
        assert_eq!(shown(client, "r", "Nodes"), "n2");
        scontrol(&root, "update NodeName=n2 State=DOWN Reason=test").ok();
        eventually("n1 replaces n2", || {
            let nodes = shown(client, "r", "Nodes");
            if nodes == "n1" { Ok(()) } else { Err(nodes) }
        });
        scontrol(&root, "update NodeName=n2 State=RESUME").ok();
        delete(&root, "r");
        delete(&root, "open");
        cluster.wait_idle();
    });
}

#[test]
fn feature_counts_and_alternatives_select_and_replace_nodes() {
    let cluster = Cluster::start(&ClusterSpec::small().nodes(5));
    let root = cluster.client();
    for (nodes, feature) in [("n[1-2]", "a"), ("n[3-5]", "b")] {
        let features = format!("AvailableFeatures={feature} ActiveFeatures={feature}");
        scontrol(&root, &format!("update NodeName={nodes} {features}")).ok();
    }
    create(&root, "same", "Users=root NodeCnt=3 Features=[a|b]").ok();
    assert_eq!(shown(&root, "same", "Nodes"), "n[3-5]");
    delete(&root, "same");
    create(&root, "many", "Users=root NodeCnt=4 Features=[a*3&b*1]").refused();
    create(&root, "r", "Users=root NodeCnt=2 Features=[a*1&b*1]").ok();
    assert_eq!(shown(&root, "r", "Nodes"), "n[1,3]");
    scontrol(&root, "update NodeName=n3 State=DOWN Reason=test").ok();
    eventually("another node with b replaces n3", || {
        let nodes = shown(&root, "r", "Nodes");
        if nodes == "n[1,4]" { Ok(()) } else { Err(nodes) }
    });
}

#[test]
fn a_completing_job_holds_neither_its_reservation_nor_its_nodes() {
    each_release(&ClusterSpec::small().nodes(1).line("KillWait=5"), |cluster, client| {
        let root = root_of(cluster, client);
        create(&root, "r", &format!("Users={ALICE} Nodes=n1")).ok();
        let script = "trap '' TERM; scontrol update JobId=$SLURM_JOB_ID Comment=up; sleep 300";
        let job = client.sbatch(&["--reservation=r", "-t5"], script);
        eventually("the job ignores SIGTERM", || {
            let output = scontrol(client, &format!("show job {job}")).ok();
            if output.contains("Comment=up") { Ok(()) } else { Err(output) }
        });
        client.run("scancel", &[&job.to_string()]).ok();
        delete(&root, "r");
        create(&root, "s", "Users=root NodeCnt=1").ok();
        delete(&root, "s");
        cluster.wait_idle();
    });
}

#[test]
fn a_magnetic_reservation_takes_the_jobs_that_fit_in_it() {
    if against_slurm() {
        return skip("Slurm 22.05 also attracts jobs that outlast the reservation");
    }
    each_release(&ClusterSpec::small(), |cluster, client| {
        let root = root_of(cluster, client);
        let bob = root_of(cluster, client).user(BOB);
        let place = |client: &Client, options: &[&str]| {
            let job = client.sbatch(options, "exit 0");
            let node = ended(client, job).get("NodeList").to_owned();
            let name = client.run("squeue", &["-h", "-tall", "-o%v", &format!("-j{job}")]).ok();
            format!("{node} {}", name.trim())
        };
        create(&root, "m", &format!("Users={ALICE} Nodes=n2 Flags=MAGNETIC")).ok();
        assert_eq!(place(client, &["-t5"]), "n2 m");
        assert_eq!(place(client, &["-t30"]), "n1 (null)");
        assert_eq!(place(&bob, &["-t5"]), "n1 (null)");
        // The second task does not fit, and is not bound to the reservation of the first.
        let array = client.sbatch(&["-a1-2", "-t5", "--exclusive"], "sleep 300");
        eventually("one task runs in the reservation and one outside", || {
            let tasks = client.run("squeue", &["-h", "-tR", "-SN", "-o%N %v"]).ok();
            if tasks == "n1 (null)\nn2 m\n" { Ok(()) } else { Err(tasks) }
        });
        client.run("scancel", &[&array.to_string()]).ok();
        scontrol(&root, "update ReservationName=m Flags=FLEX").ok();
        assert!(place(client, &["-t30"]).ends_with(" m"));
        delete(&root, "m");
        cluster.wait_idle();
    });
}

#[test]
fn allowed_partitions_are_validated_edited_and_enforced() {
    let shape = ClusterSpec::small()
        .partition("PartitionName=a Nodes=ALL")
        .partition("PartitionName=b Nodes=n2");
    with_releases(&releases(&[Release::V26_05]), Cluster::start(&shape), |cluster, client| {
        let root = root_of(cluster, client);
        refused(create(&root, "r", "NodeCnt=1 AllowedPartitions=a,-b"), "Invalid partition");
        refused(create(&root, "r", "NodeCnt=1 AllowedPartitions=none"), "Invalid partition");
        refused(create(&root, "r", &format!("NodeCnt=1 Users=root,-{BOB}")), "Unspecified error");
        create(&root, "r", "NodeCnt=1 AllowedPartitions=b").ok();
        assert_eq!(shown(client, "r", "Nodes"), "n2");
        refused(
            client.try_sbatch(&["--reservation=r", "-pa"], "exit 0"),
            "Problem using reservation",
        );
        let either = client.sbatch(&["--reservation=r", "-pa,b"], "exit 0");
        assert_eq!(ended(client, either).get("Partition"), "b");
        let update = |words: &str| scontrol(&root, &format!("update ReservationName=r {words}"));
        refused(update("AllowedPartitions-=b"), "Invalid partition");
        update("AllowedPartitions+=a").ok();
        update("AllowedPartitions-=b").ok();
        assert_eq!(shown(client, "r", "AllowedPartitions"), "a");
        delete(&root, "r");
    });
}

#[test]
fn a_job_that_does_not_fit_in_its_active_reservation_is_refused() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let root = root_of(cluster, client);
        create(&root, "r", &format!("Users={ALICE} Nodes=n1")).ok();
        for option in ["-N2", "-wn2"] {
            let ran = client.try_sbatch(&["--reservation=r", option], "exit 0");
            refused(ran, "Requested node configuration is not available");
        }
        scontrol(&root, "update ReservationName=r Flags=FLEX").ok();
        let job = client.sbatch(&["--reservation=r", "-N2"], "exit 0");
        assert_eq!(ended(client, job).get("NodeList"), "n[1-2]");
        delete(&root, "r");
    });
}

#[test]
fn root_may_use_any_reservation() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let root = root_of(cluster, client);
        create(&root, "r", &format!("Users={ALICE} Nodes=n2")).ok();
        let options = ["--reservation=r", "-t5"];
        assert_eq!(ended(&root, root.sbatch(&options, "exit 0")).get("NodeList"), "n2");
        delete(&root, "r");
    });
}

#[test]
fn the_accounts_of_a_reservation_cover_their_subaccounts() {
    if against_slurm() {
        return skip("Slurm needs slurmdbd for associations");
    }
    let shape = ClusterSpec::small()
        .accounting(flurm_tests::Accounting::Embedded)
        .line("AccountingStorageEnforce=associations");
    let cluster = Cluster::start(&shape);
    let (root, alice) = (cluster.client(), cluster.client().user(ALICE));
    for line in [
        "-i add account science,art".to_owned(),
        "-i add account physics Parent=science".to_owned(),
        format!("-i add user {ALICE} Account=physics,art"),
    ] {
        root.run("sacctmgr", &line.split(' ').collect::<Vec<_>>()).ok();
    }
    let submit = |name: &str, account: &str| {
        alice.try_sbatch(&["--reservation", name, "-A", account, "-t5"], "exit 0")
    };
    refused(create(&root, "r", "Nodes=n1 Accounts=none"), "Invalid account");
    refused(create(&root, "r", "Nodes=n1 Accounts=art,-science"), "Invalid account");
    create(&root, "r", "Nodes=n1 Accounts=science").ok();
    create(&root, "s", "Nodes=n2 Accounts=-science").ok();
    refused(submit("r", "art"), "Access denied");
    refused(submit("s", "physics"), "Access denied");
    submit("s", "art").ok();
    let job = alice.sbatch(&["--reservation=r", "-Aphysics", "-t5"], "sleep 300");
    assert_eq!(reaches(&alice, job, "RUNNING").get("NodeList"), "n1");
    alice.run("scancel", &[&job.to_string()]).ok();
    cluster.assert_healthy();
}
