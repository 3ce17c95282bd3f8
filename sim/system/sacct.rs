//! A client of the slurmdbd protocol, as sacct, sacctmgr and sreport are.

use std::net::SocketAddr;
use std::time::Duration;

use flurm_rt::{Addr, AsyncRuntime, Env, Net};
use flurm_wire::header::flags::DBD_CONNECTION;
use flurm_wire::persist::{self, PersistInit, persist_types};
use flurm_wire::{DbdMessage, Message, frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::flurm::{CLUSTER, DBD_PORT};
use super::slurm_client::SlurmClient;
use crate::world::{self, MachineId};

/// Time limit of a whole session.
const SESSION_MAX: Duration = Duration::from_secs(15);

impl<E: Env> SlurmClient<E> {
    /// Sends `requests` one by one on a new connection, and returns the replies that arrived. Like
    /// sacctmgr, it stops at the first error.
    pub(super) async fn session(
        &self,
        store: MachineId,
        requests: &[DbdMessage],
    ) -> Vec<DbdMessage> {
        let mut replies = Vec::new();
        let talk = Box::pin(self.talk(store, requests, &mut replies));
        let _told_by_the_replies = E::Rt::timeout(SESSION_MAX, talk).await;
        replies
    }

    async fn talk(
        &self,
        store: MachineId,
        requests: &[DbdMessage],
        replies: &mut Vec<DbdMessage>,
    ) -> Option<()> {
        let init = Message::RequestPersistInit(PersistInit {
            version: self.release.version(),
            cluster_name: Some(CLUSTER.into()),
            persist_type: persist_types::DBD,
            port: 0,
        });
        let opening = self.frame_with(&init, DBD_CONNECTION).await?;
        let addr = Addr::Ip(SocketAddr::new(world::with(|w| w.machine(store).ip), DBD_PORT));
        let mut stream = self.env.net().connect(&addr).await.ok()?;
        self.round_trip(&mut stream, &opening).await.filter(succeeded)?;
        for request in requests {
            let bytes = persist::build_message(request, self.release);
            replies.push(self.round_trip(&mut stream, &bytes).await?);
            replies.last().filter(|reply| succeeded(reply))?;
        }
        Some(())
    }

    async fn round_trip(
        &self,
        stream: &mut <E::Net as Net>::Stream,
        request: &[u8],
    ) -> Option<DbdMessage> {
        stream.write_all(request).await.ok()?;
        let mut prefix = [0; frame::LENGTH_BYTES];
        stream.read_exact(&mut prefix).await.ok()?;
        let mut bytes = vec![0; persist::length(prefix, frame::REPLY_BYTES_MAX).ok()?];
        stream.read_exact(&mut bytes).await.ok()?;
        world::evidence::fingerprint(&bytes);
        persist::split(&bytes).ok()?.message(self.release).ok()
    }
}

fn succeeded(reply: &DbdMessage) -> bool {
    !matches!(reply, DbdMessage::PersistRc(answer) if answer.rc != 0)
}
