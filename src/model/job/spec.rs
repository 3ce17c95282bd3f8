//! The job request, independent of the wire format.

use std::collections::BTreeSet;
use std::sync::Arc;

use flurm_base::slurm::{CORE_SPEC_THREADS, job_flags};
use flurm_base::{Shared, Span, Time};
use serde::{Deserialize, Serialize};

use crate::{ArrayRequest, Limit, Memory, NodeName, PartitionName};

/// How output files are opened, `--open-mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OpenMode {
    /// Append; 1 in Slurm's protocol.
    Append,
    /// Truncate; 2 in Slurm's protocol.
    Truncate,
}

/// How a job shares its nodes with others: `--exclusive`, `--oversubscribe`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Sharing {
    /// Whole nodes.
    Exclusive,
    /// Resources may be shared with other jobs.
    Oversubscribe,
    /// Nodes only with jobs of the same user.
    User,
    /// Nodes only with jobs of the same MCS label.
    Mcs,
    /// Whole topology blocks.
    Topology,
}

impl Sharing {
    /// Whether nodes are exclusive to the job's user or MCS label.
    pub const fn is_tenant_exclusive(self) -> bool {
        matches!(self, Self::User | Self::Mcs)
    }
}

/// The files a batch script reads and writes, with Slurm's `%` patterns unexpanded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Streams {
    /// `--input`.
    pub std_in: Option<String>,
    /// `--output`.
    pub std_out: Option<String>,
    /// `--error`.
    pub std_err: Option<String>,
    /// `--open-mode`.
    pub open_mode: Option<OpenMode>,
}

/// The batch step's script, arguments and environment. Shared by all copies of a job.
///
/// A controller [packs](crate::Cluster::pack) large scripts and environments. Read those of a stored
/// job with [`crate::Cluster::batch_of`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The script's text.
    pub script: String,
    /// Arguments; the first one is the script's name as the user gave it.
    pub argv: Vec<String>,
    /// `NAME=value` entries in the order sent. Umask and limits travel as `SLURM_UMASK` and
    /// `SLURM_RLIMIT_*` entries.
    pub environment: Shared<Vec<String>>,
    /// `NAME=value` entries that SPANK plugins add for prolog and epilog.
    pub spank_environment: Vec<String>,
}

/// The resource counts that a job requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// Minimum total CPUs. Never 0 in a submitted job.
    pub cpus_min: u32,
    /// Maximum total CPUs.
    pub cpus_max: Option<u32>,
    /// Minimum nodes. Never 0 in a submitted job.
    pub nodes_min: u32,
    /// Maximum nodes.
    pub nodes_max: Option<u32>,
    /// `--ntasks`; `None` when the user gave none.
    pub tasks: Option<u32>,
    /// `--ntasks-per-node`.
    pub tasks_per_node: Option<u16>,
    /// `--ntasks-per-socket`.
    pub tasks_per_socket: Option<u16>,
    /// `--ntasks-per-core`.
    pub tasks_per_core: Option<u16>,
    /// Tasks per board.
    pub tasks_per_board: Option<u16>,
    /// `--ntasks-per-gpu`.
    pub tasks_per_tres: Option<u16>,
    /// `--cpus-per-task`.
    pub cpus_per_task: Option<u16>,
    /// `--mincpus`.
    pub cpus_per_node_min: Option<u16>,
    /// `--mem`, `--mem-per-cpu`.
    pub memory: Option<Memory>,
    /// `--tmp`, MB on each node.
    pub tmp_disk_mb: u32,
    /// Boards per node.
    pub boards_per_node: Option<u16>,
    /// Sockets per board.
    pub sockets_per_board: Option<u16>,
    /// `--sockets-per-node`.
    pub sockets_per_node: Option<u16>,
    /// `--cores-per-socket`.
    pub cores_per_socket: Option<u16>,
    /// `--threads-per-core`.
    pub threads_per_core: Option<u16>,
    /// `--overcommit`.
    pub overcommit: bool,
    /// `--core-spec`, `--thread-spec` in Slurm's encoding.
    pub core_spec: Option<u16>,
}

impl Default for Size {
    fn default() -> Self {
        Self {
            cpus_min: 1,
            cpus_max: None,
            nodes_min: 1,
            nodes_max: None,
            tasks: None,
            tasks_per_node: None,
            tasks_per_socket: None,
            tasks_per_core: None,
            tasks_per_board: None,
            tasks_per_tres: None,
            cpus_per_task: None,
            cpus_per_node_min: None,
            memory: None,
            tmp_disk_mb: 0,
            boards_per_node: None,
            sockets_per_board: None,
            sockets_per_node: None,
            cores_per_socket: None,
            threads_per_core: None,
            overcommit: false,
            core_spec: None,
        }
    }
}

impl Size {
    /// The task count: `--ntasks`, or else the tasks per node (default 1) times the minimum nodes.
    pub fn tasks_or_default(&self) -> u32 {
        let per_node = u32::from(self.tasks_per_node.unwrap_or(1)).max(1);
        self.tasks.unwrap_or_else(|| self.nodes_min.saturating_mul(per_node))
    }

    /// Minimum total CPUs, including those that the tasks need.
    pub fn cpus_asked(&self) -> u32 {
        let by_tasks = self.tasks_or_default().saturating_mul(self.cpus_per_task_or_default());
        if self.overcommit { self.cpus_min } else { self.cpus_min.max(by_tasks) }
    }

    /// Tasks per node; `None` if `--ntasks` fixes the total.
    pub fn tasks_each(&self) -> Option<u32> {
        let per_node = u32::from(self.tasks_per_node.unwrap_or(1)).max(1);
        self.tasks.is_none().then_some(per_node)
    }

    /// The task count that Slurm shows for an allocation of `nodes`. `--ntasks-per-node` takes
    /// precedence (`build_node_details`).
    pub fn tasks_on(&self, nodes: u32) -> u32 {
        match (self.tasks, self.tasks_per_node) {
            (Some(tasks), None | Some(0)) => tasks,
            (_, per_node) => nodes.saturating_mul(u32::from(per_node.unwrap_or(1)).max(1)),
        }
    }

    /// `--threads-per-core`, which `--hint=nomultithread` sets too.
    pub fn threads_used(&self) -> Option<u32> {
        self.threads_per_core.map(u32::from).filter(|threads| *threads > 0)
    }

    /// Minimum CPUs per node, from `--mincpus` and `--ntasks-per-node`
    /// (`_copy_job_desc_to_job_record`).
    pub fn cpus_on_each_node(&self) -> u32 {
        let counts = !self.overcommit && self.tasks_or_default() > 1;
        let tasks = self.tasks_per_node.filter(|_| counts).map_or(0, u32::from);
        let least = self.cpus_per_node_min.map_or(1, u32::from);
        least.max(tasks.saturating_mul(self.cpus_per_task_or_default())).max(1)
    }

    /// `--core-spec`: cores per node reserved for the system; 0 with `--thread-spec`.
    pub fn cores_kept(&self) -> Option<u16> {
        self.core_spec.map(|spec| if spec & CORE_SPEC_THREADS == 0 { spec } else { 0 })
    }

    /// `--thread-spec`: threads per node reserved for the system.
    pub fn threads_kept(&self) -> u32 {
        let threads = self.core_spec.filter(|spec| spec & CORE_SPEC_THREADS != 0);
        threads.map_or(0, |spec| u32::from(spec & !CORE_SPEC_THREADS))
    }

    /// CPUs of each task, at least one.
    pub fn cpus_per_task_or_default(&self) -> u32 {
        u32::from(self.cpus_per_task.unwrap_or(1)).max(1)
    }
}

/// The CPU count that `--mem-per-cpu` is multiplied by. Unused threads of allocated cores do not
/// count (`job_resources_get_node_cpu_cnt`).
pub fn cpus_with_memory(cpus: u32, cpus_per_core: u32, threads_used: Option<u32>) -> u32 {
    match threads_used.filter(|used| *used < cpus_per_core) {
        Some(used) => cpus.div_ceil(cpus_per_core).saturating_mul(used),
        None => cpus,
    }
}

/// Requests that are kept and shown as the user wrote them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Requests {
    /// `--licenses`.
    pub licenses: Option<String>,
    /// `--reservation`; with a list, the one in use or tried first.
    pub reservation: Option<String>,
    /// `--wckey`.
    pub wckey: Option<String>,
    /// `--mcs-label`.
    pub mcs_label: Option<String>,
    /// `--dependency`.
    pub dependency: Option<String>,
    /// `--network`.
    pub network: Option<String>,
    /// `--bb`.
    pub burst_buffer: Option<String>,
    /// `--batch`.
    pub batch_features: Option<String>,
    /// `--cluster-constraint`.
    pub cluster_features: Option<String>,
    /// `--prefer`.
    pub prefer: Option<String>,
    /// `--extra`.
    pub extra: Option<String>,
    /// `--container`.
    pub container: Option<String>,
    /// `--container-id`.
    pub container_id: Option<String>,
    /// `--cpus-per-gpu`, as a TRES string.
    pub cpus_per_tres: Option<String>,
    /// `--mem-per-gpu`, as a TRES string.
    pub mem_per_tres: Option<String>,
    /// `--tres-bind`, `--gpu-bind`.
    pub tres_bind: Option<String>,
    /// `--gpu-freq`.
    pub tres_freq: Option<String>,
    /// `--gpus`.
    pub tres_per_job: Option<String>,
    /// `--gres`, `--gpus-per-node`.
    pub tres_per_node: Option<String>,
    /// `--gpus-per-socket`.
    pub tres_per_socket: Option<String>,
    /// `--gpus-per-task`, `--tres-per-task`.
    pub tres_per_task: Option<String>,
    /// `--acctg-freq`.
    pub acctg_freq: Option<String>,
    /// `--cpu-bind`.
    pub cpu_bind: Option<String>,
    /// `--cpu-bind`, Slurm's bits.
    pub cpu_bind_type: Option<u16>,
    /// `--mem-bind`.
    pub mem_bind: Option<String>,
    /// `--mem-bind`, Slurm's bits.
    pub mem_bind_type: Option<u16>,
    /// `--cpu-freq` in Slurm's encoding: minimum, maximum, governor.
    pub cpu_freq: [Option<u32>; 3],
    /// `--distribution`, Slurm's encoding.
    pub task_dist: Option<u32>,
    /// `--distribution=plane=`.
    pub plane_size: Option<u16>,
    /// `--switches`: count and longest wait in seconds.
    pub switches: Option<(u32, Option<u32>)>,
    /// `--profile`, Slurm's bits.
    pub profile: Option<u32>,
    /// `--delay-boot` in seconds.
    pub delay_boot_s: Option<u32>,
    /// `--selinux-context`.
    pub selinux_context: Option<String>,
    /// `--x11`, Slurm's bits.
    pub x11: u16,
    /// Slurm's job `bitflags`, with the values of 26.05.
    pub bitflags: u64,
    /// The X11 forwarding target (`--x11`).
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub display: Option<Display>,
    /// `--segment`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub segment: u16,
    /// `--oom-kill-step`; `None` uses the cluster's default.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub oom_kill_step: Option<bool>,
    /// `--mem-update`: margin over actual use in percent, and delay in minutes.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub mem_update: Option<(u16, u16)>,
    /// `--container-type`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub container_type: Option<String>,
    /// `SiteFactor`: a priority adjustment set by an operator.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub site_factor: i32,
    /// All reservations of a `--reservation` list of several, or the one that attracted the job.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub reservations_any: Vec<String>,
    /// [`Batch::spank_environment`] of a job without a script. Read it with
    /// [`JobSpec::spank_variables`].
    #[serde(deserialize_with = "crate::codec::since::<15, _, _>")]
    pub spank_environment: Vec<String>,
    /// The rarer options, and what the controller has worked out.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub details: crate::RequestDetails,
    /// An operator has assigned the QOS.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub is_qos_granted: bool,
    /// A `--nodelist` longer than the minimum node count names candidates, as for clients since 23.02.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub are_nodes_candidates: bool,
    /// The client that waits for the allocation belongs to another cluster.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub has_remote_client: bool,
    /// A memory limit has raised the CPUs per node. Only set in a copy for the selection of nodes.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub are_cpus_raised: bool,
}

/// The X11 display of a job's client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Display {
    /// The `MIT-MAGIC-COOKIE-1` authorization, in hexadecimal.
    pub cookie: String,
    /// Its host, or the path of its socket.
    pub target: String,
    /// Its port; 0 for a socket.
    pub port: u16,
}

/// Mail to send, `--mail-type` and `--mail-user`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mail {
    /// Slurm's `MAIL_JOB_*` bits.
    pub types: u16,
    /// Recipient.
    pub user: Option<String>,
}

/// A signal before the time limit, `--signal`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warning {
    /// The signal.
    pub signal: u16,
    /// Seconds before the end.
    pub before_s: u16,
    /// Slurm's flags (`KILL_JOB_BATCH` and others).
    pub flags: u16,
}

/// `Warning` flag: the job may borrow reserved nodes (slurm.h, `KILL_JOB_RESV`).
const KILL_JOB_RESV: u16 = 1 << 8;

/// Bit in `Requests::bitflags`: memory was requested explicitly (slurm.h, `JOB_MEM_SET`).
pub const MEMORY_SET: u64 = flurm_base::slurm::job_flags::MEMORY_SET;

crate::codec::split_record! {
    /// A job request.
    pub struct JobSpec;
    /// The fields of a [`JobSpec`] that the jobs of a workflow have in common.
    #[derive(Serialize)]
    pub template: JobTemplate;

    own {
        /// `--job-name`.
        pub name: String,
        /// The user the job runs as.
        pub uid: u32,
    }
    shared {
        /// The user's group.
        pub gid: u32,
        /// The user's name, where the submitter or the controller knew it.
        pub user_name: Option<String>,
        /// Supplementary groups, where known.
        pub groups: Vec<u32>,
        /// `--account`.
        pub account: Option<String>,
        /// `--partition`, in the order given; empty asks for the default one.
        pub partitions: Vec<PartitionName>,
        /// `--qos`.
        pub qos: Option<String>,
        /// `--comment`.
        pub comment: Option<String>,
        /// `AdminComment`.
        pub admin_comment: Option<String>,
    }
    own {
        /// `--chdir`.
        pub work_dir: String,
        /// Input and output files.
        pub streams: Shared<Streams>,
        /// The batch script; `None` for an allocation without one.
        pub batch: Option<Arc<Batch>>,
    }
    shared {
        /// Resources needed.
        pub size: Size,
        /// `--time` in minutes; `None` takes the partition's default.
        pub time_limit: Option<Limit>,
        /// `--time-min` in minutes.
        pub time_min: Option<u32>,
        /// Priority asked for; `Some(0)` submits held.
        pub priority: Option<u32>,
        /// `--nice`; positive lowers the priority.
        pub nice: i32,
        /// `--begin`.
        pub begin: Option<Time>,
        /// `--deadline`.
        pub deadline: Option<Time>,
        /// `--nodelist`, expanded.
        pub nodes_required: Vec<NodeName>,
        /// `--exclude`, expanded.
        pub nodes_excluded: Vec<NodeName>,
        /// `--constraint` as written; [`crate::Constraint`] reads it.
        pub features: Option<String>,
        /// `--exclusive`, `--oversubscribe`; `None` uses the partition's setting.
        pub sharing: Option<Sharing>,
        /// `--contiguous`.
        pub contiguous: bool,
        /// `--requeue`, `--no-requeue`; `None` takes `JobRequeue`.
        pub requeue: Option<bool>,
        /// End the job when one of its nodes fails; `--no-kill` clears it.
        pub kill_on_node_fail: bool,
        /// `--kill-on-invalid-dep`.
        pub kill_on_invalid_dependency: Option<bool>,
    }
    own {
        /// Mail to send.
        pub mail: Shared<Mail>,
    }
    shared {
        /// `--signal`.
        pub warning: Option<Warning>,
        /// `--reboot`.
        pub reboot: bool,
        /// `--wait-all-nodes`.
        pub wait_all_nodes: Option<bool>,
        /// Start at once or refuse: `--immediate`.
        pub immediate: bool,
    }
    own {
        /// Requests kept as written.
        pub requests: Shared<Requests>,
    }
    shared {
        /// Where the submission came from.
        pub submit_host: Option<String>,
    }
    own {
        /// The command line that submitted.
        pub submit_line: Option<Box<str>>,
        /// Session id of the submitting shell.
        pub alloc_sid: u32,
    }
    shared {
        /// Slurm release of the submitting client, as its protocol number.
        pub client_release: u16,
        /// `--array`.
        #[serde(deserialize_with = "crate::codec::since::<2, _, _>")]
        pub array: Option<Box<ArrayRequest>>,
        /// The schedule of a scrontab job.
        #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
        pub cron: Option<Box<crate::Cron>>,
    }
}

const _: () = assert!(size_of::<JobSpec>() <= 112);

impl JobSpec {
    /// Whether the job gets some of [`JobSpec::nodes_required`] and no other node, instead of all.
    pub fn chooses_among_nodes(&self) -> bool {
        self.requests.are_nodes_candidates
            && self.nodes_required.len() > self.size.nodes_min as usize
    }

    /// The first node that is both required and excluded.
    pub fn required_and_excluded(&self) -> Option<&NodeName> {
        flurm_base::work::count(self.nodes_required.len() + self.nodes_excluded.len());
        let excluded: BTreeSet<&NodeName> = self.nodes_excluded.iter().collect();
        self.nodes_required.iter().find(|name| excluded.contains(name))
    }

    /// Whether this is an `--external` job, for which nothing is launched on the nodes.
    pub fn is_external(&self) -> bool {
        self.requests.bitflags & job_flags::EXTERNAL != 0
    }

    /// The notice that the job needs to vacate reserved nodes; `None` if it may not overlap
    /// reservations (sbatch(1), `--signal=R:`).
    pub fn borrows(&self) -> Option<Span> {
        let warning = self.warning.filter(|warning| warning.flags & KILL_JOB_RESV != 0);
        warning.map(|warning| Span::secs(u64::from(warning.before_s)))
    }
}

impl Default for JobSpec {
    fn default() -> Self {
        Self {
            name: String::new(),
            uid: 0,
            work_dir: String::from("/"),
            streams: Shared::default(),
            batch: None,
            mail: Shared::default(),
            requests: Shared::default(),
            submit_line: None,
            alloc_sid: 0,
            template: JobTemplate { kill_on_node_fail: true, ..JobTemplate::default() }.into(),
        }
    }
}

/// A struct expression for a [`JobSpec`] that may also name the fields of its [`JobTemplate`].
///
/// ```
/// use flurm_model::{JobSpec, job_spec};
///
/// let spec = job_spec! { uid: 7, nice: 5, ..JobSpec::default() };
/// assert_eq!((spec.uid, spec.nice), (7, 5));
/// ```
#[macro_export]
macro_rules! job_spec {
    ($($field:ident $(: $value:expr)?,)* ..$base:expr) => {{
        let mut spec = std::convert::identity::<$crate::JobSpec>($base);
        $(spec.$field = $crate::job_spec!(@ $field $($value)?);)*
        spec
    }};
    (@ $field:ident) => { $field };
    (@ $field:ident $value:expr) => { $value };
}
