//! Parts of a request that have no field of their own, since cluster version 20.
//!
//! Callers build [`Requests`] with struct literals, so it cannot gain fields. An annotation is an
//! entry of [`Requests::spank_environment`] that starts with `=`, which no variable does.

use flurm_base::hostlist::Hostlist;

use crate::{JobSpec, NodeName, Requests};

/// The kind of an annotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Annotation {
    /// The program that srun or salloc runs.
    Command,
    /// The hostlist of `--distribution=arbitrary`, which names a node once for each of its tasks.
    TaskHosts,
    /// The node counts that `--nodes` lists, if they are not one range.
    NodeCounts,
    /// The number of nodes that the job would get on an idle cluster.
    NodeEstimate,
    /// Present until nodes have been selected for the job's current request.
    Unselected,
    /// The [target](JobSpec::target) that was tried last, for a job with a list of partitions or QOS.
    LastTried,
    /// Present if clients see the job's partitions by tier, and not as they were written.
    SortedPartitions,
    /// The bits of the fair-share factor with which a job ended under `CALCULATE_RUNNING`.
    FinalFairShare,
    /// The level of the aggregated block for `--consolidate-segments`; unused.
    BlockLevel,
    /// Microseconds from the end of the time limit to the `EndTime` of an update.
    EndOffset,
    /// The CPUs, memory and billing in `ReqTRES` of an updated job.
    RecordedTres,
    /// Present on an array's own record if tasks were cancelled before they had a record, or failed
    /// before an import. Its value is `all` if a request cancelled every remaining task.
    CancelledTasks,
    /// The errno and text with which the submission was refused.
    Rejection,
    /// The priorities of a job in each of its partitions, once it has left the queue. Empty
    /// if it did so before an import, because slurmctld does not save them.
    ChoicePriorities,
    /// Present if an earlier attempt has lost its only node.
    LostNode,

    /// Present if the deadline does not apply while the job has an allocation.
    PendingDeadline,
    /// Present if a job has kept its `ReqTRES` when it shrank.
    KeptRequest,
    /// The CPUs per node that a job is charged for but cannot use: a count, then `,NODE=COUNT` for
    /// the nodes that have another.
    UnusedCpus,
    /// The time up to which a running job has been charged, in microseconds.
    ChargedUntil,
    /// The billing of a running job's allocation and, in thousandths, of its request, if the weights
    /// have changed since its start.
    FixedBilling,
    /// Whether the nodes of the last start had the `--prefer` features: `true` or `false`.
    PreferenceMet,
    /// Present if `MCSParameters=select` keeps other labels off the job's nodes.
    LabelSelects,
    /// The billing of the previous attempt.
    LastBilling,
    /// The restart count and the TRES of an attempt that finished or lost a node, and was requeued.
    LastTres,
    /// The `--qos` value as it was written.
    QosRequest,
    /// The entries of a QOS list, by descending priority.
    QosList,
    /// The CPUs with which the scheduler has last placed the pending job.
    PlacementTried,
    /// Present if an association or QOS limit, and not the user, has set the time limit.
    ImposedTime,
    /// The TRES whose counts an operator has set, separated by commas.
    GrantedTres,
    /// The owner's groups at submission, separated by commas, if a partition has `AllowGroups`.
    Groups,
    /// Present if the end of its reservation does not terminate the job while it is suspended.
    SparedWhileSuspended,
    /// Present from an update that can bring other limits into play until the next proposed start.
    UncheckedLimits,
    /// The IMEX channels of the last start: `ID`, or `ID=HOSTLIST` for each segment, separated by
    /// spaces.
    ImexChannels,
    /// Present from an expedited requeue to the next start. It has a value if a node was at fault.
    Expediting,
    /// The duration of the leases of a started attempt, in seconds.
    Lease,
    /// The hostlist of the previous attempt, if a node has failed it.
    PreviousNodes,
    /// The job's ID, the time up to which it keeps nodes for its restart, and their hostlist,
    /// separated by spaces.
    KeptNodes,
}

impl Annotation {
    const fn prefix(self) -> &'static str {
        match self {
            Self::Command => "=command=",
            Self::NodeCounts => "=node_counts=",
            Self::TaskHosts => "=task_hosts=",
            Self::ImposedTime => "=imposed_time=",
            Self::GrantedTres => "=granted_tres=",
            Self::ImexChannels => "=imex_channels=",
            Self::Expediting => "=expediting=",
            Self::Lease => "=lease=",
            Self::PreviousNodes => "=previous_nodes=",
            Self::KeptNodes => "=kept_nodes=",
            Self::Groups => "=groups=",
            Self::UncheckedLimits => "=unchecked_limits=",
            Self::SparedWhileSuspended => "=spared_while_suspended=",
            Self::NodeEstimate => "=node_estimate=",
            Self::Unselected => "=unselected=",
            Self::LastTried => "=last_tried=",
            Self::SortedPartitions => "=sorted_partitions=",
            Self::FinalFairShare => "=final_fair_share=",
            Self::BlockLevel => "=block_level=",
            Self::EndOffset => "=end_offset=",
            Self::RecordedTres => "=tres=",
            Self::CancelledTasks => "=cancelled_tasks=",
            Self::Rejection => "=rejection=",
            Self::ChoicePriorities => "=priorities=",
            Self::LostNode => "=lost_node=",

            Self::PendingDeadline => "=pending_deadline=",
            Self::KeptRequest => "=kept_request=",
            Self::UnusedCpus => "=unused_cpus=",
            Self::ChargedUntil => "=charged_until=",
            Self::FixedBilling => "=fixed_billing=",
            Self::PreferenceMet => "=preference_met=",
            Self::LabelSelects => "=label_selects=",
            Self::LastBilling => "=last_billing=",
            Self::LastTres => "=last_tres=",
            Self::QosRequest => "=qos=",
            Self::QosList => "=qos_list=",
            Self::PlacementTried => "=placement_tried=",
        }
    }
}

fn is_variable(entry: &str) -> bool {
    !entry.starts_with('=')
}

impl Requests {
    /// The value of an annotation.
    pub fn annotation(&self, kind: Annotation) -> Option<&str> {
        self.spank_environment.iter().find_map(|entry| entry.strip_prefix(kind.prefix()))
    }

    /// Sets or removes an annotation.
    pub fn annotate(&mut self, kind: Annotation, value: Option<&str>) {
        self.spank_environment.retain(|entry| !entry.starts_with(kind.prefix()));
        self.spank_environment.extend(value.map(|value| [kind.prefix(), value].concat()));
    }

    /// Removes all annotations.
    pub fn clear_annotations(&mut self) {
        self.spank_environment.retain(|entry| is_variable(entry));
    }
}

impl JobSpec {
    /// The highest count in a `--nodes` list, as in Slurm.
    pub const LISTED_NODES_MAX: usize = 16_383;

    /// The only node counts that the job accepts, if `--nodes` lists them.
    pub fn node_counts(&self) -> Option<flurm_base::BitSet> {
        flurm_base::BitSet::parse(
            self.requests.annotation(Annotation::NodeCounts)?,
            Self::LISTED_NODES_MAX,
        )
    }

    /// The `NAME=value` entries that the client's SPANK plugins have added.
    pub fn spank_variables(&self) -> impl Iterator<Item = &String> {
        let of_batch = self.batch.iter().flat_map(|batch| &batch.spank_environment);
        of_batch.chain(self.requests.spank_environment.iter().filter(|entry| is_variable(entry)))
    }

    /// The node of each rank of a job with `--distribution=arbitrary`.
    pub fn task_hosts(&self) -> Option<Vec<NodeName>> {
        let hosts = Hostlist::parse(self.requests.annotation(Annotation::TaskHosts)?).ok()?;
        Some(hosts.iter().map(NodeName::from).collect())
    }
}
