//! Multi-cluster operation and federation.
//!
//! Starting several clusters takes seconds, so each test runs many checks on one site. Every check
//! leaves the clusters idle.

mod admission;
mod dependencies;
mod failures;
mod jobs;
mod membership;
mod multi_cluster;
mod with_slurm;

use std::fs;

use flurm_tests::{Accounting, Client, ClusterSpec, Ran, Release, Site, eventually, releases};

use crate::{ALICE, UNTIL_FINISHED, alice, finish};

/// The bits of a federated job ID below the origin's cluster ID.
const LOCAL_ID_BITS: u32 = 26;

/// One node of two CPUs, and flurmdbd if it is the first cluster.
pub(crate) fn shape() -> ClusterSpec {
    let shape = ClusterSpec::small().nodes(1).cpus(2).line("MinJobAge=3600");
    let shape = shape.line("SchedulerParameters=sched_interval=1,batch_sched_delay=0");
    let is_slurm = shape.daemons.release().is_some();
    shape.accounting(if is_slurm { Accounting::Embedded } else { Accounting::Sqlite })
}

/// The cluster ID of a job's origin; 0 outside a federation.
pub(crate) fn origin(id: u32) -> u32 {
    id >> LOCAL_ID_BITS
}

/// Runs a shell command.
fn sh(client: &Client, command: &str) -> Ran {
    client.run("sh", &["-c", command])
}

/// Waits until a shell command prints `expected`, ignoring differences in white space.
#[track_caller]
fn prints(client: &Client, command: &str, expected: &str) {
    eventually(&format!("`{command}` prints {expected:?}"), || {
        let ran = sh(client, command);
        if ran.out.split_whitespace().eq(expected.split_whitespace()) { Ok(()) } else { Err(ran) }
    });
}

/// A site, with the client release of a test.
#[derive(Clone, Copy)]
struct Session<'a> {
    site: &'a Site,
    release: Release,
}

impl<'a> Session<'a> {
    /// Uses one release, which the test's name selects.
    fn of(site: &'a Site) -> Self {
        Self { site, release: releases(&Release::ALL)[0] }
    }

    /// A client of [`ALICE`] whose local cluster is `cluster`.
    fn on(self, cluster: &str) -> Client {
        alice(self.site.cluster(cluster)).release(self.release)
    }

    /// Runs `sacctmgr -i` as root.
    #[track_caller]
    fn sacctmgr(self, words: &str) {
        let root = self.site.clusters[0].client().release(self.release);
        sh(&root, &format!("sacctmgr -i {words}")).ok();
    }

    /// Submits a job that records each of its starts and runs until [`Session::finish`].
    #[track_caller]
    fn submit(self, cluster: &str, options: &str) -> u32 {
        let script = format!("echo $SLURM_CLUSTER_NAME >> starts.$SLURM_JOB_ID; {UNTIL_FINISHED}");
        let options: Vec<&str> = options.split_whitespace().chain(["-o", "/dev/null"]).collect();
        self.on(cluster).sbatch(&options, &script)
    }

    /// The clusters on which a job has started, in order.
    fn starts(self, id: u32) -> Vec<String> {
        let path = self.site.clusters[0].work().join(format!("starts.{id}"));
        fs::read_to_string(path).unwrap_or_default().lines().map(str::to_owned).collect()
    }

    /// Waits until a job has started on exactly these clusters, in order.
    #[track_caller]
    fn wait_starts(self, id: u32, expected: &[&str]) {
        let starts = eventually(&format!("job {id} starts on {expected:?}"), || {
            let starts = self.starts(id);
            if starts.len() >= expected.len() { Ok(starts) } else { Err(starts) }
        });
        assert_eq!(starts, expected, "job {id}");
    }

    /// Occupies a whole cluster with a job of [`Session::submit`].
    #[track_caller]
    fn fill(self, cluster: &str) -> u32 {
        let id = self.submit(cluster, &format!("-M {cluster} -J fill --exclusive"));
        self.wait_starts(id, &[cluster]);
        id
    }

    fn finish(self, id: u32) {
        finish(&self.site.clusters[0], id);
    }

    /// Waits until one cluster's own record of a job has these `squeue -O` fields.
    #[track_caller]
    fn shows(self, cluster: &str, id: u32, fields: &str, expected: &str) {
        let command = format!("squeue --local -ah -t all -j {id} -O {fields}");
        prints(&self.on(cluster), &command, expected);
    }

    /// Waits until exactly these clusters have a pending copy of a job.
    #[track_caller]
    fn pends_on(self, id: u32, clusters: &str) {
        let command =
            format!("squeue --sibling -h -t PD -S cluster -O jobid,cluster | sed -n 's/^{id} //p'");
        prints(&self.on("alpha"), &command, clusters);
    }

    /// Waits until `scontrol show federation` has this text on every cluster.
    #[track_caller]
    fn wait_known(self, text: &str) {
        for name in self.site.names() {
            eventually(&format!("{name} shows {text}"), || {
                let ran = sh(&self.on(name), "scontrol show federation");
                if ran.out.contains(text) { Ok(()) } else { Err(ran) }
            });
        }
    }

    /// Cancels all jobs and waits until they are gone.
    #[track_caller]
    fn clear(self) {
        let command = format!("scancel -Q -M all -u {ALICE}; squeue -M all -h -o %i 2>&1");
        prints(&self.on("alpha"), &format!("({command}) | grep -v ^CLUSTER"), "");
    }
}

#[test]
fn three_clusters_schedule_jobs_together() {
    let closed = "PartitionName=staff Nodes=ALL AllowGroups=root";
    let open = "PartitionName=staff Nodes=ALL";
    let site = Site::start(&[open, closed, open].map(|line| shape().partition(line)));
    let session = Session::of(&site);
    membership::only_administrators_create_a_federation(session);
    jobs::ids_name_the_origin(session);
    jobs::features_and_cluster_lists_select_siblings(session);
    jobs::any_member_changes_a_pending_job(session);
    jobs::a_job_runs_on_one_sibling_and_is_requeued_to_another(session);
    jobs::interactive_jobs_run_on_a_sibling(session);
    jobs::a_sibling_enforces_its_partition_acl(session);
    jobs::arrays_stay_on_the_origin(session);
    dependencies::jobs_wait_for_other_clusters(session);
    dependencies::singleton_spans_the_federation(session);
    membership::inactive_and_draining_clusters_take_no_jobs(session);
    membership::a_drained_cluster_removes_itself(session);
    membership::deleting_the_federation_restores_local_ids(session);
    site.assert_healthy();
}
