//! The OOM killer prefers the processes of jobs to their daemons.

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, environment, skip};

use crate::execution::programs::program;
use crate::{alice, ended, first_text};

const PARENT_AND_OWN: &str = "echo $(cat /proc/$PPID/oom_score_adj /proc/self/oom_score_adj)";

#[test]
fn step_daemons_have_their_own_oom_score_and_users_do_not_inherit_it() {
    if against_slurm() {
        return skip("slurmstepd has no fallback without CAP_SYS_RESOURCE");
    }
    let node = ("SLURMD_OOM_ADJ", "700");
    let cluster = Cluster::prepared(&ClusterSpec::small().nodes(1), |dir| {
        environment::set(dir, &[node]);
        program(&dir.join("work/epilog"), "cat /proc/self/oom_score_adj > epilog.out");
    });
    let may_set = |score: &&str| {
        let line = format!("echo {score} > /proc/self/oom_score_adj");
        cluster.client().run("sh", &["-c", &line]).status == 0
    };
    let Some(lowest) = ["-999", "0"].into_iter().find(may_set) else {
        return skip("this container does not allow an oom_score_adj of 0");
    };
    let check = |step_daemon: &str| {
        let (client, work) = (alice(&cluster), cluster.work());
        let step = format!("srun --task-epilog={}/epilog sh -c '{PARENT_AND_OWN}'", work.display());
        ended(&client, client.sbatch(&["-o", "out"], &format!("{PARENT_AND_OWN}; {step}")));
        assert_eq!(first_text(&work.join("out")), format!("{step_daemon} 0\n").repeat(2));
        assert_eq!(first_text(&work.join("epilog.out")), "0\n");
        let own = format!("/proc/{}/oom_score_adj", cluster.daemon("n1").unwrap().pid);
        assert_eq!(fs::read_to_string(own).unwrap(), "700\n");
    };
    check(lowest);
    environment::set(&cluster.folder, &[node, ("SLURMSTEPD_OOM_ADJ", "300")]);
    cluster.stop("n1");
    cluster.start_daemon("n1");
    check("300");
}
