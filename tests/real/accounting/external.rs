//! flurmctld with Debian's slurmdbd, and the embedded store compared with it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use flurm_tests::accounting::DBD;
use flurm_tests::conf::{against_slurm, slurm_release};
use flurm_tests::{
    Accounting, Client, Cluster, ClusterSpec, Daemons, Release, eventually, full_matrix, releases,
};

use crate::compatibility::lockstep::on_both;
use crate::scheduling::gres;
use crate::{ALICE, BOB, UNTIL_FINISHED, alice, ended, finish, first_text, reaches};

/// Runs a command line whose arguments contain no spaces, and returns its output.
#[track_caller]
pub(super) fn run(client: &Client, line: &str) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    client.run(words[0], &words[1..]).ok()
}

/// Waits until a command prints `expected`.
#[track_caller]
pub(super) fn prints(client: &Client, line: &str, expected: &str) {
    let words: Vec<&str> = line.split(' ').collect();
    eventually(&format!("{line} prints {expected:?}"), || {
        let ran = client.run(words[0], &words[1..]);
        if ran.out.trim_end() == expected { Ok(()) } else { Err(ran) }
    });
}

/// Submits a job with options that contain no spaces.
#[track_caller]
fn submit(client: &Client, options: &str, body: &str) -> u32 {
    client.sbatch(&options.split(' ').collect::<Vec<_>>(), body)
}

/// Submits a job as soon as an update from slurmdbd allows it.
fn admitted(client: &Client, options: &[&str], body: &str) -> u32 {
    eventually("the job is accepted", || {
        let ran = client.try_sbatch(options, body);
        flurm_tests::client::submitted(&ran.out).ok_or(ran.err)
    })
}

/// Waits until a submission is refused with `message`.
fn refused(client: &Client, options: &[&str], message: &str) {
    let options = [&["--test-only"], options].concat();
    eventually(&format!("{options:?} is refused with {message:?}"), || {
        let ran = client.try_sbatch(&options, "true");
        if ran.status != 0 && ran.err.contains(message) { Ok(()) } else { Err(ran) }
    });
}

#[test]
fn slurmdbd_supplies_limits_and_receives_records_through_outages() {
    for release in releases(&Release::ALL) {
        let shape = gres::with_devices()
            .controllers(3)
            .accounting(Accounting::Slurmdbd(release))
            .line("AccountingStorageEnforce=associations,limits,qos")
            .line("AccountingStorageTRES=gres/gpu");
        let cluster = Cluster::prepared(&shape, gres::prepare);
        let root = cluster.client();
        prints(&root, "sacctmgr -nP show cluster format=cluster,nodecount", "try|2");
        prints(&root, "sinfo -M try -ho %D", "2");
        prints(&root, "sacctmgr -nP show tres name=gpu format=type,name", "gres|gpu");
        enforces_updates(&cluster);
        if !against_slurm() {
            delivers_its_backlog_once(&cluster);
        }
        run(&root, &format!("sacctmgr -i delete user {ALICE}"));
        refused(&alice(&cluster), &[], "Invalid account");
        cluster.assert_healthy();
    }
}

fn enforces_updates(cluster: &Cluster) {
    let (root, alice) = (cluster.client(), alice(cluster));
    refused(&alice, &[], "Invalid account");
    run(&root, "sacctmgr -i add qos short MaxWall=10 Flags=DenyOnLimit");
    run(&root, "sacctmgr -i add qos high");
    run(&root, "sacctmgr -i add account lab");
    let user = format!("user {ALICE}");
    run(&root, &format!("sacctmgr -i add {user} account=lab qos=normal,short GrpTRES=gres/gpu=1"));
    let first = admitted(&alice, &["-q", "short", "-t", "5", "--gres=gpu:1"], UNTIL_FINISHED);
    refused(&alice, &["-q", "high"], "Invalid qos");
    refused(&alice, &["-q", "short", "-t", "11"], "QOSMaxWallDurationPerJobLimit");
    refused(&cluster.client().user(BOB), &["-A", "lab"], "Invalid account");

    reaches(&alice, first, "RUNNING");
    let second = submit(&alice, "--gres=gpu:1", "srun true; exit 3");
    prints(&alice, &format!("squeue -h -o %r -j {second}"), "AssocGrpGRES");
    run(&root, &format!("sacctmgr -i modify {user} set GrpTRES=gres/gpu=2"));
    let records =
        format!("{second}|FAILED|3:0\n{second}.batch|FAILED|3:0\n{second}.0|COMPLETED|0:0");
    prints(&alice, &format!("sacct -nP -o jobid,state,exitcode -j {second}"), &records);
    finish(cluster, first);
    prints(
        &alice,
        &format!("sacct -nPX -o user,account,qos,state,alloctres -j {first}"),
        &format!("{ALICE}|lab|short|COMPLETED|billing=1,cpu=1,gres/gpu=1,mem=100M,node=1"),
    );
}

/// Jobs run under the cached associations while slurmdbd is down and the leader changes.
fn delivers_its_backlog_once(cluster: &Cluster) {
    let alice = alice(cluster);
    let spanning = submit(&alice, "-J outage", UNTIL_FINISHED);
    prints(&alice, "sacct -nPX -o state -S now-1hour --name=outage", "RUNNING");
    cluster.kill(DBD);
    let before = submit(&alice, "-J outage", "srun true");
    ended(&alice, before);
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    let after = submit(&alice, "-J outage", "true");
    refused(&cluster.client().user(BOB), &[], "Invalid account");
    finish(cluster, spanning);
    cluster.wait_idle();
    cluster.start_daemon(DBD);
    let ids = format!(
        "{spanning} {spanning}.batch {before} {before}.batch {before}.0 {after} {after}.batch"
    );
    let records: Vec<String> = ids.split(' ').map(|id| format!("{id}|COMPLETED")).collect();
    prints(&alice, "sacct -nPD -o jobid,state -S now-1hour --name=outage", &records.join("\n"));
    // slurmdbd sends updates to the source address of the leader's connection. On loopback that is
    // the first controller's address, so it must be able to forward them.
    cluster.start_daemon(&leader);
    eventually("every controller answers", || {
        let ping = alice.run("scontrol", &["ping"]);
        if ping.out.matches("is UP").count() == 3 { Ok(()) } else { Err(ping) }
    });
}

/// Prefixes of fields whose values differ from run to run. Only their presence is compared.
const MEASURED: &str = "CPUTime DBIndex Elapsed Planned ResvCPU Reserved SLUID OriginalSLUID \
    Suspended SystemCPU TotalCPU UserCPU";
/// Prefixes of fields that Slurm leaves empty if a step ends before its first sample.
const SAMPLED: [&str; 5] = ["Ave", "ConsumedEnergy", "Max", "MinCPU", "TRESUsage"];
/// Fields that hold a timestamp or a word such as `Unknown`.
const TIMES: [&str; 6] = ["Eligible", "End", "Start", "Submit", "TimeEnd", "TimeStart"];
/// Fields that are not compared: addresses, and numbers that each implementation assigns.
const IGNORED: [&str; 6] = ["AssocID", "ControlHost", "ControlPort", "JobIDRaw", "Priority", "RPC"];

/// Rows and fields that are known to differ. Slurm ends the steps of a resized job as RESIZING, and
/// gives a requeued attempt the reason of the hold that follows it.
const DIFFERENT: [(&str, &str); 2] = [("batch 13.batch #1", "State"), ("requeued 12 #1", "Reason")];

/// The commands whose output is compared, each with the number of leading fields that name a row.
const LISTINGS: [(&str, usize); 4] = [
    ("sacct -aDP -S now-1hour -o JobName,JobID,ALL", 2),
    (
        "sacctmgr -P show event format=NodeName,Event,TimeStart,TimeEnd,State,Reason,User,TRES,ClusterNodes",
        2,
    ),
    ("sacctmgr -P show reservation format=Name,Cluster,TRES,NodeName,Flags,TimeStart,TimeEnd", 1),
    ("sacctmgr -P show cluster format=Cluster,ControlHost,NodeCount,NodeNames,TRES,Share,QOS", 1),
];

#[test]
fn records_are_those_of_slurmctld_and_slurmdbd() {
    let shape = gres::with_devices()
        .accounting(Accounting::Embedded)
        .line("AccountingStorageTRES=gres/gpu")
        .line("AccountingStoreFlags=job_comment,job_script")
        .line("SchedulerParameters=batch_sched_delay=0,sched_interval=1,bf_interval=1");
    let shapes = [ClusterSpec { daemons: Daemons::Flurm, ..shape.clone() }, shape.real()];
    let clusters = on_both(&shapes, |shape| Cluster::prepared(shape, gres::prepare));
    on_both(&clusters, |cluster| {
        let root = cluster.client().release(slurm_release());
        run(&root, "sacctmgr -i add account lab");
        run(&root, &format!("sacctmgr -i add user {ALICE} account=lab"));
        prints(&root, &format!("sshare -nPU -u {ALICE} -o user"), ALICE);
        // The backfill scheduler would give an unlimited job a limit of one year.
        let limits = ["SBATCH_TIMELIMIT", "SALLOC_TIMELIMIT", "SLURM_TIMELIMIT"];
        let alice = limits.iter().fold(root.clone().user(ALICE), |user, name| user.with(name, "9"));
        simple_jobs(&alice);
        controlled_jobs(cluster, &root, &alice);
        administration(&root, &alice);
        submit(&alice, "-J array -w n1 --array=1-2", "exit $SLURM_ARRAY_TASK_ID");
        // Records arrive in order, so all others have arrived with these.
        prints(&alice, "sacct -nP -o state -S now-1hour --name=array", &["FAILED"; 4].join("\n"));
    });
    let [own, slurm] = on_both(&clusters, listings);
    assert!(slurm.len() > 1000, "too few values: {slurm:?}");
    let keys: BTreeSet<_> = own.keys().chain(slurm.keys()).collect();
    let differences: Vec<String> = keys
        .into_iter()
        .filter(|key| own.get(*key) != slurm.get(*key))
        .filter(|(row, field)| !DIFFERENT.contains(&(row, field)))
        .map(|key| format!("{key:?}: FLURM {:?}, Slurm {:?}", own.get(key), slurm.get(key)))
        .collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// Jobs that run to their end, or never start.
fn simple_jobs(alice: &Client) {
    let steps = "srun -J both true; srun -N1 -n1 -w n2 -m cyclic false; exit 0";
    for (options, body) in [
        ("-J steps -N2 -n4 --mem=200 -t 5 --comment=note", steps),
        ("-J failed -w n1 -c2 --mem-per-cpu=50", "exit 3"),
        ("-J signalled -w n2", "kill -KILL $$"),
        ("-J gpus -w n1 --gres=gpu:tesla:2", "srun --gres=gpu:tesla:1 true"),
    ] {
        ended(alice, submit(alice, options, body));
    }
    run(alice, "srun -J direct -w n1 true");
    run(alice, "salloc -J allocated -w n2 srun true");
    let het = submit(alice, "-J het -w n1 : -J het -w n2", "srun --het-group=1 true");
    prints(alice, &format!("squeue -h -j {het}"), "");
    let withdrawn = submit(alice, "-J withdrawn --begin=now+1hour", "true");
    run(alice, &format!("scancel {withdrawn}"));
}

/// Jobs that are cancelled, suspended, requeued, resized or that time out.
fn controlled_jobs(cluster: &Cluster, root: &Client, alice: &Client) {
    let start = |options: &str, before: &str| {
        let id = submit(alice, options, &format!("{before}\necho up\n{UNTIL_FINISHED}"));
        first_text(&cluster.work().join(format!("slurm-{id}.out")));
        id
    };
    let cancelled = start("-J cancelled -w n1", "");
    let suspended = start("-J suspended -w n1", "");
    let requeued = start("-J requeued -w n2", "[ -z \"$SLURM_RESTART_COUNT\" ] || exit 0");
    let resized = start("-J resized -N2", "");
    run(alice, &format!("scancel {cancelled}"));
    run(root, &format!("scontrol requeuehold {requeued}"));
    run(root, &format!("scontrol suspend {suspended}"));
    prints(alice, "sacct -nPX -o state -S now-1hour --name=suspended", "SUSPENDED");
    run(root, &format!("scontrol resume {suspended}"));
    reaches(alice, requeued, "PENDING");
    // slurmctld records the reason that a scheduling pass finds, so one must precede the begin time.
    run(root, &format!("scontrol update job {requeued} StartTime=now+1hour"));
    run(root, &format!("scontrol release {requeued}"));
    prints(alice, &format!("squeue -h -j {requeued} -o %r"), "BeginTime");
    // slurmd refuses a credential from the second in which it revoked the previous one.
    run(root, &format!("scontrol update job {requeued} StartTime=now+3"));
    reaches(alice, requeued, "COMPLETED");
    // slurmdbd merges two records of a job that begin in the same second, so this comes late.
    run(root, &format!("scontrol update job {resized} NodeList=n1"));
    finish(cluster, suspended);
    finish(cluster, resized);
    if full_matrix() {
        ended(alice, start("-J late -w n1 -t 1", ""));
    }
    cluster.wait_idle();
}

/// A drained node, a reservation with a job, and a held job.
fn administration(root: &Client, alice: &Client) {
    run(root, "scontrol update node=n2 state=drain reason=disk");
    prints(root, "sacctmgr -nP show event node=n2 format=reason", "disk");
    run(root, "scontrol update node=n2 state=resume");
    let nodes = "nodes=n1 start=now duration=10";
    run(root, &format!("scontrol create reservation reservation=course {nodes} users={ALICE}"));
    // slurmdbd does not name the reservation of a job that starts in its first second.
    let created = Instant::now();
    eventually("a second has passed", || (created.elapsed().as_secs() > 0).then_some(()).ok_or(()));
    ended(alice, submit(alice, "-J reserved --reservation=course", "true"));
    prints(
        alice,
        "sacct -nPX -o state,reservation -S now-1hour --name=reserved",
        "COMPLETED|course",
    );
    run(root, "scontrol delete reservation=course");
    let held = submit(alice, "-J held -H", "true");
    run(alice, &format!("scancel {held}"));
}

/// The values of [`LISTINGS`] by row and field.
fn listings(cluster: &Cluster) -> BTreeMap<(String, String), String> {
    let root = cluster.client().release(slurm_release());
    let mut values = BTreeMap::new();
    for (line, naming) in LISTINGS {
        let text = run(&root, line).replace(&cluster.folder.display().to_string(), "");
        // Either scheduler may start a job.
        let text = text.replace("SchedBackfill,", "").replace("SchedMain,", "");
        let text = text.replace("SchedSubmit,", "");
        // Only releases after 22.05 add these TRES.
        let text = text.replace("gres/gpumem=0,gres/gpuutil=0,", "");
        let mut rows = text.lines().map(|row| row.split('|').collect::<Vec<_>>());
        let fields = rows.next().unwrap_or_default();
        let mut seen = BTreeMap::<String, u32>::new();
        for row in rows {
            let name = row[..naming].join(" ");
            let count = seen.entry(name.clone()).or_default();
            *count += 1;
            for (field, value) in fields.iter().zip(row).filter(|(it, _)| is_compared(it)) {
                let key = (format!("{name} #{count}"), (*field).to_owned());
                values.insert(key, masked(field, value).to_owned());
            }
        }
    }
    values
}

fn is_compared(field: &str) -> bool {
    !IGNORED.contains(&field) && !SAMPLED.iter().any(|prefix| field.starts_with(prefix))
}

fn masked<'a>(field: &str, value: &'a str) -> &'a str {
    if MEASURED.split(' ').any(|prefix| field.starts_with(prefix)) && !value.is_empty() {
        "a value"
    } else if TIMES.contains(&field) && value.starts_with('2') {
        "a time"
    } else {
        value
    }
}
