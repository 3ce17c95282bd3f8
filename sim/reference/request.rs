//! Job requests, from submissions and updates (sbatch(1)).

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::Time;
use flurm_wire::records::JobDesc;
use flurm_wire::{INFINITE, Message, NO_VAL, NO_VAL16, NO_VAL64, Release, Text, UnixTime};

use super::{Action, JobAction, Model, Outcome, job_state};
use crate::site::{Amount, Node, Partition, Site};
use crate::world::Nanos;
use crate::world::evidence::JobStatus;
use crate::world::history::History;

const MEM_PER_CPU: u64 = 1 << 63;
const NICE_OFFSET: i64 = 1 << 31;
const KILL_INV_DEP: u64 = 1;

/// Moves the named fields that `$from` sets to `$to`, and leaves them unset.
macro_rules! move_fields {
    ($from:ident, $to:ident: $($field:ident)*) => {{
        let unset = JobDesc::default();
        $(if $from.$field != unset.$field {
            $to.$field = std::mem::replace(&mut $from.$field, unset.$field);
        })*
    }};
}

/// A batch job that uses only options which the model knows.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) desc: JobDesc,
    pub(crate) account: String,
    pub(crate) qos: String,
    pub(crate) partitions: Vec<String>,
    pub(crate) nodes: usize,
    pub(crate) cpus_per_node: u64,
    pub(crate) gpus_per_node: u64,
    pub(crate) required: Vec<usize>,
    /// The nodes that have its features and are not excluded.
    pub(crate) suitable: Vec<usize>,
    pub(crate) licenses: Vec<(String, u64)>,
    pub(crate) begin: Nanos,
    pub(crate) deadline: Option<Nanos>,
    pub(crate) tasks: Vec<u32>,
    pub(crate) throttle: Option<usize>,
    pub(crate) may_requeue: bool,
    memory: u64,
    wall_max_min: Option<u64>,
    /// `DefaultTime` of the first partition at submission, which then holds in every other
    /// (`_valid_job_part`).
    time_default_min: Option<u64>,
}

/// An accepted submission.
pub(crate) struct Submission<'h> {
    /// As it was submitted.
    pub(crate) desc: &'h JobDesc,
    pub(crate) owner: u32,
    /// The request from each time on.
    pub(crate) versions: Vec<(Nanos, Option<Request>)>,
}

impl Submission<'_> {
    pub(crate) fn at(&self, now: Nanos) -> Option<&Request> {
        self.versions.iter().rfind(|(from, _)| *from <= now)?.1.as_ref()
    }
}

fn text(field: &Option<Text>) -> &str {
    field.as_deref().unwrap_or_default()
}

/// Whether a description sets nothing. Decoding fills in fields that a release lacks, so the encoded
/// forms are compared.
fn is_unset(desc: JobDesc, release: Release) -> bool {
    let bytes = |desc| Message::RequestUpdateJob(Box::new(desc)).to_bytes(release);
    bytes(desc) == bytes(JobDesc::default())
}

/// Reads `--array`, such as `1,4-8:2%2`.
pub(super) fn array_tasks(spec: &str) -> Option<(Vec<u32>, Option<usize>)> {
    let (ranges, throttle) = spec.split_once('%').unwrap_or((spec, ""));
    let mut tasks = Vec::new();
    for range in ranges.split_terminator(',') {
        let (range, step) = range.split_once(':').unwrap_or((range, "1"));
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let step = step.parse().ok().filter(|step| *step > 0)?;
        tasks.extend((first.parse::<u32>().ok()?..=last.parse().ok()?).step_by(step).take(1_000));
    }
    Some((tasks, throttle.parse().ok().filter(|most| *most > 0)))
}

/// The number of nodes and the CPUs on each, if the request leaves no choice.
fn size(desc: &JobDesc) -> Option<(usize, u64)> {
    let (nodes, tasks) = (desc.min_nodes, desc.num_tasks);
    let per_task = if desc.cpus_per_task == NO_VAL16 { 1 } else { u32::from(desc.cpus_per_task) };
    let each = tasks.checked_div(nodes).filter(|each| *each > 0 && each * nodes == tasks)?;
    let is_even = match desc.ntasks_per_node {
        NO_VAL16 => nodes == 1 || each == 1,
        requested => u32::from(requested) == each,
    };
    let is_fixed = desc.max_nodes == nodes || desc.max_nodes == NO_VAL && tasks == 1;
    let is_consistent = tasks != NO_VAL && tasks.checked_mul(per_task) == Some(desc.min_cpus);
    (is_even && is_fixed && is_consistent).then(|| (nodes as usize, u64::from(each * per_task)))
}

fn has_known_values(desc: &JobDesc) -> bool {
    let has_fixed_limit = desc.time_limit < NO_VAL && desc.time_min == NO_VAL;
    matches!(desc.priority, 0 | NO_VAL)
        && matches!(desc.shared, 0 | NO_VAL16)
        && desc.bitflags & !KILL_INV_DEP == 0
        && desc.environment.iter().all(|it| !it.starts_with("SLURM_"))
        && (desc.deadline.0 == 0 || has_fixed_limit)
        && !text(&desc.features).contains(['[', '(', '*', '&'])
        && !text(&desc.licenses).contains('|')
        && !text(&desc.qos).contains(',')
}

fn first_default_time(site: &Site, desc: &JobDesc) -> Option<u64> {
    site.partition(text(&desc.partition).split(',').next()?)?.options.number("DefaultTime")
}

impl Request {
    pub(crate) fn submitted(history: &History, desc: &JobDesc, release: Release) -> Option<Self> {
        let (mut rest, mut known) = (desc.clone(), JobDesc::default());
        move_fields!(rest, known: name script environment work_dir user_id group_id partition
            account qos time_limit time_min priority nice pn_min_memory min_cpus num_tasks min_nodes
            max_nodes cpus_per_task ntasks_per_node array_inx dependency features reservation
            req_nodes exc_nodes licenses tres_per_node bitflags shared begin_time requeue
            warn_signal warn_time warn_flags comment std_out mail_type mail_user deadline);
        is_unset(rest, release).then(|| Self::new(history, known))?
    }

    fn new(history: &History, desc: JobDesc) -> Option<Self> {
        let (site, accounts) = (&history.evidence.site, &history.evidence.accounts);
        let ((nodes, cpus_per_node), features) = (size(&desc)?, text(&desc.features));
        let required = site.nodes_named(text(&desc.req_nodes));
        (has_known_values(&desc) && required.len() <= nodes).then_some(())?;
        let time = |at: UnixTime| {
            Some(history.virtual_time(Time::from_micros(at.0.checked_mul(1_000_000)?)))
        };
        let excluded = site.nodes_named(text(&desc.exc_nodes));
        let suits = |node: &usize| {
            let has = |feature| site.nodes[*node].options.has("Features", feature);
            !excluded.contains(node) && (features.is_empty() || features.split('|').any(has))
        };
        let license = |item: &str| {
            let (name, count) = item.split_once(':').unwrap_or((item, "1"));
            Some((name.to_owned(), count.parse().ok()?))
        };
        let or = |field, default: &str| {
            Some(text(field)).filter(|it| !it.is_empty()).unwrap_or(default).to_owned()
        };
        let (tasks, throttle) = array_tasks(text(&desc.array_inx))?;
        let account = or(&desc.account, accounts.default_account(desc.user_id));
        let qos = or(&desc.qos, "normal");
        let chain = accounts.chain(desc.user_id, &account).map(|it| &it.options);
        let wall_max_min = (accounts.qos.get(&qos).into_iter().chain(chain))
            .find_map(|options| options.number("MaxWallDurationPerJob"));
        Some(Self {
            partitions: or(&desc.partition, "main").split(',').map(str::to_owned).collect(),
            gpus_per_node: match text(&desc.tres_per_node) {
                "" => 0,
                gres => gres.get("gres/".len()..)?.strip_prefix("gpu:")?.parse().ok()?,
            },
            suitable: (0..site.nodes.len()).filter(suits).collect(),
            licenses: text(&desc.licenses)
                .split_terminator(',')
                .map(license)
                .collect::<Option<_>>()?,
            begin: time(desc.begin_time)?,
            deadline: (desc.deadline.0 != 0).then_some(time(desc.deadline)?),
            may_requeue: match desc.requeue {
                NO_VAL16 => site.options.number("JobRequeue") != Some(0),
                flag => flag != 0,
            },
            memory: match desc.pn_min_memory {
                NO_VAL64 => MEM_PER_CPU | site.options.number("DefMemPerCPU")?,
                memory => memory,
            },
            account,
            qos,
            nodes,
            cpus_per_node,
            required,
            tasks,
            throttle,
            wall_max_min,
            time_default_min: first_default_time(site, &desc),
            desc,
        })
    }

    fn updated(&self, history: &History, change: &JobDesc, release: Release) -> Option<Self> {
        let (mut rest, mut desc) = (change.clone(), self.desc.clone());
        move_fields!(rest, desc: job_id_str time_limit nice partition account qos begin_time
            licenses features exc_nodes pn_min_memory requeue comment);
        (self.tasks.is_empty() && is_unset(rest, release)).then_some(())?;
        Some(Self { time_default_min: self.time_default_min, ..Self::new(history, desc)? })
    }

    pub(crate) fn is_exclusive(&self) -> bool {
        self.desc.shared == 0
    }

    pub(crate) fn nice(&self) -> i64 {
        if self.desc.nice == NO_VAL { 0 } else { i64::from(self.desc.nice) - NICE_OFFSET }
    }

    pub(crate) fn dependency(&self) -> &str {
        text(&self.desc.dependency)
    }

    pub(crate) fn reservation(&self) -> &str {
        text(&self.desc.reservation)
    }

    fn amount(&self, node: &Node, cpus: u64, gpus: u64) -> Amount {
        match self.memory {
            0 => [cpus, node.size[1], gpus],
            each if each & MEM_PER_CPU != 0 => {
                [cpus, cpus.saturating_mul(each & !MEM_PER_CPU), gpus]
            }
            memory => [cpus, memory, gpus],
        }
    }

    /// The requested TRES per node.
    pub(crate) fn needed_on(&self, node: &Node) -> Amount {
        self.amount(node, self.cpus_per_node, self.gpus_per_node)
    }

    /// The allocated TRES per node: with `--exclusive`, all CPUs and GRES, but not all memory.
    pub(crate) fn allocated_on(&self, node: &Node) -> Amount {
        let [cpus, _, gpus] = if self.is_exclusive() { node.size } else { [0; 3] };
        self.amount(node, self.cpus_per_node.max(cpus), self.gpus_per_node.max(gpus))
    }

    /// Whether `MaxWall` may have become its time limit in every partition, even above a `MaxTime`
    /// (`_set_time_limit`). That depends on which of them Slurm validates first.
    pub(super) fn may_have_imposed_limit(&self) -> bool {
        self.desc.time_limit == NO_VAL && self.partitions.len() > 1 && self.wall_max_min.is_some()
    }

    /// Whether `MaxWall` may have become its time limit, which it then keeps in another partition.
    fn may_carry_imposed_limit(&self, change: &JobDesc) -> bool {
        [self.desc.time_limit, change.time_limit] == [NO_VAL; 2]
            && self.wall_max_min.is_some()
            && change.partition.is_some()
    }

    /// The highest time limit with which it may run in `partition`, in minutes.
    pub(crate) fn time_limit_max(&self, partition: &Partition) -> Option<u64> {
        partition.options.number("MaxTime").into_iter().chain(self.wall_max_min).min()
    }

    /// Its time limit in minutes; `None` if unlimited.
    pub(crate) fn time_limit(&self, partition: &Partition) -> Option<u64> {
        let default = self.time_default_min.or(partition.options.number("DefaultTime"));
        match self.desc.time_limit {
            NO_VAL => default.into_iter().chain(self.time_limit_max(partition)).min(),
            INFINITE => None,
            minutes => Some(minutes.into()),
        }
    }

    pub(crate) fn has_allowed_limit(&self, site: &Site) -> bool {
        let mut partitions = self.partitions.iter().filter_map(|name| site.partition(name));
        partitions.all(|it| {
            self.time_limit(it).unwrap_or(u64::MAX) <= self.time_limit_max(it).unwrap_or(u64::MAX)
        })
    }

    /// `--time-min`.
    pub(crate) fn time_min(&self) -> Option<u64> {
        (!matches!(self.desc.time_min, 0 | NO_VAL)).then_some(self.desc.time_min.into())
    }
}

/// The acknowledged batch submissions, by job ID.
pub(super) fn submissions(history: &History) -> BTreeMap<u32, Submission<'_>> {
    let mut submissions = BTreeMap::new();
    for exchange in &history.evidence.exchanges {
        if let Message::RequestSubmitBatchJob(desc) = &exchange.request
            && let Some((_, Message::ResponseSubmitBatchJob(reply))) = &exchange.reply
        {
            submissions.entry(reply.step_id.job_id).or_insert_with(|| Submission {
                desc,
                owner: desc.user_id,
                versions: vec![(0, Request::submitted(history, desc, exchange.release))],
            });
        }
    }
    submissions
}

/// Whether an update changes nothing but the priority.
pub(super) fn sets_only_priority(desc: &JobDesc, release: Release) -> bool {
    is_unset(JobDesc { job_id_str: None, priority: NO_VAL, ..desc.clone() }, release)
}

impl Model<'_> {
    /// Whether the job had priority 0 at a request; `None` if other changes may have overtaken it.
    fn has_no_priority(&self, action: &JobAction<'_>) -> Option<bool> {
        let (job, exchange) = (self.jobs.get(&action.job)?, action.exchange);
        let [first, last] = [exchange.sent, exchange.answered()].map(|at| job.at(self.moment(at)));
        let first = first.filter(|it| Some(it.base()) == last.map(JobStatus::base))?;
        let overlaps = |it: &&JobAction<'_>| {
            it.exchange.sent <= exchange.answered() && exchange.sent <= it.exchange.answered()
        };
        let is_alone = self.actions_on(action.job, first).filter(overlaps).count() <= 1;
        is_alone.then_some(first.is_held || first.base() == job_state::SUSPENDED)
    }

    pub(super) fn read_updates(&mut self) {
        let mut exempt = BTreeSet::new();
        for action in &self.actions {
            let is_held =
                (action.action == Action::Release).then(|| self.has_no_priority(action)).flatten();
            let (accounts, uid) = (&self.evidence.accounts, action.exchange.uid);
            let is_operator = accounts.role(uid) >= super::Role::Operator;
            let is_privileged = is_operator || accounts.is_coordinator(uid);
            let reset = JobDesc { nice: NICE_OFFSET as u32, ..JobDesc::default() };
            let change = match action.action {
                Action::Update(change) => change,
                // An operator's release of a job that is not held resets its priority and nice value.
                Action::Release if is_held != Some(true) && is_privileged => &reset,
                _ => continue,
            };
            let first = self.jobs.get(&action.job).and_then(|job| job.changes.first());
            let id = first.map_or(action.job, |change| change.after.submission);
            let Some(submission) = self.submissions.get_mut(&id) else { continue };
            let exchange = action.exchange;
            if let Outcome::Refused(_) | Outcome::Redirected = exchange.outcome() {
                continue;
            }
            let before =
                submission.at(exchange.sent).filter(|_| exchange.outcome() == Outcome::Done);
            let is_idle =
                action.action == Action::Release && before.is_some_and(|it| it.nice() == 0);

            let is_unclear =
                action.action == Action::Release && (!is_operator || is_held.is_none());
            // A time limit that an operator has set may exceed `MaxTime` and `MaxWall`.
            exempt.extend((is_operator && change.time_limit != NO_VAL).then_some(id));
            let after = if is_idle {
                before.cloned()
            } else {
                before
                    .filter(|it| !is_unclear && !it.may_carry_imposed_limit(change))
                    .and_then(|it| it.updated(self.history, change, exchange.release))
                    .filter(|it| !exempt.contains(&id) || it.has_allowed_limit(self.site))
            };
            submission.versions.extend([(exchange.sent, None), (exchange.answered(), after)]);
        }
    }
}
