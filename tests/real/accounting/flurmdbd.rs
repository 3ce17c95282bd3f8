//! flurmdbd, with FLURM's controllers and with slurmctld.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use flurm_tests::accounting::{BACKUP_DBD, DATABASE, DBD};
use flurm_tests::cluster::binary;
use flurm_tests::{Accounting, Client, Cluster, ClusterSpec, database, eventually, munge, token};

/// slurmctld 26.05 does not resolve the name `nobody`.
const USER: &str = "daemon";
const ENFORCE: &str = "AccountingStorageEnforce=associations,limits";

fn run(client: &Client, line: &str) -> flurm_tests::Ran {
    let words: Vec<&str> = line.split(' ').collect();
    client.run(words[0], &words[1..])
}

/// Waits until sacct lists exactly one completed record of each job.
#[track_caller]
fn wait_recorded(client: &Client, jobs: &[u32]) {
    let expected: String =
        jobs.iter().map(|id| format!("{id}|{USER}|science|COMPLETED\n")).collect();
    eventually("the jobs are recorded once", || {
        let listed = run(client, "sacct -anPXD -Snow-1hours -oJobID,User,Account,State");
        if listed.out == expected { Ok(()) } else { Err(listed) }
    });
}

fn add_user(admin: &Client) {
    eventually("the cluster has registered", || {
        let listed = run(admin, "sacctmgr -nP show cluster format=Cluster,ControlPort");
        if listed.out.starts_with("try|") && listed.out != "try|0\n" { Ok(()) } else { Err(listed) }
    });
    run(admin, "sacctmgr -i add account science").ok();
    run(admin, &format!("sacctmgr -i add user {USER} account=science")).ok();
}

fn edit(file: &Path, change: impl FnOnce(String) -> String) {
    fs::write(file, change(fs::read_to_string(file).expect("read"))).expect("write");
}

#[test]
fn two_instances_outlive_a_killed_peer_and_a_database_crash() {
    let shape = ClusterSpec::small().nodes(1).accounting(Accounting::PostgresPair).line(ENFORCE);
    let cluster = Cluster::prepared(
        &shape.line("AccountingStoragePass=FOLDER/global/munge.socket.2"),
        |dir| {
            // The storage has a MUNGE key of its own.
            munge::start(&dir.join("global"));
            for file in ["slurmdbd.conf", "dbd2/slurmdbd.conf"] {
                edit(&dir.join(file), |text| text.replace("/munge/", "/global/"));
            }
        },
    );
    let (admin, user) = (cluster.client(), cluster.client().user(USER));
    add_user(&admin);
    // The controller has the association once sacctmgr has returned.
    let mut jobs = vec![user.sbatch(&[], "true")];
    wait_recorded(&admin, &jobs);

    cluster.kill(DBD);
    jobs.push(user.sbatch(&[], "true"));
    wait_recorded(&admin, &jobs);
    run(&admin, &format!("sacctmgr -i modify user {USER} set MaxWall=10")).ok();

    cluster.kill(DATABASE);
    jobs.push(user.sbatch(&["--wait"], "true"));
    assert_eq!(user.job(jobs[2]).get("TimeLimit"), "00:10:00");
    run(&admin, "sacct").refused();
    cluster.start_daemon(DATABASE);
    wait_recorded(&admin, &jobs);

    cluster.start_daemon(DBD);
    cluster.stop(BACKUP_DBD);
    jobs.push(user.sbatch(&[], "true"));
    wait_recorded(&admin, &jobs);
    cluster.assert_no_panic();
    assert!(!cluster.tail(BACKUP_DBD).contains("could not update"), "{}", cluster.tail(BACKUP_DBD));
}

#[test]
fn slurmctld_takes_updates_and_stores_its_jobs() {
    let shape = ClusterSpec::small().nodes(1).real().accounting(Accounting::Sqlite);
    let cluster =
        Cluster::start(&shape.line(ENFORCE).line("SchedulerParameters=batch_sched_delay=0"));
    let (admin, user) = (cluster.client(), cluster.client().user(USER));
    assert!(user.try_sbatch(&[], "true").refused().contains("Invalid account"));
    add_user(&admin);
    run(&admin, "sacctmgr -i add qos short MaxWall=5").ok();
    run(&admin, &format!("sacctmgr -i modify user {USER} set qos+=short")).ok();
    // slurmctld acknowledges an update before it applies it.
    let job = eventually("slurmctld has the association and its QOS", || {
        let submitted = user.try_sbatch(&["--qos=short"], "srun true");
        flurm_tests::client::submitted(&submitted.out).ok_or(submitted)
    });
    wait_recorded(&admin, &[job]);
    let steps = run(&user, &format!("sacct -nP -j{job} -oJobID,QOS,Timelimit")).ok();
    assert_eq!(steps, format!("{job}|short|00:05:00\n{job}.batch||\n{job}.0||\n"));
    cluster.assert_healthy();
}

#[test]
fn tokens_reload_and_shutdown() {
    const KEY: &[u8] = b"a key of thirty-two bytes or more";
    let shape =
        ClusterSpec::small().nodes(1).accounting(Accounting::Sqlite).line("AuthAltTypes=auth/jwt");
    let shape = shape.line("AuthAltParameters=jwt_key=FOLDER/jwt.key");
    let cluster = Cluster::prepared(&shape, |dir| {
        fs::write(dir.join("jwt.key"), KEY).expect("write the key");
        fs::set_permissions(dir.join("jwt.key"), PermissionsExt::from_mode(0o600)).expect("chmod");
    });
    let (admin, user) = (cluster.client(), cluster.client().user(USER));
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_secs();
    let with_token =
        |key| user.clone().with("SLURM_JWT", &token::signed(key, "root", now, now + 600));
    run(&user, "sacctmgr -i add qos high").refused();
    run(&with_token(b"another key"), "sacctmgr -i add qos high").refused();
    run(&with_token(KEY), "sacctmgr -i add qos high").ok();

    let dbd = cluster.daemon(DBD).expect("flurmdbd");
    edit(&cluster.slurmdbd_conf(DBD), |text| text + "PurgeJobAfter=90days\n");
    dbd.signal("HUP");
    eventually("the new setting is shown", || {
        let shown = run(&admin, "sacctmgr show config").ok();
        if shown.contains("= 90 days") { Ok(()) } else { Err(shown) }
    });
    edit(&cluster.slurmdbd_conf(DBD), |text| text + "PurgeJobAfter=soon\n");
    run(&admin, "sacctmgr reconfigure");
    assert!(cluster.tail(DBD).contains("`soon` is not an age"), "{}", cluster.tail(DBD));
    assert!(run(&admin, "sacctmgr show config").ok().contains("= 90 days"));

    run(&user, "sacctmgr shutdown");
    assert_eq!(run(&admin, "sacctmgr -nP show qos high format=name").ok(), "high\n");
    run(&admin, "sacctmgr shutdown").ok();
    dbd.wait_gone();
    assert!(!cluster.folder.join("dbd.pid").exists());
}

#[test]
fn a_bad_configuration_stops_it_with_the_cause() {
    let dir = std::env::temp_dir().join(format!("flurm-dbd-conf-{}", std::process::id()));
    let cluster = Cluster::lay_out(&ClusterSpec::small().accounting(Accounting::Postgres), &dir);
    cluster.start_daemon(DATABASE);
    let path = cluster.slurmdbd_conf(DBD);
    let good = fs::read_to_string(&path).expect("read slurmdbd.conf");
    for (line, mode, cause) in [
        ("", 0o644, "has mode 644"),
        ("StorageType=accounting_storage/mysql", 0o600, "cannot use MySQL"),
        ("StoragePass=wrong-secret", 0o600, "password authentication failed"),
        ("StorageLoc=missing", 0o600, "\"missing\" does not exist"),
        ("StorageParameters=sslmode=require", 0o600, "server does not support TLS"),
        ("StorageParameters=sslcrl=/crl", 0o600, "`sslcrl` is refused"),
        ("AuthAltTypes=auth/jwt", 0o600, "needs AuthAltParameters"),
    ] {
        fs::write(&path, format!("{good}{line}\n")).expect("write slurmdbd.conf");
        fs::set_permissions(&path, PermissionsExt::from_mode(mode)).expect("chmod");
        let mut command = Command::new("timeout");
        command.arg("60").arg(binary("flurmdbd")).arg("-Df").arg(&path);
        let output = command.output().expect("run flurmdbd");
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && log.contains(cause), "{line}: {log}");
        assert!(!log.contains("wrong-secret") && !log.contains(database::PASSWORD), "{log}");
    }
}
