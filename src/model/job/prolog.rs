//! Node prologs at allocation time (slurm.conf(5), `PrologFlags=Alloc`).
//!
//! Each node runs its prolog and, with `Contain`, creates the extern step. The job shows reason
//! `Prolog` until all nodes have confirmed. The batch script starts once the batch host is ready
//! or, with `DeferBatch`, once all nodes are. A job with leases starts as with both flags.

use flurm_base::{AttemptId, JobId};

use crate::cluster::apply::Context;
use crate::{
    CLUSTER_VERSION_DETAILS, Cluster, Event, Job, JobBase, JobFlags, NodeAllocationState, NodeName,
    Order, ProgramRules, Reason, Reply,
};

/// `PrologFlags` (slurm.h, `PROLOG_FLAG_*`).
pub mod prolog_flags {
    /// Prologs run as soon as a job starts.
    pub const ALLOC: u16 = 1 << 0;
    /// The job's client does not wait for prologs.
    pub const NO_HOLD: u16 = 1 << 1;
    /// Each node creates an extern step.
    pub const CONTAIN: u16 = 1 << 2;
    /// A node runs one prolog or epilog at a time.
    pub const SERIAL: u16 = 1 << 3;
    /// X11 forwarding is enabled.
    pub const X11: u16 = 1 << 4;
    /// The batch script waits for the prologs of all nodes.
    pub const DEFER_BATCH: u16 = 1 << 5;
    /// A prolog failure requeues even a `--no-requeue` job.
    pub const FORCE_REQUEUE: u16 = 1 << 6;
    /// Prologs and epilogs run inside the job's container.
    pub const RUN_IN_JOB: u16 = 1 << 7;
}
use prolog_flags as flags;

impl ProgramRules {
    /// Whether one of the `PrologFlags` is set.
    pub const fn has(&self, flag: u16) -> bool {
        self.node_flags & flag != 0
    }
}

impl Job {
    /// Records the nodes that must run a prolog once they have booted.
    pub(crate) fn queue_node_prologs(&mut self, rules: ProgramRules) {
        let shares = self.allocation.iter().flat_map(|all| &all.shares);
        let prepares = rules.has(flags::ALLOC) || self.lease().is_some();
        let nodes =
            shares.map(|share| share.node.clone()).filter(|_| prepares && !self.spec.is_external());
        self.unready = nodes.collect();
        self.update_prolog_reason(rules);
    }

    /// Sets or clears the `Prolog` reason.
    pub(crate) fn update_prolog_reason(&mut self, rules: ProgramRules) {
        let begun = self.base == JobBase::Running && !self.flags.has(JobFlags::CONFIGURING);
        let waits = begun && !self.unready.is_empty() && !rules.has(flags::NO_HOLD);
        match (waits, self.reason) {
            (true, Reason::None) => self.reason = Reason::Prolog,
            (false, Reason::Prolog) => self.reason = Reason::None,
            (true | false, _) => {}
        }
    }

    /// Whether `DeferBatch` or a lease is delaying the batch launch.
    pub(crate) fn defers_batch(&self, rules: ProgramRules) -> bool {
        rules.has(flags::DEFER_BATCH) && !self.unready.is_empty() || self.awaits_leases()
    }
}

impl Cluster {
    /// Whether the job's client must still wait for prologs.
    pub fn awaits_prolog(&self, job: &Job) -> bool {
        let holds = !self.settings.programs.has(flags::NO_HOLD);
        holds
            && matches!(job.base, JobBase::Running | JobBase::Suspended)
            && !job.unready.is_empty()
    }

    /// Orders for outstanding node prologs.
    pub(crate) fn prepare_orders(&self) -> impl Iterator<Item = Order> {
        let jobs = self.index.unready.iter().map(|id| &self.jobs[id]);
        let begun = jobs.filter(|job| !job.flags.has(JobFlags::CONFIGURING));
        begun.flat_map(|job| {
            let (job, attempt) = (job, job.attempt);
            let nodes = job.unready.iter().cloned();
            nodes.map(move |node| Order::Prepare { job: job.id, attempt, node })
        })
    }

    /// Whether the node may run the prolog before the job's first step there, as it does without
    /// `PrologFlags=Alloc`. It then reports only a failure.
    fn runs_prolog_late(&self, job: &Job, node: &NodeName) -> bool {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return false;
        }
        let share = job.allocation.as_ref().and_then(|all| all.share(node));
        share.is_some_and(|share| share.state == NodeAllocationState::Held)
    }

    /// Handles the result of a node's prolog.
    pub(crate) fn node_prepared(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        attempt: AttemptId,
        node: &NodeName,
        errno: u32,
    ) -> Reply {
        let job = self.jobs.get(&id).filter(|job| job.attempt == attempt);
        if !job.is_some_and(|job| {
            job.unready.contains(node) || errno != 0 && self.runs_prolog_late(job, node)
        }) {
            return Reply::Stale;
        }
        if errno != 0 {
            flurm_base::sometimes!("a node could not be made ready for a job");
            self.fail_launch_on(cx, id, node, errno, 0);
            return Reply::Done;
        }
        let rules = self.settings.programs;
        self.change_job(cx.at, id, |job, _| {
            job.unready.retain(|name| name != node);
            job.update_prolog_reason(rules);
        });
        cx.events.push(Event::JobChanged(id));
        Reply::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{Fixture, config, name, spec};
    use crate::{JobSpec, Operation, SettingDetails, Size, job_spec};

    fn fixture(flags: u16) -> Fixture {
        let mut fixture = Fixture::new(2);
        let mut config = config(2);
        config.settings.programs.node_flags = flags;
        fixture.configure(config);
        fixture
    }

    fn submits(fixture: &mut Fixture) -> JobId {
        let size = Size { nodes_min: 2, ..spec().size };
        fixture.try_submit(job_spec! { size, ..spec() }).unwrap()
    }

    fn ready(fixture: &mut Fixture, job: JobId, node: &str, errno: u32) -> Reply {
        let (at, attempt) = (fixture.now, fixture.attempt(job));
        fixture
            .apply(&Operation::NodePrepared { job, attempt, node: name(node), errno }.at(at))
            .reply
    }

    #[test]
    fn a_job_waits_until_all_its_nodes_are_ready() {
        let mut fixture = fixture(flags::ALLOC);
        let job = submits(&mut fixture);
        fixture.starts(job, &["n1", "n2"]);
        assert_eq!(fixture.orders(), ["launch 1 n1", "prepare 1 n1", "prepare 1 n2"]);
        assert!(fixture.cluster.awaits_prolog(fixture.job(job)));
        assert_eq!(ready(&mut fixture, job, "n1", 0), Reply::Done);
        assert_eq!(ready(&mut fixture, job, "n1", 0), Reply::Stale);
        assert!(fixture.cluster.awaits_prolog(fixture.job(job)));
        assert_eq!(ready(&mut fixture, job, "n2", 0), Reply::Done);
        assert_eq!(fixture.job(job).reason, Reason::None);
        assert_eq!(fixture.orders(), ["launch 1 n1"]);
    }

    #[test]
    fn defer_batch_with_no_hold_delays_only_the_script() {
        let mut fixture = fixture(flags::ALLOC | flags::DEFER_BATCH | flags::NO_HOLD);
        let job = submits(&mut fixture);
        fixture.starts(job, &["n1", "n2"]);
        assert!(!fixture.cluster.awaits_prolog(fixture.job(job)));
        assert_eq!(fixture.orders(), ["prepare 1 n1", "prepare 1 n2"]);
        ready(&mut fixture, job, "n1", 0);
        assert_eq!(fixture.orders(), ["prepare 1 n2"]);
        ready(&mut fixture, job, "n2", 0);
        assert_eq!(fixture.orders(), ["launch 1 n1"]);
    }

    #[test]
    fn prolog_failure_drains_the_node_and_holds_the_job() {
        let mut fixture = fixture(flags::ALLOC);
        let job = submits(&mut fixture);
        fixture.starts(job, &["n1", "n2"]);
        assert_eq!(ready(&mut fixture, job, "n2", 4022), Reply::Done);
        assert!(fixture.cluster.node("n2").unwrap().flags.has(crate::NodeFlags::DRAIN));
        assert_eq!(fixture.orders(), ["terminate 1 n1 Killed", "terminate 1 n2 Killed"]);
        fixture.epilog(job, "n1");
        fixture.epilog(job, "n2");
        assert_eq!(fixture.state(job), "Pending");
        assert_eq!(fixture.job(job).reason, Reason::HeldUser);
    }

    #[test]
    fn prolog_failure_before_a_step_holds_the_job() {
        let mut fixture = fixture(0);
        let job = submits(&mut fixture);
        fixture.starts(job, &["n1", "n2"]);
        assert_eq!(ready(&mut fixture, job, "n2", 0), Reply::Stale);
        assert_eq!(ready(&mut fixture, job, "n2", 4022), Reply::Done);
        assert_eq!(ready(&mut fixture, job, "n2", 4022), Reply::Stale);
        fixture.epilog(job, "n1");
        fixture.epilog(job, "n2");
        assert_eq!(&*fixture.job(job).reason_text, "launch failed requeued held");
        assert_eq!(fixture.cluster.node("n2").unwrap().reason, "Prolog error");
    }

    #[test]
    fn prolog_failure_cancels_an_allocation_and_names_the_node() {
        let mut fixture = fixture(flags::ALLOC);
        let job = fixture.try_submit(JobSpec { batch: None, ..spec() }).unwrap();
        fixture.starts(job, &["n2"]);
        ready(&mut fixture, job, "n2", 4022);
        assert_eq!(fixture.state(job), "Cancelled+COMPLETING");
        assert_eq!((fixture.job(job).ended_by, fixture.job(job).exit_status), (Some(0), 4022));
        let message = fixture.cluster.failed_prolog(job).unwrap().to_string();
        assert_eq!(message, "Prolog failure on node n2");
    }

    #[test]
    fn no_job_starts_on_a_node_that_runs_an_epilog() {
        for has_epilog in [false, true] {
            let mut fixture = fixture(0);
            let details = Box::new(SettingDetails { has_epilog, ..Default::default() });
            fixture.apply(&Operation::ReplaceSettingDetails { details }.at(fixture.now));
            let (first, second) = (fixture.runs("n1"), fixture.submits());
            fixture.ends(first, "n1", 0);
            let start = fixture.start_of(second, &["n1"]);
            fixture.schedule(vec![start.clone()]);
            assert_eq!(fixture.state(second), if has_epilog { "Pending" } else { "Running" });
            fixture.epilog(first, "n1");
            fixture.schedule(vec![start]);
            assert_eq!(fixture.state(second), "Running");
        }
    }

    #[test]
    fn force_requeue_overrides_no_requeue() {
        for (flags, state) in
            [(flags::ALLOC, "Cancelled"), (flags::ALLOC | flags::FORCE_REQUEUE, "Pending")]
        {
            let mut fixture = fixture(flags);
            let job = fixture.try_submit(job_spec! { requeue: Some(false), ..spec() }).unwrap();
            fixture.starts(job, &["n1"]);
            ready(&mut fixture, job, "n1", 4022);
            fixture.epilog(job, "n1");
            assert_eq!(fixture.state(job), state);
        }
    }
}
