//! Job and node state changes after a failed launch or prolog.

use std::fmt;

use flurm_base::{JobId, Time};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Context;
use crate::job::lifecycle::{Ending, hold_for};
use crate::{
    CLUSTER_VERSION_DETAILS, Cluster, EndCause, Hold, JobBase, JobFlags, NodeName, Reason, legacy,
    prolog_flags,
};

const ESLURM_ALREADY_DONE: u32 = 2021;
pub(crate) const ESLURM_AUTH_EXPIRED: u32 = 6001;
const ESLURM_USER_ID_MISSING: u32 = 2010;
const ESLURMD_CREDENTIAL_EXPIRED: u32 = 4007;
const ESLURMD_CREDENTIAL_REVOKED: u32 = 4008;
const ESLURMD_INVALID_ACCT_FREQ: u32 = 4003;
const ESLURMD_KILL_JOB_ALREADY_COMPLETE: u32 = 4002;
const ESLURMD_STEP_NOTRUNNING: u32 = 4027;
/// Errnos that indicate a late request rather than a faulty node.
pub(super) const ERRNOS_OF_RACES: [u32; 4] = [
    ESLURM_ALREADY_DONE,
    ESLURMD_KILL_JOB_ALREADY_COMPLETE,
    ESLURMD_CREDENTIAL_REVOKED,
    ESLURMD_STEP_NOTRUNNING,
];
/// Errnos that are the fault of the request.
const ERRNOS_OF_REQUESTS: [u32; 4] = [
    ESLURM_USER_ID_MISSING,
    ESLURMD_INVALID_ACCT_FREQ,
    ESLURMD_CREDENTIAL_EXPIRED,
    ESLURM_AUTH_EXPIRED,
];
/// ESLURMD_PROLOG_FAILED.
pub(crate) const ERRNO_PROLOG_FAILED: u32 = 4022;
/// The wait status of `exit 1`.
const STATUS_EXIT_1: u32 = 1 << 8;
/// The errno and status with which a node reports that `--get-user-env` failed. The errno drains
/// the node in no release.
pub const LOGIN_FAILURE: (u32, u32) = (ESLURM_USER_ID_MISSING, STATUS_EXIT_1);

/// The prolog for whose failure a job was cancelled. Stored: append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailedProlog {
    /// `Prolog`, on this node.
    Node(NodeName),
    /// `PrologSlurmctld`.
    Controller,
}

/// The message for the job's client or output.
impl fmt::Display for FailedProlog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(f, "Prolog failure on node {node}"),
            Self::Controller => f.write_str("PrologSlurmctld failed, job killed"),
        }
    }
}

impl Cluster {
    /// The prolog for whose failure a job was cancelled.
    pub fn failed_prolog(&self, id: JobId) -> Option<&FailedProlog> {
        self.job_history(id)?.failed_prolog.as_ref()
    }

    pub(super) fn forget_failed_prolog(&mut self, at: Time, id: JobId) {
        if self.failed_prolog(id).is_some() {
            self.change_history(at, id, |history| history.failed_prolog = None);
        }
    }

    /// Handles a node's report that it could not run its part of a job.
    pub(crate) fn fail_launch_on(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        node: &NodeName,
        errno: u32,
        status: u32,
    ) {
        self.drain_at_fault(cx, node, errno);
        match errno {
            ERRNO_PROLOG_FAILED => self.fail_node_prolog(cx, id, node, status),
            _ => self.fail_launch(cx, id, errno, status),
        }
    }

    /// Requeues a job whose launch has failed, or else ends it.
    pub(crate) fn fail_launch(&mut self, cx: &mut Context<'_>, id: JobId, errno: u32, status: u32) {
        let lacks_login = (errno, status) == LOGIN_FAILURE
            && !flurm_base::planted::is("model_retries_failed_logins");
        if self.may_requeue(&self.jobs[&id]) {
            let hold = lacks_login.then_some("user env retrieval failed requeued held");
            return self.retry_launch(cx, id, Ending::requeue(Reason::Launch), hold);
        }
        let mut ending = Ending::new(JobBase::Cancelled, EndCause::Killed, Reason::None);
        if !lacks_login {
            ending = Ending::new(JobBase::Failed, EndCause::Killed, Reason::Launch);
            ending.exit_status = if status == 0 { STATUS_EXIT_1 } else { status };
        }
        self.end_attempt(cx, id, ending);
    }

    /// Requeues and holds a job with all of its components, or else cancels it (`_launch_job_fail`).
    fn fail_node_prolog(&mut self, cx: &mut Context<'_>, id: JobId, node: &NodeName, status: u32) {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return legacy::rules::fail_node_prolog(self, cx, id, status);
        }
        // slurmctld takes the errno of a prolog for which clients wait as the job's wait status.
        let rules = self.settings.programs;
        let is_awaited = rules.has(prolog_flags::ALLOC) && !rules.has(prolog_flags::NO_HOLD);
        let exit_status = if is_awaited { ERRNO_PROLOG_FAILED } else { 0 };
        self.fail_steps_on(cx.at, id, node, ERRNO_PROLOG_FAILED);
        if !self.requeues_after_prolog(id) {
            if self.is_deferred_by(id, node) {
                return self.fail_deferred_launch(cx, id, node);
            }
            return self.cancel_for_prolog(cx, id, FailedProlog::Node(node.clone()), exit_status);
        }
        let hold = self.hold_after_prolog();
        self.retry_launch(
            cx,
            id,
            Ending { exit_status, ..Ending::requeue(Reason::Cleaning) },
            hold,
        );
        let failures = self.jobs[&id].launch_failures;
        for member in self.components(&self.jobs[&id]) {
            if member != id && self.job(member).is_some() {
                self.change_job(cx.at, member, |job, _| job.launch_failures = failures);
            }
            let Some(text) = hold else { continue };
            if self
                .job(member)
                .is_some_and(|it| it.base == JobBase::Pending && it.hold == Hold::None)
            {
                self.hold_after_launch(cx, member, Reason::HeldUser, text);
            }
        }
    }

    /// Whether `DeferBatch` delays a script only for the prolog of its own node.
    fn is_deferred_by(&self, id: JobId, node: &NodeName) -> bool {
        let job = &self.jobs[&id];
        self.settings.programs.has(prolog_flags::DEFER_BATCH)
            && job.is_batch()
            && job.het.is_none()
            && super::lifecycle::batch_host(job) == Some(node)
            && job.unready == std::slice::from_ref(node)
    }

    /// Slurm launches such a script even after the failure, and the node refuses it.
    fn fail_deferred_launch(&mut self, cx: &mut Context<'_>, id: JobId, node: &NodeName) {
        let prolog = FailedProlog::Node(node.clone());
        self.change_history(cx.at, id, |history| history.failed_prolog = Some(prolog));
        let ending = Ending::new(JobBase::Failed, EndCause::Killed, Reason::None);
        self.end_attempt(cx, id, Ending { exit_status: STATUS_EXIT_1, ..ending });
    }

    /// Such a job shows the prolog's errno once its epilogs, which get the launch's status, have ended.
    pub(super) fn show_prolog_status(&mut self, at: Time, id: JobId) {
        if self.jobs[&id].base == JobBase::Failed && self.failed_prolog(id).is_some() {
            self.change_job(at, id, |job, _| job.exit_status = ERRNO_PROLOG_FAILED);
        }
    }

    pub(crate) fn requeues_after_prolog(&self, id: JobId) -> bool {
        let job = &self.jobs[&id];
        self.may_requeue(job)
            || job.is_batch() && self.settings.programs.has(prolog_flags::FORCE_REQUEUE)
    }

    /// The text of the hold, unless `nohold_on_prolog_fail` is set.
    pub(crate) fn hold_after_prolog(&self) -> Option<&'static str> {
        let holds = !self.settings.programs.retries_elsewhere;
        holds.then_some("launch failed requeued held")
    }

    /// Cancels a running job as root. The leader of a hetjob ends the other components.
    pub(crate) fn cancel_for_prolog(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        prolog: FailedProlog,
        exit_status: u32,
    ) {
        let leader = self.jobs[&id].het.as_ref().and_then(|het| self.job(het.leader));
        let leader = leader.filter(|it| matches!(it.base, JobBase::Running | JobBase::Suspended));
        let leader = leader.map_or(id, |leader| leader.id);
        self.change_history(cx.at, leader, |history| history.failed_prolog = Some(prolog));
        for (member, exit_status) in [(id, exit_status), (leader, 0)] {
            if !self.jobs[&member].base.is_terminal() {
                self.change_job(cx.at, member, |job, _| job.ended_by = Some(0));
                let ending = Ending::new(JobBase::Cancelled, EndCause::Killed, Reason::None);
                self.end_attempt(cx, member, Ending { exit_status, ..ending });
            }
        }
    }

    /// Requeues a job whose launch has failed. Holds it with the text `hold`, or after too many failures.
    pub(crate) fn retry_launch(
        &mut self,
        cx: &mut Context<'_>,
        id: JobId,
        ending: Ending,
        hold: Option<&str>,
    ) {
        flurm_base::sometimes!("a job was requeued because its launch failed");
        self.change_job(cx.at, id, |job, _| {
            job.launch_failures = job.launch_failures.saturating_add(1);
        });
        self.requeue_with(cx, id, ending);
        let is_exhausted = self.exhausts_requeues(self.jobs[&id].launch_failures);
        flurm_base::sometimes!(is_exhausted, "a job was held after too many failed launches");
        if is_exhausted {
            self.change_job(cx.at, id, |job, _| {
                job.flags.set(JobFlags::REQUEUE_HOLD, true);
                job.launch_failures = 0;
            });
            self.hold_after_launch(
                cx,
                id,
                Reason::MaxRequeue,
                "launch failure limit exceeded requeued held",
            );
        } else if let Some(text) = hold {
            self.hold_after_launch(cx, id, Reason::HeldUser, text);
        }
    }

    /// Whether that many failed launches reach `MaxBatchRequeue` (`_handle_requeue_limit`).
    fn exhausts_requeues(&self, failures: u16) -> bool {
        if self.version() < CLUSTER_VERSION_DETAILS {
            return failures > self.settings.batch_requeue_max;
        }
        failures >= self.settings.batch_requeue_max
    }

    fn hold_after_launch(&mut self, cx: &mut Context<'_>, id: JobId, reason: Reason, text: &str) {
        self.change_job(cx.at, id, |job, _| {
            hold_for(job, reason, text);
            job.hold = Hold::User;
        });
    }

    /// Drains a node if `errno` indicates that it cannot run jobs.
    fn drain_at_fault(&mut self, cx: &mut Context<'_>, node: &NodeName, errno: u32) {
        let harmless = ERRNOS_OF_RACES.contains(&errno) || ERRNOS_OF_REQUESTS.contains(&errno);
        let is_planted = flurm_base::planted::is("model_keeps_bad_nodes");
        if errno == 0 || harmless || is_planted {
            return;
        }
        let reason = match errno {
            ERRNO_PROLOG_FAILED => "Prolog error",
            _ => "batch job complete failure",
        };
        flurm_base::sometimes!("a node was drained because it failed a job");
        self.drain(cx, node, reason);
    }
}
