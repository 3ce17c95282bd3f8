//! Generic resources (GRES): allocation, binding and the environment of jobs and steps.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, skip};

use crate::{alice, each_release_on, ended, first_text, reaches};

/// Prints the GPU-related environment variables.
const SHOW: &str = "env | grep -E '^(CUDA_VISIBLE_DEVICES|GPU_DEVICE_ORDINAL|ROCR_VISIBLE_DEVICES|\
                    ZE_AFFINITY_MASK|SLURM_GPUS_ON_NODE|SLURM_JOB_GPUS|SLURM_STEP_GPUS|\
                    SLURM_GPUS_PER_TASK)=' | sort";

/// Two nodes, each with four GPUs of two types and a count-only GRES.
pub(crate) fn with_devices() -> ClusterSpec {
    let gres = "Gres=gpu:tesla:2,gpu:kepler:2,craynet:3";
    ClusterSpec::small().line("GresTypes=gpu,craynet").node_words(gres)
}

pub(crate) fn prepare(dir: &Path) {
    let devices = dir.join("devices");
    fs::create_dir_all(&devices).unwrap();
    // Slurm requires device files, so create aliases of null, zero, full and random.
    for (number, minor) in ["3", "5", "7", "8"].into_iter().enumerate() {
        let device = devices.join(format!("gpu{number}"));
        let made = Command::new("mknod").arg(device).args(["c", "1", minor]).status();
        assert!(made.expect("mknod is there").success(), "device files can be made");
    }
    let devices = devices.display();
    let text = format!(
        "NodeName=n[1-2] Name=gpu Type=tesla File={devices}/gpu[0-1]\n\
         NodeName=n[1-2] Name=gpu Type=kepler File={devices}/gpu[2-3]\n\
         NodeName=n[1-2] Name=craynet Count=3\n"
    );
    fs::write(dir.join("gres.conf"), text).unwrap();
}

fn each_release(test: impl Fn(&Cluster, &Client)) {
    let cluster = Cluster::prepared(&with_devices(), prepare);
    each_release_on(cluster, |cluster, client| {
        test(cluster, client);
        cluster.wait_idle();
    });
}

/// `GresUsed` of a node.
fn used(client: &Client, node: &str) -> String {
    let text = client.run("scontrol", &["-d", "-o", "show", "node", node]).ok();
    let words = text.split_whitespace().find_map(|word| word.strip_prefix("GresUsed="));
    words.unwrap_or_default().to_owned()
}

#[track_caller]
fn becomes_used(client: &Client, node: &str, wanted: &str) {
    eventually("GresUsed matches", || {
        let now = used(client, node);
        if now == wanted { Ok(()) } else { Err(now) }
    });
}

/// Variables that a job printed into its output.
fn printed(cluster: &Cluster, id: u32) -> BTreeMap<String, String> {
    let text = first_text(&cluster.work().join(format!("slurm-{id}.out")));
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn cancel(client: &Client, ids: &[u32]) {
    let texts: Vec<String> = ids.iter().map(u32::to_string).collect();
    let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
    client.run("scancel", &texts).ok();
    ids.iter().for_each(|id| drop(ended(client, *id)));
}

/// Script that prints its variables and keeps running.
fn show_and_sleep() -> String {
    format!("{SHOW}; sleep 300")
}

const NONE: &str = "gpu:tesla:0(IDX:N/A),gpu:kepler:0(IDX:N/A),craynet:0";

#[test]
fn jobs_get_disjoint_devices() {
    each_release(|cluster, client| {
        becomes_used(client, "n1", NONE);
        let first =
            client.sbatch(&["-w", "n1", "--gres=gpu:kepler:1,craynet:2"], &show_and_sleep());
        reaches(client, first, "RUNNING");
        let variables = printed(cluster, first);
        let names = ["CUDA_VISIBLE_DEVICES", "GPU_DEVICE_ORDINAL", "ROCR_VISIBLE_DEVICES"];
        for name in names.iter().chain(&["ZE_AFFINITY_MASK", "SLURM_JOB_GPUS"]) {
            assert_eq!(
                variables.get(*name).map(String::as_str),
                Some("2"),
                "{name}: {variables:?}"
            );
        }
        assert_eq!(variables["SLURM_GPUS_ON_NODE"], "1");
        becomes_used(client, "n1", "gpu:tesla:0(IDX:N/A),gpu:kepler:1(IDX:2),craynet:2");
        let second = client.sbatch(&["-w", "n1", "--gres=gpu:3"], &show_and_sleep());
        reaches(client, second, "RUNNING");
        assert_eq!(printed(cluster, second)["CUDA_VISIBLE_DEVICES"], "0,1,3");
        becomes_used(client, "n1", "gpu:tesla:2(IDX:0-1),gpu:kepler:2(IDX:2-3),craynet:2");
        let third = client.sbatch(&["-w", "n1", "--gres=gpu:1"], &show_and_sleep());
        let fourth = client.sbatch(&["-w", "n1", "--gres=craynet:2"], "true");
        eventually("the third waits for resources", || {
            let record = client.job(third);
            let waits = ["Resources", "Priority"].contains(&record.get("Reason"));
            if waits { Ok(()) } else { Err(record) }
        });
        assert_eq!(client.job(fourth).get("JobState"), "PENDING");
        cancel(client, &[first]);
        reaches(client, third, "RUNNING");
        assert_eq!(printed(cluster, third)["CUDA_VISIBLE_DEVICES"], "2");
        assert_eq!(ended(client, fourth).get("JobState"), "COMPLETED");
        cancel(client, &[second, third]);
        becomes_used(client, "n1", NONE);
    });
}

#[test]
fn gpus_per_job_and_per_task_select_nodes() {
    each_release(|cluster, client| {
        let id = client.sbatch(&["--gpus=6"], &show_and_sleep());
        let record = reaches(client, id, "RUNNING");
        assert_eq!(record.get("NumNodes"), "2");
        assert_eq!(printed(cluster, id)["CUDA_VISIBLE_DEVICES"], "0,1,2,3");
        becomes_used(client, "n2", "gpu:tesla:2(IDX:0-1),gpu:kepler:0(IDX:N/A),craynet:0");
        cancel(client, &[id]);
        let id = client.sbatch(&["--gpus=3", "-N2"], &show_and_sleep());
        reaches(client, id, "RUNNING");
        assert_eq!(printed(cluster, id)["CUDA_VISIBLE_DEVICES"], "0,1");
        becomes_used(client, "n2", "gpu:tesla:1(IDX:0),gpu:kepler:0(IDX:N/A),craynet:0");
        cancel(client, &[id]);
        let id = client.sbatch(&["--gpus-per-task=1", "-n6"], &show_and_sleep());
        let record = reaches(client, id, "RUNNING");
        assert_eq!((record.get("NumNodes"), record.get("NumCPUs")), ("2", "6"));
        assert_eq!(printed(cluster, id)["SLURM_GPUS_ON_NODE"], "4");
        cancel(client, &[id]);
        let id = client.sbatch(&["--gpus-per-task=1", "--gpus=2"], &show_and_sleep());
        let record = reaches(client, id, "RUNNING");
        assert_eq!((record.get("NumTasks"), record.get("NumCPUs")), ("2", "2"));
        cancel(client, &[id]);
        let id = client.sbatch(&["--gpus-per-node=kepler:2", "-N2"], &show_and_sleep());
        reaches(client, id, "RUNNING");
        assert_eq!(printed(cluster, id)["CUDA_VISIBLE_DEVICES"], "2,3");
        cancel(client, &[id]);
        let beside = ["--gpus=2", "--cpus-per-gpu=2", "--mem-per-gpu=100"];
        let id = client.sbatch(&beside, &show_and_sleep());
        let record = reaches(client, id, "RUNNING");
        assert_eq!(record.get("NumCPUs"), "4");
        let tres = record.find("TRES").or(record.find("AllocTRES")).unwrap_or_default();
        assert!(tres.starts_with("cpu=4,mem=200M,node=1"), "{record:?}");
        cancel(client, &[id]);
    });
}

#[test]
fn unsatisfiable_requests_are_refused() {
    each_release(|_, client| {
        let output = |options: &[&str]| client.try_sbatch(options, "true").refused();
        let config = "Requested node configuration is not available";
        let impossible: [&[&str]; 5] = [
            &["--gres=gpu:5"],
            &["--gres=gpu:fermi:1"],
            &["--gpus=9"],
            &["-w", "n1", "--gres=craynet:4"],
            &["--gres=gpu:tesla:3"],
        ];
        for options in impossible {
            let output = output(options);
            assert!(output.contains(config), "{options:?}: {output}");
        }
        let output = output(&["--gres=gpu:tesla:1,gpu:1"]);
        assert!(output.contains("Invalid GRES specification"), "{output}");
        let nothing = client.sbatch(&["--gres=gpu:0"], &format!("{SHOW}; echo end=1"));
        assert_eq!(ended(client, nothing).get("JobState"), "COMPLETED");
    });
}

#[test]
fn steps_have_a_part_of_their_jobs_devices() {
    each_release(|cluster, client| {
        let one = "srun --exact --gres=gpu:1 -n1 -c1";
        // Each step keeps its device until both have printed theirs.
        let step = format!(
            "{one} sh -c 'echo s$1=$SLURM_STEP_GPUS,$CUDA_VISIBLE_DEVICES; \
             until [ $(grep -c ^s.= slurm-$SLURM_JOB_ID.out) = 2 ]; do sleep 0.1; done' -"
        );
        let all = "srun -n1 sh -c 'echo all=$SLURM_STEP_GPUS,$SLURM_GPUS_ON_NODE'";
        let body = format!("{step} 0 & {step} 1 & wait; {all}");
        let id = client.sbatch(&["--gres=gpu:kepler:2", "-n2"], &body);
        // As in Slurm, a step must request the same GPU type as its job.
        let typed = body.replace("gpu:1", "gpu:kepler:1");
        cancel(client, &[id]);
        let id = client.sbatch(&["--gres=gpu:kepler:2", "-n2"], &typed);
        assert_eq!(ended(client, id).get("JobState"), "COMPLETED");
        let variables = printed(cluster, id);
        let mut own = [variables["s0"].as_str(), variables["s1"].as_str()];
        own.sort_unstable();
        assert_eq!(own, ["2,2", "3,3"]);
        assert_eq!(variables["all"], "2,3,2");
        let without = client.sbatch(&[], "srun --gres=gpu:1 true");
        assert_eq!(ended(client, without).get("JobState"), "FAILED");
        let text = first_text(&cluster.work().join(format!("slurm-{without}.out")));
        assert!(text.contains("Invalid generic resource (gres) specification"), "{text}");
    });
}

#[test]
fn devices_stay_with_their_job_through_failover() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::prepared(&with_devices().controllers(3), prepare);
    let client = alice(&cluster);
    let first = client.sbatch(&["-w", "n1", "--gres=gpu:tesla:1"], &show_and_sleep());
    reaches(&client, first, "RUNNING");
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.start_daemon(&leader);
    cluster.wait_leader();
    let second = client.sbatch(&["-w", "n1", "--gres=gpu:tesla:1"], &show_and_sleep());
    reaches(&client, second, "RUNNING");
    assert_eq!(printed(&cluster, first)["CUDA_VISIBLE_DEVICES"], "0");
    assert_eq!(printed(&cluster, second)["CUDA_VISIBLE_DEVICES"], "1");
    let exclusive = client.sbatch(&["-w", "n2", "--exclusive"], &show_and_sleep());
    reaches(&client, exclusive, "RUNNING");
    becomes_used(&client, "n2", "gpu:tesla:2(IDX:0-1),gpu:kepler:2(IDX:2-3),craynet:3");
    cancel(&client, &[first, second, exclusive]);
    cluster.assert_healthy();
}

/// Nodes with two sockets, each with two cores and two GPUs. `more` and `types` add other GRES.
fn with_sockets(more: &str, types: &str) -> Cluster {
    let words = format!("Sockets=2 CoresPerSocket=2 ThreadsPerCore=1 Gres=gpu:4{more}");
    let shape = ClusterSpec::small().line(format!("GresTypes=gpu{types}")).node_words(&words);
    Cluster::prepared(&shape, |dir| {
        prepare(dir);
        let devices = dir.join("devices");
        let line = |gpus: &str, cores: &str| {
            format!("Name=gpu File={}/gpu[{gpus}] Cores={cores}\n", devices.display())
        };
        fs::write(dir.join("gres.conf"), line("0-1", "0-1") + &line("2-3", "2-3")).unwrap();
    })
}

/// `CPU_IDs` and `GRES` of a job on its first node.
fn allocation(client: &Client, id: u32) -> (String, String) {
    reaches(client, id, "RUNNING");
    let text = client.run("scontrol", &["-d", "-o", "show", "job", &id.to_string()]).ok();
    let word = |key: &str| {
        let found = text.split_whitespace().find_map(|word| word.strip_prefix(key));
        found.unwrap_or_default().to_owned()
    };
    (word("CPU_IDs="), word("GRES="))
}

fn pair(cpus: &str, gres: &str) -> (String, String) {
    (cpus.to_owned(), gres.to_owned())
}

#[test]
fn gres_are_allocated_with_local_cores() {
    each_release_on(with_sockets("", ""), |cluster, client| {
        let on = |options: &[&str]| client.sbatch(&[&["-w", "n1"], options].concat(), "sleep 300");
        let first = on(&["-n2", "--gres=gpu:1"]);
        assert_eq!(allocation(client, first), pair("0-1", "gpu:1(IDX:0)"));
        let second = on(&["-n1", "--gres=gpu:1"]);
        assert_eq!(allocation(client, second), pair("2", "gpu:1(IDX:2)"));
        cancel(client, &[second]);
        // The free GPU on the first socket has affinity only to allocated cores.
        let strict = on(&["-n1", "--gres=gpu:3", "--gres-flags=enforce-binding"]);
        let whatever = on(&["-n1", "--gres=gpu:3"]);
        assert_eq!(allocation(client, whatever), pair("2", "gpu:3(IDX:1-3)"));
        assert_eq!(client.job(strict).get("JobState"), "PENDING");
        cancel(client, &[first, whatever]);
        reaches(client, strict, "RUNNING");
        cancel(client, &[strict]);
        cluster.wait_idle();
    });
}

#[test]
fn gpus_per_socket_and_ntasks_per_gpu_apply() {
    each_release_on(with_sockets("", ""), |cluster, client| {
        let gets = |options: &[&str], cores: &str, gres: &str| {
            let id = client.sbatch(&[&["-w", "n1"], options].concat(), "sleep 300");
            assert_eq!(allocation(client, id), pair(cores, gres), "{options:?}");
            cancel(client, &[id]);
        };
        // As in Slurm 26.05, where `--sockets-per-node` is a minimum.
        gets(&["--gpus-per-socket=1", "--sockets-per-node=2", "-n2"], "0,2", "gpu:2(IDX:0,2)");
        gets(&["--gpus-per-socket=2", "--sockets-per-node=1", "-n2"], "0,2", "gpu:4(IDX:0-3)");
        gets(&["--ntasks-per-gpu=2", "-n4"], "0-3", "gpu:2(IDX:0,2)");
        gets(&["--ntasks-per-gpu=2", "--gpus=2"], "0-3", "gpu:2(IDX:0,2)");
        for options in [&["--gpus-per-socket=1", "-n2"][..], &["--ntasks-per-gpu=2", "-n3"]] {
            let output = client.try_sbatch(options, "true").refused();
            assert!(output.contains("Invalid generic resource (gres) specification"), "{output}");
        }
        cluster.wait_idle();
    });
}

#[test]
fn tasks_see_the_devices_that_they_are_bound_to() {
    each_release_on(with_sockets("", ""), |cluster, client| {
        let show = "sh -c 'echo $SLURM_PROCID=$SLURM_STEP_GPUS:$CUDA_VISIBLE_DEVICES'";
        let bindings = [
            ("--gpu-bind=single:1", ["0=0:0", "1=1:1"]),
            ("--gpu-bind=map_gpu:1,0", ["0=1:1", "1=0:0"]),
            ("--gpu-bind=mask_gpu:0x3,0x1", ["0=0,1:0,1", "1=0:0"]),
            ("--gpu-bind=per_task:1", ["0=0:0", "1=1:1"]),
            ("--gpu-bind=closest", ["0=0,1:0,1", "1=0,1:0,1"]),
            ("--gpu-bind=verbose,map_gpu:0,1", ["0=0:0", "1=1:1"]),
            ("--gpus-per-task=1", ["0=0:0", "1=1:1"]),
            ("--ntasks-per-gpu=1", ["0=0:0", "1=1:1"]),
        ];
        let steps: Vec<String> =
            bindings.iter().map(|(binding, _)| format!("srun {binding} {show}; echo -")).collect();
        let id = client.sbatch(&["-w", "n1", "-n2", "--gres=gpu:2"], &steps.join("; "));
        ended(client, id);
        let text = first_text(&cluster.work().join(format!("slurm-{id}.out")));
        for ((binding, expected), output) in bindings.iter().zip(text.split("-\n")) {
            let mut lines: Vec<&str> = output.lines().filter(|line| line.contains("=")).collect();
            lines.retain(|line| !line.starts_with("gpu-bind"));
            lines.sort_unstable();
            assert_eq!(lines, expected, "{binding}");
        }
        let verbose =
            "gpu-bind: usable_gres=0x2; bit_alloc=0x3; local_inx=0; global_list=1; local_list=1";
        assert!(text.contains(verbose), "{text}");
        cluster.wait_idle();
    });
}

#[test]
fn jobs_share_devices_by_shards() {
    each_release_on(with_sockets(",shard:8", ",shard"), |cluster, client| {
        let show = "env | grep -E '^(CUDA_VISIBLE|SLURM_.*GPUS|SLURM_SHARDS)' | sort; sleep 300";
        let on = |options: &[&str]| client.sbatch(&[&["-w", "n1"], options].concat(), show);
        let of_first_gpu = |count: u32| format!("shard:{count}({count}/2,0/2,0/2,0/2)");
        let first = on(&["--gres=shard:2"]);
        assert_eq!(allocation(client, first).1, of_first_gpu(2));
        let variables = printed(cluster, first);
        assert_eq!(
            (&*variables["CUDA_VISIBLE_DEVICES"], &*variables["SLURM_SHARDS_ON_NODE"]),
            ("0", "2")
        );
        // A GPU with allocated shards is not available as a whole.
        let all = on(&["--gres=gpu:4"]);
        eventually("it waits for resources", || {
            let record = client.job(all);
            if record.get("Reason") == "Resources" { Ok(()) } else { Err(record) }
        });
        cancel(client, &[all]);
        let three = on(&["--gres=gpu:3"]);
        assert_eq!(allocation(client, three).1, "gpu:3(IDX:1-3)");
        let second = on(&["--gres=shard:1"]);
        let third = client.sbatch(&["-w", "n2", "--gres=shard:1"], show);
        assert_eq!(allocation(client, third).1, of_first_gpu(1));
        assert_eq!(client.job(second).get("JobState"), "PENDING");
        cancel(client, &[first]);
        assert_eq!(allocation(client, second).1, of_first_gpu(1));
        for both in [&["--gres=shard:1,gpu:1"][..], &["--gpus=1", "--gres=shard:1"]] {
            let output = client.try_sbatch(both, "true").refused();
            assert!(output.contains("Invalid generic resource (gres) specification"), "{output}");
        }
        cancel(client, &[second, third, three]);
        // An exclusive job needs all shards, which no single GPU has.
        let alone = client.sbatch(&["-w", "n2", "--exclusive", "--gres=shard:2"], show);
        eventually("it waits for resources", || {
            let record = client.job(alone);
            if record.get("Reason") == "Resources" { Ok(()) } else { Err(record) }
        });
        cancel(client, &[alone]);
        cluster.wait_idle();
    });
}

/// GPU-related variables that a prolog or epilog recorded.
fn gpu_variables(cluster: &Cluster, name: &str) -> Vec<String> {
    let lines = crate::execution::programs::seen(cluster, name).into_iter();
    let about = ["GPU", "CUDA", "ROCR", "ZE_"];
    lines.filter(|line| about.iter().any(|word| line.contains(word))).collect()
}

#[test]
fn prolog_and_epilog_gpu_variables_match_slurm() {
    let found = [ClusterSpec::small(), ClusterSpec::small().real()].map(|shape| {
        let shape = shape.line("GresTypes=gpu,craynet");
        let shape = shape.node_words("Gres=gpu:tesla:2,gpu:kepler:2,craynet:3");
        let shape = shape.line("Prolog=FOLDER/site").line("Epilog=FOLDER/site");
        let cluster = Cluster::prepared(&shape, |dir| {
            prepare(dir);
            let program = "#!/bin/sh\ncd FOLDER/work\n\
                n=$SLURM_SCRIPT_CONTEXT; env > $n.new; mv $n.new $n\n";
            let program = program.replace("FOLDER", &dir.display().to_string());
            fs::write(dir.join("site"), program).unwrap();
            fs::set_permissions(dir.join("site"), fs::Permissions::from_mode(0o755)).unwrap();
        });
        let client = alice(&cluster);
        let id = client.sbatch(&["-w", "n1", "--gres=gpu:kepler:2"], "true");
        ended(&client, id);
        ["prolog_slurmd", "epilog_slurmd"].map(|name| gpu_variables(&cluster, name))
    });
    assert!(found[0][0].contains(&"SLURM_JOB_GPUS=2,3".to_owned()), "{found:?}");
    assert_eq!(found[0], found[1], "the first is FLURM, the second Slurm");
}

#[test]
fn steps_show_what_they_asked_for_and_memory_goes_with_every_device() {
    each_release(|_, client| {
        let show = "scontrol show step $SLURM_JOB_ID.$SLURM_STEP_ID";
        let requested = ["--gpus=2", "--mem-per-gpu=50", "--cpus-per-gpu=1", "sh", "-c", show];
        let text = client.run("srun", &requested).ok().replace("gres/", "gres:");
        for word in ["CpusPerTres=gres:gpu:1", "MemPerTres=gres:gpu:50", "gres:gpu:2"] {
            assert!(text.contains(word), "{word}: {text}");
        }
        // An exclusive job gets all four GPUs, and `--mem-per-gpu` for each.
        let all =
            client.sbatch(&["--exclusive", "--gres=gpu:1", "--mem-per-gpu=12"], &show_and_sleep());
        reaches(client, all, "RUNNING");
        let text = client.run("scontrol", &["show", "job", &all.to_string()]).ok();
        assert!(text.contains("mem=48M"), "{text}");
        cancel(client, &[all]);
    });
}

#[test]
fn jobs_and_steps_do_not_use_up_a_no_consume_resource() {
    let shape =
        ClusterSpec::small().line("GresTypes=disk").node_words("Gres=disk:ssd:no_consume:2");
    let cluster = Cluster::start(&shape);
    let client = alice(&cluster);
    let options = ["-wn1", "--gres=disk:2", "--mem=10"];
    let first = client.sbatch(&options, "sleep 600");
    reaches(&client, first, "RUNNING");
    assert_eq!(client.node("n1").get("Gres"), "disk:ssd:no_consume:2");
    assert_eq!(used(&client, "n1"), "disk:ssd:0");
    let second = client.sbatch(&options, "srun true && srun --gres=disk:1 true");
    assert_eq!(ended(&client, second).get("JobState"), "COMPLETED");
}
