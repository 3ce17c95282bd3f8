//! Launch order of a batch job, and the process specification derived from it.
//!
//! The submitter's environment is extended as slurmd 22.05 and later do for a batch step (srun(1)
//! and sbatch(1), "output environment variables").

use std::collections::BTreeMap;

use flurm_base::{AttemptId, BitSet, CgroupLimits, JobId, Span, Time};
use flurm_model::shape::layout::{Distribution, Layout};
use flurm_wire::NO_VAL16;
use serde::{Deserialize, Serialize};

use crate::pattern::{self, Names};
use crate::record;

/// `--open-mode=append` (slurm.h, `OPEN_MODE_APPEND`).
pub const OPEN_MODE_APPEND: u8 = 1;
/// Marks a memory amount as per CPU (slurm.h, `MEM_PER_CPU`).
pub const MEM_PER_CPU: u64 = flurm_base::slurm::MEM_PER_CPU;
/// Duration reported for a job without a time limit (`job_end_time_reset`).
const UNLIMITED: Span = Span::secs(365 * 24 * 60 * 60);
/// Longest environment entry passed to a job, in bytes: the kernel's own limit for one string.
pub const ENTRY_MAX: usize = 128 * 1024;

const LAUNCH_KIND: [u8; 6] = *b"FLMLCH";
const LAUNCH_FORMAT: u16 = 6;
const LAUNCH_FORMAT_RELEASED: u16 = 6;
const EXIT_KIND: [u8; 6] = *b"FLMEXT";
const EXIT_FORMAT: u16 = 1;

/// Returns `SLURM_JOB_END_TIME`. `end` is `None` for a job without a time limit.
pub fn end_told(start: Time, end: Option<Time>) -> Time {
    end.unwrap_or(start + UNLIMITED)
}

/// The order to run one attempt of one batch job on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchOrder {
    /// The job.
    pub job: JobId,
    /// The attempt.
    pub attempt: AttemptId,
    /// Times the job was requeued before.
    pub restart_count: u16,
    /// The submitting user.
    pub uid: u32,
    /// Primary group of the job.
    pub gid: u32,
    /// Login name, as the controller resolved it.
    pub user_name: String,
    /// Supplementary groups, as the controller resolved them; empty lets the node resolve them.
    pub groups: Vec<u32>,
    /// Host list of the allocation.
    pub nodes: String,
    /// This node's name.
    pub node_name: String,
    /// CPUs allocated on each node, run-length encoded in node order: (CPUs, nodes).
    pub cpus_per_node: Vec<(u16, u32)>,
    /// `--ntasks`; 0 if not given.
    pub ntasks: u32,
    /// `--cpus-per-task`; 0 if not given.
    pub cpus_per_task: u16,
    /// Requested memory in MB, possibly flagged with [`MEM_PER_CPU`].
    pub pn_min_memory: u64,
    /// Partition.
    pub partition: String,
    /// Account.
    pub account: Option<String>,
    /// Quality of service.
    pub qos: Option<String>,
    /// Reservation.
    pub reservation: Option<String>,
    /// Array job id, of an array task.
    pub array_job_id: Option<u32>,
    /// Array index, of an array task.
    pub array_task_id: Option<u32>,
    /// The script.
    pub script: String,
    /// Arguments, the script's submitted name first.
    pub argv: Vec<String>,
    /// The submitter's environment plus the controller's variables.
    pub environment: Vec<String>,
    /// Working directory.
    pub work_dir: String,
    /// `--input`.
    pub std_in: Option<String>,
    /// `--output`.
    pub std_out: Option<String>,
    /// `--error`.
    pub std_err: Option<String>,
    /// `--open-mode`.
    pub open_mode: u8,
    /// `--tres-per-task`.
    pub tres_per_task: Option<String>,
    /// When the attempt started.
    pub start_time: Time,
    /// When the time limit expires; `None` if unlimited.
    pub end_time: Option<Time>,
    /// CPU affinity; empty if unbound.
    pub cpus: BitSet,
    /// Memory allocated on this node in MB; 0 if memory is not a consumable resource.
    pub memory_mb: u64,
    /// Cgroup limits of the script and its job.
    pub holds: CgroupLimits,
    /// This node's topology address.
    pub address: NodeAddress,
    /// `--container`: the OCI bundle directory.
    pub container: Option<String>,
    /// `--oom-kill-step`: kill the whole step if one process is OOM-killed.
    pub ends_together: bool,
}

/// A node's position in the network topology (`SLURM_TOPOLOGY_ADDR`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAddress {
    /// Dot-separated switch names, then the node name.
    pub names: String,
    /// `switch` or `node` for each component.
    pub pattern: String,
}

/// Node-local inputs of [`BatchOrder::start`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Facts<'a> {
    /// The machine's host name.
    pub hostname: &'a str,
    /// `ClusterName`.
    pub cluster_name: &'a str,
    /// Path of slurm.conf as the job should see it.
    pub slurm_conf: &'a str,
    /// Path of the spooled script.
    pub script_path: &'a str,
}

/// Specification of the batch script's process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Start {
    /// Arguments; the first is the script's path, which is also the program.
    pub argv: Vec<String>,
    /// The whole environment.
    pub environment: Vec<String>,
    /// Input file; `None` is `/dev/null`.
    pub stdin: Option<String>,
    /// Output file.
    pub stdout: String,
    /// Error file; `None` is the same as output.
    pub stderr: Option<String>,
    /// Append to the files instead of truncating them.
    pub append: bool,
    /// File creation mask (`SLURM_UMASK`).
    pub umask: Option<u32>,
    /// Soft limits to propagate (`SLURM_RLIMIT_*`), by name without prefix.
    pub limits: Vec<(String, u64)>,
}

impl BatchOrder {
    /// Number of nodes of the allocation.
    pub fn node_count(&self) -> u32 {
        self.cpus_per_node.iter().map(|(_, nodes)| *nodes).sum()
    }

    /// The name of the job, as the submitter's environment carries it.
    pub fn job_name(&self) -> &str {
        self.variable("SLURM_JOB_NAME").unwrap_or("sbatch")
    }

    /// Builds the process specification.
    pub fn start(&self, facts: &Facts<'_>) -> Start {
        let names = self.names(facts.hostname);
        let replacement = |letter: char, width: usize| match letter {
            'r' => Some(format!("{:0width$}", self.restart_count)),
            'S' => Some(flurm_wire::token::sluid_text(self.attempt.0)),
            _ => pattern::replacement(letter, width, &names),
        };
        let expand = |name: &String| flurm_base::file_pattern::expand(name, replacement);
        let mut argv = vec![facts.script_path.to_owned()];
        argv.extend(self.argv.iter().skip(1).cloned());
        let stdout = self.std_out.as_ref().map(expand);
        Start {
            argv,
            environment: self.environment(facts),
            stdin: self.std_in.as_ref().map(expand).filter(|path| path != "/dev/null"),
            stdout: stdout.unwrap_or_else(|| pattern::default_output(&names)),
            stderr: self.std_err.as_ref().map(expand),
            append: self.open_mode == OPEN_MODE_APPEND
                && !(self.restart_count > 0 && flurm_base::planted::is("node_truncates_output")),
            umask: self.variable("SLURM_UMASK").and_then(|mask| u32::from_str_radix(mask, 8).ok()),
            limits: crate::rlimits::soft_limits(&self.environment, self.memory_mb),
        }
    }

    /// The values of the file name patterns.
    fn names<'a>(&'a self, hostname: &'a str) -> Names<'a> {
        Names {
            job_id: self.job.0,
            array_job_id: self.array_job_id,
            array_task_id: self.array_task_id,
            job_name: self.job_name(),
            user_name: &self.user_name,
            hostname,
            node_rank: 0,
        }
    }

    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        let mut entries = self.environment.iter().filter_map(|entry| entry.split_once('='));
        entries.find(|(key, _)| *key == name).map(|(_, value)| value)
    }

    fn environment(&self, facts: &Facts<'_>) -> Vec<String> {
        let mut env = BTreeMap::new();
        for (key, value) in self.environment.iter().filter_map(|entry| entry.split_once('=')) {
            let propagated = key.starts_with("SLURM_RLIMIT_") || key == "SLURM_UMASK";
            if !propagated && key != crate::cpu_frequency::VARIABLE {
                env.insert(key.to_owned(), value.to_owned());
            }
        }
        self.add_job(&mut env, facts);
        self.add_sizes(&mut env);
        self.add_task(&mut env);
        entries(env)
    }

    fn add_job(&self, env: &mut BTreeMap<String, String>, facts: &Facts<'_>) {
        let mut set = |key: &str, value: String| env.insert(key.to_owned(), value);
        set("SLURM_CLUSTER_NAME", facts.cluster_name.into());
        set("SLURM_CONF", facts.slurm_conf.into());
        set("SLURM_JOB_ID", self.job.to_string());
        set("SLURM_JOBID", self.job.to_string());
        set("SLURM_JOB_NODELIST", self.nodes.clone());
        set("SLURM_NODELIST", self.nodes.clone());
        set("SLURM_JOB_PARTITION", self.partition.clone());
        set("SLURM_JOB_UID", self.uid.to_string());
        set("SLURM_JOB_GID", self.gid.to_string());
        set("SLURM_JOB_USER", self.user_name.clone());
        set("SLURM_JOB_START_TIME", self.start_time.secs().to_string());
        let end = end_told(self.start_time, self.end_time);
        set("SLURM_JOB_END_TIME", end.secs().to_string());
        if let (Some(job), Some(task)) = (self.array_job_id, self.array_task_id) {
            set("SLURM_ARRAY_JOB_ID", job.to_string());
            let task = if flurm_base::planted::is("node_launches_task_zero") { 0 } else { task };
            set("SLURM_ARRAY_TASK_ID", task.to_string());
        }
        let named = [
            ("SLURM_JOB_ACCOUNT", &self.account),
            ("SLURM_JOB_QOS", &self.qos),
            ("SLURM_JOB_RESERVATION", &self.reservation),
            ("SLURM_TRES_PER_TASK", &self.tres_per_task),
        ];
        for (key, value) in named {
            if let Some(value) = value {
                set(key, value.clone());
            }
        }
        if self.restart_count > 0 {
            set("SLURM_RESTART_COUNT", self.restart_count.to_string());
        }
    }

    fn add_sizes(&self, env: &mut BTreeMap<String, String>) {
        let node_count = self.node_count();
        let mut set = |key: &str, value: String| env.insert(key.to_owned(), value);
        set("SLURM_JOB_NUM_NODES", node_count.to_string());
        set("SLURM_NNODES", node_count.to_string());
        set("SLURM_JOB_CPUS_PER_NODE", compressed(&self.cpus_per_node));
        let own_cpus = self.cpus_per_node.first().map_or(1, |(cpus, _)| *cpus);
        set("SLURM_CPUS_ON_NODE", own_cpus.to_string());
        let mut ntasks = self.ntasks;
        if ntasks == 0
            && let Some(per_node) = self.variable("SLURM_NTASKS_PER_NODE")
        {
            ntasks = per_node.parse::<u32>().unwrap_or(0).saturating_mul(node_count);
        }
        if ntasks > 0 {
            set("SLURM_NTASKS", ntasks.to_string());
            set("SLURM_NPROCS", ntasks.to_string());
        }
        let per_task = if self.cpus_per_task < NO_VAL16 { self.cpus_per_task.max(1) } else { 1 };
        if self.variable("SLURM_CPUS_PER_TASK").is_some() {
            set("SLURM_CPUS_PER_TASK", per_task.to_string());
        }
        if let Some(counts) = self.tasks_per_node(ntasks, per_task.into()) {
            set("SLURM_TASKS_PER_NODE", counts);
        }
        if self.pn_min_memory & MEM_PER_CPU != 0 {
            set("SLURM_MEM_PER_CPU", (self.pn_min_memory & !MEM_PER_CPU).to_string());
        } else if self.pn_min_memory != 0 {
            set("SLURM_MEM_PER_NODE", self.pn_min_memory.to_string());
        }
    }

    /// Returns a block layout, unless the controller has sent `SLURM_TASKS_PER_NODE`. An older one
    /// sends none, or the value of the job that submitted this one.
    fn tasks_per_node(&self, ntasks: u32, per_task: u32) -> Option<String> {
        let fits = |(nodes, tasks)| nodes == self.node_count() && [0, tasks].contains(&self.ntasks);
        if self.variable("SLURM_TASKS_PER_NODE").and_then(totals).is_some_and(fits) {
            return None;
        }
        let runs = self.cpus_per_node.iter();
        let cpus = runs.flat_map(|(cpus, nodes)| (0..*nodes).map(|_| u32::from(*cpus)));
        let room = cpus.clone().map(|cpus| cpus / per_task).fold(0, u32::saturating_add);
        let tasks = if ntasks == 0 { room } else { ntasks };
        let layout = Layout::new(tasks, Distribution::BLOCK, cpus.map(|cpus| (cpus, per_task)));
        Some(compressed(&run_length(&layout.counts()?)))
    }

    fn add_task(&self, env: &mut BTreeMap<String, String>) {
        let mut set = |key: &str, value: &str| env.insert(key.to_owned(), value.to_owned());
        set("ENVIRONMENT", "BATCH");
        set("HOSTNAME", &self.node_name);
        set("SLURMD_NODENAME", &self.node_name);
        set("SLURM_GTIDS", "0");
        set("SLURM_LOCALID", "0");
        set("SLURM_NODEID", "0");
        set("SLURM_PROCID", "0");
        set("SLURM_TOPOLOGY_ADDR", &self.address.names);
        set("SLURM_TOPOLOGY_ADDR_PATTERN", &self.address.pattern);
    }

    /// Encodes the launch record.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(LAUNCH_KIND, LAUNCH_FORMAT, self)
    }

    /// Decodes a launch record; fails if it is corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, record::Error> {
        record::decode_since(LAUNCH_KIND, LAUNCH_FORMAT_RELEASED..=LAUNCH_FORMAT, bytes)
    }
}

/// Exit record of a batch script, written by the step daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchEnd {
    /// Wait status of the script (0 when it never started).
    pub status: u32,
    /// Slurm errno if the node could not run the script, else 0.
    pub slurm_rc: u32,
    /// When it ended.
    pub ended_at: Time,
    /// User CPU time of everything in the container, microseconds.
    pub user_us: u64,
    /// System CPU time, microseconds.
    pub system_us: u64,
    /// Largest resident set, KiB.
    pub max_rss_kib: u64,
}

impl BatchEnd {
    /// Encodes the exit record.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(EXIT_KIND, EXIT_FORMAT, self)
    }

    /// Decodes an exit record; fails if it is corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, record::Error> {
        record::decode(EXIT_KIND, EXIT_FORMAT, bytes)
    }
}

/// Formats an environment, without the entries that would make `execve` fail.
pub(crate) fn entries(environment: BTreeMap<String, String>) -> Vec<String> {
    let all = environment.into_iter().map(|(key, value)| format!("{key}={value}"));
    all.filter(|entry| entry.len() < ENTRY_MAX).collect()
}

/// Returns the nodes and the sum of a list in the form of [`compressed`].
fn totals(list: &str) -> Option<(u32, u32)> {
    list.split(',').try_fold((0_u32, 0_u32), |(nodes, sum), run| {
        let (value, count) = run.trim_end_matches(')').split_once("(x").unwrap_or((run, "1"));
        let (value, count): (u32, u32) = (value.parse().ok()?, count.parse().ok()?);
        Some((nodes.checked_add(count)?, sum.checked_add(value.checked_mul(count)?)?))
    })
}

fn run_length(values: &[u32]) -> Vec<(u32, u32)> {
    values.chunk_by(|one, other| one == other).map(|run| (run[0], run.len() as u32)).collect()
}

/// Slurm's compressed form of per-node counts: `4(x2),2`.
pub(crate) fn compressed<T: Copy + Into<u32>>(runs: &[(T, u32)]) -> String {
    let one = |(value, count): &(T, u32)| {
        let value: u32 = (*value).into();
        if *count == 1 { value.to_string() } else { format!("{value}(x{count})") }
    };
    runs.iter().map(one).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order() -> BatchOrder {
        BatchOrder {
            job: JobId(12),
            attempt: AttemptId(5),
            restart_count: 0,
            uid: 1000,
            gid: 100,
            user_name: "alice".into(),
            groups: vec![100],
            nodes: "n[1-2]".into(),
            node_name: "n1".into(),
            cpus_per_node: vec![(4, 2)],
            ntasks: 6,
            cpus_per_task: 1,
            pn_min_memory: 200,
            partition: "p".into(),
            account: None,
            qos: None,
            reservation: None,
            array_job_id: None,
            array_task_id: None,
            script: "#!/bin/sh\n".into(),
            argv: vec!["job.sh".into(), "a b".into()],
            environment: vec![
                "PATH=/bin".into(),
                "SLURM_JOB_NAME=fit".into(),
                "SLURM_UMASK=0027".into(),
                "SLURM_RLIMIT_NOFILE=1024".into(),
                "SLURM_RLIMIT_CORE=U0".into(),
            ],
            work_dir: "/home/alice".into(),
            std_in: Some("/dev/null".into()),
            std_out: Some("%x-%j.out".into()),
            std_err: None,
            open_mode: 0,
            tres_per_task: None,
            start_time: Time::from_secs(1_000),
            end_time: None,
            cpus: BitSet::new(),
            memory_mb: 0,
            holds: CgroupLimits::default(),
            address: crate::batch::NodeAddress { names: "n1".into(), pattern: "node".into() },
            container: None,
            ends_together: false,
        }
    }

    const FACTS: Facts<'static> = Facts {
        hostname: "n1",
        cluster_name: "c",
        slurm_conf: "/etc/slurm/slurm.conf",
        script_path: "/spool/job00012/slurm_script",
    };

    fn value<'a>(start: &'a Start, key: &str) -> Option<&'a str> {
        let mut entries = start.environment.iter().filter_map(|entry| entry.split_once('='));
        entries.find(|(name, _)| *name == key).map(|(_, value)| value)
    }

    #[test]
    fn a_start_carries_arguments_files_mask_and_limits() {
        let start = order().start(&FACTS);
        assert_eq!(start.argv, ["/spool/job00012/slurm_script", "a b"]);
        assert_eq!(start.stdout, "fit-12.out");
        assert_eq!(start.stdin, None);
        assert_eq!(start.umask, Some(0o27));
        assert_eq!(start.limits, [("NOFILE".to_owned(), 1024), ("CORE".to_owned(), 0)]);
        assert_eq!(value(&start, "SLURM_UMASK"), None);
        assert_eq!(value(&start, "SLURM_RLIMIT_NOFILE"), None);
    }

    #[test]
    fn sizes_are_those_of_the_allocation() {
        let start = order().start(&FACTS);
        assert_eq!(value(&start, "SLURM_JOB_NUM_NODES"), Some("2"));
        assert_eq!(value(&start, "SLURM_JOB_CPUS_PER_NODE"), Some("4(x2)"));
        assert_eq!(value(&start, "SLURM_TASKS_PER_NODE"), Some("3(x2)"));
        assert_eq!(value(&start, "SLURM_MEM_PER_NODE"), Some("200"));
        assert_eq!(value(&start, "SLURM_NTASKS"), Some("6"));
    }

    #[test]
    fn a_restarted_job_keeps_its_open_mode_and_knows_its_count() {
        let order = BatchOrder { restart_count: 2, std_out: Some("%2r.%b".into()), ..order() };
        assert!(BatchOrder { open_mode: OPEN_MODE_APPEND, ..order.clone() }.start(&FACTS).append);
        let start = order.start(&FACTS);
        assert_eq!((start.append, start.stdout.as_str()), (false, "02.4"));
        assert_eq!(value(&start, "SLURM_RESTART_COUNT"), Some("2"));
    }

    #[test]
    fn a_launch_record_reads_back_and_damage_is_noticed() {
        let bytes = order().encode();
        assert_eq!(BatchOrder::decode(&bytes).unwrap(), order());
        for at in (0..bytes.len()).step_by(7) {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(BatchOrder::decode(&damaged).is_err(), "damage at {at} went unnoticed");
        }
    }
}
