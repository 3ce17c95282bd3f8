//! Core allocation, CPU binding and `OverMemoryKill`.

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec};

use crate::{each_release, ended, first_text, reaches};

/// Two nodes of two sockets with four cores.
fn sockets() -> ClusterSpec {
    let core = "SelectTypeParameters=CR_Core_Memory";
    ClusterSpec::small().cpus(8).node_words("Sockets=2 CoresPerSocket=4").line(core)
}

/// A job's CPU IDs and memory per node, such as `n1 0-1,4 300`.
fn allocation(client: &Client, id: u32) -> Vec<String> {
    let text = client.run("scontrol", &["-d", "show", "job", &id.to_string()]).ok();
    let lines = text.lines().filter(|line| line.contains("CPU_IDs="));
    let short = |line: &str| {
        let words = line.split_whitespace().filter_map(|word| word.split_once('='));
        let words = words.filter(|(key, _)| *key != "GRES").map(|(_, value)| value);
        words.collect::<Vec<_>>().join(" ")
    };
    lines.map(short).collect()
}

/// Starts a long-running job and returns its ID and allocation.
fn starts(client: &Client, options: &[&str]) -> (u32, Vec<String>) {
    let id = client.sbatch(options, "sleep 300");
    reaches(client, id, "RUNNING");
    (id, allocation(client, id))
}

fn cancel(client: &Client, ids: &[u32]) {
    let texts: Vec<String> = ids.iter().map(u32::to_string).collect();
    client.run("scancel", &texts.iter().map(String::as_str).collect::<Vec<_>>()).ok();
    ids.iter().for_each(|id| drop(ended(client, *id)));
}

fn run_test(shape: &ClusterSpec, test: impl Fn(&Cluster, &Client)) {
    each_release(shape, |cluster, client| {
        test(cluster, client);
        cluster.wait_idle();
    });
}

#[test]
fn jobs_get_disjoint_cores() {
    run_test(&sockets(), |_, client| {
        let (a, has) = starts(client, &["-w", "n1", "-n3", "--mem=300"]);
        assert_eq!(has, ["n1 0-1,4 300"], "cyclic over sockets");
        let (b, has) = starts(client, &["-w", "n1", "-n2"]);
        assert_eq!(has, ["n1 2,5 200"]);
        let (c, has) = starts(client, &["-w", "n1", "-c3"]);
        assert_eq!(has, ["n1 3,6-7 300"]);
        cancel(client, &[a]);
        let (d, has) = starts(client, &["-w", "n1", "-n2", "-m", "block:block"]);
        assert_eq!(has, ["n1 0-1 200"], "in blocks from one socket");
        cancel(client, &[b, c, d]);
        let (e, has) = starts(client, &["-N2", "-n3"]);
        assert_eq!(has, ["n1 0,4 200", "n2 0 100"]);
        cancel(client, &[e]);
        assert_eq!(
            allocation(client, e),
            ["n1 0,4 200", "n2 0 100"],
            "still shown after the job ends"
        );
        let (f, has) = starts(client, &["-N2", "--exclusive", "--mem=100"]);
        assert_eq!(has, ["n[1-2] 0-7 100"]);
        cancel(client, &[f]);
    });
}

#[test]
fn the_threads_of_a_core_stay_together() {
    let words = "Sockets=2 CoresPerSocket=4 ThreadsPerCore=2";
    let core = "SelectTypeParameters=CR_Core_Memory";
    let shape = ClusterSpec::small().nodes(1).cpus(16).node_words(words).line(core);
    run_test(&shape, |_, client| {
        let (a, has) = starts(client, &["-n1", "--mem=10"]);
        assert_eq!(has, ["n1 0-1 10"]);
        assert_eq!(client.job(a).get("NumCPUs"), "2");
        let (b, has) = starts(client, &["-n3", "--mem=10", "-m", "block:cyclic"]);
        assert_eq!(has, ["n1 2-3,8-9 10"]);
        let (c, has) = starts(client, &["-n2", "--mem=10", "--ntasks-per-core=1"]);
        assert_eq!(has, ["n1 4-5,10-11 10"]);
        cancel(client, &[a, b, c]);
    });
}

/// One node with two cores and `task/affinity`.
fn bound() -> ClusterSpec {
    let shape = ClusterSpec::small().nodes(1).cpus(2).node_words("Sockets=1 CoresPerSocket=2");
    shape.line("SelectTypeParameters=CR_Core_Memory").line("TaskPlugin=task/affinity")
}

/// Prints the CPU affinity of the process and `SLURM_CPU_BIND`.
const SHOW: &str = "echo $(sed -n 's/Cpus_allowed_list:\\t//p' /proc/self/status) $SLURM_CPU_BIND";

#[test]
fn tasks_are_bound_to_disjoint_cpus() {
    run_test(&bound(), |_, client| {
        let output = |options: &[&str]| {
            let ran =
                client.run("srun", &[options, &["-l", "--mem=10", "sh", "-c", SHOW]].concat());
            let mut lines: Vec<String> = ran.ok().lines().map(str::to_owned).collect();
            lines.sort_unstable();
            lines
        };
        assert_eq!(output(&["-n1"]), ["0: 0 quiet,mask_cpu:0x1"]);
        for (bind, cpus, reported) in [
            ("quiet", ["0", "1"], "mask_cpu:0x1,0x2"),
            ("cores", ["0", "1"], "mask_cpu:0x1,0x2"),
            ("threads", ["0", "1"], "mask_cpu:0x1,0x2"),
            ("sockets", ["0-1", "0-1"], "mask_cpu:0x3,0x3"),
            ("ldoms", ["0-1", "0-1"], "mask_cpu:0x3,0x3"),
            ("none", ["0-1", "0-1"], "none"),
            ("map_cpu:1,0", ["1", "0"], "map_cpu:1,0"),
            ("mask_cpu:0x2,0x1", ["1", "0"], "mask_cpu:2,1"),
        ] {
            let lines = [0, 1].map(|task| format!("{task}: {} quiet,{reported}", cpus[task]));
            assert_eq!(output(&["-n2", &format!("--cpu-bind={bind}")]), lines, "{bind}");
        }
        assert_eq!(output(&["-n1", "-c2"]), ["0: 0-1 quiet,mask_cpu:0x3"]);
        let ran = client.run("srun", &["-n2", "--cpu-bind=verbose", "--mem=10", "true"]);
        for (task, mask) in [(0, "0x1"), (1, "0x2")] {
            let begin = format!("cpu-bind=MASK - n1, task  {task}  {task} [");
            let line = ran.err.lines().find(|line| line.contains(&begin));
            assert!(
                line.is_some_and(|l| l.ends_with(&format!("]: mask {mask} set"))),
                "{}",
                ran.err
            );
        }
        let outside = client.run("srun", &["-n1", "--cpu-bind=map_cpu:1", "--mem=10", "true"]);
        assert_ne!(outside.status, 0);
        let text = "CPU binding outside of job step allocation, allocated CPUs are: 0x1.";
        assert!(outside.err.contains(text), "{}", outside.err);
        assert!(outside.err.contains("Unable to satisfy cpu bind request"), "{}", outside.err);
    });
}

#[test]
fn batch_script_is_bound_to_its_allocation() {
    run_test(&bound(), |cluster, client| {
        let body = format!("{SHOW}; sleep 300");
        let ids = [(); 2].map(|()| client.sbatch(&["-n1", "--mem=10"], &body));
        let cpus = ids.map(|id| {
            let text = first_text(&cluster.work().join(format!("slurm-{id}.out")));
            assert_eq!(allocation(client, id), [format!("n1 {} 10", text.trim())]);
            text
        });
        assert_eq!(cpus, ["0\n", "1\n"]);
        cancel(client, &ids);
    });
}

#[test]
fn over_memory_kill_ends_jobs_and_steps() {
    let shape = ClusterSpec::small().nodes(1).line("JobAcctGatherType=jobacct_gather/linux");
    let shape = shape.line("JobAcctGatherFrequency=1").line("JobAcctGatherParams=OverMemoryKill");
    run_test(&shape, |cluster, client| {
        let eats = "perl -e '$x = q(a) x 200000000; sleep 600'; echo went on";
        let id = client.sbatch(&["--mem=50"], eats);
        // Slurm reports OUT_OF_MEMORY only with cgroups.
        let state = if against_slurm() { "FAILED" } else { "OUT_OF_MEMORY" };
        assert_eq!(ended(client, id).get("JobState"), state);
        let text = first_text(&cluster.work().join(format!("slurm-{id}.out")));
        assert!(text.contains(&format!("StepId={id}.batch exceeded memory limit (")), "{text}");
        assert!(!text.contains("went on"), "{text}");
        let ran = client.run("srun", &["--mem=50", "sh", "-c", eats]);
        assert_ne!(ran.status, 0);
        assert!(ran.err.contains(".0 exceeded memory limit ("), "{}", ran.err);
        let within = client.run("srun", &["--mem=500", "sh", "-c", "sleep 2; echo fine"]);
        assert_eq!(within.ok(), "fine\n");
    });
}

#[test]
fn node_and_partition_cpu_bind_apply() {
    run_test(&bound(), |cluster, client| {
        let root = cluster.client();
        let update = |words: &[&str]| root.run("scontrol", &[&["update"], words].concat()).ok();
        let bound = || {
            let ran = client.run("srun", &["-v", "-n1", "true"]);
            let output = ran.err.split("CpuBindType=").nth(1).unwrap_or_default();
            output.split_whitespace().next().unwrap_or_default().to_owned()
        };
        update(&["partitionname=main", "cpubind=threads"]);
        assert!(root.run("scontrol", &["show", "partition"]).ok().contains("CpuBind=threads"));
        assert_eq!(bound(), "threads");
        update(&["nodename=n1", "cpubind=cores"]);
        assert!(root.run("scontrol", &["show", "node"]).ok().contains("CpuBind=cores"));
        assert_eq!(bound(), "cores");
        update(&["nodename=n1", "cpubind=off"]);
        assert_eq!(bound(), "threads");
        update(&["partitionname=main", "cpubind=off"]);
        assert!(!root.run("scontrol", &["show", "partition"]).ok().contains("CpuBind"));
    });
}

#[test]
fn mem_bind_selects_numa_nodes() {
    if !std::path::Path::new("/proc/self/numa_maps").exists() {
        return flurm_tests::skip("the kernel has no NUMA support");
    }
    run_test(&bound(), |_, client| {
        let show = "echo $(head -1 /proc/self/numa_maps | cut -d' ' -f2) $SLURM_MEM_BIND";
        let run = |bind| client.run("srun", &[&format!("--mem-bind={bind}"), "sh", "-c", show]);
        for (bind, shown) in [
            ("none", "default quiet,none\n"),
            ("rank", "bind:0 quiet,rank\n"),
            ("local", "bind:0 quiet,local\n"),
            ("map_mem:0", "bind:0 quiet,map_mem:0\n"),
            ("prefer,mask_mem:1", "prefer:0 quiet,prefer,mask_mem:1\n"),
        ] {
            assert_eq!(run(bind).ok(), shown);
        }
        let verbose = run("verbose,map_mem:0");
        assert!(verbose.err.contains("mem-bind=MAP - n1, task  0  0 ["), "{verbose:?}");
        let missing = run("map_mem:999");
        assert!(missing.status != 0 && missing.err.contains("NUMA node 999"), "{missing:?}");
    });
}
