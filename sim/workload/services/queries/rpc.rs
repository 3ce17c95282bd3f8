//! The read-only requests of Slurm's commands.

use flurm_wire::messages::{
    AssocMgrInfoRequest, InfoRequest, JobQuery, JobStateRequest, JobUserInfoRequest, SelectedJob,
    StepInfoRequest,
};
use flurm_wire::records::StatsRequest;
use flurm_wire::{JobRef, Message as M, NO_VAL, StepId};

use super::{Client, Jobs, expect};
use crate::world::SECOND;

/// `SHOW_ALL` and `SHOW_DETAIL`.
const DETAILS: u16 = 3;
/// FLURM's flag for the findings of `flurm explain`.
const FINDINGS: u16 = 1 << 15;

pub(super) async fn run(client: &mut Client, jobs: &Jobs) -> Result<(), String> {
    let info = InfoRequest { show_flags: DETAILS, ..InfoRequest::default() };
    let job = |id, show_flags| JobQuery { job: JobRef(StepId::job(id)), show_flags };
    let selected = vec![SelectedJob { job_id: jobs.held, ..SelectedJob::default() }];
    let steps = StepInfoRequest { step_id: StepId::job(NO_VAL), ..StepInfoRequest::default() };
    let associations = AssocMgrInfoRequest { flags: 7, ..AssocMgrInfoRequest::default() };
    let (held, dependency) = (format!("job_id: {}", jobs.held), format!("afterany:{}", jobs.held));
    let name = jobs.name.as_str();
    for (query, expected) in [
        (M::RequestPing, "return_code: 0"),
        (M::RequestBuildInfo(Default::default()), "/var/spool/slurmd"),
        (M::RequestPartitionInfo(info), "\"main\""),
        (M::RequestNodeInfo(info), "\"n1\""),
        (M::RequestLicenseInfo(info), "ResponseLicenseInfo"),
        (M::RequestJobInfoSingle(job(jobs.held, DETAILS | FINDINGS)), name),
        (M::RequestJobInfoSingle(job(jobs.long, DETAILS)), "time_limit: 60"),
        (M::RequestJobInfoSingle(job(jobs.dependent, FINDINGS)), &dependency),
        (M::RequestJobUserInfo(JobUserInfoRequest { user_id: 0, show_flags: DETAILS }), name),
        (M::RequestJobState(JobStateRequest { job_ids: selected }), &held),
        (M::RequestBatchScript(job(jobs.held, 0)), name),
        (M::RequestJobStepInfo(steps), "ResponseJobStepInfo"),
        (M::RequestShareInfo(Default::default()), "ResponseShareInfo"),
        (M::RequestPriorityFactors(Default::default()), "ResponsePriorityFactors"),
        (M::RequestAssocMgrInfo(associations), "ResponseAssocMgrInfo"),
        (M::RequestStatsInfo(StatsRequest { command_id: 1 }), "ResponseStatsInfo"),
        (M::RequestTopoInfo(Default::default()), "ResponseTopoInfo"),
        (M::RequestFedInfo, "ResponseFedInfo(None)"),
        (M::RequestFrontEndInfo(Default::default()), "ResponseFrontEndInfo"),
        (M::RequestBurstBufferInfo, "ResponseBurstBufferInfo"),
        (M::RequestControlStatus, "ResponseControlStatus"),
    ] {
        expect(client, query, expected).await?;
    }
    // The estimate may be a refusal while nodes are down, but must never create a job.
    let tried = Box::new(client.job("tried", SECOND));
    client.session.request(&M::RequestJobWillRun(tried)).await;
    let created = client.queue().await.into_iter().find(|job| job.name.ends_with("tried"));
    created.map_or(Ok(()), |job| Err(format!("sbatch --test-only created job {}", job.job)))
}
