//! site_factor/lua: job order, live replacement, broken scripts and failover.

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, Release, eventually, skip};

use crate::{UNTIL_FINISHED, alice, ended, finish, reaches};

const PLUGIN: &str = "PrioritySiteFactorPlugin=site_factor/lua";

/// A script that multiplies the job's comment by the parameter and adds `bonus`. Some comments make
/// it fail.
fn script(bonus: u32) -> String {
    function(&format!(
        "assert(slurm.now >= job.submit_time and job.user_name and job.min_cpus > 0)
         if job.comment == 'keep' then return nil end
         while job.comment == 'hang' do end
         return (job.comment or 0) * slurm.SITE_FACTOR_PARAMETERS + {bonus}"
    ))
}

fn function(body: &str) -> String {
    format!("#!/usr/bin/lua\nfunction slurm_site_factor(job)\n{body}\nend\n")
}

fn write(cluster: &Cluster, text: &str) {
    fs::write(cluster.folder.join("site_factor.lua"), text).unwrap();
}

/// Submits a job that needs the whole cluster and records its start.
fn submit(client: &Client, comment: &str) -> u32 {
    client.sbatch(&["--exclusive", "--comment", comment], "echo $SLURM_JOB_ID >> order")
}

#[track_caller]
fn factors_become(client: &Client, wanted: &[(u32, i32)]) {
    eventually("the site factors", || {
        let text = client.run("sprio", &["-h", "-o", "%i %S"]).out;
        let rows: Vec<Vec<&str>> =
            text.lines().map(|row| row.split_whitespace().collect()).collect();
        let has = |(id, factor): &(u32, i32)| {
            rows.iter().any(|row| *row == [id.to_string(), factor.to_string()])
        };
        if wanted.iter().all(has) { Ok(()) } else { Err(text.clone()) }
    });
}

/// Waits until a controller has logged `text`, and returns how often it has.
#[track_caller]
fn logged(cluster: &Cluster, name: &str, text: &str) -> usize {
    eventually(text, || {
        let count = fs::read_to_string(cluster.log(name)).unwrap().matches(text).count();
        if count > 0 { Ok(count) } else { Err(cluster.tail(name)) }
    })
}

/// Offers broken scripts, and leaves the last one in the file.
fn reject_broken_scripts(cluster: &Cluster, leader: &str) {
    // One allocation above the limit: filling the memory would race with the time limit.
    let oversized = format!("local s = ('x'):rep(1000):rep(3000) return s{}", " .. s".repeat(99));
    let broken = [
        ("return 1 +", "site_factor.lua:4: unexpected symbol"),
        ("error('unfinished edit')", "site_factor.lua:3: unfinished edit"),
        ("return 'high'", "slurm_site_factor returned a string"),
        ("return 0.5", "a number that is not whole"),
        (oversized.as_str(), "not enough memory"),
        ("os.exit(3)", "the script's process ended"),
        ("while true do end", "longer than 2 s; the previous script stays in force"),
    ];
    for (body, cause) in broken {
        write(cluster, &function(body));
        cluster.client().run("scontrol", &["reconfigure"]).ok();
        logged(cluster, leader, cause);
    }
    assert_eq!(logged(cluster, leader, "site_factor.lua is rejected"), broken.len());
}

#[test]
fn the_site_factor_script_orders_jobs_and_is_replaced_only_by_one_that_works() {
    if against_slurm() {
        return skip("Slurm has no site_factor/lua");
    }
    let shape =
        ClusterSpec::replicated().nodes(1).line(PLUGIN).line("PrioritySiteFactorParameters=100");
    let cluster = Cluster::prepared(&shape, |dir| {
        fs::write(dir.join("site_factor.lua"), script(0)).unwrap();
    });
    // sprio 22.05 needs `PriorityType` in its own slurm.conf.
    let client = alice(&cluster).release(Release::V26_05);
    let (root, leader) = (cluster.client(), cluster.wait_leader());
    logged(&cluster, &leader, "site_factor.lua is in force");
    let blocker = client.sbatch(&["--exclusive"], UNTIL_FINISHED);
    reaches(&client, blocker, "RUNNING");
    let [low, high, kept] = ["1", "3", "keep"].map(|comment| submit(&client, comment));
    root.run("scontrol", &["update", &format!("JobId={kept}"), "SiteFactor=50"]).ok();
    factors_become(&client, &[(low, 100), (high, 300), (kept, 50)]);
    for release in Release::ALL {
        let client = alice(&cluster).release(release);
        let queue = client.run("squeue", &["-h", "-t", "PD", "--sort=-p", "-o", "%i"]).ok();
        assert_eq!(queue, format!("{high}\n{low}\n{kept}\n"));
    }

    // An edit applies without a reconfiguration, and so does a change of a job.
    write(&cluster, &script(7));
    factors_become(&client, &[(low, 107), (high, 307)]);
    client.run("scontrol", &["update", &format!("JobId={low}"), "Comment=2"]).ok();
    factors_become(&client, &[(low, 207)]);
    reject_broken_scripts(&cluster, &leader);

    // Jobs on which the script in force fails do not stop the others.
    let [wrong, hangs, later] = ["text", "hang", "4"].map(|comment| submit(&client, comment));
    factors_become(&client, &[(wrong, 0), (hangs, 0), (later, 407)]);
    logged(&cluster, &leader, &format!("failed on JobId={wrong}"));
    client.run("scancel", &[&wrong.to_string(), &hangs.to_string()]).ok();

    // A file that the new leader finds does not apply, although it works.
    cluster.daemon(&leader).unwrap().signal("STOP");
    write(&cluster, &script(9));
    cluster.kill(&leader);
    logged(&cluster, &cluster.wait_leader(), "differs from the script in force");
    let last = submit(&client, "5");
    factors_become(&client, &[(last, 507), (low, 207)]);
    finish(&cluster, blocker);
    ended(&client, kept);
    let order = fs::read_to_string(cluster.work().join("order")).unwrap();
    assert_eq!(order, format!("{last}\n{later}\n{high}\n{low}\n{kept}\n"));

    // Without the plugin, only the operator's factor stays.
    let blocker = client.sbatch(&["--exclusive"], UNTIL_FINISHED);
    reaches(&client, blocker, "RUNNING");
    let [reset, kept] = ["1", "keep"].map(|comment| submit(&client, comment));
    root.run("scontrol", &["update", &format!("JobId={kept}"), "SiteFactor=50"]).ok();
    factors_become(&client, &[(reset, 107), (kept, 50)]);
    let conf = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let conf = conf.replace(PLUGIN, "PriorityType=priority/multifactor");
    fs::write(cluster.slurm_conf(), conf).unwrap();
    root.run("scontrol", &["reconfigure"]).ok();
    factors_become(&client, &[(reset, 0), (kept, 50)]);
    cluster.assert_no_panic();
}
