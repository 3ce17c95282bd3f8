//! The node daemon: serves controllers and clients, and runs each batch script and step under its
//! own step daemon.
//!
//! It persists its state before acting and may die at any time: step daemons keep running, and the
//! next run recovers them.

mod admin;
mod boot;
pub(crate) mod callerid;
pub(crate) mod dispatch;
pub(crate) mod error;
mod features;
pub(crate) mod forward;
mod http;
pub(crate) mod job;
mod lease;
mod metrics;
pub(crate) mod pmi;
pub(crate) mod power;
pub(crate) mod reconfigure;
pub(crate) mod register;
pub(crate) mod resources;
pub(crate) mod spank;
pub(crate) mod stat;
mod state;
mod trial;

pub use self::state::{NodeDaemon, Options};

use std::sync::Arc;
use std::time::Duration;

use flurm_rt::{Addr, AsyncRuntime, Env, Listener, Net};

use self::error::NodeError;
use crate::admin::{Executable, Linked};
use crate::auth::sack;
use crate::auth::settings::Role;
use crate::lookup::hosts::Families;
use crate::node::job::{attempts, namespace};
use crate::node::resources::{device_monitor, energy, usage_sampler};
use crate::task::detach;

/// How long a reloaded daemon leaves requests in the backlog while it registers. It would have to
/// refuse launches.
const REGISTRATION_MAX: Duration = Duration::from_secs(3);

/// Runs a node daemon until `stop` completes. Step daemons keep running.
pub async fn run<E: Env>(
    env: E,
    options: Options,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), NodeError> {
    run_as(env, options, Arc::new(Linked("flurmd")), stop).await
}

/// Like [`run`], in an executable that a reload can replace. It then returns too.
pub async fn run_as<E: Env>(
    env: E,
    options: Options,
    executable: Arc<dyn Executable>,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), NodeError> {
    let daemon = NodeDaemon::load(env.clone(), options, executable).await?;
    trial::slurmd_spool::check(&env, daemon.spool(), &daemon.conf().name).await?;
    trial::discovery::load(&daemon).await;
    daemon.save_ledger().await?;
    // The rest of the start can take longer than a lease, so leases are served first.
    let has_leases = lease::recover(&daemon).await;
    if has_leases {
        detach::<E>(dispatch::accept(daemon.clone(), listen(&daemon).await?));
    }
    daemon.load_gres().await?;
    daemon.copy_keys().await?;
    namespace::recover(&daemon).await?;
    spank::start(&daemon).await?;
    attempts::recover(&daemon).await?;
    if !has_leases {
        let (daemon, listener) = (daemon.clone(), listen(&daemon).await?);
        detach::<E>(async move {
            daemon.startup().opened().await;
            dispatch::accept(daemon, listener).await;
        });
    }
    let registration = E::Rt::spawn(register::register_until_accepted(daemon.clone()));
    if daemon.executable().is_reloaded() {
        // Without controllers, running steps are served all the same.
        let _ = E::Rt::timeout(REGISTRATION_MAX, registration).await;
    }
    daemon.startup().set_closed(false);
    detach::<E>(reconfigure::run(daemon.clone()));
    device_monitor::start(&daemon);
    detach::<E>(energy::run(daemon.clone()));
    usage_sampler::start(&daemon);
    if daemon.setup().auth().serves_tokens() {
        let path = daemon.setup().sack_socket().unwrap_or_else(|| sack::NODE_SOCKET.into());
        detach::<E>(sack::run(env.clone(), daemon.setup().auth_cell().clone(), path, Role::Node));
    }
    daemon.executable().serving(None);
    let ending = daemon.shutdown_signal().clone();
    E::Rt::select2(Box::pin(stop), Box::pin(ending.notified())).await;
    daemon.spank().stop().await;
    daemon.failure().map(NodeError::Failed).map_or(Ok(()), Err)
}

async fn listen<E: Env>(daemon: &NodeDaemon<E>) -> Result<<E::Net as Net>::Listener, NodeError> {
    let conf = daemon.setup().conf();
    let node = daemon.conf();
    // No other host can use a loopback `NodeAddr`. `NoInAddrAny` would also affect srun's ports.
    // `EnableIPv6` asks for both address families, which takes the wildcard address.
    let is_loopback = node.addr.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback())
        && !conf.communication_parameters.has("EnableIPv6");
    let addr = match is_loopback || conf.communication_parameters.has("NoInAddrAny") {
        true => daemon.setup().resolver().resolve(&node.addr, node.port).await?,
        false => Families::of(&conf).wildcard(node.port),
    };
    let listener = daemon.env().net().listen(&Addr::Ip(addr)).await;
    let listener = listener.map_err(|source| NodeError::Listen { addr, source })?;
    let at = listener.local_addr().map(|at| format!("{at:?}")).unwrap_or_default();
    tracing::info!("node {} is listening on {at}", daemon.conf().name);
    Ok(listener)
}
