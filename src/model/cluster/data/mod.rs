//! The size of job data: the parts of jobs, steps and crontabs whose length users control.
//!
//! `MaxJobDataMB` and `MaxUserJobDataMB` limit it. The fixed size of a record is not included;
//! `MaxJobCount` and `MaxStepCount` bound that.

mod growth;
#[cfg(test)]
mod tests;

use flurm_base::{JobId, codec};
use imbl::OrdMap;

pub use growth::DataGrowth;

use crate::{AskedTres, Cluster, Job, JobSteps, StepSpec};

/// Memory that an item of a list occupies, apart from its text.
pub(crate) const LIST_ITEM_BYTES: u64 = 32;

/// Bytes in all and by user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    all: u64,
    users: OrdMap<u32, u64>,
}

impl Totals {
    /// Adds bytes, or subtracts bytes that were added.
    pub(crate) fn count(&mut self, uid: u32, bytes: u64, add: bool) {
        if bytes == 0 {
            return;
        }
        let user = self.users.entry(uid).or_default();
        for total in [&mut self.all, &mut *user] {
            *total = if add { *total + bytes } else { *total - bytes };
        }
        if *user == 0 {
            self.users.remove(&uid);
        }
    }

    pub(crate) fn all(&self) -> u64 {
        self.all
    }

    fn of(&self, uid: u32) -> u64 {
        self.users.get(&uid).copied().unwrap_or(0)
    }
}

/// The size of the data that a job record holds outside of its spec. Dividing an array copies it.
pub(crate) fn record_bytes(job: &Job) -> u64 {
    let dependencies = job.depends.as_ref().map_or(0, |depends| depends.list.len());
    let items = dependencies + job.partitions.len() + job.licenses.len();
    let burst = job.burst.as_ref().map_or(0, codec::encoded_len);
    items as u64 * LIST_ITEM_BYTES + (burst + job.reason_text.len()) as u64
}

/// The size of the data of a job's running steps and allocation client.
pub(crate) fn steps_bytes(steps: &JobSteps) -> u64 {
    let client = steps.client.as_ref().map_or(0, |client| client.host.len() as u64);
    client + steps.running.values().map(|step| step_bytes(&step.spec)).sum::<u64>()
}

/// Takes constant time, because every change of a step recounts all steps of its job.
pub(crate) fn step_bytes(spec: &StepSpec) -> u64 {
    let AskedTres { cpus_each, memory_each, bind, freq, per_step, per_node, per_socket, per_task } =
        &spec.asked;
    let tres = [cpus_each, memory_each, bind, freq, per_step, per_node, per_socket, per_task];
    let others = [&spec.host, &spec.submit_line, &spec.work_dir, &spec.network, &spec.container];
    let texts = tres.into_iter().chain(others).chain(&spec.std_streams).flatten();
    let text = spec.name.len() + texts.map(String::len).sum::<usize>();
    let nodes = spec.nodes_required.len() + spec.nodes_excluded.len() + spec.nodes_of_tasks.len();
    text as u64 + (nodes + spec.gres.len()) as u64 * LIST_ITEM_BYTES
}

impl Cluster {
    /// The size of all job data, in bytes. What several jobs of a user share counts once.
    pub fn data_bytes(&self) -> u64 {
        let crontabs: usize = self.crontabs.values().map(|crontab| crontab.text.len()).sum();
        self.data_totals().map(Totals::all).iter().sum::<u64>() + crontabs as u64
    }

    /// One user's part of [`Self::data_bytes`].
    pub fn user_data_bytes(&self, uid: u32) -> u64 {
        self.data_totals().iter().map(|it| it.of(uid)).sum::<u64>() + self.crontab_bytes(uid)
    }

    fn data_totals(&self) -> [&Totals; 3] {
        [self.jobs.pool().totals(), self.jobs.texts().totals(), &self.index.data]
    }

    fn crontab_bytes(&self, uid: u32) -> u64 {
        self.crontabs.get(&uid).map_or(0, |crontab| crontab.text.len() as u64)
    }

    /// The UID of a job's owner; 0 if there is no such job.
    pub(crate) fn owner_of(&self, id: JobId) -> u32 {
        self.jobs.get(&id).map_or(0, |job| job.spec.uid)
    }
}
