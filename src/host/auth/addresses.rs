//! The credential that carries the addresses of nodes (`net_cred`).

use std::collections::BTreeMap;
use std::net::SocketAddr;

use flurm_base::Hostlist;
use flurm_rt::{Clock, Env};
use flurm_wire::messages::NodeAddrs;
use flurm_wire::{Reader, Release, Wire, WireAddr, token};

use super::error::CredentialError;
use crate::auth::Auth;
use crate::auth::munge::UID_ANY;
use crate::auth::settings::CredentialKind;
use crate::auth::slurm_token::Context;

impl<E: Env> Auth<E> {
    /// Signs the addresses of `nodes` for a client of `release` and node daemons that run as `reader`.
    pub(crate) async fn sign_addresses(
        &self,
        nodes: &[(String, SocketAddr)],
        release: Release,
        reader: u32,
    ) -> Result<String, CredentialError> {
        let names: Vec<String> = nodes.iter().map(|(name, _)| name.clone()).collect();
        let addrs = NodeAddrs {
            node_addrs: nodes.iter().map(|(_, addr)| wire_addr(*addr)).collect(),
            node_cnt: u32::try_from(nodes.len()).unwrap_or(u32::MAX),
            // Not compressed, because the addresses follow this order.
            node_list: Some(names.join(",")),
        };
        match self.settings.credential {
            CredentialKind::None => Err(CredentialError::Unsigned),
            CredentialKind::Munge => {
                let bytes = addrs.signed_bytes(release);
                let sealed = self.munge.make(&bytes, UID_ANY, self.settings.ttl_s).await;
                Ok(sealed?)
            }
            CredentialKind::Slurm => {
                let grant = self.grant(Context::Net, self.settings.own, reader, &[]);
                let claims = token::net_claims(&addrs, &names);
                Ok(self.tokens().create_with(&grant, claims, self.env.clock().wall()))
            }
        }
    }

    /// Reads a credential from a controller's reply to this daemon. It does not check who signed it.
    pub(crate) async fn read_addresses(
        &self,
        signed: &str,
    ) -> Option<BTreeMap<String, SocketAddr>> {
        let named = match self.settings.credential {
            CredentialKind::None => return None,
            CredentialKind::Slurm => token::net_addrs(signed)?,
            CredentialKind::Munge => {
                let bytes = self.munge.open(signed).await.ok()?.payload;
                let addrs = NodeAddrs::decode(&mut Reader::new(Release::NEWEST, &bytes)).ok()?;
                Hostlist::parse(&addrs.node_list?).ok()?.iter().zip(addrs.node_addrs).collect()
            }
        };
        let usable = named.into_iter().filter_map(|(name, addr)| match addr {
            WireAddr::V4(ip, port) => Some((name, SocketAddr::from((ip, port)))),
            WireAddr::V6(ip, port) => Some((name, SocketAddr::from((ip, port)))),
            WireAddr::Unspecified | WireAddr::Other(_) => None,
        });
        Some(usable.collect())
    }
}

pub(crate) fn wire_addr(addr: SocketAddr) -> WireAddr {
    match addr {
        SocketAddr::V4(addr) => WireAddr::V4(*addr.ip(), addr.port()),
        SocketAddr::V6(addr) => WireAddr::V6(*addr.ip(), addr.port()),
    }
}
