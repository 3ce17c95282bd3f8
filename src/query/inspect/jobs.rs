//! The fields and rows of jobs.

use flurm_base::slurm::SHOW_ALL;
use flurm_base::{JobId, Span, Time};
use flurm_ctld::{WAITING_FOR_FENCE, shown_state};
use flurm_model::{Amounts, Cluster, Job, JobBase, JobFlags, Limit, Memory, NodeName, Reason};

use super::names;
use super::rows::JobRow;
use super::session::Viewer;
use super::table::{Equality, Field, Table, amount, shortened};
use super::unit::{UNLIMITED, Unit};

impl Table for Job {
    type Key = JobId;
    type Row = JobRow;
    const NOUN: &'static str = "job";
    const FIELDS: &'static [Field<Self>] = FIELDS;

    fn records(cluster: &Cluster, position: u32) -> impl Iterator<Item = (u32, &Self)> {
        cluster.jobs_from(JobId(position)).map(|job| (job.id.0, job))
    }

    fn find<'c>(cluster: &'c Cluster, key: &JobId) -> Option<&'c Self> {
        cluster.job(*key)
    }

    fn key(&self) -> JobId {
        self.id
    }

    fn is_listed(&self, viewer: &Viewer<'_>, all: bool) -> bool {
        viewer.visibility.lists_job(self, if all { SHOW_ALL } else { 0 })
    }

    fn count(&self) -> u64 {
        self.tasks_waiting().max(1).into()
    }

    fn id_suffix(&self) -> u32 {
        let task = self.array.as_ref().and_then(|array| array.task.or(array.undivided.first()));
        task.or(self.het.as_ref().map(|het| het.offset)).unwrap_or(0)
    }

    fn field_work(&self) -> usize {
        let nodes = self.allocation.as_ref().map(|held| held.shares.len());
        let text = self.spec.name.len() + self.spec.comment.as_ref().map_or(0, String::len);
        3 + nodes.unwrap_or(self.spec.size.nodes_min as usize) + text / 16
    }

    fn row_work(&self, cluster: &Cluster) -> usize {
        // This reason lists the unavailable nodes of the partition.
        let lacks_nodes = self.reason == Reason::RequiredNodeNotAvailable;
        let partition = cluster.partition(&self.partition).filter(|_| lacks_nodes);
        let searched = partition.map_or(0, |partition| partition.conf.nodes.len());
        16 * self.field_work() + 8 * searched + self.tasks_waiting() as usize / 8
    }

    fn row(&self, viewer: &Viewer<'_>) -> JobRow {
        let (spec, id) = (&self.spec, names::job_id(self));
        let text = |text: &Option<String>| text.as_deref().map(shortened).unwrap_or_default();
        let partitions: Vec<&str> = partitions(self).collect();
        JobRow {
            job_id: self.id.0,
            query_id: if self.tasks_waiting() > 0 { self.id.to_string() } else { id.clone() },
            id,
            count: self.tasks_waiting().max(1),
            name: shortened(&spec.name),
            user: spec.user_name.clone().unwrap_or_else(|| spec.uid.to_string()),
            uid: spec.uid,
            account: text(&spec.account),
            qos: text(&spec.qos),
            partition: partitions.join(","),
            state: state(viewer, self).to_owned(),
            reason: reason_text(viewer, self),
            priority: viewer.view.priority(self),
            cpus: cpus(self),
            nodes: node_count(viewer, self),
            memory_mb: memory_mb(self),
            gpus: gpus(self),
            nodelist: viewer.host_list(nodes(viewer, self)),
            submit_time: self.submit.secs(),
            start_time: start(viewer, self).map(Time::secs),
            end_time: end(viewer, self).map(Time::secs),
            time_limit_s: seconds(self.time_limit),
            elapsed_s: elapsed(self, viewer.view.now).as_secs(),
            exit_code: exit(self).map(|(status, signal)| format!("{status}:{signal}")),
        }
    }
}

type JobField = Field<Job>;

const FIELDS: &[JobField] = &[
    JobField::number("id", Unit::JobId, |_, job| amount(leading_id(job).0))
        .or(|_, job, word| has_id(job, word))
        .searched(),
    JobField::text("name", Equality::Exact, |_, job, visit| visit(&job.spec.name)).searched(),
    JobField::text("user", Equality::Exact, |_, job, visit| match &job.spec.user_name {
        Some(name) => visit(name),
        None => visit(&job.spec.uid.to_string()),
    })
    .or(|_, job, word| word.parse() == Ok(job.spec.uid))
    .searched(),
    JobField::text("account", Equality::IgnoringCase, |_, job, visit| {
        visit(job.spec.account.as_deref().unwrap_or(""))
    })
    .searched(),
    JobField::text("qos", Equality::IgnoringCase, |_, job, visit| {
        visit(job.spec.qos.as_deref().unwrap_or(""))
    }),
    JobField::text("partition", Equality::Exact, |_, job, visit| partitions(job).any(visit))
        .searched(),
    JobField::text("state", Equality::Keyword(check_state), |viewer, job, visit| {
        visit(state(viewer, job))
    })
    .or(has_state),
    JobField::text("reason", Equality::IgnoringCase, |viewer, job, visit| {
        let is_fenced = viewer.cluster.fences_awaited(job).next().is_some();
        visit(if is_fenced { WAITING_FOR_FENCE } else { job.reason.text() })
    }),
    JobField::text("node", Equality::Hosts, |viewer, job, visit| {
        nodes(viewer, job).any(|name| visit(name))
    }),
    JobField::text("reservation", Equality::Exact, |_, job, visit| {
        visit(job.spec.requests.reservation.as_deref().unwrap_or(""))
    }),
    JobField::text("comment", Equality::Exact, |_, job, visit| {
        visit(job.spec.comment.as_deref().unwrap_or(""))
    }),
    JobField::number("priority", Unit::Count, |viewer, job| amount(viewer.view.priority(job)))
        .slow(),
    JobField::number("cpus", Unit::Count, |_, job| amount(cpus(job))),
    JobField::number("nodes", Unit::Count, |viewer, job| amount(node_count(viewer, job))),
    JobField::number("gpus", Unit::Count, |_, job| amount(gpus(job))).slow(),
    JobField::number("mem", Unit::Megabytes, |_, job| amount(memory_mb(job))),
    JobField::number("exit", Unit::Count, |_, job| amount(exit(job)?.0)),
    JobField::number("restarts", Unit::Count, |_, job| amount(job.restarts)),
    JobField::number("timelimit", Unit::Seconds, |_, job| {
        seconds(job.time_limit).map_or(Some(UNLIMITED), amount)
    }),
    JobField::number("elapsed", Unit::Seconds, |viewer, job| {
        amount(elapsed(job, viewer.view.now).as_secs())
    }),
    JobField::number("wait", Unit::Seconds, |viewer, job| {
        let until = job.start.or(job.end).filter(|_| job.base != JobBase::Pending);
        amount(until.unwrap_or(viewer.view.now).since(job.submit).as_secs())
    }),
    JobField::number("submit", Unit::Instant, |_, job| Some(job.submit.secs())),
    JobField::number("start", Unit::Instant, |viewer, job| start(viewer, job).map(Time::secs)),
    JobField::number("end", Unit::Instant, |viewer, job| end(viewer, job).map(Time::secs)),
];

/// The values of `state=`, without squeue's codes.
pub fn job_states() -> Vec<&'static str> {
    let shown = "pending running suspended completed cancelled failed timeout node_fail preempted \
                 boot_fail deadline out_of_memory completing stage_out configuring expediting \
                 requeued requeue_hold special_exit stopped signaling";
    ["active", "finished"].into_iter().chain(shown.split(' ')).collect()
}

fn check_state(word: &str) -> Result<(), Vec<&'static str>> {
    let codes = names::job_states().map(|(_, code)| code);
    let is_known = codes.chain(job_states()).any(|known| known.eq_ignore_ascii_case(word));
    if is_known { Ok(()) } else { Err(job_states()) }
}

fn has_state(viewer: &Viewer<'_>, job: &Job, word: &str) -> bool {
    let is_active = !job.is_finished() || job.flags.has(JobFlags::STAGE_OUT);
    let (_, code) = names::job_state(shown_state(viewer.cluster, job));
    let class = if is_active { "active" } else { "finished" };
    word.eq_ignore_ascii_case(code) || word.eq_ignore_ascii_case(class)
}

pub(super) fn state(viewer: &Viewer<'_>, job: &Job) -> &'static str {
    names::job_state(shown_state(viewer.cluster, job)).0
}

fn reason_text(viewer: &Viewer<'_>, job: &Job) -> String {
    let unfenced = viewer.host_list(viewer.cluster.fences_awaited(job));
    if !unfenced.is_empty() {
        return format!("{WAITING_FOR_FENCE}:{unfenced}");
    }
    shortened(viewer.view.reason_description(job).as_deref().unwrap_or(job.reason.text()))
}

/// The number before `_` or `+` in the job's ID.
pub(super) fn leading_id(job: &Job) -> JobId {
    let of_array = job.array.as_ref().map(|array| array.job);
    of_array.or(job.het.as_ref().map(|het| het.leader)).unwrap_or(job.id)
}

/// Whether `word` is an ID of the record, or of one of its tasks.
fn has_id(job: &Job, word: &str) -> bool {
    let Some((leading, part)) = word.split_once(['_', '+']) else {
        return word.parse().is_ok_and(|id| [job.id, leading_id(job)].contains(&JobId(id)));
    };
    let has_part = |part| match (&job.array, &job.het) {
        (Some(array), _) => array.task == Some(part) || array.undivided.contains(part),
        (None, het) => het.as_ref().is_some_and(|het| het.offset == part),
    };
    leading.parse() == Ok(leading_id(job).0) && part.parse().is_ok_and(has_part)
}

/// The partition of a job, or all of those in which it is pending.
pub(super) fn partitions(job: &Job) -> impl Iterator<Item = &str> {
    let chosen = std::slice::from_ref(&job.partition);
    let names = if job.base == JobBase::Pending { &job.partitions } else { chosen };
    names.iter().map(|name| name.as_str())
}

/// The planned nodes, or else the allocated ones. A completing job has those that are still busy.
fn nodes<'a>(viewer: &'a Viewer<'_>, job: &'a Job) -> impl Iterator<Item = &'a NodeName> {
    let planned = viewer.view.expected(job).map(|expected| &expected.nodes);
    let is_completing = job.flags.has(JobFlags::COMPLETING);
    let held = job.allocation.as_ref().filter(|_| planned.is_none());
    let held = held.into_iter().flat_map(|held| &held.shares);
    let held = held.filter(move |share| !is_completing || share.is_open());
    held.map(|share| &share.node).chain(planned.into_iter().flatten())
}

fn node_count(viewer: &Viewer<'_>, job: &Job) -> u32 {
    match &job.allocation {
        Some(held) => u32::try_from(held.shares.len()).unwrap_or(u32::MAX),
        None => viewer.view.nodes_needed(job),
    }
}

pub(super) fn cpus(job: &Job) -> u32 {
    job.allocation.as_ref().map_or(job.spec.size.cpus_asked(), |held| held.cpus())
}

fn memory_mb(job: &Job) -> u64 {
    let size = &job.spec.size;
    match (&job.allocation, size.memory) {
        (Some(held), _) => held.shares.iter().map(|it| it.memory_mb).fold(0, u64::saturating_add),
        (None, Some(Memory::PerNode(mb))) => mb.saturating_mul(size.nodes_min.into()),
        (None, Some(Memory::PerCpu(mb))) => mb.saturating_mul(size.cpus_asked().into()),
        (None, None) => 0,
    }
}

pub(super) fn gpus(job: &Job) -> u64 {
    if let Some(held) = &job.allocation {
        let gres = held.shares.iter().flat_map(|share| &share.gres);
        return gres.filter(|it| it.name == "gpu").map(|it| it.count).fold(0, u64::saturating_add);
    }
    let it = &job.spec.requests;
    let options = [&it.tres_per_job, &it.tres_per_node, &it.tres_per_socket, &it.tres_per_task];
    let has_gpus = options.into_iter().flatten().any(|option| option.contains("gpu"));
    if has_gpus { Amounts::asked(&job.spec).of("gres/gpu") } else { 0 }
}

/// Converts a limit in minutes.
pub(super) fn seconds(limit: Limit) -> Option<u64> {
    match limit {
        Limit::Max(minutes) => Some(u64::from(minutes) * 60),
        Limit::Unlimited => None,
    }
}

pub(super) fn is_running(job: &Job) -> bool {
    matches!(job.base, JobBase::Running | JobBase::Suspended)
}

fn start(viewer: &Viewer<'_>, job: &Job) -> Option<Time> {
    if job.base == JobBase::Pending { viewer.view.expected_start(job) } else { job.start }
}

fn end(viewer: &Viewer<'_>, job: &Job) -> Option<Time> {
    match job.base {
        JobBase::Pending => Some(start(viewer, job)? + Span::secs(seconds(job.time_limit)?)),
        JobBase::Running | JobBase::Suspended => {
            job.time_limit_end().into_iter().chain(job.preempt_grace.map(|it| it.until)).min()
        }
        _ => job.end,
    }
}

/// Returns squeue's `TIME` (`job_time_used`).
fn elapsed(job: &Job, now: Time) -> Span {
    match (job.base, job.start) {
        (JobBase::Pending, _) | (_, None) => Span(0),
        (JobBase::Suspended, _) => job.ran_before(),
        (_, Some(start)) => {
            job.end.unwrap_or(now).since(job.suspend.unwrap_or(start)) + job.ran_before()
        }
    }
}

/// The exit status and signal of a job that has ended.
pub(super) fn exit(job: &Job) -> Option<(u32, u32)> {
    let (status, signal) = ((job.exit_status >> 8) & 0xff, job.exit_status & 0x7f);
    job.base.is_terminal().then_some(if signal == 0 { (status, 0) } else { (0, signal) })
}
