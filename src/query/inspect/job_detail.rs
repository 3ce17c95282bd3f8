//! One job in detail, and why it is pending.

use flurm_base::JobId;
use flurm_ctld::explain::{Explanation, JobExplanation};
use flurm_ctld::{Found, Target};
use flurm_model::{Cluster, Job, JobBase, Step};
use flurm_wire::records::StepInfo;
use flurm_wire::{NO_VAL, Text};

use super::query::{CountQuery, ErrorKind, ListQuery, PAGE_MAX, QueryError, Selection};
use super::reply::{Attribute, JobDetail};
use super::rows::StepRow;
use super::session::{Resource, Session, Viewer};
use super::table::{Table, shortened};
use super::{jobs, names, page, scan};

/// The jobs that a job ID expression selects.
pub(crate) struct Named<'a> {
    pub(crate) job: &'a Job,
    /// The task, if it is one of the pending tasks of `job`.
    task: Option<u32>,
    /// Whether it names an array or hetjob as a whole.
    pub(crate) is_whole: bool,
}

impl<'a> Named<'a> {
    /// Resolves `id` without checking access. A list of tasks names the whole array.
    pub(crate) fn find(cluster: &'a Cluster, id: &str) -> Result<Option<Self>, QueryError> {
        let target = Target::parse(id, cluster.settings().array_size_max()).map_err(|_| {
            let id = shortened(id);
            QueryError::invalid(format!("`{id}` is not a job ID such as 12, 12_3 or 12+1"))
        })?;
        let Ok((found, job)) = target.find(cluster) else { return Ok(None) };
        Ok(match found {
            Found::Job(_) | Found::First(_) => Some(Self { job, task: None, is_whole: false }),
            Found::Het(_) => Some(Self { job, task: None, is_whole: true }),
            Found::Tasks(array, Some(tasks)) if tasks.count() == 1 => {
                tasks.first().and_then(|task| Self::task(cluster, array, task))
            }
            Found::Tasks(array, _) => {
                Some(Self { job: cluster.job(array).unwrap_or(job), task: None, is_whole: true })
            }
        })
    }

    fn task(cluster: &'a Cluster, array: JobId, task: u32) -> Option<Self> {
        if let Some(own) = cluster.array_index(array)?.tasks.get(&task) {
            return Some(Self { job: cluster.job(*own)?, task: None, is_whole: false });
        }
        let job = cluster.job(array)?;
        let is_pending = job.array.as_ref()?.undivided.contains(task);
        is_pending.then_some(Self { job, task: Some(task), is_whole: false })
    }

    /// Like [`Self::find`]. A job that the caller may not see fails like one that does not exist.
    fn visible(viewer: &Viewer<'a>, id: &str) -> Result<Self, QueryError> {
        let named = Self::find(viewer.cluster, id)?;
        named.filter(|named| viewer.visibility.job(named.job)).ok_or_else(|| not_found(id))
    }

    pub(crate) fn id(&self) -> String {
        match self.task {
            Some(task) => format!("{}_{task}", self.job.id),
            None => names::job_id(self.job),
        }
    }
}

pub(super) fn not_found(id: &str) -> QueryError {
    let text =
        format!("job {} not found; sacct shows jobs that ended earlier", shortened(id.trim()));
    QueryError::new(ErrorKind::NotFound, text)
}

pub(super) fn detail(session: &Session<'_>, id: &str) -> Result<JobDetail, QueryError> {
    let (mut detail, whole, is_pending) = session.read(|viewer| {
        let named = Named::visible(viewer, id)?;
        let whole = named.is_whole.then(|| jobs::leading_id(named.job));
        Ok::<_, QueryError>((of_record(viewer, &named), whole, named.job.base == JobBase::Pending))
    })?;
    if is_pending {
        let is_shown = |one: &JobExplanation| one.pending && one.job_id == detail.job.job_id;
        detail.explanation =
            explain(session, &detail.job.query_id)?.jobs.into_iter().find(is_shown);
    }
    if let Some(id) = whole {
        let selection = Selection { filter: format!("id={id}"), all: true, ..Selection::default() };
        let by_state = CountQuery { selection: selection.clone(), by: Some("state".to_owned()) };
        detail.member_states = scan::count::<Job>(session, &by_state)?.groups;
        let members = ListQuery { selection, ..ListQuery::default() };
        detail.members = Some(page::list::<Job>(session, &members, |_, _| true, "id")?);
    }
    Ok(detail)
}

/// Explains why the jobs that `id` names are pending. The scheduling passes take no turn at the
/// state.
pub(super) fn explain(session: &Session<'_>, id: &str) -> Result<Explanation, QueryError> {
    let _one_copy_at_a_time = session.state.acquire(Resource::Scheduler);
    let work = session.read(|viewer| viewer.view.explain_prepare_id(id, viewer.visibility));
    let work = work.map_err(|error| QueryError::new(ErrorKind::NotFound, error.to_string()))?;
    let done = work.compute();
    Ok(session.read(|viewer| viewer.view.explain_finish(done, viewer.visibility)))
}

fn of_record(viewer: &Viewer<'_>, named: &Named<'_>) -> JobDetail {
    let mut row = named.job.row(viewer);
    if named.task.is_some() {
        (row.id, row.query_id, row.count) = (named.id(), named.id(), 1);
    }
    let (steps, steps_total) = steps(viewer, named.job, &row.id);
    JobDetail {
        job: row,
        attributes: attributes(viewer, named.job),
        steps,
        steps_total,
        explanation: None,
        members: None,
        member_states: Vec::new(),
    }
}

/// Omits `SubmitLine`, which can hold a script (`--wrap`) and variables (`--export`).
fn attributes(viewer: &Viewer<'_>, job: &Job) -> Vec<Attribute> {
    let info = viewer.view.job(job);
    let restarts = (job.restarts > 0).then(|| Text::from(job.restarts.to_string()));
    let nice = (job.spec.nice != 0).then(|| Text::from(job.spec.nice.to_string()));
    set_attributes([
        ("Dependency", &info.dependency),
        ("Reservation", &info.resv_name),
        ("Features", &info.features),
        ("Licenses", &info.licenses),
        ("ReqTRES", &info.tres_req_str),
        ("AllocTRES", &info.tres_alloc_str),
        ("TresPerJob", &info.tres_per_job),
        ("TresPerNode", &info.tres_per_node),
        ("TresPerSocket", &info.tres_per_socket),
        ("TresPerTask", &info.tres_per_task),
        ("ReqNodeList", &info.req_nodes),
        ("ExcNodeList", &info.exc_nodes),
        ("BatchHost", &info.batch_host),
        ("FailedNode", &info.failed_node),
        ("AllocNode", &info.alloc_node),
        ("Restarts", &restarts),
        ("Nice", &nice),
        ("WCKey", &info.wckey),
        ("MCS_label", &info.mcs_label),
        ("Command", &info.command),
        ("WorkDir", &info.work_dir),
        ("StdIn", &info.std_in.as_deref().map(|name| file_path(job, name))),
        ("StdOut", &info.std_out.as_deref().map(|name| file_path(job, name))),
        ("StdErr", &info.std_err.as_deref().map(|name| file_path(job, name))),
        ("Comment", &info.comment),
        ("AdminComment", &info.admin_comment),
        ("SystemComment", &info.system_comment),
    ])
}

/// Returns the path of a standard stream. Symbols whose value is not known yet stay.
fn file_path(job: &Job, pattern: &str) -> Text {
    let (array, task) = flurm_ctld::array_numbers(job).unwrap_or((job.id.0, NO_VAL));
    let name = flurm_base::file_pattern::expand(pattern, |letter, width| {
        let number = |value: u32| Some(format!("{value:0width$}"));
        match letter {
            '%' => Some("%".to_owned()),
            'j' | 'J' => number(job.id.0),
            'A' => number(array),
            'a' | 'b' if job.array.is_some() && task == NO_VAL => None,
            'a' => number(task),
            'b' => number(task % 10),
            'n' | 't' => number(0),
            'r' => number(job.restarts.into()),
            's' => Some("batch".to_owned()),
            'S' => Some(flurm_wire::token::sluid_text(job.attempt.0)),
            'N' => Some(job.allocation.as_ref()?.batch_host().to_string()),
            'u' => job.spec.user_name.clone(),
            'x' => Some(job.spec.name.clone()),
            _ => None,
        }
    });
    let dir = job.spec.work_dir.trim_end_matches('/');
    let path = if pattern.starts_with('/') { name } else { format!("{dir}/{name}") };
    Text::from(&*flurm_ctld::clipped(&path))
}

/// Keeps the fields that have a value.
pub(super) fn set_attributes<'a>(
    fields: impl IntoIterator<Item = (&'a str, &'a Option<Text>)>,
) -> Vec<Attribute> {
    let attribute = |(name, value): (&str, &Option<Text>)| {
        let value = value.as_deref().filter(|value| !value.is_empty())?;
        Some(Attribute { name: name.to_owned(), value: value.to_owned() })
    };
    fields.into_iter().filter_map(attribute).collect()
}

/// Returns the first steps and the number of all.
fn steps(viewer: &Viewer<'_>, job: &Job, id: &str) -> (Vec<StepRow>, usize) {
    let batch = viewer.view.batch_step(job).filter(|_| jobs::is_running(job) && job.is_batch());
    let implicit = |info: StepInfo| {
        let name = info.name.unwrap_or_default();
        StepRow {
            id: format!("{id}.{name}"),
            name,
            nodelist: info.nodes.unwrap_or_default(),
            tasks: info.num_tasks,
            cpus: info.num_cpus,
            start_time: info.start_time.0,
        }
    };
    let explicit = |step: &Step| StepRow {
        id: match step.is_interactive() {
            true => format!("{id}.interactive"),
            false => format!("{id}.{}", step.number),
        },
        name: shortened(if step.spec.name.is_empty() { &job.spec.name } else { &step.spec.name }),
        nodelist: viewer.host_list(step.parts.iter().map(|part| &part.node)),
        tasks: step.spec.tasks,
        cpus: step.cpus(),
        start_time: step.start.secs(),
    };
    let mut rows: Vec<_> =
        batch.into_iter().chain(viewer.view.extern_step(job)).map(implicit).collect();
    let running = viewer.cluster.steps_of(job.id).map(|steps| &steps.running);
    let total = rows.len() + running.map_or(0, |running| running.len());
    let room = PAGE_MAX - rows.len();
    rows.extend(running.into_iter().flat_map(|running| running.values()).take(room).map(explicit));
    (rows, total)
}
