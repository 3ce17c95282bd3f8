//! The environments of prologs, epilogs and `MailProg`, compared with those of Slurm 26.05.

use flurm_tests::{ClusterSpec, Release};

use crate::execution::programs::{prepared, seen};
use crate::{alice, ended};

const KEYS: [&str; 6] =
    ["Prolog", "Epilog", "PrologSlurmctld", "EpilogSlurmctld", "MailProg", "TaskProlog"];
const RECORD: &str = "name=${0##*/}.$SLURM_JOB_ID$SLURMD_NODENAME
(env; echo user=$(id -un)) > WORK/new.$name; mv WORK/new.$name WORK/$name";
/// Parts of the names of variables whose values vary.
const VARYING: [&str; 4] = ["_TIME", "_SLUID", "_PID", "RLIMIT_"];

fn environments(shape: ClusterSpec) -> Vec<(String, Vec<String>)> {
    let shape = KEYS.iter().fold(shape, |shape, key| shape.line(format!("{key}=FOLDER/{key}")));
    let cluster = prepared(&shape.line("Licenses=lic:2"), &KEYS.map(|key| (key, RECORD)));
    let client = alice(&cluster).release(Release::V26_05);
    let options =
        "-wn1 -Aacct --comment=old --extra=x -Llic --wckey=key -eerr.%j -t5 --mail-type=END";
    let script = "scontrol update job $SLURM_JOB_ID comment=new; exit 3";
    ended(&client, client.sbatch(&options.split(' ').collect::<Vec<_>>(), script));
    let options = ["-a3-5:2%1", "-N2", "-n3", "--exclusive", "--mail-type=FAIL"];
    ended(&client, client.sbatch(&options, "exit $SLURM_ARRAY_TASK_ID"));
    client.run("salloc", &["-wn2", "-n1", "true"]).ok();
    // Jobs 3 and 4 start nothing on n2.
    let names = "Prolog.1n1 Epilog.1n1 PrologSlurmctld.1 EpilogSlurmctld.1 MailProg.1 TaskProlog.1n1 \
        MailProg.2 Prolog.3n1 Epilog.3n2 PrologSlurmctld.3 EpilogSlurmctld.3 \
        PrologSlurmctld.4 EpilogSlurmctld.4 Epilog.4n2";
    let masked = |line: String| match line.split_once('=') {
        Some((name, _)) if VARYING.iter().any(|part| name.contains(part)) => name.to_owned(),
        _ => line,
    };
    let of = |name: &str| (name.to_owned(), seen(&cluster, name).into_iter().map(masked).collect());
    names.split(' ').map(of).collect()
}

#[test]
fn site_programs_get_the_environment_of_slurm() {
    let real = environments(ClusterSpec::small().real_of(Release::V26_05));
    for (ours, real) in environments(ClusterSpec::small()).into_iter().zip(real) {
        assert_eq!(ours, real);
    }
}
