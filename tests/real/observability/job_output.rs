//! `flurm logs`.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::thread;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, Cluster, ClusterSpec, eventually, skip};

use crate::upgrades::flurm;
use crate::{ALICE, BOB, alice, ended, first_text, reaches};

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
    assert!(flurm(&root, &["logs", &linked.to_string()]).refused().contains("may not read"));

    eventually("the task is purged", || client.find_job(id).err().ok_or(()));
    assert!(flurm(&client, &["logs", "--stderr", &task]).ok().starts_with("oops\n"));
    assert_eq!(flurm(&root, &["logs", &task]).ok(), "run 0\nrun 1\n");
    let other = client.clone().user("nobody");
    assert!(flurm(&other, &["logs", &task]).refused().contains("belongs to another user"));
}

#[test]
fn only_the_file_that_the_attempt_opened_is_served_and_other_writers_are_named() {
    if against_slurm() {
        return skip("Slurm has no such command");
    }
    let cluster = Cluster::start(&ClusterSpec::small());
    let (client, work) = (alice(&cluster), cluster.work());
    let logs = |id: u32| flurm(&client, &["logs", &id.to_string()]);
    let run = |options: &[&str], script: &str| {
        let id = client.sbatch(options, script);
        ended(&client, id);
        id
    };
    let rename = "echo one; scontrol update JobId=$SLURM_JOB_ID Name=second; echo two";
    let renamed = run(&["-J", "first", "-o", "%x.out"], rename);
    assert_eq!((logs(renamed).err.as_str(), logs(renamed).ok().as_str()), ("", "one\ntwo\n"));

    let (earlier, later) = (run(&["-o", "same"], "echo a"), run(&["-o", "same"], "echo b"));
    assert!(logs(earlier).err.contains("has changed since the job ended"));
    assert_eq!(logs(later).ok(), "b\n");
    let appending = run(&["-o", "same", "--open-mode=append"], "echo c");
    assert_eq!(logs(appending).ok(), "c\n");
    fs::write(work.join("new"), "other").unwrap();
    fs::rename(work.join("new"), work.join("same")).unwrap();
    assert!(logs(appending).refused().contains("another file has replaced"));

    let running = client.sbatch(&["-w", "n1", "-o", "shared"], "echo > started; sleep 600");
    first_text(&work.join("started"));
    let other = run(&["-w", "n2", "-o", "shared"], "sleep 1; echo other");
    assert!(logs(running).err.contains(&format!("also the output file of job {other}")));
}

#[test]
fn output_is_read_with_the_rights_that_the_owner_and_the_viewer_have_now() {
    if against_slurm() {
        return skip("Slurm has no such command");
    }
    let cluster = Cluster::start(&ClusterSpec::small().accounting(Accounting::Embedded));
    let (owner, root, work) = (alice(&cluster), cluster.client(), cluster.work());
    let administrator = root.clone().user(BOB);
    root.run("sacctmgr", &["-i", "add", "account", "staff"]).ok();
    root.run("sacctmgr", &["-i", "add", "user", BOB, "account=staff", "adminlevel=admin"]).ok();
    let logs = |viewer, id: u32| flurm(viewer, &["logs", &id.to_string()]);
    let protect = |name: &str, uid, gid, mode| {
        chown(work.join(name), Some(uid), Some(gid)).unwrap();
        fs::set_permissions(work.join(name), fs::Permissions::from_mode(mode)).unwrap();
    };
    let redirect = |id: u32, name: &str| {
        let (job, path) = (format!("JobId={id}"), format!("StdOut={}", work.join(name).display()));
        eventually("the administrator is known", || {
            let ran = administrator.run("scontrol", &["update", &job, &path]);
            if ran.err.is_empty() { Ok(()) } else { Err(ran.err) }
        });
    };
    fs::write(work.join("secret"), "secret\n").unwrap();
    protect("secret", 0, 0, 0o600);
    let id = root.sbatch(&["--open-mode=append", "-o", "roots"], "echo hello");
    ended(&root, id);
    root.run("scontrol", &["requeuehold", &id.to_string()]).ok();
    reaches(&root, id, "PENDING");
    redirect(id, "secret");
    assert_eq!(logs(&administrator, id).ok(), "hello\n");
    root.run("scontrol", &["update", &format!("JobId={id}"), "StartTime=now"]).ok();
    root.run("scontrol", &["release", &id.to_string()]).ok();
    ended(&root, id);
    assert!(logs(&administrator, id).refused().contains("may not read"));

    // Of a user's private file, an administrator sees only what the job has written.
    ended(&owner, owner.sbatch(&["-o", "/dev/null"], "umask 77; echo private > private"));
    let id = owner.sbatch(&["-H", "--open-mode=append"], "echo hello");
    redirect(id, "private");
    owner.run("scontrol", &["release", &id.to_string()]).ok();
    ended(&owner, id);
    assert_eq!(logs(&administrator, id).ok(), "hello\n");

    // Only the submitting command has this group, as after its member has been removed.
    let submit = ["--reuid", ALICE, "--regid=61234", "--clear-groups", "sbatch", "--parsable"];
    let command = format!("setpriv {} -o grouped --wrap 'echo hello'", submit.join(" "));
    let id = root.run("sh", &["-c", &command]).ok().trim().parse().unwrap();
    ended(&owner, id);
    protect("grouped", 0, 61234, 0o640);
    assert!(logs(&owner, id).refused().contains("may not read"));
}
