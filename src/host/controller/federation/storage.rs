//! Follows the federation's record in the accounting storage.

use flurm_base::Span;
use flurm_ctld::federation::{drained_update, membership_of, membership_query};
use flurm_model::{FederationAct, Reply};
use flurm_rt::{Clock, Env};

use crate::controller::accounting::agent;
use crate::controller::accounting::error::AccountingError;
use crate::controller::state::Controller;
use crate::dbd::client::Client;

/// Interval between checks whether a draining cluster is drained.
const DRAIN_INTERVAL: Span = Span::secs(2);

/// The accounting agent's state for the federation, on one connection.
#[derive(Default)]
pub(crate) struct Membership {
    /// The cluster version at the last refresh.
    version: u8,
    drain_due: Span,
}

impl Membership {
    /// Commits the storage's membership if it differs from the state's.
    pub(crate) async fn refresh<E: Env>(
        &mut self,
        controller: &Controller<E>,
        client: &mut Client<E>,
    ) -> Result<(), AccountingError> {
        let name = controller.locked().cluster().settings().cluster_name.clone();
        self.version = controller.locked().cluster().version();
        let is_local =
            controller.setup().conf().dependency_parameters.has("disable_remote_singleton");
        let reply = client.call(&membership_query(&name)).await?;
        let next =
            membership_of(reply, &name, !is_local).map_err(AccountingError::InvalidTables)?;
        if controller.locked().cluster().federation() == next.as_ref() {
            return Ok(());
        }
        let reply = super::commit(controller, FederationAct::Membership(next)).await?;
        if let Reply::Refused(refusal) = reply {
            tracing::error!("this cluster does not take part in its federation: {}", refusal.text);
        }
        Ok(())
    }

    /// Joins after an upgrade has been finalized, and tells the storage that a drain has ended.
    pub(crate) async fn poll<E: Env>(
        &mut self,
        controller: &Controller<E>,
        client: &mut Client<E>,
    ) -> Result<(), AccountingError> {
        let (version, is_member) = {
            let replica = controller.locked();
            (replica.cluster().version(), replica.cluster().federation().is_some())
        };
        if version != self.version {
            return self.refresh(controller, client).await;
        }
        let now = controller.env().clock().monotonic();
        if !is_member || now < self.drain_due {
            return Ok(());
        }
        self.drain_due = now + DRAIN_INTERVAL;
        if drained_update(&controller.cluster()).is_none() {
            return Ok(());
        }
        // slurmdbd applies the update even if an administrator has cancelled the drain.
        self.refresh(controller, client).await?;
        let Some(update) = drained_update(&controller.cluster()) else { return Ok(()) };
        if let Err(text) = agent::command(client, update).await {
            tracing::error!("could not record that this cluster is drained: {text}");
        }
        agent::commit(client).await?;
        self.refresh(controller, client).await
    }
}
