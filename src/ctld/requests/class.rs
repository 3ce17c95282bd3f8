//! Classifies requests by who may answer them, how they are retried, and the work that they take.

use flurm_wire::messages::JobStepKill;
use flurm_wire::records::JobDesc;
use flurm_wire::{Message, NO_VAL};

use super::table::{class, cost};

/// Number of nodes up to which admission examines only a small sample of the cluster.
const PLAIN_NODES_MAX: u32 = 16;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    /// The controller that receives it answers.
    Local,
    /// The reply follows from the replicated state.
    Read,
    /// A read whose reply has expected start times, or nodes in the state `PLANNED`.
    EstimateRead,
    /// Changes nothing, but needs the leader.
    Query,
    /// Nodes repeat it until it is acknowledged, and `apply` recognizes a duplicate by its content.
    Report,
    /// A report that can change a node's reason, address or daemon.
    Registration,
    /// Its command stores the request key with the job or step that it creates.
    Creation,
    /// The leader keeps a receipt to recognize a retry.
    Change,
    /// A change that can affect a node's reason, address or daemon.
    NodeChange,
    /// A change that ends an allocation. That happens only once, and if the client did not repeat
    /// it, the job would keep its nodes.
    Release,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cost {
    /// A few index lookups, whatever the size of the cluster.
    Cheap,
    /// The reply can list every job or every node.
    Listing,
    /// It may grow with the cluster.
    Varies,
}

impl Cost {
    /// A job is cheap if it is likely to fit on the sample of nodes that admission tries first.
    pub(super) fn of_job(desc: &JobDesc) -> Self {
        let selects_nodes = [&desc.features, &desc.reservation, &desc.tres_per_node];
        let is_plain = selects_nodes.iter().all(|option| option.is_none())
            && desc.contiguous != 1
            && (desc.min_nodes <= PLAIN_NODES_MAX || desc.min_nodes == NO_VAL);
        if is_plain { Self::Cheap } else { Self::Varies }
    }

    /// scancel sends one request for each job, unless it names array tasks.
    pub(super) fn of_kill(kill: &JobStepKill) -> Self {
        let names_tasks = kill.sjob_id.as_deref().is_some_and(|id| id.contains('_'));
        if names_tasks { Self::Varies } else { Self::Cheap }
    }
}

/// Whether any replica can build the reply, from the replicated state and the start estimates.
pub fn is_read(message: &Message) -> bool {
    matches!(class(message), Some(Class::Read | Class::EstimateRead))
}

/// Whether the reply needs the leader's start estimates.
pub fn shows_estimates(message: &Message) -> bool {
    class(message) == Some(Class::EstimateRead)
}

/// Whether the request can change a node's reason, address or daemon.
pub fn changes_nodes(message: &Message) -> bool {
    matches!(class(message), Some(Class::NodeChange | Class::Registration))
}

/// Whether the leader must keep a receipt to recognize a retry.
pub fn needs_receipt(message: &Message) -> bool {
    class(message).is_none_or(|class| match class {
        Class::Local | Class::Change | Class::NodeChange | Class::Release => true,
        Class::Read
        | Class::EstimateRead
        | Class::Query
        | Class::Report
        | Class::Registration
        | Class::Creation => false,
    })
}

/// Whether the client may send the request again, with a new key, after it may have committed.
pub fn is_repeatable(message: &Message) -> bool {
    class(message).is_some_and(|class| match class {
        Class::Local | Class::Change | Class::NodeChange | Class::Creation => false,
        Class::Read
        | Class::EstimateRead
        | Class::Query
        | Class::Report
        | Class::Registration
        | Class::Release => true,
    })
}

/// Whether the reply can list every job or every node.
pub fn is_listing(message: &Message) -> bool {
    cost(message) == Cost::Listing
}

/// Whether deciding takes a few index lookups, whatever the size of the cluster.
pub fn is_cheap(message: &Message) -> bool {
    cost(message) == Cost::Cheap
}

#[cfg(test)]
mod tests {
    use flurm_access::Endpoint;
    use flurm_wire::Registry;

    use super::*;

    #[test]
    fn the_rows_are_those_of_the_permission_table() {
        for entry in <Message as Registry>::REGISTERED {
            let has_rule = Endpoint::Controller.rule(entry.msg_type).is_some();
            assert_eq!(class(&entry.default()).is_some(), has_rule, "{}", entry.name);
        }
    }

    #[test]
    fn a_submission_is_cheap_unless_it_may_visit_every_node() {
        let cheap = |desc| is_cheap(&Message::RequestSubmitBatchJob(Box::new(desc)));
        assert!(cheap(JobDesc::default()));
        assert!(cheap(JobDesc { min_nodes: 2, ..JobDesc::default() }));
        assert!(!cheap(JobDesc { min_nodes: 500, ..JobDesc::default() }));
        assert!(!cheap(JobDesc { features: Some("gpu".into()), ..JobDesc::default() }));
    }

    #[test]
    fn a_request_that_runs_plugins_is_no_read() {
        let test_only = Message::RequestJobWillRun(Box::default());
        assert!(crate::runs_submit_plugins(&test_only) && !is_read(&test_only));
    }
}
