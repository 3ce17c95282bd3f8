//! A recorded workload, and the dependencies between its jobs.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::AddAssign;

use flurm_base::{Span, Time};
use flurm_model::{Amounts, Dependencies, Dependency, DependencyKind, DependencyTasks, Job};
use flurm_sched::{Milestone, Prerequisites, RecordedJob};
use serde::Serialize;

/// Of an array that a job depends on, only this many tasks count: the last to arrive.
const TASKS_MAX: usize = 64;
/// This many unreadable rows are named.
const NAMED_MAX: usize = 1_000;

/// A recorded workload.
#[derive(Default)]
pub(super) struct Workload {
    pub(super) jobs: Vec<RecordedJob>,
    /// Parallel to `jobs`.
    pub(super) records: Vec<Record>,
    pub(super) prerequisites: BTreeMap<usize, Prerequisites>,
    /// The number of jobs with `--dependency`.
    pub(super) dependent: usize,
    /// The further components of hetjobs, by the index of the first.
    pub(super) hetjobs: BTreeMap<usize, Vec<usize>>,
    /// UIDs by user name.
    pub(super) uids: BTreeMap<String, u32>,
    /// Number of jobs skipped because they never ran.
    pub(super) skipped: usize,
    /// Number of jobs skipped because they were still running.
    pub(super) unfinished: usize,
    /// The number of rows that cannot be read, and the places and causes of the first.
    pub(super) unreadable: (usize, Vec<String>),
    /// The columns of sacct that would make the replay more faithful.
    pub(super) missing_columns: Vec<&'static str>,
    /// Whether the record has the cluster of each job.
    pub(super) names_clusters: bool,
    /// How long nodes are `COMPLETING` after a job.
    pub(super) cleanup: Span,
}

/// The accounting fields of a job that are not part of its request.
#[derive(Default)]
pub(super) struct Record {
    pub(super) submitted: Time,
    pub(super) id: Option<u32>,
    /// The IDs of its array and task.
    pub(super) task: Option<(u32, u32)>,
    /// The number of tasks that its array could run at once.
    pub(super) throttle: Option<usize>,
    /// The ID of its hetjob, and its offset.
    pub(super) component: Option<(u32, u32)>,
    /// Its place in the order of submissions. A requeue counts as one.
    pub(super) rank: u32,
    pub(super) allocated: Resources,
    /// The hostlist of its nodes; empty if it is unknown.
    pub(super) nodes: String,
    /// Whether its request was rebuilt from accounting.
    pub(super) is_rebuilt: bool,
    /// Whether it ran in a reservation.
    pub(super) is_reserved: bool,
}

/// A job's allocated TRES. An amount that is not recorded is `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Resources {
    pub(super) nodes: Option<u64>,
    pub(super) cpus: Option<u64>,
    pub(super) memory_mb: Option<u64>,
    /// By TRES name.
    pub(super) gres: Option<BTreeMap<String, u64>>,
}

impl Resources {
    pub(super) fn held_by(job: &Job) -> Self {
        let Amounts { nodes, cpus, memory_mb, mut others, .. } = Amounts::held(job);
        others.retain(|name, _| name.starts_with("gres/"));
        let memory_mb = Some(memory_mb).filter(|mb| *mb > 0);
        Self { nodes: Some(nodes), cpus: Some(cpus), memory_mb, gres: Some(others) }
    }
}

impl AddAssign for Resources {
    fn add_assign(&mut self, other: Self) {
        let sum = |one: Option<u64>, other: Option<u64>| {
            one.into_iter().chain(other).reduce(u64::saturating_add)
        };
        (self.nodes, self.cpus) = (sum(self.nodes, other.nodes), sum(self.cpus, other.cpus));
        self.memory_mb = sum(self.memory_mb, other.memory_mb);
        let own = self.gres.get_or_insert_default();
        other
            .gres
            .into_iter()
            .flatten()
            .for_each(|(name, count)| *own.entry(name).or_default() += count);
    }
}

impl Record {
    /// The job's ID as sacct prints it.
    pub(super) fn name(&self) -> Option<String> {
        let task = self.task.map(|(array, task)| format!("{array}_{task}"));
        let component = || self.component.map(|(first, offset)| format!("{first}+{offset}"));
        task.or_else(component).or_else(|| self.id.map(|id| id.to_string()))
    }

    /// The ID that its submission got.
    fn submission(&self) -> Option<u32> {
        self.task.or(self.component).map(|(id, _)| id).or(self.id)
    }
}

/// The indexes of the jobs so far, by what a dependency can name.
#[derive(Default)]
struct Earlier {
    ids: BTreeMap<u32, usize>,
    tasks: BTreeMap<(u32, u32), usize>,
    arrays: BTreeMap<u32, Vec<usize>>,
    names: BTreeMap<(u32, String), usize>,
    /// The ends of the tasks that hold a place under their array's throttle.
    places: BTreeMap<u32, BinaryHeap<Reverse<(Time, usize)>>>,
}

impl Earlier {
    fn named(&self, dependency: &Dependency, job: &RecordedJob, record: &Record) -> Vec<usize> {
        let (id, own_task) = (dependency.job.0, record.task.map(|(_, task)| task));
        let task = match (dependency.kind, dependency.tasks) {
            (DependencyKind::Singleton, _) => {
                return Vec::from_iter(
                    self.names.get(&(job.spec.uid, job.spec.name.clone())).copied(),
                );
            }
            (DependencyKind::AfterCorr, _) => own_task,
            (_, DependencyTasks::One(task)) => Some(task),
            (_, DependencyTasks::None | DependencyTasks::All) => None,
        };
        match (task.and_then(|task| self.tasks.get(&(id, task))), self.arrays.get(&id)) {
            (Some(at), _) => vec![*at],
            (None, Some(all)) => all.iter().rev().take(TASKS_MAX).copied().collect(),
            (None, None) => Vec::from_iter(self.ids.get(&id).copied()),
        }
    }

    /// The attempt before a requeue, or else the task that made room under the array's throttle.
    fn predecessor(&mut self, at: usize, job: &RecordedJob, record: &Record) -> Option<usize> {
        let attempt = match record.task {
            Some(task) => self.tasks.get(&task),
            None => record.id.and_then(|id| self.ids.get(&id)),
        };
        let in_array = record.task.zip(record.throttle).zip(job.started).and_then(
            |(((array, _), most), start)| {
                let places = self.places.entry(array).or_default();
                let freed = if places.len() >= most.max(1) { places.pop() } else { None };
                places.push(Reverse((start + job.ran, at)));
                freed.map(|Reverse((_, other))| other)
            },
        );
        attempt.copied().or(in_array)
    }

    fn add(&mut self, at: usize, job: &RecordedJob, record: &Record) {
        self.ids.extend(record.id.map(|id| (id, at)));
        if let Some((array, task)) = record.task {
            self.tasks.insert((array, task), at);
            self.arrays.entry(array).or_default().push(at);
        }
        self.names.insert((job.spec.uid, job.spec.name.clone()), at);
    }
}

impl Workload {
    pub(super) fn add(&mut self, job: RecordedJob, record: Record) {
        self.jobs.push(job);
        self.records.push(record);
    }

    pub(super) fn add_unreadable(&mut self, cause: impl FnOnce() -> String) {
        self.unreadable.0 += 1;
        self.unreadable.1.extend((self.unreadable.0 <= NAMED_MAX).then(cause));
    }

    /// Whether the requests were rebuilt from the jobs' allocations.
    pub(super) fn has_allocations(&self) -> bool {
        self.records.iter().any(|it| it.is_rebuilt && it.allocated.gres.is_some())
    }

    /// The CPUs of the job with this index in the record.
    pub(super) fn cpus(&self, at: usize) -> u32 {
        let allocated = self.records[at].allocated.cpus.and_then(|cpus| u32::try_from(cpus).ok());
        allocated.unwrap_or(self.jobs[at].spec.size.cpus_min)
    }

    /// Drops the jobs from before `since`, sorts the others by arrival and resolves their dependencies.
    pub(super) fn finish(&mut self, since: Option<Time>) {
        let all = self.jobs.drain(..).zip(self.records.drain(..));
        let mut all = Vec::from_iter(all.filter(|(_, record)| Some(record.submitted) >= since));
        all.sort_by_key(|(_, it)| (it.submitted, it.submission(), it.task, it.component));
        (0..).zip(&mut all).for_each(|(rank, (_, record))| record.rank = rank);
        all.sort_by_key(|(job, _)| job.arrived);
        (self.jobs, self.records) = all.into_iter().unzip();
        // A job starts after those that it waited for, whatever `Eligible` says.
        let mut order = Vec::from_iter(0..self.jobs.len());
        order.sort_by_key(|at| self.jobs[*at].started);
        let (mut earlier, mut hetjobs) = (Earlier::default(), BTreeMap::<_, Vec<usize>>::new());
        for at in order {
            self.add_prerequisites(at, &mut earlier);
            earlier.add(at, &self.jobs[at], &self.records[at]);
            if let Some((id, _)) = self.records[at].component {
                hetjobs.entry((id, self.records[at].submitted)).or_default().push(at);
            }
        }
        for mut components in hetjobs.into_values().filter(|all| all.len() > 1) {
            components.sort_by_key(|at| self.records[*at].component);
            let first = components.remove(0);
            components.iter().for_each(|at| self.jobs[*at].arrived = self.jobs[first].arrived);
            self.hetjobs.insert(first, components);
        }
    }

    /// Makes a job arrive after those that it waited for. A dependency that the record contradicts is left out.
    fn add_prerequisites(&mut self, at: usize, earlier: &mut Earlier) {
        let (job, record) = (&self.jobs[at], &self.records[at]);
        let condition = |others: Vec<usize>, milestone: Milestone| {
            let time = |at: &usize| {
                let other = &self.jobs[*at];
                Some(
                    other.started?
                        + if milestone == Milestone::Start { Span(0) } else { other.ran },
                )
            };
            let met =
                others.iter().filter_map(time).max().filter(|met| Some(*met) <= job.started)?;
            Some((met, Vec::from_iter(others.into_iter().map(|at| (at, milestone)))))
        };
        let text = job.spec.requests.dependency.as_deref();
        let dependencies = text.and_then(|text| Dependencies::parse(text, u32::MAX).ok().flatten());
        let of_dependency = |one: &Dependency| {
            let is_start = matches!(one.kind, DependencyKind::After { .. });
            condition(
                earlier.named(one, job, record),
                if is_start { Milestone::Start } else { Milestone::End },
            )
        };
        let mut conditions =
            Vec::from_iter(dependencies.iter().flat_map(|it| &it.list).filter_map(of_dependency));
        conditions.sort();
        conditions.truncate(if dependencies.is_some_and(|it| it.any) { 1 } else { usize::MAX });
        let is_dependent = !conditions.is_empty();
        let before = earlier.predecessor(at, job, record);
        conditions.extend(before.and_then(|other| condition(vec![other], Milestone::End)));
        let Some(met) = conditions.iter().map(|(met, _)| record.submitted.max(*met)).max() else {
            return;
        };
        let prerequisites = Prerequisites {
            // A requeue renews the submit time.
            submitted: before.map_or(record.submitted, |other| {
                self.records[other].submitted.min(record.submitted)
            }),
            lag: job.arrived.since(met),
            milestones: conditions.into_iter().flat_map(|(_, all)| all).collect(),
        };
        self.dependent += usize::from(is_dependent);
        self.jobs[at].arrived = job.arrived.max(met);
        self.prerequisites.insert(at, prerequisites);
    }
}
