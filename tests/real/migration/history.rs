//! `flurm migrate accounting`, from Debian's slurmdbd.

mod past;
mod site;

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use flurm_tests::accounting::DBD;
use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::{
    Accounting, Cluster, ClusterSpec, Release, eventually, full_matrix, releases, skip,
};

use self::past::submit;
use self::site::{Site, prints, run};
use crate::{ALICE, BOB, UNTIL_FINISHED, alice, ended, finish, reaches};

/// Tables of slurmdbd that an idle controller does not write to.
const CHECKSUMS: &str = "checksum table cluster_table, txn_table, try_assoc_table, try_wckey_table";

fn shape(release: Release) -> ClusterSpec {
    ClusterSpec::small()
        .cpus(4)
        .accounting(Accounting::Slurmdbd(release))
        .line("AccountingStorageEnforce=associations,qos")
        .line("AccountingStorageTRES=gres/gpu")
        .line("GresTypes=gpu")
        .line("AccountingStoreFlags=job_comment,job_script,job_env")
        .line("TrackWCKey=yes")
        .line("PrivateData=jobs,usage")
        .line("SchedulerParameters=sched_interval=1,batch_sched_delay=0")
}

/// The jobs that are unfinished when the controller is cut off from slurmdbd.
struct Spanning {
    running: u32,
    suspended: u32,
    pending: u32,
}

impl Spanning {
    fn submit(cluster: &Cluster) -> Self {
        let (root, alice) = (cluster.client(), alice(cluster));
        let body = format!("srun true; {UNTIL_FINISHED}; srun true");
        let [running, suspended] = [(); 2].map(|()| submit(&alice, "-J spanning", &body));
        let pending = submit(&alice, "-J spanning --hold", "srun true # pending");
        for id in [running, suspended] {
            prints(&root, &format!("sacct -nP -o state -j {id}"), "RUNNING\nRUNNING\nCOMPLETED");
        }
        run(&root, &format!("scontrol suspend {suspended}"));
        let states = format!("sacct -nPX -o state -j {suspended},{pending}");
        prints(&root, &states, "SUSPENDED\nPENDING");
        Self { running, suspended, pending }
    }

    /// Takes the guide's steps from the fence on; `replace` starts the new storage.
    fn switch(&self, site: &Site, replace: impl FnOnce()) {
        let (cluster, Self { running, suspended, pending }) = (&site.cluster, self);
        let (root, alice) = (cluster.client(), alice(cluster));
        let missed = submit(&alice, "-J spanning", "true");
        prints(&root, &format!("sacct -nPX -o state -j {missed}"), "COMPLETED");
        let refusal = site.copy(&["--final"]).refused();
        assert!(refusal.contains("controllers can still write"), "{refusal}");

        let port = site.fence();
        let queued = submit(&alice, "-J spanning", "true");
        finish(cluster, *running);
        [queued, *running].iter().for_each(|id| drop(ended(&root, *id)));
        for _repeated in 0..2 {
            assert!(site.copy(&["--port", &port, "--final"]).ok().contains("The copy is finished"));
        }
        replace();
        run(&root, &format!("scontrol resume {suspended}"));
        run(&root, &format!("scontrol release {pending}"));
        finish(cluster, *suspended);
        let ids = format!(
            "{running} {running}.batch {running}.0 {running}.1 \
             {suspended} {suspended}.batch {suspended}.0 {suspended}.1 \
             {pending} {pending}.batch {pending}.0 {missed} {missed}.batch {queued} {queued}.batch"
        );
        let rows: Vec<String> = ids.split(' ').map(|id| format!("{id}|COMPLETED")).collect();
        prints(&root, "sacct -anPD -S now-1hours -o jobid,state --name=spanning", &rows.join("\n"));
        assert!(run(&root, &format!("sacct --batch-script -j {pending}")).contains("# pending"));
        assert!(run(&root, &format!("sacct --env-vars -j {pending}")).contains("SLURM_CONF="));
        let was_suspended =
            "sacct -anPX -o jobid -s suspended -S now-1hours -E now --name=spanning";
        prints(&root, was_suspended, &suspended.to_string());

        run(&root, "sacctmgr -i add user news Account=lab Cluster=try");
        let later = submit(&cluster.client().user("news"), "-J later", "true");
        prints(&root, &format!("sacct -nPX -o account,state -j {later}"), "lab|COMPLETED");
    }
}

/// Kills a copy when it first reports progress with `subject`.
fn interrupt(site: &Site, subject: &str) {
    let mut command = site.command(&[]);
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let mut seen = Vec::new();
    let found = lines.any(|line| {
        seen.push(line);
        seen[seen.len() - 1].starts_with(&format!("Copying {subject}"))
    });
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(found, "{seen:?}");
}

fn refuses_a_user_who_sees_only_some_jobs(site: &Site) {
    let [program, conf] = ["flurm", "readable.conf"].map(|name| site.cluster.folder.join(name));
    crate::copy_executable(&binary("flurm"), &program);
    fs::copy(site.cluster.folder.join("flurmdbd.conf"), &conf).unwrap();
    fs::set_permissions(&conf, fs::Permissions::from_mode(0o644)).unwrap();
    let arguments = ["migrate", "accounting", "--to", conf.to_str().unwrap()];
    let refusal =
        site.cluster.client().user(BOB).run(program.to_str().unwrap(), &arguments).refused();
    assert!(refusal.contains("AdminLevel=Operator") && !site.file().exists(), "{refusal}");
}

fn refuses_a_target_with_other_data(site: &Site) {
    let (daemon, client) = site.trial();
    run(&client, "sacctmgr -i add cluster unrelated");
    let refusal = site.copy(&[]).refused();
    assert!(refusal.contains("data of its own"), "{refusal}");
    daemon.kill();
    daemon.wait_gone();
    for suffix in ["", "-wal", "-shm"] {
        fs::remove_file(format!("{}{suffix}", site.file().display())).unwrap();
    }
}

fn refuses_another_source_and_time_zone(site: &Site) {
    site.sql("update txn_table set timestamp = timestamp + 1");
    let refusal = site.copy(&[]).refused();
    assert!(refusal.contains("a copy of another slurmdbd"), "{refusal}");
    site.sql("update txn_table set timestamp = timestamp - 1");
    // No zone has this offset.
    let output = site.command(&[]).env("TZ", "FAR-15").output().unwrap();
    let refusal = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && refusal.contains("time zone"), "{refusal}");
}

#[test]
fn a_copy_of_a_slurm_site_agrees_with_its_source_and_replaces_it() {
    for release in releases(&Release::ALL) {
        let site = Site::new(Cluster::start(&shape(release).real_of(release)), false);
        let (cluster, root) = (&site.cluster, site.cluster.client());
        past::add_entities(&root);
        past::run_jobs(&site);
        let past = past::age(&site);
        refuses_a_user_who_sees_only_some_jobs(&site);
        refuses_a_target_with_other_data(&site);

        let early = submit(&alice(cluster), "-J early", UNTIL_FINISHED);
        prints(&root, &format!("sacct -nPX -o state -j {early}"), "RUNNING");
        let checksums = site.sql(CHECKSUMS);
        ["usage", "events", "jobs"].iter().for_each(|subject| interrupt(&site, subject));
        let printed = site.copy(&[]).ok();
        let omissions = printed.lines().filter_map(|line| line.strip_prefix("Not copied: "));
        let federation = "federation union: add it again once its clusters run flurmctld.";
        assert_eq!(Vec::from_iter(omissions), [federation]);
        assert_eq!(site.sql(CHECKSUMS), checksums);
        refuses_another_source_and_time_zone(&site);

        finish(cluster, early);
        prints(&root, &format!("sacct -nP -o state -j {early}"), "COMPLETED\nCOMPLETED");
        run(&root, "sacctmgr -i modify job JobId=13003 Cluster=try set DerivedExitCode=9");
        run(&root, "sacctmgr -i modify account lab set MaxWall=-1 MaxJobs=30");
        run(&root, "sacctmgr -i delete user games");
        let spanning = Spanning::submit(cluster);
        let printed = site.copy(&[]).ok();
        let line = printed.lines().find(|line| line.ends_with(" jobs of cluster try.")).unwrap();
        assert!(line.split(' ').nth(1).unwrap().parse::<u32>().unwrap() < 30, "{printed}");

        let (trial, copy) = site.trial();
        past.assert_same(&root, &copy);
        assert!(copy.run("sacctmgr", &["-i", "add", "account", "early"]).status != 0);
        trial.kill();
        let usage = run(&root, &past.usage_report());

        spanning.switch(&site, || {
            site.start_flurmdbd(cluster.accounting_port());
        });
        assert_eq!(run(&root, &past.usage_report()), usage);
        past.wait_for_later_rollups(&root);
        let refusal = site.copy(&["--port", &site.fence()]).refused();
        assert!(refusal.contains("has taken records of its own"), "{refusal}");
    }
}

/// Returns a FLURM cluster on slurmdbd, with unfinished jobs in a first copy.
fn flurm_site(shape: &ClusterSpec, uses_postgres: bool) -> (Site, Spanning) {
    let site = Site::new(Cluster::start(shape), uses_postgres);
    let root = site.cluster.client();
    prints(&root, "sacctmgr -nP show cluster format=cluster,nodecount", "try|2");
    run(&root, "sacctmgr -i add account lab");
    run(&root, &format!("sacctmgr -i add user {ALICE} Account=lab"));
    let spanning = Spanning::submit(&site.cluster);
    site.copy(&[]).ok();
    (site, spanning)
}

#[test]
fn flurmctld_keeps_its_records_until_the_copy_is_finished() {
    if against_slurm() || !full_matrix() {
        return skip("needs flurmctld and the full matrix");
    }
    for release in releases(&Release::ALL) {
        let (site, spanning) = flurm_site(&shape(release), true);
        let root = site.cluster.client();
        // A flurmdbd that starts too early takes no record.
        site.fence();
        let premature = site.start_flurmdbd(site.cluster.accounting_port());
        let early = submit(&alice(&site.cluster), "-J early", UNTIL_FINISHED);
        reaches(&root, early, "RUNNING");
        eventually("the controller is refused", || {
            let log = site.cluster.tail("c1");
            if log.contains("read-only") { Ok(()) } else { Err(log) }
        });
        assert_eq!(run(&root, &format!("sacct -nPX -o state -j {early}")), "");
        premature.kill();
        premature.wait_gone();
        site.restart_slurmdbd(site.cluster.accounting_port());
        prints(&root, &format!("sacct -nPX -o state -j {early}"), "RUNNING");
        finish(&site.cluster, early);

        spanning.switch(&site, || {
            site.cluster.stop(DBD);
            site.start_flurmdbd(site.cluster.accounting_port());
        });
        prints(&root, &format!("sacct -nPD -o state -j {early}"), "COMPLETED\nCOMPLETED");
        site.cluster.assert_no_panic();
    }
}

#[test]
fn a_copy_becomes_the_embedded_store() {
    if against_slurm() || !full_matrix() {
        return skip("needs flurmctld and the full matrix");
    }
    let (site, spanning) = flurm_site(&shape(Release::V24_11).controllers(3), false);
    let (cluster, root) = (&site.cluster, site.cluster.client());
    spanning.switch(&site, || {
        cluster.stop(DBD);
        for name in cluster.controller_names() {
            for suffix in ["", "-wal"] {
                let store =
                    cluster.folder.join(format!("state/flurm-{name}/accounting.db{suffix}"));
                let copied = fs::copy(format!("{}{suffix}", site.file().display()), store);
                assert!(copied.is_ok() || !suffix.is_empty(), "{copied:?}");
            }
        }
        let port = cluster.accounting_port();
        let lines = format!("AccountingStorage=embedded\nAccountingPort={port}\n");
        fs::write(cluster.folder.join("flurm.conf"), cluster.flurm_conf() + &lines).unwrap();
        run(&root, "scontrol reconfigure");
    });
    // A controller that loses its store gets the copied records from a peer too.
    let listing = "sacct -anPD -S now-1hours -o jobid,state,submit,user --name=spanning";
    let before = run(&root, listing);
    cluster.stop("c1");
    cluster.wipe("c1");
    cluster.start_daemon("c1");
    prints(&root, listing, before.trim_end());
    cluster.assert_no_panic();
}
