//! Replays a submission: admission, selection and the views of the job.

use flurm_base::JobId;
use flurm_model::JobBase;
use flurm_wire::messages::JobQuery;
use flurm_wire::records::JobInfo;
use flurm_wire::{Errno, JobRef, Message};

use super::leader::Leader;
use super::{Replay, adopt, fields};
use crate::difference::Stage;

/// `SHOW_ALL | SHOW_DETAIL`.
const SHOW_DETAIL: u16 = 3;
/// The results of a submission that depend on node selection.
const OF_SELECTION: [Errno; 3] = [
    Errno::SLURM_SUCCESS,
    Errno::ESLURM_NODES_BUSY,
    Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE,
];

fn state(job: &JobInfo) -> String {
    match fields::base_state(job) {
        state if state == JobBase::Pending.number() => "pending".into(),
        state if state == JobBase::Running.number() => "running".into(),
        state => format!("state {state}"),
    }
}

fn subject(job_id: u32) -> String {
    format!("job {job_id}")
}

impl Replay<'_> {
    pub(super) fn submit(&mut self, request: &Message, mut slurm: Message, records: &[JobInfo]) {
        self.stage = Stage::Admission;
        let id = records.first().map(JobInfo::job_number);
        if let Some(id) = id.filter(|id| *id != self.leader.cluster.job_id_next()) {
            self.leader = self.leader.numbering_from(id).expect("a consistent state");
        }
        let flurm = self.leader.request(self.user, request);
        if [&slurm, &flurm].iter().all(|reply| OF_SELECTION.contains(&fields::errno(reply))) {
            self.stage = Stage::Allocation;
        }
        self.in_sync = self.compare_errno("job", &slurm, &flurm);
        if !self.in_sync || fields::errno(&slurm) != Errno::SLURM_SUCCESS {
            return;
        }
        self.stage = Stage::Allocation;
        self.leader.schedule();
        self.in_sync = self.compare_selection(records);
        if !self.in_sync {
            return;
        }
        self.stage = Stage::View;
        for slurm in records {
            let (flurm, subject) = (self.record(slurm), subject(slurm.job_number()));
            let [expected, actual] = [slurm, &flurm].map(fields::job);
            self.differences.fields((Stage::View, &subject), &expected, &actual);
        }
        for slurm in flurm_ctld::allocations_in(&mut slurm).iter().filter(|it| it.node_cnt > 0) {
            let id = slurm.step_id.job_id;
            let flurm = self.leader.view().allocation(self.leader.job(JobId(id)));
            // An srun whose step fails ends before its job is listed. Only this reply shows where
            // it ran, which is too little to adopt.
            if records.is_empty() {
                let [expected, actual] = [slurm, &flurm].map(fields::granted);
                if !self.differences.fields((Stage::Allocation, &subject(id)), &expected, &actual) {
                    self.in_sync = false;
                    return;
                }
            }
            let [expected, actual] = [slurm, &flurm].map(fields::allocation);
            self.differences.fields((Stage::View, &subject(id)), &expected, &actual);
        }
    }

    /// Returns FLURM's record of the same job.
    fn record(&mut self, slurm: &JobInfo) -> JobInfo {
        let id = slurm.job_number();
        let query = JobQuery { job: JobRef::job(id), show_flags: SHOW_DETAIL };
        let reply = self.leader.request(self.user, &Message::RequestJobInfoSingle(query));
        let Message::ResponseJobInfo(listing) = reply else { panic!("no job record: {reply:?}") };
        listing.jobs.into_iter().find(|job| job.job_number() == id).expect("the job is listed")
    }

    /// Compares the requests and allocations. Adopts Slurm's allocation where it differs, and
    /// returns whether that succeeded.
    fn compare_selection(&mut self, records: &[JobInfo]) -> bool {
        let mut jobs: Vec<_> = self.leader.running().cloned().collect();
        let mut agrees = true;
        for slurm in records {
            let (flurm, subject) = (self.record(slurm), subject(slurm.job_number()));
            let place = (Stage::Allocation, subject.as_str());
            if !self.differences.field(place, "state", &state(slurm), &state(&flurm)) {
                return false;
            }
            let [expected, actual] = [slurm, &flurm].map(fields::request);
            self.differences.fields((Stage::Admission, &subject), &expected, &actual);
            let Some(job) = jobs.iter_mut().find(|job| job.id.0 == slurm.job_number()) else {
                continue;
            };
            let adopted = adopt::with_resources(&self.leader.cluster, job, slurm);
            let adopted = adopted.expect("a running job has resources");
            let [mut expected, mut actual] = [slurm, &flurm].map(fields::resources);
            expected.insert("gres", adopt::gres_text(&adopted));
            actual.insert("gres", adopt::gres_text(job));
            if !self.differences.fields(place, &expected, &actual) {
                (*job, agrees) = (adopted, false);
            }
        }
        let (nodes, next) = (self.leader.nodes, self.leader.cluster.job_id_next());
        agrees || Leader::new(nodes, jobs, next).map(|leader| self.leader = leader).is_ok()
    }

    pub(super) fn allocation_info(&mut self, request: &Message, mut slurm: Message) {
        self.stage = Stage::View;
        let mut flurm = self.leader.request(self.user, request);
        self.compare_errno("allocation", &slurm, &flurm);
        let [slurm, flurm] = [&mut slurm, &mut flurm].map(flurm_ctld::allocations_in);
        let [expected, actual] = [slurm.len(), flurm.len()].map(|count| count.to_string());
        self.differences.field((Stage::View, "lookup"), "components", &expected, &actual);
        for (slurm, flurm) in slurm.iter().zip(flurm.iter()) {
            let subject = format!("lookup of job {}", slurm.step_id.job_id);
            let [expected, actual] = [slurm, flurm].map(fields::allocation);
            self.differences.fields((Stage::View, &subject), &expected, &actual);
        }
    }
}
