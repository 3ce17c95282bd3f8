//! A connection of any user to a simulated daemon, for frames of any type.

use std::net::SocketAddr;
use std::time::Duration;

use flurm_host::munge::{Munge, SOCKET_DEFAULT, UID_ANY};
use flurm_rt::{Addr, AsyncRuntime, Env, Net};
use flurm_wire::hash::{HashKind, hash_block};
use flurm_wire::{AuthBlock, Header, frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::system::{NODE_PORT, Session};
use crate::world::env::SimEnv;
use crate::world::{self, MachineId, SECOND};

const REPLY_MAX: Duration = Duration::from_secs(120);
/// `AccountingStoragePort`.
const STORAGE_PORT: u16 = 6819;

/// A machine and a port.
pub(super) type Server = (MachineId, u16);

/// The daemons under test.
pub(super) struct Servers {
    pub(super) controller: Server,
    pub(super) storage: Server,
    /// A node daemon, and flurmdbd if there is one.
    pub(super) others: Vec<Server>,
}

pub(super) fn servers() -> Servers {
    let cluster = crate::cluster::current().expect("clients run within a cluster");
    let controller = (cluster.controllers[0], cluster.client_port);
    let storage = (*cluster.stores().first().expect("the scenario has accounting"), STORAGE_PORT);
    let mut others = vec![(cluster.nodes_of(0)[0], NODE_PORT)];
    others.extend(Some(storage).filter(|it| it.0 != controller.0));
    Servers { controller, storage, others }
}

pub(super) struct Connection {
    env: SimEnv,
    stream: <<SimEnv as Env>::Net as Net>::Stream,
}

impl Connection {
    /// Switches the process to `uid` and connects, waiting for a daemon that is starting.
    pub(super) async fn open((machine, port): Server, uid: u32) -> Self {
        let env = Session::new(0, uid).env();
        let addr = Addr::Ip(SocketAddr::new(world::with(|w| w.machine(machine).ip), port));
        loop {
            if let Ok(stream) = env.net().connect(&addr).await {
                return Self { env: env.clone(), stream };
            }
            world::wait(SECOND).await;
        }
    }

    /// Sends bytes, and returns the next frame.
    pub(super) async fn exchange(&mut self, request: &[u8]) -> Option<Vec<u8>> {
        let call = async {
            self.stream.write_all(request).await.ok()?;
            let mut reply = vec![0; self.stream.read_u32().await.ok()? as usize];
            self.stream.read_exact(&mut reply).await.ok()?;
            Some(reply)
        };
        <SimEnv as Env>::Rt::timeout(REPLY_MAX, Box::pin(call)).await.ok().flatten()
    }

    /// Like [`Self::exchange`], for a body that needs a header and a credential.
    pub(super) async fn call(&mut self, header: Header, body: &[u8]) -> Option<Vec<u8>> {
        let payload = hash_block(HashKind::K12, body, header.msg_type);
        let munge = Munge::new(self.env.clone(), std::path::Path::new(SOCKET_DEFAULT));
        let credential = Some(munge.make(&payload, UID_ANY, 0).await.ok()?);
        self.exchange(&frame::build(header, Some(&AuthBlock::Munge { credential }), body)).await
    }
}
