//! The inputs of a query, and its access to the state in turns.

use flurm_base::{Time, hostlist};
use flurm_ctld::Identity;
use flurm_ctld::ViewContext;
use flurm_ctld::Visibility;
use flurm_ctld::{Expected, StartEstimates};
use flurm_model::{Cluster, LimitUsage, NodeName};

use super::query::{ErrorKind, Query, QueryError};
use super::reply::Reply;
use crate::events::EventLog;

/// The sender of a query. The fields are as in [`flurm_ctld::Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The verified identity.
    pub identity: Identity,
    /// Login name and gids. Without them, access that depends on them is refused.
    pub user: Option<(String, Vec<u32>)>,
    /// The names of those gids that partitions have in `AllowGroups`, if [`Self::needs_groups`].
    pub group_names: Vec<String>,
    /// `PrivateData` as bits.
    pub private_data: u16,
}

impl Caller {
    /// A caller who sees everything.
    pub fn root() -> Self {
        let user = Some(("root".to_owned(), vec![0]));
        Self { identity: Identity { uid: 0, gid: 0 }, user, group_names: vec![], private_data: 0 }
    }

    /// Whether a caller's name or groups decide which jobs and partitions are listed.
    pub fn needs_groups(cluster: &Cluster) -> bool {
        cluster.settings().mcs.shown || flurm_ctld::uses_allow_groups(cluster)
    }
}

/// The inputs of a query on a state that does not change.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The state.
    pub cluster: &'a Cluster,
    /// The current time.
    pub now: Time,
    /// The result of the last scheduling pass; see [`estimate`].
    pub estimates: &'a StartEstimates,
    /// The sender.
    pub caller: &'a Caller,
}

/// A resource that one query uses at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// The state, for one short read.
    State,
    /// A copy of the queue, and the CPU time for the scheduling passes of one explanation.
    Scheduler,
}

/// A state that queries read in turns.
pub trait SharedState {
    /// Calls `reader` once, with the current state and its recent events.
    fn read(&self, reader: &mut dyn FnMut(&Cluster, Option<&EventLog>));

    /// Blocks for a turn, which lasts until the result is dropped.
    fn acquire(&self, _resource: Resource) -> Box<dyn Send + '_> {
        Box::new(())
    }
}

impl SharedState for (&Cluster, Option<&EventLog>) {
    fn read(&self, reader: &mut dyn FnMut(&Cluster, Option<&EventLog>)) {
        reader(self.0, self.1);
    }
}

/// Like [`Context`], with turns. A long list is read in slices, so that queries share the CPU.
/// Each job appears at most once, even if the state changes between slices.
#[derive(Clone, Copy)]
pub struct Session<'a> {
    /// The state.
    pub state: &'a dyn SharedState,
    /// The current time.
    pub now: Time,
    /// The result of the last scheduling pass.
    pub estimates: &'a StartEstimates,
    /// The sender.
    pub caller: &'a Caller,
}

impl Session<'_> {
    /// Calls `reader` with the caller's view of the current state.
    pub(super) fn read<T>(&self, reader: impl FnOnce(&Viewer<'_>) -> T) -> T {
        let (mut reader, mut result) = (Some(reader), None);
        let Session { state, now, estimates, caller } = *self;
        let _turn = state.acquire(Resource::State);
        state.read(&mut |cluster, events| {
            let Caller { identity, user, group_names, private_data } = caller;
            let viewer = Viewer {
                cluster,
                events,
                view: ViewContext::new(cluster, now).with_estimates(estimates),
                visibility: Visibility::new(
                    cluster,
                    *identity,
                    user.as_ref(),
                    group_names,
                    *private_data,
                ),
            };
            result = reader.take().map(|reader| reader(&viewer));
        });
        result.expect("the state calls its reader once")
    }
}

/// One caller's view of the state during one read.
pub(super) struct Viewer<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) events: Option<&'a EventLog>,
    pub(super) view: ViewContext<'a>,
    pub(super) visibility: Visibility<'a>,
}

impl Viewer<'_> {
    /// Like [`ViewContext::host_list`], without indexing all nodes first.
    pub(super) fn host_list<'n>(&self, names: impl IntoIterator<Item = &'n NodeName>) -> String {
        let position = |name: &str| self.cluster.node(name).map_or(u32::MAX, |node| node.index);
        let mut names: Vec<_> = names.into_iter().map(|it| (position(it), it.as_str())).collect();
        names.sort_unstable();
        hostlist::compress(names.into_iter().map(|(_, name)| name))
    }

    /// Enforces `PrivateData=nodes`.
    pub(super) fn check_nodes(&self) -> Result<(), QueryError> {
        self.visibility.nodes().map_err(|_| denied("nodes"))
    }

    /// Enforces `PrivateData=partitions`.
    pub(super) fn check_partitions(&self) -> Result<(), QueryError> {
        self.visibility.partitions().map_err(|_| denied("partitions"))
    }
}

fn denied(table: &str) -> QueryError {
    QueryError::new(ErrorKind::Denied, format!("permission denied: PrivateData hides the {table}"))
}

/// Answers a query on a state that does not change, such as a restored one.
pub fn answer(query: &Query, context: &Context<'_>) -> Result<Reply, QueryError> {
    answer_with_events(query, context, None)
}

/// Like [`answer`], with the events from which a job's history is taken.
pub fn answer_with_events(
    query: &Query,
    context: &Context<'_>,
    events: Option<&EventLog>,
) -> Result<Reply, QueryError> {
    let Context { cluster, now, estimates, caller } = *context;
    Session { state: &(cluster, events), now, estimates, caller }.answer(query)
}

/// Runs one scheduling pass without `SchedulerParameters`' backfill limits, for a state that has no
/// leader to do so. Jobs that the pass would start are expected `now`.
pub fn estimate(cluster: &Cluster, now: Time) -> StartEstimates {
    let snapshot = flurm_sched::Snapshot::of(cluster, now);
    let plan = flurm_sched::plan_within(&snapshot, LimitUsage::apart(cluster, now));
    let started = plan.starts.into_iter().map(|start| {
        let nodes = start.placements.into_iter().map(|placement| placement.node).collect();
        (start.job, Expected { start: now, nodes })
    });
    let planned = plan.planned.into_iter();
    let planned = planned.map(|(job, at)| (job, Expected { start: at.start, nodes: at.nodes }));
    let jobs = started.chain(planned).collect();
    StartEstimates { made: Some(now), jobs, ..StartEstimates::default() }
}
