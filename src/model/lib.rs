//! The replicated cluster: jobs, nodes, partitions, and the commands that change them.
//!
//! Input: commands in the order of the replicated log, each with its time. Output: a reply, events,
//! and the orders that follow from the state. The same commands give the same cluster on every
//! replica, byte for byte. Refuses to know how commands are agreed on, where bytes are stored, and
//! what any message looks like on the wire.

mod act;
mod amounts;
mod apply;
mod array;
mod array_act;
mod aside;
mod association;
mod association_update;
mod burst;
mod changes;
mod check;
mod cluster;
mod codec;
mod command;
mod configure;
mod constraint;
mod cores;
mod cron;
mod dependency;
mod dependents;
mod dynamic;
mod fairshare;
mod fence;
mod gres;
mod het;
mod in_use;
mod index;
mod job;
mod job_defaults;
mod jobs;
mod license;
mod life;
mod limit_words;
mod limits;
mod mail;
mod mcs;
mod multifactor;
mod names;
mod near;
mod node;
mod node_life;
mod node_resume;
mod orders;
mod partition;
mod pool;
mod power;
mod preempt;
mod programs;
mod ranks;
mod ready;
mod reason;
mod refusal;
mod reply;
mod reservation;
mod reservation_choice;
mod reservation_life;
mod reservation_parts;
mod resize;
mod settings;
mod signals;
mod socket_limit;
mod spec;
mod start;
mod step;
mod step_cores;
mod step_gres;
mod step_life;
mod step_place;
mod step_ports;
mod submit;
mod suspend;
mod task_set;
mod tenants;
mod top;
mod topology;
mod topology_place;
mod tres;
mod trigger;
mod tuning;
mod update_job;
mod usage;
mod usage_reset;

pub use amounts::{Limit, Memory};
pub use array::{ArrayRequest, ArrayUse, JobArray};
pub use association::{Accounting, enforce};
pub use burst::{Burst, BurstAct, BurstPool, BurstStage};
pub use changes::{JobChanges, NodeChanges, NodeStateChange, PriorityChange, TresChanges};
pub use cluster::{Cluster, Updated};
pub use codec::{CodecError, FORMAT_VERSION};
pub use command::{Actor, BatchEnd, Command, DownCause, Placement, RequeueFlags, Start, TaskAct};
pub use constraint::{Constraint, Features};
pub use cores::CoreMap;
pub use cron::{CRON_JOB, Cron, Crontab};
pub use dependency::{Dependencies, Dependency, DependencyKind, DependencyState, DependencyTasks};
pub use fairshare::{Standing, standings};
pub use fence::{Fence, Fences, ReservedParts, close_too};
pub use gres::{
    GresDevice, GresFault, GresFound, GresHeld, GresPart, GresTake, GresUse, GresUses, GresWish,
    found_counts, held_of, is_shared_gres, list_found,
};
pub use het::{COMPONENTS_MAX, Het};
pub use in_use::{InUse, QosInUse};
pub use job::{
    Allocation, EndCause, Hold, Job, JobBase, JobFlags, Launch, Share, ShareState, SignalRequest,
};
pub use job_defaults::JobDefaults;
pub use license::{License, choose as choose_licenses};
pub use limits::Ledger;
pub use mail::{Letter, mail_types};
pub use mcs::{McsLabels, McsRules, McsSelect};
pub use multifactor::{Factors, Multifactor, Weigher, priority_flags};
pub use names::{NodeName, PartitionName};
pub use near::{Chosen, Cores, Layout, NodeRoom};
pub use node::{InitialState, Node, NodeBase, NodeConf, NodeFacts, NodeFlags, NodeUse, PowerUse};
pub use orders::Order;
pub use partition::{OverSubscribe, Partition, PartitionConf, PartitionState};
pub use power::{NodePower, PowerProgram, PowerRules, PowerStep, next_states};
pub use preempt::{MakingRoom, PreemptMode, PreemptType, Preemption, mode_bits as preempt_bits};
pub use programs::{JobProgram, ProgramRules, ProgramsDue};
pub use ranks::{Rank, Ranks};
pub use ready::prolog_flags;
pub use reason::Reason;
pub use refusal::{Errno, Refusal};
pub use reply::{Applied, Event, Reply, StartRefusal, TaskOutcome};
pub use reservation::{NodeBounds, Reservation, bounds as node_bounds, reservation_flags};
pub use reservation_life::{KeptLicenses, licenses_kept_from};
pub use settings::{
    BurstRules, Config, ControllerConf, EnforcePartLimits, KeepPartitions, ReturnToService, Select,
    SelectUnit, Settings,
};
pub use spec::{
    Batch, Display, JobSpec, MEMORY_SET, Mail, OpenMode, Requests, Sharing, Size, Streams, Warning,
    cpus_with_memory,
};
pub use step::{
    AllocClient, AskedTres, INTERACTIVE_STEP, JobSteps, News, Step, StepPart, StepSpec, step_flags,
};
pub use suspend::{StopCause, Suspension};
pub use task_set::TaskSet;
pub use tenants::Tenants;
pub use topology::{Switch, Topology};
pub use tres::Amounts;
pub use trigger::{OWN_GROUP, Told, Trigger, TriggerAct, TriggerRun, Watched, trigger_events};
pub use tuning::{Tune, Tuning};
pub use usage::Usage;
pub use usage_reset::UsageReset;

#[cfg(test)]
mod array_tests;
#[cfg(test)]
mod association_tests;
#[cfg(test)]
mod core_tests;
#[cfg(test)]
mod dependency_tests;
#[cfg(test)]
mod format_tests;
#[cfg(test)]
mod het_tests;
#[cfg(test)]
mod job_tests;
#[cfg(test)]
mod kit;
#[cfg(test)]
mod license_tests;
#[cfg(test)]
mod limits_tests;
#[cfg(test)]
mod multifactor_tests;
#[cfg(test)]
mod node_tests;
#[cfg(test)]
mod power_tests;
#[cfg(test)]
mod preempt_tests;
#[cfg(test)]
mod random_tests;
#[cfg(test)]
mod reservation_tests;
#[cfg(test)]
mod sharing_tests;
#[cfg(test)]
mod step_tests;
#[cfg(test)]
mod suspend_tests;
