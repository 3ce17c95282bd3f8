//! flurmd as a trial node under real slurmctld, beside slurmd.
//!
//! Unless a test says otherwise, `n1` runs flurmd and `n2` runs slurmd.

use std::fs;
use std::io::Read;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use flurm_tests::client::{cache, repository};
use flurm_tests::cluster::binary;
use flurm_tests::{
    Accounting, Client, Cluster, ClusterSpec, Daemons, Release, eventually, full_matrix, munge,
    releases, skip,
};

use crate::{UNTIL_FINISHED, alice, ended, finish, first_text, reaches};

const ON_FLURMD: [&str; 2] = ["-w", "n1"];

/// Two nodes and a slurmctld that starts and requeues jobs without delay.
fn shape() -> ClusterSpec {
    ClusterSpec::small()
        .line("SchedulerParameters=batch_sched_delay=0,sched_interval=1,sched_min_interval=0")
}

fn write_program(path: &Path, body: &str) {
    fs::write(path, format!("#!/bin/sh\n{body}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// Makes the cluster's flurmd run in the side root of `release`, so that its jobs find clients
/// that slurmctld accepts.
fn install_flurmd(dir: &Path, release: Release) {
    if release == Release::V22_05 {
        return;
    }
    let (bin, own) = (dir.join("bin"), dir.join("bin/own"));
    fs::create_dir_all(&own).unwrap();
    for name in ["flurmd", "flurmstepd"] {
        let (from, to) = (binary(name), own.join(name));
        if fs::hard_link(&from, &to).is_err() {
            crate::copy_executable(&from, &to);
        }
    }
    let (side_root, root) =
        (repository().join("ci/side-root"), cache().join(format!("side-{}", release.number())));
    let command = [side_root.as_path(), Path::new("--run"), &root, &own.join("flurmd")];
    let command = command.map(|word| format!("'{}'", word.display())).join(" ");
    write_program(&bin.join("flurmd"), &format!("exec {command} \"$@\""));
}

/// Starts Slurm's daemons of `release`, with flurmd on the `trial` nodes.
fn start(release: Release, shape: &ClusterSpec, trial: &[&str], prepare: fn(&Path)) -> Cluster {
    println!("slurmctld {}", release.number());
    Cluster::prepared(&shape.clone().real_of(release), |dir| {
        fs::create_dir_all(dir.join("kind")).unwrap();
        trial.iter().for_each(|name| fs::write(dir.join("kind").join(name), "flurm").unwrap());
        install_flurmd(dir, release);
        prepare(dir);
    })
}

/// Runs `test` under each selected release, then checks that no daemon has ended.
fn each_slurmctld(
    shape: &ClusterSpec,
    trial: &[&str],
    prepare: fn(&Path),
    test: fn(&Cluster, &Client),
) {
    for release in releases(&Release::ALL) {
        let cluster = start(release, shape, trial, prepare);
        test(&cluster, &alice(&cluster).release(release));
        cluster.assert_healthy();
    }
}

/// Like [`each_slurmctld`], but only in the nightly run.
fn nightly(shape: &ClusterSpec, trial: &[&str], prepare: fn(&Path), test: fn(&Cluster, &Client)) {
    if !full_matrix() {
        return skip("nightly only: starts Slurm's daemons of three releases");
    }
    each_slurmctld(shape, trial, prepare, test);
}

fn read(cluster: &Cluster, name: &str) -> String {
    fs::read_to_string(cluster.work().join(name)).unwrap_or_default()
}

#[track_caller]
fn has_text(path: &Path, wanted: &str) {
    eventually(&format!("{} has {wanted:?}", path.display()), || {
        let text = fs::read_to_string(path).unwrap_or_default();
        if text.contains(wanted) { Ok(()) } else { Err(text) }
    });
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}

fn scontrol(cluster: &Cluster, arguments: &[&str]) {
    cluster.client().run("scontrol", arguments).ok();
}

/// Submits a job to `n1` that writes to `out` and waits until its script has begun.
fn running(cluster: &Cluster, client: &Client, out: &str, body: &str) -> u32 {
    let id = client.sbatch(&["-w", "n1", "-o", out, "--open-mode=append"], body);
    first_text(&cluster.work().join(out));
    id
}

/// Lets a requeued job start at once.
fn start_again(cluster: &Cluster, client: &Client, id: u32) {
    reaches(client, id, "PENDING");
    cluster.wait_idle();
    scontrol(cluster, &["update", &format!("JobId={id}"), "StartTime=now"]);
}

#[test]
fn every_served_slurmctld_survives_a_registration_and_a_step_with_usage() {
    let shape = shape().nodes(1).line("JobAcctGatherType=jobacct_gather/linux");
    for release in Release::ALL {
        let cluster = start(release, &shape, &["n1"], |_| {});
        let client = alice(&cluster).release(release);
        assert_eq!(client.run("srun", &["sh", "-c", "echo ran; exit 3"]).status, 3);
        cluster.wait_idle();
        has_text(&cluster.log("n1"), &format!("the controller is slurmctld {}", release.number()));
        cluster.assert_healthy();
    }
}

#[test]
fn jobs_run_with_steps_on_both_kinds_of_node_and_are_requeued_and_cancelled() {
    each_slurmctld(
        &shape(),
        &["n1"],
        |_| {},
        |cluster, client| {
            let body = "srun -l sh -c 'echo $SLURMD_NODENAME $(id -un)'; exit 4";
            let id = client.sbatch(&["-N2", "-o", "both"], body);
            assert_eq!(ended(client, id).get("ExitCode"), "4:0");
            assert_eq!(sorted(&read(cluster, "both")), ["0: n1 backup", "1: n2 backup"]);
            let echoed = client.run_with_input("srun", &["-N2", "cat"], "input\n").ok();
            assert_eq!(echoed, "input\ninput\n");

            let body = "srun sh -c 'echo run ${SLURM_RESTART_COUNT:-0}; sleep 600'";
            let id = running(cluster, client, "again", body);
            scontrol(cluster, &["requeue", &id.to_string()]);
            start_again(cluster, client, id);
            has_text(&cluster.work().join("again"), "run 1\n");
            client.run("scancel", &[&id.to_string()]).ok();
            reaches(client, id, "CANCELLED");
            cluster.wait_idle();
            assert_eq!(read(cluster, "again").matches("run ").count(), 2);
        },
    );
}

#[test]
fn flurmd_refuses_a_spool_with_running_jobs_of_slurmd_and_each_accepts_the_others_files() {
    each_slurmctld(
        &shape().nodes(1),
        &[],
        |_| {},
        |cluster, client| {
            let slurmd = cluster.kind("n1");
            let id = running(cluster, client, "out", &format!("echo began; {UNTIL_FINISHED}"));
            cluster.switch("n1", Daemons::Flurm);
            has_text(
                &cluster.log("n1"),
                &format!("slurmd's jobs still run on node n1 (JobId={id},"),
            );
            cluster.daemon("n1").unwrap().wait_gone();
            cluster.switch("n1", slurmd);
            finish(cluster, id);
            assert_eq!(ended(client, id).get("JobState"), "COMPLETED");
            for kind in [Daemons::Flurm, slurmd] {
                cluster.wait_idle();
                cluster.switch("n1", kind);
                eventually("the new daemon has registered", || {
                    let node = client.node("n1");
                    let is_slurmd = node.get("Version").starts_with(client.of_release().number());
                    if is_slurmd == (kind == slurmd) { Ok(()) } else { Err(node) }
                });
                assert_eq!(client.run("srun", &["echo", "ran"]).ok(), "ran\n");
            }
        },
    );
}

#[test]
fn a_controller_that_speaks_no_known_protocol_is_named() {
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1));
    cluster.stop("n1");
    cluster.stop("c1");
    let conf = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let port = conf.lines().find_map(|line| line.strip_prefix("SlurmctldPort=")).unwrap();
    let listener = TcpListener::bind(format!("127.0.0.1:{port}")).unwrap();
    cluster.start_daemon("n1");
    // The registration, and one probe for each of the eight releases.
    for stream in listener.incoming().take(9) {
        stream.unwrap().read_exact(&mut [0; 4]).unwrap();
    }
    has_text(&cluster.log("n1"), "rejects every protocol version from 22.05 to 26.05");
}

#[test]
fn signals_and_suspension_reach_the_right_processes() {
    nightly(
        &shape(),
        &["n1"],
        |_| {},
        |cluster, client| {
            let traps =
                |who: &str| format!("for s in USR1 USR2; do trap \"echo {who} $s\" $s; done");
            let task = format!("{}; echo $$ > pid; echo began; {UNTIL_FINISHED}", traps("task"));
            let body =
                format!("srun sh -c '{task}' &\n{}\n{UNTIL_FINISHED}; wait", traps("script"));
            let id = running(cluster, client, "out", &body);
            let (job, out) = (id.to_string(), cluster.work().join("out"));
            client.run("scancel", &["-s", "USR1", &job]).ok();
            has_text(&out, "task USR1");
            client.run("scancel", &["-b", "-s", "USR2", &job]).ok();
            has_text(&out, "script USR2");
            let status = format!("/proc/{}/status", read(cluster, "pid").trim());
            for _ in 0..2 {
                scontrol(cluster, &["suspend", &job]);
                has_text(Path::new(&status), "State:\tT");
                scontrol(cluster, &["resume", &job]);
                has_text(Path::new(&status), "State:\tS");
            }
            client.run("scancel", &[&format!("{id}.0")]).ok();
            has_text(&out, &format!("STEP {id}.0 ON n1 CANCELLED"));
            finish(cluster, id);
            assert_eq!(ended(client, id).get("JobState"), "COMPLETED");
            let text = read(cluster, "out");
            assert!(!text.contains("script USR1") && !text.contains("task USR2"), "{text}");
        },
    );
}

#[test]
fn time_limits_end_a_step_and_a_job() {
    nightly(
        &shape(),
        &["n1"],
        |_| {},
        |cluster, client| {
            let step =
                running(cluster, client, "step", "echo began; srun -t1 sleep 600; echo goes on");
            let job = client.sbatch(&["-w", "n1", "-t1", "-o", "job"], "sleep 600");
            reaches(client, job, "TIMEOUT");
            assert_eq!(ended(client, step).get("JobState"), "COMPLETED");
            for name in ["step", "job"] {
                assert!(
                    read(cluster, name).contains("DUE TO TIME LIMIT"),
                    "{}",
                    read(cluster, name)
                );
            }
            assert!(read(cluster, "step").ends_with("goes on\n"));
        },
    );
}

#[test]
fn jobs_survive_restarts_of_both_daemons_and_a_reconfiguration() {
    nightly(
        &shape(),
        &["n1"],
        |_| {},
        |cluster, client| {
            let body =
                format!("srun sh -c 'echo began; {UNTIL_FINISHED}'; srun echo second; exit 5");
            let id = running(cluster, client, "out", &body);
            let orphan =
                running(cluster, client, "early", &format!("echo began; {UNTIL_FINISHED}"));
            cluster.kill("n1");
            cluster.start_daemon("n1");
            cluster.stop("c1");
            finish(cluster, orphan);
            cluster.start_daemon("c1");
            assert_eq!(ended(client, orphan).get("ExitCode"), "0:0");
            scontrol(cluster, &["reconfigure"]);
            has_text(&cluster.log("n1"), "reading configuration and keys again");
            finish(cluster, id);
            assert_eq!(ended(client, id).get("ExitCode"), "5:0");
            assert!(read(cluster, "out").ends_with("second\n"), "{}", read(cluster, "out"));

            // slurmctld loses its state and uses the job IDs again.
            cluster.wait_idle();
            cluster.stop("c1");
            fs::rename(cluster.folder.join("state"), cluster.folder.join("state.lost")).unwrap();
            cluster.start_daemon("c1");
            cluster.wait_idle();
            assert_eq!(client.sbatch(&ON_FLURMD, "exit 6"), id);
            assert_eq!(ended(client, id).get("ExitCode"), "6:0");
        },
    );
}

#[test]
fn a_job_whose_step_daemon_is_lost_is_requeued() {
    nightly(
        &shape(),
        &["n1"],
        |_| {},
        |cluster, client| {
            let body = "echo $PPID; [ -n \"$SLURM_RESTART_COUNT\" ] || sleep 600";
            let id = running(cluster, client, "out", body);
            flurm_tests::process::signal(read(cluster, "out").trim().parse().unwrap(), "KILL");
            start_again(cluster, client, id);
            let job = reaches(client, id, "COMPLETED");
            assert_eq!(job.get("Restarts"), "1");
        },
    );
}

fn write_prolog_and_epilog(dir: &Path) {
    let work = dir.join("work");
    for name in ["prolog", "epilog"] {
        let log = format!("echo {name} $SLURMD_NODENAME >> {}/log.$SLURM_JOB_ID", work.display());
        let check = format!("[ ! -e {}/fail.{name} ]", work.display());
        write_program(&dir.join(name), &format!("{log}\n{check}"));
    }
}

fn prologs_and_epilogs_run_once_and_failures_drain(cluster: &Cluster, client: &Client) {
    let id = client.sbatch(&["-N2", "-o", "/dev/null"], "srun true; srun true");
    assert_eq!(ended(client, id).get("JobState"), "COMPLETED");
    cluster.wait_idle();
    let log = read(cluster, &format!("log.{id}"));
    assert_eq!(sorted(&log), ["epilog n1", "epilog n2", "prolog n1", "prolog n2"]);
    for (name, reason, state) in
        [("prolog", "Prolog error", "PENDING"), ("epilog", "Epilog error", "COMPLETED")]
    {
        let marker = cluster.work().join(format!("fail.{name}"));
        fs::write(&marker, "").unwrap();
        let id = client.sbatch(&["-w", "n1", "-o", name], "echo ran");
        eventually("the node is drained", || {
            let shown = client.run("sinfo", &["-h", "-n", "n1", "-o", "%T %E"]).out;
            if shown == format!("drained {reason}\n") { Ok(()) } else { Err(shown) }
        });
        reaches(client, id, state);
        assert_eq!(read(cluster, name).contains("ran"), name == "epilog");
        client.run("scancel", &[&id.to_string()]);
        fs::remove_file(marker).unwrap();
        scontrol(cluster, &["update", "NodeName=n1", "State=RESUME"]);
    }
}

#[test]
fn prologs_and_epilogs_work_at_the_first_launch_and_at_allocation() {
    let shape = shape().line("Prolog=FOLDER/prolog").line("Epilog=FOLDER/epilog");
    let test = prologs_and_epilogs_run_once_and_failures_drain;
    nightly(&shape, &["n1"], write_prolog_and_epilog, test);
    if full_matrix() {
        nightly(&shape.line("PrologFlags=Alloc"), &["n1"], write_prolog_and_epilog, test);
    }
}

fn write_gres_conf(dir: &Path) {
    let lines =
        "Name=gpu Type=a File=/dev/null Cores=0-1\nName=gpu Type=b File=/dev/zero Cores=2-3\n";
    fs::write(dir.join("gres.conf"), format!("{lines}Name=slot Count=4 Flags=CountOnly\n"))
        .unwrap();
}

#[test]
fn gpus_are_allocated_and_usage_reaches_slurmdbd() {
    let shape = shape()
        .accounting(Accounting::Embedded)
        .line("GresTypes=gpu,slot")
        .line("AccountingStorageTRES=gres/gpu,gres/gpu:a,gres/slot")
        .line("JobAcctGatherType=jobacct_gather/linux")
        .line("JobAcctGatherFrequency=task=1")
        .line("AcctGatherNodeFreq=1")
        .node_words("Sockets=2 CoresPerSocket=2 Gres=gpu:a:1,gpu:b:1,slot:4");
    nightly(&shape, &["n1"], write_gres_conf, |cluster, client| {
        for (gres, devices) in [("gpu:b:1,slot:2", "1\n1\n"), ("gpu:2", "0,1\n0,1\n")] {
            let arguments = ["-N2", "--gres", gres, "printenv", "CUDA_VISIBLE_DEVICES"];
            assert_eq!(client.run("srun", &arguments).ok(), devices);
        }
        let body = format!("srun sh -c 'echo began; {UNTIL_FINISHED}'");
        let id = running(cluster, client, "out", &body);
        let step = format!("{id}.0");
        let sstat = client.run("sstat", &["-nP", "-j", &step, "-o", "MaxRSSNode,NTasks"]).ok();
        assert_eq!(sstat, "n1|1\n");
        finish(cluster, id);
        eventually("both steps have their memory use", || {
            let arguments = ["-nP", "-j", &id.to_string(), "-o", "JobID,State,MaxRSSNode"];
            let shown = client.run("sacct", &arguments).out;
            let wanted = format!("{id}|COMPLETED|\n{id}.batch|COMPLETED|n1\n{step}|COMPLETED|n1\n");
            if shown == wanted { Ok(()) } else { Err(shown) }
        });
    });
}

/// With ten nodes, rank 0 is the parent of ranks 1 and 9, and rank 1 of ranks 2 to 8.
#[test]
fn wide_steps_are_forwarded_and_completed_through_both_kinds_of_node() {
    let shape = shape().nodes(10).line("TreeWidth=2").line("SlurmdDebug=debug2");
    let test = |cluster: &Cluster, client: &Client| {
        let names = client.run("srun", &["-N10", "printenv", "SLURMD_NODENAME"]).ok();
        let mut expected = cluster.node_names();
        expected.sort();
        assert_eq!(sorted(&names), expected);
        let body = "echo sent > file; sbcast file copy.%N; srun true; srun cat file";
        let id = client.sbatch(&["-N10", "-o", "out"], body);
        assert_eq!(ended(client, id).get("JobState"), "COMPLETED");
        cluster.wait_idle();
        let slurmd = expected.iter().filter(|name| cluster.kind(name) != Daemons::Flurm);
        for name in slurmd.filter(|name| ["n1", "n2"].contains(&name.as_str())) {
            has_text(&cluster.log(name), "Processing RPC: REQUEST_STEP_COMPLETE");
        }
        for name in expected.iter().map(String::as_str).chain(["c1"]) {
            let log = fs::read_to_string(cluster.log(name)).unwrap();
            let signs = ["could not report a step", "timed out waiting", "not responding"];
            assert!(!signs.iter().any(|sign| log.contains(sign)), "{name}: {log}");
        }
    };
    nightly(&shape, &["n2", "n5", "n6", "n10"], |_| {}, test);
    if full_matrix() {
        nightly(&shape, &["n1", "n3", "n7", "n8"], |_| {}, test);
    }
}

#[test]
fn pmi2_spans_both_kinds_of_node() {
    nightly(
        &shape(),
        &["n1"],
        |_| {},
        |cluster, client| {
            crate::execution::mpi::exchange_data(cluster, client);
        },
    );
}

#[test]
fn a_configless_node_fetches_its_files_from_slurmctld() {
    let shape = shape().line("SlurmctldParameters=enable_configless");
    nightly(
        &shape,
        &["n1"],
        |_| {},
        |cluster, client| {
            let conf = fs::read_to_string(cluster.slurm_conf()).unwrap();
            let port = conf.lines().find_map(|line| line.strip_prefix("SlurmctldPort=")).unwrap();
            let socket =
                format!("socket={}", munge::socket(&cluster.folder.join("munge")).display());
            cluster.stop("n1");
            let server = format!("127.0.0.1:{port}");
            cluster.start_with("n1", &["--conf-server", &server, "--authinfo", &socket]);
            let copy = cluster.folder.join("spool/n1/conf-cache/slurm.conf");
            has_text(&copy, "enable_configless");
            fs::write(cluster.slurm_conf(), format!("{conf}# changed\n")).unwrap();
            eventually("the node runs steps", || {
                let ran = client.run("srun", &["-w", "n1", "true"]);
                if ran.status == 0 { Ok(()) } else { Err(ran) }
            });
            scontrol(cluster, &["reconfigure"]);
            has_text(&copy, "# changed\n");
        },
    );
}

/// Going back without an export: each controller starts from its own state.
#[test]
fn a_running_flurmd_follows_flurmctld_to_slurmctld_and_back() {
    if !full_matrix() {
        return skip("nightly only: starts Slurm's daemons of three releases");
    }
    for release in releases(&Release::ALL) {
        let cluster = Cluster::start(&shape().nodes(1));
        let client = alice(&cluster).release(release);
        let first = client.sbatch(&["-o", "/dev/null"], "true");
        ended(&client, first);
        running(&cluster, &client, "orphan", "echo $$; sleep 600");
        let process = format!("/proc/{}", read(&cluster, "orphan").trim());

        cluster.switch("c1", Daemons::Slurm(release));
        eventually("the unknown job is aborted", || fs::metadata(&process).err().ok_or("it runs"));
        assert_eq!(client.sbatch(&["-o", "/dev/null"], "exit 7"), first);
        assert_eq!(ended(&client, first).get("ExitCode"), "7:0");

        // flurmctld refuses to start beside a queue that it has not imported.
        cluster.stop("c1");
        for file in ["state/job_state", "state/job_state.old"] {
            _ = fs::remove_file(cluster.folder.join(file));
        }
        cluster.switch("c1", Daemons::Flurm);
        has_text(&cluster.log("n1"), "the controller is flurmctld");
        assert_eq!(client.run("srun", &["echo", "ran"]).ok(), "ran\n");
        cluster.assert_healthy();
    }
}

#[test]
fn jobs_keep_running_on_a_trial_node_through_an_import() {
    each_slurmctld(
        &shape().nodes(1),
        &["n1"],
        |_| {},
        |cluster, client| {
            let step = format!("srun sh -c 'echo began; {UNTIL_FINISHED}'");
            let stays =
                running(cluster, client, "stays", &format!("{step}; srun echo next; exit 5"));
            let early = running(cluster, client, "early", &format!("{step}; exit 6"));
            let body = "echo run ${SLURM_RESTART_COUNT:-0}; sleep 600";
            let again = running(cluster, client, "again", body);
            let (job, out) = (again.to_string(), cluster.work().join("again"));
            scontrol(cluster, &["requeue", &job]);
            eventually("the job has completed", || {
                let shown = client.run("squeue", &["-h", "-j", &job, "-o", "%T"]).out;
                if shown == "PENDING\n" { Ok(()) } else { Err(shown) }
            });
            scontrol(cluster, &["update", &format!("JobId={job}"), "StartTime=now"]);
            has_text(&out, "run 1\n");

            cluster.stop("c1");
            finish(cluster, early);
            let flurm = binary("flurm");
            Client::new(&cluster.slurm_conf(), &cluster.work())
                .run(&flurm.to_string_lossy(), &["migrate", "import"])
                .ok();
            cluster.switch("c1", Daemons::Flurm);
            cluster.wait_leader();
            assert_eq!(ended(client, early).get("ExitCode"), "6:0");
            finish(cluster, stays);
            assert_eq!(ended(client, stays).get("ExitCode"), "5:0");
            assert!(read(cluster, "stays").ends_with("next\n"), "{}", read(cluster, "stays"));
            scontrol(cluster, &["requeue", &job]);
            start_again(cluster, client, again);
            has_text(&out, "run 2\n");
            assert_eq!(read(cluster, "again").matches("run ").count(), 3);
            assert!(!cluster.folder.join("spool/n1/controller").exists());
        },
    );
}
