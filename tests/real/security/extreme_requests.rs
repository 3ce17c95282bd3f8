//! Valid requests with extreme values: whether accepted or refused, other users are still served.

use flurm_tests::{Cluster, ClusterSpec, Release};

use crate::{BOB, alice, ended};

/// A SPANK plugin for sbatch, which any user can load through a private slurm.conf.
const PLUGIN: &str = r#"
const char plugin_name[] = "term", plugin_type[] = "spank";
const unsigned plugin_version = 0x160500;
int spank_job_control_setenv(void *, const char *, const char *, int);
int slurm_spank_init_post_opt(void *spank, int argc, char **argv) {
    return spank_job_control_setenv(spank, "FLURM_TERM", "999999", 1);
}
"#;

/// Lists all jobs, then runs a job of another user on every node.
fn assert_serving(cluster: &Cluster) {
    let bob = cluster.client().user(BOB);
    bob.run("scontrol", &["-d", "show", "job"]).ok();
    let id = bob.sbatch(&[&format!("-N{}", cluster.node_names().len())], "true");
    assert_eq!(ended(&bob, id).get("JobState"), "COMPLETED");
    cluster.assert_healthy();
}

#[test]
fn extreme_job_updates_leave_the_cluster_serving() {
    let cluster = Cluster::start(&ClusterSpec::small().nodes(3));
    let alice = alice(&cluster);
    for change in [
        "MinMemoryNode=9000000000000000000",
        "MinMemoryCPU=9000000000000000000",
        "MinMemoryNode=9000000000000 NumNodes=2000000000",
        "CPUsPerTask=65533 NumTasks=2000000000",
        "TasksPerNode=65533 NumNodes=2000000000",
        "TimeLimit=35000000 StartTime=9999-12-31",
    ] {
        let id = alice.sbatch(&["-H", "-N3"], "true").to_string();
        let update = format!("update JobId={id} {change}");
        alice.run("scontrol", &update.split(' ').collect::<Vec<_>>());
        alice.run("scontrol", &["release", &id]).ok();
        alice.run("squeue", &[]).ok();
        alice.run("scancel", &["-Q", &id]);
    }
    assert_serving(&cluster);
}

#[test]
fn two_billion_overcommitted_tasks_leave_the_cluster_serving() {
    let cluster = Cluster::start(&ClusterSpec::small());
    alice(&cluster).try_sbatch(&["-O", "-N2", "-n2000000000", "--spread-job"], "true");
    assert_serving(&cluster);
}

#[test]
fn requests_beyond_the_limits_are_refused() {
    let cluster =
        Cluster::start(&ClusterSpec::small().line("SchedulerParameters=max_script_size=2000"));
    let alice = alice(&cluster);
    let name = |bytes: usize| format!("--job-name={}", "x".repeat(bytes));
    let id = alice.sbatch(&["-H", &name(1_024)], &"#".repeat(1_900));
    for ran in [
        alice.try_sbatch(&[], &"#".repeat(2_000)),
        alice.try_sbatch(&[&name(1_025)], "true"),
        alice.run("srun", &[&name(1_025), "true"]),
        alice.run(
            "scontrol",
            &["update", &format!("JobId={id}"), &format!("Comment={}", "x".repeat(1_025))],
        ),
    ] {
        let printed = ran.refused();
        assert!(
            printed.contains("Pathname of a file, directory or other parameter too long"),
            "{printed}"
        );
    }
    let step = format!("srun {} true 2>&1 | grep -q 'too long'", name(1_025));
    assert_eq!(ended(&alice, alice.sbatch(&[], &step)).get("JobState"), "COMPLETED");
    assert_serving(&cluster);
}

#[test]
fn expanding_lists_leave_the_cluster_serving() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let alice = alice(&cluster);
    let ranges: String = (1..8_000).map(|job| format!(":{job}_[0-998]")).collect();
    let printed = alice.try_sbatch(&[&format!("--dependency=afterok{ranges}")], "true").refused();
    assert!(printed.contains("Job dependency problem"), "{printed}");
    let printed = alice.try_sbatch(&["-wa[1-65000]", "-xb[1-65000]"], "true").refused();
    assert!(printed.contains("Invalid node name"), "{printed}");
    // Expanding every pattern would make each listing of this job several megabytes long.
    let output = format!("--output={}", "%x".repeat(2_000));
    let id = alice.sbatch(&["-H", &format!("-J{}", "x".repeat(1_000)), &output], "true");
    assert!(alice.run("scontrol", &["show", "job", &id.to_string()]).ok().len() < 100_000);
    assert_serving(&cluster);
}

#[test]
fn dependency_update_on_a_wide_pipeline_is_answered() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let alice = alice(&cluster);
    let mut stage = format!(":{}", alice.sbatch(&["-H"], "true"));
    // A walk along every path would take 8^10 steps.
    for _ in 0..11 {
        let after = format!("--dependency=afterok{stage}");
        stage = (0..8).map(|_| format!(":{}", alice.sbatch(&[&after], "true"))).collect();
    }
    let id = alice.sbatch(&["-H"], "true");
    alice
        .run("scontrol", &["update", &format!("JobId={id}"), &format!("Dependency=afterok{stage}")])
        .ok();
    assert_eq!(alice.job(id).get("Dependency").matches("afterok").count(), 8);
    assert_serving(&cluster);
}

#[test]
fn submitter_cannot_set_the_fencing_term() {
    for shape in [ClusterSpec::small(), ClusterSpec::small().line("PrologFlags=Alloc")] {
        let cluster = Cluster::start(&shape);
        let work = cluster.work();
        let path = |name: &str| work.join(name).display().to_string();
        let write = |name: &str, text: &str| std::fs::write(path(name), text).expect("write");
        write("term.c", PLUGIN);
        write("plugstack.conf", &format!("required {}\n", path("term.so")));
        let (conf, stack) = (cluster.slurm_conf(), path("plugstack.conf"));
        write("own.conf", &format!("Include {}\nPlugStackConfig={stack}\n", conf.display()));
        // The plugin is built for this release.
        let alice = alice(&cluster).release(Release::V22_05);
        alice.run("cc", &["-shared", "-fPIC", "-o", &path("term.so"), &path("term.c")]).ok();
        let alice = alice.with("SLURM_CONF", &path("own.conf"));
        let id = alice.sbatch(&["-N2"], "test \"$SLURM_SPANK_FLURM_TERM\" = 999999");
        assert_eq!(ended(&alice, id).get("JobState"), "COMPLETED");
        assert_serving(&cluster);
    }
}
