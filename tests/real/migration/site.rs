//! Whole Slurm clusters that move to FLURM by the guides' commands.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use flurm_tests::{
    Accounting, Client, Cluster, ClusterSpec, Release, eventually, eventually_within, releases,
};

use super::guide::{Site, blocks};
use crate::{ALICE, UNTIL_FINISHED, ended, finish, first_text};

pub(super) const GUIDE: &str = "migration.md";
/// Each job appends its ID to the file `ran`.
pub(super) const RECORD: &str = "echo $SLURM_JOB_ID >> ran";
const QUEUE_FORMAT: &str = "%i|%j|%u|%a|%q|%P|%T|%l|%D|%C|%m|%N|%V|%E|%k|%f|%Z";
/// The time for a thousand jobs on a busy machine.
const QUEUE_WAIT: Duration = Duration::from_secs(600);

pub(super) fn run(client: &Client, line: &str) -> String {
    client.run("bash", &["-ec", line]).ok()
}

#[track_caller]
pub(super) fn prints(client: &Client, line: &str, expected: &str) {
    eventually_within(QUEUE_WAIT, line, || {
        let ran = client.run("bash", &["-eo", "pipefail", "-c", line]);
        if ran.status == 0 && ran.out.trim() == expected {
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(500));
        Err(ran)
    });
}

fn sorted_lines(text: &str) -> Vec<String> {
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

/// Slurm's files in `StateSaveLocation`, with their contents.
fn slurm_files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        if entry.file_name().to_string_lossy().starts_with("flurm-") {
            continue;
        }
        match entry.path().is_dir() {
            true => files.extend(slurm_files(&entry.path())),
            false => _ = files.insert(entry.path(), fs::read(entry.path()).unwrap()),
        }
    }
    files
}

/// The listings that must not change when the controller does.
fn listings(root: &Client) -> Vec<Vec<String>> {
    let lines = [
        &format!("squeue -h -o '{QUEUE_FORMAT}'"),
        "squeue -hs -o '%i|%j|%N' | grep -v batch",
        "sinfo -hN -o '%N|%T|%E|%C'",
        "scontrol -o show reservation | cut -d' ' -f1-5",
        "scontrol show config | grep NEXT_JOB_ID | tr -d ' '",
    ];
    lines.map(|line| sorted_lines(&run(root, line))).to_vec()
}

/// A cluster with slurmdbd, an account with usage, a drained node and a reservation.
fn accounted_site(release: Release) -> Site {
    let shape = ClusterSpec::small().nodes(3).cpus(8).memory(8000).real_of(release);
    let shape = shape.accounting(Accounting::Slurmdbd(release));
    let shape = shape.line("AccountingStorageEnforce=associations,limits");
    let shape = shape.line("PriorityType=priority/multifactor").line("PriorityDecayHalfLife=0");
    let shape = shape.line("PriorityUsageResetPeriod=NONE").line("MinJobAge=3600");
    let site = Site::new(Cluster::start(&shape), release);
    let (root, alice) = (site.root(), site.root().user(ALICE));
    run(&root, &format!("sacctmgr -i add account lab; sacctmgr -i add user {ALICE} account=lab"));
    prints(&root, &format!("sshare -nP -u {ALICE} -o user | grep -c {ALICE}"), "1");
    run(&root, "scontrol update nodename=n3 state=drain reason='bad disk'");
    run(
        &root,
        "scontrol create reservation reservationname=r starttime=now+400days duration=60 \
                nodes=n3 users=root flags=ignore_jobs",
    );
    run(&alice, "srun -J past -n 8 sleep 2");
    site
}

fn raw_usage(root: &Client) -> u64 {
    let shown = run(root, &format!("sshare -nP -u {ALICE} -o user,rawusage | grep {ALICE}"));
    shown.trim().rsplit('|').next().unwrap().parse().unwrap()
}

/// The number of pending jobs that move.
fn queue_length() -> u32 {
    if flurm_tests::selection::full_matrix() { 1_000 } else { 200 }
}

/// Submits [`queue_length`] jobs that cannot start. Returns the held one.
fn fill_queue(alice: &Client, running: u32) -> u32 {
    let held =
        alice.sbatch(&["-H", "--comment=a b", "-t", "7"], &format!("{RECORD}; echo \"$GIFT\""));
    alice.sbatch(&["-d", &format!("afterok:{running}:{held}")], RECORD);
    alice.sbatch(&["-a", "1-98%5", "-o", "/dev/null"], RECORD);
    let line = format!("for i in $(seq 100); do sbatch -o /dev/null --wrap '{RECORD}'; done");
    (1..queue_length() / 100).for_each(|_| _ = run(alice, &line));
    assert_eq!(run(alice, "squeue -hr -t PD | wc -l").trim(), queue_length().to_string());
    held
}

#[test]
fn a_site_with_slurmdbd_and_pending_jobs_moves_by_the_guide() {
    for release in releases(&Release::ALL) {
        let mut site = accounted_site(release);
        let (root, alice) = (site.root(), site.root().user(ALICE).with("GIFT", "a\nb"));
        // Three jobs fill the nodes: one with a step, one to be cancelled, and an srun.
        let script = format!("{RECORD}; srun -J solver sh -c '{UNTIL_FINISHED}'; srun echo later");
        let running = alice.sbatch(&["-N2", "--ntasks-per-node=4", "-o", "steps"], &script);
        let doomed = alice.sbatch(&["-w", "n1", "-n4"], &format!("{RECORD}; {UNTIL_FINISHED}"));
        let script = format!("{RECORD}; {UNTIL_FINISHED}; echo over");
        let mut srun =
            alice.command("srun", &["-J", "shell", "-w", "n2", "-c4", "sh", "-c", &script]);
        prints(&root, "squeue -hs -o %j | grep -c solver", "1");
        let srun = ForegroundJob::start(&mut srun);
        prints(&root, "cat ran | wc -l", "3");
        let held = fill_queue(&alice, running);
        // A new slurmctld takes up to 5 s to save its jobs for the first time.
        let saved = site.cluster.folder.join("state/job_state");
        eventually("slurmctld saves its jobs", || fs::metadata(&saved));
        site.follow(GUIDE, "Check");
        let [record, verify] = &blocks(GUIDE, "Verify")[..] else { panic!() };
        assert!(site.run(record, "n1").contains(&format!("{} jobs", queue_length() + 4)));
        let (before, usage) = (listings(&root), raw_usage(&root));
        let past = run(
            &root,
            "sacct -anP -S now-1days --name=past -o jobid,state,elapsed,alloctres,submit",
        );

        let [stop, import, reconfigure] = &blocks(GUIDE, "Import")[..] else { panic!() };
        site.run(stop, "n1");
        site.cluster.grow_controllers(3);
        let files = slurm_files(&site.cluster.folder.join("state"));
        let counts = format!("{} pending jobs, 3 running", queue_length());
        assert!(site.run(import, "n1").contains(&counts));
        site.run(reconfigure, "n1");
        eventually("the listings are unchanged", || {
            let after = listings(&root);
            let differs = before.iter().flatten().zip(after.iter().flatten()).find(|(a, b)| a != b);
            if after == before { Ok(()) } else { Err(format!("{differs:?}")) }
        });
        assert!(site.run(verify, "n1").contains("agrees"));
        assert!(usage >= 16 && raw_usage(&root) >= usage, "{usage} {}", raw_usage(&root));
        assert!(files == slurm_files(&site.cluster.folder.join("state")));

        run(&alice, &format!("scancel {doomed}; scontrol release {held}"));
        finish(&site.cluster, running);
        finish(&site.cluster, doomed + 1);
        assert_eq!(srun.output(), "over\n");
        assert_eq!(ended(&alice, running).get("JobState"), "COMPLETED");
        let changed = site.host().with("HOME", site.cluster.folder.to_str().unwrap());
        let changed = changed.run("bash", &["-c", verify]);
        assert!(changed.status == 1 && changed.out.contains(&format!("  {held}: Reason was")));
        assert_eq!(first_text(&site.cluster.work().join("steps")), "later\n".repeat(8));

        // The rest happens while the queue runs.
        let convert = &blocks("mixed-clusters.md", "Convert a node")[0];
        site.run(convert, "n1");
        site.follow("accounting-migration.md", "Steps");
        site.run(convert, "n2");
        prints(&root, "squeue -h | wc -l", "0");
        assert_each_job_ran_once(&site, running, doomed);
        assert_eq!(first_text(&site.cluster.work().join(format!("slurm-{held}.out"))), "a\nb\n");
        let line = "sacct -anP -S now-1days --name=past -o jobid,state,elapsed,alloctres,submit";
        assert_eq!(run(&root, line), past);
        site.cluster.assert_no_panic();
    }
}

/// An `srun` that outlives the controller. Its client has no time limit of its own.
struct ForegroundJob(std::process::Child);

impl ForegroundJob {
    fn start(limited: &mut std::process::Command) -> Self {
        // Skips `timeout --kill-after=N SECONDS`.
        let mut words = limited.get_args().skip(2);
        let mut command = std::process::Command::new(words.next().unwrap());
        command.args(words).current_dir(limited.get_current_dir().unwrap());
        Self(command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap())
    }

    fn output(mut self) -> String {
        let status = eventually("srun exits", || self.0.try_wait().unwrap().ok_or("running"));
        assert!(status.success());
        std::io::read_to_string(self.0.stdout.take().unwrap()).unwrap()
    }
}

impl Drop for ForegroundJob {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Job IDs are consecutive from `first`, because the array's tasks take the next free ones.
fn assert_each_job_ran_once(site: &Site, first: u32, cancelled: u32) {
    let ids = || first..first + queue_length() + 3;
    let ran = fs::read_to_string(site.cluster.work().join("ran")).unwrap();
    let mut ran: Vec<u32> = ran.lines().map(|id| id.parse().unwrap()).collect();
    ran.sort_unstable();
    assert_eq!(ran, ids().collect::<Vec<_>>());
    let state = |id| if id == cancelled { "CANCELLED" } else { "COMPLETED" };
    let rows: String = ids().map(|id| format!("{id}|{}\n", state(id))).collect();
    eventually("sacct has one final record of each job", || {
        let line = "sacct -aDXnP -S now-1hour -o jobidraw,state,jobname | grep -v past";
        let shown = run(&site.root(), &format!("{line} | cut -d'|' -f1,2 | cut -d' ' -f1"));
        let (shown, rows) = (sorted_lines(&shown), sorted_lines(&rows));
        let differs = shown.iter().zip(&rows).find(|(shown, row)| shown != row);
        if shown == rows { Ok(()) } else { Err(format!("{} rows, {differs:?}", shown.len())) }
    });
}

fn small_site(release: Release) -> Site {
    Site::new(Cluster::start(&ClusterSpec::small().nodes(1).real_of(release)), release)
}

#[test]
fn only_one_controller_may_own_the_queue() {
    for release in releases(&Release::ALL) {
        let site = small_site(release);
        let (cluster, alice, host) = (&site.cluster, site.root().user(ALICE), site.host());
        let refused = |line: &str| host.run("bash", &["-c", line]).refused();
        let job = alice.sbatch(&["-H"], RECORD);
        assert!(refused("flurm migrate import").contains("a controller is running"));
        cluster.stop("c1");
        assert!(refused("flurmctld -D").contains("Run `flurm migrate import`"));

        // A damaged file or a job that cannot be carried imports nothing.
        let state = cluster.folder.join("state");
        let saved = fs::read(state.join("job_state")).unwrap();
        fs::write(state.join("job_state"), &saved[..saved.len() - 3]).unwrap();
        assert!(refused("flurm migrate import").contains(&format!("JobId={job}")));
        fs::write(state.join("job_state"), saved).unwrap();
        let script = state.join(format!("hash.{}/job.{job}/script", job % 10));
        fs::rename(&script, state.join("aside")).unwrap();
        assert!(refused("flurm migrate import").contains("nothing was imported"));
        let checked = host.run("bash", &["-c", "flurm migrate check"]);
        assert!(
            checked.status == 1 && checked.out.contains("cannot be carried: job 1: its script")
        );
        assert!(refused("flurmctld -D").contains("Run `flurm migrate import`"));
        fs::rename(state.join("aside"), &script).unwrap();

        // slurmctld runs again after an import, which is then out of date.
        run(&host, "flurm migrate import");
        cluster.start_daemon("c1");
        let later = alice.sbatch(&["-H"], RECORD);
        cluster.stop("c1");
        assert!(refused("flurmctld -D").contains("slurmctld has run since"));
        site.run(&blocks(GUIDE, "Import")[1], "n1");
        run(&alice, &format!("scontrol release {job},{later}"));
        prints(&alice, "sort ran", "1\n2");
        cluster.stop("c1");
        assert!(refused("flurm migrate import").contains("holds the state of a FLURM cluster"));
    }
}
