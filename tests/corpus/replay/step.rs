//! Replays step requests and listings.

use std::collections::BTreeMap;

use flurm_wire::records::StepInfo;
use flurm_wire::{BATCH_STEP, Message, NO_VAL, StepId};

use super::{Replay, fields};
use crate::difference::Stage;

pub(super) fn subject(id: StepId) -> String {
    match (id.step_id, id.step_het_comp) {
        (BATCH_STEP, _) => format!("step {}.batch", id.job_id),
        (step, NO_VAL) => format!("step {}.{}", id.job_id, step.cast_signed()),
        (step, component) => format!("step {}.{step}+{component}", id.job_id),
    }
}

fn listed(reply: Message) -> BTreeMap<String, StepInfo> {
    let Message::ResponseJobStepInfo(listing) = reply else { return BTreeMap::new() };
    listing.steps.into_iter().map(|step| (subject(step.step_id), step)).collect()
}

impl Replay<'_> {
    pub(super) fn create_step(&mut self, request: &Message, slurm: &Message) {
        self.stage = Stage::Step;
        self.step_requests += 1;
        let subject = format!("step request {}", self.step_requests);
        let flurm = self.leader.request(self.user, request);
        self.in_sync = self.compare_errno(&subject, slurm, &flurm);
        let (Message::ResponseJobStepCreate(slurm), Message::ResponseJobStepCreate(flurm)) =
            (slurm, &flurm)
        else {
            return;
        };
        let place = (Stage::Step, subject.as_str());
        let [expected, actual] = [&**slurm, flurm].map(fields::step_share);
        self.in_sync = self.differences.fields(place, &expected, &actual);
        let [expected, actual] = [&**slurm, flurm].map(fields::step_reply);
        if self.differences.fields(place, &expected, &actual) && self.in_sync {
            self.credentials.extend(fields::credential(flurm).map(|body| (slurm.step_id, body)));
        }
    }

    pub(super) fn list_steps(&mut self, request: &Message, slurm: Message) {
        self.stage = Stage::Step;
        let (slurm, flurm) = (listed(slurm), listed(self.leader.request(self.user, request)));
        let [expected, actual] = [&slurm, &flurm].map(|steps| format!("{:?}", steps.keys()));
        self.differences.field((Stage::Step, "listing"), "info.steps", &expected, &actual);
        for (subject, slurm) in &slurm {
            if let Some(flurm) = flurm.get(subject) {
                let [expected, actual] = [slurm, flurm].map(fields::step);
                self.differences.fields((Stage::Step, subject), &expected, &actual);
            }
        }
    }
}
