//! Job state that has no field of its own, from cluster versions 20 to 26.
//!
//! An annotation is an entry `=NAME=VALUE` of [`Requests::spank_environment`]; no variable starts
//! with `=`. The order of the entries is part of the state.

use flurm_base::{BitSet, JobId, Span, Time};

use super::Key;
use super::values::*;
use crate::{Cluster, Job, JobSpec, NodeName, Refusal, Requests, compat_rules};

table! {
    /// The kind of an annotation.
    ///
    /// ```
    /// use flurm_base::Span;
    /// use flurm_model::{Requests, annotation};
    ///
    /// let mut requests = Requests::default();
    /// requests.set::<annotation::Lease>(Some(Span::secs(10)));
    /// assert_eq!(requests.get::<annotation::Lease>(), Some(Span::secs(10)));
    /// assert_eq!(requests.spank_environment, ["=lease=10"]);
    /// ```
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    Annotation in annotation;

    /// The program that srun or salloc runs.
    Command = "command": &'a str, "hostname";
    /// The hostlist of `--distribution=arbitrary`, which names a node once for each of its tasks.
    TaskHosts = "task_hosts": Hosts<'a>, "n2,n[1-2]";
    /// The node counts that `--nodes` lists, if they are not one range.
    NodeCounts = "node_counts": Counts<'a>, "2,4-6";
    /// The number of nodes that the job would get on an idle cluster.
    NodeEstimate = "node_estimate": u32, "3";
    /// Present until nodes have been selected for the job's current request.
    Unselected = "unselected": (), "";
    /// The partition and QOS that were tried last, for a job with a list of either.
    LastTried = "last_tried": Target<'a>, "main,high";
    /// Present if clients see the job's partitions by tier, and not as they were written.
    SortedPartitions = "sorted_partitions": (), "";
    /// The fair-share factor with which a job ended under `CALCULATE_RUNNING`.
    FinalFairShare = "final_fair_share": Bits, "4602678819172646912";
    /// The level of the aggregated block for `--consolidate-segments`; unused.
    BlockLevel = "block_level": u32, "1";
    /// Microseconds from the end of the time limit to the `EndTime` of an update.
    EndOffset = "end_offset": i64, "-30000000";
    /// The CPUs, memory and billing in `ReqTRES` of an updated job.
    RecordedTres = "tres": RecordedTres, "4,2048,4500";
    /// Present on an array's own record if tasks were cancelled before they had a record, or failed
    /// before an import.
    CancelledTasks = "cancelled_tasks": Cancelled, "all";
    /// The refusal of the submission.
    Rejection = "rejection": Refusal, "2014 no such node";
    /// The priorities of a job in each of its partitions, once it has left the queue. Empty
    /// if it did so before an import, because slurmctld does not save them.
    ChoicePriorities = "priorities": Vec<u32>, "1200,7";
    /// Present if an earlier attempt has lost its only node.
    LostNode = "lost_node": (), "";
    /// Present if the deadline does not apply while the job has an allocation.
    PendingDeadline = "pending_deadline": (), "";
    /// Present if a job has kept its `ReqTRES` when it shrank.
    KeptRequest = "kept_request": (), "";
    /// The CPUs per node that a job is charged for but cannot use.
    UnusedCpus = "unused_cpus": UnusedCpus<'a>, "1,n2=0";
    /// The time up to which a running job has been charged, below cluster version 27.
    ChargedUntil = "charged_until": Time, "1700000000000000";
    /// The billing of a running job, if the weights have changed since its start.
    FixedBilling = "fixed_billing": FixedBilling, "2.5,2000";
    /// Whether the nodes of the last start had the `--prefer` features.
    PreferenceMet = "preference_met": bool, "false";
    /// Present if `MCSParameters=select` keeps other labels off the job's nodes.
    LabelSelects = "label_selects": (), "";
    /// The billing of the previous attempt.
    LastBilling = "last_billing": f64, "0.25";
    /// The TRES of an attempt that finished or lost a node, and was requeued.
    LastTres = "last_tres": LastTres, "0,4,512,1,gres/gpu=2";
    /// The `--qos` value as it was written.
    QosRequest = "qos": &'a str, "Low,high";
    /// The entries of a QOS list, by descending priority.
    QosList = "qos_list": Vec<&'a str>, "high,low";
    /// The CPUs with which the scheduler has last placed the pending job.
    PlacementTried = "placement_tried": u32, "8";
    /// Present if an association or QOS limit, and not the user, has set the time limit.
    ImposedTime = "imposed_time": (), "";
    /// The TRES whose counts an operator has set.
    GrantedTres = "granted_tres": Vec<&'a str>, "cpu,node";
    /// The owner's groups at submission, if a partition has `AllowGroups`.
    Groups = "groups": Vec<&'a str>, "users,lab";
    /// Present if the end of its reservation does not terminate the job while it is suspended.
    SparedWhileSuspended = "spared_while_suspended": (), "";
    /// Present from an update that can bring other limits into play until the next proposed start.
    UncheckedLimits = "unchecked_limits": (), "";
    /// The IMEX channels of the last start.
    ImexChannels = "imex_channels": Channels<'a>, "1=n[1-2,5] 2=n3";
    /// Present from an expedited requeue to the next start.
    Expediting = "expediting": Expediting, "node_fault";
    /// The duration of the leases of a started attempt.
    Lease = "lease": Span, "10";
    /// The nodes of the previous attempt, if one of them has failed it.
    PreviousNodes = "previous_nodes": Hosts<'a>, "n[1-4]";
    /// The nodes that a job keeps for its restart.
    KeptNodes = "kept_nodes": KeptNodes<'a>, "7 1700000000000000 n[1,3]";
}

fn is_variable(entry: &str) -> bool {
    !entry.starts_with('=')
}

impl Requests {
    /// The value of an annotation. Only [`Self::annotate`] can store a text that is no value.
    pub fn get<K: Key<Annotation>>(&self) -> Option<K::Value<'_>> {
        Stored::decode(self.annotation(K::KIND)?)
    }

    /// Whether an annotation is present.
    pub fn has<K: Key<Annotation>>(&self) -> bool {
        self.annotation(K::KIND).is_some()
    }

    /// Sets or removes an annotation.
    pub fn set<K: Key<Annotation>>(&mut self, value: Option<K::Value<'_>>) {
        self.annotate(K::KIND, value.map(|value| value.encode()).as_deref());
    }

    /// Sets or removes an annotation that has no value.
    pub fn mark<K: Key<Annotation, Value<'static> = ()>>(&mut self, is_present: bool) {
        self.annotate(K::KIND, is_present.then_some(""));
    }

    /// The stored text of an annotation. Prefer [`Self::get`].
    pub fn annotation(&self, kind: Annotation) -> Option<&str> {
        self.spank_environment.iter().find_map(|entry| entry.strip_prefix(kind.prefix()))
    }

    /// Sets or removes the stored text of an annotation. Prefer [`Self::set`].
    pub fn annotate(&mut self, kind: Annotation, value: Option<&str>) {
        self.spank_environment.retain(|entry| !entry.starts_with(kind.prefix()));
        self.spank_environment.extend(value.map(|value| [kind.prefix(), value].concat()));
    }

    /// Removes all annotations.
    pub fn clear_annotations(&mut self) {
        self.spank_environment.retain(|entry| is_variable(entry));
    }
}

impl Job {
    /// Removes an annotation. Without it, the job goes on sharing its request with others.
    pub(crate) fn remove_annotation<K: Key<Annotation>>(&mut self) {
        if self.spec.requests.has::<K>() {
            self.spec_mut().requests.set::<K>(None);
        }
    }
}

impl Cluster {
    /// Sets an annotation of a job, if the cluster version has it.
    pub(crate) fn set_annotation<K: Key<Annotation>>(
        &mut self,
        at: Time,
        id: JobId,
        value: K::Value<'_>,
    ) {
        if compat_rules::stores(self, K::KIND) {
            self.change_job(at, id, |job, _| job.spec_mut().requests.set::<K>(Some(value)));
        }
    }

    /// Removes an annotation of a job, which stays unchanged if it has none.
    pub(crate) fn remove_annotation<K: Key<Annotation>>(&mut self, at: Time, id: JobId) {
        if self.jobs[&id].spec.requests.has::<K>() {
            self.change_job(at, id, |job, _| job.remove_annotation::<K>());
        }
    }
}

impl JobSpec {
    /// The highest count in a `--nodes` list, as in Slurm.
    pub const LISTED_NODES_MAX: usize = 16_383;

    /// The only node counts that the job accepts, if `--nodes` lists them.
    pub fn node_counts(&self) -> Option<BitSet> {
        BitSet::parse(self.requests.get::<annotation::NodeCounts>()?.0, Self::LISTED_NODES_MAX)
    }

    /// The `NAME=value` entries that the client's SPANK plugins have added.
    pub fn spank_variables(&self) -> impl Iterator<Item = &String> {
        let of_batch = self.batch.iter().flat_map(|batch| &batch.spank_environment);
        of_batch.chain(self.requests.spank_environment.iter().filter(|entry| is_variable(entry)))
    }

    /// The node of each rank of a job with `--distribution=arbitrary`.
    pub fn task_hosts(&self) -> Option<Vec<NodeName>> {
        self.requests.get::<annotation::TaskHosts>()?.names()
    }

    /// The job's QOS by descending priority and separated by commas, if it has several.
    pub fn qos_list(&self) -> Option<&str> {
        self.requests.annotation(Annotation::QosList)
    }
}

#[cfg(test)]
fn round_trip<K: Key<Annotation>>(text: &str) {
    let (mut stored, mut copy) = (Requests::default(), Requests::default());
    stored.annotate(K::KIND, Some(text));
    copy.set::<K>(stored.get::<K>());
    assert_eq!(copy.spank_environment, stored.spank_environment);
}
