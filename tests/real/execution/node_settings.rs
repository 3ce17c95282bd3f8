//! Settings that change how nodes admit and measure steps, and the syslog levels.

use std::fs;
use std::os::unix::net::UnixDatagram;
use std::sync::mpsc;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, Cluster, ClusterSpec, eventually, skip};

use crate::execution::programs::{prepared, program};
use crate::{alice, first_text};

#[test]
fn cred_expire_limits_the_age_of_a_step_credential() {
    let cluster = Cluster::prepared(&ClusterSpec::small().nodes(1), |dir| {
        program(&dir.join("wait"), "sleep 7");
        let conf = fs::read_to_string(dir.join("slurm.conf")).unwrap();
        fs::write(dir.join("slurm.conf"), conf.replace("AuthInfo=", "AuthInfo=cred_expire=5,"))
            .unwrap();
    });
    // srun runs its prolog between the creation and the launch of the step.
    let prolog = format!("--prolog={}", cluster.folder.join("wait").display());
    let refusal = alice(&cluster).run("srun", &[&prolog, "true"]).refused();
    assert!(refusal.contains("Job credential expired"), "{refusal}");
}

#[test]
fn max_tasks_per_node_can_be_raised() {
    let shape = ClusterSpec::small().nodes(1).line("MaxTasksPerNode=1024");
    let cluster = prepared(&shape, &[("stop", "squeue -hs -o %A > tasks; kill -9 $PPID")]);
    // The prolog ends srun once the step exists, which saves starting the tasks.
    let prolog = cluster.folder.join("stop");
    let script = format!(
        "srun -O -n1025 true; srun -O -n1024 --prolog={} true; cat tasks",
        prolog.display()
    );
    let ran = alice(&cluster).run("salloc", &["sh", "-c", &script]);
    assert_eq!(ran.err.matches("Task count specification invalid").count(), 1, "{ran:?}");
    assert_eq!(ran.out, "1024\n", "{ran:?}");
}

/// Four processes map the same 64 MB.
const SHARE_MEMORY: &str = "exec python3 -S -c '
import mmap, os, time
pages = mmap.mmap(-1, 64 << 20)
pages[::4096]
for _ in range(3):
    if os.fork():
        time.sleep(999)
    pages[::4096]
print(flush=True)
time.sleep(999)'";

#[test]
fn use_pss_and_no_share_discount_shared_memory() {
    if against_slurm() {
        return skip("the root of Slurm's daemons has no Python");
    }
    for (option, expected_mb) in [("UsePss", 64..128), ("NoShare", 1..64), ("NoShared", 1..64)] {
        let shape = ClusterSpec::small().nodes(1).line("JobAcctGatherType=jobacct_gather/linux");
        let cluster = Cluster::start(&shape.line(format!("JobAcctGatherParams={option}")));
        let client = alice(&cluster);
        let step = format!("-j{}.batch", client.sbatch(&["-oready"], SHARE_MEMORY));
        assert_eq!(first_text(&cluster.work().join("ready")), "\n");
        let shown = client.run("sstat", &[&step, "-nP", "--noconvert", "-oMaxRSS"]).ok();
        let bytes: u64 = shown.trim().parse().expect(&shown);
        assert!(expected_mb.contains(&(bytes >> 20)), "{option}: {bytes}");
    }
}

#[test]
fn daemons_log_to_syslog_at_their_syslog_level() {
    if against_slurm() {
        return skip("Slurm logs only to the machine's syslog");
    }
    let shape = ClusterSpec::small().nodes(1).accounting(Accounting::named("sqlite").unwrap());
    let shape = shape.line("SlurmctldSyslogDebug=info").line("SlurmdSyslogDebug=info");
    let (sender, messages) = mpsc::channel();
    let cluster = Cluster::prepared(&shape, |dir| {
        let socket = UnixDatagram::bind(dir.join("syslog")).unwrap();
        std::thread::spawn(move || {
            let mut buffer = [0; 32];
            while socket.recv(&mut buffer).is_ok() && sender.send(buffer).is_ok() {}
        });
    });
    let (client, conf) = (cluster.client(), cluster.slurmdbd_conf("dbd"));
    fs::write(&conf, fs::read_to_string(&conf).unwrap() + "DebugLevelSyslog=info\n").unwrap();
    // The priority is that of facility `daemon` and level `info`.
    let mut missing = vec!["<30>flurmctld[", "<30>flurmd[", "<30>flurmstepd[", "<30>flurmdbd["];
    eventually("every daemon logs to syslog", || {
        client.run("sacctmgr", &["-i", "reconfigure"]).ok();
        alice(&cluster).run("srun", &["true"]).ok();
        for message in messages.try_iter() {
            assert!(!message.starts_with(b"<31>"), "a debug message was sent");
            missing.retain(|start| !message.starts_with(start.as_bytes()));
        }
        if missing.is_empty() { Ok(()) } else { Err(missing.clone()) }
    });
}
