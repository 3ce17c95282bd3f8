//! The replicated state machine: jobs, nodes, partitions, and the commands that change them.
//!
//! [`Cluster::apply`] takes timestamped [`Command`]s in log order and returns a [`Reply`] and
//! [`Event`]s. Side effects are [`Order`]s derived from the state. The same commands produce a
//! byte-identical state on every replica. Consensus, storage and the wire protocol are in other
//! crates.

mod amounts;
mod assoc;
mod cluster;
mod codec;
mod command;
mod config;
mod federation;
mod job;
mod legacy;
mod names;
mod node;
mod outbox;
mod packing;
mod priority;
mod reason;
mod reservation;
mod resources;
mod run_times;
mod sentinels;
mod services;
pub mod shape;
mod signals;
mod step;
#[cfg(test)]
mod test_support;

pub use amounts::{Limit, Memory};
pub use assoc::association::{Accounting, AssociationSource, enforce};
pub use assoc::changes::{AssociationAct, AssociationChanges, in_tree_order, user_names};
pub use assoc::exemptions::Exemptions;
pub use assoc::in_use::{InUse, QosInUse};
pub use assoc::limits::{JobLimits, LimitOwner, LimitUsage, LimitViolation};
pub use assoc::usage::Usage;
pub use assoc::usage_reset::UsageReset;
pub use cluster::access::{AccessChange, Membership};
pub use cluster::data::DataGrowth;
pub use cluster::epoch::{JOB_IDS_SKIPPED_PER_DAY, NewEpoch};
pub use cluster::import::Import;
pub use cluster::orders::Order;
pub(crate) use cluster::receipts::RequestPart;
pub use cluster::receipts::{Receipt, ReceiptPart, RequestId};
pub use cluster::snapshot::{SnapshotDecoder, SnapshotEncoder};
pub use cluster::submit_keys::SubmitKey;
pub use cluster::version::{CLUSTER_VERSION_ACCESS, CLUSTER_VERSION_OLDEST, ClusterAct};
pub use cluster::{Cluster, Updated};
pub use codec::{CodecError, FORMAT_VERSION};
pub use command::changes::{JobChanges, NodeChanges, NodeStateChange, PriorityChange, TresChanges};
pub use command::reply::{Applied, Event, Reply, StartRefusal, TaskOutcome};
pub use command::stamp::Stamp;
pub use command::{
    Actor, BatchEnd, Command, DownCause, Operation, Placement, RequeueFlags, Start, TaskAct,
};
pub use config::admission::AdmissionLimits;
pub use config::details::SettingDetails;
pub use config::history::{CONFIG_HISTORY_MAX, ConfigRecord};
pub use config::job_defaults::JobDefaults;
pub use config::origin::FilesStamp;
pub use config::overrides::Overridable;
pub use config::partition::{OverSubscribe, Partition, PartitionConf, PartitionState};
pub use config::settings::{
    BurstRules, Config, ControllerConf, EnforcePartLimits, KeepPartitions, ReturnToService, Select,
    SelectUnit, Settings,
};
pub use config::settings::{ExpeditedRules, FabricRules, PartitionTopology};
pub use config::snapshot::ConfigSnapshot;
pub use config::tuning::{Tune, Tuning};
pub use federation::exchange::{
    BATCH_ENTRIES_MAX, BatchEntry, Exchange, JobBatch, Notice, Offer, Offered, Position,
};
pub use federation::membership::{Federation, Member, member_bit, member_states, origin_of};
pub use federation::record::{
    FederatedJob, Origin, RemoteEnd, RemoteRequeue, Role, Sibling, Stage,
};
pub use federation::{FederationAct, Peer};
pub use flurm_base::slurm::{Errno, Refusal};
pub use job::array::task_set::TaskSet;
pub use job::array::{ArrayIndex, ArrayIndexCopy, ArrayRequest, JobArray};
pub use job::dependency::remote::Question;
pub use job::dependency::{
    Dependencies, Dependency, DependencyKind, DependencyState, DependencyTasks,
};
pub use job::details::{Cancelled, DetailFields, Float, RequestDetails};
pub use job::evaluation::Evaluation;
pub use job::expedite::lease::{LeaseHolder, LeaseTerms, Witness};
pub use job::het::{COMPONENTS_MAX, Het};
pub use job::idle_gpus::{IdleGpuChange, IdleGpus};
pub use job::launch_failure::{FailedProlog, LOGIN_FAILURE};
pub use job::prolog::prolog_flags;
pub use job::requeue_delay::RequeueDelay;
pub use job::spec::{
    Batch, Display, JobSpec, JobTemplate, MEMORY_SET, Mail, OpenMode, Requests, Sharing, Size,
    Streams, Warning, cpus_with_memory,
};
pub use job::suspend::{StopCause, Suspension};
pub use job::trial::Trial;
pub use job::{
    Allocation, EndCause, Hold, Job, JobBase, JobFlags, JobRun, Launch, NodeAllocation,
    NodeAllocationState, SignalRequest,
};
pub use legacy::is_legacy_format;
pub use names::{NodeName, PartitionName};
pub use node::changeable::ReportedFeatures;
pub use node::details::NodeSettings;
pub use node::fabric::{Fabric, Fabrics};
pub use node::fence::{FenceKind, NodeLoss};
pub use node::filters::NodeFilters;
pub use node::groups::{NodeGroup, NodeGroups};
pub use node::lifecycle::NOT_RESPONDING;
pub use node::power::exceptions::ExceptionChange;
pub use node::power::{NodePower, PowerProgram, PowerRules, PowerStep, next_states};
pub use node::topology::{Switch, Topology};
pub use node::{InitialState, Node, NodeBase, NodeConf, NodeFacts, NodeFlags, NodeUse, PowerUse};
pub use outbox::record::{
    ArrayPart, Digests, JobDetails, JobEnd, JobKey, JobRecord, JobRequest, NodeRecord, Record,
    ReservationChange, ReservationRecord, StepEnd, StepStart, TresCounts,
};
pub use outbox::usage::{StepUsage, TaskUsage, TresUsage};
pub use outbox::{OUTBOX_BYTES_MAX, Outbox, OutboxAct, Queue, Recording, Storage, store_flags};
pub(crate) use packing::CommandTexts;
pub use packing::Packing;
pub use priority::fairshare::{FairShare, standings};
pub use priority::multifactor::calculator::{Factors, PriorityCalculator};
pub use priority::multifactor::{Multifactor, priority_flags};
pub use priority::preempt::{
    PreemptGrace, PreemptMode, PreemptType, Preemption, mode_bits as preempt_bits,
};
pub use priority::ranks::{Rank, Ranks};
pub use priority::site_factor::SiteFactorAct;
pub use reason::Reason;
pub use reservation::availability::{
    AvailabilityMap, NodeAvailability, ReservedParts, merge_exclusions,
};
pub use reservation::lifecycle::{KeptLicenses, licenses_kept_from};
pub use reservation::{NodeBounds, Reservation, bounds as node_bounds, reservation_flags};
pub use resources::constraint::{Constraint, Features};
pub use resources::cores::CoreMap;
pub use resources::extra::{EXTRA_TERMS_MAX, ExtraConstraint, NodeExtra};
pub use resources::gres::{
    GresDevice, GresFault, GresFound, GresGrant, GresHeld, GresPart, GresRequest, GresUse,
    GresUses, found_counts, held_of, is_shared_gres, list_found,
};
pub use resources::gres_flags::mark_explicit;
pub use resources::gres_select::{Chosen, Cores, Layout, NodeRoom};
pub use resources::license::hierarchical::{LayerLimits, Layers};
pub use resources::license::{License, choose as choose_licenses};
pub use resources::mcs::{McsLabels, McsRules, McsSelect};
pub use resources::oversubscription::Overlap;
pub use resources::tenants::Tenants;
pub use resources::tres::{Amounts, BUILT_IN_TRES, GPU_USAGE_TRES};
pub use services::burst_buffer::{Burst, BurstAct, BurstPool, BurstStage};
pub use services::cron::transitions::KILL_CRON;
pub use services::cron::{CRON_JOB, Cron, Crontab};
pub use services::mail::{MailEvent, mail_types};
pub use services::programs::{JobProgram, ProgramRules, ProgramsDue};
pub use services::trigger::{
    OWN_GROUP, Trigger, TriggerAct, TriggerArgument, TriggerRun, Watched, trigger_events,
};
pub use step::asynchronous::{AsyncChange, StepLaunch, Subscriber};
pub use step::details::{PendingStep, StepDetails};
pub use step::{
    AllocClient, AllocationNotice, AskedTres, INTERACTIVE_STEP, JobSteps, Step, StepPart, StepSpec,
    step_flags,
};

use legacy::versions::*;
