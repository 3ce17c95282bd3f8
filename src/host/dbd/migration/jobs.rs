//! Copies jobs.
//!
//! A listing by time omits the steps outside its window, and scripts. So jobs are found by their
//! end time, and then read by their IDs.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::slurm::{job_cond, job_state};
use flurm_dbd::history::copy::{
    self, CopiedJob, JobKey, Subject, SuspensionSearch, TIME_MAX, Walk,
};
use flurm_rt::Env;
use flurm_wire::dbd::{JobCond, JobRecord};
use flurm_wire::messages::SelectedStep;
use flurm_wire::{Errno, NO_VAL, Release, StepId, UnixTime};

use super::Run;
use super::error::MigrationError;
use super::records::fitting;
use super::source::{QueryError, Source, list};

/// The flags of a listing without details.
const BRIEF: u32 = job_cond::NO_STEPS | job_cond::NO_TRUNCATION;

const ACTIVE_STATES: [u32; 3] = [0, 1, job_state::SUSPENDED];
/// COMPLETED to OUT_OF_MEMORY, then REQUEUED, RESIZING and REVOKED.
const END_STATES: [u32; 12] = [3, 4, 5, 6, 7, 8, 9, 10, 11, 1 << 10, 1 << 13, 1 << 19];

/// Jobs that are read and stored at once.
const PAGE_JOBS: usize = 250;

/// The counts of one cluster.
#[derive(Default)]
struct Tally {
    jobs: usize,
    /// Jobs whose suspensions are not all at their real times.
    approximated: usize,
    percent: u8,
}

fn key(job: &JobRecord) -> JobKey {
    (job.jobid, job.submit.0)
}

fn cond(cluster: &str, flags: u32, (start, end): (i64, i64)) -> JobCond {
    JobCond {
        cluster_list: Some(vec![cluster.into()]),
        flags: flags
            | job_cond::DUPLICATES
            | job_cond::NO_WHOLE_HETJOB
            | job_cond::NO_DEFAULT_WINDOW,
        usage_start: UnixTime(start),
        usage_end: UnixTime(end),
        ..JobCond::default()
    }
}

fn in_states(states: &[u32], cond: JobCond) -> JobCond {
    JobCond { state_list: Some(states.iter().map(u32::to_string).collect()), ..cond }
}

fn by_id(id: u32) -> SelectedStep {
    SelectedStep { step_id: StepId::job(id), ..SelectedStep::default() }
}

/// Names a task by its index, because the ID of an array would select all its tasks.
fn selector(job: &JobRecord) -> SelectedStep {
    match (job.array_job_id, job.array_task_id) {
        (0, _) | (_, NO_VAL) => by_id(job.jobid),
        (array, array_task_id) => SelectedStep { array_task_id, ..by_id(array) },
    }
}

fn selecting<'a>(jobs: impl IntoIterator<Item = &'a JobRecord>, cond: JobCond) -> JobCond {
    JobCond { step_list: Some(jobs.into_iter().map(selector).collect()), ..cond }
}

fn has_started(job: &JobRecord) -> bool {
    ![0, i64::from(NO_VAL)].contains(&job.start.0)
}

impl<E: Env> Source<E> {
    async fn jobs(&mut self, cond: JobCond) -> Result<Vec<JobRecord>, QueryError> {
        if cond.step_list.as_ref().is_some_and(Vec::is_empty) {
            return Ok(Vec::new());
        }
        list!(self, DbdGetJobsCond(cond) => DbdGotJobs).await
    }
}

/// Fails unless slurmdbd shows the caller everything. Only operators may ask for runaway jobs.
pub(super) async fn check_rights<E: Env>(source: &mut Source<E>) -> Result<(), MigrationError> {
    let probe =
        JobCond { flags: job_cond::RUNAWAY, step_list: Some(vec![by_id(1)]), ..JobCond::default() };
    match source.jobs(probe).await {
        Err(error) if error.errno() == Some(Errno::ESLURM_ACCESS_DENIED) => {
            Err(MigrationError::Unprivileged)
        }
        other => Ok(other.map(drop)?),
    }
}

impl<E: Env> Run<'_, E> {
    pub(super) async fn copy_jobs(
        &mut self,
        cluster: &str,
        active: i64,
    ) -> Result<(), MigrationError> {
        let (earlier, mut tally) =
            (self.checkpoint(cluster, Subject::Jobs).await?, Tally::default());
        // Unfinished jobs come first: one that ends meanwhile is then in the first window.
        let unfinished = self.copy_unfinished(cluster, &mut tally).await?;
        if let Some(earlier) = earlier {
            let name = cluster.to_owned();
            let modified = self.read(move |_, tx| copy::modified_jobs(tx, &name, earlier)).await?;
            self.copy_again(cluster, modified, &mut tally).await?;
        }
        let mut walk = Walk::new(self.began, active, earlier);
        while let Some((from, until)) = walk.window() {
            self.source.refresh().await?;
            let ended = in_states(&END_STATES, cond(cluster, BRIEF, (from, (until - 1).max(1))));
            let Some(listed) = fitting(&mut walk, self.source.jobs(ended).await)? else { continue };
            let checkpoint = walk.advance(listed.len());
            if listed.is_empty() && walk.window().is_some() {
                continue;
            }
            let name = cluster.to_owned();
            let outdated =
                self.read(move |_, tx| copy::outdated(tx, &name, earlier, listed)).await?;
            self.copy_listed(cluster, outdated, &mut tally).await?;
            if let Some(it) = checkpoint {
                self.write(cluster, move |tx, cluster| it.save(tx, cluster, Subject::Jobs)).await?;
            }
            tally.percent = walk.percent().min(99);
        }
        // These have ended outside the windows, or slurmdbd has given their row another key.
        let name = cluster.to_owned();
        let stored = self.read(move |_, tx| copy::unfinished_jobs(tx, &name)).await?;
        self.copy_again(cluster, &stored - &unfinished, &mut tally).await?;
        self.progress(cluster, Subject::Jobs.name(), tally.jobs, 100);
        if tally.approximated != 0 {
            self.omissions.push(format!(
                "the exact times of suspension of {} jobs in cluster {cluster}; their sums are kept",
                tally.approximated
            ));
        }
        Ok(())
    }

    /// Copies the jobs that lack an end time or a final state, and returns their keys.
    async fn copy_unfinished(
        &mut self,
        cluster: &str,
        tally: &mut Tally,
    ) -> Result<BTreeSet<JobKey>, MigrationError> {
        self.source.refresh().await?;
        let mut listed = self.source.jobs(cond(cluster, BRIEF | job_cond::RUNAWAY, (0, 0))).await?;
        listed.retain(|job| !ACTIVE_STATES.contains(&job.state));
        listed.extend(
            self.source.jobs(in_states(&ACTIVE_STATES, cond(cluster, BRIEF, (0, 0)))).await?,
        );
        let keys = listed.iter().map(key).collect();
        self.copy_listed(cluster, listed, tally).await?;
        Ok(keys)
    }

    /// Reads stored jobs again, and removes the unfinished ones that slurmdbd no longer has.
    async fn copy_again(
        &mut self,
        cluster: &str,
        keys: BTreeSet<JobKey>,
        tally: &mut Tally,
    ) -> Result<(), MigrationError> {
        for page in Vec::from_iter(keys).chunks(PAGE_JOBS) {
            let step_list = Some(page.iter().map(|(id, _)| by_id(*id)).collect());
            let named = JobCond { step_list, ..cond(cluster, BRIEF, (0, 0)) };
            let mut listed = self.source.jobs(named).await?;
            let mut gone: BTreeSet<JobKey> = page.iter().copied().collect();
            listed.retain(|job| gone.remove(&key(job)));
            self.copy_listed(cluster, listed, tally).await?;
            if !gone.is_empty() {
                self.write(cluster, move |tx, cluster| {
                    let unfinished = copy::unfinished_jobs(tx, cluster)?;
                    copy::remove_jobs(tx, cluster, &(&gone & &unfinished))
                })
                .await?;
            }
        }
        Ok(())
    }

    async fn copy_listed(
        &mut self,
        cluster: &str,
        mut listed: Vec<JobRecord>,
        tally: &mut Tally,
    ) -> Result<(), MigrationError> {
        // slurmdbd repeats a job for each row of its reservation that matches.
        listed.sort_by_key(key);
        listed.dedup_by_key(|job| key(job));
        while !listed.is_empty() {
            let page = listed.split_off(listed.len().saturating_sub(PAGE_JOBS));
            let mut jobs = Vec::new();
            for mut record in self.details(cluster, page).await? {
                if record.sluid == 0 && self.source.release() >= Release::V24_11 {
                    record.sluid = record.db_index;
                }
                let (suspensions, is_exact) = self.suspensions(cluster, &record).await?;
                tally.approximated += usize::from(!is_exact);
                jobs.push(CopiedJob { record, suspensions });
            }
            tally.jobs += jobs.len();
            self.write(cluster, move |tx, cluster| copy::put_jobs(tx, cluster, jobs)).await?;
            self.progress(cluster, Subject::Jobs.name(), tally.jobs, tally.percent);
        }
        Ok(())
    }

    /// Adds the steps, the script and the environment to listed jobs.
    async fn details(
        &mut self,
        cluster: &str,
        page: Vec<JobRecord>,
    ) -> Result<Vec<JobRecord>, MigrationError> {
        // The record of an array's unstarted tasks has only the array's ID. Its state tells it
        // from most tasks, and it has no steps.
        let mut groups = BTreeMap::<Option<u32>, Vec<&JobRecord>>::new();
        for job in &page {
            let is_rest = job.array_job_id != 0 && job.array_task_id == NO_VAL && !has_started(job);
            groups.entry(is_rest.then_some(job.state)).or_default().push(job);
        }
        let mut read = BTreeMap::new();
        for (state, jobs) in groups {
            let named = |flags| match state {
                Some(state) => in_states(&[state], cond(cluster, flags | BRIEF, (0, 0))),
                None => cond(cluster, flags | job_cond::NO_TRUNCATION, (0, TIME_MAX)),
            };
            let keys: BTreeSet<JobKey> = jobs.iter().map(|job| key(job)).collect();
            let found =
                self.source.jobs(selecting(jobs.iter().copied(), named(job_cond::SCRIPT))).await?;
            read.extend(
                found.into_iter().map(|job| (key(&job), job)).filter(|it| keys.contains(&it.0)),
            );
            // One query cannot return both texts.
            for job in self
                .source
                .jobs(selecting(jobs, named(job_cond::ENVIRONMENT | job_cond::NO_STEPS)))
                .await?
            {
                read.entry(key(&job)).and_modify(|whole: &mut JobRecord| whole.env = job.env);
            }
        }
        // The listing came from the same snapshot. slurmdbd answers a failed query with no jobs.
        let whole = |job: &JobRecord| {
            read.remove(&key(job)).ok_or_else(|| MigrationError::JobMissing {
                job: job.jobid,
                cluster: cluster.to_owned(),
            })
        };
        page.iter().map(whole).collect()
    }

    /// Returns the suspensions of a job, and whether their times are exact.
    async fn suspensions(
        &mut self,
        cluster: &str,
        job: &JobRecord,
    ) -> Result<(Vec<(i64, i64)>, bool), QueryError> {
        let is_suspended = job.state == job_state::SUSPENDED && job.end.0 == 0;
        if !has_started(job) || job.suspended == 0 && !is_suspended {
            return Ok((Vec::new(), true));
        }
        let (start, total) = (job.start.0, i64::from(job.suspended));
        // For an unfinished job this is slurmdbd's time at the listing.
        let end = if job.end.0 == 0 { start + i64::from(job.elapsed) + total } else { job.end.0 };
        let mut within = async |window| {
            let found = self
                .source
                .jobs(selecting([job], cond(cluster, job_cond::NO_STEPS, window)))
                .await?;
            let own = found.iter().find(|other| key(other) == key(job));
            Ok::<_, QueryError>(own.map_or(0, |job| i64::from(job.suspended)))
        };
        // A window counts only the suspensions that have ended and were not purged.
        let ended = within((start, end)).await?;
        let mut search = SuspensionSearch::new((start, end), ended);
        while let Some(window) = search.question() {
            search.answer(within(window).await?);
        }
        let (mut found, is_exact) = search.finish();
        if is_suspended {
            found.push((end - (total - ended).max(0), 0));
        }
        Ok((found, is_exact))
    }
}
