//! sacct shows the jobs and steps of an unprivileged user.

use flurm_tests::{Accounting, Client, Cluster, ClusterSpec, Release, eventually};

use super::external::{prints, run};
use crate::{ALICE, BOB, UNTIL_FINISHED, alice, each_release, each_release_on, finish, reaches};

fn embedded() -> ClusterSpec {
    // Slurm starts heterogeneous jobs only in a backfill pass.
    ClusterSpec::small().accounting(Accounting::Embedded).line("SchedulerParameters=bf_interval=1")
}

/// Waits until `sacct -nP` with these words prints these lines, in any order.
#[track_caller]
fn lists(client: &Client, words: &str, expected: &[String]) {
    let mut expected: Vec<&str> = expected.iter().map(String::as_str).collect();
    expected.sort_unstable();
    eventually(&format!("sacct {words} prints {expected:?}"), || {
        let printed = run(client, &format!("sacct -nP {words}"));
        let mut lines: Vec<&str> = printed.lines().collect();
        lines.sort_unstable();
        if lines == expected { Ok(()) } else { Err(printed) }
    });
}

#[test]
fn a_job_is_listed_with_its_steps_and_its_script() {
    let shape = embedded().line("AccountingStoreFlags=job_comment,job_script,job_env");
    let cluster = Cluster::start(&shape.line("AccountingStorageEnforce=associations"));
    // slurmdbd shows scripts only to users with an association.
    run(&cluster.client(), &format!("sacctmgr -i add user {ALICE},{BOB} account=root"));
    eventually("the controller knows the user", || {
        let ran = alice(&cluster).try_sbatch(&["--test-only"], "true");
        if ran.status == 0 { Ok(()) } else { Err(ran) }
    });
    each_release_on(cluster, |cluster, client| {
        let name = format!("run-{}", client.of_release().number());
        let options = ["-J", &name, "-N2", "-t5", "--comment=it's", "--export=ALL,COLOUR=red"];
        let body = "srun -J both true; srun -J one -N1 -n1 -w n2 sh -c 'exit 4'; exit 3";
        let id = client.sbatch(&options, body);
        let fields = "-o JobID,JobName,User,State,ExitCode,NNodes,NodeList,Timelimit";
        let lines = [
            format!("{id}|{name}|{ALICE}|FAILED|3:0|2|n[1-2]|00:05:00"),
            format!("{id}.batch|batch||FAILED|3:0|1|n1|"),
            format!("{id}.0|both||COMPLETED|0:0|2|n[1-2]|"),
            format!("{id}.1|one||FAILED|4:0|1|n2|"),
        ];
        lists(client, &format!("-j {id} {fields}"), &lines);
        lists(client, &format!("-j {id}.1 {fields}"), &lines[3..]);
        lists(client, &format!("-j {id} -N n1 {fields}"), &lines[..3]);
        let yesterday = "-S now-1days -E now";
        lists(client, &format!("-X {yesterday} -s F --name {name} {fields}"), &lines[..1]);
        lists(client, &format!("-X {yesterday} -s CD,CA -j {id}"), &[]);
        prints(client, &format!("sacct -nPX -j {id} -o DerivedExitCode,Comment"), "4:0|it's");

        let script = format!("sacct -j {id} --batch-script");
        eventually("the script is stored", || {
            Some(run(client, &script)).filter(|text| text.contains(body)).ok_or(())
        });
        assert!(run(client, &format!("sacct -j {id} --env-vars")).contains("COLOUR=red\n"));
        let other = cluster.client().release(client.of_release()).user(BOB);
        assert!(!run(&other, &script).contains(body), "a script is private");

        run(client, &format!("sacctmgr -i modify job where jobid={id} set comment=checked"));
        prints(client, &format!("sacct -nPX -j {id} -o Comment"), "checked");
        if client.of_release() != Release::V22_05 {
            let json = run(client, &format!("sacct -j {id} --json"));
            for name in [&name, "both", "one"] {
                assert!(json.contains(&format!("\"name\": \"{name}\"")), "{json}");
            }
        }
    });
}

#[test]
fn arrays_and_heterogeneous_jobs_are_listed_by_task_and_component() {
    each_release(&embedded(), |_, client| {
        let array = client.sbatch(&["-H", "-a", "0-2,7%2"], "exit $((SLURM_ARRAY_TASK_ID / 7))");
        let listed = format!("-X -j {array} -o JobID,State");
        lists(client, &listed, &[format!("{array}_[0-2,7%2]|PENDING")]);
        run(client, &format!("scontrol release {array}"));
        let tasks = ["0|COMPLETED", "1|COMPLETED", "2|COMPLETED", "7|FAILED"];
        let tasks = tasks.map(|task| format!("{array}_{task}"));
        lists(client, &listed, &tasks);
        lists(client, &format!("-X -j {array}_1 -o JobID,State"), &tasks[1..2]);

        let het = client.sbatch(&["-w", "n1", ":", "-w", "n2"], "true");
        let parts = [format!("{het}+0|n1|COMPLETED"), format!("{het}+1|n2|COMPLETED")];
        let fields = "-X -o JobID,NodeList,State";
        lists(client, &format!("{fields} -j {het}"), &parts);
        lists(client, &format!("{fields} -j {het}+1"), &parts[1..]);
        lists(client, &format!("{fields} -j {} --whole-hetjob=yes", het + 1), &parts);
    });
}

#[test]
fn suspensions_and_requeues_are_recorded_and_private() {
    let cluster = Cluster::start(&embedded().line("PrivateData=jobs"));
    let (root, client) = (cluster.client(), alice(&cluster));
    let id = client.sbatch(&[], UNTIL_FINISHED);
    let states = format!("sacct -nPX -j {id} -o State");
    prints(&root, &states, "RUNNING");
    run(&root, &format!("scontrol suspend {id}"));
    prints(&root, &states, "SUSPENDED");
    run(&root, &format!("scontrol resume {id}"));
    prints(&root, &states, "RUNNING");
    prints(&root, &format!("{states} -s S -S now-1days -E now"), "RUNNING");

    run(&root, &format!("scontrol requeuehold {id}"));
    reaches(&client, id, "PENDING");
    finish(&cluster, id);
    run(&root, &format!("scontrol update job={id} StartTime=now"));
    run(&root, &format!("scontrol release {id}"));
    prints(&root, &format!("{states} -D"), "REQUEUED\nCOMPLETED");
    prints(&root, &states, "COMPLETED");
    assert_eq!(run(&cluster.client().user(BOB), &format!("{states} -a")), "");
    cluster.assert_healthy();
}

#[test]
fn a_resize_keeps_the_original_sluid_and_a_requeue_replaces_it() {
    let cluster = Cluster::start(&embedded());
    let (root, client) = (cluster.client(), alice(&cluster).release(Release::V26_05));
    let id = client.sbatch(&["-N2"], UNTIL_FINISHED);
    reaches(&client, id, "RUNNING");
    let sluid = || run(&client, &format!("squeue -h -j {id} -o %s")).trim().to_owned();
    let first = sluid();
    run(&root, &format!("scontrol update job {id} NodeList=n1"));
    let fields = "-DX -o State,NNodes,OriginalSLUID";
    let parts = [format!("RESIZING|2|{first}"), format!("RUNNING|1|{first}")];
    lists(&client, &format!("{fields} -j {id}"), &parts);
    lists(&client, &format!("{fields} -j {first}"), &parts);
    let own = run(&client, &format!("sacct -nPDX -j {id} -o SLUID"));
    assert_eq!(own.matches(&first).count(), 1, "{own}");

    run(&root, &format!("scontrol requeuehold {id}"));
    reaches(&client, id, "PENDING");
    let second = eventually("the next attempt is queued", || {
        Some(sluid()).filter(|sluid| *sluid != first).ok_or(())
    });
    lists(&client, &format!("-DX -o OriginalSLUID -j {id}"), &[first.clone(), first, second]);
    cluster.assert_healthy();
}

#[test]
fn energy_is_unknown_until_it_is_measured_or_set() {
    for (gatherer, joules) in [("none", ""), ("linux", "0")] {
        let line = format!("JobAcctGatherType=jobacct_gather/{gatherer}");
        let cluster = Cluster::start(&embedded().nodes(1).line(&line));
        let client = alice(&cluster).release(Release::V26_05);
        let id = client.sbatch(&[], UNTIL_FINISHED);
        let energy = format!("sacct -nPX -j {id} -o State,ConsumedEnergy");
        prints(&client, &energy, "RUNNING|");
        finish(&cluster, id);
        prints(&client, &energy, &format!("COMPLETED|{joules}"));
        let root = cluster.client().release(Release::V26_05);
        run(&root, &format!("sacctmgr -i modify job {id} set tres=energy=123"));
        prints(&client, &energy, "COMPLETED|123");
    }
}

#[test]
fn a_record_follows_an_early_start_and_an_automatic_requeue() {
    let lines = ["PriorityWeightQOS=1000", "RequeueExitHold=7", "AccountingStorageEnforce=qos"];
    let cluster = Cluster::start(&lines.into_iter().fold(embedded().nodes(1), ClusterSpec::line));
    let (root, user) = (cluster.client(), alice(&cluster).release(Release::V26_05));
    run(&root, "sacctmgr -i add qos high priority=10");
    run(&root, &format!("sacctmgr -i add user {ALICE} account=root qos+=high"));
    let id = eventually("the controller knows the user", || {
        let ran =
            user.try_sbatch(&["-qhigh", "--begin=now+2days"], "srun --cpu-freq=low true; exit 7");
        flurm_tests::client::submitted(&ran.out).ok_or(ran.err)
    });
    let pending = format!("sacct -nP -j {id} -o Priority,QOSReq,Timelimit,Reason,Flags,StdOut");
    prints(&user, &pending, "1000|high|Partition_Limit|None|StartReceived|slurm-%j.out");
    run(&user, &format!("scontrol update JobId={id} StartTime=now"));
    // Without --jobs, sacct lists only the jobs that have been eligible.
    eventually("the first attempt is listed", || {
        let listed = run(&user, "sacct -nPXD -S now-1hour -o State,ExitCode,Priority,Timelimit");
        if listed.starts_with("REQUEUED|7:0|1000|UNLIMITED\n") { Ok(()) } else { Err(listed) }
    });
    prints(&user, &format!("sacct -nPD -j {id}.0 -o ReqCPUFreqMax"), "Low");
}
