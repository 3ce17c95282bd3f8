//! Oversubscription, gang scheduling, MCS labels and placement policies.

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, ClusterSpec, eventually};

use crate::{BOB, each_release, ended, reaches};

fn cancel(client: &Client, jobs: &[u32]) {
    for job in jobs {
        client.run("scancel", &[&job.to_string()]).ok();
    }
    for job in jobs {
        ended(client, *job);
    }
}

#[test]
fn oversubscribe_lets_jobs_share_cpus() {
    let shape = ClusterSpec::small()
        .nodes(1)
        .partition("PartitionName=force Nodes=n1 OverSubscribe=FORCE:2")
        .partition("PartitionName=may Nodes=n1 OverSubscribe=YES:2");
    each_release(&shape, |cluster, client| {
        let submit = |partition: &str, words: &[&str]| {
            let usual = ["-p", partition, "-n4", "--mem=10"];
            client.sbatch(&[&usual[..], words].concat(), "sleep 300")
        };
        let two = [submit("force", &[]), submit("force", &[])];
        for job in two {
            let record = reaches(client, job, "RUNNING");
            assert_eq!((record.get("NumCPUs"), record.get("NodeList")), ("4", "n1"));
        }
        let node = client.node("n1");
        assert_eq!((node.get("CPUAlloc"), node.get("State")), ("4", "ALLOCATED"));
        let third = submit("force", &[]);
        let alone = submit("main", &[]);
        std::thread::sleep(std::time::Duration::from_secs(2));
        for job in [third, alone] {
            assert_eq!(client.job(job).get("JobState"), "PENDING");
        }
        cancel(client, &two[..1]);
        reaches(client, third, "RUNNING");
        cancel(client, &[two[1], third]);
        reaches(client, alone, "RUNNING");
        cancel(client, &[alone]);
        let willing = [submit("may", &["-s"]), submit("may", &["-s"])];
        willing.iter().for_each(|job| _ = reaches(client, *job, "RUNNING"));
        let unwilling = submit("may", &[]);
        assert_eq!(client.job(unwilling).get("JobState"), "PENDING");
        cancel(client, &willing);
        reaches(client, unwilling, "RUNNING");
        cancel(client, &[unwilling]);
        cluster.wait_idle();
    });
}

#[test]
fn gang_scheduling_alternates_jobs() {
    let shape = ClusterSpec::small()
        .nodes(1)
        .line("PreemptMode=GANG")
        .line("SchedulerTimeSlice=5")
        .partition("PartitionName=force Nodes=n1 OverSubscribe=FORCE:2");
    each_release(&shape, |cluster, client| {
        let submit = |body: &str| client.sbatch(&["-p", "force", "-n4", "--mem=10", "-t5"], body);
        let jobs = [submit("sleep 300"), submit("sleep 300")];
        let states = || jobs.map(|job| client.job(job).get("JobState").to_owned());
        for wanted in [["RUNNING", "SUSPENDED"], ["SUSPENDED", "RUNNING"], ["RUNNING", "SUSPENDED"]]
        {
            eventually("the next time slice", || {
                let found = states();
                if found == wanted { Ok(()) } else { Err(found) }
            });
        }
        cancel(client, &jobs[..1]);
        reaches(client, jobs[1], "RUNNING");
        std::thread::sleep(std::time::Duration::from_secs(6));
        assert_eq!(client.job(jobs[1]).get("JobState"), "RUNNING", "a lone job is not suspended");
        cancel(client, &jobs[1..]);
        cluster.wait_idle();
    });
}

#[test]
fn mcs_labels_by_user() {
    let shape = ClusterSpec::small().nodes(1).line("MCSPlugin=mcs/user");
    each_release(&shape, |cluster, client| {
        let bob = cluster.client().release(client.of_release()).user(BOB);
        let apart = client.sbatch(&["-n1", "--exclusive=mcs"], "sleep 300");
        assert_eq!(reaches(client, apart, "RUNNING").get("MCS_label"), "backup");
        assert_eq!(client.node("n1").get("MCS_label"), "backup");
        let other = bob.sbatch(&["-n1", "-o", "/dev/null"], "sleep 300");
        let own = client.sbatch(&["-n1", "--exclusive=mcs", "--mcs-label=backup"], "exit 0");
        assert_eq!(ended(client, own).get("JobState"), "COMPLETED");
        assert_eq!(client.job(other).get("JobState"), "PENDING");
        cancel(client, &[apart]);
        reaches(client, other, "RUNNING");
        cancel(&bob, &[other]);
        let output = client.try_sbatch(&["--mcs-label=daemon"], "exit 0").refused();
        assert!(output.contains("Invalid mcs_label specified"), "{output}");
        cluster.wait_idle();
    });
}

#[test]
fn private_jobs_are_visible_by_mcs_label() {
    let shape = ClusterSpec::small().line("PrivateData=jobs").line("MCSPlugin=mcs/user");
    let shape = shape.line("MCSParameters=ondemand,ondemandselect,privatedata");
    each_release(&shape, |cluster, client| {
        let bob = cluster.client().release(client.of_release()).user(BOB);
        let open = client.sbatch(&["-n1"], "sleep 300");
        let apart = client.sbatch(&["-n1", "--mcs-label=backup"], "sleep 300");
        [open, apart].iter().for_each(|job| _ = reaches(client, *job, "RUNNING"));
        let seen = |by: &Client| {
            let text = by.run("squeue", &["-h", "-o", "%i", "-S", "i"]).ok();
            text.split_whitespace().map(|id| id.parse().expect("a number")).collect::<Vec<u32>>()
        };
        assert_eq!(seen(client), [open, apart]);
        assert_eq!(seen(&bob), [open], "jobs with another user's label are hidden");
        cancel(client, &[open, apart]);
        cluster.wait_idle();
    });
}

/// MCS plugin, its parameters, an option that yields the label, one that does not, and the label.
const LABELS: [(&str, &str, &str, &str, &str); 3] = [
    ("account", "ondemandselect", "--account=physics", "--account=biology", "physics"),
    ("group", "enforced,select:backup|daemon", "--exclusive=mcs", "--comment=none", "backup"),
    ("label", "select", "--mcs-label=secret", "--mcs-label=open", "secret"),
];

#[test]
fn mcs_labels_by_account_group_or_label() {
    for (plugin, parameters, own, other, label) in LABELS {
        // 22.05 has no mcs/label.
        if plugin == "label" && against_slurm() {
            continue;
        }
        let shape = ClusterSpec::small().nodes(1).line(format!("MCSPlugin=mcs/{plugin}"));
        let shape = shape.line(format!("MCSParameters={parameters}"));
        each_release(&shape, |cluster, client| {
            let bob = cluster.client().release(client.of_release()).user(BOB);
            let apart = client.sbatch(&["-n1", "--exclusive=mcs", own], "sleep 300");
            assert_eq!(reaches(client, apart, "RUNNING").get("MCS_label"), label);
            let late = bob.sbatch(&["-n1", "-o", "/dev/null", other], "exit 0");
            let same = client.sbatch(&["-n1", "--exclusive=mcs", own], "exit 0");
            assert_eq!(ended(client, same).get("JobState"), "COMPLETED");
            assert_eq!(client.job(late).get("JobState"), "PENDING");
            cancel(client, &[apart]);
            assert_eq!(ended(&bob, late).get("JobState"), "COMPLETED");
            cluster.wait_idle();
        });
    }
}

#[test]
fn batch_features_select_the_batch_host() {
    let shape = ClusterSpec::small().nodes(3).node_words("Features=small,big");
    each_release(&shape, |cluster, client| {
        let root = cluster.client().release(client.of_release());
        let change = |node: &str, features: &str| {
            let (name, active) = (format!("NodeName={node}"), format!("ActiveFeatures={features}"));
            root.run("scontrol", &["update", &name, &active]).ok();
        };
        for (node, features) in [("n1", "small"), ("n2", "small"), ("n3", "big")] {
            change(node, features);
        }
        let words = ["-N3", "--constraint=[small*2&big*1]", "--switches=1@5:00"];
        let where_big = client.sbatch(&[&words[..], &["--batch=big"]].concat(), "sleep 300");
        let record = reaches(client, where_big, "RUNNING");
        assert_eq!((record.get("NodeList"), record.get("BatchHost")), ("n[1-3]", "n3"));
        cancel(client, &[where_big]);
        let usual = client.sbatch(&words, "sleep 300");
        assert_eq!(reaches(client, usual, "RUNNING").get("BatchHost"), "n1");
        cancel(client, &[usual]);
        let output = client.try_sbatch(&["--batch=big", "-Csmall"], "exit 0").refused();
        assert!(output.contains("--batch option is invalid"), "{output}");
        cluster.wait_idle();
    });
}

#[test]
fn cr_lln_selects_the_least_loaded_node() {
    let shape = ClusterSpec::small().line("SelectTypeParameters=CR_Core_Memory,CR_LLN");
    each_release(&shape, |_, client| {
        let start = |tasks: &str| {
            let job = client.sbatch(&["-n", tasks, "--mem=10"], "sleep 300");
            (job, reaches(client, job, "RUNNING").get("NodeList").to_owned())
        };
        let jobs = ["2", "1", "1", "1"].map(start);
        let nodes: Vec<&str> = jobs.iter().map(|(_, node)| node.as_str()).collect();
        assert_eq!(nodes[..3], ["n1", "n2", "n2"]);
        cancel(client, &jobs.map(|(job, _)| job));
    });
}

#[test]
fn cr_pack_nodes_fills_nodes_in_order() {
    let shape = ClusterSpec::small().line("SelectTypeParameters=CR_Core_Memory,CR_Pack_Nodes");
    each_release(&shape, |_, client| {
        let line = ["-N2", "--exclusive", "-n5", "sh", "-c", "echo $SLURMD_NODENAME"];
        let output = client.run("srun", &line).ok();
        let mut nodes: Vec<&str> = output.lines().collect();
        nodes.sort_unstable();
        assert_eq!(nodes, ["n1", "n1", "n1", "n1", "n2"]);
    });
}

#[test]
fn cr_one_task_per_core_is_applied() {
    let shape = ClusterSpec::small()
        .node_words("CoresPerSocket=2 ThreadsPerCore=2")
        .line("SelectTypeParameters=CR_Core_Memory,CR_ONE_TASK_PER_CORE");
    each_release(&shape, |_, client| {
        let job = client.sbatch(&["-n2", "-N1", "--mem=10"], "sleep 300");
        assert_eq!(reaches(client, job, "RUNNING").get("NumCPUs"), "4");
        cancel(client, &[job]);
        let job = client.sbatch(&["-n2", "-N1", "--mem=10", "--ntasks-per-core=2"], "sleep 300");
        assert_eq!(reaches(client, job, "RUNNING").get("NumCPUs"), "2");
        cancel(client, &[job]);
    });
}
