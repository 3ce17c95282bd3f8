//! Step utilities: sstat, sbcast and scontrol's queries to node daemons.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use std::time::Instant;

use flurm_tests::{Client, Cluster, ClusterSpec, Release, eventually};

use crate::{alice, each_release, ended, first_text};

/// A cluster with `jobacct_gather/linux`, which sstat requires.
fn with_accounting() -> ClusterSpec {
    ClusterSpec::small()
        .line("JobAcctGatherType=jobacct_gather/linux")
        .line("JobAcctGatherFrequency=1")
}

/// Rows of sstat with the given columns.
fn sstat(client: &Client, options: &[&str], columns: &str) -> Vec<String> {
    let mut all = vec!["-n", "-P", "--noconvert", "-o", columns];
    all.extend(options);
    let ran = client.run("sstat", &all);
    assert_eq!(ran.status, 0, "{}", ran.err);
    ran.out.lines().map(str::to_owned).collect()
}

#[test]
fn sstat_reports_step_usage() {
    each_release(&with_accounting(), |cluster, client| {
        let body = "x=$(head -c 30000000 /dev/zero | tr '\\0' x); \
            i=0; while [ $i -lt 200000 ]; do i=$((i+1)); done; \
            echo up.$SLURM_PROCID > up.$SLURM_PROCID; while [ ! -e go ]; do sleep 0.1; done";
        let mut step = client.command("srun", &["-w", "n1", "-n2", "sh", "-c", body]);
        let step = step.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let step = step.spawn().unwrap();
        first_text(&cluster.work().join("up.0"));
        first_text(&cluster.work().join("up.1"));
        let id = client.run("squeue", &["-h", "-s", "-o", "%i"]).ok().trim().to_owned();
        eventually("both tasks have been sampled", || {
            let average = sstat(client, &["-j", &id], "AveRSS").concat();
            let unit = if average.ends_with('K') { 1024 } else { 1 };
            let bytes = average.trim_end_matches('K').parse::<u64>().unwrap_or(0) * unit;
            if bytes >= 30_000_000 { Ok(()) } else { Err(average) }
        });
        let lines = sstat(client, &["-j", &id], "JobID,NTasks,Nodelist,MaxRSS,AveRSS,MaxRSSNode");
        let fields: Vec<&str> = lines[0].split('|').collect();
        let [job, tasks, nodes, most, average, node] = &fields[..] else { panic!("{lines:?}") };
        assert_eq!((*job, *tasks, *nodes, *node), (id.as_str(), "2", "n1", "n1"));
        let bytes = |text: &str| text.trim_end_matches('K').parse::<u64>().unwrap();
        let unit = if most.ends_with('K') { 1024 } else { 1 };
        for value in [most, average] {
            let used = bytes(value) * unit;
            assert!((30_000_000..200_000_000).contains(&used), "{lines:?}");
        }
        let lines = sstat(client, &["-j", &id, "-i"], "JobID,Nodelist,Pids");
        let pids: Vec<&str> = lines[0].split('|').collect();
        assert_eq!((pids[0], pids[1]), (id.as_str(), "n1"));
        let all: Vec<u32> = pids[2].split(',').map(|pid| pid.parse().unwrap()).collect();
        assert!(all.len() >= 2, "{lines:?}");
        assert!(all.iter().any(|pid| fs::metadata(format!("/proc/{pid}")).is_ok()), "{lines:?}");
        fs::write(cluster.work().join("go"), "").unwrap();
        step.wait_with_output().unwrap();
        for name in ["go", "up.0", "up.1"] {
            fs::remove_file(cluster.work().join(name)).unwrap();
        }
    });
}

#[test]
fn sstat_shows_the_batch_step_only_to_its_owner() {
    let cluster = Cluster::start(&with_accounting());
    let client = alice(&cluster);
    let id = client.sbatch(&["-w", "n1"], "echo up > up; while [ ! -e go ]; do sleep 0.1; done");
    first_text(&cluster.work().join("up"));
    let batch = format!("{id}.batch");
    eventually("sstat shows the batch step", || {
        let lines = sstat(&client, &["-j", &batch], "JobID,NTasks,Nodelist");
        if lines == [format!("{batch}|1|n1")] { Ok(()) } else { Err(lines) }
    });
    let bob = cluster.client().user(crate::BOB).release(Release::V22_05);
    let seen = bob.run("sstat", &["-n", "-P", "-o", "JobID,NTasks,MaxRSS", "-j", &batch]);
    assert!(!seen.out.contains("|1|"), "{}{}", seen.out, seen.err);
    fs::write(cluster.work().join("go"), "").unwrap();
    cluster.wait_idle();
    cluster.assert_healthy();
}

#[test]
fn sbcast_copies_a_file_to_every_node_of_a_job_as_its_user() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let source = cluster.work().join("source");
        let content: Vec<u8> =
            (0..9_000_000u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
        fs::write(&source, &content).unwrap();
        fs::set_permissions(&source, fs::Permissions::from_mode(0o640)).unwrap();
        let target = cluster.work().join("target");
        let target_name = target.display().to_string();
        // The nodes share a file system, so use only one.
        let body = format!(
            "export SBCAST_SIZE=2m; chmod 755 source; sbcast -p source {target_name} && sbcast source \
            {target_name}; echo again $?; sbcast -f source {target_name}; echo forced $?"
        );
        std::os::unix::fs::chown(&source, Some(34), Some(34)).unwrap();
        let ran = client.run("salloc", &["-w", "n1", "sh", "-c", &body]);
        let out = ran.clone().ok();
        let again = out.lines().find_map(|line| line.strip_prefix("again ")).expect("it ran");
        assert_ne!(again, "0", "{out}{}", ran.err);
        assert!(ran.err.contains("File exists"), "{}", ran.err);
        assert!(out.contains("forced 0"), "{out}{}", ran.err);
        assert!(fs::read(&target).unwrap() == content, "the file arrives whole");
        let found = fs::metadata(&target).unwrap();
        assert_eq!(found.permissions().mode() & 0o7777, 0o755);
        assert_eq!(std::os::unix::fs::MetadataExt::uid(&found), 34);
        fs::remove_file(&target).unwrap();
        fs::remove_file(&source).unwrap();
    });
}

#[test]
fn sbcast_supports_compression() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let (source, target) = (cluster.work().join("source"), cluster.work().join("target"));
        let content: Vec<u8> = (0..400_000u32).flat_map(|n| (n / 7).to_le_bytes()).collect();
        fs::write(&source, &content).unwrap();
        // Several blocks, each decompressed separately.
        let body = format!("sbcast -v --compress=lz4 -s 64k source {}", target.display());
        let ran = client.run("salloc", &["-w", "n1", "sh", "-c", &body]);
        ran.clone().ok();
        assert!(ran.err.contains("File compressed from 1600000 to "), "{}", ran.err);
        assert!(fs::read(&target).unwrap() == content, "the file arrives whole");
        fs::remove_file(&target).unwrap();
    });
}

#[test]
fn srun_broadcasts_its_program_and_libraries() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let there = cluster.work().join("there");
        fs::create_dir_all(&there).unwrap();
        std::os::unix::fs::chown(&there, Some(34), Some(34)).unwrap();
        let dir = format!("--bcast={}/", there.display());
        fs::write(cluster.work().join("program"), "#!/bin/sh\necho I am $0\n").unwrap();
        let program = cluster.work().join("program");
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
        let output = client.run("srun", &["-w", "n1", &dir, &program.display().to_string()]).ok();
        let beginning = format!("I am {}/slurm_bcast_", there.display());
        assert!(output.starts_with(&beginning) && output.trim().ends_with(".0_n1"), "{output}");
        // System libraries are excluded by default.
        let name = there.join("env");
        let target = format!("--bcast={}", name.display());
        let libraries = ["--send-libs=yes", "--bcast-exclude=NONE"];
        let arguments = [&["-w", "n1", &target], &libraries[..], &["/usr/bin/env"]].concat();
        let ran = client.run("srun", &arguments);
        let dir = format!("{}_libs", name.display());
        assert!(fs::exists(format!("{dir}/libc.so.6")).unwrap(), "{ran:?}");
        // Clients in a side root send a newer libc, which is incompatible with the host's loader.
        if ran.status == 127 && ran.err.contains("GLIBC_PRIVATE") {
            assert!(ran.err.contains(&dir), "it is the one that is found first: {ran:?}");
        } else {
            let output = ran.ok();
            let path = output.lines().find_map(|line| line.strip_prefix("LD_LIBRARY_PATH="));
            let first = path.and_then(|path| path.split(':').find(|one| !one.is_empty()));
            assert_eq!(first, Some(&*dir));
        }
        fs::remove_dir_all(&there).unwrap();
    });
}

#[test]
fn sbcast_writes_nothing_that_its_user_could_not_and_only_in_ones_own_job() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    fs::write(cluster.work().join("source"), "text").unwrap();
    let forbidden = cluster.folder.join("forbidden").display().to_string();
    let body = format!("sbcast source {forbidden}; echo status $?");
    let ran = client.run("salloc", &["-w", "n1", "sh", "-c", &body]);
    assert!(!ran.out.contains("status 0"), "{}{}", ran.out, ran.err);
    assert!(!fs::exists(&forbidden).unwrap());
    let id = client.sbatch(&["-w", "n1"], "echo up > up; while [ ! -e go ]; do sleep 0.1; done");
    first_text(&cluster.work().join("up"));
    let bob = cluster.client().user(crate::BOB);
    let target = cluster.work().join("target").display().to_string();
    bob.run("sbcast", &["-j", &id.to_string(), "source", &target]).refused();
    assert!(!fs::exists(&target).unwrap());
    fs::write(cluster.work().join("go"), "").unwrap();
    cluster.wait_idle();
}

#[test]
fn pidinfo_finds_the_job_of_a_process() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = cluster.client();
    let body = "scontrol pidinfo $$; srun sh -c 'scontrol pidinfo $$'; scontrol pidinfo 1";
    let submitted = Instant::now();
    let id = client.sbatch(&["-t", "5", "-o", "told"], body);
    assert_eq!(ended(&client, id).get("JobState"), "FAILED");
    let reported = fs::read_to_string(cluster.work().join("told")).unwrap();
    let lines: Vec<_> = reported.lines().collect();
    let begin = format!("Slurm JobId={id} ends at ");
    for pair in [0, 2] {
        assert!(lines[pair].starts_with(&begin), "{reported}");
        let left = lines[pair + 1].strip_prefix("Job remaining time is ").unwrap();
        let left: u64 = left.strip_suffix(" seconds").unwrap().parse().unwrap();
        assert!(left <= 300 && left + submitted.elapsed().as_secs() + 2 >= 300, "{reported}");
    }
    assert_eq!(lines[4], "Failed to locate job for requested pid", "{reported}");
}

#[test]
fn the_job_of_a_connection_is_known_to_its_user() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let body = format!("bash -c 'exec 3<>/dev/tcp/127.0.0.1/{port}; sleep 1000'");
        let id = client.sbatch(&["-w", "n1"], &body);
        let (_connection, job) = listener.accept().unwrap();
        // scontrol queries the node daemon at the connection's source address.
        let text = fs::read_to_string(cluster.slurm_conf()).unwrap();
        let line = text.lines().find(|line| line.starts_with("NodeName=")).unwrap();
        let first = line.split("Port=[").nth(1).and_then(|rest| rest.split('-').next()).unwrap();
        let conf = cluster.folder.join("callerid.conf");
        fs::write(&conf, format!("{text}SlurmdPort={first}\n")).unwrap();
        let ask = |client: &flurm_tests::Client, port: u16, peer: u16| {
            let client = client.clone().with("SLURM_CONF", &conf.display().to_string());
            let (port, peer) = (port.to_string(), peer.to_string());
            client.run("scontrol", &["callerid", "127.0.0.1", &port, "127.0.0.1", &peer])
        };
        assert_eq!(ask(client, job.port(), port).ok(), format!("{id} n1\n"));
        let bob = client.clone().user(crate::BOB);
        for ran in [ask(&bob, job.port(), port), ask(client, port, job.port())] {
            assert!(ran.err.contains("remote job id indeterminate"), "{} {}", ran.out, ran.err);
        }
        client.run("scancel", &[&id.to_string()]).ok();
        cluster.wait_idle();
    });
}

#[test]
fn show_slurmd_reports_status() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let output = client.run("srun", &["-n1", "-wn1", "scontrol", "show", "slurmd"]).ok();
        let reported = |key: &str| {
            let mut lines = output.lines().filter_map(|line| line.split_once(" = "));
            let found = lines.find(|(name, _)| name.trim() == key);
            found.map(|(_, value)| value.trim().to_owned()).unwrap_or_default()
        };
        assert!(reported("Active Steps").ends_with(".0"), "{output}");
        assert_eq!(reported("Hostname"), "n1", "{output}");
        assert!(reported("Slurmd PID").parse::<u32>().is_ok(), "{output}");
        assert!(!reported("Last slurmctld msg time").is_empty(), "{output}");
        cluster.wait_idle();
    });
}
