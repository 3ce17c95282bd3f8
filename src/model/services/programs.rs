//! `PrologSlurmctld` and `EpilogSlurmctld`: site programs that the leader runs before and after a
//! job.
//!
//! Outstanding runs are replicated, so a new leader repeats those its predecessor may not have
//! finished. A job is CONFIGURING during the prolog and COMPLETING during the epilog, which does
//! not hold its nodes (`prep_slurmctld.c`).

use flurm_base::{AttemptId, JobId, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Events;
use crate::job::lifecycle::Ending;
use crate::{Cluster, EndCause, Event, Job, JobBase, JobFlags, Order, Reason, Reply};

/// A program that the controller runs for a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum JobProgram {
    /// `PrologSlurmctld`.
    Prolog,
    /// `EpilogSlurmctld`.
    Epilog,
}

/// The configured controller programs and prolog flags.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramRules {
    /// `PrologSlurmctld`.
    pub prolog: bool,
    /// `EpilogSlurmctld`.
    pub epilog: bool,
    /// `PrologFlags`, see [`crate::prolog_flags`].
    pub node_flags: u16,
}

/// The outstanding programs of a job's current attempt, with the time each became due.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramsDue {
    /// `PrologSlurmctld`.
    pub prolog: Option<Time>,
    /// `EpilogSlurmctld`.
    pub epilog: Option<Time>,
}

impl ProgramsDue {
    /// Whether any program is outstanding.
    pub(crate) fn any(self) -> bool {
        self.prolog.is_some() || self.epilog.is_some()
    }

    /// When `program` became due; `None` if it is not outstanding.
    pub fn since(self, program: JobProgram) -> Option<Time> {
        match program {
            JobProgram::Prolog => self.prolog,
            JobProgram::Epilog => self.epilog,
        }
    }
}

impl Cluster {
    /// Orders for the outstanding programs.
    pub(crate) fn program_orders(&self) -> impl Iterator<Item = Order> {
        let jobs = self.index.programs.iter().map(|id| &self.jobs[id]);
        jobs.flat_map(|job| {
            let due = |program: &JobProgram| job.programs.since(*program).is_some();
            let due = [JobProgram::Prolog, JobProgram::Epilog].into_iter().filter(due);
            due.map(|program| Order::Program { job: job.id, attempt: job.attempt, program })
        })
    }

    /// Handles the result of a program.
    pub(crate) fn program_ran(
        &mut self,
        at: Time,
        id: JobId,
        attempt: AttemptId,
        (program, failed): (JobProgram, bool),
        events: &mut Events,
    ) -> Reply {
        let job = self.jobs.get(&id).filter(|job| job.attempt == attempt);
        if job.and_then(|job| job.programs.since(program)).is_none() {
            return Reply::Stale;
        }
        match program {
            JobProgram::Epilog => {
                self.change_job(at, id, |job, _| job.programs.epilog = None);
                events.push(Event::JobChanged(id));
                self.settle_end(at, id, events);
            }
            JobProgram::Prolog if failed => self.fail_prolog(at, id, events),
            JobProgram::Prolog => {
                self.change_job(at, id, |job, _| job.programs.prolog = None);
                self.configured(at, id, events);
            }
        }
        Reply::Done
    }

    /// Requeues the job if allowed; otherwise cancels it.
    fn fail_prolog(&mut self, at: Time, id: JobId, events: &mut Events) {
        if self.may_requeue(&self.jobs[&id]) {
            flurm_base::sometimes!("a job was requeued because the controller's prolog failed");
            self.requeue_attempt(at, id, Reason::None, events);
        } else {
            let ending = Ending::new(JobBase::Cancelled, EndCause::Killed, Reason::None);
            self.end_attempt(at, id, ending, events);
        }
    }

    /// Clears CONFIGURING once the job's nodes have booted and `PrologSlurmctld` has finished.
    pub(crate) fn configured(&mut self, at: Time, id: JobId, events: &mut Events) {
        let job = &self.jobs[&id];
        if !job.flags.has(JobFlags::CONFIGURING) || self.boots(job) || job.programs.prolog.is_some()
        {
            return;
        }
        let rules = self.settings.programs;
        self.change_job(at, id, |job, _| {
            job.flags.set(JobFlags::CONFIGURING, false);
            job.start = Some(at);
            job.update_prolog_reason(rules);
        });
        events.push(Event::JobChanged(id));
    }

    fn boots(&self, job: &Job) -> bool {
        let shares = job.allocation.iter().flat_map(|all| &all.shares);
        let mut nodes = shares.filter_map(|share| self.nodes.get(&share.node));
        nodes.any(crate::Node::boots_for_jobs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;
    use crate::test_support::{ALICE, Kit, config, spec};

    fn kit() -> Kit {
        let mut kit = Kit::new(1);
        let mut config = config(1);
        config.settings.programs = ProgramRules { prolog: true, epilog: true, node_flags: 0 };
        kit.configure(config);
        kit
    }

    fn ran(kit: &mut Kit, job: JobId, program: JobProgram, failed: bool) -> Reply {
        let (at, attempt) = (kit.now, kit.attempt(job));
        kit.apply(&Command::ProgramRan { at, job, attempt, program, failed }).reply
    }

    #[test]
    fn a_job_begins_after_its_prolog_and_is_over_after_its_epilog() {
        let mut kit = kit();
        let job = kit.submits();
        kit.starts(job, &["n1"]);
        assert_eq!(kit.orders(), ["Prolog 1"]);
        assert!(kit.job(job).flags.has(JobFlags::CONFIGURING));
        kit.passes(9);
        assert_eq!(ran(&mut kit, job, JobProgram::Epilog, false), Reply::Stale);
        assert_eq!(ran(&mut kit, job, JobProgram::Prolog, false), Reply::Done);
        assert_eq!(ran(&mut kit, job, JobProgram::Prolog, false), Reply::Stale);
        assert_eq!(kit.job(job).start, Some(kit.now));
        assert_eq!(kit.orders(), ["launch 1 n1"]);
        kit.launches(job, "n1");
        kit.ends(job, "n1", 0);
        assert_eq!(kit.orders(), ["terminate 1 n1 Finished", "Epilog 1"]);
        kit.epilog(job, "n1");
        assert_eq!(kit.state(job), "Completed+COMPLETING");
        assert_eq!(kit.cluster.node_use("n1").jobs, 0, "its nodes do not wait");
        assert_eq!(ran(&mut kit, job, JobProgram::Epilog, true), Reply::Done);
        assert_eq!(kit.state(job), "Completed");
    }

    #[test]
    fn a_failed_prolog_queues_the_job_again_or_ends_it() {
        let mut kit = kit();
        let again = kit.submits();
        let once = kit.try_submit(crate::JobSpec { requeue: Some(false), ..spec() }).unwrap();
        for job in [again, once] {
            kit.starts(job, &["n1"]);
            assert_eq!(ran(&mut kit, job, JobProgram::Prolog, true), Reply::Done);
        }
        assert_eq!(kit.orders(), ["Epilog 1", "Epilog 2"], "nothing was sent to the node");
        assert_eq!(kit.state(again), "Pending+COMPLETING");
        for job in [again, once] {
            ran(&mut kit, job, JobProgram::Epilog, false);
        }
        assert_eq!((kit.state(again), kit.state(once)), ("Pending".into(), "Cancelled".into()));
        assert_eq!(kit.job(again).restarts, 1);
    }

    #[test]
    fn a_job_that_is_cancelled_in_its_prolog_is_over() {
        let mut kit = kit();
        let job = kit.submits();
        kit.starts(job, &["n1"]);
        kit.cancels(job, ALICE);
        assert_eq!(kit.orders(), ["Epilog 1"]);
        assert_eq!(ran(&mut kit, job, JobProgram::Prolog, false), Reply::Stale);
    }
}
