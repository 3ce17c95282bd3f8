//! The Raft port as seen by a third party: what it can read, and what it can block.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use flurm_rt::{Addr, Listener, Net};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::Mutex;

use crate::virtual_time::{MemoryNet, run};
use crate::{Cluster, plain};

/// Where a member listens when a proxy has its address.
fn behind_proxy(id: u64) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 100 + id as u16))
}

async fn copy_and_record(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    wire: Arc<Mutex<Vec<u8>>>,
) -> std::io::Result<()> {
    let mut buffer = vec![0; 64 << 10];
    loop {
        let len = from.read(&mut buffer).await?;
        if len == 0 {
            return to.shutdown().await;
        }
        wire.lock().await.extend_from_slice(&buffer[..len]);
        to.write_all(&buffer[..len]).await?;
    }
}

async fn recording_proxy(net: Arc<MemoryNet>, from: Addr, to: Addr, wire: Arc<Mutex<Vec<u8>>>) {
    let mut listener = net.listen(&from).await.unwrap();
    loop {
        let (client, _) = listener.accept().await.unwrap();
        let Ok(server) = net.connect(&to).await else { continue };
        let (client, server) = (tokio::io::split(client), tokio::io::split(server));
        tokio::spawn(copy_and_record(client.0, server.1, Arc::clone(&wire)));
        tokio::spawn(copy_and_record(server.0, client.1, Arc::clone(&wire)));
    }
}

#[test]
fn no_plaintext_crosses_the_wire() {
    run(async {
        let mut cluster =
            Cluster::new("wire", 3, |config| config.listen = Some(behind_proxy(config.id)));
        let wire = Arc::default();
        for at in 0..3 {
            let member = &cluster.members[at];
            let (from, to) = (Addr::Ip(member.addr), Addr::Ip(behind_proxy(member.id)));
            tokio::spawn(recording_proxy(Arc::clone(&cluster.net), from, to, Arc::clone(&wire)));
            cluster.start(at).await.unwrap();
        }
        let command = b"PASSWORD".repeat(10_000);
        let index = cluster.propose(&command).await;
        cluster.settled(index).await;
        let wire = wire.lock().await;
        assert!(2 * command.len() < wire.len(), "the command went through the proxies");
        assert!(!wire.windows(8).any(|bytes| bytes == b"PASSWORD"));
    });
}

/// A valid `Hello` frame from member 9 to member `to`.
fn hello(to: u8) -> Vec<u8> {
    let payload = [&[3][..], &Sha256::digest("test"), &[9, to, 0], &[9; 32]].concat();
    let mut frame = [&(payload.len() as u32).to_le_bytes()[..], &[1], &[0; 8], &payload].concat();
    frame.extend(crc32c::crc32c(&frame).to_le_bytes());
    frame
}

/// Opens a connection every millisecond and never closes one. They stall in turn before, inside
/// and after the `Hello`.
async fn stall(net: Arc<MemoryNet>, addr: Addr, hello: Vec<u8>) {
    let mut held = Vec::new();
    for len in [0, 20, hello.len()].into_iter().cycle() {
        if let Ok(mut stream) = net.connect(&addr).await {
            drop(stream.write_all(&hello[..len]).await);
            held.push(stream);
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[test]
fn idle_and_slow_connections_do_not_keep_peers_out() {
    run(async {
        let mut cluster = Cluster::new("stall", 2, plain);
        cluster.start(0).await.unwrap();
        let addr = Addr::Ip(cluster.members[0].addr);
        let mut first = cluster.net.connect(&addr).await.unwrap();
        first.write_all(&hello(1)).await.unwrap();
        let mut head = [0; 5];
        first.read_exact(&mut head).await.unwrap();
        assert_eq!(head[4], 2, "the answer is a Welcome");

        let started = tokio::time::Instant::now();
        tokio::spawn(stall(Arc::clone(&cluster.net), addr, hello(1)));
        first.read_to_end(&mut Vec::new()).await.unwrap();
        cluster.start(1).await.unwrap();
        // Two members form a cluster only once each has connected to the other.
        let index = cluster.propose(b"through").await;
        cluster.settled(index).await;
        assert!(started.elapsed() < Duration::from_secs(4), "sooner than any handshake timeout");
    });
}
