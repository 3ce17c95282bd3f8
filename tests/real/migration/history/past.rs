//! Gives a slurmdbd a history, and compares a copy with it.

use std::collections::BTreeSet;
use std::fmt::Write;

use flurm_tests::{Client, Release, eventually};

use super::site::{Site, prints, run};
use crate::{ALICE, BOB, UNTIL_FINISHED, alice, ended, finish, reaches};

/// Doublings of the ended jobs.
const DOUBLINGS: u32 = 6;
/// Columns of a job that has not ended, which change with the time of the query.
const RUNNING_CLOCKS: [&str; 6] =
    ["CPUTime", "Elapsed", "Planned", "Reserved", "ResvCPU", "Suspended"];

/// Adds entities of every kind, with gaps in their IDs.
pub(super) fn add_entities(root: &Client) {
    let lines = [
        "add qos gone".to_owned(),
        "add qos low Priority=3 UsageFactor=0.5 MaxWall=60 MaxTRESPerUser=cpu=8 Flags=DenyOnLimit"
            .into(),
        "add qos high Preempt=low GraceTime=5 GrpJobs=9 UsageThreshold=0.25".into(),
        "add account old,science Organization=campus Description=research".into(),
        "modify account science set Fairshare=7 MaxJobs=40 QOS=normal,low GrpTRES=cpu=99".into(),
        "add account lab Parent=science MaxWall=600".into(),
        format!("add user {ALICE} Account=lab,old DefaultAccount=lab WCKey=red,blue"),
        format!("modify user {ALICE} where Account=lab set QOS+=high MaxTRES=gres/gpu=2"),
        format!("add user {BOB} Account=science Fairshare=parent DefaultQOS=low"),
        format!("add user {BOB} Account=lab Partition=main MaxSubmitJobs=50"),
        format!("add coordinator Account=science Names={BOB}"),
        "add user games Account=lab AdminLevel=Operator".into(),
        "add resource matlab Server=flex Type=License Count=50 Cluster=try PercentAllowed=40"
            .into(),
        "add cluster other".into(),
        "add cluster retired".into(),
        "delete cluster retired".into(),
        "add federation union".into(),
        "delete qos gone".into(),
    ];
    for line in lines {
        let is_new = root.of_release() != Release::V22_05;
        let line = if is_new { line.replace("PercentAllowed", "Allowed") } else { line };
        run(root, &format!("sacctmgr -i {line}"));
    }
}

/// Submits a job as soon as the controller knows its association.
pub(super) fn submit(client: &Client, options: &str, body: &str) -> u32 {
    eventually("the job is accepted", || {
        let ran = client.try_sbatch(&options.split(' ').collect::<Vec<_>>(), body);
        flurm_tests::client::submitted(&ran.out).ok_or(ran.err)
    })
}

/// Runs jobs that end in different ways, a node outage and a reservation.
pub(super) fn run_jobs(site: &Site) {
    let (cluster, root) = (&site.cluster, site.cluster.client());
    let (alice, bob) = (alice(cluster), cluster.client().user(BOB));
    let paused = submit(&alice, "-q high --wckey=blue --comment=paused", UNTIL_FINISHED);
    let requeued = submit(&alice, "-A old --requeue", UNTIL_FINISHED);
    let short = [
        submit(&alice, "-q low", "srun true; srun false; exit 3"),
        submit(&bob, "-A science", "true"),
        submit(&bob, "-A lab --array=1-2", "true"),
    ];
    let held = submit(&alice, "--hold --array=1-5", "true");
    reaches(&root, paused, "RUNNING");
    reaches(&root, requeued, "RUNNING");
    run(&root, &format!("scontrol suspend {paused}"));
    run(&root, &format!("scontrol requeuehold {requeued}"));
    run(&root, "scontrol update NodeName=n2 State=drain Reason=fan");
    prints(&root, "sacctmgr -nP show event Event=Node format=NodeName", "n2");
    short[..2].iter().for_each(|id| drop(ended(&root, *id)));
    eventually("the job has been suspended for two seconds", || {
        let time = run(&root, &format!("sacct -nPX -o suspended -j {paused}"));
        if time.trim() >= "00:00:02" { Ok(()) } else { Err(time) }
    });
    run(&root, &format!("scontrol resume {paused}"));
    run(&root, "scontrol update NodeName=n2 State=resume");
    finish(cluster, paused);
    run(&root, &format!("scancel {held} {requeued}"));
    cluster.wait_idle();
    let resized = submit(&alice, "-N2", &format!("srun true; {UNTIL_FINISHED}"));
    submit(&alice, "-n1 : -n1", "true");
    prints(&root, &format!("sacct -nP -o state -j {resized}"), "RUNNING\nRUNNING\nCOMPLETED");
    run(&root, &format!("scontrol update JobId={resized} NumNodes=1"));
    finish(cluster, resized);
    cluster.wait_idle();
    run(&root, &format!("scontrol create res=work Start=now Duration=60 Nodes=n2 Users={BOB}"));
    prints(&root, "sacctmgr -nP show reservation format=Name", "work");
    run(&root, "scontrol delete ReservationName=work");
    eventually("slurmdbd has the end of every job", || {
        let open = site.sql("select id_job from try_job_table where time_end = 0");
        if open.is_empty() { Ok(()) } else { Err(open) }
    });
    run(&root, &format!("sacctmgr -i delete user {ALICE} Account=old"));
    run(&root, "sacctmgr -i delete account old");
}

/// The days around the start of last month, in which [`age`] puts history.
pub(super) struct Past {
    /// The first days of the month before last and of last month.
    months: [String; 2],
    /// The day before last month began, and its fourth.
    days: [String; 2],
}

fn date(root: &Client, expression: &str, format: &str) -> String {
    root.run("date", &["-d", expression, format]).ok().trim().to_owned()
}

/// Stops slurmdbd's own rollups, which run at every full hour and at every start, and discards their
/// usage. The copy's rollups continue after the last period with usage, which [`age`] must decide.
fn stop_scheduled_rollups(site: &Site) {
    // slurmdbd rolls up from the times in this table, and sets them back for a late record.
    let future = "unix_timestamp() + 86400 * 100";
    let columns = ["hourly", "daily", "monthly"].map(|it| format!("new.{it}_rollup = {future}"));
    let triggers = ["insert", "update"].map(|change| {
        format!(
            "create trigger on_{change} before {change} on try_last_ran_table for each row set {};",
            columns.join(", ")
        )
    });
    let restart = "delete from try_last_ran_table; insert into try_last_ran_table () values ();";
    site.sql(&(triggers.concat() + restart));
    let tables = site.sql("show tables like 'try%usage%'");
    site.sql(&tables.lines().map(|table| format!("delete from {table};")).collect::<String>());
}

/// Repeats the history in the past, has slurmdbd roll it up, and purges its first jobs.
pub(super) fn age(site: &Site) -> Past {
    stop_scheduled_rollups(site);
    let root = site.cluster.client();
    let this_month = date(&root, "now", "+%Y-%m-01");
    let months = [2, 1].map(|count| date(&root, &format!("{this_month} -{count} month"), "+%F"));
    let days = ["-1", "+3"].map(|count| date(&root, &format!("{} {count} day", months[1]), "+%F"));
    let base = date(&root, &days[0], "+%s");
    let mut sql = format!(
        "set @back = (select min(time_start) from try_event_table) - {base};
         update try_event_table set time_start = time_start - @back where node_name = '' limit 1;
         update try_event_table set time_start = time_start - @back,
             time_end = time_end - @back + 5000 where node_name != '' and time_end != 0;
         update try_resv_table set time_start = time_start - @back, time_end = time_end - @back + 9000;
         create temporary table j select * from try_job_table;
         create temporary table s select * from try_step_table;
         update s join j using (job_db_inx) set s.job_db_inx = j.id_job * 2 + (j.state >= 1024);
         update j set job_db_inx = id_job * 2 + (state >= 1024), time_end = time_end + 1200;"
    );
    let mut shift = |tables: [&str; 2], id: u32, seconds: &str| {
        let times = |names: &[&str]| {
            let moved =
                |name| format!("{name} = if({name}, cast({name} as signed) + {seconds}, 0)");
            names.iter().map(moved).collect::<Vec<_>>().join(", ")
        };
        let of_job = times(&["time_submit", "time_eligible", "time_start", "time_end"]);
        let of_step = times(&["time_start", "time_end"]);
        write!(
            sql,
            "create or replace temporary table j2 select * from j;
             create or replace temporary table s2 select * from s;
             update j2 set job_db_inx = job_db_inx + {id} * 2, id_job = id_job + {id},
                 het_job_id = if(het_job_id, het_job_id + {id}, 0),
                 id_array_job = if(id_array_job, id_array_job + {id}, 0), {of_job};
             update s2 set job_db_inx = job_db_inx + {id} * 2, {of_step};
             insert into {} select * from j2; insert into {} select * from s2;",
            tables[0], tables[1]
        )
        .unwrap();
    };
    (0..DOUBLINGS).for_each(|at| shift(["j", "s"], 100 << at, &(3_000 << at).to_string()));
    shift(["try_job_table", "try_step_table"], 10_000, "-@back");
    site.sql(&sql);
    if root.of_release() != Release::V22_05 {
        site.sql(&format!(
            "insert into try_event_table (node_name, time_start, time_end, state, reason, tres,
                 instance_id, instance_type, cluster_nodes)
             values ('n1', {base} + 50, {base} + 90, 4098, 'Powered down', '1=4', 'i-1', 'big', '')"
        ));
    }
    run(&root, &format!("sacctmgr -i roll {} {}", days[0], days[1]));
    site.sql(&format!("delete from try_job_table where time_end < {base} + 20000"));
    Past { months, days }
}

impl Past {
    /// A report that includes the usage of purged jobs.
    pub(super) fn usage_report(&self) -> String {
        let [from, to] = &self.days;
        format!("sreport -nP -t seconds cluster AccountUtilizationByUser Start={from} End={to}")
    }

    /// Waits until the hour after these days has been rolled up.
    pub(super) fn wait_for_later_rollups(&self, client: &Client) {
        let window = format!("Start={0} End={0}T01:00", self.days[1]);
        let report = format!("sreport -nP -t seconds cluster Utilization format=Reported {window}");
        prints(client, &report, &(8 * 3_600).to_string());
    }

    /// Reports that read hours, days and months.
    fn reports(&self, release: Release) -> Vec<String> {
        let Self { months, days } = self;
        let hours = [format!("{}T01:00", days[0]), format!("{}T07:00", months[1])];
        let mut reports = vec![
            "cluster Utilization -T cpu,mem",
            "cluster AccountUtilizationByUser",
            "cluster UserUtilizationByWCKey",
            "user TopUsage",
            "job SizesByAccount",
            "reservation Utilization",
        ];
        reports.extend((release != Release::V22_05).then_some("cluster AccountUtilizationByQOS"));
        let windows = [&hours, days, months].map(|[from, to]| format!("Start={from} End={to}"));
        let lines = reports.iter().flat_map(|report| {
            windows.iter().map(move |window| format!("sreport -nP -t seconds {report} {window}"))
        });
        lines.collect()
    }

    /// Fails unless every listing of `copy` equals that of `source`, apart from its order.
    pub(super) fn assert_same(&self, source: &Client, copy: &Client) {
        let since = format!("Start={}", self.months[0]);
        let listings = [
            "cluster".to_owned(),
            "tres".into(),
            "qos WithDeleted format=ID,Name".into(),
            "qos".into(),
            "account WithCoord WithDeleted".into(),
            "user WithCoord".into(),
            "association".into(),
            "association WOPLimits WithRawQOS".into(),
            "association WithDeleted format=Cluster,ID,Account,User,Partition,ParentName".into(),
            "wckey format=Cluster,ID,User,WCKey".into(),
            "resource WithClusters".into(),
            "transaction WithAssoc".into(),
            format!("event All_Clusters {since}"),
            format!("reservation {since}"),
        ];
        let mut lines: Vec<String> =
            listings.iter().map(|listing| format!("sacctmgr -nP show {listing}")).collect();
        lines.extend(self.reports(source.of_release()));
        if source.of_release() != Release::V22_05 {
            lines.push(format!("sacctmgr -nP show instance {since}"));
        }
        lines.extend([
            // With the default end, the requeued job could become eligible between the two listings.
            format!("sacct -aPD -o ALL -S {} -E now+1days", self.months[0]),
            "sacct -aPD -o ALL -j 1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,13003,13006".into(),
            format!("sacct -anPX -o jobid -s suspended -S {} -E now", self.months[0]),
            "sacct --batch-script -j 3,13003".into(),
            "sacct --env-vars -j 3,13003".into(),
        ]);
        let mut differences = String::new();
        for line in lines {
            let [before, after] = [source, copy].map(|client| rows(&run(client, &line)));
            assert!(!before.is_empty(), "{line} prints nothing");
            for (sign, one, other) in [('-', &before, &after), ('+', &after, &before)] {
                for (row, _) in one.difference(other).take(4) {
                    writeln!(differences, "{line}\n{sign} {row}").unwrap();
                }
            }
        }
        assert!(differences.is_empty(), "{differences}");
    }
}

/// Returns the lines with a count of their repetitions, and those of sacct with their column names.
fn rows(output: &str) -> BTreeSet<(String, usize)> {
    let header = output.lines().next().filter(|first| first.contains("|JobID|"));
    let mut rows = BTreeSet::new();
    for line in output.lines().skip(header.iter().len()) {
        let named = |header: &str| {
            let cells: Vec<_> = header.split('|').zip(line.split('|')).collect();
            let is_open = cells.contains(&("End", "Unknown"));
            let is_clock = |name: &str| RUNNING_CLOCKS.iter().any(|it| name.starts_with(it));
            let kept =
                cells.iter().filter(|(name, cell)| !(cell.is_empty() || is_open && is_clock(name)));
            kept.map(|(name, cell)| format!("{name}={cell}")).collect::<Vec<_>>().join(" ")
        };
        let row = header.map_or_else(|| line.to_owned(), named);
        (0..).find(|count| rows.insert((row.clone(), *count)));
    }
    rows
}
