//! Answers a query from one version of the leader's state, on a blocking thread.

use std::sync::Arc;

use flurm_base::panics::Panic;
use flurm_model::Cluster;
use flurm_query::events::EventLog;
use flurm_query::inspect::{
    Caller, ErrorKind, Query, QueryError, Reply, Resource, Session, SharedState,
};
use flurm_rt::{Clock, Env};

use super::blocking::{self, Timer, block_on};
use super::lookup_failed;
use crate::admin::admission::Admitted;
use crate::controller::peers::Forwarded;
use crate::controller::state::Controller;

/// The version of the state that one query reads.
struct Version<'a, E: Env> {
    controller: Controller<E>,
    cluster: Arc<Cluster>,
    events: EventLog,
    timer: &'a Timer,
}

impl<E: Env> SharedState for Version<'_, E> {
    fn read(&self, reader: &mut dyn FnMut(&Cluster, Option<&EventLog>)) {
        reader(&self.cluster, Some(&self.events));
    }

    fn acquire(&self, resource: Resource) -> Box<dyn Send + '_> {
        let (gate, env) = (self.controller.queries(), self.controller.env());
        Box::new(block_on(gate.acquire(resource, env, self.timer)))
    }
}

/// Answers the query of `sender`. This controller must have confirmed that it leads.
pub(super) async fn answer<E: Env>(
    controller: &Controller<E>,
    sender: &Forwarded,
    query: &Query,
    admitted: &Arc<Admitted>,
) -> Result<Reply, QueryError> {
    let caller = Caller {
        identity: sender.identity(),
        user: sender.user.clone(),
        group_names: group_names(controller, sender).await?,
        private_data: controller.setup().conf().private_data,
    };
    let (now, estimates) = (controller.env().clock().wall(), controller.estimates());
    let (controller, query, admitted) = (controller.clone(), query.clone(), Arc::clone(admitted));
    let work = move |timer: &Timer| {
        // The query counts until it ends, even if its client has left.
        let _admitted = admitted;
        let (cluster, events) = {
            let replica = controller.locked();
            (replica.frozen(), replica.observers().events().frozen())
        };
        let state = &Version { controller, cluster, events, timer };
        Session { state, now, estimates: &estimates, caller: &caller }.answer(&query)
    };
    blocking::run::<E, _>(work).await.unwrap_or_else(|panic| Err(internal_error(panic)))
}

/// Resolves the sender's groups if `AllowGroups` needs them.
async fn group_names<E: Env>(
    controller: &Controller<E>,
    sender: &Forwarded,
) -> Result<Vec<String>, QueryError> {
    let is_needed = super::needs_groups(controller, sender.uid);
    let Some((_, gids)) = sender.user.as_ref().filter(|_| is_needed) else { return Ok(Vec::new()) };
    let found = crate::controller::leader::owners::allowed_groups(controller, gids).await;
    found.map_err(|error| lookup_failed("the groups of uid", sender.uid, &error))
}

fn internal_error(panic: Panic) -> QueryError {
    tracing::error!("could not answer a query: {panic}");
    let text = "internal error in the controller; its log has the details";
    QueryError::new(ErrorKind::Internal, text)
}
