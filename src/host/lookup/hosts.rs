//! Resolves host names. The last good address of a name stays in use while the resolver fails.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use flurm_base::Span;
use flurm_base::sync::Mutex;
use flurm_conf::Conf;
use flurm_rt::{Env, Net};

use crate::lookup::cache::Cache;

/// Age from which an address is looked up again on use.
const TTL: Span = Span::secs(60);

/// Whether `host` is an IP address, which needs no resolver.
pub(crate) fn is_literal(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok()
}

/// The address families that `CommunicationParameters` enables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Families {
    /// The default. A name without an IPv4 address still resolves.
    #[default]
    V4,
    /// `EnableIPv6`: in the resolver's order, which gai.conf(5) sets.
    Both,
    /// `EnableIPv6` with `DisableIPv4`.
    V6,
}

impl Families {
    pub(crate) fn of(conf: &Conf) -> Self {
        let has = |word| conf.communication_parameters.has(word);
        match (has("EnableIPv6"), has("DisableIPv4")) {
            (false, _) => Self::V4,
            (true, false) => Self::Both,
            (true, true) => Self::V6,
        }
    }

    /// The address that accepts connections on every interface. IPv6's also accepts IPv4.
    pub(crate) fn wildcard(self, port: u16) -> SocketAddr {
        match self {
            Self::V4 => (Ipv4Addr::UNSPECIFIED, port).into(),
            Self::Both | Self::V6 => (Ipv6Addr::UNSPECIFIED, port).into(),
        }
    }

    fn choose(self, found: &[SocketAddr]) -> Option<SocketAddr> {
        match self {
            Self::V4 => found.iter().find(|addr| addr.is_ipv4()).or(found.first()),
            Self::Both => found.first(),
            Self::V6 => found.iter().find(|addr| addr.is_ipv6()),
        }
        .copied()
    }
}

/// A daemon's caching resolver. Clones share the cache.
#[derive(Clone)]
pub(crate) struct Resolver<E: Env> {
    env: E,
    cache: Cache<String, Vec<SocketAddr>>,
    names: Cache<IpAddr, String>,
    families: Arc<Mutex<Families>>,
}

impl<E: Env> Resolver<E> {
    pub(crate) fn new(env: E) -> Self {
        Self { env, cache: Cache::new(TTL), names: Cache::new(TTL), families: Arc::default() }
    }

    /// Selects the families of the addresses that are returned from now on.
    pub(crate) fn enable(&self, families: Families) {
        *self.families.lock() = families;
    }

    /// Resolves a host to an address of the enabled [`Families`].
    ///
    /// # Errors
    /// The name has never resolved. The kind is `NotFound` if the resolver denied that it exists.
    pub(crate) async fn resolve(&self, host: &str, port: u16) -> io::Result<SocketAddr> {
        if let Ok(ip) = host.parse() {
            return Ok(SocketAddr::new(ip, port));
        }
        let look_up = |env: E, host: String| async move {
            let found = env.net().resolve(&host, 0).await?;
            found.first().ok_or(io::ErrorKind::NotFound)?;
            Ok(Some(found))
        };
        let found = self.cache.get(&self.env, host.to_owned(), look_up).await;
        let families = *self.families.lock();
        let found = found.map(|all| families.choose(&all?));
        let mut addr =
            found.and_then(|addr| Ok(addr.ok_or(io::ErrorKind::NotFound)?)).map_err(|error| {
                io::Error::new(error.kind(), format!("could not resolve {host}: {error}"))
            })?;
        addr.set_port(port);
        Ok(addr)
    }

    /// The name of the host at `address` without its domain, or else the address. It is only fit for
    /// display: whoever owns an address chooses its name.
    pub(crate) async fn short_name(&self, address: IpAddr) -> String {
        let look_up = |env: E, address: IpAddr| async move {
            let name = env.net().host_name(address).await;
            let short = name.as_deref().and_then(|name| name.split('.').next());
            Ok(Some(short.map_or_else(|| address.to_string(), str::to_owned)))
        };
        let found = self.names.get(&self.env, address, look_up).await;
        found.ok().flatten().unwrap_or_else(|| address.to_string())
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
