//! `flurm logs`.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::thread;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, Cluster, ClusterSpec, eventually, skip};

use crate::upgrades::flurm;
use crate::{alice, ended, first_text};

#[test]
fn an_owner_follows_output_from_the_queue_through_a_requeue_and_after_the_purge() {
    if against_slurm() {
        return skip("Slurm has no such command");
    }
    let shape = ClusterSpec::small().accounting(Accounting::Embedded).line("MinJobAge=2");
    let cluster = Cluster::start(&shape.line("SchedulerParameters=requeue_delay=1"));
    let (client, root, work) = (alice(&cluster), cluster.client(), cluster.work());
    let script = "echo run ${SLURM_RESTART_COUNT:-0}; echo oops >&2\n\
                  [ -n \"$SLURM_RESTART_COUNT\" ] || { echo > started; sleep 600; }";
    let options = ["--hold", "--array=7", "--open-mode=append", "-o", "%N.%a", "-e", "err"];
    let id = client.sbatch(&options, script);
    let task = format!("{id}_7");
    assert!(flurm(&client, &["logs", &id.to_string()]).refused().contains("name a task"));
    thread::scope(|scope| {
        let follower = scope.spawn(|| flurm(&client, &["logs", "-f", &task]));
        client.run("scontrol", &["release", &task]).ok();
        first_text(&work.join("started"));
        client.run("scontrol", &["requeue", &task]).ok();
        assert_eq!(follower.join().unwrap().ok(), "run 0\nrun 1\n");
    });

    // The link leads to a file that only root may read.
    let linked = client.sbatch(&["-o", "link"], "true");
    ended(&client, linked);
    fs::write(work.join("secret"), "secret").unwrap();
    fs::set_permissions(work.join("secret"), fs::Permissions::from_mode(0o600)).unwrap();
    fs::remove_file(work.join("link")).unwrap();
    symlink("secret", work.join("link")).unwrap();
    assert!(flurm(&root, &["logs", &linked.to_string()]).refused().contains("owner may not read"));

    eventually("the task is purged", || client.find_job(id).err().ok_or(()));
    assert!(flurm(&client, &["logs", "--stderr", &task]).ok().starts_with("oops\n"));
    assert_eq!(flurm(&root, &["logs", &task]).ok(), "run 0\nrun 1\n");
    let other = client.clone().user("nobody");
    assert!(flurm(&other, &["logs", &task]).refused().contains("belongs to another user"));
}
