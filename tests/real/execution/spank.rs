//! SPANK plugins: callbacks, options, the job-control environment and failures.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use flurm_tests::client::Release;
use flurm_tests::conf::{against_slurm, slurm_release};
use flurm_tests::selection::releases;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, skip};

use crate::execution::programs::program;
use crate::{alice, ended, first_text};

const PROBE: &str = include_str!("spank/probe.c");
const REQUIRED: &str = "required FOLDER/probe.so FOLDER/calls\n";

/// Compiles a plugin against Slurm's header, for the programs of `release`.
fn compile(dir: &Path, name: &str, source: &str, release: Release) {
    let (major, minor) = release.number().split_once('.').unwrap();
    let version = major.parse::<u32>().unwrap() << 16 | minor.parse::<u32>().unwrap() << 8;
    let (file, output) = (dir.join(format!("{name}.c")), dir.join(format!("{name}.so")));
    fs::write(&file, source).unwrap();
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", &format!("-DVERSION={version}"), "-o"]).arg(output).arg(file);
    assert!(cc.status().unwrap().success(), "{cc:?}");
}

/// Starts a one-node cluster with the probe, and with `stack` as its plugstack.conf.
fn probed(
    shape: ClusterSpec,
    release: Release,
    stack: &str,
    more: impl FnOnce(&Path),
) -> (Cluster, Client) {
    let cluster = Cluster::prepared(&shape.nodes(1), |dir| {
        compile(dir, "probe", PROBE, release);
        fs::write(dir.join("calls"), "").unwrap();
        fs::set_permissions(dir.join("calls"), fs::Permissions::from_mode(0o666)).unwrap();
        let stack = stack.replace("FOLDER", &dir.display().to_string());
        fs::write(dir.join("plugstack.conf"), stack).unwrap();
        more(dir);
    });
    let client = alice(&cluster).release(release);
    (cluster, client)
}

/// The probe's records, in order for each context, job, step and task.
fn calls(cluster: &Cluster) -> BTreeMap<String, Vec<String>> {
    let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for line in fs::read_to_string(cluster.folder.join("calls")).unwrap().lines() {
        let (subject, call) = line.split_once(" | ").unwrap();
        // A task and its step daemon run side by side.
        let process = if call.contains("process=child") { " child" } else { "" };
        all.entry(format!("{subject}{process}")).or_default().push(call.to_owned());
    }
    all
}

fn wait_for_calls(cluster: &Cluster, name: &str, count: usize) {
    eventually(&format!("{name} has been called {count} times"), || {
        let calls = calls(cluster);
        let named = calls.values().flatten().filter(|call| call.split(' ').next() == Some(name));
        if named.count() == count { Ok(()) } else { Err(calls) }
    });
}

#[test]
fn callbacks_have_the_order_identity_and_items_of_slurmd() {
    for release in releases(&Release::ALL) {
        let observe = |shape: ClusterSpec| {
            let (cluster, client) = probed(shape, release, REQUIRED, |_| {});
            let step = ["-n2", "--mem=30", "--probe=step", "sh", "-c", "exit $SLURM_PROCID"];
            assert_eq!(client.run("srun", &step).status, 1);
            wait_for_calls(&cluster, "job_epilog", 1);
            cluster.wait_idle();
            let id = client.sbatch(&["-Jname", "-c2", "--mem=40", "--probe=job"], "exit 3");
            assert_eq!(ended(&client, id).get("ExitCode"), "3:0");
            wait_for_calls(&cluster, "job_epilog", 2);
            wait_for_calls(&cluster, "exit", 2);
            cluster.stop("n1");
            wait_for_calls(&cluster, "slurmd_exit", 1);
            calls(&cluster)
        };
        let (ours, real) = std::thread::scope(|scope| {
            let real = scope.spawn(|| observe(ClusterSpec::small().real_of(release)));
            (observe(ClusterSpec::small()), real.join().unwrap())
        });
        assert_eq!(ours.keys().collect::<Vec<_>>(), real.keys().collect::<Vec<_>>());
        for (subject, calls) in &ours {
            assert_eq!(calls, &real[subject], "{subject}");
        }
    }
}

#[test]
fn options_and_variables_reach_tasks_and_prologs() {
    for release in releases(&Release::ALL) {
        let shape = ClusterSpec::small().line("Prolog=FOLDER/prolog").line("Epilog=FOLDER/epilog");
        let shape = shape.line("TaskProlog=FOLDER/task").line("PrologFlags=Contain");
        let (cluster, client) = probed(shape, release, REQUIRED, |dir| {
            let body = r#"echo "$SPANK_PROBE" > "$SLURM_JOB_WORK_DIR/${0##*/}.$SLURM_JOB_ID""#;
            ["prolog", "epilog"].iter().for_each(|name| program(&dir.join(name), body));
            program(&dir.join("task"), "echo export AFTER=$PROBE_TASK");
        });
        let client = client.with("PROBE_GONE", "kept");
        let show = "echo $PROBE_STEP $PROBE_TASK $AFTER $PROBE_GONE";
        assert_eq!(client.run("srun", &["--probe=a", "sh", "-c", show]).ok(), "a a a\n");
        assert_eq!(client.run("salloc", &["--probe=b", "srun", "sh", "-c", show]).ok(), "b b b\n");
        // A script finds the machine's srun, which accepts only plugins of its own release.
        let srun = if release == Release::V22_05 { "srun" } else { "" };
        let script = format!("{show}; {srun} sh -c '{show}'");
        let id = client.sbatch(&["--probe=c", "-o", "out"], &script);
        assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
        assert_eq!(fs::read_to_string(cluster.work().join("out")).unwrap(), "c c c\nc c c\n");
        for (id, word) in [(1, "a\n"), (2, "b\n"), (3, "c\n")] {
            for name in ["prolog", "epilog"] {
                assert_eq!(
                    first_text(&cluster.work().join(format!("{name}.{id}"))),
                    word,
                    "{name}"
                );
            }
        }
        let of_extern = &calls(&cluster)["context=2 job=1 step=4294967292 task=E3002"];
        let names: Vec<_> = of_extern.iter().filter_map(|call| call.split(' ').next()).collect();
        assert_eq!(names, ["init", "init_post_opt", "task_post_fork", "exit"]);
        if !against_slurm() || release != Release::V22_05 {
            assert_eq!(client.run("srun", &["--probe=wrap", "printenv", "WRAPPED"]).ok(), "yes\n");
        }
        let missing = client.run("srun", &["no-such-program"]);
        assert_eq!(missing.status, 2, "{missing:?}");
        assert!(missing.err.contains("execve(): no-such-program: No such file"), "{missing:?}");
        cluster.assert_healthy();
    }
}

#[test]
fn a_required_plugin_that_fails_or_crashes_fails_only_its_step() {
    if against_slurm() {
        return skip("under Slurm, srun exits with 0 after some of these");
    }
    let (cluster, client) = probed(ClusterSpec::small(), Release::V22_05, REQUIRED, |_| {});
    for name in
        ["init_post_opt", "user_init", "task_init_privileged", "task_post_fork", "task_init"]
    {
        for fault in ["fail", "crash"] {
            let ran = client.run("srun", &[&format!("--probe={fault}:{name}"), "touch", "ran"]);
            assert_ne!(ran.status, 0, "{fault} {name}: {ran:?}");
            let reported = ran.err.contains(&format!("error: probe: {name} refuses 2 times"));
            assert_eq!(reported, fault == "fail", "{fault} {name}: {ran:?}");
        }
    }
    for word in ["fail:task_init", "crash:user_init", "crash:task_init"] {
        let job = ended(&client, client.sbatch(&[&format!("--probe={word}")], "touch ran"));
        assert_eq!((job.get("JobState"), job.get("Restarts")), ("FAILED", "0"), "{word}");
    }
    assert!(!cluster.work().join("ran").exists());
    assert_eq!(client.run("srun", &["--probe=crash:task_exit", "true"]).status, 1);
    assert_eq!(client.run("srun", &["--probe=fail:task_exit", "echo", "well"]).ok(), "well\n");
    cluster.wait_idle();
    cluster.assert_healthy();
}

#[test]
fn a_failure_before_a_batch_script_drains_the_node() {
    let (cluster, client) = probed(ClusterSpec::small(), slurm_release(), REQUIRED, |_| {});
    for word in ["fail:user_init", "fail:job_prolog"] {
        client.sbatch(&["--no-requeue", &format!("--probe={word}")], "touch ran");
        eventually("the node is drained", || {
            let state = client.node("n1").get("State").to_owned();
            if state == "IDLE+DRAIN" { Ok(()) } else { Err(state) }
        });
        cluster.client().run("scontrol", &["update", "NodeName=n1", "State=RESUME"]).ok();
    }
    assert!(!cluster.work().join("ran").exists());
}

#[test]
fn includes_and_plugin_dir_are_followed_and_optional_plugins_may_fail() {
    /// Uses libslurm without linking to it.
    const HOSTS: &str = r#"
        #include <slurm/slurm.h>
        #include <slurm/spank.h>
        SPANK_PLUGIN(hosts, 1);
        int slurm_spank_task_init(spank_t spank, int count, char **words) {
            return spank_setenv(spank, "HOST", slurm_hostlist_shift(slurm_hostlist_create(*words)), 1);
        }"#;
    if slurm_release() != Release::V22_05 {
        return skip("the installed header is that of 22.05");
    }
    let own = format!("/usr/lib/{}-linux-gnu/slurm-wlm", std::env::consts::ARCH);
    let shape = ClusterSpec::small().line(format!("PluginDir={own}:FOLDER"));
    let shape = shape.line("PlugStackConfig=FOLDER/d/main");
    let (cluster, client) = probed(shape, Release::V22_05, "required unused.so", |dir| {
        compile(dir, "hosts", HOSTS, Release::V22_05);
        fs::create_dir(dir.join("d")).unwrap();
        let probe = format!("optional probe.so {}/calls\noptional missing.so", dir.display());
        for (name, text) in [
            ("main", "include [0-9]*.conf\ninclude none/*\n"),
            ("1.conf", "required hosts.so first[1-2]\n"),
            ("2.conf", &format!("required hosts.so second[3-4] # wins\n{probe}")),
            ("x.conf", "required unused.so"),
        ] {
            fs::write(dir.join("d").join(name), text).unwrap();
        }
    });
    let ran = client.run("srun", &["--probe=fail:task_init", "printenv", "HOST", "PROBE_TASK"]);
    assert_eq!(ran.ok(), "second3\nfail:task_init\n");
    cluster.stop("n1");
    fs::write(cluster.folder.join("d/main"), "required missing.so").unwrap();
    cluster.start_daemon("n1");
    eventually("the node daemon refuses to start", || {
        let is_gone = !cluster.daemon("n1").is_some_and(|daemon| daemon.alive());
        let log = cluster.tail("n1");
        if is_gone && log.contains("missing.so") { Ok(()) } else { Err(log) }
    });
}
