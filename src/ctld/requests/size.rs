//! Bounds on the sizes and numbers in a request, checked before anything else reads it.
//!
//! `docs/reference/limits.md` lists them. They apply to new requests only: a log entry of an
//! earlier release can hold any value, so `apply`, views and the scheduler must not rely on them.

use std::ops::Deref;

use flurm_base::RequestKey;
use flurm_base::hostlist::{HOSTS_MAX, Hostlist};
use flurm_model::{COMPONENTS_MAX, Cluster, Dependencies, GresRequest, Refusal, Settings};
use flurm_wire::messages::PriorityFactorsRequest;
use flurm_wire::records::{JobDesc, StepCreate, UpdateNode, UpdatePartition, UpdateReservation};
use flurm_wire::{Errno, INFINITE, List, Message, NO_VAL, NO_VAL64, Text, UnixTime};

use super::table::check_size;
use crate::job::admission::is_accepted;
use crate::job::submit::MEM_PER_CPU;
use crate::job::{cron, update};
use crate::plugins::mail::is_address_list;

/// An inclusive upper bound, with its unit and the error for a request that exceeds it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bound {
    most: u64,
    unit: &'static str,
    errno: Errno,
}

const fn bytes(most: u64) -> Bound {
    Bound { most, unit: "bytes", errno: Errno::ESLURM_PATHNAME_TOO_LONG }
}

// Text lengths; those that Slurm limits have its values (`_test_job_desc_fields`).
const WORD: Bound = bytes(1 << 10);
pub(super) const PATH: Bound = bytes(4 << 10);
/// RFC 1035.
pub(super) const HOST_NAME: Bound = bytes(255);
const ARRAY: Bound = bytes(4 << 10);
const BURST_BUFFER: Bound = bytes(8 << 10);
pub(super) const LONG_TEXT: Bound = bytes(128 << 10);
/// Default `max_script_size`.
const SCRIPT: Bound = bytes(4 << 20);
/// Default `max_submit_line_size`.
const SUBMIT_LINE: Bound = bytes(1 << 20);
/// Arguments and environment together: the most that execve(2) accepts.
const EXEC: Bound = bytes(6 << 20);
/// The texts of a request, times the nodes that each get a copy.
const NODE_TEXTS: Bound = bytes(32 << 20);
/// The memory that an item of a list takes besides its text.
const ITEM_BYTES: usize = 32;
/// The overhead of each string in execve(2): a pointer and the terminator.
const EXEC_ENTRY_BYTES: u64 = 9;

const NODES: Bound =
    Bound { most: HOSTS_MAX as u64, unit: "nodes", errno: Errno::ESLURM_INVALID_NODE_COUNT };
/// Host names in all lists of a request, after expansion.
const HOSTS: Bound = Bound { most: 1 << 19, unit: "hosts", errno: Errno::ESLURM_INVALID_NODE_NAME };
const TASKS: Bound = Bound { most: 1 << 28, unit: "tasks", errno: Errno::ESLURM_BAD_TASK_COUNT };
const CPUS: Bound = Bound { most: 1 << 28, unit: "CPUs", errno: Errno::ESLURM_INVALID_CPU_COUNT };
const MEMORY: Bound = Bound { most: 1 << 40, unit: "MB", errno: Errno::ESLURM_INVALID_TASK_MEMORY };
const GRES: Bound = Bound { most: 1 << 60, unit: "units", errno: Errno::ESLURM_INVALID_GRES };
/// 10000-01-02 in Unix seconds, so that every time zone reaches the end of the year 9999.
const TIME: Bound =
    Bound { most: 253_402_387_200, unit: "s", errno: Errno::ESLURM_INVALID_TIME_VALUE };
const DAY_S: i64 = 86_400;
const COMPONENTS: Bound =
    Bound { most: COMPONENTS_MAX as u64, unit: "components", errno: Errno::ESLURM_NOT_SUPPORTED };
const CRON_JOBS: Bound = Bound { most: 1_000, unit: "jobs", errno: Errno::ESLURM_MAX_JOB_COUNT };
/// Job IDs in a query or signal.
pub(super) const IDS: Bound =
    Bound { most: 1 << 18, unit: "entries", errno: Errno::ESLURM_INVALID_JOB_ID };
/// Names in a filter, and counts in a reservation.
const NAMES: Bound = Bound { most: 1 << 16, unit: "entries", errno: Errno::ESLURM_NOT_SUPPORTED };
/// Conditions that a request makes every replica parse or visit, over all job records it changes.
const DEPENDENCY_WORK: Bound =
    Bound { most: 5_000_000, unit: "conditions", errno: Errno::ESLURM_DEPENDENCY };

type Checked = Result<(), Refusal>;

impl Bound {
    fn or_configured(self, most: Option<u64>) -> Self {
        Self { most: most.unwrap_or(self.most), ..self }
    }

    pub(super) fn check(self, field: &str, value: u64) -> Checked {
        if value <= self.most {
            return Ok(());
        }
        let Self { most, unit, errno } = self;
        Err(Refusal::new(errno, format!("{field}: {value} {unit} exceed the limit of {most}")))
    }

    pub(super) fn count(self, field: &str, count: usize) -> Checked {
        self.check(field, count as u64)
    }

    pub(super) fn list<T>(self, field: &str, list: &List<T>) -> Checked {
        self.count(field, list.as_deref().map_or(0, <[T]>::len))
    }

    /// Checks a number that may be unset or infinite.
    fn number(self, field: &str, value: u32) -> Checked {
        if matches!(value, NO_VAL | INFINITE) { Ok(()) } else { self.check(field, value.into()) }
    }

    pub(super) fn text(self, field: &str, text: &Option<impl Deref<Target = str>>) -> Checked {
        self.count(field, text.as_deref().map_or(0, str::len))
    }
}

/// Checks the length of the named text fields of a message.
macro_rules! texts {
    ($bound:expr, $message:ident: $($field:ident)+) => {
        $($bound.text(stringify!($field), &$message.$field)?;)+
    };
}

/// Returns the refusal for a request that exceeds a limit. The retry of an accepted submission
/// passes, even if a limit was lowered since.
pub fn exceeded_limit(
    message: &Message,
    key: Option<RequestKey>,
    cluster: &Cluster,
) -> Option<Message> {
    let refused = check_size(message, cluster).err().filter(|_| !is_accepted(key, cluster))?;
    Some(match message {
        Message::RequestUpdateCrontab(_) => cron::refused((0, 0), &refused),
        _ => refused.into(),
    })
}

pub(super) fn job(desc: &JobDesc, cluster: &Cluster) -> Checked {
    jobs(std::slice::from_ref(desc), cluster.settings())
}

pub(super) fn job_update(desc: &JobDesc, cluster: &Cluster) -> Checked {
    job(desc, cluster)?;
    dependency_update(desc, cluster)
}

pub(super) fn hetjob(components: &[JobDesc], cluster: &Cluster) -> Checked {
    COMPONENTS.count("hetjob", components.len())?;
    jobs(components, cluster.settings())
}

pub(super) fn crontab(text: &Option<String>, descs: &[JobDesc], cluster: &Cluster) -> Checked {
    SCRIPT.or_configured(cluster.settings().admission.script_bytes).text("crontab", text)?;
    CRON_JOBS.count("crontab", descs.len())?;
    jobs(descs, cluster.settings())
}

pub(super) fn job_filter(ids: &[String], nodes: &Option<String>) -> Checked {
    IDS.count("job IDs", ids.len())?;
    host_list(nodes)?;
    ids.iter().try_for_each(|id| LONG_TEXT.count("job ID", id.len()))
}

pub(super) fn priority_filter(msg: &PriorityFactorsRequest) -> Checked {
    texts!(PATH, msg: partitions);
    IDS.list("job IDs", &msg.job_ids)?;
    NAMES.list("users", &msg.user_ids)
}

pub(super) fn filters(lists: &[&List<String>]) -> Checked {
    lists.iter().try_for_each(|names| NAMES.list("filter", names))
}

/// Checks the expansion of a host list. The handler refuses a malformed one.
pub(super) fn host_list(list: &Option<String>) -> Checked {
    let hosts = list.as_deref().and_then(|list| Hostlist::parse(list).ok());
    HOSTS.count("node list", hosts.map_or(0, |all| all.len()))
}

/// Checks the job descriptions of one request, each alone and their expansions together.
fn jobs(descs: &[JobDesc], settings: &Settings) -> Checked {
    let (mut hosts, mut conditions) = (0, 0);
    for desc in descs {
        job_texts(desc, settings)?;
        job_numbers(desc, settings)?;
        // The handler refuses a malformed list.
        let lists = [&desc.req_nodes, &desc.exc_nodes].into_iter().flatten();
        hosts +=
            lists.filter_map(|list| Hostlist::parse(list).ok()).map(|all| all.len()).sum::<usize>();
        HOSTS.count("node lists", hosts)?;
        conditions += desc.dependency.as_deref().map_or(0, Dependencies::parse_cost);
        DEPENDENCY_WORK.check("dependency", conditions)?;
    }
    Ok(())
}

fn job_texts(desc: &JobDesc, settings: &Settings) -> Checked {
    texts!(WORD, desc: account acctg_freq alloc_node batch_features cluster_features clusters
        comment container_id container_type cpus_per_tres extra features licenses mail_user mcs_label
        mem_per_tres name network origin_cluster partition prefer qos req_context reservation
        resp_host tres_bind tres_freq tres_per_job tres_per_node tres_per_socket tres_per_task wckey
        x11_magic_cookie);
    if !desc.mail_user.as_deref().is_none_or(is_address_list) {
        let text = "--mail-user takes addresses, separated by commas. Each begins with a letter or \
                    digit, and has only those and !%+-.:@_";
        return Err(Refusal::new(Errno::ESLURM_INVALID_MAIL_USER, text));
    }
    texts!(PATH, desc: container std_err std_in std_out work_dir x11_target);
    texts!(ARRAY, desc: array_inx);
    texts!(BURST_BUFFER, desc: burst_buffer);
    texts!(LONG_TEXT, desc: admin_comment cpu_bind dependency job_id_str job_size_str mem_bind);
    texts!(SCRIPT.or_configured(settings.admission.script_bytes), desc: script);
    texts!(SUBMIT_LINE.or_configured(settings.admission.submit_line_bytes), desc: submit_line);
    // The submit host is taken from the environment if `alloc_node` is unset.
    let mut hosts =
        desc.environment.iter().filter_map(|one| one.strip_prefix("SLURM_SUBMIT_HOST="));
    WORD.text("SLURM_SUBMIT_HOST", &hosts.next())?;
    let lists: [&[Text]; 3] = [&desc.argv, &desc.environment, &desc.spank_job_env];
    EXEC.check("arguments and environment", lists.into_iter().map(exec_bytes).sum())
}

pub(super) fn exec_bytes(strings: &[impl Deref<Target = str>]) -> u64 {
    strings.iter().map(|text| text.len() as u64 + EXEC_ENTRY_BYTES).sum()
}

fn job_numbers(desc: &JobDesc, settings: &Settings) -> Checked {
    // Under `EnforcePartLimits`, Slurm compares the CPUs of these nodes with the partition's first.
    let errno = match settings.enforce_part_limits {
        flurm_model::EnforcePartLimits::No => NODES.errno,
        _ => Errno::ESLURM_TOO_MANY_REQUESTED_CPUS,
    };
    Bound { errno, ..NODES }.number("--nodes", desc.min_nodes)?;
    TASKS.number("--ntasks", desc.num_tasks)?;
    CPUS.number("CPU count", desc.min_cpus)?;
    memory(desc.pn_min_memory)?;
    time("--begin", desc.begin_time)?;
    time("--deadline", desc.deadline)?;
    time("EndTime", desc.end_time)?;
    let counts =
        [&desc.tres_per_job, &desc.tres_per_node, &desc.tres_per_socket, &desc.tres_per_task];
    gres(counts.map(Option::as_deref), desc.cpus_per_tres.as_deref(), desc.mem_per_tres.as_deref())
}

fn memory(value: u64) -> Checked {
    if value == NO_VAL64 { Ok(()) } else { MEMORY.check("memory", value & !MEM_PER_CPU) }
}

fn time(field: &str, time: UnixTime) -> Checked {
    // Local midnight of 1970-01-01 can precede the epoch.
    if time.0 < -DAY_S {
        return Err(Refusal::new(TIME.errno, format!("{field}: the time is before 1970")));
    }
    TIME.check(field, time.0.max(0).unsigned_abs())
}

/// Checks the GRES counts per job, node, socket and task, and the CPUs and memory for each unit.
fn gres(counts: [Option<&str>; 4], cpus: Option<&str>, memory: Option<&str>) -> Checked {
    let [job, node, socket, task] = counts.map(Option::unwrap_or_default);
    let (cpus, memory) = (cpus.unwrap_or_default(), memory.unwrap_or_default());
    // The handler refuses a malformed list.
    for one in GresRequest::read(job, node, socket, task, cpus, memory).unwrap_or_default() {
        GRES.check(&one.name, one.per_job.max(one.per_node).max(one.per_socket).max(one.per_task))?;
        CPUS.check("--cpus-per-gpu", one.cpus_each.into())?;
        MEMORY.check("--mem-per-gpu", one.memory_each_mb)?;
    }
    Ok(())
}

/// `apply` parses a new dependency and searches for a cycle once for each record of an array or
/// hetjob.
fn dependency_update(desc: &JobDesc, cluster: &Cluster) -> Checked {
    let Some(text) = desc.dependency.as_deref() else { return Ok(()) };
    let found = update::target_of(desc, cluster).and_then(|target| target.find(cluster));
    let Ok((found, _)) = found else { return Ok(()) };
    let work = cluster.dependency_update_cost(text).saturating_mul(found.records_max(cluster));
    DEPENDENCY_WORK.check("Dependency for all selected jobs", work)
}

pub(super) fn step(msg: &StepCreate, settings: &Settings) -> Checked {
    texts!(WORD, msg: container_id container_type cpus_per_tres features host mem_per_tres name
        network tres_freq tres_per_node tres_per_socket tres_per_step tres_per_task);
    texts!(PATH, msg: container cwd std_err std_in std_out step_het_grps);
    texts!(LONG_TEXT, msg: tres_bind);
    texts!(SUBMIT_LINE.or_configured(settings.admission.submit_line_bytes), msg: submit_line);
    if let Some(params) = &msg.launch_params {
        let mut encoded = flurm_wire::Writer::new(flurm_wire::Release::NEWEST);
        flurm_wire::Wire::encode(&**params, &mut encoded);
        EXEC.count("arguments and environment", encoded.into_bytes().len())?;
    }
    NODES.number("--nodes", msg.min_nodes)?;
    TASKS.number("--ntasks", msg.num_tasks)?;
    CPUS.number("CPU count", msg.cpu_count)?;
    memory(msg.pn_min_memory)?;
    let counts = [&msg.tres_per_step, &msg.tres_per_node, &msg.tres_per_socket, &msg.tres_per_task];
    gres(counts.map(Option::as_deref), msg.cpus_per_tres.as_deref(), msg.mem_per_tres.as_deref())
}

/// The size of a text once it is split at its commas.
fn list_bytes(text: &str) -> usize {
    text.len() + ITEM_BYTES * text.matches(',').count()
}

/// Checks texts that go into a command for each selected node.
pub(super) fn node_texts(
    texts: &[&Option<String>],
    names: &Option<String>,
    cluster: &Cluster,
) -> Checked {
    let bytes: usize = texts.iter().copied().flatten().map(|text| list_bytes(text)).sum();
    // Any other name may be `ALL` or a node set.
    let hosts = names.as_deref().and_then(|names| Hostlist::parse(names).ok());
    let hosts = hosts.filter(|hosts| hosts.iter().all(|name| cluster.node(&name).is_some()));
    let nodes =
        hosts.map(|hosts| hosts.len()).filter(|count| *count > 0).unwrap_or(cluster.nodes_count());
    NODE_TEXTS.count("texts for all selected nodes", bytes * nodes)
}

pub(super) fn node_update(msg: &UpdateNode, cluster: &Cluster) -> Checked {
    let texts = [
        &msg.comment,
        &msg.extra,
        &msg.features,
        &msg.features_act,
        &msg.gres,
        &msg.reason,
        &msg.topology_str,
    ];
    // These are either one value for all nodes or a list with one for each.
    for text in [&msg.instance_id, &msg.instance_type].into_iter().flatten() {
        text.split(',').try_for_each(|item| WORD.count("instance", item.len()))?;
    }
    node_texts(&texts, &msg.node_names, cluster)
}

/// Checks a `NodeName=` line, whose values other than host lists are copied to each node.
pub(super) fn node_line(line: &str) -> Checked {
    let (mut nodes, mut bytes) = (1, 0);
    for word in line.split_whitespace() {
        let (key, value) = word.split_once('=').unwrap_or_default();
        let is_list =
            ["NodeName", "NodeAddr", "NodeHostname"].iter().any(|it| it.eq_ignore_ascii_case(key));
        match is_list.then(|| Hostlist::parse(value.trim_matches('"')).ok()).flatten() {
            Some(hosts) => nodes = nodes.max(hosts.len()),
            None => bytes += list_bytes(word),
        }
    }
    NODE_TEXTS.count("texts for all new nodes", bytes * nodes)
}

pub(super) fn suspend_exceptions(msg: &flurm_wire::messages::SuspendExceptions) -> Checked {
    texts!(LONG_TEXT, msg: update_str);
    Ok(())
}

pub(super) fn partition(msg: &UpdatePartition) -> Checked {
    texts!(WORD, msg: alternate name qos_char topology_name);
    texts!(LONG_TEXT, msg: billing_weights_str job_defaults_str);
    Ok(())
}

pub(super) fn reservation(msg: &UpdateReservation) -> Checked {
    texts!(WORD, msg: features name partition);
    texts!(BURST_BUFFER, msg: allowed_parts burst_buffer comment groups licenses qos tres_str);
    texts!(LONG_TEXT, msg: accounts users);
    time("StartTime", msg.start_time)?;
    time("EndTime", msg.end_time)?;
    for (field, counts, bound) in
        [("NodeCnt", &msg.node_cnt, NODES), ("CoreCnt", &msg.core_cnt, CPUS)]
    {
        NAMES.count(field, counts.len())?;
        let given = counts.iter().filter(|count| **count != NO_VAL);
        bound.check(field, given.map(|count| u64::from(*count)).sum())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use flurm_wire::records::JobDescList;

    use super::*;

    fn errno(message: &Message) -> Option<Errno> {
        check_size(message, &crate::test_support::new_cluster()).err().map(|refused| refused.errno)
    }

    fn of_job(change: impl FnOnce(&mut JobDesc)) -> Option<Errno> {
        let mut desc = Box::<JobDesc>::default();
        change(&mut desc);
        let submitted = errno(&Message::RequestSubmitBatchJob(desc.clone()));
        assert_eq!(submitted, errno(&Message::RequestUpdateJob(desc)), "an update differs");
        submitted
    }

    fn filled(bytes: u64) -> Option<Text> {
        Some("x".repeat(bytes as usize).into())
    }

    #[test]
    fn job_values_pass_up_to_their_bound() {
        type Set = fn(&mut JobDesc, u64);
        let fields: [(Bound, Set); 12] = [
            (WORD, |desc, n| desc.name = filled(n)),
            (PATH, |desc, n| desc.std_out = filled(n)),
            (ARRAY, |desc, n| desc.array_inx = filled(n)),
            (SCRIPT, |desc, n| desc.script = filled(n)),
            (SUBMIT_LINE, |desc, n| desc.submit_line = filled(n)),
            (EXEC, |desc, n| desc.environment.extend(filled(n - EXEC_ENTRY_BYTES))),
            (NODES, |desc, n| desc.min_nodes = n as u32),
            (TASKS, |desc, n| desc.num_tasks = n as u32),
            (CPUS, |desc, n| desc.min_cpus = n as u32),
            (MEMORY, |desc, n| desc.pn_min_memory = n | MEM_PER_CPU),
            (GRES, |desc, n| desc.tres_per_node = Some(format!("gres/gpu:{n}").into())),
            (TIME, |desc, n| desc.deadline = UnixTime(n as i64)),
        ];
        for (bound, set) in fields {
            assert_eq!(of_job(|desc| set(desc, bound.most)), None, "{bound:?}");
            assert_eq!(of_job(|desc| set(desc, bound.most + 1)), Some(bound.errno), "{bound:?}");
        }
    }

    #[test]
    fn components_share_the_budget_for_host_names() {
        let desc = JobDesc { exc_nodes: Some("n[1-65000]".into()), ..JobDesc::default() };
        let of = |count| {
            errno(&Message::RequestSubmitBatchHetJob(JobDescList {
                components: vec![desc.clone(); count],
            }))
        };
        assert_eq!([of(8), of(9), of(129)], [None, Some(HOSTS.errno), Some(COMPONENTS.errno)]);
    }

    #[test]
    fn steps_and_reservations_are_bounded() {
        let step = StepCreate { name: Some("x".repeat(1_025)), ..StepCreate::default() };
        assert_eq!(errno(&Message::RequestJobStepCreate(Box::new(step))), Some(WORD.errno));
        let wanted = UpdateReservation { node_cnt: vec![1 << 31; 2], ..Default::default() };
        assert_eq!(errno(&Message::RequestCreateReservation(Box::new(wanted))), Some(NODES.errno));
    }
}
