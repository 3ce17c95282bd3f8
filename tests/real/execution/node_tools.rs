//! What health checks, exporters and NSS modules see on a node. `ci/node-view` compares more with slurmd.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, process, skip};

use crate::execution::programs::program;
use crate::{alice, ended, first_text};

/// Returns the directories of a process's cgroups that lie in Slurm's paths.
fn slurm_cgroups(pid: &str) -> Vec<String> {
    let text = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap();
    let has_v1 = text.lines().count() > 1;
    let dirs = text.lines().filter(|line| line.contains("/slurm")).map(|line| {
        let (controller, path) = line.split_once(':').unwrap().1.split_once(':').unwrap();
        let mount = if controller.is_empty() && has_v1 { "unified" } else { controller };
        format!("/sys/fs/cgroup/{mount}{path}")
    });
    dirs.collect()
}

/// Asks for the job's user as nss_slurm does, on a connection that is already open.
fn has_user(socket: &mut UnixStream) -> bool {
    // The release, REQUEST_GETPW, GETPW_MATCH_ALWAYS, a UID, and the length of a name.
    let request = [45_i32 << 8, 24, 1, 0, 0].map(i32::to_ne_bytes).concat();
    let mut reply = [0; 8];
    socket.write_all(&request).and_then(|()| socket.read_exact(&mut reply)).is_ok()
        && reply[4..] == 1_i32.to_ne_bytes()
}

#[test]
fn a_job_has_slurms_titles_and_cgroups_until_it_ends() {
    if against_slurm() {
        return skip("see ci/node-view");
    }
    let shape =
        ClusterSpec::small().nodes(1).line("TaskPlugin=task/cgroup").line("FirstJobId=7700");
    let shape = shape.line("LaunchParameters=enable_nss_slurm");
    let cluster = Cluster::prepared(&shape, |dir| {
        fs::write(dir.join("cgroup.conf"), "ConstrainRAMSpace=yes\nCgroupJobIdPaths=yes").unwrap();
    });
    let client = alice(&cluster);
    program(&cluster.work().join("epilog"), "cat /proc/self/cgroup >&2");
    let script = "srun --task-epilog=$PWD/epilog true 2> of_epilog; srun sh -c 'echo $$ $PPID > pids; sleep 1000'";
    let id = client.sbatch(&["--mem=100"], script);
    let pids = first_text(&cluster.work().join("pids"));
    let (task, step_daemon) = pids.trim().split_once(' ').unwrap();

    let title = |pid| process::arguments(pid).join(" ");
    let name = |pid| fs::read_to_string(format!("/proc/{pid}/comm")).unwrap();
    let (node, step_daemon) = (cluster.daemon("n1").unwrap().pid, step_daemon.parse().unwrap());
    assert!(title(node).starts_with("slurmd ") && title(node).contains("/flurmd -D"));
    assert!(title(step_daemon).starts_with("slurmstepd: [7700.1] "), "{}", title(step_daemon));
    assert_eq!([name(node), name(step_daemon)], ["flurmd\n", "flurmstepd\n"]);

    let cgroups = slurm_cgroups(task);
    assert!(cgroups.iter().any(|dir| dir.contains("/slurmstepd.scope/")), "{cgroups:?}");
    assert!(cgroups.iter().all(|dir| dir.ends_with("/job_7700/step_1")), "{cgroups:?}");
    let of_epilog = first_text(&cluster.work().join("of_epilog"));
    let memory = of_epilog.lines().find(|line| line.contains(":memory:") || line.starts_with("0:"));
    assert!(memory.unwrap().contains("/job_7700"), "the job's limits apply: {of_epilog}");

    let socket = cluster.folder.join("spool/n1/n1_7700.1");
    let mut lookups: Vec<_> = (0..200).map(|_| UnixStream::connect(&socket).unwrap()).collect();
    assert!(lookups.iter_mut().rev().all(has_user));

    cluster.kill("n1");
    cluster.start_daemon("n1");
    client.run("scancel", &[&id.to_string()]).ok();
    assert_eq!(ended(&client, id).get("JobState"), "CANCELLED");
    eventually("the job's cgroups are removed", || {
        let mut jobs = cgroups.iter().filter_map(|dir| Path::new(dir).parent());
        jobs.find(|dir| dir.exists()).map_or(Ok(()), |dir| Err(dir.display().to_string()))
    });
}
