//! The details of a job's request: its rarer options, and what the controller has worked out for it.
//!
//! They are read as fields and changed through setters. Formats up to 27 store them in the order in
//! which they were last set, and replicas must agree on that order until they are finalized.

use std::collections::BTreeMap;
use std::ops::Deref;

use flurm_base::{BitSet, Hostlist, JobId, Span, Time};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Cluster, JobSpec, NodeName, Refusal, legacy};

macro_rules! details {
    ($($(#[$doc:meta])* $kind:ident: $field:ident, $set:ident: $type:ty;)*) => {
        /// The fields of [`RequestDetails`].
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct DetailFields {
            $($(#[$doc])* pub $field: $type,)*
        }

        /// Names one of the [`DetailFields`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Field {
            $($kind,)*
        }

        /// A field with its value. Only those that are set are stored: append new rows.
        #[derive(Serialize, Deserialize)]
        enum Stored {
            $($kind($type),)*
        }

        impl Serialize for RequestDetails {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_seq(self.order.iter().map(|field| match field {
                    $(Field::$kind => Stored::$kind(Clone::clone(&self.$field)),)*
                }))
            }
        }

        impl<'de> Deserialize<'de> for RequestDetails {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let mut details = Self::default();
                for stored in Vec::<Stored>::deserialize(deserializer)? {
                    match stored {
                        $(Stored::$kind(value) => details.$set(value),)*
                    }
                }
                Ok(details)
            }
        }

        impl RequestDetails {
            $(
                #[doc = concat!("Sets [`DetailFields::", stringify!($field), "`].")]
                pub fn $set(&mut self, value: $type) {
                    self.order.retain(|field| *field != Field::$kind);
                    self.order.extend((value != <$type>::default()).then_some(Field::$kind));
                    self.fields.$field = value;
                }
            )*
        }
    };
}

/// The details of a job's request. Jobs that share the request share them.
///
/// ```
/// use flurm_base::Span;
///
/// let mut details = flurm_model::RequestDetails::default();
/// details.set_lease(Some(Span::secs(10)));
/// assert_eq!(details.lease, Some(Span::secs(10)));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestDetails {
    pub(crate) fields: DetailFields,
    /// The fields that have a value, the one that was set last at the end.
    pub(crate) order: Vec<Field>,
}

impl Deref for RequestDetails {
    type Target = DetailFields;

    fn deref(&self) -> &DetailFields {
        &self.fields
    }
}

details! {
    /// The program that srun or salloc runs.
    Command: command, set_command: Option<String>;
    /// The hostlist of `--distribution=arbitrary`, which names a node once for each of its tasks.
    TaskHosts: task_hosts, set_task_hosts: Option<String>;
    /// The node counts that `--nodes` lists, if they are not one range.
    NodeCounts: node_counts, set_node_counts: Option<String>;
    /// The number of nodes that the job would get on an idle cluster.
    NodeEstimate: node_estimate, set_node_estimate: Option<u32>;
    /// True until nodes have been selected for the job's current request.
    Unselected: is_unselected, set_unselected: bool;
    /// The [target](JobSpec::target) that was tried last, for a job with a list of partitions or QOS.
    LastTried: last_tried, set_last_tried: Option<String>;
    /// Whether clients see the job's partitions by tier, and not as they were written.
    SortedPartitions: has_sorted_partitions, set_sorted_partitions: bool;
    /// The fair-share factor with which a job ended under `CALCULATE_RUNNING`.
    FinalFairShare: final_fair_share, set_final_fair_share: Option<FairShare>;
    /// The level of the aggregated block for `--consolidate-segments`; unused.
    BlockLevel: block_level, set_block_level: Option<u32>;
    /// Microseconds from the end of the time limit to the `EndTime` of an update.
    EndOffset: end_offset, set_end_offset: Option<i64>;
    /// The CPUs, memory and billing in `ReqTRES` of an updated job.
    RecordedTres: recorded_tres, set_recorded_tres: Option<[u64; 3]>;
    /// Set on an array's own record if tasks were cancelled before they had a record, or failed
    /// before an import.
    CancelledTasks: cancelled_tasks, set_cancelled_tasks: Option<Cancelled>;
    /// The refusal of the submission.
    Rejection: rejection, set_rejection: Option<Box<Refusal>>;
    /// The priorities of a job in each of its partitions, once it has left the queue. Empty
    /// if it did so before an import, because slurmctld does not save them.
    ChoicePriorities: choice_priorities, set_choice_priorities: Option<Vec<u32>>;
    /// Whether an earlier attempt has lost its only node.
    LostNode: has_lost_node, set_lost_node: bool;
    /// Whether the deadline does not apply while the job has an allocation.
    PendingDeadline: has_pending_deadline, set_pending_deadline: bool;
    /// Whether a job has kept its `ReqTRES` when it shrank.
    KeptRequest: has_kept_request, set_kept_request: bool;
    /// The CPUs per node that a job is charged for but cannot use.
    UnusedCpus: unused_cpus, set_unused_cpus: Option<Box<UnusedCpus>>;
    /// The time up to which a running job has been charged, below cluster version 27.
    ChargedUntil: charged_until, set_charged_until: Option<Time>;
    /// The billing of a running job, if the weights have changed since its start.
    FixedBilling: fixed_billing, set_fixed_billing: Option<FixedBilling>;
    /// Whether the nodes of the last start had the `--prefer` features.
    PreferenceMet: preference_met, set_preference_met: Option<bool>;
    /// Whether `MCSParameters=select` keeps other labels off the job's nodes.
    LabelSelects: label_selects, set_label_selects: bool;
    /// The billing of the previous attempt.
    LastBilling: last_billing, set_last_billing: Option<Float>;
    /// The TRES of an attempt that finished or lost a node, and was requeued.
    LastTres: last_tres, set_last_tres: Option<Box<LastTres>>;
    /// The `--qos` value as it was written.
    QosRequest: qos_request, set_qos_request: Option<String>;
    /// The entries of a QOS list by descending priority, separated by commas.
    QosList: qos_list, set_qos_list: Option<String>;
    /// The CPUs with which the scheduler has last placed the pending job.
    PlacementTried: placement_tried, set_placement_tried: Option<u32>;
    /// Whether an association or QOS limit, and not the user, has set the time limit.
    ImposedTime: has_imposed_time, set_imposed_time: bool;
    /// The TRES whose counts an operator has set.
    GrantedTres: granted_tres, set_granted_tres: Option<Vec<String>>;
    /// The owner's groups that partitions have in `AllowGroups`.
    Groups: groups, set_groups: Option<Vec<String>>;
    /// Whether the end of its reservation does not terminate the job while it is suspended.
    SparedWhileSuspended: is_spared_while_suspended, set_spared_while_suspended: bool;
    /// True from an update that can bring other limits into play until the next proposed start.
    UncheckedLimits: has_unchecked_limits, set_unchecked_limits: bool;
    /// The IMEX channels of the last start.
    ImexChannels: imex_channels, set_imex_channels: Option<Channels>;
    /// Set from an expedited requeue to the next start.
    Expediting: expediting, set_expediting: Option<Expediting>;
    /// The duration of the leases of a started attempt.
    Lease: lease, set_lease: Option<Span>;
    /// The hostlist of the previous attempt, if one of them has failed it.
    PreviousNodes: previous_nodes, set_previous_nodes: Option<String>;
    /// The nodes that a job keeps for its restart.
    KeptNodes: kept_nodes, set_kept_nodes: Option<Box<KeptNodes>>;
}

/// A number that is equal to another if their bits are.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Float(pub f64);

impl PartialEq for Float {
    fn eq(&self, other: &Self) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Eq for Float {}

/// A fair-share factor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FairShare(pub(crate) Float);

/// The cancelled tasks of an array's own record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cancelled {
    /// Others remained.
    Some,
    /// A request named every remaining task.
    All,
}

/// The progress of an expedited requeue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expediting {
    /// No node is known to have failed.
    Begun,
    /// A node or its epilog has failed.
    NodeFault,
}

/// A job's billing under earlier weights.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FixedBilling {
    pub(crate) allocated: Float,
    /// In thousandths.
    pub(crate) requested: u64,
}

/// The TRES of an attempt, without billing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastTres {
    /// The job's restart count during that attempt.
    pub(crate) restarts: u64,
    pub(crate) cpus: u64,
    pub(crate) memory_mb: u64,
    pub(crate) nodes: u64,
    pub(crate) others: BTreeMap<String, u64>,
}

/// The usual count of unused CPUs, and the nodes that have another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnusedCpus {
    pub(crate) usual: u64,
    pub(crate) others: Vec<(NodeName, u64)>,
}

/// IMEX channels. With segments, each is limited to a hostlist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Channels(pub(crate) Vec<(u32, Option<String>)>);

/// The hostlist of the nodes that a job keeps, and for how long.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptNodes {
    pub(crate) job: JobId,
    pub(crate) until: Time,
    pub(crate) nodes: String,
}

/// The nodes of a hostlist in order, with repetitions.
pub(crate) fn node_names(hostlist: &str) -> Option<Vec<NodeName>> {
    Some(Hostlist::parse(hostlist).ok()?.iter().map(NodeName::from).collect())
}

impl Cluster {
    /// Changes the details of a job, if the cluster version has them.
    pub(crate) fn change_details(
        &mut self,
        at: Time,
        id: JobId,
        change: impl FnOnce(&mut RequestDetails),
    ) {
        if legacy::rules::stores_details(self) {
            self.change_job(at, id, |job, _| change(job.details_mut()));
        }
    }
}

impl crate::Job {
    /// The details of its request.
    pub fn details(&self) -> &RequestDetails {
        &self.spec.requests.details
    }

    /// The details, copied with the request first if that is shared.
    pub(crate) fn details_mut(&mut self) -> &mut RequestDetails {
        &mut self.spec_mut().requests.details
    }

    /// Removes the effect of an update of `EndTime`.
    pub(crate) fn clear_end_offset(&mut self) {
        if self.details().end_offset.is_some() {
            self.details_mut().set_end_offset(None);
        }
    }
}

impl JobSpec {
    /// The highest count in a `--nodes` list, as in Slurm.
    pub const LISTED_NODES_MAX: usize = 16_383;

    /// The only node counts that the job accepts, if `--nodes` lists them.
    pub fn node_counts(&self) -> Option<BitSet> {
        BitSet::parse(self.requests.details.node_counts.as_ref()?, Self::LISTED_NODES_MAX)
    }

    /// The `NAME=value` entries that the client's SPANK plugins have added.
    pub fn spank_variables(&self) -> impl Iterator<Item = &String> {
        let of_batch = self.batch.iter().flat_map(|batch| &batch.spank_environment);
        of_batch.chain(self.requests.spank_environment.iter().filter(|entry| is_variable(entry)))
    }

    /// The node of each rank of a job with `--distribution=arbitrary`.
    pub fn task_hosts(&self) -> Option<Vec<NodeName>> {
        node_names(self.requests.details.task_hosts.as_ref()?)
    }

    /// The job's QOS by descending priority and separated by commas, if it has several.
    pub fn qos_list(&self) -> Option<&str> {
        self.requests.details.qos_list.as_deref()
    }
}

fn is_variable(entry: &str) -> bool {
    !entry.starts_with('=')
}

impl crate::Requests {
    /// Removes the details, and the SPANK entries without a name. Format 27 would read those as details.
    pub fn clear_details(&mut self) {
        self.details = RequestDetails::default();
        self.spank_environment.retain(|entry| is_variable(entry));
    }
}
