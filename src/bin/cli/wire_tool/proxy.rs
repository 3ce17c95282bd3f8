//! `flurm wire proxy`: forwards connections and prints their messages.
//!
//! All bytes are forwarded unchanged, including those that cannot be decoded.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use flurm_base::sync::Mutex;

use super::Options;
use super::conversation::{Conversation, Recorder, Side};

/// Maximum concurrent connections; further ones wait in the listen backlog.
const CONNECTIONS_MAX: usize = 256;
/// Timeout for connecting to the server.
const CONNECT_WAIT_MAX: Duration = Duration::from_secs(10);
/// Polling interval while at the connection limit.
const LIMIT_POLL: Duration = Duration::from_millis(20);
/// Size of the copy buffer.
const CHUNK_BYTES: usize = 64 << 10;

/// Accepts and forwards connections until the process is killed.
pub(super) fn run(options: &Options) -> super::Outcome {
    let (Some(here), Some(there)) = (options.listen.as_deref(), options.to.as_deref()) else {
        return Err("proxy needs --listen and --to".into());
    };
    let recorder = Arc::new(Recorder::new(options)?);
    let resolved = there.to_socket_addrs().map_err(|error| format!("'{there}': {error}"))?;
    let server = resolved.into_iter().next().ok_or_else(|| format!("'{there}' has no address"))?;
    let listener = TcpListener::bind(here);
    let listener = listener.map_err(|error| format!("could not listen on {here}: {error}"))?;
    let bound = listener.local_addr()?;
    eprintln!("flurm: listening on {bound}, forwarding to {server}");
    let open = Arc::new(AtomicUsize::new(0));
    loop {
        while open.load(Ordering::Acquire) >= CONNECTIONS_MAX {
            std::thread::sleep(LIMIT_POLL);
        }
        let accepted = listener.accept();
        let (client, from) = accepted.map_err(|error| format!("could not accept: {error}"))?;
        open.fetch_add(1, Ordering::AcqRel);
        let (recorder, open) = (Arc::clone(&recorder), Arc::clone(&open));
        std::thread::spawn(move || {
            if let Err(error) = forward(recorder, client, from, server) {
                eprintln!("flurm: connection from {from}: {error}");
            }
            open.fetch_sub(1, Ordering::AcqRel);
        });
    }
}

fn forward(
    recorder: Arc<Recorder>,
    client: TcpStream,
    from: SocketAddr,
    address: SocketAddr,
) -> io::Result<()> {
    let server = TcpStream::connect_timeout(&address, CONNECT_WAIT_MAX)?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let conversation = Conversation::new(recorder, from.to_string(), address.to_string());
    let conversation = Arc::new(Mutex::new(conversation));
    let responses = {
        let conversation = Arc::clone(&conversation);
        let (source, target) = (server.try_clone()?, client.try_clone()?);
        std::thread::spawn(move || copy(&conversation, Side::Server, source, target))
    };
    let there = copy(&conversation, Side::Client, client, server);
    let back =
        responses.join().unwrap_or_else(|_| Err(io::Error::other("the response thread panicked")));
    there.and(back)
}

/// Copies one direction and propagates EOF. Bytes are recorded before they are forwarded, so a
/// request is always recorded before its response.
fn copy(
    conversation: &Mutex<Conversation>,
    side: Side,
    mut source: TcpStream,
    mut target: TcpStream,
) -> io::Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut recorded = Ok(());
    let passed = loop {
        let count = match source.read(&mut chunk) {
            Ok(0) => break Ok(()),
            Ok(count) => count,
            Err(error) => break Err(error),
        };
        if recorded.is_ok() {
            let mut locked = conversation.lock();
            recorded = locked.receive(side, &chunk[..count]);
        }
        if let Err(error) = target.write_all(&chunk[..count]) {
            break Err(error);
        }
    };
    // The other side may have closed already.
    let _closed = target.shutdown(Shutdown::Write);
    let locked = conversation.lock();
    recorded.and(locked.end(side)).and(passed)
}
