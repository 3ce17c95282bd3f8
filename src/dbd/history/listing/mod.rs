//! The listing of jobs for sacct.
//!
//! Jobs are listed by ID, because that is how earlier attempts are recognized, but the indexes find
//! them in another order. So a listing first collects what matches: the records if they are few,
//! else their IDs, and if those are too many as well it walks the whole table. If most records match,
//! the IDs come from the index alone, so that a record is read only once.

mod filter;
mod search;
mod view;

use std::collections::VecDeque;
use std::sync::Arc;

use flurm_store::{StoreError, Tx};
use flurm_wire::dbd::{JobCond, JobRecord};

use super::codes::{cond, state};
use super::rows::Job;
use super::terms;
use crate::{Catalog, Context, Refusal};
use filter::Filter;
use search::Search;

/// Maximum jobs in a page.
const PAGE_JOBS: usize = 512;
/// Maximum jobs in a page with scripts or environments.
const PAGE_JOBS_WITH_TEXT: usize = 16;
/// A page ends with the job that brings it to this many steps.
const PAGE_STEPS: u64 = 4096;

/// A listing of jobs in pages of bounded memory, by cluster, job ID and submit time.
#[derive(Clone, Debug)]
pub struct JobQuery {
    filter: Arc<Filter>,
    clusters: VecDeque<String>,
    search: Option<Search>,
    /// Selected jobs that are not in a page yet.
    ready: VecDeque<Job>,
    /// The last job ID that was selected, and the array or heterogeneous job that it belongs to.
    last: Option<(u32, u32)>,
}

impl JobQuery {
    /// Checks the caller's rights and the filter.
    pub fn new(cx: &Context, catalog: &Catalog, cond: &JobCond) -> Result<Self, Refusal> {
        Ok(Self {
            filter: Arc::new(Filter::new(cx, catalog, cond)?),
            clusters: terms::clusters(catalog, &cond.cluster_list).into(),
            search: None,
            ready: VecDeque::new(),
            last: None,
        })
    }

    /// Returns the next page, which may be empty, or `None` at the end.
    pub fn next_page(
        &mut self,
        catalog: &Catalog,
        tx: &mut dyn Tx,
    ) -> Result<Option<Vec<JobRecord>>, StoreError> {
        let Some(jobs) = self.next_jobs(catalog, tx)? else { return Ok(None) };
        view::records(&self.filter, catalog, tx, jobs).map(Some)
    }

    /// Like [`JobQuery::next_page`], but returns the stored rows, which are of one cluster.
    pub(super) fn next_jobs(
        &mut self,
        catalog: &Catalog,
        tx: &mut dyn Tx,
    ) -> Result<Option<Vec<Job>>, StoreError> {
        if self.ready.is_empty() {
            let mut search = match self.search.take().filter(|search| !search.is_done()) {
                Some(search) => search,
                None => {
                    let Some(cluster) = self.clusters.pop_front() else { return Ok(None) };
                    self.last = None;
                    Search::new(&self.filter, tx, cluster)?
                }
            };
            let found = search.advance(&self.filter, catalog, tx)?;
            self.search = Some(search);
            for attempts in found.chunk_by(|one, other| one.job_id == other.job_id) {
                self.select(attempts);
            }
        }
        let has_text = self.filter.has(cond::SCRIPT | cond::ENVIRONMENT);
        let limit = if has_text { PAGE_JOBS_WITH_TEXT } else { PAGE_JOBS };
        let (mut page, mut steps) = (Vec::new(), 0);
        while page.len() < limit && steps < PAGE_STEPS {
            let Some(job) = self.ready.pop_front() else { break };
            steps += u64::from(job.step_count);
            page.push(job);
        }
        Ok(Some(page))
    }

    /// Selects from the matching records of one job ID, which come oldest first.
    fn select(&mut self, attempts: &[Job]) {
        let Some(latest) = attempts.last() else { return };
        let has_duplicates = self.filter.has(cond::DUPLICATES);
        if !has_duplicates && !self.filter.selected.is_empty() {
            // After job IDs have wrapped, the members of an older job with this ID are duplicates.
            if self.last.is_some_and(|(id, leader)| id == latest.leader_id && leader != id) {
                return;
            }
            self.last = Some((latest.job_id, latest.leader_id));
        }
        let shown = attempts.iter().filter(|job| {
            has_duplicates || job.time_submit == latest.time_submit || job.state == state::RESIZING
        });
        self.ready.extend(shown.filter(|job| self.filter.accepts_nodes(job)).cloned());
    }
}
