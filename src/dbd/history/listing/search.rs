//! The choice of indexes for a listing, and the reading of the matching jobs in ID order.

use std::collections::{BTreeMap, BTreeSet};

use flurm_store::{Row, StoreError, Tx};
use flurm_wire::NO_VAL;

use super::filter::Filter;
use crate::Catalog;
use crate::history::codes::cond;
use crate::history::period::or_open;
use crate::history::rows::{Job, PAGE_ROWS, Range, Record, first_rows};

/// Matching records that are kept, so that they need not be read again.
const RECORDS_MAX: usize = if cfg!(test) { 8 } else { 4096 };
/// Matching job IDs that are kept, at about 10 bytes each.
const IDS_MAX: usize = if cfg!(test) { 32 } else { 1 << 20 };
/// More users than this are found faster without the index by user.
const USERS_MAX: usize = 64;
/// Scans in one step.
const SCANS_MAX: usize = 64;
/// Rows that one step collects, or up to twice as many.
const COLLECT_ROWS: usize = if cfg!(test) { 10 } else { PAGE_ROWS };

#[derive(Clone, Debug)]
enum Phase {
    /// Reads the records that the indexes point to. `surplus` is the number of those that matched,
    /// less the others.
    Collect {
        ranges: Vec<Range>,
        ids: BTreeSet<u32>,
        records: Option<BTreeMap<(u32, i64), Job>>,
        surplus: i64,
    },
    /// Reads only the indexes, because most records match and will be read later.
    CollectIds { ranges: Vec<Range>, ids: BTreeSet<u32> },
    /// Reads the jobs with these IDs.
    Fetch(BTreeSet<u32>),
    /// Reads all jobs. The matching records of the last ID wait for the rest of them.
    Walk { range: Range, waiting: Vec<Job> },
}

/// The progress of a listing within one cluster.
#[derive(Clone, Debug)]
pub(super) struct Search {
    cluster: String,
    /// The heterogeneous jobs that are selected through one of their components.
    whole: BTreeSet<u32>,
    phase: Phase,
}

impl Search {
    pub(super) fn new(
        filter: &Filter,
        tx: &mut dyn Tx,
        cluster: String,
    ) -> Result<Self, StoreError> {
        let mut search = Self { phase: walk(&cluster), cluster, whole: BTreeSet::new() };
        let (ranges, found) = if filter.has(cond::RUNAWAY) {
            (vec![Job::unfinished(&search.cluster)], Vec::new())
        } else if filter.selected.is_empty() {
            let Some(ranges) = search.window_ranges(filter, tx)? else { return Ok(search) };
            (ranges, Vec::new())
        } else {
            search.selected_ranges(filter, tx)?
        };
        let ids = found.iter().map(|job| job.job_id).collect();
        let records = found.into_iter().map(|job| ((job.job_id, job.time_submit), job));
        search.phase = Phase::Collect { ranges, ids, records: Some(records.collect()), surplus: 0 };
        Ok(search)
    }

    /// Returns the ranges that cover the time window; `None` if it covers nearly every job.
    fn window_ranges(
        &self,
        filter: &Filter,
        tx: &mut dyn Tx,
    ) -> Result<Option<Vec<Range>>, StoreError> {
        let (from, to) = (filter.start, or_open(filter.end));
        if let Some(users) = filter.users.0.as_ref().filter(|users| users.len() <= USERS_MAX) {
            let of_user =
                |uid: &u32| self.range("by_user", vec![(*uid).into()]).overlapping(from, to);
            return Ok(Some(users.iter().flat_map(of_user).collect()));
        }
        let all = Job::by_end(&self.cluster);
        if to >= filter.now && first_rows(tx, all.ended_before(from), 1)?.is_empty() {
            return Ok(None);
        }
        Ok(Some(all.overlapping(from, to)))
    }

    /// Returns the jobs with the selected IDs, and the ranges of their tasks and components.
    fn selected_ranges(
        &mut self,
        filter: &Filter,
        tx: &mut dyn Tx,
    ) -> Result<(Vec<Range>, Vec<Job>), StoreError> {
        let (mut ranges, mut ids, mut leaders) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for one in filter.selected.values().flatten() {
            let id = one.step_id.job_id;
            if one.step_id.sluid != 0 {
                let range = self.range("by_db_index", vec![one.step_id.sluid.into()]);
                ids.extend(range.last::<Job>(tx)?.map(|job| job.job_id));
            } else if one.array_task_id != NO_VAL {
                ranges.push(self.range("by_leader", vec![id.into(), one.array_task_id.into()]));
            } else if one.het_job_offset != NO_VAL {
                leaders.insert(id);
            } else {
                ids.insert(id);
            }
        }
        let found = Job::get_many(tx, &Job::prefixes(&self.cluster, ids.iter().copied()))?;
        for job in &found {
            ids.remove(&job.job_id);
            if job.leader_id == job.job_id {
                leaders.insert(job.job_id);
            }
            if job.het_job_id != 0 && filter.has(cond::WHOLE_HETJOB) {
                self.whole.insert(job.het_job_id);
            }
        }
        // An ID without a record may be that of a leader that was purged before its members.
        leaders.extend(ids.iter().chain(&self.whole));
        leaders.remove(&0);
        ranges.extend(leaders.into_iter().map(|id| self.range("by_leader", vec![id.into()])));
        Ok((ranges, found))
    }

    fn range(&self, index: &'static str, mut prefix: Row) -> Range {
        prefix.insert(0, self.cluster.as_str().into());
        Range::indexed(Job::TABLE, index, prefix)
    }

    pub(super) fn is_done(&self) -> bool {
        matches!(&self.phase, Phase::Fetch(ids) if ids.is_empty())
    }

    /// Reads about one page, and returns the next matching records with all of their job IDs.
    pub(super) fn advance(
        &mut self,
        filter: &Filter,
        catalog: &Catalog,
        tx: &mut dyn Tx,
    ) -> Result<Vec<Job>, StoreError> {
        let matching = |tx: &mut dyn Tx, jobs| filter.matching(catalog, tx, &self.whole, jobs);
        match &mut self.phase {
            Phase::Collect { ranges, ids, records, surplus } => {
                let read = read_ranges(ranges, |range| range.rows(tx, COLLECT_ROWS))?;
                let read = read.into_iter().map(Job::from_row).collect::<Result<Vec<_>, _>>()?;
                let (is_complete, count) = (ranges.is_empty(), read.len());
                let read = matching(tx, read)?;
                *surplus += 2 * read.len() as i64 - count as i64;
                ids.extend(read.iter().map(|job| job.job_id));
                if let Some(kept) = records {
                    kept.extend(read.into_iter().map(|job| ((job.job_id, job.time_submit), job)));
                }
                if let Some(kept) = records.take_if(|kept| is_complete || kept.len() > RECORDS_MAX)
                    && kept.len() <= RECORDS_MAX
                {
                    self.phase = Phase::Fetch(BTreeSet::new());
                    return matching(tx, kept.into_values().collect());
                }
                if ids.len() > IDS_MAX {
                    self.phase = walk(&self.cluster);
                } else if is_complete {
                    self.phase = Phase::Fetch(std::mem::take(ids));
                } else if records.is_none() && *surplus > 0 {
                    let (ranges, ids) = (std::mem::take(ranges), std::mem::take(ids));
                    self.phase = Phase::CollectIds { ranges, ids };
                }
                Ok(Vec::new())
            }
            Phase::CollectIds { ranges, ids } => {
                ids.extend(read_ranges(ranges, |it| it.keys::<u32>(tx, "job_id", COLLECT_ROWS))?);
                if ids.len() > IDS_MAX {
                    self.phase = walk(&self.cluster);
                } else if ranges.is_empty() {
                    self.phase = Phase::Fetch(std::mem::take(ids));
                }
                Ok(Vec::new())
            }
            Phase::Fetch(ids) => {
                let page = std::iter::from_fn(|| ids.pop_first()).take(PAGE_ROWS);
                let jobs = Job::get_many(tx, &Job::prefixes(&self.cluster, page))?;
                matching(tx, jobs)
            }
            Phase::Walk { range, waiting } => {
                let page: Vec<Job> = range.page(tx)?;
                let last = page.last().map(|job| job.job_id);
                let mut jobs = std::mem::take(waiting);
                jobs.extend(matching(tx, page)?);
                if range.is_done() {
                    self.phase = Phase::Fetch(BTreeSet::new());
                } else {
                    *waiting = jobs.split_off(jobs.partition_point(|job| Some(job.job_id) < last));
                }
                Ok(jobs)
            }
        }
    }
}

fn walk(cluster: &str) -> Phase {
    Phase::Walk { range: Range::of(Job::TABLE, vec![cluster.into()]), waiting: Vec::new() }
}

/// Reads about one page from `ranges`, and removes those that are exhausted.
fn read_ranges<T>(
    ranges: &mut Vec<Range>,
    mut page: impl FnMut(&mut Range) -> Result<Vec<T>, StoreError>,
) -> Result<Vec<T>, StoreError> {
    let mut jobs = Vec::new();
    for _ in 0..SCANS_MAX {
        let Some(range) = ranges.last_mut().filter(|_| jobs.len() < COLLECT_ROWS) else { break };
        jobs.extend(page(range)?);
        ranges.pop_if(|range| range.is_done());
    }
    Ok(jobs)
}
