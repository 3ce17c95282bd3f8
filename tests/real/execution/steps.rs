//! Allocations and steps: salloc, srun, and their behaviour when a daemon or client dies.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;

use flurm_tests::conf::{against_slurm, slurm_release};
use flurm_tests::process::{self, Daemon};
use flurm_tests::{Client, Cluster, ClusterSpec, Release, eventually, full_matrix, releases, skip};

use crate::compatibility::workload::numbers;
use crate::{alice, all_releases, first_text};

/// Runs a test on four nodes with each selected client release.
fn each_release(test: impl Fn(&Cluster, &Client)) {
    crate::each_release(&ClusterSpec::small().nodes(4), |cluster, client| {
        test(cluster, client);
        cluster.wait_idle();
    });
}

/// The lines of `text`, sorted.
fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}

#[test]
fn srun_runs_tasks_on_several_nodes_as_the_user() {
    each_release(|_, client| {
        let ran = client.run("srun", &["-N4", "-n4", "-l", "sh", "-c", "echo $SLURMD_NODENAME"]);
        assert_eq!(sorted(&ran.ok()), ["0: n1", "1: n2", "2: n3", "3: n4"]);
        assert_eq!(client.run("srun", &["id", "-un"]).ok().trim(), "backup");
    });
}

#[test]
fn input_output_and_exit_codes_pass_through_srun() {
    each_release(|cluster, client| {
        let ran = client.run_with_input("srun", &["-n2", "cat"], "some\ninput\n");
        assert_eq!(sorted(&ran.ok()), ["input", "input", "some", "some"]);
        let ran = client.run_with_input("srun", &["-n2", "-i", "1", "-l", "cat"], "one\n");
        assert_eq!(ran.ok(), "1: one\n");
        let ran = client.run("srun", &["-n2", "sh", "-c", "echo e >&2; exit $SLURM_PROCID"]);
        assert_eq!(ran.status, 1, "{}", ran.err);
        assert!(ran.err.contains("task 1: Exited with exit code 1"), "{}", ran.err);
        assert_eq!(ran.err.lines().filter(|line| *line == "e").count(), 2, "{}", ran.err);
        let ran = client.run("srun", &["sh", "-c", "kill -9 $$"]);
        assert_eq!(ran.status, 137, "{}", ran.err);
        assert!(ran.err.contains("task 0: Killed"), "{}", ran.err);
        let ran = client.run("srun", &["no-such-program"]);
        assert_eq!(ran.status, 2, "{}", ran.err);
        let text = "execve(): no-such-program: No such file or directory";
        assert!(ran.err.contains(text), "{}", ran.err);
        let big = "0123456789abcdef".repeat(64 * 1024);
        assert!(client.run_with_input("srun", &["cat"], &big).ok() == big, "a MiB comes back");
        client.run("srun", &["-n2", "-o", "out-%J-%t", "sh", "-c", "echo $SLURM_PROCID"]).ok();
        let names = fs::read_dir(cluster.work()).unwrap().flatten();
        let names = names.map(|entry| entry.file_name().to_string_lossy().into_owned());
        let mut outs: Vec<String> = names.filter(|name| name.starts_with("out-")).collect();
        outs.sort();
        let texts: Vec<String> = outs
            .iter()
            .map(|name| fs::read_to_string(cluster.work().join(name)).unwrap())
            .collect();
        assert_eq!(texts, ["0\n", "1\n"], "{outs:?}");
        outs.iter().for_each(|name| fs::remove_file(cluster.work().join(name)).unwrap());
    });
}

#[test]
fn an_allocation_lives_as_long_as_the_command_of_salloc() {
    each_release(|_, client| {
        let body = "squeue -h -j $SLURM_JOB_ID -o '%T %D'; srun -l echo step; exit 3";
        let ran = client.run("salloc", &["-N2", "-n2", "sh", "-c", body]);
        assert_eq!(ran.status, 3, "{}", ran.err);
        assert_eq!(sorted(&ran.out), ["0: step", "1: step", "RUNNING 2"]);
        let (_, after) = ran.err.split_once("Granted job allocation ").expect("a grant");
        let id = after.split_whitespace().next().unwrap().parse().unwrap();
        let record = crate::ended(client, id);
        assert_eq!((record.get("JobState"), record.get("ExitCode")), ("FAILED", "3:0"));
    });
}

#[test]
fn a_waiting_allocation_is_granted_when_its_turn_comes() {
    each_release(|cluster, client| {
        let holder =
            client.sbatch(&["-N4", "--exclusive"], "while [ ! -e go ]; do sleep 0.1; done");
        crate::reaches(client, holder, "RUNNING");
        let refused = client.run("srun", &["--immediate=1", "-N4", "hostname"]);
        assert_ne!(refused.status, 0, "{}", refused.out);
        let mut waiting = client.command("srun", &["-N4", "-n4", "echo", "granted"]);
        let waiting = waiting.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        eventually("srun waits", || {
            let queue = client.run("squeue", &["-h", "-t", "PD", "-o", "%j"]).ok();
            if queue.trim() == "echo" { Ok(()) } else { Err(queue) }
        });
        fs::write(cluster.work().join("go"), "").unwrap();
        let output = waiting.wait_with_output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let err = String::from_utf8_lossy(&output.stderr);
        assert_eq!(text.lines().filter(|line| *line == "granted").count(), 4, "{text}{err}");
        assert!(err.contains("queued and waiting for resources"), "{err}");
        fs::remove_file(cluster.work().join("go")).unwrap();
    });
}

#[test]
fn steps_of_a_job_wait_for_each_other_or_share_it() {
    each_release(|_, client| {
        let body = "mkdir $SLURM_JOB_ID; cd $SLURM_JOB_ID
            srun -n1 sh -c 'touch up; sleep 2; echo first >> order' &
            until [ -e up ]; do sleep 0.1; done
            srun -n1 sh -c 'echo second >> order'; wait; cat order; touch started
            for sharing in --exact --exact --overlap; do
                srun -n1 $sharing sh -c 'echo >> started; until [ -e go ]; do sleep 0.1; done' &
            done
            until [ $(wc -l < started) = 3 ]; do sleep 0.1; done
            until [ $(squeue -h -s -o %i | wc -l) -le 3 ]; do sleep 0.1; done
            squeue -h -s -o %i | wc -l; touch go; wait";
        let ran = client.run("salloc", &["-N1", "-n2", "sh", "-c", body]);
        assert_eq!(ran.ok(), "first\nsecond\n3\n");
    });
}

#[test]
fn steps_are_signalled_and_cancelled() {
    each_release(|cluster, client| {
        let body = "trap 'echo usr1; exit 4' USR1; echo up > up; while :; do sleep 0.1; done";
        let mut step = client.command("srun", &["sh", "-c", body]);
        let step = step.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        first_text(&cluster.work().join("up"));
        let id = client.run("squeue", &["-h", "-s", "-o", "%i"]).ok();
        client.run("scancel", &["-s", "USR1", id.trim()]).ok();
        let output = step.wait_with_output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), "usr1\n");
        assert_eq!(output.status.code(), Some(4));
        fs::remove_file(cluster.work().join("up")).unwrap();
        let ran = client.run("srun", &["-n2", "-K", "sh", "-c", KILLS_THE_OTHER]);
        assert_ne!(ran.status, 0);
        let ran = client.run("srun", &["-n2", "--wait=1", "sh", "-c", LEAVES_THE_OTHER]);
        assert!(ran.err.contains("First task exited 1s ago"), "{}", ran.err);
    });
}

/// The first task fails, and the second would run for a long time.
const KILLS_THE_OTHER: &str = "[ $SLURM_PROCID = 0 ] && exit 3; sleep 500";
/// The first task ends, and the second would run for a long time.
const LEAVES_THE_OTHER: &str = "[ $SLURM_PROCID = 0 ] && exit 0; sleep 500";

#[test]
fn different_programs_run_as_one_step() {
    each_release(|cluster, client| {
        let config = "0 echo first\n1-2 echo task:%t offset:%o\n";
        fs::write(cluster.work().join("programs"), config).unwrap();
        let ran = client.run("srun", &["-n3", "-l", "--multi-prog", "programs"]);
        let expected = ["0: first", "1: task:1 offset:0", "2: task:2 offset:1"];
        assert_eq!(sorted(&ran.ok()), expected);
    });
}

#[test]
fn nothing_of_a_step_outlives_its_cancelled_job() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let body =
        "setsid sh -c 'echo $$ > hidden; trap \"\" TERM; while :; do sleep 0.1; done' & wait";
    let mut step = client.command("srun", &["-w", "n1", "sh", "-c", body]);
    let step = step.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let pid: u32 = first_text(&cluster.work().join("hidden")).trim().parse().unwrap();
    let hidden = Daemon::found(pid).unwrap();
    let id = client.run("squeue", &["-h", "-o", "%i"]).ok();
    client.run("scancel", &[id.trim()]).ok();
    let output = step.wait_with_output().unwrap();
    assert_ne!(output.status.code(), Some(0), "srun noticed");
    hidden.wait_gone();
    cluster.wait_idle();
    cluster.assert_healthy();
}

#[test]
fn a_step_runs_on_through_the_death_of_its_node_daemon_and_of_the_leader() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated());
    let client = alice(&cluster);
    let body = "echo up > up; while [ ! -e go ]; do sleep 0.1; done; echo finished; exit 5";
    let mut step = client.command("srun", &["-vv", "-w", "n1", "sh", "-c", body]);
    let log = cluster.work().join("srun.log");
    let step = step.stdout(Stdio::piped()).stderr(fs::File::create(&log).unwrap()).spawn().unwrap();
    first_text(&cluster.work().join("up"));
    // The task can start before the daemon has replied to srun, which would then abort the step.
    eventually("srun has the reply to its launch", || {
        let text = fs::read_to_string(&log).unwrap();
        if text.contains("launch returned") { Ok(()) } else { Err(text) }
    });
    cluster.kill("n1");
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.start_daemon("n1");
    fs::write(cluster.work().join("go"), "").unwrap();
    let output = step.wait_with_output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "finished\n");
    assert_eq!(output.status.code(), Some(5), "{}", fs::read_to_string(&log).unwrap());
    cluster.start_daemon(&leader);
    cluster.wait_idle();
    cluster.assert_no_panic();
}

#[test]
fn a_killed_step_daemon_ends_its_step() {
    if against_slurm() {
        return skip("tests FLURM only");
    }
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let body = "srun sh -c 'echo $$ > pid; sleep 1000'; echo after > after";
    let id = client.sbatch(&["-n1"], body);
    let pid: u32 = first_text(&cluster.work().join("pid")).trim().parse().unwrap();
    let task = Daemon::found(pid).unwrap();
    let of_step = |pid: &u32| process::arguments(*pid).iter().any(|arg| arg.contains("/step0"));
    let steps: Vec<u32> =
        process::of_cluster(&cluster.folder).into_iter().filter(of_step).collect();
    assert_eq!(steps.len(), 1, "one step daemon runs the step");
    process::signal(steps[0], "KILL");
    task.wait_gone();
    eventually("the step is gone", || {
        let listed = client.run("squeue", &["-h", "-s", "-o", "%i"]).ok();
        if listed.contains(&format!("{id}.0")) { Err(listed) } else { Ok(()) }
    });
    client.run("scancel", &[&id.to_string()]).ok();
    cluster.wait_idle();
    cluster.assert_healthy();
}

#[test]
fn another_user_gets_no_step_in_a_job_and_cannot_end_one() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let id = client.sbatch(&["-n1"], "srun sh -c 'echo up > up; sleep 1000'").to_string();
    first_text(&cluster.work().join("up"));
    let bob = cluster.client().user(crate::BOB);
    let refused = bob.run("srun", &["--jobid", &id, "--overlap", "id"]).refused();
    assert!(refused.contains("denied") || refused.contains("Invalid"), "{refused}");
    bob.run("scancel", &[&format!("{id}.0")]).refused();
    assert!(client.run("squeue", &["-h", "-s", "-o", "%i"]).ok().contains(&format!("{id}.0")));
    client.run("scancel", &[&id]).ok();
    cluster.wait_idle();
}

#[test]
fn unconfigured_gres_is_rejected() {
    if against_slurm() {
        return skip("tests FLURM only");
    }
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let options = [["--gres=gpu:1", "true"]];
    for option in &options {
        client.run("srun", option).refused();
    }
    cluster.wait_idle();
}

#[test]
fn file_names_have_the_node_name_from_25_11_and_the_host_name_before() {
    all_releases(&ClusterSpec::small(), |cluster, client| {
        let id = client.sbatch(&["-w", "n2", "-o", "job-%j-%N"], "true");
        assert_eq!(crate::ended(client, id).get("JobState"), "COMPLETED");
        let name = match client.of_release() {
            Release::V26_05 => "n2".to_owned(),
            _ => flurm_tests::conf::hostname(),
        };
        assert!(cluster.work().join(format!("job-{id}-{name}")).exists());
        client.run("srun", &["-w", "n2", "-o", &format!("step-{id}-%N"), "true"]).ok();
        assert!(cluster.work().join(format!("step-{id}-{name}")).exists());
    });
}

#[test]
fn slurmd_debug_sets_the_forwarded_log_level() {
    all_releases(&ClusterSpec::small(), |cluster, client| {
        // Later releases restrict `--slurmd-debug` to root.
        let root = cluster.client().release(client.of_release());
        let message = |level: &str| {
            let ran = root.run("srun", &["-n1", &format!("--slurmd-debug={level}"), "true"]);
            assert_eq!(ran.status, 0, "{}", ran.err);
            ran.err
        };
        let (little, more) = match client.of_release() {
            Release::V22_05 => (message("error"), message("verbose")),
            _ => (message("verbose"), message("debug2")),
        };
        assert!(little.contains("debug levels are stderr='verbose'"), "{little}");
        assert!(little.contains("starting 1 tasks"), "{little}");
        assert!(
            little.contains("exited with exit code 0") && !little.contains("debug:"),
            "{little}"
        );
        assert!(more.contains("debug: ") && more.contains("debug2: "), "{more}");
        assert_eq!(client.run("srun", &["-n1", "true"]).err, "");
    });
}

/// Slurm usually batches these too, but not reliably.
#[test]
fn simultaneous_task_exits_are_batched() {
    if against_slurm() {
        return skip("tests FLURM only");
    }
    each_release(|_, client| {
        let body = "[ $SLURM_PROCID = 1 ] || exec sleep 600";
        let ran = client.run("srun", &["-n32", "-N1", "-O", "-W1", "sh", "-c", body]);
        // The batch boundaries depend on process scheduling.
        let reports = ran.err.lines().filter_map(|line| line.strip_suffix(": Killed"));
        let batches: Vec<_> =
            reports.filter_map(|line| line.rsplit(' ').next()).map(numbers).collect();
        let mut tasks = batches.concat();
        tasks.sort_unstable();
        assert_eq!(tasks, numbers("0,2-31"), "{}", ran.err);
        assert!(batches.len() < tasks.len(), "{}", ran.err);
    });
}

#[test]
fn steps_reserve_disjoint_ports() {
    let cluster = Cluster::start(&ClusterSpec::small().line("MpiParams=ports=12000-12005"));
    crate::each_release_on(cluster, |cluster, client| {
        // Ports are written as `12000,12004-12005`.
        let span = |part: &str| {
            let (low, high) = part.split_once('-').unwrap_or((part, part));
            low.parse::<u16>().unwrap()..=high.parse().unwrap()
        };
        let ports = |text: &str| -> BTreeSet<u16> {
            text.lines().flat_map(|line| line.split(',')).flat_map(span).collect()
        };
        let shown = |options: &[&str]| {
            let shown = ["printenv", "SLURM_STEP_RESV_PORTS"];
            ports(&client.run("srun", &[options, &shown].concat()).ok())
        };
        assert_eq!(shown(&["-n1"]).len(), 2, "one more than tasks");
        assert_eq!(shown(&["-n1", "--resv-ports=6"]), (12_000..=12_005).collect());
        let message = client.run("srun", &["--resv-ports=7", "true"]).refused();
        assert!(message.contains("Requires more ports than can be reserved"), "{message}");
        let two = "srun --overlap -n1 --resv-ports=3 sh -c 'printenv SLURM_STEP_RESV_PORTS; \
                   until [ $(wc -l < ports) -ge 2 ]; do sleep 0.1; done' &\n";
        let job = client.sbatch(&["-n1", "-o", "ports"], &format!("{two}{two}wait"));
        crate::ended(client, job);
        let text = fs::read_to_string(cluster.work().join("ports")).expect("the output");
        assert_eq!(ports(&text).len(), 6, "{text}");
    });
}

#[test]
fn the_job_of_a_killed_srun_is_cancelled() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let script = "echo $$ > pid; exec srun -n1 sh -c 'echo $SLURM_JOB_ID > job; exec sleep 1000'";
    let mut srun = client.command("sh", &["-c", script]);
    let mut srun =
        srun.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let number = |name| first_text(&cluster.work().join(name)).trim().parse::<u32>().unwrap();
    let id = number("job");
    assert!(process::signal(number("pid"), "KILL"));
    srun.wait().unwrap();
    assert_eq!(crate::ended(&client, id).get("JobState"), "CANCELLED");
}

#[test]
fn an_allocation_fails_if_its_client_died_in_the_queue() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let mut salloc = client.command("sh", &["-c", "echo $$ > pid; exec salloc --hold -n1 true"]);
    salloc.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut salloc = salloc.spawn().unwrap();
    let id = eventually("the job is queued", || {
        let listed = client.run("squeue", &["-h", "-o", "%i"]);
        listed.out.trim().parse::<u32>().map_err(|error| error.to_string())
    });
    let pid = first_text(&cluster.work().join("pid"));
    assert!(process::signal(pid.trim().parse().unwrap(), "KILL"));
    salloc.wait().unwrap();
    client.run("scontrol", &["release", &id.to_string()]).ok();
    let record = crate::ended(&client, id);
    assert_eq!((record.get("JobState"), record.get("ExitCode")), ("FAILED", "1:0"));
}

#[test]
fn inactive_limit_ends_an_allocation_whose_client_died() {
    let cluster = Cluster::start(&ClusterSpec::small().line("InactiveLimit=10"));
    crate::each_release_on(cluster, |cluster, client| {
        // The command prints its job ID and salloc's PID, then runs until stdin is closed.
        let salloc = || {
            let body = "echo $SLURM_JOB_ID $PPID; exec cat";
            let mut salloc = client.command("salloc", &["-n1", "sh", "-c", body]);
            salloc.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
            let mut salloc = salloc.spawn().unwrap();
            let mut line = String::new();
            BufReader::new(salloc.stdout.take().unwrap()).read_line(&mut line).unwrap();
            let (id, pid) = line.trim().split_once(' ').expect("salloc runs its command");
            (salloc, id.parse::<u32>().unwrap(), pid.parse::<u32>().unwrap())
        };
        let (mut lives, other, _) = salloc();
        let (mut dies, job, pid) = salloc();
        assert!(process::signal(pid, "KILL"));
        dies.wait().unwrap();
        let record = crate::ended(client, job);
        assert_eq!((record.get("JobState"), record.get("Reason")), ("TIMEOUT", "InactiveLimit"));
        assert_eq!(client.job(other).get("JobState"), "RUNNING");
        lives.wait().unwrap();
        cluster.wait_idle();
    });
}

#[test]
fn an_external_job_has_its_nodes_and_no_steps() {
    if against_slurm() && slurm_release() != Release::V26_05 {
        return skip("needs a newer release of Slurm");
    }
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster).release(Release::V26_05);
    let id = flurm_tests::client::submitted(&client.run("sbatch", &["--external", "-n2"]).ok());
    let id = id.expect("a job");
    assert_eq!(crate::reaches(&client, id, "RUNNING").get("NumCPUs"), "2");
    let message = client.run("srun", &[&format!("--jobid={id}"), "true"]).refused();
    assert!(message.contains("Requested operation not supported on this system"), "{message}");
    client.run("scancel", &[&id.to_string()]).ok();
    assert_eq!(crate::ended(&client, id).get("JobState"), "CANCELLED");
    cluster.wait_idle();
}

/// Slurm checks time limits only every 30 s.
#[test]
fn salloc_is_warned_of_its_time_limit() {
    if against_slurm() {
        return skip("tests FLURM only");
    }
    each_release(|_, client| {
        let line = "salloc -v -n1 -t1 sh -c \
                    'until grep -q \"to be reached\" err; do sleep 0.1; done' 2> err; cat err";
        let err = client.run("sh", &["-c", line]).ok();
        assert!(err.contains("Job allocation time limit to be reached at "), "{err}");
    });
}

#[test]
fn scontrol_notify_reaches_salloc() {
    each_release(|cluster, client| {
        let line = "salloc -n1 sh -c 'touch up; until grep -q cake err; do sleep 0.1; done' \
                    2> err; cat err >&2";
        let mut salloc = client.command("sh", &["-c", line]);
        let salloc = salloc.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        eventually("salloc runs its command", || {
            let up = cluster.work().join("up");
            if up.exists() { Ok(()) } else { Err("not yet".to_string()) }
        });
        let id = client.run("squeue", &["-h", "-o", "%i"]).ok();
        let bob = cluster.client().user(crate::BOB);
        bob.run("scontrol", &["notify", id.trim(), "of", "somebody", "else"]).refused();
        client.run("scontrol", &["notify", id.trim(), "soon", "there", "is", "cake"]).ok();
        let output = salloc.wait_with_output().unwrap();
        let err = String::from_utf8_lossy(&output.stderr);
        assert!(err.contains("soon there is cake"), "{err}");
        assert!(!err.contains("of somebody else"), "{err}");
        client.run("scontrol", &["notify", id.trim(), "too late"]).refused();
        fs::remove_file(cluster.work().join("up")).unwrap();
    });
}

/// Variables whose values differ between any two runs or clusters. BUG(steps): srun also sets
/// SLURM_DISTRIBUTION with FLURM where it sets none with slurmctld and a default memory.
const RUN_DEPENDENT: [&str; 12] = [
    "PMI_FD",
    "SLURM_JOB_START_TIME",
    "SLURM_JOB_END_TIME",
    "SLURM_JOB_SLUID",
    "SLURM_DISTRIBUTION",
    "PWD",
    "SLURM_CONF",
    "SLURM_SRUN_COMM_PORT",
    "SLURM_STEP_LAUNCHER_PORT",
    "SLURM_SUBMIT_DIR",
    "SLURM_TASK_PID",
    "SLURM_WORKING_CLUSTER",
];

/// The sorted environment of task 0.
fn variables(cluster: &Cluster, options: &[&str]) -> Vec<String> {
    let mut all = vec!["-w", "n1", "-J", "env"];
    all.extend(options);
    all.extend(["sh", "-c", "[ $SLURM_PROCID = 0 ] && env -0 > env; true"]);
    alice(cluster).run("srun", &all).ok();
    let text = fs::read_to_string(cluster.work().join("env")).unwrap();
    let dir = cluster.folder.display().to_string();
    let text = text.replace(&dir, "FOLDER");
    let name = |pair: &str| pair.split('=').next().unwrap_or_default().to_owned();
    let kept = text.split('\0').filter(|pair| !RUN_DEPENDENT.contains(&name(pair).as_str()));
    let mut kept: Vec<String> = kept.map(str::to_owned).collect();
    kept.sort();
    kept
}

#[test]
fn the_environment_of_a_task_is_that_of_slurm() {
    let ours = Cluster::start(&ClusterSpec::small());
    let real = Cluster::start(&ClusterSpec::small().real());
    for options in [
        [].as_slice(),
        &["-n", "2"],
        &["-N", "2", "-n", "2"],
        &["-c", "2", "--mem=300"],
        &["--mem-per-cpu=150", "-n", "2"],
        &["--mpi=pmi2", "-n", "2"],
    ] {
        assert_eq!(variables(&ours, options), variables(&real, options), "{options:?}");
    }
}

#[test]
fn the_time_limit_of_a_step_is_kept_and_can_be_changed() {
    if !full_matrix() {
        return skip("nightly only: waits for a one-minute time limit");
    }
    let cluster = Cluster::start(&ClusterSpec::small().cpus(4));
    let client = alice(&cluster);
    let body = "srun -t5 sleep 600 || echo step ended; echo job goes on";
    let id = client.sbatch(&["-t9", "-o", "out"], body);
    let step = format!("{id}.0");
    let limit = |wanted: &str| {
        eventually("the step has its limit", || {
            let shown = client.run("scontrol", &["show", "step", &step]).out;
            if shown.contains(&format!("TimeLimit={wanted}")) { Ok(()) } else { Err(shown) }
        });
    };
    limit("00:05:00");
    for release in releases(&Release::ALL) {
        let client = alice(&cluster).release(release);
        client.run("scontrol", &["update", &format!("StepId={id}"), "TimeLimit=3"]).ok();
        limit("00:03:00");
        client.run("scontrol", &["update", &format!("StepId={step}"), "TimeLimit=4"]).ok();
        limit("00:04:00");
    }
    let none = client.run("scontrol", &["update", &format!("StepId={id}.7"), "TimeLimit=1"]);
    assert!(none.refused().contains("Invalid job id specified"));
    client.run("scontrol", &["update", &format!("StepId={step}"), "TimeLimit=1"]).ok();
    let out = cluster.work().join("out");
    eventually("the step ends", || {
        let text = fs::read_to_string(&out).unwrap_or_default();
        if text.ends_with("step ended\njob goes on\n") { Ok(()) } else { Err(text) }
    });
    cluster.assert_healthy();
}

#[test]
fn tasks_are_laid_out_over_nodes_as_slurm_does() {
    each_release(|cluster, client| {
        for (options, nodes) in [
            (&["-N2", "-n4"][..], "0001"),
            (&["-N2", "-n6"], "000011"),
            (&["-N3", "-n7", "-m", "pack"], "0000112"),
            (&["-N3", "-n7", "-m", "cyclic"], "0120100"),
            (&["-N2", "-n4", "-O", "--exclusive"], "0011"),
            (&["-N2", "-n4", "-O", "--exclusive", "-m", "pack"], "0001"),
            (&["-N2", "-n5", "-O", "--exclusive", "-m", "nopack"], "00011"),
        ] {
            // A completing job would change the node selection.
            cluster.wait_idle();
            let show = ["sh", "-c", "echo $SLURM_PROCID:$SLURM_NODEID"];
            let message = client.run("srun", &[options, &show].concat()).ok();
            let found = sorted(&message).into_iter().filter_map(|line| line.split_once(':'));
            assert_eq!(found.map(|(_, node)| node).collect::<String>(), nodes, "{options:?}");
        }
    });
}

#[test]
fn output_files_are_labelled() {
    each_release(|cluster, client| {
        let body = "echo a; echo b >&2; printf c";
        let files = ["-o", "own-%t", "-e", "err-%t", "sh", "-c", body];
        client.run("srun", &[&["-l", "-n2", "-N2"], &files[..]].concat()).ok();
        for (name, text) in [
            ("own-0", "0: a\n0: c\n"),
            ("own-1", "1: a\n1: c\n"),
            ("err-0", "0: b\n"),
            ("err-1", "1: b\n"),
        ] {
            let path = cluster.work().join(name);
            assert_eq!(fs::read_to_string(&path).unwrap(), text, "{name}");
            fs::remove_file(path).unwrap();
        }
    });
}

#[test]
fn tasks_stop_for_a_debugger() {
    each_release(|_, client| {
        let reported =
            ["-n2", "-N2", "--debugger-test", "--task-prolog=/bin/true", "sh", "-c", "echo runs"];
        let mut srun = client.command("srun", &reported);
        let mut srun = srun.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let message = BufReader::new(srun.stderr.take().unwrap()).lines().map(Result::unwrap);
        // The process table that debuggers read from srun: host and PID per task. Other lines may
        // report stray connections meant for an earlier user of srun's port.
        let mut tasks = message.filter(|line| line.contains("pid:"));
        for _ in 0..2 {
            let line = tasks.next().expect("srun names its tasks");
            let pid = line.split("pid:").nth(1).and_then(|rest| rest.split(',').next()).unwrap();
            eventually("the task is stopped", || {
                let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
                if stat.contains("(sh) T ") { Ok(()) } else { Err(stat) }
            });
        }
        let id = client.run("squeue", &["-h", "-o", "%A"]).ok();
        client.run("scancel", &["-s", "CONT", id.trim()]).ok();
        let mut message = String::new();
        srun.stdout.take().unwrap().read_to_string(&mut message).unwrap();
        assert_eq!((message.as_str(), srun.wait().unwrap().code()), ("runs\nruns\n", Some(0)));
    });
}

#[test]
fn a_stopped_task_does_not_run_again_at_the_time_limit() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let (root, client) = (cluster.client(), alice(&cluster));
    // The end of a reservation is a time limit that can be shorter than a minute.
    let users = format!("Users={}", crate::ALICE);
    let words = ["create", "ReservationName=r", "StartTime=now", "Duration=60", &users, "Nodes=n1"];
    root.run("scontrol", &words).ok();
    let script = "srun sh -c 'echo $$ > pid; kill -STOP $$; : > ran'";
    let id = client.sbatch(&["--reservation=r"], script);
    let pid = first_text(&cluster.work().join("pid"));
    eventually("the task is stopped", || {
        let stat = fs::read_to_string(format!("/proc/{}/stat", pid.trim())).unwrap_or_default();
        if stat.contains(") T ") { Ok(()) } else { Err(stat) }
    });
    root.run("scontrol", &["update", "ReservationName=r", "EndTime=now+2"]).ok();
    assert_eq!(crate::ended(&client, id).get("JobState"), "TIMEOUT");
    assert!(!cluster.work().join("ran").exists());
}

#[test]
fn tasks_that_are_killed_together_are_reported_together() {
    each_release(|_, client| {
        let script = "[ $SLURM_PROCID = 1 ] || exec sleep 300";
        let ran = client.run("srun", &["-N1", "-n10", "-O", "-W1", "sh", "-c", script]);
        assert!(ran.err.contains("tasks 0,2-9: Killed"), "{ran:?}");
    });
}

#[test]
fn only_root_and_slurm_user_run_steps_without_an_allocation() {
    all_releases(&ClusterSpec::small(), |cluster, client| {
        let refused = client.run("srun", &["-Z", "-w", "n1", "touch", "ran"]);
        assert!(refused.status != 0 && refused.err.contains("denied"), "{refused:?}");
        assert!(!cluster.work().join("ran").exists());
    });
    let cluster = Cluster::start(&ClusterSpec::small());
    for release in releases(&Release::ALL) {
        let root = cluster.client().release(release);
        let ran = root.run("srun", &["-Z", "-w", "n[1-2]", "printenv", "SLURMD_NODENAME"]);
        assert_eq!(sorted(&ran.ok()), ["n1", "n2"]);
        assert_eq!(root.run("srun", &["-Z", "-w", "n1", "sh", "-c", "exit 3"]).status, 3);
        assert_eq!(root.run("squeue", &["-h", "-t", "all"]).ok(), "");
    }
    eventually("the steps' files are removed", || {
        let dir = cluster.folder.to_str().unwrap();
        let left = cluster.client().run("find", &[dir, "-name", "*42949?????.*"]).out;
        if left.is_empty() { Ok(()) } else { Err(left) }
    });
    cluster.assert_healthy();
}
