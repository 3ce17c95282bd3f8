//! Leader election, so that an operator on a partitioned machine stops before its successor acts.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::api::PostParams;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::names::OPERATOR;

/// Another holder's lease expires once it has been unchanged for this long.
const DURATION_SECONDS: u8 = 15;
/// The holder gives up this long after its last renewal began.
const RENEW_DEADLINE: Duration = Duration::from_secs(10);
const INTERVAL: Duration = Duration::from_secs(2);

/// A candidate for the lease. Expiry is measured on its own monotonic clock.
pub struct Elector {
    leases: Api<Lease>,
    identity: String,
    /// The version of the lease that was last seen, and since when.
    seen: Option<(Option<String>, Instant)>,
    renewed: Instant,
}

impl Elector {
    /// `identity` must be unique among running operators.
    pub fn new(leases: Api<Lease>, identity: String) -> Self {
        Self { leases, identity, seen: None, renewed: Instant::now() }
    }

    /// Takes or renews the lease. Returns false if another operator holds it.
    async fn claim(&mut self) -> kube::Result<bool> {
        let began = Instant::now();
        let mut lease = self.leases.get_opt(OPERATOR).await?.unwrap_or_default();
        let version = lease.metadata.resource_version.clone();
        let since = self.seen.take().filter(|(seen, _)| *seen == version).map(|(_, since)| since);
        let since = since.unwrap_or_else(Instant::now);
        self.seen = Some((version.clone(), since));
        let holder = lease.spec.as_ref().and_then(|spec| spec.holder_identity.as_ref());
        let is_expired = since.elapsed() >= Duration::from_secs(DURATION_SECONDS.into());
        if holder.is_some_and(|holder| *holder != self.identity) && !is_expired {
            return Ok(false);
        }
        lease.metadata.name = Some(OPERATOR.to_owned());
        lease.spec = Some(LeaseSpec {
            holder_identity: Some(self.identity.clone()),
            lease_duration_seconds: Some(DURATION_SECONDS.into()),
            renew_time: Some(MicroTime(Timestamp::now())),
            ..LeaseSpec::default()
        });
        match version {
            Some(_) => self.leases.replace(OPERATOR, &PostParams::default(), &lease).await?,
            None => self.leases.create(&PostParams::default(), &lease).await?,
        };
        self.renewed = began;
        Ok(true)
    }

    /// Waits until this operator holds the lease.
    pub async fn acquire(&mut self) {
        loop {
            match timeout(RENEW_DEADLINE, self.claim()).await {
                Ok(Ok(true)) => return,
                Ok(Ok(false)) => tracing::debug!("another operator holds the lease"),
                Ok(Err(error)) => tracing::warn!("could not take the lease: {error}"),
                Err(_) => tracing::warn!("could not take the lease: timed out"),
            }
            sleep(INTERVAL).await;
        }
    }

    /// Renews the lease, and returns once it may be lost.
    pub async fn hold(&mut self) {
        loop {
            let deadline = self.renewed + RENEW_DEADLINE;
            let renewal = async {
                sleep(INTERVAL).await;
                self.claim().await
            };
            match timeout_at(deadline, renewal).await {
                Ok(Ok(true)) => {}
                Ok(Err(error)) => tracing::warn!("could not renew the lease: {error}"),
                Ok(Ok(false)) | Err(_) => return,
            }
        }
    }

    /// Gives the lease up, so that a successor need not wait for it to expire.
    ///
    /// # Errors
    /// The API server refuses or fails.
    pub async fn release(self) -> kube::Result<()> {
        let mut lease = self.leases.get(OPERATOR).await?;
        if lease.spec.take().and_then(|spec| spec.holder_identity) == Some(self.identity) {
            self.leases.replace(OPERATOR, &PostParams::default(), &lease).await?;
        }
        Ok(())
    }
}
