//! Answers the clients of a frozen controller, from another process.
//!
//! The kernel keeps accepting connections for a frozen daemon. A Slurm client tries the next
//! controller only if it cannot connect or gets a standby code; it fails on a timeout or a reset.
//! Closing the ports would therefore fail the clients that already wait in the backlog. The guard
//! instead accepts on the daemon's own sockets, which also leaves nothing to undo after a thaw.
//!
//! It accepts only while another controller has a quorum. Otherwise clients are better off waiting.

mod session;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use flurm_base::sync::Mutex;
use flurm_rt::{Addr, AsyncRuntime, Env, Listener, Net};
use flurm_wire::{Header, Release, frame};
use futures_util::future::{join, join_all};
use serde::de::IgnoredAny;

use crate::admin::{self, DaemonInfo, Endpoint, MSG_TYPE, Request};
use crate::auth::munge::UID_ANY;
use crate::auth::sack;
use crate::auth::settings::{ProcessIdentity, Role};
use crate::drain::Drain;
use crate::net::rpc::exchange_frame;
use crate::net::sessions::Connections;
use crate::setup::{Setup, SetupError};
use crate::task::detach;

/// Timeout for a probe of another controller.
const PROBE_MAX: Duration = Duration::from_secs(2);
/// Pause between two probes of one controller.
const PROBE_PAUSE: Duration = Duration::from_millis(250);
/// Interval at which a listener checks whether it should accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The configuration or a key is unreadable or invalid.
#[derive(Debug, thiserror::Error)]
#[error("could not load the configuration: {0}")]
pub struct LoadError(#[source] SetupError);

/// A stand-in for one controller.
pub struct Guard<E: Env> {
    setup: Setup<E>,
    controllers: Vec<Endpoint>,
    connections: Arc<Connections>,
    /// The client port of each controller that has a quorum, by position.
    ready: Mutex<Vec<Option<SocketAddr>>>,
    /// Closed while the controller is frozen.
    running: Drain,
}

impl<E: Env> Guard<E> {
    /// Reads the controller's configuration and keys.
    ///
    /// # Errors
    /// A file is unreadable or invalid.
    pub async fn load(env: E, conf: &Path, own: &ProcessIdentity) -> Result<Arc<Self>, LoadError> {
        let setup = Setup::load(env.clone(), conf, own, Role::Node).await.map_err(LoadError)?;
        let connections = Connections::new(usize::MAX, env.net().connections_max());
        let controllers = admin::controllers(&setup.conf(), Some(&setup.flurm()));
        let (ready, running) = Default::default();
        Ok(Arc::new(Self { setup, controllers, connections, ready, running }))
    }

    /// Answers on the sockets of the controller at `position` until `thawed` completes. Connections
    /// that were accepted by then are still served.
    pub async fn stand_in(
        self: &Arc<Self>,
        position: usize,
        listeners: Vec<<E::Net as Net>::Listener>,
        thawed: impl Future<Output = ()> + Send,
    ) {
        let count = self.controllers.len();
        *self.ready() = vec![None; count];
        self.running.set_closed(true);
        let others = (0..count).filter(|other| *other != position);
        let probing: Vec<_> = others.map(|other| self.watch(other)).collect();
        let accepting: Vec<_> = listeners.into_iter().map(|it| self.accept(position, it)).collect();
        let work = async {
            join(join_all(probing), join_all(accepting)).await;
            std::future::pending::<()>().await;
        };
        E::Rt::select2(Box::pin(thawed), Box::pin(work)).await;
        self.running.set_closed(false);
    }

    fn ready(&self) -> MutexGuard<'_, Vec<Option<SocketAddr>>> {
        self.ready.lock()
    }

    async fn watch(&self, position: usize) -> Infallible {
        loop {
            let addr = self.probe(&self.controllers[position]).await;
            self.ready()[position] = addr;
            E::Rt::sleep(PROBE_PAUSE).await;
        }
    }

    /// Returns a controller's address if it has a quorum. Unlike [`admin::Client`], it reads no file.
    async fn probe(&self, to: &Endpoint) -> Option<SocketAddr> {
        let addr = self.setup.resolve(&to.host, to.port).await.ok()?;
        let (release, body) = (Release::NEWEST, serde_json::to_vec(&Request::Daemon).ok()?);
        let block = self.setup.auth().sign(release, MSG_TYPE, &body, UID_ANY).await.ok()?;
        let request = frame::build(Header::new(release, MSG_TYPE), Some(&block), &body);
        let reply = exchange_frame(self.setup.env(), addr, &request, PROBE_MAX).await.ok()?;
        let reply: Result<DaemonInfo, IgnoredAny> =
            serde_json::from_slice(frame::split(&reply).ok()?.body).ok()?;
        reply.ok()?.is_ready.then_some(addr)
    }

    async fn accept(self: &Arc<Self>, position: usize, mut listener: <E::Net as Net>::Listener) {
        let Ok(Addr::Ip(own)) = listener.local_addr() else {
            // Clients on this host need a token before they connect to any controller.
            if self.setup.auth().serves_tokens() {
                sack::accept(self.setup.env(), self.setup.auth_cell(), listener).await;
            }
            return;
        };
        let conf = self.setup.conf();
        let is_rpc = (conf.slurmctld_ports.first..=conf.slurmctld_ports.last).contains(&own.port());
        // After the last `SlurmctldHost`, a client would sleep for half of `SlurmctldTimeout`.
        let useful = if is_rpc { position + 1..conf.controllers.len() } else { 0..usize::MAX };
        loop {
            let can_help =
                self.ready().iter().take(useful.end).skip(useful.start).any(Option::is_some);
            if !can_help || self.connections.is_full() {
                E::Rt::sleep(ACCEPT_PAUSE).await;
                continue;
            }
            let Ok(accepted) = E::Rt::timeout(ACCEPT_PAUSE, listener.accept()).await else {
                continue;
            };
            let Ok((stream, peer)) = accepted else { return };
            let (guard, connection) = (Arc::clone(self), self.connections.add(&peer));
            detach::<E>(async move {
                match is_rpc {
                    true => guard.serve_rpc(connection, stream, position, own).await,
                    false => guard.serve_accounting(connection, stream, own.port()).await,
                }
            });
        }
    }
}
