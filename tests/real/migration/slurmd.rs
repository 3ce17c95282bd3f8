//! Slurm's slurmd under flurmctld.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use flurm_tests::conf::against_slurm;
use flurm_tests::{
    Client, Cluster, ClusterSpec, Daemons, Release, eventually, full_matrix, releases, skip,
};

use crate::{UNTIL_FINISHED, alice, ended, finish, first_text, reaches};

/// Runs a test once per selected release, on a cluster whose `nodes` run that release's slurmd.
fn with_slurmd(
    shape: &ClusterSpec,
    nodes: &[&str],
    prepare: impl Fn(&Path),
    test: impl Fn(&Cluster, &Client),
) {
    if against_slurm() {
        return skip("needs flurmctld");
    }
    for release in releases(&Release::ALL) {
        println!("slurmd {}", release.number());
        let cluster = Cluster::prepared(shape, |dir| {
            prepare(dir);
            for node in nodes {
                flurm_tests::mixed::select(dir, node, Daemons::Slurm(release));
            }
        });
        test(&cluster, &alice(&cluster));
        cluster.assert_no_panic();
    }
}

fn read(cluster: &Cluster, name: &str) -> String {
    fs::read_to_string(cluster.work().join(name)).unwrap_or_default()
}

#[track_caller]
fn has_text(cluster: &Cluster, name: &str, wanted: &str) {
    eventually(&format!("{name} has {wanted:?}"), || {
        let text = read(cluster, name);
        if text.contains(wanted) { Ok(()) } else { Err(text) }
    });
}

#[track_caller]
fn node_has(client: &Client, node: &str, key: &str, wanted: &str) {
    eventually(&format!("{key} of {node} has {wanted:?}"), || {
        let text = client.run("scontrol", &["show", "node", node]).out;
        let line = text.lines().find(|line| line.contains(&format!("{key}=")));
        if line.is_some_and(|line| line.contains(wanted)) { Ok(()) } else { Err(text) }
    });
}

fn write_program(path: &Path, body: &str) {
    fs::write(path, format!("#!/bin/sh\n{body}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}

/// A prolog and an epilog that log to `work/programs`. The prolog fails if `work/fail` exists.
fn with_programs(shape: ClusterSpec) -> ClusterSpec {
    shape.line("Prolog=FOLDER/prolog").line("Epilog=FOLDER/epilog")
}

fn write_programs(dir: &Path) {
    let work = dir.join("work").display().to_string();
    for name in ["prolog", "epilog"] {
        let words = "$SLURM_JOB_ID $SLURMD_NODENAME $SLURM_JOB_PARTITION$FLURM_TERM";
        let body = format!("echo {name} {words} >> {work}/programs");
        let fails = format!("[ {name} = epilog ] || [ ! -e {work}/fail ]");
        write_program(&dir.join(name), &format!("{body}\n{fails}"));
    }
}

#[test]
fn jobs_run_and_are_cancelled_signalled_and_requeued() {
    let shape = with_programs(ClusterSpec::small().nodes(1));
    with_slurmd(&shape, &["n1"], write_programs, |cluster, client| {
        let id =
            client.sbatch(&["-o", "plain"], "id -un; srun echo step; env | grep FLURM; exit 3");
        assert_eq!(ended(client, id).get("ExitCode"), "3:0");
        assert_eq!(read(cluster, "plain"), "backup\nstep\n");
        cluster.wait_idle();
        assert_eq!(
            read(cluster, "programs"),
            format!("prolog {id} n1 main\nepilog {id} n1 main\n")
        );
        assert_eq!(client.run("srun", &["-n2", "sh", "-c", "exit 7"]).status, 7);

        let script = "trap 'echo USR1 >> runs' USR1; echo run $SLURM_RESTART_COUNT >> runs";
        let id = client.sbatch(&["--requeue"], &format!("{script}\nwhile :; do sleep 0.1; done"));
        has_text(cluster, "runs", "run\n");
        client.run("scancel", &["-b", "-s", "USR1", &id.to_string()]).ok();
        has_text(cluster, "runs", "USR1\n");
        client.run("scontrol", &["requeue", &id.to_string()]).ok();
        has_text(cluster, "runs", "run 1\n");
        client.run("scancel", &[&id.to_string()]).ok();
        assert_eq!(ended(client, id).get("JobState"), "CANCELLED");
        cluster.wait_idle();
        assert_eq!(read(cluster, "runs"), "run\nUSR1\nrun 1\n");
    });
}

#[test]
fn a_launch_in_flight_during_a_failover_runs_once() {
    let shape = ClusterSpec::replicated().nodes(1).line("BatchStartTimeout=2");
    with_slurmd(
        &shape,
        &["n1"],
        |_| {},
        |cluster, client| {
            let old = client.sbatch(&[], &format!("echo old >> runs\n{UNTIL_FINISHED}\nsrun true"));
            has_text(cluster, "runs", "old\n");
            let slurmd = cluster.daemon("n1").unwrap();
            slurmd.signal("STOP");
            let new = client.sbatch(&["--no-requeue"], "echo new >> runs");
            reaches(client, new, "RUNNING");
            cluster.kill(&cluster.wait_leader());
            cluster.wait_leader();
            reaches(client, new, "RUNNING");
            slurmd.signal("CONT");
            finish(cluster, old);
            for id in [old, new] {
                let job = ended(client, id);
                assert_eq!([job.get("JobState"), job.get("Restarts")], ["COMPLETED", "0"]);
            }
            cluster.wait_idle();
            assert_eq!(read(cluster, "runs"), "old\nnew\n");
        },
    );
}

fn write_gres_conf(dir: &Path) {
    for number in 0..2 {
        let mut mknod = Command::new("mknod");
        mknod.arg(dir.join(format!("gpu{number}"))).args(["c", "1", "3"]);
        assert!(mknod.status().unwrap().success());
    }
    let text = format!("Name=gpu File={}/gpu[0-1]\n", dir.display());
    fs::write(dir.join("gres.conf"), text).unwrap();
}

#[test]
fn steps_span_both_kinds_of_node() {
    let shape = ClusterSpec::small().line("GresTypes=gpu").node_words("Gres=gpu:2");
    with_slurmd(&shape, &["n1"], write_gres_conf, |cluster, client| {
        let holder = client.sbatch(
            &["-w", "n1", "--gres=gpu:1", "-o", "held"],
            &format!("echo $CUDA_VISIBLE_DEVICES\n{UNTIL_FINISHED}"),
        );
        assert_eq!(first_text(&cluster.work().join("held")), "0\n");
        let show = "echo $SLURM_PROCID $SLURMD_NODENAME $CUDA_VISIBLE_DEVICES";
        let out = client.run("srun", &["-N2", "--gres=gpu:1", "sh", "-c", show]).ok();
        assert_eq!(sorted(&out), ["0 n1 1", "1 n2 0"]);
        finish(cluster, holder);

        // The second step needs the CPUs of the first, which are free once both nodes report.
        let script =
            "srun true; srun sh -c 'echo $SLURMD_NODENAME >> up; exec sleep 600'; echo next";
        let id = client.sbatch(&["-N2", "-o", "steps"], script);
        has_text(cluster, "up", "n1");
        has_text(cluster, "up", "n2");
        client.run("scancel", &[&format!("{id}.1")]).ok();
        assert_eq!(ended(client, id).get("JobState"), "COMPLETED");
        assert!(read(cluster, "steps").ends_with("next\n"));
        cluster.wait_idle();

        let other =
            if client.of_release() == Release::V26_05 { Release::V22_05 } else { Release::V26_05 };
        let refusal = client.clone().release(other).run("srun", &["-w", "n1", "true"]).refused();
        assert!(refusal.contains("Incompatible versions"), "{refusal}");
    });
}

#[test]
fn a_node_changes_its_daemon_once_its_jobs_have_ended() {
    with_slurmd(
        &ClusterSpec::small().nodes(1),
        &["n1"],
        |_| {},
        |cluster, client| {
            let slurmd = cluster.kind("n1");
            let id = client.sbatch(&["--requeue"], &format!("echo run >> runs\n{UNTIL_FINISHED}"));
            has_text(cluster, "runs", "run\n");
            // flurmd refuses to start beside slurmstepd, unless their spool directories differ.
            cluster.stop("n1");
            let spool = cluster.folder.join("spool/n1");
            fs::rename(&spool, spool.with_extension("old")).unwrap();
            fs::create_dir(&spool).unwrap();
            cluster.switch("n1", Daemons::Flurm);
            node_has(client, "n1", "Reason", "flurmd started while jobs of slurmd were running");
            assert_eq!(client.job(id).get("JobState"), "RUNNING");
            finish(cluster, id);
            node_has(client, "n1", "Version", env!("CARGO_PKG_VERSION"));
            assert_eq!(ended(client, id).get("JobState"), "COMPLETED");
            assert_eq!(read(cluster, "runs"), "run\n");
            cluster.client().run("scontrol", &["update", "NodeName=n1", "State=RESUME"]).ok();
            assert_eq!(client.run("srun", &["echo", "flurmd"]).ok(), "flurmd\n");

            cluster.wait_idle();
            cluster.switch("n1", slurmd);
            node_has(client, "n1", "Version", client.of_release().number());
            assert_eq!(client.run("srun", &["echo", "slurmd"]).ok(), "slurmd\n");
        },
    );
}

#[test]
fn jobs_scheduled_before_a_converted_node_registers_run_once() {
    // Both daemons listen during their first health check, and register after it.
    let shape = ClusterSpec::small().nodes(1).cpus(4).line("ReturnToService=0");
    let shape = shape.line("HealthCheckProgram=FOLDER/health").line("HealthCheckInterval=3600");
    let prepare = |dir: &Path| {
        write_programs(dir);
        write_program(&dir.join("health"), "true");
    };
    for shape in [shape.clone(), with_programs(shape).line("PrologFlags=Alloc")] {
        with_slurmd(&shape, &["n1"], prepare, |cluster, client| {
            write_program(&cluster.folder.join("health"), "sleep 2");
            for daemon in [Daemons::Flurm, cluster.kind("n1")] {
                cluster.wait_idle();
                cluster.stop("n1");
                let options = ["--no-requeue", "--mem=10"];
                let script = "echo run >> runs.$SLURM_JOB_ID";
                let jobs = [(); 4].map(|()| client.sbatch(&options, script));
                reaches(client, jobs[0], "RUNNING");
                cluster.switch("n1", daemon);
                for id in jobs {
                    assert_eq!(ended(client, id).get("JobState"), "COMPLETED", "{daemon:?}");
                    assert_eq!(read(cluster, &format!("runs.{id}")), "run\n", "{daemon:?}");
                }
            }
            node_has(client, "n1", "Version", client.of_release().number());
            assert!(!client.node("n1").get("State").contains("DRAIN"));
        });
    }
}

#[test]
fn a_new_controller_finds_a_slurmd_that_does_not_register() {
    if !full_matrix() {
        return skip("runs with FLURM_MATRIX=full");
    }
    with_slurmd(
        &ClusterSpec::small().nodes(1),
        &["n1"],
        |_| {},
        |cluster, client| {
            client.sbatch(&[], &format!("echo $$ > pid\n{UNTIL_FINISHED}"));
            let pid = first_text(&cluster.work().join("pid"));
            cluster.stop("c1");
            cluster.start_with("c1", &["-c"]);
            node_has(client, "n1", "Version", client.of_release().number());
            // The new state does not have the job, so it is terminated as an orphan.
            assert_eq!(client.run("srun", &["echo", "found"]).ok(), "found\n");
            assert!(!Path::new("/proc").join(pid.trim()).exists());
        },
    );
}

#[test]
fn prologs_at_allocation_run_once_and_a_failure_drains_the_node() {
    if !full_matrix() {
        return skip("runs with FLURM_MATRIX=full");
    }
    for flags in ["", "Alloc", "Alloc,NoHold"] {
        let shape = with_programs(ClusterSpec::small());
        let shape =
            if flags.is_empty() { shape } else { shape.line(format!("PrologFlags={flags}")) };
        with_slurmd(&shape, &["n1"], write_programs, |cluster, client| {
            let id = client.sbatch(&["-N2"], "srun true");
            assert_eq!(ended(client, id).get("JobState"), "COMPLETED");
            cluster.wait_idle();
            let wanted =
                ["epilog 1 n1 main", "epilog 1 n2 main", "prolog 1 n1 main", "prolog 1 n2 main"];
            assert_eq!(sorted(&read(cluster, "programs")), wanted, "{flags}");

            fs::write(cluster.work().join("fail"), "").unwrap();
            let id = client.sbatch(&["-w", "n1"], "touch ran");
            node_has(client, "n1", "Reason", "Prolog error");
            let job = reaches(client, id, "PENDING");
            // With `NoHold`, the refusal of the batch launch can requeue the job first.
            assert!(job.get("Priority") == "0" || flags.contains("NoHold"), "{flags}: {job:?}");
            assert!(!cluster.work().join("ran").exists());
        });
    }
}

#[test]
fn time_limits_end_jobs_and_steps() {
    if !full_matrix() {
        return skip("waits a minute; runs with FLURM_MATRIX=full");
    }
    with_slurmd(
        &ClusterSpec::small().nodes(1),
        &["n1"],
        |_| {},
        |cluster, client| {
            let job = client.sbatch(&["-t1", "-o", "job"], "sleep 600");
            let step = client.sbatch(&["-o", "step"], "srun -t1 sleep 600; echo next");
            assert_eq!(ended(client, job).get("JobState"), "TIMEOUT");
            assert_eq!(ended(client, step).get("JobState"), "COMPLETED");
            cluster.wait_idle();
            for name in ["job", "step"] {
                assert_eq!(read(cluster, name).matches("DUE TO TIME LIMIT").count(), 1, "{name}");
            }
        },
    );
}

#[test]
fn jobs_survive_suspension_reconfiguration_and_a_restart_of_slurmd() {
    if !full_matrix() {
        return skip("runs with FLURM_MATRIX=full");
    }
    with_slurmd(
        &ClusterSpec::small().nodes(1),
        &["n1"],
        |_| {},
        |cluster, client| {
            let script = format!("echo $$ > pid\n{UNTIL_FINISHED}\nsrun true");
            let id = client.sbatch(&["--no-requeue"], &script);
            let pid = first_text(&cluster.work().join("pid"));
            for (command, stopped) in [("suspend", true), ("resume", false)] {
                cluster.client().run("scontrol", &[command, &id.to_string()]).ok();
                eventually(command, || {
                    let status =
                        fs::read_to_string(format!("/proc/{}/status", pid.trim())).unwrap();
                    if status.contains("(stopped)") == stopped { Ok(()) } else { Err(status) }
                });
            }
            cluster.client().run("scontrol", &["reconfigure"]).ok();
            let during = client.sbatch(&["--no-requeue"], "true");
            assert_eq!(ended(client, during).get("JobState"), "COMPLETED");
            cluster.stop("n1");
            let stopped = client.sbatch(&["--no-requeue"], "srun true");
            cluster.start_daemon("n1");
            finish(cluster, id);
            for id in [id, stopped] {
                assert_eq!(ended(client, id).get("JobState"), "COMPLETED");
            }
        },
    );
}

#[test]
fn wide_mixed_steps_complete_through_the_reverse_tree() {
    if !full_matrix() {
        return skip("runs with FLURM_MATRIX=full");
    }
    for nodes in [["n1", "n3", "n4", "n7", "n9"], ["n2", "n3", "n5", "n8", "n10"]] {
        with_slurmd(
            &ClusterSpec::small().nodes(10),
            &nodes,
            |_| {},
            |cluster, client| {
                let id = client.sbatch(&["-N10"], UNTIL_FINISHED);
                reaches(client, id, "RUNNING");
                let job = format!("--jobid={id}");
                let out = client.run("srun", &[&job, "-N10", "printenv", "SLURMD_NODENAME"]).ok();
                assert_eq!(out.lines().count(), 10, "{out}");
                // A slurmstepd that misses a child's report gives up only after a minute.
                flurm_tests::eventually_within(
                    std::time::Duration::from_secs(45),
                    "the step ends",
                    || {
                        let steps = client.run("squeue", &["-h", "-s", "-o", "%i"]).ok();
                        if steps.contains(&format!("{id}.0")) { Err(steps) } else { Ok(()) }
                    },
                );
                finish(cluster, id);
                cluster.wait_idle();
            },
        );
    }
}

#[test]
fn doctor_and_upgrade_pass_over_a_slurmd() {
    with_slurmd(
        &ClusterSpec::small(),
        &["n1"],
        |_| {},
        |cluster, _| {
            let flurm = |arguments: &[&str]| crate::upgrades::flurm(&cluster.client(), arguments);
            let findings = flurm(&["doctor"]).out;
            let of_node: Vec<&str> = findings.lines().filter(|it| it.contains(" on n1 ")).collect();
            assert!(matches!(of_node[..], [line] if line.starts_with("warning")), "{findings}");
            let progress = flurm(&["upgrade", "apply"]).ok();
            assert!(progress.contains("n1: skipped, runs slurmd"), "{progress}");
            assert!(progress.contains("n2: flurmd"), "{progress}");
        },
    );
}
