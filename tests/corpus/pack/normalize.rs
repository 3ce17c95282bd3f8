//! Replaces job IDs, times, ports and process IDs with constants, so that cases are independent of
//! each other and compress well.

use flurm_model::JobBase;
use flurm_wire::records::{Credential, JobDesc, JobInfo, LaunchTasks, StepInfoMsg};
use flurm_wire::{Message, NO_VAL, StepId, UnixTime, WireAddr};

use crate::corpus::NOW;
use crate::variables;

const TIME: UnixTime = UnixTime(NOW.secs());

pub(super) struct Normalizer {
    /// The amount to add to job IDs.
    offset: u32,
}

impl Normalizer {
    /// Renumbers jobs from the first ID to the second.
    pub(super) fn new(ids: Option<(u32, u32)>) -> Self {
        Self { offset: ids.map_or(0, |(from, to)| to.wrapping_sub(from)) }
    }

    const fn job_id(&self, id: u32) -> u32 {
        if id == 0 || id == NO_VAL { id } else { id.wrapping_add(self.offset) }
    }

    const fn step_id(&self, id: &mut StepId) {
        (id.job_id, id.sluid) = (self.job_id(id.job_id), 0);
    }

    pub(super) fn environment(&self, entries: &mut Vec<String>) {
        let each = variables::of(entries).into_iter().map(|(name, value)| match value.parse() {
            Ok(id) if name.contains("JOB_ID") || name.contains("JOBID") => {
                format!("{name}={}", self.job_id(id))
            }
            _ => format!("{name}={value}"),
        });
        *entries = each.collect();
    }

    pub(super) fn message(&self, message: &mut Message) {
        flurm_ctld::allocations_in(message).iter_mut().for_each(|it| self.step_id(&mut it.step_id));
        match message {
            Message::RequestSubmitBatchJob(desc) | Message::RequestResourceAllocation(desc) => {
                self.desc(desc);
            }
            Message::RequestSubmitBatchHetJob(list) | Message::RequestHetJobAllocation(list) => {
                list.components.iter_mut().for_each(|desc| self.desc(desc));
            }
            Message::ResponseSubmitBatchJob(reply) => self.step_id(&mut reply.step_id),
            Message::ResponseJobInfo(all) => all.jobs.iter_mut().for_each(|job| self.job(job)),
            Message::RequestJobAllocationInfo(query) | Message::RequestHetJobAllocInfo(query) => {
                self.step_id(&mut query.job.0);
            }
            Message::RequestBatchJobLaunch(launch) => {
                self.environment(&mut launch.environment);
                self.credential(&mut launch.cred.credential);
            }
            Message::RequestJobStepCreate(step) => {
                self.step_id(&mut step.step_id);
                (step.port, step.srun_pid, step.submit_line) = (step.port.min(1), 1, None);
            }
            Message::ResponseJobStepCreate(step) => {
                self.step_id(&mut step.step_id);
                step.cred.iter_mut().for_each(|credential| self.credential(credential));
                step.step_layout.iter_mut().for_each(|layout| layout.net_cred = None);
            }
            Message::RequestLaunchTasks(launch) => self.launch(launch),
            Message::RequestJobStepInfo(query) => self.step_id(&mut query.step_id),
            Message::ResponseJobStepInfo(listing) => self.steps(listing),
            Message::RequestStepComplete(end) => {
                self.step_id(&mut end.step_id);
                end.jobacct = None;
            }
            _ => {}
        }
    }

    fn desc(&self, desc: &mut JobDesc) {
        let mut environment = desc.environment.iter().map(|entry| entry.to_string()).collect();
        self.environment(&mut environment);
        desc.environment = environment.into_iter().map(Into::into).collect();
        (desc.alloc_sid, desc.submit_line) = (1, None);
        (desc.alloc_resp_port, desc.other_port) =
            (desc.alloc_resp_port.min(1), desc.other_port.min(1));
    }

    fn job(&self, job: &mut JobInfo) {
        self.step_id(&mut job.step_id);
        job.het_job_id = self.job_id(job.het_job_id);
        (job.alloc_sid, job.priority, job.submit_line) = (1, 1, None);
        (job.submit_time, job.eligible_time, job.accrue_time) = (TIME, TIME, TIME);
        (job.start_time, job.end_time, job.last_sched_eval) = (TIME, TIME, TIME);
    }

    fn credential(&self, credential: &mut Credential) {
        let Credential::Signed(signed) = credential else { return };
        let body = &mut signed.body;
        self.step_id(&mut body.step_id);
        // Nodes refuse a credential without an attempt.
        body.step_id.sluid = 1;
        (body.ctime, body.job_start_time, body.job_end_time) = (TIME, TIME, TIME);
    }

    fn launch(&self, launch: &mut LaunchTasks) {
        self.step_id(&mut launch.step_id);
        self.environment(&mut launch.env);
        self.credential(&mut launch.cred.credential);
        (launch.het_job_id, launch.orig_addr) =
            (self.job_id(launch.het_job_id), WireAddr::Unspecified);
        launch.resp_port.fill(1);
        launch.io_port.fill(1);
    }

    fn steps(&self, listing: &mut StepInfoMsg) {
        listing.last_update = TIME;
        // These belong to sruns that have given up, and hold no resources.
        listing.steps.retain(|step| step.state != JobBase::Pending.number());
        for step in &mut listing.steps {
            self.step_id(&mut step.step_id);
            (step.srun_pid, step.submit_line) = (1, None);
            (step.start_time, step.run_time) = (TIME, UnixTime(0));
        }
    }
}
