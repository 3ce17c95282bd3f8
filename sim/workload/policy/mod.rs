//! Workloads for scheduling policy: limits, fair share, topology and job options.
//!
//! Most of their clients are root and submit on behalf of ordinary users, as `sbatch --uid` does.

mod accounts;
mod cancel_tasks;
mod cancel_waiting;
mod compete_for_shares;
pub(super) mod limit;
mod shrink_job;
mod submit_across_switches;
mod submit_costly;
mod submit_expedited;
mod submit_idle;
mod submit_leased;
mod submit_limited;
mod submit_qos_lists;
mod submit_stream;
mod submit_wide;

use flurm_wire::messages::JobQuery;
use flurm_wire::records::{JobDesc, JobInfo};
use flurm_wire::{JobRef, Message, StepId};

pub(crate) use cancel_tasks::AFTER_CANCELLED_TASK_OF;
pub(super) use cancel_tasks::CancelTasks;
pub(super) use cancel_waiting::CancelWaiting;
pub(crate) use cancel_waiting::{CPUS_PLACED, CPUS_SHOWN};
pub(super) use compete_for_shares::CompeteForShares;
pub(crate) use shrink_job::RAW_USAGE;
pub(super) use shrink_job::ShrinkJob;
pub(super) use submit_across_switches::SubmitAcrossSwitches;
pub(super) use submit_costly::SubmitCostly;
pub(super) use submit_expedited::SubmitExpedited;
pub(super) use submit_idle::SubmitIdle;
pub(crate) use submit_idle::{IDLE_GRACE, IDLE_TIME};
pub(crate) use submit_leased::LEASED;
pub(super) use submit_leased::SubmitLeased;
pub(super) use submit_limited::{SubmitLimited, install as install_associations};
pub(super) use submit_qos_lists::SubmitQosLists;
pub(super) use submit_stream::SubmitStream;
pub(super) use submit_wide::SubmitWide;
pub(crate) use submit_wide::{BEHIND_WIDE, WIDE};

use super::{ClientContext, JobRequest};
use crate::spec::SpanRange;
use crate::world::history::Effect;
use crate::world::script::Plan;

/// Names and UIDs of the ordinary users.
const USERS: [(&str, u32); 4] = [("ada", 1001), ("bob", 1002), ("cleo", 1003), ("dan", 1004)];

fn run_time() -> SpanRange {
    SpanRange::micros(100_000, 4_000_000)
}

fn set_owner(desc: &mut JobDesc, uid: u32) {
    (desc.user_id, desc.group_id) = (uid, uid);
}

impl ClientContext {
    /// Returns the request for a job that succeeds after `run`.
    pub(super) fn plain_job(&mut self, key: String, cpus: u32, run: SpanRange) -> JobRequest {
        let run = run.draw(&mut self.rng);
        let plan = Plan { run, cpus, key: Some(key.clone()), ..Plan::default() };
        JobRequest { key, plan, ..JobRequest::default() }
    }

    /// Reads a job as `scontrol show job` does.
    async fn job_info(&mut self, job: u32) -> Option<JobInfo> {
        let query = JobQuery { job: JobRef(StepId::job(job)), show_flags: 1 };
        let reply = self.api.request(&Message::RequestJobInfoSingle(query)).await?;
        let Message::ResponseJobInfo(listing) = reply else { return None };
        listing.jobs.first().cloned()
    }

    fn declare(&self, key: &str, what: &str, value: u64) {
        self.tell(Effect::Observed { who: key.into(), what: what.into(), value });
    }
}
