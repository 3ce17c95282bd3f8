//! Prologs, epilogs, `UnkillableStepProgram` and PAM: order, user, environment and failure
//! handling.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use crate::{alice, each_release, ended, first_text, reaches};

/// Starts a cluster with these scripts in its directory. `WORK` and `FOLDER` expand to its paths.
pub(crate) fn prepared(shape: &ClusterSpec, programs: &[(&str, &str)]) -> Cluster {
    Cluster::prepared(shape, |dir| {
        for (name, body) in programs {
            let body = body.replace("WORK", &dir.join("work").display().to_string());
            let body = body.replace("FOLDER", &dir.display().to_string());
            program(&dir.join(name), &body);
        }
    })
}

pub(crate) fn program(path: &Path, body: &str) {
    fs::write(path, format!("#!/bin/sh\n{body}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// The sorted environment that a script recorded, without cluster-specific variables.
pub(crate) fn seen(cluster: &Cluster, name: &str) -> Vec<String> {
    let path = cluster.folder.join("work").join(name);
    let text = eventually(&format!("{name} is there"), || {
        fs::read_to_string(&path).map_err(|error| error.to_string())
    });
    let text = text.replace(&cluster.folder.display().to_string(), "FOLDER");
    let varying = ["PWD=", "SLURM_CONF=", "_=", "OLDPWD=", "SHLVL=", "PATH="];
    let mut lines: Vec<String> = text
        .lines()
        .filter(|line| !varying.iter().any(|name| line.starts_with(name)))
        .map(str::to_owned)
        .collect();
    lines.sort();
    lines
}

#[test]
fn a_job_starts_after_its_prolog_and_a_prolog_runs_once_for_all_steps() {
    let body = "sleep 1; echo prolog >> WORK/order";
    let shape = ClusterSpec::small().line("Prolog=FOLDER/prolog");
    let cluster = prepared(&shape, &[("prolog", body)]);
    let order = cluster.work().join("order");
    fs::write(&order, "").unwrap();
    let client = alice(&cluster);
    fs::set_permissions(&order, fs::Permissions::from_mode(0o666)).unwrap();
    let script = "echo script >> order; srun -n1 sh -c 'echo step >> order'; srun -n1 true";
    let id = client.sbatch(&["-w", "n1"], script);
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    assert_eq!(fs::read_to_string(&order).unwrap(), "prolog\nscript\nstep\n");
    fs::write(&order, "").unwrap();
    client.run("salloc", &["-w", "n1", "sh", "-c", "srun true; srun true"]).ok();
    assert_eq!(fs::read_to_string(&order).unwrap(), "prolog\n");
    cluster.wait_idle();
    cluster.assert_healthy();
}

#[test]
fn a_failed_prolog_drains_its_node_and_holds_the_job() {
    let shape = ClusterSpec::small().line("Prolog=FOLDER/prolog");
    let cluster = prepared(&shape, &[("prolog", "[ $SLURMD_NODENAME = n2 ]")]);
    let client = alice(&cluster);
    let id = client.sbatch(&["-w", "n1"], "echo ran > ran");
    let record = eventually("the job is held", || {
        let record = client.job(id);
        let held = record.get("Priority") == "0" && record.get("JobState") == "PENDING";
        if held { Ok(record) } else { Err(record) }
    });
    assert_eq!(record.get("Reason"), "launch_failed_requeued_held");
    assert_eq!(record.get("Requeue"), "1");
    let node = cluster.client().node("n1");
    assert!(node.get("State").contains("DRAIN"), "{node:?}");
    assert!(node.get("Reason").starts_with("Prolog error"), "{node:?}");
    assert!(!cluster.work().join("ran").exists());
    // Other nodes are unaffected.
    let other = client.sbatch(&["-w", "n2"], "true");
    assert_eq!(ended(&client, other).get("JobState"), "COMPLETED");
    client.run("scancel", &[&id.to_string()]).ok();
}

#[test]
fn a_prolog_that_fails_on_a_later_node_holds_the_job() {
    let shape = ClusterSpec::small().line("Prolog=FOLDER/prolog");
    let cluster = prepared(&shape, &[("prolog", "[ $SLURMD_NODENAME = n1 ]")]);
    let client = alice(&cluster);
    let id = client.sbatch(&["-N2"], "srun true; sleep 1000");
    eventually("the job is held", || {
        let record = client.job(id);
        if record.get("Reason") == "launch_failed_requeued_held" { Ok(()) } else { Err(record) }
    });
}

#[test]
fn a_failed_prolog_fails_the_step_that_came_first() {
    let shape = ClusterSpec::small().line("Prolog=FOLDER/prolog");
    let cluster = prepared(&shape, &[("prolog", "exit 1")]);
    let client = alice(&cluster);
    let ran = client.run("srun", &["-w", "n1", "true"]);
    assert_ne!(ran.status, 0, "{}", ran.err);
    assert!(ran.err.contains("Prolog failed") || ran.err.contains("prolog failed"), "{}", ran.err);
    eventually("the node is drained", || {
        let node = cluster.client().node("n1");
        let drained =
            node.get("State").contains("DRAIN") && node.get("Reason").starts_with("Prolog error");
        if drained { Ok(()) } else { Err(node) }
    });
}

#[test]
fn a_failed_epilog_drains_its_node() {
    let shape = ClusterSpec::small().line("Epilog=FOLDER/epilog");
    let cluster = prepared(&shape, &[("epilog", "exit 2")]);
    let client = alice(&cluster);
    let id = client.sbatch(&["-w", "n1"], "true");
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    eventually("the node is drained", || {
        let node = cluster.client().node("n1");
        let drained =
            node.get("State").contains("DRAIN") && node.get("Reason").starts_with("Epilog error");
        if drained { Ok(()) } else { Err(node) }
    });
}

#[test]
fn a_job_that_is_cancelled_in_its_prolog_never_runs() {
    let shape = ClusterSpec::small().line("Prolog=FOLDER/prolog").line("Epilog=FOLDER/epilog");
    let prolog = "echo up > WORK/up; while [ ! -e WORK/go ]; do sleep 0.1; done; \
                  sleep 1; echo prolog >> WORK/order";
    let programs = [("prolog", prolog), ("epilog", "echo epilog >> WORK/order")];
    let cluster = prepared(&shape, &programs);
    let client = alice(&cluster);
    let id = client.sbatch(&["-w", "n1"], "echo ran > ran");
    first_text(&cluster.work().join("up"));
    client.run("scancel", &[&id.to_string()]).ok();
    fs::write(cluster.work().join("go"), "").unwrap();
    reaches(&client, id, "CANCELLED");
    cluster.wait_idle();
    assert_eq!(fs::read_to_string(cluster.work().join("order")).unwrap(), "prolog\nepilog\n");
    assert!(!cluster.work().join("ran").exists());
    cluster.assert_healthy();
}

#[test]
fn a_prolog_that_takes_too_long_has_failed() {
    let shape = ClusterSpec::small().line("Prolog=FOLDER/prolog").line("PrologEpilogTimeout=2");
    let cluster = prepared(&shape, &[("prolog", "sleep 1000")]);
    let client = alice(&cluster);
    let id = client.sbatch(&["-w", "n1"], "true");
    eventually("the node is drained", || {
        let node = cluster.client().node("n1");
        if node.get("State").contains("DRAIN") { Ok(()) } else { Err(node) }
    });
    client.run("scancel", &[&id.to_string()]).ok();
}

#[test]
fn a_prolog_begins_again_where_its_node_daemon_died() {
    if against_slurm() {
        return skip("tests FLURM only");
    }
    let shape = ClusterSpec::small().line("Prolog=FOLDER/prolog");
    let body = "[ -e WORK/go ] || delay=1000; echo begun >> WORK/begun; sleep ${delay:-0}";
    let cluster = prepared(&shape, &[("prolog", body)]);
    let client = alice(&cluster);
    let id = client.sbatch(&["-w", "n1"], "echo ran > ran");
    first_text(&cluster.work().join("begun"));
    cluster.kill("n1");
    fs::write(cluster.work().join("go"), "").unwrap();
    cluster.start_daemon("n1");
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    assert_eq!(fs::read_to_string(cluster.work().join("begun")).unwrap(), "begun\nbegun\n");
    assert_eq!(first_text(&cluster.work().join("ran")), "ran\n");
}

#[test]
fn prolog_glob_runs_in_reverse_order() {
    let shape = ClusterSpec::small().line("Prolog=FOLDER/prolog.d/*.sh");
    let cluster = Cluster::prepared(&shape, |dir| {
        fs::create_dir(dir.join("prolog.d")).unwrap();
        for name in ["a.sh", "b.sh", "c.sh", "d.txt"] {
            let body = format!("echo {name} >> {}/order", dir.join("work").display());
            program(&dir.join("prolog.d").join(name), &body);
        }
    });
    alice(&cluster).run("srun", &["true"]).ok();
    let order = fs::read_to_string(cluster.work().join("order")).unwrap();
    assert_eq!(order, "c.sh\nb.sh\na.sh\n");
}

/// A task prolog that uses `print`, `export` and `unset`.
const TASK_PROLOG: &str = "echo print hello from $SLURM_SCRIPT_CONTEXT $(id -un); echo nonsense; \
    echo export ADDED=by prolog; echo unset DROPPED";

#[test]
fn the_output_file_of_a_script_exists_before_its_task_prolog() {
    let shape = ClusterSpec::small().line("TaskProlog=FOLDER/prolog");
    let cluster = prepared(&shape, &[("prolog", "test -e WORK/batch")]);
    let client = alice(&cluster);
    let id = client.sbatch(&["-o", "batch"], "echo ran");
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    assert_eq!(fs::read_to_string(cluster.work().join("batch")).unwrap(), "ran\n");
}

#[test]
fn task_prolog_changes_the_environment() {
    let shape =
        ClusterSpec::small().line("TaskProlog=FOLDER/prolog").line("TaskEpilog=FOLDER/epilog");
    let epilog = "echo $SLURM_SCRIPT_CONTEXT $SLURM_PROCID $(id -un) >> epilogs";
    let programs = [("prolog", TASK_PROLOG), ("epilog", epilog)];
    let cluster = prepared(&shape, &programs);
    let client = alice(&cluster).with("DROPPED", "yes");
    let body = "echo $ADDED ${DROPPED-dropped} $SLURM_SCRIPT_CONTEXT";
    let output = "hello from prolog_task backup\nby prolog dropped prolog_task\n";
    let epilogs = cluster.work().join("epilogs");
    assert_eq!(client.run("srun", &["sh", "-c", body]).ok(), output);
    assert_eq!(first_text(&epilogs), "epilog_task 0 backup\n");
    fs::remove_file(&epilogs).unwrap();
    client.run("srun", &["-o", "out", "sh", "-c", body]).ok();
    assert_eq!(fs::read_to_string(cluster.work().join("out")).unwrap(), output);
    fs::remove_file(&epilogs).unwrap();
    let id = client.sbatch(&["-o", "batch"], body);
    ended(&client, id);
    assert_eq!(fs::read_to_string(cluster.work().join("batch")).unwrap(), output);
    assert_eq!(first_text(&epilogs), "epilog_task 0 backup\n");
}

#[test]
fn a_users_own_task_prolog_and_epilog_run_and_a_failure_ends_the_task() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        program(&cluster.work().join("mine"), "echo print mine; echo export ADDED=x");
        program(&cluster.work().join("after"), "echo after > after.out");
        program(&cluster.work().join("fails"), "exit 4");
        let work = cluster.work().display().to_string();
        let mine = format!("--task-prolog={work}/mine");
        let after = format!("--task-epilog={work}/after");
        let ran = client.run("srun", &[&mine, &after, "sh", "-c", "echo $ADDED"]);
        assert_eq!(ran.ok(), "mine\nx\n");
        assert_eq!(first_text(&cluster.work().join("after.out")), "after\n");
        fs::remove_file(cluster.work().join("after.out")).unwrap();
        let fails = format!("--task-prolog={work}/fails");
        let ran = client.run("srun", &[&fails, "echo", "ran"]);
        assert_eq!((ran.status, ran.out.as_str()), (4, ""), "{}", ran.err);
        assert!(ran.err.contains("--task-prolog failed status=4"), "{}", ran.err);
        let fails = format!("--task-epilog={work}/fails");
        let ran = client.run("srun", &[&fails, "echo", "ran"]);
        assert_eq!((ran.status, ran.out.as_str()), (0, "ran\n"), "{}", ran.err);
        assert!(ran.err.contains("error: TaskEpilog failed status="), "{}", ran.err);
    });
}

#[test]
fn srun_runs_its_own_prolog_and_epilog() {
    let shape =
        ClusterSpec::small().line("SrunProlog=FOLDER/before").line("SrunEpilog=FOLDER/after");
    let programs = [
        ("before", "echo before >> order"),
        ("after", "echo after >> order; echo $SLURM_SCRIPT_CONTEXT >> order"),
    ];
    let cluster = prepared(&shape, &programs);
    let client = alice(&cluster);
    client.run("srun", &["sh", "-c", "echo task >> order"]).ok();
    let order = fs::read_to_string(cluster.work().join("order")).unwrap();
    assert_eq!(order, "before\ntask\nafter\nepilog_srun\n");
}

/// Makes a process unkillable with the cgroup v1 freezer, like one blocked on a failed disk.
struct Frozen {
    mount: PathBuf,
    group: PathBuf,
}

impl Frozen {
    fn hold(cluster: &Cluster, pid: &str) -> Self {
        let mount = cluster.folder.join("freezer");
        fs::create_dir(&mount).unwrap();
        let mut command = Command::new("mount");
        command.args(["-t", "cgroup", "-o", "freezer", "none"]).arg(&mount);
        assert!(
            command.status().unwrap().success(),
            "the freezer of cgroups (version 1) is needed"
        );
        let group = mount.join(format!("stuck-{pid}"));
        fs::create_dir(&group).unwrap();
        fs::write(group.join("cgroup.procs"), pid).unwrap();
        let stuck = Self { mount, group };
        stuck.set("FROZEN");
        eventually("the process is frozen", || {
            let state = fs::read_to_string(stuck.group.join("freezer.state")).unwrap_or_default();
            if state.trim() == "FROZEN" { Ok(()) } else { Err(state) }
        });
        stuck
    }

    fn set(&self, state: &str) {
        fs::write(self.group.join("freezer.state"), state).unwrap();
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        self.set("THAWED");
        // The thawed process may take a moment to exit.
        for _ in 0..100 {
            if fs::remove_dir(&self.group).is_ok() {
                break;
            }
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
        let _ = Command::new("umount").arg(&self.mount).status();
    }
}

#[test]
fn unkillable_step_drains_the_node_and_runs_the_program() {
    let shape = ClusterSpec::small().line("UnkillableStepTimeout=2").line("KillWait=1");
    let shape = shape.line("UnkillableStepProgram=FOLDER/unkillable");
    let cluster =
        prepared(&shape, &[("unkillable", "env > WORK/told.new; mv WORK/told.new WORK/told")]);
    let client = alice(&cluster);
    let id = client.sbatch(&["-w", "n1"], "echo $$ > pid.new; mv pid.new pid; exec sleep 1000");
    let pid = first_text(&cluster.work().join("pid"));
    let stuck = Frozen::hold(&cluster, pid.trim());
    client.run("scancel", &[&id.to_string()]).ok();
    let reported = seen(&cluster, "told");
    let job = format!("SLURM_JOB_ID={id}");
    let old = format!("SLURM_JOBID={id}");
    let step = "4294967291";
    let steps = [format!("SLURM_STEPID={step}"), format!("SLURM_STEP_ID={step}")];
    let (sluid, reported): (Vec<_>, Vec<_>) =
        reported.into_iter().partition(|entry| entry.starts_with("SLURM_JOB_SLUID=s"));
    assert_eq!(sluid.len(), usize::from(!against_slurm()), "22.05 has no SLUID");
    assert_eq!(reported, [&old, &job, &steps[0], &steps[1]].map(String::as_str));
    eventually("the node is drained", || {
        let node = cluster.client().node("n1");
        let drained = node.get("State").contains("DRAIN")
            && node.get("Reason").starts_with("Kill task failed");
        if drained { Ok(()) } else { Err(node) }
    });
    if !against_slurm() {
        let job = client.job(id);
        assert_eq!(job.get("JobState"), "COMPLETING", "its node is not free: {job:?}");
    }
    drop(stuck);
    assert_eq!(ended(&client, id).get("JobState"), "CANCELLED");
}

/// Overrides the PAM service `slurm` until dropped. The file is global, so a lock serializes its
/// users.
struct PamConfig {
    before: Option<Vec<u8>>,
    _only: std::sync::MutexGuard<'static, ()>,
}

impl PamConfig {
    const FILE: &str = "/etc/pam.d/slurm";

    fn set(text: &str) -> Self {
        static ONLY: std::sync::Mutex<()> = std::sync::Mutex::new(());
        let only = ONLY.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let before = fs::read(Self::FILE).ok();
        fs::write(Self::FILE, text).expect("the tests run as root");
        Self { before, _only: only }
    }
}

impl Drop for PamConfig {
    fn drop(&mut self) {
        let restored = match &self.before {
            Some(text) => fs::write(Self::FILE, text),
            None => fs::remove_file(Self::FILE),
        };
        restored.expect("the tests run as root");
    }
}

#[test]
fn jobs_run_in_pam_sessions() {
    let cluster = Cluster::start(&ClusterSpec::small().line("UsePAM=yes"));
    let (limits, reported) = (cluster.folder.join("limits.conf"), cluster.folder.join("sessions"));
    fs::write(&limits, "backup hard nofile 444\n").expect("write the file");
    let recorder = cluster.folder.join("teller");
    program(&recorder, &format!("echo $PAM_TYPE $PAM_USER >> {}", reported.display()));
    let _rules = PamConfig::set(&format!(
        "auth required pam_permit.so\nsession required pam_limits.so conf={}\n\
         session required pam_exec.so {}\n",
        limits.display(),
        recorder.display(),
    ));
    crate::each_release_on(cluster, |cluster, client| {
        fs::write(&reported, "").expect("write the file");
        let id = client.sbatch(&["-o", "limit"], "ulimit -H -n");
        assert_eq!(ended(client, id).get("JobState"), "COMPLETED");
        assert_eq!(first_text(&cluster.work().join("limit")).trim(), "444");
        assert_eq!(client.run("srun", &["sh", "-c", "ulimit -H -n"]).ok().trim(), "444");
        cluster.wait_idle();
        let once = "open_session backup\nclose_session backup\n";
        eventually("both sessions are closed", || {
            let text = first_text(&reported);
            if text == once.repeat(2) { Ok(()) } else { Err(text) }
        });
        fs::remove_file(cluster.work().join("limit")).expect("the job has written it");
    });
}

#[test]
fn denied_pam_session_fails_the_launch_and_drains_the_node() {
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1).line("UsePAM=yes"));
    let _rules = PamConfig::set("auth required pam_permit.so\nsession required pam_deny.so\n");
    let client = alice(&cluster);
    let ran = client.run("srun", &["-t1", "sh", "-c", "echo ran"]);
    assert!(ran.err.contains("task 0 launch failed: Slurmd could not execve job"), "{}", ran.err);
    assert_eq!(ran.out, "");
    client.sbatch(&["-o", "none"], "echo ran");
    eventually("the node is drained", || {
        let text = client.run("scontrol", &["show", "node", "n1"]).ok();
        if text.contains("Reason=batch job complete failure") { Ok(()) } else { Err(text) }
    });
    assert!(!cluster.work().join("none").exists());
}

#[test]
fn a_task_epilog_outlives_the_cancellation_of_its_job_and_precedes_the_epilog() {
    let shape = ClusterSpec::small().line("TaskEpilog=FOLDER/task").line("Epilog=FOLDER/job");
    let task = "echo began > WORK/began; sleep 1; echo ended > WORK/ended";
    let job = "cat WORK/ended > WORK/new 2>&1; mv WORK/new WORK/seen";
    let cluster = prepared(&shape, &[("task", task), ("job", job)]);
    let client = alice(&cluster);
    let id = client.sbatch(&["-w", "n1"], "true");
    first_text(&cluster.work().join("began"));
    // On a slow machine the job may have ended already.
    let _ = client.run("scancel", &[&id.to_string()]);
    assert_eq!(seen(&cluster, "seen"), ["ended"]);
}
