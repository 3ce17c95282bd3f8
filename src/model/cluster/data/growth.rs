//! Estimates how much job data a command would add.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::{JobId, RequestKey};

use super::{LIST_ITEM_BYTES, record_bytes, step_bytes};
use crate::cluster::pool::Part;
use crate::job::update::changed_spec;
use crate::packing::Packer;
use crate::{
    CLUSTER_VERSION_PACKING, Cluster, Command, Job, JobChanges, JobSpec, StepSpec, TaskAct, TaskSet,
};

/// A step or a copy of stored data up to this size is not counted as growth, so that the jobs of a
/// full cluster can still run and be managed. The limits on their number bound the sum.
const SMALL_BYTES: u64 = 2 << 10;
/// The most that new values of numeric fields add to the encoding of a spec.
const NUMBERS_BYTES: u64 = 32;

/// The job data that a command would add.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DataGrowth {
    /// The user who is charged.
    pub uid: u32,
    /// An estimate of the added bytes.
    pub bytes: u64,
}

fn unless_small(bytes: u64) -> u64 {
    if bytes > SMALL_BYTES { bytes } else { 0 }
}

/// The size of a part with its children.
fn whole_bytes(part: &Part) -> u64 {
    part.bytes() + part.children().iter().map(whole_bytes).sum::<u64>()
}

/// The size of the parsed form of a dependency list.
fn dependency_bytes(text: Option<&str>) -> u64 {
    let conditions = text.into_iter().flat_map(|text| text.split([':', ',', '?']));
    conditions.count() as u64 * LIST_ITEM_BYTES
}

impl Cluster {
    /// The job data that `command` would add; `None` if it adds none or repeats an accepted
    /// request.
    ///
    /// `room` gives the bytes that a user may add. It only saves work: an upper bound is returned
    /// if that fits, and counting stops once the room is exceeded.
    pub fn data_growth(&self, command: &Command, room: impl Fn(u32) -> u64) -> Option<DataGrowth> {
        let (uid, bytes) = self.added_data(&command.operation, &room)?;
        (bytes > 0).then_some(DataGrowth { uid, bytes })
    }

    pub(crate) fn submission_growth(
        &self,
        key: Option<RequestKey>,
        specs: &[JobSpec],
        room: impl Fn(u32) -> u64,
    ) -> Option<(u32, u64)> {
        if key.is_some_and(|key| self.submitted(&key).is_some()) {
            return None;
        }
        let uid = specs.first()?.uid;
        Some((uid, self.new_jobs_bytes(specs, room(uid))))
    }

    pub(crate) fn crontab_growth(
        &self,
        uid: u32,
        text: Option<&str>,
        specs: &[JobSpec],
        room: impl Fn(u32) -> u64,
    ) -> (u32, u64) {
        let text = text.map_or(0, |text| text.len() as u64).saturating_sub(self.crontab_bytes(uid));
        (uid, text + self.new_jobs_bytes(specs, room(uid).saturating_sub(text)))
    }

    pub(crate) fn update_growth(
        &self,
        id: JobId,
        changes: &JobChanges,
        room: impl Fn(u32) -> u64,
    ) -> Option<(u32, u64)> {
        let job = self.job(id)?;
        Some((job.spec.uid, self.update_bytes(&[(job, 0)], changes, room(job.spec.uid))))
    }

    pub(crate) fn hetjob_growth(
        &self,
        leader: JobId,
        act: &TaskAct,
        room: impl Fn(u32) -> u64,
    ) -> Option<(u32, u64)> {
        let TaskAct::Update(changes) = act else { return None };
        let leader = self.job(leader)?;
        let members = leader.het.as_ref()?.members.iter();
        let jobs: Vec<_> = members.filter_map(|id| Some((self.job(*id)?, 0))).collect();
        Some((leader.spec.uid, self.update_bytes(&jobs, changes, room(leader.spec.uid))))
    }

    /// Every pending job of the user may get its own nice value, and thus its own spec.
    pub(crate) fn top_growth(&self, jobs: &[JobId]) -> Option<(u32, u64)> {
        let uid = self.job(*jobs.first()?)?.spec.uid;
        let own = self.pending().filter(|job| job.spec.uid == uid);
        let usage = |job: &Job| self.jobs.pool().usage(uid, &Part::Spec(job.spec.clone()));
        let shared = own.map(usage).filter(|(_, references)| *references > 1);
        Some((uid, shared.map(|(bytes, _)| unless_small(bytes)).sum()))
    }

    pub(crate) fn step_growth(
        &self,
        job: JobId,
        key: Option<RequestKey>,
        spec: &StepSpec,
    ) -> Option<(u32, u64)> {
        let mut running = self.steps.get(&job).into_iter().flat_map(|it| it.running.values());
        if key.is_some() && running.any(|step| step.key == key) {
            return None;
        }
        Some((self.job(job)?.spec.uid, unless_small(step_bytes(spec))))
    }

    fn new_jobs_bytes(&self, specs: &[JobSpec], room: u64) -> u64 {
        let record = |spec: &JobSpec| {
            let partitions = spec.partitions.len().max(1) as u64 * LIST_ITEM_BYTES;
            let burst = spec.requests.burst_buffer.as_ref().map(|text| text.len() as u64);
            let dependencies = dependency_bytes(spec.requests.dependency.as_deref());
            // An array with a burst buffer is divided at once.
            let divided = spec.array.as_ref().filter(|_| burst.is_some());
            let records = divided.map_or(1, |array| u64::from(array.tasks.count()));
            (partitions + dependencies + burst.unwrap_or(0)).saturating_mul(records)
        };
        let records = specs.iter().map(record).fold(0, u64::saturating_add);
        let whole = specs.iter().map(|spec| whole_bytes(&Part::Spec(Arc::new(spec.clone()))));
        let most = records.saturating_add(whole.sum());
        if most <= room {
            return most;
        }
        let packed = self.trial_packing(specs);
        let packed = packed.map(|(specs, packer)| self.missing_bytes(&specs) + packer.new_bytes());
        records.saturating_add(self.missing_bytes(specs).min(packed.unwrap_or(u64::MAX)))
    }

    /// An upper bound on the size of the scripts and environments of `specs` that no job has.
    pub(crate) fn distinct_batch_bytes(&self, specs: &[JobSpec]) -> u64 {
        let packed = self.trial_packing(specs).and_then(|(_, packer)| packer.distinct_bytes());
        self.missing_bytes(specs).min(packed.unwrap_or(u64::MAX))
    }

    /// The size of the parts of `specs` that are not stored.
    fn missing_bytes(&self, specs: &[JobSpec]) -> u64 {
        let (pool, mut seen) = (self.jobs.pool(), BTreeSet::new());
        let part = |spec: &JobSpec| Part::Spec(Arc::new(spec.clone()));
        specs.iter().map(|spec| pool.missing(spec.uid, &part(spec), &mut seen).1).sum()
    }

    /// Packs copies of `specs` as the leader will, if the cluster version allows that.
    fn trial_packing(&self, specs: &[JobSpec]) -> Option<(Vec<JobSpec>, Packer<'_>)> {
        (self.version() >= CLUSTER_VERSION_PACKING).then(|| {
            let (mut specs, mut packer) = (specs.to_vec(), Packer::trial(self));
            specs.iter_mut().for_each(|spec| _ = packer.pack(spec));
            (specs, packer)
        })
    }

    /// The owner of an array, and the growth from dividing and updating the selected tasks.
    pub(crate) fn tasks_growth(
        &self,
        array: JobId,
        tasks: Option<&TaskSet>,
        act: &TaskAct,
        room: impl Fn(u32) -> u64,
    ) -> Option<(u32, u64)> {
        let changes = match act {
            TaskAct::Update(changes) => Some(changes),
            TaskAct::Requeue(_) => None,
            TaskAct::Kill { .. } | TaskAct::Suspend { .. } => return None,
        };
        let (mut selected, mut copies) = (Vec::new(), 0u64);
        for job in self.array_index(array)?.records.iter().map(|id| &self.jobs[id]) {
            let membership = job.array.as_ref()?;
            let divided = match (tasks, membership.task) {
                (Some(tasks), Some(task)) if !tasks.contains(task) => continue,
                (None, _) | (Some(_), Some(_)) => 0,
                (Some(tasks), None) => match membership.undivided.common(tasks).count() {
                    0 => continue,
                    all if all == job.tasks_waiting() => 0,
                    some => u64::from(some),
                },
            };
            copies = copies.saturating_add(unless_small(record_bytes(job)).saturating_mul(divided));
            selected.push((job, divided));
        }
        let uid = selected.first()?.0.spec.uid;
        let updates = changes.map_or(0, |it| self.update_bytes(&selected, it, room(uid)));
        Some((uid, copies.saturating_add(updates)))
    }

    /// The growth from updating jobs, each given with the number of tasks that are split off it and
    /// updated in its place.
    fn update_bytes(&self, jobs: &[(&Job, u64)], changes: &JobChanges, room: u64) -> u64 {
        let partitions = changes.partitions.as_ref().map_or(0, |names| names.len() as u64);
        let lists = dependency_bytes(changes.dependency.as_deref()) + partitions * LIST_ITEM_BYTES;
        let records: u64 = jobs.iter().map(|(_, divided)| (*divided).max(1)).sum();
        let mut bytes = unless_small(lists).saturating_mul(records);
        // Jobs that share a spec share the updated spec too.
        let mut updated = BTreeMap::<_, u64>::new();
        let key = |job: &Job| Arc::as_ptr(&job.spec).addr();
        for (job, divided) in jobs {
            *updated.entry(key(job)).or_default() += u64::from(*divided == 0);
        }
        for (job, _) in jobs {
            let Some(count) = updated.remove(&key(job)).filter(|_| bytes <= room) else { continue };
            bytes = bytes.saturating_add(self.spec_update_bytes(job, changes, count));
        }
        bytes
    }

    /// The growth from updating a spec that `leaving` of its jobs give up.
    fn spec_update_bytes(&self, job: &Job, changes: &JobChanges, leaving: u64) -> u64 {
        let (pool, uid) = (self.jobs.pool(), job.spec.uid);
        let mut changed = changed_spec(job, changes);
        if let Some(partitions) = &changes.partitions {
            changed.partitions.clone_from(partitions);
        }
        if changed == *job.spec {
            return 0;
        }
        let (old, new) = (Part::Spec(Arc::clone(&job.spec)), Part::Spec(Arc::new(changed)));
        let (mut before, references) = pool.usage(uid, &old);
        let stays = references > leaving;
        let (mut after, mut copied) = (new.bytes(), if stays { before } else { 0 });
        for (old, new) in old.children().iter().zip(new.children()) {
            if *old != new {
                let (bytes, references) = pool.usage(uid, old);
                (before, after) = (before + bytes, after + new.bytes());
                copied += if stays || references > 1 { bytes } else { 0 };
            }
        }
        let added = after.saturating_sub(before);
        let added = if added > NUMBERS_BYTES { added } else { 0 };
        added + unless_small(copied.saturating_sub(before.saturating_sub(after)))
    }
}
