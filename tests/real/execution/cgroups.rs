//! cgroup constraints on memory, cores and devices (cgroup.conf).

use std::fs;
use std::path::Path;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, Release, eventually, releases, skip};

use crate::execution::programs::program;
use crate::{UNTIL_FINISHED, alice, each_release_on, ended, finish, first_text, with_releases};

/// Allocates 200 MB, then prints `ate`.
const ALLOCATE: &str = "perl -e '$n = 200000000; $x = q(a) x $n; print qq(ate\\n)'";
/// Prints the CPU affinity of the process.
const CPUS: &str = "sed -n 's/Cpus_allowed_list:\\t//p' /proc/self/status";

fn constrained(conf: &str, shape: &ClusterSpec, test: impl Fn(&Cluster, &Client)) {
    constrained_with(&Release::ALL, conf, shape, test);
}

fn constrained_with(
    applicable: &[Release],
    conf: &str,
    shape: &ClusterSpec,
    test: impl Fn(&Cluster, &Client),
) {
    let conf = format!("CgroupPlugin=cgroup/v1\n{conf}\n");
    let prepare = |dir: &Path| {
        fs::write(dir.join("cgroup.conf"), &conf).expect("cgroup.conf");
    };
    with_releases(&releases(applicable), Cluster::prepared(shape, prepare), |cluster, client| {
        test(cluster, client);
        cluster.wait_idle();
    });
}

fn node() -> ClusterSpec {
    ClusterSpec::small().nodes(1).line("TaskPlugin=task/cgroup")
}

#[test]
fn memory_is_constrained_to_the_allocation() {
    constrained("ConstrainRAMSpace=yes", &node(), |cluster, client| {
        let id = client.sbatch(&["--mem=60"], &format!("{ALLOCATE}; echo went on"));
        let job = ended(client, id);
        let text = first_text(&cluster.work().join(format!("slurm-{id}.out")));
        assert!(!text.contains("ate"), "{text}");
        assert_eq!(job.get("JobState"), "OUT_OF_MEMORY", "{text}");
        let words = if against_slurm() { "oom-kill event" } else { "oom_kill event" };
        assert!(text.contains(words) && text.contains(&format!("StepId={id}.batch")), "{text}");

        let ran = client.run("srun", &["--mem=60", "sh", "-c", ALLOCATE]);
        assert_ne!(ran.status, 0);
        assert!(ran.err.contains(words), "{}", ran.err);
        assert!(ran.err.to_lowercase().contains("out of memory"), "{}", ran.err);
        assert_eq!(client.run("srun", &["--mem=400", "sh", "-c", ALLOCATE]).ok(), "ate\n");
    });
}

#[test]
fn run_in_job_prolog_has_the_jobs_memory_limit() {
    if against_slurm() {
        return skip("Slurm 22.05 has no PrologFlags=RunInJob");
    }
    let shape = node().auth_slurm().line("PrologFlags=RunInJob").line("Prolog=FOLDER/prolog");
    let cluster = Cluster::prepared(&shape, |dir| {
        let conf = "CgroupPlugin=cgroup/v1\nConstrainRAMSpace=yes\n";
        fs::write(dir.join("cgroup.conf"), conf).expect("cgroup.conf");
        let output = dir.join("work/said").display().to_string();
        program(&dir.join("prolog"), &format!("{{ {ALLOCATE} || echo held; }} > {output}"));
    });
    let client = alice(&cluster);
    for (memory, expected) in [("--mem=60", "held\n"), ("--mem=400", "ate\n")] {
        let id = client.sbatch(&[memory], "true");
        assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
        assert_eq!(first_text(&cluster.work().join("said")), expected);
        cluster.wait_idle();
    }
}

#[test]
fn oom_kill_step_terminates_the_whole_step() {
    // 22.05 has no --oom-kill-step.
    let applicable = [Release::V24_11, Release::V26_05];
    constrained_with(&applicable, "ConstrainRAMSpace=yes", &node(), |cluster, client| {
        for (options, goes_on) in
            [(&["--mem=60"][..], true), (&["--mem=60", "--oom-kill-step"], false)]
        {
            let script =
                format!("{ALLOCATE}; sleep {}; echo went on", if goes_on { 3 } else { 600 });
            let id = client.sbatch(options, &script);
            ended(client, id);
            let text = first_text(&cluster.work().join(format!("slurm-{id}.out")));
            assert_eq!(text.contains("went on"), goes_on, "{options:?}: {text}");
        }
        let tasks = format!("if [ $SLURM_PROCID = 0 ]; then {ALLOCATE}; else sleep 600; fi");
        let options = ["-n2", "--mem=60", "--oom-kill-step", "--wait=0", "sh", "-c", &tasks];
        let ran = client.run("srun", &options);
        assert_ne!(ran.status, 0, "{}", ran.err);
    });
}

#[test]
fn the_steps_of_a_job_share_its_memory() {
    constrained("ConstrainRAMSpace=yes", &node(), |cluster, client| {
        // Each step fits alone. It keeps its memory until the other has allocated too, or has died.
        let step = |own: &str, other: &str| {
            format!(
                "(srun -n1 --overlap --mem=300 perl -e '$n = 2e8; $x = q(a) x $n; mkdir q({own}); \
                 sleep 1 until -e q({other}); print q({own})'; mkdir -p {own}) &"
            )
        };
        let (one, two) = (step("one", "two"), step("two", "one"));
        let script = format!("{one}\n{two}\nwait; rmdir one two; {ALLOCATE}");
        let id = client.sbatch(&["-n2", "--mem=300"], &script);
        let job = ended(client, id);
        let text = first_text(&cluster.work().join(format!("slurm-{id}.out")));
        let both = text.contains("one") && text.contains("two");
        assert!(!both, "two times 200 MB in 300 MB: {text}");
        assert!(text.contains("ate"), "the script has the memory of its steps again: {text}");
        assert_eq!(job.get("JobState"), "COMPLETED", "{text}");
    });
}

#[test]
fn cores_of_others_cannot_be_used() {
    let shape = node().cpus(2).node_words("Sockets=1 CoresPerSocket=2");
    let shape = shape.line("SelectTypeParameters=CR_Core_Memory");
    constrained("ConstrainCores=yes", &shape, |cluster, client| {
        let escape = format!("taskset -pc 0-1 $$ > /dev/null 2>&1; {CPUS}; {UNTIL_FINISHED}");
        let jobs = [(); 2].map(|()| client.sbatch(&["-n1", "--mem=10"], &escape));
        let mut cpus = jobs.map(|id| first_text(&cluster.work().join(format!("slurm-{id}.out"))));
        for id in jobs {
            finish(cluster, id);
            ended(client, id);
        }
        cpus.sort_unstable();
        assert_eq!(cpus, ["0\n", "1\n"]);
        assert_eq!(client.run("srun", &["-n1", "-c2", "--mem=10", "sh", "-c", CPUS]).ok(), "0-1\n");
    });
}

#[test]
fn unallocated_devices_are_denied() {
    let shape = node().line("GresTypes=gpu").node_words("Gres=gpu:2");
    let conf = "CgroupPlugin=cgroup/v1\nConstrainDevices=yes\n";
    let prepare = |dir: &Path| {
        fs::write(dir.join("cgroup.conf"), conf).expect("cgroup.conf");
        // Two devices that exist everywhere and that jobs do not need.
        fs::write(dir.join("gres.conf"), "Name=gpu File=/dev/full\nName=gpu File=/dev/zero\n")
            .expect("gres.conf");
    };
    each_release_on(Cluster::prepared(&shape, prepare), |cluster, client| {
        let reads = "for file in full zero null; do head -c1 /dev/$file > /dev/null 2>&1 \
                     && printf \"$file \"; done; echo gpu $CUDA_VISIBLE_DEVICES";
        let output = |options: &[&str]| {
            client.run("srun", &[options, &["--mem=10", "sh", "-c", reads]].concat()).ok()
        };
        assert_eq!(output(&["--gres=gpu:2"]), "full zero null gpu 0,1\n");
        assert_eq!(output(&["--gres=gpu:1"]), "full null gpu 0\n");
        assert_eq!(output(&[]), "null gpu\n");
        let first = client.sbatch(&["--gres=gpu:1", "--mem=10"], "sleep 300");
        crate::reaches(client, first, "RUNNING");
        // The job gets the second device and sees it as index 0.
        assert_eq!(output(&["--gres=gpu:1"]), "zero null gpu 0\n");
        client.run("scancel", &[&first.to_string()]).ok();
        ended(client, first);
        cluster.wait_idle();
    });
}

/// Writes a cgroup.conf under which only the given v1 hierarchies of this host are visible.
fn show_only_v1(dir: &Path, controllers: &[&str], conf: &str) {
    let mountpoint = dir.join("cgroup");
    fs::create_dir(&mountpoint).expect("a directory for the links");
    for controller in controllers {
        let hierarchy = Path::new("/sys/fs/cgroup").join(controller);
        std::os::unix::fs::symlink(hierarchy, mountpoint.join(controller)).expect("a link");
    }
    let conf = format!("CgroupMountpoint={}\n{conf}", mountpoint.display());
    fs::write(dir.join("cgroup.conf"), conf).expect("cgroup.conf");
}

fn has_v1() -> bool {
    Path::new("/sys/fs/cgroup/freezer/cgroup.procs").exists()
}

#[test]
fn v1_alone_tracks_and_limits_a_job_across_a_restart() {
    if against_slurm() || !has_v1() {
        return skip("needs flurmd and the v1 hierarchies; see ci/guest");
    }
    let shape = node().cpus(2).node_words("Sockets=1 CoresPerSocket=2 Gres=gpu:1");
    let shape = shape.line("SelectTypeParameters=CR_Core_Memory").line("GresTypes=gpu");
    let cluster = Cluster::prepared(&shape, |dir| {
        let conf = "ConstrainCores=yes\nConstrainDevices=yes\nConstrainRAMSpace=yes\n";
        show_only_v1(dir, &["freezer", "memory", "cpuset", "devices", "cpuacct"], conf);
        fs::write(dir.join("gres.conf"), "Name=gpu File=/dev/full\n").expect("gres.conf");
    });
    let client = alice(&cluster);
    let script = format!(
        "env -i setsid --fork sh -c 'echo $$ > stray; exec sleep 600'; {UNTIL_FINISHED}\n\
         taskset -pc 0-1 $$ > /dev/null 2>&1\n\
         {{ nproc; head -c0 /dev/full || echo denied; {ALLOCATE} || echo killed; }} > report"
    );
    let id = client.sbatch(&["-n1", "--mem=60"], &script);
    let stray = Path::new("/proc").join(first_text(&cluster.work().join("stray")).trim());
    let cgroups = fs::read_to_string(stray.join("cgroup")).expect("the daemonized process");
    let in_job =
        |key: &str| cgroups.lines().any(|line| line.contains(key) && line.contains("/job_"));
    assert!(in_job(":freezer:") && !in_job("0::"), "{cgroups}");

    cluster.stop("n1");
    cluster.start_daemon("n1");
    finish(&cluster, id);
    assert_eq!(ended(&client, id).get("JobState"), "OUT_OF_MEMORY");
    assert_eq!(first_text(&cluster.work().join("report")), "1\ndenied\nkilled\n");
    cluster.wait_idle();
    let command_line = fs::read(stray.join("cmdline")).unwrap_or_default();
    assert_eq!(command_line, b"", "the daemonized process was killed");
}

#[test]
fn a_limit_that_cannot_be_enforced_fails_jobs_and_the_next_start() {
    if against_slurm() {
        return skip("Slurm 22.05 has no CgroupPlugin=disabled");
    }
    let write = |dir: &Path, conf: &str| {
        let conf = format!("CgroupPlugin=disabled\n{conf}");
        fs::write(dir.join("cgroup.conf"), conf).expect("cgroup.conf");
    };
    let cluster = Cluster::prepared(&node(), |dir| write(dir, ""));
    let client = alice(&cluster);
    let cgroups = client.run("srun", &["cat", "/proc/self/cgroup"]).ok();
    assert!(!cgroups.contains("/flurm_"), "{cgroups}");

    write(&cluster.folder, "ConstrainRAMSpace=yes\n");
    cluster.client().run("scontrol", &["reconfigure"]).ok();
    eventually("steps are refused", || match client.run("srun", &["--mem=60", "true"]).status {
        0 => Err("the step ran"),
        _ => Ok(()),
    });
    let id = client.sbatch(&["--mem=60", "--no-requeue"], "touch ran");
    assert_eq!(ended(&client, id).get("JobState"), "FAILED");
    assert!(!cluster.work().join("ran").exists());
    assert!(client.node("n1").get("State").contains("DRAIN"));

    cluster.stop("n1");
    cluster.start_daemon("n1");
    eventually("flurmd refuses to start", || {
        let log = cluster.tail("n1");
        let is_refused = log.contains("fatal: cannot enforce the limits of cgroup.conf");
        if is_refused { Ok(()) } else { Err(log) }
    });
}

#[test]
fn show_config_includes_cgroup_conf() {
    constrained(
        "ConstrainCores=yes\nAllowedRAMSpace=95.5\nMinRAMSpace=12",
        &node(),
        |_, client| {
            let text = client.run("scontrol", &["show", "config"]).ok();
            let (_, section) = text.split_once("Cgroup Support Configuration:").expect("is shown");
            let section = section.split("\n\n").next().unwrap_or_default();
            let own = |name: &str| {
                let found = section.lines().filter_map(|line| line.split_once(" = "));
                let mut found = found.filter(|(key, _)| key.trim() == name).map(|(_, value)| value);
                found.next().unwrap_or_default().to_owned()
            };
            println!("{section}");
            for (name, value) in [
                ("ConstrainCores", "yes"),
                ("ConstrainDevices", "no"),
                ("AllowedRAMSpace", "95.5%"),
                ("MaxRAMPercent", "100.0%"),
                ("CgroupPlugin", "cgroup/v1"),
            ] {
                assert_eq!(own(name), value, "{name}");
            }
            assert!(["12 MB", "12MB"].contains(&own("MinRAMSpace").as_str()), "{section}");
        },
    );
}
