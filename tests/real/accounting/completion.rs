//! `JobCompType`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually};

use crate::{ALICE, alice};

fn start(plugin: &str, prepare: impl FnOnce(&Path)) -> Cluster {
    Cluster::prepared(
        &ClusterSpec::small().nodes(1).line(format!("JobCompType=jobcomp/{plugin}")),
        |dir| {
            let conf = fs::read_to_string(dir.join("slurm.conf")).unwrap();
            let location = dir.join("completions");
            fs::write(
                dir.join("slurm.conf"),
                format!("{conf}\nJobCompLoc={}\n", location.display()),
            )
            .unwrap();
            prepare(&location);
        },
    )
}

fn lines(path: &Path, count: usize) -> Vec<String> {
    eventually("the jobs are logged", || {
        let lines: Vec<String> =
            fs::read_to_string(path).unwrap_or_default().lines().map(str::to_owned).collect();
        if lines.len() == count { Ok(lines) } else { Err(lines) }
    })
}

#[test]
fn filetxt_has_one_line_per_job() {
    let cluster = start("filetxt", |_| {});
    let (client, path) = (alice(&cluster), cluster.folder.join("completions"));
    client.sbatch(&["-J", "one", "-t", "5"], "exit 3");
    let line = lines(&path, 1).remove(0);
    let expected = " Name=one JobState=FAILED Partition=main TimeLimit=5 StartTime=20";
    assert!(
        line.starts_with(&format!("JobId=1 UserId={ALICE}(")) && line.contains(expected),
        "{line}"
    );
    assert!(line.contains(" NodeList=n1 NodeCnt=1 ProcCnt=1 WorkDir=/"), "{line}");
    assert!(line.ends_with(" DerivedExitCode=0:0 ExitCode=3:0 "), "{line}");
    let times = line.split(' ').filter_map(|field| field.split_once("Time="));
    assert!(times.map(|(_, time)| time.len()).eq(["2026-01-05T12:00:00".len(); 4]), "{line}");
    if !against_slurm() {
        client.run("srun", &["-J", "two\nJobId=9", "true"]).ok();
        assert!(lines(&path, 2)[1].contains(" Name=two?JobId=9 JobState=COMPLETED "));
    }
}

#[test]
fn the_script_gets_the_job_in_its_environment() {
    let cluster = start("script", |path| {
        let body = "echo \"$JOBID $USERNAME $JOBNAME $JOBSTATE $EXITCODE $NODES $LIMIT $BATCH\"";
        fs::write(path, format!("#!/bin/sh\n{body} >> {}.log\n", path.display())).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    });
    alice(&cluster).sbatch(&["-J", "$(id)", "-t", "90"], "exit 2");
    let logged = lines(&cluster.folder.join("completions.log"), 1);
    assert_eq!(logged, [format!("1 {ALICE} $(id) FAILED 2:0 n1 01:30:00 yes")]);
}
