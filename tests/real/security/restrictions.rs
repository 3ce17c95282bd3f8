//! Settings that forbid or cap are enforced or refused. The expected values are from slurm.conf(5).

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, Cluster, ClusterSpec, eventually, skip};

use crate::execution::programs::prepared;
use crate::upgrades::flurm;
use crate::{alice, first_text, reaches};

#[test]
fn the_address_space_is_capped_and_shrinking_and_triggers_can_be_forbidden() {
    let shape = ClusterSpec::small()
        .line("VSizeFactor=150")
        .line("SchedulerParameters=disable_job_shrink")
        .line("SlurmctldParameters=disable_triggers");
    let cluster = Cluster::start(&shape);
    let (root, alice) = (cluster.client(), alice(&cluster));
    let script = "echo $(ulimit -Sv) $(ulimit -Hv) $(srun -N1 -n1 --mem=200 sh -c 'ulimit -Hv') > new\n\
                  mv new limits; sleep 600";
    let id = alice.sbatch(&["-N2", "--mem=1000"], script);
    assert_eq!(first_text(&cluster.work().join("limits")).trim(), "1536000 1536000 307200");
    for field in ["NumNodes=1", "NodeList=n1"] {
        let printed = alice.run("scontrol", &["update", &format!("JobId={id}"), field]).refused();
        assert!(printed.contains("not supported"), "{printed}");
    }
    assert_eq!(alice.job(id).get("NumNodes"), "2");
    root.run("strigger", &["--set", "--node", "--down", "--program=/bin/true"]);
    assert_eq!(root.run("strigger", &["--get", "--noheader"]).out, "");
}

#[test]
fn neither_jobs_nor_administrators_power_up_more_than_max_powered_nodes() {
    let shape = ClusterSpec::small()
        .nodes(1)
        .line("SlurmctldParameters=max_powered_nodes=3")
        .line("ResumeProgram=FOLDER/resume\nSuspendProgram=/bin/true\nSuspendTime=3600")
        .line("ResumeTimeout=3600")
        .line("NodeName=e[1-4] NodeAddr=127.0.0.1 Port=[1-4] CPUs=1 RealMemory=1000 State=CLOUD")
        .partition("PartitionName=cloud Nodes=e[1-4]");
    let cluster = prepared(&shape, &[("resume", "true")]);
    let (root, alice) = (cluster.client(), alice(&cluster));
    let waits = |id: u32| {
        eventually(&format!("job {id} waits for power"), || {
            let reason = alice.job(id).get("Reason").to_owned();
            if reason == "MaxPoweredUpNodes" { Ok(()) } else { Err(reason) }
        });
    };
    waits(alice.sbatch(&["-p", "cloud", "-N3"], "true"));
    root.run("scontrol", &["update", "NodeName=e[1-3]", "State=POWER_UP"]).refused();
    // These are released together, so one pass decides all.
    let jobs = [(); 3].map(|()| alice.sbatch(&["-H", "-J", "one", "-p", "cloud"], "true"));
    alice.run("scontrol", &["release", "jobname=one"]).ok();
    waits(jobs[2]);
    assert_eq!(
        root.run("sinfo", &["-hN", "-p", "cloud", "-t", "powering_up"]).ok().lines().count(),
        2
    );
}

#[test]
fn a_job_that_is_backfilled_by_a_soft_time_min_keeps_its_limit() {
    let cluster =
        Cluster::start(&ClusterSpec::small().line("SchedulerParameters=time_min_as_soft_limit"));
    let alice = alice(&cluster);
    reaches(&alice, alice.sbatch(&["-w", "n1", "--exclusive", "-t10"], "sleep 600"), "RUNNING");
    alice.sbatch(&["-N2", "--exclusive", "-t10"], "true");
    let soft = alice.sbatch(&["--time-min=2", "-t600"], "sleep 600");
    assert_eq!(reaches(&alice, soft, "RUNNING").get("TimeLimit"), "10:00:00");
}

#[test]
fn a_limit_or_setting_without_effect_is_refused_and_stops_an_upgrade_before_any_reload() {
    if against_slurm() {
        return skip("Slurm enforces them");
    }
    let cluster = Cluster::start(&ClusterSpec::small().accounting(Accounting::Embedded));
    let root = cluster.client();
    for entity in ["account root", "qos normal"] {
        let line = format!("-i modify {entity} set GrpTRESMins=energy=5");
        let ran = root.run("sacctmgr", &Vec::from_iter(line.split(' ')));
        assert!(format!("{}{}", ran.out, ran.err).contains("TRES"), "{ran:?}");
    }
    let limits = root.run("sacctmgr", &["-nP", "show", "qos", "format=GrpTRESMins"]).ok()
        + &root.run("sacctmgr", &["-nP", "show", "assoc", "format=GrpTRESMins"]).ok();
    assert_eq!(limits.trim(), "");

    let conf = fs::read_to_string(cluster.slurm_conf()).unwrap();
    fs::write(cluster.slurm_conf(), format!("{conf}SchedulerParameters=disable_hetjob_steps\n"))
        .unwrap();
    let ran = flurm(&root, &["upgrade", "apply"]);
    assert_eq!(ran.out, "");
    let place = format!(
        "slurm.conf:{}: SchedulerParameters: `disable_hetjob_steps`",
        conf.lines().count() + 1
    );
    let printed = ran.refused();
    assert!(printed.contains(&place) && printed.contains("no daemon was reloaded"), "{printed}");
}
