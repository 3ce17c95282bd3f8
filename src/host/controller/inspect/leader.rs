//! Answers a query from the leader's replica.

use flurm_base::panics::{Panic, contain};
use flurm_ctld::events::EventLog;
use flurm_ctld::explain::ExplainWork;
use flurm_ctld::inspect::{
    Caller, ErrorKind, Pending, Query, QueryError, Reply, Resource, Session, SharedState,
};
use flurm_model::Cluster;
use flurm_rt::{AsyncRuntime, Clock, Env};
use futures_util::future::join_all;

use super::lookup_failed;
use crate::controller::peers::Forwarded;
use crate::controller::state::Controller;
use crate::task::contain_future;

impl<E: Env> SharedState for Controller<E> {
    fn read(&self, reader: &mut dyn FnMut(&Cluster, Option<&EventLog>)) {
        let replica = self.replica();
        reader(replica.cluster(), Some(replica.observers().events()));
    }

    fn acquire(&self, resource: Resource) -> Pending<'_, Box<dyn Send + '_>> {
        Box::pin(async move {
            Box::new(self.queries().acquire(resource, self.env()).await) as Box<dyn Send + '_>
        })
    }

    fn compute(&self, work: ExplainWork) -> Pending<'_, Result<ExplainWork, QueryError>> {
        Box::pin(async {
            let done = E::Rt::spawn_blocking(|| contain(|| work.compute())).await;
            done.unwrap_or_else(|error| Err(Panic(error.to_string()))).map_err(internal_error)
        })
    }
}

/// Answers the query of `sender`. This controller must have confirmed that it leads.
pub(super) async fn answer<E: Env>(
    controller: &Controller<E>,
    sender: &Forwarded,
    query: &Query,
) -> Result<Reply, QueryError> {
    let caller = Caller {
        identity: sender.identity(),
        user: sender.user.clone(),
        group_names: group_names(controller, sender).await?,
        private_data: controller.setup().conf().private_data,
    };
    let (now, estimates) = (controller.env().clock().wall(), controller.estimates());
    let session = Session { state: controller, now, estimates: &estimates, caller: &caller };
    let reply = contain_future(Box::pin(session.answer(query))).await;
    reply.unwrap_or_else(|panic| Err(internal_error(panic)))
}

/// Resolves the sender's groups if `AllowGroups` needs them. A gid without a name matches nothing.
async fn group_names<E: Env>(
    controller: &Controller<E>,
    sender: &Forwarded,
) -> Result<Vec<String>, QueryError> {
    let is_needed = super::needs_groups(controller, sender.uid);
    let Some((_, gids)) = sender.user.as_ref().filter(|_| is_needed) else { return Ok(Vec::new()) };
    let users = controller.setup().users();
    let lookups: Vec<_> = gids.iter().map(|gid| users.group_name(*gid)).collect();
    let mut names = Vec::new();
    for (found, gid) in join_all(lookups).await.into_iter().zip(gids) {
        names.extend(found.map_err(|error| lookup_failed("gid", *gid, &error))?);
    }
    Ok(names)
}

fn internal_error(panic: Panic) -> QueryError {
    tracing::error!("could not answer a query: {panic}");
    let text = "internal error in the controller; its log has the details";
    QueryError::new(ErrorKind::Internal, text)
}
