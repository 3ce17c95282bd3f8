//! Private directories of jobs (`JobContainerType=job_container/tmpfs`).

use std::fs;
use std::path::Path;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use crate::execution::programs::program;
use crate::{UNTIL_FINISHED, alice, ended, finish, first_text};

/// Starts a cluster with this job_container.conf. The cluster lies in /tmp, so its batch scripts
/// would be hidden by a private /tmp.
fn contained(nodes: u16, text: &str) -> Cluster {
    let shape = ClusterSpec::small().nodes(nodes).line("PrologFlags=Contain");
    Cluster::prepared(&shape.line("JobContainerType=job_container/tmpfs"), |dir| {
        let dir_name = dir.display().to_string();
        let scratch = dir.join("work").join("scratch").display().to_string();
        let text = text.replace("FOLDER", &dir_name).replace("SCRATCH", &scratch);
        fs::write(dir.join("job_container.conf"), text).unwrap();
        fs::create_dir(&scratch).unwrap();
        let seed = format!(r#"nsenter --mount="$SLURM_NS" touch {scratch}/seed"#);
        program(&dir.join("clone"), &seed);
    })
}

fn wait_until_empty(dir: &Path) {
    eventually("the job's directory is removed", || {
        let left: Vec<_> = fs::read_dir(dir).unwrap().flatten().map(|entry| entry.path()).collect();
        if left.is_empty() { Ok(()) } else { Err(left) }
    });
}

#[test]
fn each_job_has_its_own_tmp_and_shm_but_its_output_stays_outside() {
    if against_slurm() {
        return skip("needs a BasePath in /tmp");
    }
    let cluster = contained(1, "AutoBasePath=true\nBasePath=FOLDER/base\n");
    let client = alice(&cluster);
    let script = "find /tmp /dev/shm -mindepth 1; stat -c %U /tmp; touch /tmp/a /dev/shm/b";
    for _ in 0..2 {
        let output = cluster.work().join("%j.%t").display().to_string();
        client.run("srun", &["-D", "/", "-o", &output, "sh", "-c", script]).ok();
    }
    for name in ["1.0", "2.0"] {
        assert_eq!(first_text(&cluster.work().join(name)), format!("{}\n", crate::ALICE));
    }
    wait_until_empty(&cluster.folder.join("base"));
    cluster.assert_healthy();
}

#[test]
fn steps_and_broadcasts_share_the_directories_across_a_daemon_restart() {
    if against_slurm() {
        return skip("needs keys that 22.05 lacks");
    }
    let text = "AutoBasePath=true\nBasePath=FOLDER/base/%n Dirs=SCRATCH CloneNSScript=FOLDER/clone";
    let cluster = contained(2, text);
    let client = alice(&cluster);
    let list = "srun -l sh -c 'echo $(ls scratch)' | sort";
    let script = format!(
        "touch scratch/script; sbcast /bin/true $PWD/scratch/sent; echo > begun; {UNTIL_FINISHED}; {list}"
    );
    let id = client.sbatch(&["-N2", "-o", "out"], &script);
    first_text(&cluster.work().join("begun"));
    let (mut login, output) = super::contain::log_in(&cluster, crate::ALICE);
    assert_eq!(output, "let in");
    let pid = fs::read_to_string(format!("/proc/{0}/task/{0}/children", login.id())).unwrap();
    let seen = format!("/proc/{}/root{}/scratch/script", pid.trim(), cluster.work().display());
    assert!(Path::new(&seen).exists(), "an adopted login has the job's directories");
    flurm_tests::process::signal(login.id(), "TERM");
    login.wait().unwrap();

    assert_eq!(client.run("srun", &["ls", "scratch"]).ok(), "seed\n");
    assert_eq!(fs::read_dir(cluster.work().join("scratch")).unwrap().count(), 0);
    cluster.kill("n1");
    cluster.start_daemon("n1");
    eventually("the node launches steps again", || {
        let ran = client.run("srun", &["-w", "n1", "true"]);
        if ran.status == 0 { Ok(()) } else { Err(ran) }
    });
    finish(&cluster, id);
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    let listed = fs::read_to_string(cluster.work().join("out")).unwrap();
    assert_eq!(listed, "0: script seed sent\n1: seed sent\n");
    ["base/n1", "base/n2"].iter().for_each(|dir| wait_until_empty(&cluster.folder.join(dir)));
    cluster.assert_healthy();
}

#[test]
fn a_job_does_not_run_without_its_private_directories() {
    if against_slurm() {
        return skip("needs keys that 22.05 lacks");
    }
    let cluster = contained(1, "AutoBasePath=true\nBasePath=FOLDER/base Dirs=FOLDER/missing\n");
    let client = alice(&cluster);
    let id = client.sbatch(&["--no-requeue"], "touch ran");
    assert_ne!(ended(&client, id).get("JobState"), "COMPLETED");
    eventually("the node is drained", || {
        let node = client.node("n1");
        if node.get("State").contains("DRAIN") { Ok(()) } else { Err(node) }
    });
    assert!(!cluster.work().join("ran").exists());
    let log = fs::read_to_string(cluster.log("n1")).unwrap();
    assert!(log.contains("could not mount"), "{log}");
    wait_until_empty(&cluster.folder.join("base"));
}
