//! The typed settings of a cluster.

use std::collections::BTreeMap;

use flurm_base::Span;
use serde::{Deserialize, Serialize};

use crate::diagnostic::Diagnostic;
use crate::keys::words;
use crate::{Limit, Memory, NodeConf, Parameters, PartitionConf};

/// The contents of slurm.conf, with Slurm's defaults applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conf {
    /// `ClusterName`, in lower case.
    pub cluster_name: String,
    /// The `SlurmctldHost` lines in order: the order in which clients try them.
    pub controllers: Vec<ControllerHost>,
    /// `SlurmctldPort`.
    pub slurmctld_ports: PortRange,
    /// `MpiParams=ports=`: ports that steps can reserve for MPI.
    pub mpi_ports: Option<PortRange>,
    /// `SlurmdPort`, for nodes without a `Port`.
    pub slurmd_port: u16,
    /// `SlurmUser`.
    pub slurm_user: String,
    /// `SlurmdUser`.
    pub slurmd_user: String,
    /// `AuthType`.
    pub auth_type: String,
    /// `AuthAltTypes`.
    pub auth_alt_types: Vec<String>,
    /// `AuthAltParameters`.
    pub auth_alt_parameters: Parameters,
    /// `AuthInfo`.
    pub auth_info: Parameters,
    /// `CredType`.
    pub cred_type: String,
    /// Directories, files and programs.
    pub paths: Paths,
    /// Timeouts and intervals.
    pub times: Times,
    /// Job defaults and limits.
    pub jobs: JobRules,
    /// `ReturnToService`.
    pub return_to_service: ReturnToService,
    /// `SchedulerType`.
    pub scheduler_type: String,
    /// `SchedulerParameters`.
    pub scheduler_parameters: Parameters,
    /// `Licenses`: names and counts.
    pub licenses: Vec<(String, u32)>,
    /// `NodeSet` lines with a feature: name and feature.
    pub node_sets: Vec<(String, String)>,
    /// Every `NodeSet` line: name and the host list of its configured members.
    pub node_set_lists: Vec<(String, String)>,
    /// `GresTypes`.
    pub gres_types: Vec<String>,
    /// `DependencyParameters`.
    pub dependency_parameters: Parameters,
    /// `SelectType`.
    pub select_type: String,
    /// `SelectTypeParameters` as Slurm's bits.
    pub select_type_parameters: u16,
    /// `PriorityType`.
    pub priority_type: String,
    /// `PreemptType`; empty for none.
    pub preempt_type: String,
    /// `PreemptMode` as Slurm's bits.
    pub preempt_mode: u16,
    /// `ProctrackType`.
    pub proctrack_type: String,
    /// `TaskPlugin`.
    pub task_plugins: Vec<String>,
    /// `JobSubmitPlugins`.
    pub job_submit_plugins: Vec<String>,
    /// `PrologFlags` as Slurm's bits.
    pub prolog_flags: u16,
    /// `PrivateData` as Slurm's bits.
    pub private_data: u16,
    /// `PropagateResourceLimits` or `PropagateResourceLimitsExcept`.
    pub propagate_limits: PropagateLimits,
    /// `LaunchParameters`.
    pub launch_parameters: Parameters,
    /// `SlurmctldParameters`.
    pub slurmctld_parameters: Parameters,
    /// `SlurmdParameters`.
    pub slurmd_parameters: Parameters,
    /// `CommunicationParameters`.
    pub communication_parameters: Parameters,
    /// `TreeWidth`.
    pub tree_width: u16,
    /// `AccountingStorageType`; empty for none.
    pub accounting_storage_type: String,
    /// `JobCompType`; empty for none.
    pub job_comp_type: String,
    /// The nodes, in natural order of their names, as Slurm lists them.
    pub nodes: Vec<NodeConf>,
    /// The partitions, in the order of their lines.
    pub partitions: Vec<PartitionConf>,
    /// The effective value of every top-level key.
    pub settings: BTreeMap<String, Setting>,
    /// The files that were read, slurm.conf first.
    pub files: Vec<String>,
    /// The seconds of `SuspendTime`, for each node that has its own.
    pub suspend_times: BTreeMap<String, Limit>,
    /// Slurm's configuration hash.
    pub hash: u32,
    /// Warnings from parsing.
    pub warnings: Vec<Diagnostic>,
}

/// Whether a value of `PrioritySiteFactorPlugin` names the Lua plugin.
pub(super) fn is_site_factor_lua(plugin: &str) -> bool {
    ["site_factor/lua", "lua"].iter().any(|name| plugin.eq_ignore_ascii_case(name))
}

impl Conf {
    /// Returns the effective value of `key`, or "" if it has none. `key` is case-sensitive and must
    /// match the key table.
    pub fn text(&self, key: &str) -> &str {
        self.settings.get(key).map_or("", |setting| setting.text.as_str())
    }

    /// Returns the effective numeric value: 0 or 1 for a flag, seconds for a time, bits for
    /// keywords.
    pub fn number(&self, key: &str) -> Option<u64> {
        self.settings.get(key).and_then(|setting| setting.number)
    }

    /// Whether an OOM kill of one task terminates its step (`TaskPluginParam=OOMKillStep`).
    pub fn oom_kills_step(&self) -> bool {
        self.number("TaskPluginParam").is_some_and(|bits| bits & words::OOM_KILL_STEP != 0)
    }

    /// Whether jobs run in PAM sessions (`UsePAM`).
    pub fn uses_pam(&self) -> bool {
        self.number("UsePAM") == Some(1)
    }

    /// Whether `site_factor.lua` contributes to job priorities (`PrioritySiteFactorPlugin`).
    pub fn has_site_factor_lua(&self) -> bool {
        is_site_factor_lua(self.text("PrioritySiteFactorPlugin"))
            && !self.priority_type.ends_with("basic")
    }

    /// Whether a file sets the key.
    pub fn is_set(&self, key: &str) -> bool {
        self.settings.get(key).is_some_and(|setting| setting.set)
    }

    /// Returns the index of the controller `name`.
    pub fn controller(&self, name: &str) -> Option<usize> {
        self.controllers.iter().position(|host| host.name == name)
    }

    /// The node `name`.
    pub fn node(&self, name: &str) -> Option<&NodeConf> {
        self.nodes.iter().find(|node| node.name == name)
    }

    /// The partition `name`.
    pub fn partition(&self, name: &str) -> Option<&PartitionConf> {
        self.partitions.iter().find(|partition| partition.name == name)
    }

    /// Returns the MUNGE socket path from `AuthInfo`, if set.
    pub fn munge_socket(&self) -> Option<&str> {
        self.auth_info.value("socket")
    }
}

/// The effective value of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    /// Canonical text form.
    pub text: String,
    /// Numeric form, if the key's type has one.
    pub number: Option<u64>,
    /// Whether a file sets it.
    pub set: bool,
}

/// One controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControllerHost {
    /// Its host name.
    pub name: String,
    /// The address from `name(address)`; defaults to the name.
    pub addr: String,
}

/// An inclusive range of ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortRange {
    /// The first.
    pub first: u16,
    /// The last.
    pub last: u16,
}

impl PortRange {
    /// The ports.
    pub fn iter(self) -> impl Iterator<Item = u16> {
        self.first..=self.last
    }
}

/// Directories, files and programs. An empty string means unset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Paths {
    /// `StateSaveLocation`.
    pub state_save_location: String,
    /// `SlurmdSpoolDir` with its patterns; see [`Paths::slurmd_spool_dir`].
    pub slurmd_spool_pattern: String,
    /// `SlurmctldPidFile`.
    pub slurmctld_pid_file: String,
    /// `SlurmdPidFile` with its patterns; see [`Paths::for_node`].
    pub slurmd_pid_file: String,
    /// `SlurmctldLogFile`.
    pub slurmctld_log_file: String,
    /// `SlurmdLogFile` with its patterns; see [`Paths::for_node`].
    pub slurmd_log_file: String,
    /// `TmpFS`.
    pub tmp_fs: String,
    /// `Prolog` programs of a node.
    pub prolog: Vec<String>,
    /// `Epilog` programs of a node.
    pub epilog: Vec<String>,
    /// `PrologSlurmctld` programs.
    pub prolog_slurmctld: Vec<String>,
    /// `EpilogSlurmctld` programs.
    pub epilog_slurmctld: Vec<String>,
    /// `TaskProlog`.
    pub task_prolog: String,
    /// `TaskEpilog`.
    pub task_epilog: String,
    /// `UnkillableStepProgram`.
    pub unkillable_step_program: String,
    /// `HealthCheckProgram`.
    pub health_check_program: String,
    /// `MailProg`.
    pub mail_prog: String,
}

impl Paths {
    /// Returns the spool directory of a node.
    pub fn slurmd_spool_dir(&self, node: &NodeConf) -> String {
        Self::for_node(&self.slurmd_spool_pattern, node)
    }

    /// Replaces `%n` by the node's name and `%h` by its host name.
    pub fn for_node(pattern: &str, node: &NodeConf) -> String {
        let short = node.hostname.split('.').next().unwrap_or_default();
        pattern.replace("%h", short).replace("%n", &node.name)
    }
}

/// Timeouts and intervals.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Times {
    /// `KillWait`: from SIGTERM to SIGKILL.
    pub kill_wait: Span,
    /// `MinJobAge`: how long a finished job stays listed.
    pub min_job_age: Span,
    /// `SlurmdTimeout`: time until an unresponsive node is set DOWN. `None` means never.
    pub slurmd_timeout: Option<Span>,
    /// `SlurmctldTimeout`.
    pub slurmctld_timeout: Span,
    /// `MessageTimeout`.
    pub message_timeout: Span,
    /// `TCPTimeout`.
    pub tcp_timeout: Span,
    /// `InactiveLimit`. `None` means no limit.
    pub inactive_limit: Option<Span>,
    /// `BatchStartTimeout`.
    pub batch_start_timeout: Span,
    /// `UnkillableStepTimeout`.
    pub unkillable_step_timeout: Span,
    /// `CompleteWait`.
    pub complete_wait: Span,
    /// `PrologTimeout`, else `PrologEpilogTimeout`. `None` means no limit.
    pub prolog_timeout: Option<Span>,
    /// `EpilogTimeout`, else `PrologEpilogTimeout`. `None` means no limit.
    pub epilog_timeout: Option<Span>,
    /// `HealthCheckInterval`. `None` means never.
    pub health_check_interval: Option<Span>,
    /// `ResumeTimeout`.
    pub resume_timeout: Span,
    /// `SuspendTimeout`.
    pub suspend_timeout: Span,
    /// `SuspendTime` in seconds.
    pub suspend_time_s: Limit,
}

/// Job defaults and limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRules {
    /// `MaxJobCount`.
    pub count_max: u32,
    /// `FirstJobId`.
    pub first_id: u32,
    /// `MaxJobId`.
    pub last_id: u32,
    /// `MaxArraySize`: exclusive upper bound on array task IDs.
    pub array_size_max: u32,
    /// `MaxStepCount`.
    pub steps_max: u32,
    /// `MaxTasksPerNode`.
    pub tasks_per_node_max: u16,
    /// `MaxBatchRequeue`.
    pub requeues_max: u32,
    /// `DefMemPerCPU` or `DefMemPerNode`; `None` means all of a node's.
    pub default_memory: Option<Memory>,
    /// `MaxMemPerCPU` or `MaxMemPerNode`; `None` means no limit.
    pub max_memory: Option<Memory>,
    /// `EnforcePartLimits`.
    pub enforce_part_limits: EnforcePartLimits,
    /// `JobRequeue`: whether jobs are requeued after a node failure by default.
    pub requeue: bool,
    /// `JobFileAppend`: whether output files are opened in append mode by default.
    pub file_append: bool,
    /// `DisableRootJobs`.
    pub root_disabled: bool,
    /// `KillOnBadExit`.
    pub kill_on_bad_exit: bool,
    /// `OverTimeLimit` in minutes.
    pub over_time_limit_min: Limit,
    /// `RequeueExit`, as written.
    pub requeue_exit: String,
    /// `RequeueExitHold`, as written.
    pub requeue_exit_hold: String,
    /// `TrackWCKey`.
    pub track_wckey: bool,
}

/// Whether a submission beyond a partition's limits is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EnforcePartLimits {
    /// The job is accepted and stays pending.
    No,
    /// It is refused unless all its partitions allow it.
    All,
    /// It is refused unless one of its partitions allows it.
    Any,
}

/// `ReturnToService`: when a DOWN node becomes available again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReturnToService {
    /// Only when an operator resumes it (0).
    Never,
    /// On registration, if it was DOWN for not responding (1).
    AfterSilence,
    /// On registration, whatever the reason (2).
    Always,
}

/// The rlimits that a job inherits from the submitting process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PropagateLimits {
    /// A bit for each limit: see [`crate::keys::words::RESOURCE_LIMITS`].
    pub bits: u32,
}

impl PropagateLimits {
    /// Whether the rlimit `name`, spelled as in `PropagateResourceLimits`, is propagated.
    pub fn contains(self, name: &str) -> bool {
        let words = crate::keys::words::RESOURCE_LIMITS.iter();
        let bit = words.filter(|(word, _)| *word == name).map(|(_, bit)| *bit).next();
        bit.is_some_and(|bit| bit != 0 && u64::from(self.bits) & bit == bit)
    }
}
