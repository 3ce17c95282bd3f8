//! Serves a job's output and usage to its owner, from its nodes. Any controller can, and none stores them.

mod output;
mod usage;

use std::sync::Arc;
use std::time::Duration;

use flurm_ctld::Identity;
use flurm_model::NodeName;
use flurm_query::inspect::{ErrorKind, QueryError};
use flurm_query::own_job::OwnJob;
use flurm_rt::{AsyncRuntime, Env};
use futures_util::future::join;
use serde::de::DeserializeOwned;

pub(crate) use self::output::output;
pub(crate) use self::usage::usage;
use crate::admin::admission::Admitted;
use crate::admin::node::{NodeQuery, NodeRequest};
use crate::admin::{self, CallError, Endpoint};
use crate::controller::admin::NO_QUORUM;
use crate::controller::state::Controller;
use crate::controller::{dashboard, quorum};

/// Most queries of one user in progress, and the least time that each takes. Together they bound the
/// processes and bytes that a user's readers cause.
const USER_QUERIES_MAX: usize = 6;
const QUERY_MIN: Duration = Duration::from_millis(50);
/// How long a follower may take to apply what the leader has committed.
const CATCH_UP_MAX: Duration = Duration::from_secs(5);

/// Counts a query until its reply is sent. It counts apart from the others, which a hung node would otherwise
/// crowd out.
pub(crate) fn admit<E: Env>(
    controller: &Controller<E>,
    uid: u32,
) -> Result<Arc<Admitted>, QueryError> {
    controller.local().node_queries.admit_within(uid, USER_QUERIES_MAX)
}

/// Finds the job, and calls `answer` with it.
async fn with_job<E: Env, T, F: Future<Output = Result<T, QueryError>>>(
    controller: &Controller<E>,
    (caller, id): (Identity, &str),
    answer: impl FnOnce(OwnJob) -> F,
) -> Result<T, QueryError> {
    let work = async { answer(find(controller, caller, id.trim()).await?).await };
    join(Box::pin(work), E::Rt::sleep(QUERY_MIN)).await.0
}

async fn find<E: Env>(
    controller: &Controller<E>,
    caller: Identity,
    id: &str,
) -> Result<OwnJob, QueryError> {
    let no_quorum = || QueryError::new(ErrorKind::Unavailable, NO_QUORUM);
    let index = quorum::confirm(controller).await.ok_or_else(no_quorum)?;
    let mut watch = controller.raft().watch();
    let applied = watch.until(|status| status.applied >= Some(index));
    E::Rt::timeout(CATCH_UP_MAX, Box::pin(applied)).await.map_err(|_| no_quorum())?;
    let (cluster, conf) = (controller.cluster(), controller.setup().conf());
    if let Some(job) = OwnJob::find(&cluster, id, caller, &conf)? {
        return Ok(job);
    }
    let (records, tres) = dashboard::storage::job_records(controller, id).await?;
    OwnJob::recorded((&records, &tres), id, caller, (&cluster, &conf))
}

/// Sends a query to a node daemon.
pub(crate) async fn query_node<E: Env, T: DeserializeOwned>(
    controller: &Controller<E>,
    node: &NodeName,
    query: NodeQuery,
    wait: Duration,
) -> Result<T, QueryError> {
    let error = |kind, text: &str| QueryError::new(kind, format!("node {node} {text}"));
    let to = {
        let replica = controller.locked();
        let found = replica.cluster().node(node).filter(|it| !it.is_away());
        let found = found
            .ok_or_else(|| error(ErrorKind::Invalid, "is powered down or has been removed"))?;
        if flurm_ctld::slurmd::release_on(replica.cluster(), node).is_some() {
            return Err(error(ErrorKind::Invalid, "runs slurmd, which cannot serve this"));
        }
        Endpoint { name: node.to_string(), host: found.conf.address.clone(), port: found.conf.port }
    };
    let request = NodeRequest { node: node.clone(), query };
    let call = Box::pin(admin::call_as(controller.setup(), &to, &request, wait));
    match E::Rt::timeout(wait, call).await {
        Ok(Ok(reply)) => Ok(reply),
        Ok(Err(CallError::Refused(text))) => Err(error(
            ErrorKind::Unavailable,
            &format!("refuses the query, and may need an upgrade: {text}"),
        )),
        Ok(Err(_)) | Err(_) => Err(error(ErrorKind::Unavailable, "does not respond")),
    }
}
