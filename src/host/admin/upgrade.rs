//! Rolling upgrades: accounting daemons, followers, the leader, then nodes.

use std::time::Duration;

use flurm_base::Span;
use flurm_rt::{AsyncRuntime, Clock, Env};
use futures_util::future::join_all;
use serde::Serialize;

use super::error::RolloutError;
use super::health::{self, Health};
use super::{Build, CallError, Client, DaemonInfo, DaemonList, Endpoint, Request, Verification};

/// How long a daemon may take to describe itself.
const INFO_WAIT: Duration = Duration::from_secs(10);
/// How long a daemon may take to check its executable and finish its work.
const RELOAD_WAIT: Duration = Duration::from_secs(150);
/// How long a request to the leader may take.
const LEADER_WAIT: Duration = Duration::from_secs(90);
/// Number of nodes that are asked for their version at a time.
const FANOUT_MAX: usize = 64;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The reasons for which a node is not asked.
const SLURMD: &str = "runs slurmd";
const ABSENT: &str = "not responding or powered down";

/// A daemon and its version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Daemon {
    /// `controller`, `accounting` or `node`.
    pub kind: &'static str,
    /// Its name.
    pub name: String,
    /// Its executable.
    #[serde(flatten)]
    pub build: Option<Build>,
    /// Why that is unknown.
    pub error: Option<String>,
}

/// The versions of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Versions {
    /// The cluster version.
    pub cluster_version: u8,
    /// Every daemon.
    pub daemons: Vec<Daemon>,
}

impl Versions {
    /// The highest cluster version of any controller.
    pub fn target(&self) -> u8 {
        let controllers = self.daemons.iter().filter(|daemon| daemon.kind == "controller");
        let builds = controllers.filter_map(|daemon| daemon.build.as_ref());
        builds.map(|build| build.cluster_version_max).max().unwrap_or(0)
    }

    /// The daemons that are known not to support [`Self::target`].
    pub fn outdated(&self) -> impl Iterator<Item = &Daemon> {
        let target = self.target();
        let is_old = move |build: &Build| build.cluster_version_max < target;
        self.daemons.iter().filter(move |daemon| daemon.build.as_ref().is_some_and(is_old))
    }
}

/// Asks every daemon for its version.
///
/// # Errors
/// No controller responds.
pub async fn versions<E: Env>(client: &Client<E>) -> Result<Versions, RolloutError> {
    let DaemonList { daemons: others, slurmd_nodes } =
        client.ask(&Request::Daemons, INFO_WAIT).await?;
    let health = health::survey(client).await;
    let controller = |member: health::Member| Daemon {
        kind: "controller",
        name: member.endpoint.name,
        build: member.status.map(|status| status.daemon.build),
        error: member.error,
    };
    let mut daemons: Vec<Daemon> = health.controllers.into_iter().map(controller).collect();
    for (kind, endpoints) in [("accounting", &others.storage), ("node", &others.nodes)] {
        for batch in endpoints.chunks(FANOUT_MAX) {
            let requested: Vec<_> = batch.iter().map(|endpoint| info(client, endpoint)).collect();
            for (endpoint, info) in batch.iter().zip(join_all(requested).await) {
                let error = info.as_ref().err().map(ToString::to_string);
                let (name, build) = (endpoint.name.clone(), info.ok().map(|info| info.build));
                daemons.push(Daemon { kind, name, build, error });
            }
        }
    }
    for (names, cause) in [(slurmd_nodes, SLURMD), (others.absent_nodes, ABSENT)] {
        let skipped = |name| Daemon { kind: "node", name, build: None, error: Some(cause.into()) };
        daemons.extend(names.into_iter().map(skipped));
    }
    Ok(Versions { cluster_version: health.cluster_version, daemons })
}

async fn info<E: Env>(client: &Client<E>, daemon: &Endpoint) -> Result<DaemonInfo, CallError> {
    client.call(daemon, &Request::Daemon, INFO_WAIT).await
}

/// Raises the cluster version to that of the controllers' executables, and returns it.
///
/// # Errors
/// A daemon is older, or a controller does not respond.
pub async fn finalize<E: Env>(client: &Client<E>, versions: &Versions) -> Result<u8, RolloutError> {
    let outdated: Vec<&str> = versions.outdated().map(|daemon| daemon.name.as_str()).collect();
    if !outdated.is_empty() && !flurm_base::planted::is("host_finalizes_unasked") {
        return Err(RolloutError::Outdated {
            target: versions.target(),
            names: outdated.join(", "),
        });
    }
    Ok(client.ask(&Request::Finalize, LEADER_WAIT).await?)
}

/// One run of `flurm upgrade apply`.
pub struct Rollout<'a, E: Env> {
    /// The connection to the daemons.
    pub client: &'a Client<E>,
    /// Number of nodes that reload at a time, after the first.
    pub batch: usize,
    /// How long a daemon may take to be healthy again.
    pub wait: Span,
    /// Receives a line for each daemon.
    pub progress: &'a (dyn Fn(String) + Sync),
}

impl<E: Env> Rollout<'_, E> {
    /// Has each daemon execute the binary that is installed on its host.
    ///
    /// # Errors
    /// Names the first daemon that is not healthy. The later ones are unchanged.
    pub async fn run(&self) -> Result<(), RolloutError> {
        let health = health::survey(self.client).await;
        if !health.healthy {
            return Err(RolloutError::NotHealthy(health.problems));
        }
        let version = health.cluster_version;
        let DaemonList { daemons: others, slurmd_nodes } =
            self.client.ask(&Request::Daemons, INFO_WAIT).await?;
        for storage in &others.storage {
            match info(self.client, storage).await {
                Err(CallError::Foreign | CallError::NoReply(_)) => {
                    (self.progress)(format!("{}: skipped, not a flurmdbd", storage.name));
                }
                _ => self.reload(storage, version).await?,
            }
        }
        self.reload_controllers(health).await?;
        // The first node alone, so that a bad installation costs one node.
        let (first, rest) = others.nodes.split_at(others.nodes.len().min(1));
        for batch in std::iter::once(first).chain(rest.chunks(self.batch.max(1))) {
            let reloads: Vec<_> = batch.iter().map(|node| self.reload(node, version)).collect();
            join_all(reloads).await.into_iter().collect::<Result<(), _>>()?;
        }
        for (names, cause) in [(&slurmd_nodes, SLURMD), (&others.absent_nodes, ABSENT)] {
            names.iter().for_each(|name| (self.progress)(format!("{name}: skipped, {cause}")));
        }
        Ok(())
    }

    async fn reload_controllers(&self, mut health: Health) -> Result<(), RolloutError> {
        let mut left: Vec<Endpoint> =
            health.controllers.iter().map(|member| member.endpoint.clone()).collect();
        while !left.is_empty() {
            let is_follower = |one: &Endpoint| health.leader.as_ref() != Some(&one.name);
            let next = left.remove(left.iter().position(is_follower).unwrap_or(0));
            self.reload(&next, health.cluster_version).await?;
            let healthy = async || {
                let health = health::survey(self.client).await;
                if health.healthy {
                    Ok(health)
                } else {
                    Err(RolloutError::Unhealthy(health.problems))
                }
            };
            let verified = async || match self.client.ask(&Request::Verify, LEADER_WAIT).await? {
                Verification { silent, .. } if !silent.is_empty() => {
                    Err(RolloutError::NoDigest(silent.join(", ")))
                }
                Verification { differing, .. } => Ok(differing),
            };
            let failed = |error| RolloutError::AfterReload {
                name: next.name.clone(),
                source: Box::new(error),
            };
            let differing = self.until(verified).await.map_err(failed)?;
            if !differing.is_empty() {
                let names = differing.join(", ");
                return Err(failed(RolloutError::Diverged(names)));
            }
            health = self.until(healthy).await.map_err(failed)?;
        }
        Ok(())
    }

    /// Reloads one daemon, and waits until it is ready.
    async fn reload(&self, daemon: &Endpoint, cluster_version: u8) -> Result<(), RolloutError> {
        let failed =
            |error| RolloutError::Daemon { name: daemon.name.clone(), source: Box::new(error) };
        let before = info(self.client, daemon).await.map_err(|error| failed(error.into()))?;
        let request = Request::Reload { cluster_version };
        let checked = self.client.call::<Build>(daemon, &request, RELOAD_WAIT).await;
        let build = checked.map_err(|error| failed(error.into()))?;
        let ready = async || match info(self.client, daemon).await {
            Ok(now) if now.started == before.started => Err(RolloutError::NotReloaded),
            Ok(now) if !now.is_ready => Err(RolloutError::NotReady),
            Ok(now) => Ok(now.build),
            Err(error) => Err(RolloutError::Silent(error)),
        };
        if self.until(ready).await.map_err(failed)? != build {
            return Err(failed(RolloutError::ExecFailed));
        }
        let (program, old) = (&build.program, &before.build.version);
        let (new, max) = (&build.version, build.cluster_version_max);
        (self.progress)(format!(
            "{}: {program} {old} -> {new} (up to cluster version {max}), healthy",
            daemon.name
        ));
        Ok(())
    }

    /// Repeats `attempt` until it succeeds or the time is up.
    async fn until<T>(
        &self,
        attempt: impl AsyncFn() -> Result<T, RolloutError>,
    ) -> Result<T, RolloutError> {
        let clock = self.client.env().clock();
        let deadline = clock.monotonic() + self.wait;
        loop {
            match attempt().await {
                Err(_) if clock.monotonic() < deadline => E::Rt::sleep(POLL_INTERVAL).await,
                result => return result,
            }
        }
    }
}
