//! Keeps the leader's address in the accounting storage, where `--clusters` and siblings find it.
//!
//! Two late events can undo a registration: that of a deposed leader arrives after it, or slurmdbd
//! notices that an earlier connection from the same address has closed, and clears the address.

use flurm_base::Span;
use flurm_rt::{Clock, Env};
use flurm_wire::dbd::{ClusterCond, RegisterController};
use flurm_wire::{DbdMessage, persist};

use super::agent::{command, commit};
use super::error::AccountingError;
use super::{SELECT_PLUGIN, cluster_name};
use crate::controller::state::Controller;
use crate::dbd::INTRODUCTION;
use crate::dbd::client::Client;

/// Delay of the first check of a registration, and the interval of the others.
const FIRST_CHECK: Span = Span::secs(1);
const CHECK_INTERVAL: Span = Span::secs(15);

/// The host and port of a cluster's controller; `None` if the storage lacks the cluster.
type Address = Option<(Option<String>, u32)>;

/// The registration of this controller on one connection.
pub(super) struct Registration {
    /// The address that the storage has recorded for it.
    address: Address,
    check_due: Span,
}

impl Registration {
    /// Registers this controller.
    pub(super) async fn new<E: Env>(
        controller: &Controller<E>,
        client: &mut Client<E>,
    ) -> Result<Self, AccountingError> {
        if client.is_flurmdbd {
            let addrs = controller.accounting().lock().addrs.clone();
            let addrs: Vec<String> = addrs.iter().map(ToString::to_string).collect();
            // A flurmdbd without federations refuses the message, which does no harm.
            client.call_framed(&persist::build(INTRODUCTION, addrs.join(",").as_bytes())).await?;
        }
        let request = RegisterController {
            dimensions: 1,
            plugin_id_select: SELECT_PLUGIN,
            port: controller.setup().conf().slurmctld_ports.first,
            ..RegisterController::default()
        };
        command(client, DbdMessage::DbdRegisterCtld(request)).await?;
        let address = stored_address(controller, client).await?;
        Ok(Self { address, check_due: controller.env().clock().monotonic() + FIRST_CHECK })
    }

    /// Registers again if a check is due and finds another address. A deleted cluster stays so.
    pub(super) async fn maintain<E: Env>(
        &mut self,
        controller: &Controller<E>,
        client: &mut Client<E>,
    ) -> Result<(), AccountingError> {
        let now = controller.env().clock().monotonic();
        if now < self.check_due {
            return Ok(());
        }
        self.check_due = now + CHECK_INTERVAL;
        let stored = stored_address(controller, client).await?;
        let is_lost = stored.as_ref().is_some_and(|(_, port)| *port == 0 || stored != self.address);
        if is_lost && controller.leading().is_some() {
            tracing::info!("the accounting storage has another address for this cluster");
            self.address = Self::new(controller, client).await?.address;
        }
        Ok(())
    }
}

async fn stored_address<E: Env>(
    controller: &Controller<E>,
    client: &mut Client<E>,
) -> Result<Address, AccountingError> {
    // Ends slurmdbd's transaction: a registration takes effect, and the query sees other changes.
    commit(client).await?;
    let cluster_list = Some(vec![cluster_name(controller)]);
    let cond = ClusterCond { cluster_list, ..ClusterCond::default() };
    Ok(match client.call(&DbdMessage::DbdGetClusters(Box::new(cond))).await? {
        DbdMessage::DbdGotClusters(list) => {
            list.records.into_iter().flatten().next().map(|it| (it.control_host, it.control_port))
        }
        _ => None,
    })
}
