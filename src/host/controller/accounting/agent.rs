//! The leader's connection to slurmdbd or flurmdbd: registers, reads the tables, and delivers the
//! outbox.

use std::time::Duration;

use flurm_base::Span;
use flurm_ctld::accounting::{Ids, Tables, storage_port, tres_to_add};
use flurm_model::Storage;
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::dbd::Fini;
use flurm_wire::{DbdMessage, Errno, Release};

use super::delivery::Delivery;
use super::error::AccountingError;
use super::registration::Registration;
use super::{Outage, cluster_name, policy, storage};
use crate::controller::federation::storage::Membership;
use crate::controller::state::Controller;
use crate::dbd::client::{Client, OpenError};

const SUBJECT: &str = "the accounting storage";
/// Pause between batches when nobody waits, and before the next attempt to connect.
const LINGER: Duration = Duration::from_millis(100);
const RECONNECT_DELAY: Duration = Duration::from_secs(1);
/// Interval between reads of the tables without an update, in case one was lost.
const REFRESH_INTERVAL: Span = Span::secs(300);
/// Delay of a second read after an update: slurmdbd changes its own cache after sending one.
const REFRESH_AGAIN: Span = Span::secs(1);
/// The reply to a registration may carry the cluster's ID instead of an error (`RC_AS_CLUSTER_ID`).
const RC_IS_CLUSTER_ID: u32 = 1 << 31;

/// The state that outlives a connection.
struct Agent<'a, E: Env> {
    controller: &'a Controller<E>,
    term: u64,
    /// The release that the server last accepted.
    release: Release,
    ids: Ids,
    delivery: Delivery,
    outage: Outage,
    membership: Membership,
}

/// Runs until `term` ends or the storage is no longer external.
pub(super) async fn run<E: Env>(controller: &Controller<E>, term: u64) {
    let (ids, delivery, outage, membership) = Default::default();
    let mut agent =
        Agent { controller, term, release: Release::NEWEST, ids, delivery, outage, membership };
    while agent.is_wanted() {
        let served = agent.serve().await;
        controller.accounting().lock().agent_is_ready = false;
        if let Err(error) = served {
            controller.accounting().lock().stopped_waiting = true;
            agent.outage.fail(SUBJECT, error.to_string());
            E::Rt::sleep(RECONNECT_DELAY).await;
        }
    }
}

/// Sends a request whose reply is a return code.
pub(crate) async fn command<E: Env>(
    client: &mut Client<E>,
    request: DbdMessage,
) -> Result<(), AccountingError> {
    let is_registration = matches!(request, DbdMessage::DbdRegisterCtld(_));
    let is_id =
        |rc: u32| is_registration && rc & RC_IS_CLUSTER_ID != 0 && rc != Errno::SLURM_ERROR.0;
    match client.call(&request).await? {
        DbdMessage::PersistRc(reply) if reply.rc != 0 && !is_id(reply.rc) => {
            let name = flurm_wire::Registry::name(&request);
            Err(AccountingError::CommandFailed {
                name: name.to_owned(),
                errno: Errno(reply.rc),
                comment: reply.comment.unwrap_or_default(),
            })
        }
        _ => Ok(()),
    }
}

/// Commits, in case slurmdbd runs with `CommitDelay`.
pub(crate) async fn commit<E: Env>(client: &mut Client<E>) -> Result<(), AccountingError> {
    command(client, DbdMessage::DbdFini(Fini { close_conn: 0, commit: 1 })).await
}

impl<E: Env> Agent<'_, E> {
    fn is_wanted(&self) -> bool {
        self.controller.leading() == Some(self.term)
            && storage(self.controller) == Storage::External
    }

    /// Connects to `AccountingStorageHost`, or else its backup. slurmdbd refuses releases newer
    /// than its own, so they are tried in descending order.
    async fn connect(&mut self) -> Result<Client<E>, AccountingError> {
        let (setup, cluster) = (self.controller.setup(), cluster_name(self.controller));
        let (conf, mut errors) = (setup.conf(), Vec::new());
        let hosts =
            ["AccountingStorageHost", "AccountingStorageBackupHost"].map(|key| conf.text(key));
        for host in hosts.into_iter().filter(|host| !host.is_empty()) {
            let addr = match setup.resolver().resolve(host, storage_port(&conf)).await {
                Ok(addr) => addr,
                Err(error) => {
                    errors.push(AccountingError::Resolve(error));
                    continue;
                }
            };
            let others = Release::ALL.into_iter().rev().filter(|release| *release != self.release);
            let releases: Vec<Release> = [self.release].into_iter().chain(others).collect();
            let mut error = None;
            for release in releases {
                let own = (cluster.as_str(), conf.slurmctld_ports.first);
                match Client::open(setup.env(), &setup.storage_auth(), addr, release, own).await {
                    Ok(client) => {
                        self.release = client.release;
                        client.keep_alive(&conf);
                        return Ok(client);
                    }
                    Err(cause @ OpenError::Refused(_)) => error = error.or(Some(cause)),
                    Err(cause @ OpenError::Unreachable(_)) => {
                        setup.resolver().expire(host);
                        error = Some(cause);
                        break;
                    }
                }
            }
            errors.extend(error.map(AccountingError::Open));
        }
        Err(AccountingError::NoStorage(errors))
    }

    /// Serves one connection, until it fails or the configuration changes.
    async fn serve(&mut self) -> Result<(), AccountingError> {
        let (controller, clock) = (self.controller, self.controller.env().clock());
        let configured = controller.locked().configured();
        let mut client = self.connect().await?;
        let mut registration = self.register(&mut client).await?;
        self.delivery.reconnected();
        let (mut served, mut refresh_due) = (None, Span(0));
        while self.is_wanted() && controller.locked().configured() == configured {
            let wanted = controller.accounting().lock().refreshes_wanted;
            if served != Some(wanted) || clock.monotonic() >= refresh_due {
                self.refresh(&mut client).await?;
                let delay = if served.replace(wanted) == Some(wanted) {
                    REFRESH_INTERVAL
                } else {
                    REFRESH_AGAIN
                };
                refresh_due = clock.monotonic() + delay;
                controller.accounting().lock().agent_is_ready = true;
                controller.accounting().publish(|progress| progress.refreshed = wanted);
            }
            registration.maintain(controller, &mut client).await?;
            self.membership.poll(controller, &mut client).await?;
            let has_more = self.delivery.send_batch(controller, &mut client, &self.ids).await?;
            self.outage.end(SUBJECT);
            if !has_more {
                let urgent = controller.accounting().urgent.notified();
                E::Rt::select2(Box::pin(urgent), Box::pin(E::Rt::sleep(LINGER))).await;
            }
            if client.is_closed() {
                return Err(AccountingError::Closed);
            }
        }
        Ok(())
    }

    async fn register(&mut self, client: &mut Client<E>) -> Result<Registration, AccountingError> {
        let registration = Registration::new(self.controller, client).await?;
        // IDs of another database would be wrong here, and this may be one.
        self.ids = Ids::default();
        self.ids.update(&self.read_tables(client, true).await?);
        let names = self.controller.locked().cluster().settings().accounting.tres.clone();
        if let Some(add) = tres_to_add(&names, &self.ids) {
            command(client, add).await?;
            commit(client).await?;
        }
        tracing::info!("registered with the accounting storage, which speaks {}", client.release);
        Ok(registration)
    }

    async fn read_tables(
        &self,
        client: &mut Client<E>,
        with_deleted: bool,
    ) -> Result<Tables, AccountingError> {
        let mut tables = Tables::default();
        for query in Tables::queries(&cluster_name(self.controller), with_deleted) {
            tables.absorb(client.call(&query).await?).map_err(AccountingError::InvalidTables)?;
        }
        Ok(tables)
    }

    async fn refresh(&mut self, client: &mut Client<E>) -> Result<(), AccountingError> {
        // Ends the database transaction of earlier queries, whose snapshot would hide the change.
        commit(client).await?;
        self.membership.refresh(self.controller, client).await?;
        let tables = self.read_tables(client, false).await?;
        self.ids.update(&tables);
        policy::enforce(self.controller, self.term, tables, client.release).await
    }
}
