//! The rows that a run of reports reads and changes.

use std::collections::{BTreeMap, BTreeSet};

use flurm_store::{Row, StoreError, Tx};
use flurm_wire::dbd::{DbdMessage, JobStart, Packed};

use super::texts::Texts;
use crate::Context;
use crate::history::rollup::Changes;
use crate::history::rows::{Job, Record, Step, TextKind};
use crate::history::terms::items;

/// A row and its stored value.
pub(super) struct Tracked<R> {
    pub(super) stored: Option<R>,
    pub(super) row: R,
}

impl<R: Clone + PartialEq> Tracked<R> {
    pub(super) fn stored(row: R) -> Self {
        Self { stored: Some(row.clone()), row }
    }

    pub(super) const fn new(row: R) -> Self {
        Self { stored: None, row }
    }

    pub(super) fn is_changed(&self) -> bool {
        self.stored.as_ref() != Some(&self.row)
    }
}

/// A write-back cache of one cluster's jobs, steps and texts.
pub(in crate::history) struct Batch<'a> {
    pub(super) cx: Context<'a>,
    pub(super) tx: &'a mut dyn Tx,
    pub(super) cluster: String,
    /// All records of a job ID, by submit time.
    pub(super) jobs: BTreeMap<u32, BTreeMap<i64, Tracked<Job>>>,
    /// The steps with a job ID and a step ID, in all components and attempts.
    pub(super) steps: BTreeMap<(u32, i32), Vec<Tracked<Step>>>,
    pub(super) texts: Texts,
    pub(super) changes: Changes,
}

/// The keys that reports name.
#[derive(Default)]
struct Keys<'m> {
    jobs: BTreeSet<u32>,
    steps: BTreeSet<(u32, i32)>,
    texts: BTreeSet<(TextKind, &'m str)>,
}

impl<'m> Keys<'m> {
    fn add(&mut self, message: &'m DbdMessage) {
        use DbdMessage as M;
        match message {
            M::DbdJobStart(start) => self.add_start(start),
            M::DbdJobComplete(report) => self.jobs.extend([report.job_id]),
            M::DbdJobSuspend(report) => self.jobs.extend([report.job_id]),
            M::DbdJobHeavy(heavy) => self.add_texts(&heavy.script_hash, &heavy.env_hash),
            M::DbdStepStart(report) => self.add_step(report.step_id),
            M::DbdStepComplete(report) => self.add_step(report.step_id),
            M::DbdSendMultJobStart(list) => {
                items(&list.records).iter().for_each(|start| self.add_start(start));
            }
            M::DbdSendMultMsg(list) => {
                for packed in items(&list.records) {
                    if let Packed::Message(message) = packed {
                        self.add(message);
                    }
                }
            }
            _ => {}
        }
    }

    fn add_start(&mut self, start: &'m JobStart) {
        self.jobs.insert(start.job_id);
        self.add_texts(&start.script_hash, &start.env_hash);
    }

    fn add_step(&mut self, id: flurm_wire::StepId) {
        self.jobs.insert(id.job_id);
        self.steps.insert((id.job_id, id.step_id.cast_signed()));
    }

    fn add_texts(&mut self, script: &'m Option<String>, environment: &'m Option<String>) {
        for (kind, hash) in TextKind::ALL.into_iter().zip([script, environment]) {
            self.texts.extend(hash.as_deref().map(|hash| (kind, hash)));
        }
    }
}

impl<'a> Batch<'a> {
    pub(in crate::history) fn new(cx: &Context<'a>, tx: &'a mut dyn Tx, cluster: &str) -> Self {
        Self {
            cx: *cx,
            tx,
            cluster: cluster.to_owned(),
            jobs: BTreeMap::new(),
            steps: BTreeMap::new(),
            texts: Texts::default(),
            changes: Changes::default(),
        }
    }

    pub(super) fn prefetch(&mut self, messages: &[DbdMessage]) -> Result<(), StoreError> {
        let mut keys = Keys::default();
        messages.iter().for_each(|message| keys.add(message));
        self.load_jobs(keys.jobs)?;
        self.load_steps(keys.steps)?;
        self.texts.load(self.tx, &self.cluster, keys.texts)
    }

    /// Reads the jobs that are not cached yet.
    pub(in crate::history) fn load_jobs(
        &mut self,
        ids: impl IntoIterator<Item = u32>,
    ) -> Result<(), StoreError> {
        let ids: BTreeSet<u32> = ids.into_iter().filter(|id| !self.jobs.contains_key(id)).collect();
        self.jobs.extend(ids.iter().map(|id| (*id, BTreeMap::new())));
        for job in Job::get_many(self.tx, &Job::prefixes(&self.cluster, ids))? {
            self.jobs.entry(job.job_id).or_default().insert(job.time_submit, Tracked::stored(job));
        }
        Ok(())
    }

    /// Reads the steps that are not cached yet.
    pub(super) fn load_steps(
        &mut self,
        ids: impl IntoIterator<Item = (u32, i32)>,
    ) -> Result<(), StoreError> {
        let mut prefixes: Vec<Row> = Vec::new();
        for (job, step) in ids {
            self.steps.entry((job, step)).or_insert_with(|| {
                prefixes.push(vec![
                    self.cluster.as_str().into(),
                    job.into(),
                    i64::from(step).into(),
                ]);
                Vec::new()
            });
        }
        for step in Step::get_many(self.tx, &prefixes)? {
            self.steps.entry((step.job_id, step.step_id)).or_default().push(Tracked::stored(step));
        }
        Ok(())
    }

    /// Returns the records of a job ID that was loaded, oldest first.
    pub(in crate::history) fn attempts(
        &self,
        job_id: u32,
    ) -> impl DoubleEndedIterator<Item = &Job> {
        self.jobs.get(&job_id).into_iter().flat_map(BTreeMap::values).map(|job| &job.row)
    }

    /// Returns a record of a job ID that was loaded, and creates it if it is missing.
    pub(in crate::history) fn job(&mut self, job_id: u32, submit: i64) -> &mut Job {
        let attempts = self.jobs.entry(job_id).or_default();
        let blank = || Tracked::new(super::jobs::blank(&self.cluster, job_id, submit));
        &mut attempts.entry(submit).or_insert_with(blank).row
    }

    /// Writes the changed rows, marks the hours that they change, and empties the cache.
    pub(in crate::history) fn save(&mut self) -> Result<(), StoreError> {
        let mut changed = Vec::new();
        for mut job in std::mem::take(&mut self.jobs).into_values().flat_map(BTreeMap::into_values)
        {
            job.row.derive();
            if job.is_changed() {
                self.changes.job(job.stored.as_ref(), &job.row);
                job.row.put(self.tx)?;
                changed.push(job.row);
            }
        }
        for step in std::mem::take(&mut self.steps).into_values().flatten() {
            if step.is_changed() {
                step.row.put(self.tx)?;
            }
        }
        std::mem::take(&mut self.texts).save(self.tx, &self.cluster, &changed)?;
        std::mem::take(&mut self.changes).save(&self.cx, self.tx, &self.cluster)
    }
}
