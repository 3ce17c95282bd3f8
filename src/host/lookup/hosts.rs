//! Resolves host names. The last good address of a name stays in use while the resolver fails.

use std::io;
use std::net::{IpAddr, SocketAddr};

use flurm_base::Span;
use flurm_rt::{Env, Net};

use crate::lookup::cache::Cache;

/// Age from which an address is looked up again on use.
const TTL: Span = Span::secs(60);

/// Whether `host` is an IP address, which needs no resolver.
pub(crate) fn is_literal(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok()
}

/// A daemon's caching resolver. Clones share the cache.
#[derive(Clone)]
pub(crate) struct Resolver<E: Env> {
    env: E,
    cache: Cache<String, SocketAddr>,
}

impl<E: Env> Resolver<E> {
    pub(crate) fn new(env: E) -> Self {
        Self { env, cache: Cache::new(TTL) }
    }

    /// Resolves a host, preferring IPv4 as Slurm does unless IPv6 is enabled.
    ///
    /// # Errors
    /// The name has never resolved. The kind is `NotFound` if the resolver denied that it exists.
    pub(crate) async fn resolve(&self, host: &str, port: u16) -> io::Result<SocketAddr> {
        if let Ok(ip) = host.parse() {
            return Ok(SocketAddr::new(ip, port));
        }
        let look_up = |env: E, host: String| async move {
            let found = env.net().resolve(&host, 0).await?;
            let first = found.iter().find(|addr| addr.is_ipv4()).or(found.first());
            Ok(Some(*first.ok_or(io::ErrorKind::NotFound)?))
        };
        let found = self.cache.get(&self.env, host.to_owned(), look_up).await;
        let mut addr =
            found.and_then(|addr| Ok(addr.ok_or(io::ErrorKind::NotFound)?)).map_err(|error| {
                io::Error::new(error.kind(), format!("could not resolve {host}: {error}"))
            })?;
        addr.set_port(port);
        Ok(addr)
    }

    /// Makes the next use look `host` up again, because it does not answer and may have moved.
    pub(crate) fn expire(&self, host: &str) {
        self.cache.expire(&host.to_owned());
    }

    /// Makes the next use of every name look it up again.
    pub(crate) fn expire_all(&self) {
        self.cache.expire_all();
    }
}
