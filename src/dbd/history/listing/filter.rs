//! The conditions of a job listing (sacct(1), "DEFAULT TIME WINDOW").

use std::collections::{BTreeMap, BTreeSet};

use flurm_store::{StoreError, Tx};
use flurm_wire::dbd::{JOB_FLAG_NOTSET, JobCond};
use flurm_wire::messages::SelectedStep;
use flurm_wire::{Errno, NO_VAL};

use crate::history::codes::{cond, state};
use crate::history::period::{Period, or_open, seconds};
use crate::history::rows::{Job, Suspension};
use crate::history::terms::{Names, Nodes, Numbers, is_within, items, mentions};
use crate::history::tres;
use crate::{Catalog, Context, Refusal, private};

/// A caller who may see only some jobs.
#[derive(Debug)]
struct Viewer {
    uid: u32,
    name: String,
    coordinated: BTreeSet<String>,
}

/// The key under which a selection is found: a job ID or a SLUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Selector {
    Id(u32),
    Sluid(u64),
}

/// A [`JobCond`] with its defaults applied.
#[derive(Debug)]
pub(super) struct Filter {
    pub(super) now: i64,
    pub(super) start: i64,
    /// The exclusive end of the window; 0 for none.
    pub(super) end: i64,
    pub(super) selected: BTreeMap<Selector, Vec<SelectedStep>>,
    pub(super) users: Numbers,
    pub(super) states: Numbers,
    pub(super) nodes: Nodes,
    pub(super) reservation_names: Names,
    cond: JobCond,
    viewer: Option<Viewer>,
    associations: Numbers,
    groups: Numbers,
    qos: Numbers,
    reasons: Numbers,
    reservations: Numbers,
    accounts: Names,
    names: Names,
    partitions: Names,
    wckeys: Names,
}

impl Filter {
    pub(super) fn new(cx: &Context, catalog: &Catalog, cond: &JobCond) -> Result<Self, Refusal> {
        let is_operator = catalog.is_operator(cx.caller);
        check(cx, cond, is_operator)?;
        let is_private = cx.settings.private_data & private::JOBS != 0
            || cond.flags & (cond::SCRIPT | cond::ENVIRONMENT) != 0;
        let viewer = (is_private && !is_operator).then(|| Viewer {
            uid: cx.caller.uid,
            name: cx.caller.name.clone(),
            coordinated: if cx.settings.disable_coordinators {
                BTreeSet::new()
            } else {
                catalog.coordinated_accounts(cx.caller)
            },
        });
        let mut selected = BTreeMap::<_, Vec<_>>::new();
        for one in items(&cond.step_list) {
            let key = match one.step_id.sluid {
                0 => Selector::Id(one.step_id.job_id),
                sluid => Selector::Sluid(sluid),
            };
            selected.entry(key).or_default().push(one.clone());
        }
        let (start, end) = window(cx, cond);
        Ok(Self {
            now: seconds(cx.now),
            start,
            end,
            selected,
            users: Numbers::new(&cond.userid_list),
            states: Numbers::new(&cond.state_list),
            nodes: Nodes::new(cond.used_nodes.as_deref())?,
            reservation_names: Names::new(&cond.resv_list),
            cond: JobCond { step_list: None, ..cond.clone() },
            viewer,
            associations: Numbers::new(&cond.associd_list),
            groups: Numbers::new(&cond.groupid_list),
            qos: Numbers::new(&cond.qos_list),
            reasons: Numbers::new(&cond.reason_list),
            reservations: Numbers::new(&cond.resvid_list),
            accounts: Names::new(&cond.acct_list),
            names: Names::new(&cond.jobname_list),
            partitions: Names::new(&cond.partition_list),
            wckeys: Names::new(&cond.wckey_list),
        })
    }

    /// Returns whether any of the flags is set.
    pub(super) const fn has(&self, flags: u32) -> bool {
        self.cond.flags & flags != 0
    }

    /// Returns the jobs that match, apart from their nodes.
    pub(super) fn matching(
        &self,
        catalog: &Catalog,
        tx: &mut dyn Tx,
        whole: &BTreeSet<u32>,
        mut jobs: Vec<Job>,
    ) -> Result<Vec<Job>, StoreError> {
        jobs.retain(|job| job.state != state::REVOKED || self.has(cond::DUPLICATES));
        if self.has(cond::RUNAWAY) {
            jobs.retain(|job| job.time_end == 0 && self.states.accepts(job.state));
            return Ok(jobs);
        }
        jobs.retain(|job| {
            self.accepts_fields(job)
                && (self.is_selected(job) || whole.contains(&job.het_job_id))
                && self.is_visible(catalog, job)
        });
        if !self.reservation_names.is_empty() {
            let names = super::view::reservation_names(tx, &jobs)?;
            let mut names = names.iter().map(|name| name.as_deref().unwrap_or_default());
            jobs.retain(|_| names.next().is_some_and(|name| self.reservation_names.accepts(name)));
        }
        let Some(states) = &self.states.0 else {
            jobs.retain(|job| self.is_in_window(job));
            return Ok(jobs);
        };
        let suspensions =
            Suspension::of(tx, jobs.iter().filter(|_| states.contains(&state::SUSPENDED)))?;
        jobs.retain(|job| {
            let own =
                suspensions.get(&(job.job_id, job.time_submit)).map_or(&[][..], Vec::as_slice);
            states.iter().any(|state| self.had_state(job, *state, own))
        });
        Ok(jobs)
    }

    pub(super) fn accepts_nodes(&self, job: &Job) -> bool {
        self.nodes.is_empty() || job.time_start != 0 && self.nodes.accepts(&job.nodes)
    }

    /// Returns the entries of `--jobs` that name `job`.
    pub(super) fn selections<'a>(&'a self, job: &'a Job) -> impl Iterator<Item = &'a SelectedStep> {
        let leader = Some(job.leader_id).filter(|id| *id != 0 && *id != job.job_id);
        let sluid = self.has(cond::DUPLICATES).then_some(job.sluid);
        let keys = [Some(job.job_id), leader].into_iter().flatten().map(Selector::Id);
        let keys =
            keys.chain([Some(job.db_index), sluid].into_iter().flatten().map(Selector::Sluid));
        keys.filter_map(|key| self.selected.get(&key)).flatten().filter(move |one| {
            let id = one.step_id.job_id;
            if one.step_id.sluid != 0 {
                true
            } else if one.array_task_id != NO_VAL {
                (id, one.array_task_id) == (job.array_job_id, job.array_task_id)
            } else if one.het_job_offset != NO_VAL {
                id == job.het_job_id
                    && (one.het_job_offset == job.het_job_offset || self.has(cond::WHOLE_HETJOB))
            } else {
                id == job.job_id || id == job.array_job_id || !self.has(cond::NO_WHOLE_HETJOB)
            }
        })
    }

    fn is_selected(&self, job: &Job) -> bool {
        self.selected.is_empty() || self.selections(job).next().is_some()
    }

    fn is_visible(&self, catalog: &Catalog, job: &Job) -> bool {
        self.viewer.as_ref().is_none_or(|viewer| {
            // A record without a start report has no owner yet.
            job.uid == viewer.uid && job.flags != 0
                || catalog.association(&job.cluster, job.assoc_id).is_some_and(|association| {
                    association.user.as_ref() == Some(&viewer.name)
                        || viewer.coordinated.contains(&association.account)
                })
        })
    }

    fn accepts_fields(&self, job: &Job) -> bool {
        let cond = &self.cond;
        let has_feature = |feature: &String| match feature.as_str() {
            "" => job.features.is_empty(),
            feature => mentions(&job.features, feature),
        };
        let has_flags = match cond.db_flags {
            JOB_FLAG_NOTSET => true,
            0 => job.flags == 0,
            flags => job.flags & flags != 0,
        };
        self.users.accepts(job.uid)
            && self.groups.accepts(job.gid)
            && self.associations.accepts(job.assoc_id)
            && self.qos.accepts(job.qos_id)
            && self.reasons.accepts(job.reason)
            && self.reservations.accepts(job.reservation_id)
            && self.accounts.accepts(job.account.as_deref().unwrap_or_default())
            && self.names.accepts(&job.name)
            && self.partitions.accepts(&job.partition_name)
            && self.wckeys.accepts(&job.wckey)
            && has_flags
            && items(&cond.constraint_list).iter().all(has_feature)
            && is_within(job.node_count.into(), cond.nodes_min, cond.nodes_max)
            && is_within(job.time_limit.into(), cond.timelimit_min, cond.timelimit_max)
            && (cond.cpus_min == 0
                || is_within(
                    tres::count(&job.tres_allocated, tres::CPU),
                    cond.cpus_min,
                    cond.cpus_max,
                ))
    }

    /// The rule without states: jobs that were eligible, or that exist if they are named.
    fn is_in_window(&self, job: &Job) -> bool {
        let lasted = or_open(job.time_end) >= self.start;
        if self.selected.is_empty() {
            lasted && (self.end == 0 || (1..self.end).contains(&job.time_eligible))
        } else {
            self.has(cond::NO_DEFAULT_WINDOW) || lasted && job.time_submit < self.end
        }
    }

    /// Returns whether `job` was in an active state, or reached a final one, within the window.
    fn had_state(&self, job: &Job, wanted: u32, suspensions: &[Suspension]) -> bool {
        let (start, end) = (self.start, or_open(self.end));
        if (self.start, self.end) == (0, 0) {
            return job.state == wanted;
        }
        let lasted = |until: i64| if until == 0 { job.state == wanted } else { start < until };
        match wanted {
            state::PENDING => {
                let until = if job.time_start == 0 { job.time_end } else { job.time_start };
                (1..end).contains(&job.time_eligible) && lasted(until)
            }
            state::RUNNING => (1..end).contains(&job.time_start) && lasted(job.time_end),
            state::SUSPENDED => suspensions
                .iter()
                .any(|row| row.time_start <= end && or_open(row.time_end) >= start),
            _ => job.state == wanted && (start.max(1)..=end).contains(&job.time_end),
        }
    }
}

fn check(cx: &Context, cond: &JobCond, is_operator: bool) -> Result<(), Refusal> {
    let names_jobs = !items(&cond.step_list).is_empty();
    if cond.flags & cond::RUNAWAY != 0 && !is_operator {
        return Err(crate::history::change::runaways_denied());
    }
    if cond.flags & (cond::SCRIPT | cond::ENVIRONMENT) != 0 && !names_jobs {
        let comment = "scripts and environments are shown only for jobs given by ID";
        return Err(Refusal::new(Errno::SLURM_ERROR, comment));
    }
    let end = if cond.usage_end.0 == 0 { seconds(cx.now) } else { seconds(cond.usage_end) };
    let is_too_wide = |limit: u32| end - seconds(cond.usage_start) > i64::from(limit);
    if !names_jobs && !is_operator && cx.settings.query_range_max_s.is_some_and(is_too_wide) {
        return Err(Refusal::new(
            Errno::ESLURM_DB_QUERY_TOO_WIDE,
            "Too wide of a date range in query",
        ));
    }
    Ok(())
}

/// Returns the time window with its defaults.
fn window(cx: &Context, cond: &JobCond) -> (i64, i64) {
    let (mut start, mut end) = (seconds(cond.usage_start), seconds(cond.usage_end));
    if cond.flags & (cond::RUNAWAY | cond::NO_DEFAULT_WINDOW) != 0 {
        return (start, end);
    }
    let (now, has_states) = (seconds(cx.now), !items(&cond.state_list).is_empty());
    if start == 0 && items(&cond.step_list).is_empty() {
        start = if has_states { now } else { Period::Day.start(&cx.settings.zone, now) };
    }
    if end == 0 {
        end = if has_states && start != 0 { start } else { now };
    }
    // The end is exclusive, but an instant and the current second are meant to be included.
    (start, end + i64::from(end == start || end == now))
}
