//! Launch order of a step on one node, and each task's command, environment and files.
//!
//! Source of names and values: `slurmd/slurmstepd/task.c`, `fname.c`, and the observed behaviour of
//! slurmd 26.05.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use flurm_base::{AttemptId, BitSet, CgroupLimits, JobId};
use flurm_wire::{INTERACTIVE_STEP, Release};
use serde::{Deserialize, Serialize};

use crate::batch::{NodeAddress, entries};
use crate::binding::Binding;
use crate::devices::TaskDevices;
use crate::pattern::{short, uses_node_name};
use crate::{multi_prog, record};

/// Bits of [`StepOrder::flags`] (slurm.h, `LAUNCH_*`).
pub mod launch_flags {
    /// Tasks run different programs.
    pub const MULTI_PROG: u32 = 1 << 1;
    /// The first task has a terminal.
    pub const PTY: u32 = 1 << 2;
    /// Output is sent line by line.
    pub const BUFFERED_IO: u32 = 1 << 3;
    /// Output lines are prefixed with the task ID.
    pub const LABEL_IO: u32 = 1 << 4;
    /// A debugger attaches before the program starts.
    pub const PARALLEL_DEBUG: u32 = 1 << 0;
    /// `--external-launcher`.
    pub const EXTERNAL_LAUNCHER: u32 = 1 << 5;
    /// `--no-allocate`.
    pub const NO_ALLOC: u32 = 1 << 6;
    /// Tasks may share CPUs.
    pub const OVERCOMMIT: u32 = 1 << 7;
    /// `--gres-flags=allow-task-sharing`.
    pub const ALLOW_TASK_SHARING: u32 = 1 << 9;
    /// `--wait-for-children`.
    pub const WAIT_FOR_CHILDREN: u32 = 1 << 10;
    /// `--kill-on-bad-exit`.
    pub const KILL_ON_BAD_EXIT: u32 = 1 << 11;
    /// The step has no srun (`--async`).
    pub const LOCAL_IO: u32 = 1 << 12;
}

const ORDER_KIND: [u8; 6] = *b"FLMSTP";
const ORDER_FORMAT: u16 = 11;
const ORDER_FORMAT_RELEASED: u16 = 11;
const END_KIND: [u8; 6] = *b"FLMSTE";
const END_FORMAT: u16 = 1;

/// Offsets of one component in a heterogeneous step. srun numbers each component's tasks from 0 and
/// adds the offset itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HetOffsets {
    /// Job ID of the hetjob leader, or of the step's job if that is not heterogeneous.
    pub job: JobId,
    /// Nodes of the step in components before this one.
    pub nodes_before: u32,
    /// Tasks of the step in components before this one.
    pub tasks_before: u32,
}

/// The order to run a step's tasks on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepOrder {
    /// The job.
    pub job: JobId,
    /// The attempt.
    pub attempt: AttemptId,
    /// The step.
    pub step: u32,
    /// The user.
    pub uid: u32,
    /// Primary group.
    pub gid: u32,
    /// Login name.
    pub user_name: String,
    /// Supplementary groups; empty lets the node resolve them.
    pub groups: Vec<u32>,
    /// This node's name.
    pub node_name: String,
    /// Its host name.
    pub hostname: String,
    /// This node's index in the step.
    pub node_id: u32,
    /// Number of tasks in the whole step.
    pub ntasks: u32,
    /// Global IDs of this node's tasks.
    pub tasks: Vec<u32>,
    /// `SLURM_CPUS_ON_NODE`.
    pub cpus_on_node: u32,
    /// Partition.
    pub partition: String,
    /// Program and arguments; with `MULTI_PROG` the second is the configuration.
    pub argv: Vec<String>,
    /// srun's environment plus the node's step-wide variables.
    pub environment: Vec<String>,
    /// Working directory.
    pub work_dir: String,
    /// See [`launch_flags`].
    pub flags: u32,
    /// Input, output and error files; `None` goes through srun.
    pub files: [Option<String>; 3],
    /// `--open-mode`.
    pub append: bool,
    /// srun's address.
    pub srun: IpAddr,
    /// srun's ports for standard I/O.
    pub io_ports: Vec<u16>,
    /// srun's ports for launch responses and task exit messages.
    pub response_ports: Vec<u16>,
    /// Key that authenticates this node's I/O connection.
    pub io_key: Option<String>,
    /// srun's protocol version.
    pub release: u16,
    /// CPU binding.
    pub binding: Binding,
    /// CPU affinity of each local task; empty if unbound.
    pub cpus: Vec<BitSet>,
    /// Memory allocated on this node in MB; 0 if memory is not a consumable resource.
    pub memory_mb: u64,
    /// Cgroup limits of the step and its job.
    pub holds: CgroupLimits,
    /// `--task-prolog`.
    pub task_prolog: Option<String>,
    /// `--task-epilog`.
    pub task_epilog: Option<String>,
    /// Offsets within a heterogeneous step.
    pub het: Option<HetOffsets>,
    /// `--mpi`.
    pub mpi: Mpi,
    /// X11 forwarding target; set only for the extern step.
    pub windows: Option<X11Forwarding>,
    /// This node's topology address.
    pub address: NodeAddress,
    /// GPU binding of each local task; empty if all see the same GPUs.
    pub devices: Vec<TaskDevices>,
    /// `--container`: the OCI bundle directory.
    pub container: Option<String>,
    /// `--oom-kill-step`: kill all local tasks if one is OOM-killed.
    pub ends_together: bool,
    /// `--slurmd-debug`, as a Slurm log level.
    pub log_level: u16,
}

/// The client and display that X11 connections are forwarded to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct X11Forwarding {
    /// The client's host.
    pub host: String,
    /// The client's port.
    pub port: u16,
    /// `MIT-MAGIC-COOKIE-1`, in hexadecimal.
    pub cookie: String,
    /// The display's host as the client sees it, or the path of its socket.
    pub target: String,
    /// The display's port; 0 for a socket.
    pub target_port: u16,
}

/// Process management interface offered to the tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mpi {
    /// None: the tasks use their own launcher (`mpirun`) or no MPI.
    None,
    /// PMI 1.1 and 2.0 over an inherited descriptor.
    Pmi2,
    /// PMIx, with the name and task IDs of each node in the step.
    Pmix(Vec<(String, Vec<u32>)>),
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// Height.
    pub rows: u16,
    /// Width.
    pub columns: u16,
}

impl Window {
    /// Size of srun's resize message (`pty_winsz_t`).
    pub const BYTES: usize = 4;

    /// Decodes a resize message.
    pub fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        let [a, b, c, d] = bytes;
        Self { columns: u16::from_be_bytes([a, b]), rows: u16::from_be_bytes([c, d]) }
    }
}

/// Node-local inputs of [`StepOrder::environment_of`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepFacts<'a> {
    /// `ClusterName`.
    pub cluster_name: &'a str,
    /// Path of slurm.conf as the task should see it.
    pub slurm_conf: &'a str,
}

impl StepOrder {
    /// Selects the srun port that this node uses.
    pub fn port_among(&self, ports: &[u16]) -> Option<u16> {
        let at = (self.node_id as usize).checked_rem(ports.len())?;
        ports.get(at).copied()
    }

    /// A variable of the environment that srun sent.
    pub fn variable(&self, name: &str) -> Option<&str> {
        let mut entries = self.environment.iter().filter_map(|entry| entry.split_once('='));
        entries.find(|(key, _)| *key == name).map(|(_, value)| value)
    }

    /// Returns the size of the task's pseudo-terminal. With `--pty`, only task 0 has one.
    pub fn terminal(&self, local_id: usize) -> Option<Window> {
        let first = self.tasks.get(local_id) == Some(&0);
        let size = |name| self.variable(name).and_then(|text| text.parse().ok()).unwrap_or(0);
        (first && self.has_terminal())
            .then(|| Window { rows: size("SLURM_PTY_WIN_ROW"), columns: size("SLURM_PTY_WIN_COL") })
    }

    /// Returns the port on which srun sends terminal resizes.
    pub fn window_port(&self) -> Option<u16> {
        self.variable("SLURM_PTY_PORT")?.parse().ok().filter(|port| *port != 0)
    }

    /// Returns the step's name in termination messages.
    pub fn entity(&self) -> String {
        match self.step {
            INTERACTIVE_STEP => format!("STEP {}.interactive", self.job.0),
            step => format!("STEP {}.{step}", self.job.0),
        }
    }

    /// Returns `PMI_JOBID`.
    pub fn pmi_job_id(&self) -> String {
        let (job, step) = self.global_id();
        format!("{job}.{step}")
    }

    /// Returns the job and step IDs that all components of a heterogeneous step share.
    pub fn global_id(&self) -> (JobId, u32) {
        (self.het.map_or(self.job, |het| het.job), flurm_base::steps::split(self.step).0)
    }

    /// Returns the number of tasks in all components of the step.
    pub fn global_task_count(&self) -> u32 {
        let total = self.het.and_then(|_| self.variable("SLURM_STEP_NUM_TASKS")?.parse().ok());
        total.unwrap_or(self.ntasks)
    }

    /// Returns the port of srun's mpi/pmi2 plugin.
    pub fn pmi_port(&self) -> Option<u16> {
        self.variable("SLURM_PMI2_SRUN_PORT")?.parse().ok()
    }

    /// Returns the task ID including the hetjob offset.
    pub fn global_task_id(&self, task: u32) -> u32 {
        task.saturating_add(self.het.map_or(0, |het| het.tasks_before))
    }

    /// Returns the node index including the hetjob offset.
    pub fn global_node_id(&self) -> u32 {
        self.node_id.saturating_add(self.het.map_or(0, |het| het.nodes_before))
    }

    fn has_terminal(&self) -> bool {
        self.flags & launch_flags::PTY != 0
    }

    /// Returns whether the task's stdout goes to srun.
    pub fn carries_output(&self, local_id: usize) -> bool {
        self.file(1, local_id).is_none()
    }

    /// Returns whether the task's stderr goes to srun. It follows stdout if only stdout has a file,
    /// and a terminal has a single stream.
    pub fn carries_errors(&self, local_id: usize) -> bool {
        self.terminal(local_id).is_none()
            && self.file(2, local_id).is_none()
            && (self.files[2].is_some() || self.carries_output(local_id))
    }

    /// Returns how many stdout and stderr streams of this node go to srun.
    pub fn stream_counts(&self) -> [u32; 2] {
        [Self::carries_output, Self::carries_errors].map(|carries| {
            let count = (0..self.tasks.len()).filter(|task| carries(self, *task)).count();
            u32::try_from(count).unwrap_or(u32::MAX)
        })
    }

    /// Returns srun's I/O address for this node.
    pub fn io_addr(&self) -> Option<SocketAddr> {
        self.port_among(&self.io_ports).map(|port| SocketAddr::new(self.srun, port))
    }

    /// File creation mask (`SLURM_UMASK`).
    pub fn umask(&self) -> Option<u32> {
        self.variable("SLURM_UMASK").and_then(|mask| u32::from_str_radix(mask, 8).ok())
    }

    /// Soft limits to set, by name without prefix.
    pub fn limits(&self) -> Vec<(String, u64)> {
        crate::rlimits::soft_limits(&self.environment, self.memory_mb)
    }

    /// The environment of a task.
    pub fn environment_of(&self, facts: &StepFacts<'_>, local_id: usize) -> Vec<String> {
        let mut env: BTreeMap<String, String> = BTreeMap::new();
        env.insert("SLURM_CLUSTER_NAME".to_owned(), facts.cluster_name.to_owned());
        let devices = self.devices.get(local_id).into_iter().flat_map(|own| &own.variables);
        let given = self.environment.iter().chain(devices);
        for (key, value) in given.filter_map(|entry| entry.split_once('=')) {
            // These instruct the step daemon and its MPI plugin, and are not passed on.
            let taken = key.starts_with("SLURM_RLIMIT_")
                || key == crate::usage::STEP_FREQUENCY
                || key == crate::cpu_frequency::VARIABLE
                || match self.mpi {
                    _ if self.step == INTERACTIVE_STEP => key == "SLURM_UMASK",
                    Mpi::None => key == "SLURM_MPI_TYPE",
                    Mpi::Pmi2 => key.starts_with("SLURM_PMI2_"),
                    Mpi::Pmix(_) => false,
                };
            if !taken {
                env.insert(key.to_owned(), value.to_owned());
            }
        }
        let mut set = |key: &str, value: String| env.insert(key.to_owned(), value);
        if self.step != INTERACTIVE_STEP {
            self.binding.variables().into_iter().for_each(|(key, value)| _ = set(key, value));
        }
        let gtids = self.tasks.iter().map(|task| self.global_task_id(*task).to_string());
        let gtids: Vec<String> = gtids.collect();
        let task = self.tasks.get(local_id).copied().unwrap_or(0);
        set("SLURM_GTIDS", gtids.join(","));
        set("SLURM_LOCALID", local_id.to_string());
        set("SLURM_PROCID", self.global_task_id(task).to_string());
        set("SLURM_NODEID", self.global_node_id().to_string());
        set("SLURM_CPUS_ON_NODE", self.cpus_on_node.to_string());
        set("SLURMD_NODENAME", self.node_name.clone());
        set("SLURM_TOPOLOGY_ADDR", self.address.names.clone());
        set("SLURM_TOPOLOGY_ADDR_PATTERN", self.address.pattern.clone());
        set("SLURM_LAUNCH_NODE_IPADDR", self.srun.to_string());
        set("SLURM_SRUN_COMM_HOST", self.srun.to_string());
        if let Some(port) = self.port_among(&self.response_ports) {
            set("SLURM_SRUN_COMM_PORT", port.to_string());
        }
        set("SLURM_CONF", facts.slurm_conf.to_owned());
        set("SLURM_JOB_USER", self.user_name.clone());
        set("SLURM_JOB_UID", self.uid.to_string());
        set("SLURM_JOB_GID", self.gid.to_string());
        if self.mpi == Mpi::Pmi2 {
            set("PMI_JOBID", self.pmi_job_id());
            set("PMI_RANK", self.global_task_id(task).to_string());
            set("PMI_SIZE", self.global_task_count().to_string());
        }
        let (job, _) = self.global_id();
        set("SLURM_JOB_ID", job.to_string());
        set("SLURM_JOBID", job.to_string());
        entries(env)
    }

    /// A file of a task, patterns expanded; `None` where it goes through srun.
    pub fn file(&self, stream: usize, local_id: usize) -> Option<String> {
        if self.has_terminal() {
            return self.terminal(local_id).is_none().then(|| "/dev/null".to_owned());
        }
        let name = self.files.get(stream)?.as_deref()?;
        let task = self.tasks.get(local_id).copied().unwrap_or(0);
        // A task ID instead of a file name connects only that task to srun.
        if let Some(only) = name.parse::<u32>().ok().filter(|only| *only < self.ntasks) {
            return (only != task).then(|| "/dev/null".to_owned());
        }
        Some(self.expand(name, task))
    }

    /// Returns whether a task keeps what its output file holds. Tasks start in order, and only the
    /// first that uses a file may truncate it.
    pub fn appends(&self, local_id: usize, path: &str) -> bool {
        let uses = |task| (1..=2).any(|stream| self.file(stream, task).as_deref() == Some(path));
        self.append || (0..local_id).any(uses)
    }

    /// Replaces the patterns of srun(1) in a file name. A backslash switches all replacement off.
    fn expand(&self, name: &str, task: u32) -> String {
        flurm_base::file_pattern::expand(name, |letter, width| {
            self.replacement(letter, width, task)
        })
    }

    fn replacement(&self, letter: char, width: usize, task: u32) -> Option<String> {
        let number = |value: u32| Some(format!("{value:0width$}"));
        let variable = |name| self.variable(name).and_then(|text| text.parse::<u32>().ok());
        let array_task = variable("SLURM_ARRAY_TASK_ID").unwrap_or(flurm_wire::NO_VAL);
        match letter {
            '%' => Some("%".into()),
            'j' => number(self.job.0),
            'A' => number(variable("SLURM_ARRAY_JOB_ID").unwrap_or(self.job.0)),
            'a' => number(array_task),
            'b' => number(array_task % 10),
            'r' => number(variable("SLURM_RESTART_COUNT").unwrap_or(0)),
            'S' => Some(flurm_wire::token::sluid_text(self.attempt.0)),
            'J' => Some(format!("{:0width$}.{}", self.job.0, self.global_id().1)),
            's' => number(self.global_id().1),
            't' => number(self.global_task_id(task)),
            'n' => number(self.global_node_id()),
            'N' if Release::from_version(self.release).is_some_and(uses_node_name) => {
                Some(self.node_name.clone())
            }
            'N' => Some(short(&self.hostname).to_owned()),
            'u' => Some(self.user_name.clone()),
            'x' => Some(self.variable("SLURM_JOB_NAME").unwrap_or_default().to_owned()),
            _ => None,
        }
    }

    /// Returns the program and arguments of a task.
    ///
    /// # Errors
    /// The `--multi-prog` configuration is invalid.
    pub fn argv_of(&self, local_id: usize) -> Result<Vec<String>, multi_prog::Error> {
        if self.flags & launch_flags::MULTI_PROG == 0 {
            return Ok(self.argv.clone());
        }
        let config = self.argv.get(1).ok_or(multi_prog::Error::Missing)?;
        let task = self.tasks.get(local_id).copied().unwrap_or(0);
        let mut argv = multi_prog::argv(config, task)?;
        argv.extend(self.argv.iter().skip(2).cloned());
        Ok(argv)
    }

    /// Returns the paths to try for a program: `name` if it has a slash, else one per `PATH` entry.
    pub fn program_candidates(environment: &[String], name: &str) -> Vec<String> {
        if name.contains('/') {
            return vec![name.to_owned()];
        }
        // slurmstepd has no default PATH either (`--export=NONE`).
        let path = environment.iter().find_map(|entry| entry.strip_prefix("PATH="));
        let Some(path) = path else { return vec![name.to_owned()] };
        path.split(':').filter(|dir| !dir.is_empty()).map(|dir| format!("{dir}/{name}")).collect()
    }

    /// Encodes the launch record.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(ORDER_KIND, ORDER_FORMAT, self)
    }

    /// Decodes a launch record; fails if it is corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, record::Error> {
        record::decode_since(ORDER_KIND, ORDER_FORMAT_RELEASED..=ORDER_FORMAT, bytes)
    }

    /// Whether a launch record is that of a step.
    pub fn is_in(bytes: &[u8]) -> bool {
        bytes.starts_with(&ORDER_KIND)
    }
}

/// Exit record of a step on this node, written by the step daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepEnd {
    /// The highest wait status of its tasks.
    pub status: u32,
    /// User CPU time of everything in the container, microseconds.
    pub user_us: u64,
    /// System CPU time, microseconds.
    pub system_us: u64,
}

impl StepEnd {
    /// Encodes the exit record.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(END_KIND, END_FORMAT, self)
    }

    /// Decodes an exit record; fails if it is corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, record::Error> {
        record::decode(END_KIND, END_FORMAT, bytes)
    }
}

/// Returns how many bytes of `pending` output can be sent: all if unbuffered, else complete lines,
/// or multiples of `longest` of an overlong line.
pub fn sendable(buffered: bool, pending: &[u8], longest: usize) -> usize {
    if !buffered {
        return pending.len();
    }
    let lines = pending.iter().rposition(|byte| *byte == b'\n').map(|at| at + 1);
    lines.unwrap_or(pending.len() / longest * longest)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn order() -> StepOrder {
        StepOrder {
            job: JobId(12),
            attempt: AttemptId(5),
            step: 3,
            uid: 1000,
            gid: 100,
            user_name: "alice".into(),
            groups: vec![100],
            node_name: "n2".into(),
            hostname: "n2".into(),
            node_id: 1,
            ntasks: 4,
            tasks: vec![2, 3],
            cpus_on_node: 4,
            partition: "p".into(),
            argv: vec!["hostname".into()],
            environment: ["A=1", "SLURM_UMASK=0022", "SLURM_RLIMIT_CORE=0", "PATH=/a:/b"]
                .map(str::to_owned)
                .to_vec(),
            work_dir: "/tmp".into(),
            flags: 0,
            files: [None, Some("out-%J-%2t-%n-%N".into()), None],
            append: false,
            srun: IpAddr::from([127, 0, 0, 1]),
            io_ports: vec![10, 11],
            response_ports: vec![20],
            io_key: None,
            release: 0x2600,
            binding: Binding::default(),
            cpus: Vec::new(),
            memory_mb: 0,
            holds: CgroupLimits::default(),
            address: crate::batch::NodeAddress { names: "n2".into(), pattern: "node".into() },
            windows: None,
            task_prolog: None,
            task_epilog: None,
            mpi: Mpi::None,
            het: None,
            devices: Vec::new(),
            container: None,
            ends_together: false,
            log_level: 2,
        }
    }

    #[test]
    fn a_record_reads_back_and_damage_is_noticed() {
        let bytes = order().encode();
        assert!(StepOrder::is_in(&bytes));
        assert_eq!(StepOrder::decode(&bytes).unwrap(), order());
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x10;
            assert!(StepOrder::decode(&damaged).is_err(), "damage at {at} went unnoticed");
        }
        let end = StepEnd { status: 256, user_us: 1, system_us: 2 };
        assert_eq!(StepEnd::decode(&end.encode()), Ok(end));
    }

    #[test]
    fn files_are_named_by_task_node_and_step() {
        assert_eq!(order().file(1, 1).as_deref(), Some("out-12.3-03-1-n2"));
        assert_eq!(order().file(0, 0), None);
        let only = StepOrder { files: [Some("3".into()), None, None], ..order() };
        assert_eq!((only.file(0, 1), only.file(0, 0).as_deref()), (None, Some("/dev/null")));
    }

    #[test]
    fn only_the_first_task_truncates_a_shared_file() {
        let shared = StepOrder { files: [None, Some("out-%n".into()), None], ..order() };
        assert_eq!([0, 1].map(|task| shared.appends(task, "out-1")), [false, true]);
        assert!(!order().appends(1, "out-12.3-03-1-n2"));
    }

    #[test]
    fn the_first_task_alone_has_the_terminal() {
        let mut order = StepOrder { flags: launch_flags::PTY, tasks: vec![0, 3], ..order() };
        order.files = [None, None, None];
        assert_eq!(order.terminal(0), Some(Window { rows: 0, columns: 0 }));
        let sizes = ["SLURM_PTY_WIN_COL=132", "SLURM_PTY_WIN_ROW=50", "SLURM_PTY_PORT=4000"];
        order.environment.extend(sizes.map(str::to_owned));
        assert_eq!(order.terminal(0), Some(Window { rows: 50, columns: 132 }));
        assert_eq!((order.terminal(1), order.window_port()), (None, Some(4000)));
        assert_eq!((order.carries_output(0), order.carries_errors(0)), (true, false));
        assert_eq!((order.carries_output(1), order.carries_errors(1)), (false, false));
        assert_eq!(order.file(0, 1).as_deref(), Some("/dev/null"));
        assert_eq!(Window::from_bytes([0, 100, 0, 40]), Window { rows: 40, columns: 100 });
    }

    #[test]
    fn task_environment_has_its_ids() {
        let facts = StepFacts { cluster_name: "c", slurm_conf: "/etc/slurm.conf" };
        let env = order().environment_of(&facts, 1);
        for entry in ["SLURM_PROCID=3", "SLURM_LOCALID=1", "SLURM_GTIDS=2,3", "SLURM_NODEID=1"] {
            assert!(env.iter().any(|one| one == entry), "{entry}");
        }
        assert!(!env.iter().any(|one| one.starts_with("SLURM_RLIMIT")));
        assert_eq!(order().umask(), Some(0o22));
        assert_eq!(order().limits(), [("CORE".to_owned(), 0)]);
    }

    #[test]
    fn a_task_of_pmi_knows_its_rank_and_not_how_srun_is_reached() {
        let facts = StepFacts { cluster_name: "c", slurm_conf: "/etc/slurm.conf" };
        let mut order = StepOrder { mpi: Mpi::Pmi2, ..order() };
        let sent = ["SLURM_MPI_TYPE=pmi2", "SLURM_PMI2_SRUN_PORT=4000"];
        order.environment.extend(sent.map(str::to_owned));
        let env = order.environment_of(&facts, 0);
        let is_of_mpi = |entry: &&String| entry.contains("PMI") || entry.contains("MPI");
        let of_mpi: Vec<&String> = env.iter().filter(is_of_mpi).collect();
        let expected = ["PMI_JOBID=12.3", "PMI_RANK=2", "PMI_SIZE=4", "SLURM_MPI_TYPE=pmi2"];
        assert_eq!(
            (of_mpi, order.pmi_port()),
            (expected.map(str::to_owned).iter().collect(), Some(4000))
        );
    }

    #[test]
    fn hetjob_offsets_apply_to_ids_and_file_names() {
        let facts = StepFacts { cluster_name: "c", slurm_conf: "/etc/slurm.conf" };
        let het = Some(HetOffsets { job: JobId(11), nodes_before: 2, tasks_before: 5 });
        let order = StepOrder { het, ..order() };
        let env = order.environment_of(&facts, 1);
        for entry in ["SLURM_PROCID=8", "SLURM_GTIDS=7,8", "SLURM_NODEID=3", "SLURM_JOB_ID=11"] {
            assert!(env.iter().any(|one| one == entry), "{entry}");
        }
        assert_eq!(order.file(1, 1).as_deref(), Some("out-12.3-08-3-n2"));
    }

    #[test]
    fn ports_are_shared_out_by_node() {
        let order = order();
        assert_eq!(order.port_among(&order.io_ports), Some(11));
        assert_eq!(order.port_among(&order.response_ports), Some(20));
        assert_eq!(order.port_among(&[]), None);
    }

    #[test]
    fn buffered_output_is_sent_in_whole_lines() {
        assert_eq!(sendable(true, b"ab\ncd", 1024), 3);
        assert_eq!(sendable(true, b"abcd", 1024), 0);
        assert_eq!(sendable(true, b"ab\ncdefg", 4), 3, "an incomplete line is held back");
        assert_eq!(sendable(true, b"abcdefghi", 4), 8);
        assert_eq!(sendable(false, b"abcd", 1024), 4);
    }

    #[test]
    fn programs_are_looked_for_in_the_path_of_the_user() {
        let env = order().environment;
        let found = StepOrder::program_candidates(&env, "hostname");
        assert_eq!(found, ["/a/hostname", "/b/hostname"]);
        assert_eq!(StepOrder::program_candidates(&env, "./x"), ["./x"]);
    }
}
