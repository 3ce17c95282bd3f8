//! Raises the stored priorities once per `PriorityCalcPeriod`, for `PriorityFlags=INCR_ONLY`.

use flurm_base::{Span, Time};
use flurm_model::{Cluster, ClusterAct, Command, Operation};
use flurm_rt::{AsyncRuntime, Clock, Env};

use crate::controller::bulk::propose_all;
use crate::controller::scan::scan;
use crate::controller::state::Controller;

/// Interval between two looks at the configuration.
const PAUSE: Span = Span::secs(5);
/// Maximum number of jobs in one command.
const COMMAND_JOBS_MAX: usize = 1_000;

/// Runs in the background until `term` ends.
pub(crate) async fn run<E: Env>(controller: Controller<E>, term: u64) {
    let mut last: Option<Time> = None;
    while controller.leading() == Some(term) {
        let period = period(controller.locked().cluster());
        let now = controller.env().clock().wall();
        let is_due = |period| last.is_none_or(|last| !(last..last + period).contains(&now));
        if period.is_some_and(is_due) {
            last = Box::pin(raise(&controller, term)).await.map(|()| now);
        }
        E::Rt::sleep(PAUSE.duration()).await;
    }
}

fn period(cluster: &Cluster) -> Option<Span> {
    let rules = cluster.settings().priority.as_ref();
    rules.filter(|_| cluster.priorities_only_rise()).map(|rules| rules.period)
}

/// Returns `None` if the round must be repeated.
async fn raise<E: Env>(controller: &Controller<E>, term: u64) -> Option<()> {
    let at = controller.env().clock().wall();
    let find = move |cluster: &Cluster| cluster.priorities_to_raise(at);
    let jobs = scan(controller, Cluster::jobs_count, find).await?;
    let acts = jobs.chunks(COMMAND_JOBS_MAX).map(|jobs| ClusterAct::RaisePriorities(jobs.into()));
    let commands: Vec<Command> = acts.map(|act| Operation::OfCluster { act }.at(at)).collect();
    propose_all(controller, term, commands).await.ok().map(drop)
}
