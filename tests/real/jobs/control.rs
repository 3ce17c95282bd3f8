//! Cancelling, holding, releasing, requeueing and changing jobs.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::{Duration, Instant};

use flurm_tests::conf::against_slurm;
use flurm_tests::process::{self, Daemon};
use flurm_tests::{Cluster, ClusterSpec, eventually, eventually_within, full_matrix, skip};

use crate::{alice, each_release, ended, first_text, reaches};

#[test]
fn scancel_ends_the_whole_process_tree() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let tree = "\
        trap '' TERM HUP\n\
        setsid sh -c 'trap \"\" TERM HUP; echo $$ >> pids; sleep 1000 & echo $! >> pids; wait' &\n\
        (setsid sh -c 'echo $$ >> pids; sleep 1000' &) &\n\
        echo $$ >> pids; wait $!; until [ $(wc -l < pids) = 4 ]; do sleep 0.1; done\n\
        echo ready > ready; sleep 1000";
    let id = client.sbatch(&[], tree);
    first_text(&cluster.work().join("ready"));
    let text = fs::read_to_string(cluster.work().join("pids")).unwrap();
    let running: Vec<Daemon> =
        text.lines().filter_map(|pid| Daemon::found(pid.parse().unwrap())).collect();
    assert_eq!(running.len(), 4, "the whole tree runs: {text}");
    client.run("scancel", &[&id.to_string()]).ok();
    assert_eq!(ended(&client, id).get("JobState"), "CANCELLED");
    cluster.wait_idle();
    let left: Vec<_> = running.iter().filter(|one| one.alive()).collect();
    // Slurm's proctrack/linuxproc loses the orphan that has its own session.
    let lost = usize::from(against_slurm());
    assert!(left.len() <= lost, "still running: {left:?}");
    left.iter().for_each(|one| one.kill());
}

#[test]
fn a_cancelled_job_has_kill_wait_to_tidy_up() {
    let cluster = Cluster::start(&ClusterSpec::small().line("KillWait=120"));
    let client = alice(&cluster);
    let body = "trap 'echo tidied > tidy; exit 3' TERM\necho begun > begun\nsleep 600 & wait";
    let id = client.sbatch(&[], body);
    first_text(&cluster.work().join("begun"));
    client.run("scancel", &[&id.to_string()]).ok();
    let record = ended(&client, id);
    assert_eq!(record.get("JobState"), "CANCELLED");
    assert_eq!(first_text(&cluster.work().join("tidy")), "tidied\n");
}

#[test]
fn a_pending_job_is_cancelled_and_never_runs() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let id = client.sbatch(&["-H"], "touch ran");
    client.run("scancel", &[&id.to_string()]).ok();
    let record = ended(&client, id);
    assert_eq!(record.get("JobState"), "CANCELLED");
    assert_eq!(record.get("ExitCode"), "0:0");
    let again = client.run("scontrol", &["release", &id.to_string()]);
    assert!(again.status != 0, "{again:?}");
    assert!(!cluster.work().join("ran").exists());
}

#[test]
fn a_chosen_signal_reaches_the_batch_script() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let body = "trap 'echo got > got' USR1\necho begun > begun\n\
        while [ ! -e got ]; do sleep 0.1; done";
    let id = client.sbatch(&[], body);
    first_text(&cluster.work().join("begun"));
    client.run("scancel", &["--batch", "--signal=USR1", &id.to_string()]).ok();
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    assert_eq!(first_text(&cluster.work().join("got")), "got\n");
}

#[test]
fn scancel_by_user_and_state_takes_only_those_jobs() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let held = client.sbatch(&["-H"], "exit 0");
    let running = client.sbatch(&[], "sleep 300");
    let foreign = cluster.client().sbatch(&[], "sleep 300");
    reaches(&client, running, "RUNNING");
    reaches(&client, foreign, "RUNNING");
    cluster.client().run("scancel", &["-u", crate::ALICE, "-t", "PENDING"]).ok();
    assert_eq!(ended(&client, held).get("JobState"), "CANCELLED");
    assert_eq!(client.job(running).get("JobState"), "RUNNING");
    cluster.client().run("scancel", &["-u", crate::ALICE]).ok();
    assert_eq!(ended(&client, running).get("JobState"), "CANCELLED");
    assert_eq!(client.job(foreign).get("JobState"), "RUNNING");
}

#[test]
fn a_held_job_waits_until_it_is_released() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let blocker = client.sbatch(&["-N", "2", "--exclusive"], "sleep 300");
    reaches(&client, blocker, "RUNNING");
    let id = client.sbatch(&[], "exit 0");
    let number = id.to_string();
    client.run("scontrol", &["hold", &number]).ok();
    let held = client.job(id);
    assert_eq!((held.get("Priority"), held.get("Reason")), ("0", "JobHeldUser"));
    client.run("scancel", &[&blocker.to_string()]).ok();
    cluster.wait_idle();
    assert_eq!(client.job(id).get("JobState"), "PENDING");
    client.run("scontrol", &["release", &number]).ok();
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
}

#[test]
fn a_job_held_by_root_is_not_released_by_its_owner() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let id = client.sbatch(&["--begin=now+1hour"], "exit 0");
    let number = id.to_string();
    cluster.client().run("scontrol", &["hold", &number]).ok();
    assert_eq!(client.job(id).get("Reason"), "JobHeldAdmin");
    let ran = client.run("scontrol", &["release", &number]);
    assert!(ran.status != 0, "{ran:?}");
    assert_eq!(client.job(id).get("Reason"), "JobHeldAdmin");
}

#[test]
fn a_requeued_job_runs_again_with_its_restart_counted() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let body =
        "[ -e second ] || delay=300; echo ${SLURM_RESTART_COUNT:-0} >> runs; sleep ${delay:-0}";
    let id = client.sbatch(&[], body);
    first_text(&cluster.work().join("runs"));
    fs::write(cluster.work().join("second"), "").unwrap();
    client.run("scontrol", &["requeue", &id.to_string()]).ok();
    // Slurm delays a requeued batch job so that its node can settle.
    let record = eventually_within(Duration::from_secs(300), "the second run ends", || {
        let record = client.job(id);
        if record.get("JobState") == "COMPLETED" { Ok(record) } else { Err(record) }
    });
    assert_eq!(record.get("Restarts"), "1");
    assert_eq!(fs::read_to_string(cluster.work().join("runs")).unwrap(), "0\n1\n");
}

#[test]
fn a_job_requeued_and_held_waits_in_the_state_it_was_given() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    for (state, shown) in
        [(&["requeuehold"][..], "PENDING"), (&["requeuehold", "State=SpecialExit"], "SPECIAL_EXIT")]
    {
        let id = client.sbatch(&[], "[ -e go ] || sleep 300");
        let number = id.to_string();
        reaches(&client, id, "RUNNING");
        client.run("scontrol", &[state, &[&number]].concat()).ok();
        let held = eventually("the job is held", || {
            let record = client.job(id);
            if record.get("JobState") == shown { Ok(record) } else { Err(record) }
        });
        assert_eq!(held.get("Restarts"), "1");
        let (reason, priority) = (held.get("Reason"), held.get("Priority"));
        assert_eq!((reason, priority), ("job_requeued_in_held_state", "0"), "{held:?}");
        client.run("scancel", &[&number]).ok();
        assert_eq!(ended(&client, id).get("JobState"), "CANCELLED");
    }
}

#[test]
fn pending_jobs_can_be_changed_by_their_owner() {
    let cluster = Cluster::start(&ClusterSpec::small().partition("PartitionName=side Nodes=n2"));
    let client = alice(&cluster);
    let id = client.sbatch(&["-H", "-t", "5"], "exit 0");
    let number = id.to_string();
    for (change, key, value) in [
        ("TimeLimit=9", "TimeLimit", "00:09:00"),
        ("JobName=renamed", "JobName", "renamed"),
        ("Partition=side", "Partition", "side"),
        ("Comment=noted", "Comment", "noted"),
        ("Nice=100", "Nice", "100"),
    ] {
        client.run("scontrol", &["update", "JobId", &number, change]).ok();
        assert_eq!(client.job(id).get(key), value, "{change}");
    }
    client.run("scontrol", &["release", &number]).ok();
    assert_eq!(ended(&client, id).get("NodeList"), "n2");
}

#[test]
fn pending_job_resources_can_be_updated() {
    let shape = ClusterSpec::small().line("GresTypes=gpu").node_words("Gres=gpu:2 Features=fast");
    let shape = shape.line("AllowSpecResourcesUsage=yes").line("PriorityType=priority/multifactor");
    let prepare = |dir: &std::path::Path| {
        fs::write(dir.join("gres.conf"), "Name=gpu File=/dev/full\nName=gpu File=/dev/zero\n")
            .expect("gres.conf");
    };
    crate::each_release_on(Cluster::prepared(&shape, prepare), |cluster, client| {
        let root = cluster.client().release(client.of_release());
        let id = client.sbatch(&["-n1", "--begin=now+1hour"], "exit 0");
        let number = id.to_string();
        let gres = ["gres:gpu:1", "gres/gpu:1"];
        for (change, key, values) in [
            ("Gres=gpu:1", "TresPerNode", &gres[..]),
            ("Prefer=fast", "Prefer", &["fast"]),
            ("CoreSpec=1", "CoreSpec", &["1"]),
            ("Switches=1@5", "Switches", &["1@00:05:00"]),
            ("DelayBoot=00:05:00", "DelayBoot", &["00:05:00"]),
        ] {
            root.run("scontrol", &["update", "JobId", &number, change]).ok();
            let found = client.job(id).get(key).to_owned();
            assert!(values.contains(&found.as_str()), "{change}: {found}");
        }
        client.run("scontrol", &["update", "JobId", &number, "SiteFactor=500"]).refused();
        let priority = || client.job(id).get("Priority").parse::<u32>().expect("a number");
        let before = priority();
        root.run("scontrol", &["update", "JobId", &number, "SiteFactor=500"]).ok();
        let after = priority();
        assert!((490..=501).contains(&(after - before)), "{before} {after}");
        let output =
            root.run("scontrol", &["update", "JobId", &number, "Gres=none_such:1"]).refused();
        assert!(output.contains("Invalid generic resource (gres) specification"), "{output}");
        client.run("scancel", &[&number]).ok();
        cluster.wait_idle();
    });
}

#[test]
fn a_job_over_its_time_limit_is_ended() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let id = client.sbatch(&["-t", "1"], "trap '' TERM; sleep 1000 & wait; sleep 1000");
    reaches(&client, id, "RUNNING");
    let record = eventually("the time limit is reached", || {
        let record = client.job(id);
        if record.ended() { Ok(record) } else { Err(record) }
    });
    assert_eq!(record.get("JobState"), "TIMEOUT");
    assert_eq!(record.get("Reason"), "TimeLimit");
    assert_eq!(record.get("ExitCode"), "0:9", "it ignored SIGTERM");
    cluster.wait_idle();
    let jobs = process::of_cluster(&cluster.folder)
        .into_iter()
        .filter(|pid| process::arguments(*pid).iter().any(|argument| argument == "1000"));
    assert_eq!(jobs.count(), 0, "the job's processes are gone");
}

#[test]
fn a_job_waits_for_its_begin_time() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let id = client.sbatch(&["--begin=now+1hour"], "exit 0");
    let record = client.job(id);
    assert_eq!((record.get("JobState"), record.get("Reason")), ("PENDING", "BeginTime"));
    let submitted = Instant::now();
    let record = ended(&client, client.sbatch(&["--begin=now+5"], "exit 0"));
    assert_eq!(record.get("JobState"), "COMPLETED");
    // sbatch rounds `now` down to a whole second.
    assert!(submitted.elapsed().as_secs() >= 4, "the job started early: {record:?}");
}

#[test]
fn shrinking_a_job_releases_its_nodes() {
    each_release(&ClusterSpec::small().nodes(3), |cluster, client| {
        let body = "
            resize() {
                scontrol update JobId=$SLURM_JOB_ID $1 > /dev/null || exit 9
                . ./slurm_job_${SLURM_JOB_ID}_resize.sh
                rm slurm_job_${SLURM_JOB_ID}_resize.*
                echo $SLURM_NNODES $SLURM_JOB_NODELIST
            }
            resize NumNodes=2
            srun sh -c 'echo $SLURMD_NODENAME' | sort
            sbatch --wait -Q -o other -wn3 --exclusive --wrap 'echo $SLURMD_NODENAME' > /dev/null
            cat other";
        let again = "
            resize NodeList=n1
            scontrol update JobId=$SLURM_JOB_ID NumNodes=2 2>&1 | head -1";
        // Without slurmdbd, Slurm shrinks a job only once.
        let body = if against_slurm() { body.to_owned() } else { format!("{body}{again}") };
        let ran = client.run("salloc", &["-N3", "--exclusive", "sh", "-c", &body]);
        let out = ran.ok();
        let lines: Vec<&str> = out.lines().map(str::trim).collect();
        assert_eq!(lines[..4], ["2 n[1-2]", "n1", "n2", "n3"], "{out}");
        if !against_slurm() {
            assert_eq!(lines[4], "1 n1", "{out}");
            assert!(out.contains("Requested operation not supported"), "{out}");
            cluster.wait_idle();
        }
    });
}

/// The step daemons' termination messages in `text`, sorted and without timestamps.
fn termination_messages(text: &str) -> Vec<String> {
    let lines = text.lines().filter_map(|line| line.split_once("error: *** "));
    let mut all: Vec<String> = lines
        .map(|(_, output)| {
            let (who, when) = output.split_once(" AT ").expect("the message has a timestamp");
            let why = when.split_once(' ').map_or("", |(_, why)| why);
            format!("{who} {why}")
        })
        .collect();
    all.sort();
    all
}

#[test]
fn termination_message_goes_to_stderr() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let errors = cluster.work().join("errors");
        let options = ["-e", "errors", "-w", "n1"];
        let runs = cluster.work().join("runs");
        let second = "srun sh -c 'echo yes > runs; exec sleep 600'";
        // Without the trap, srun is killed with the script, perhaps before it has printed.
        let id = client.sbatch(&options, &format!("trap : TERM; srun true; {second}"));
        first_text(&runs);
        fs::remove_file(&runs).unwrap();
        let steps = client.run("scontrol", &["show", "step"]).ok();
        assert!(steps.contains(&format!("StepId={id}.1 ")), "{steps}");
        client.run("scancel", &[&id.to_string()]).ok();
        ended(client, id);
        cluster.wait_idle();
        let output = termination_messages(&fs::read_to_string(&errors).unwrap());
        let end = "ON n1 CANCELLED DUE to SIGNAL Terminated ***";
        assert_eq!(output, [format!("JOB {id} {end}"), format!("STEP {id}.1 {end}")]);
        fs::remove_file(&errors).unwrap();
        let id = client.sbatch(&options, "echo yes > runs; sleep 600");
        first_text(&runs);
        client.run("scontrol", &["requeuehold", &id.to_string()]).ok();
        reaches(client, id, "PENDING");
        eventually("it was requeued", || {
            let output = termination_messages(&fs::read_to_string(&errors).unwrap_or_default());
            let reported = output == [format!("JOB {id} ON n1 CANCELLED DUE TO JOB REQUEUE ***")];
            if reported { Ok(()) } else { Err(output) }
        });
        client.run("scancel", &[&id.to_string()]).ok();
        cluster.wait_idle();
        fs::remove_file(&errors).unwrap();
        fs::remove_file(&runs).unwrap();
    });
}

#[test]
fn termination_message_names_the_time_limit() {
    if !full_matrix() {
        return skip("nightly only: waits for a one-minute time limit");
    }
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let id = client.sbatch(&["-e", "errors", "-t1", "-w", "n1"], "sleep 600");
    eventually_within(Duration::from_secs(300), "it is ended", || {
        let state = client.job(id).get("JobState").to_owned();
        if state == "TIMEOUT" { Ok(()) } else { Err(state) }
    });
    cluster.wait_idle();
    let output = termination_messages(&first_text(&cluster.work().join("errors")));
    assert_eq!(output, [format!("JOB {id} ON n1 CANCELLED DUE TO TIME LIMIT ***")]);
}

#[test]
fn srun_in_a_script_is_notified_of_cancellation() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let id = client.sbatch(&["-o", "out"], "trap '' TERM; srun sh -c 'echo up; sleep 1000'");
        first_text(&cluster.work().join("out"));
        client.run("scancel", &[&id.to_string()]).ok();
        ended(client, id);
        let text = fs::read_to_string(cluster.work().join("out")).unwrap();
        let reported = "srun: Job step aborted: Waiting up to 5 seconds for job step to finish.";
        assert!(text.contains(reported), "{text}");
        fs::remove_file(cluster.work().join("out")).unwrap();
    });
}

#[test]
fn scontrol_notify_reaches_batch_output() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let id = client.sbatch(&["-o", "out"], "echo up; while [ ! -e go ]; do sleep 0.1; done");
        first_text(&cluster.work().join("out"));
        client.run("scontrol", &["notify", &id.to_string(), "the", "disk", "is", "full"]).ok();
        let text = eventually("the text is there", || {
            let text = fs::read_to_string(cluster.work().join("out")).unwrap();
            if text.lines().count() > 1 { Ok(text) } else { Err(text) }
        });
        assert!(
            text.starts_with("up\n[20") && text.ends_with("] error: the disk is full\n"),
            "{text}"
        );
        fs::write(cluster.work().join("go"), "").unwrap();
        assert_eq!(ended(client, id).get("JobState"), "COMPLETED");
        for name in ["go", "out"] {
            fs::remove_file(cluster.work().join(name)).unwrap();
        }
    });
}

#[test]
fn pending_srun_prints_the_reason() {
    each_release(&ClusterSpec::small().nodes(1), |cluster, client| {
        let root = cluster.client().release(client.of_release());
        let becomes = |state: &str| {
            root.run("scontrol", &["update", "PartitionName=main", &format!("State={state}")]).ok();
        };
        becomes("DOWN");
        let mut srun = client.command("srun", &["-n1", "true"]);
        let mut srun = srun.stderr(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(srun.stderr.take().unwrap()).lines().map(Result::unwrap);
        let output: Vec<String> = output.take(2).collect();
        assert!(output[0].contains("Partition in DOWN state"), "{output:?}");
        assert!(output[1].contains("queued and waiting for resources"), "{output:?}");
        becomes("UP");
        assert!(srun.wait().unwrap().success());
        cluster.wait_idle();
    });
}
