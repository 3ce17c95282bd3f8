//! `flurm wire listen`: passively captures this host's IPv4 connections, including loopback.

use std::collections::BTreeMap;
use std::net::SocketAddrV4;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use rustix::net::{AddressFamily, RecvFlags, SocketFlags, SocketType, sockopt};

use super::Options;
use super::conversation::{Conversation, Recorder, Side};
use super::tcp::{Direction, Segment};

/// Maximum number of tracked connections; further ones are ignored.
const CONNECTIONS_MAX: usize = 4096;
/// Largest packet: IPv4's length has 16 bits.
const PACKET_BYTES_MAX: usize = 64 << 10;
/// Socket receive buffer, which absorbs packets while output is written.
const BUFFER_BYTES: usize = 256 << 20;
/// `ETH_P_ALL`, the only protocol for which outgoing packets are captured too.
const ETHERTYPE_ALL: u16 = 0x0003;

/// Captures until the process is killed.
pub(super) fn run(options: &Options) -> super::Outcome {
    let recorder = Arc::new(Recorder::new(options)?);
    let ports = options.port.clone();
    let socket = open().map_err(|error| format!("could not open a packet socket: {error}"))?;
    eprintln!("flurm: listening to all connections");
    let mut tracker = Tracker { recorder, ports, links: BTreeMap::new() };
    let mut packet = vec![0; PACKET_BYTES_MAX];
    loop {
        let received = rustix::net::recv(&socket, &mut packet[..], RecvFlags::empty());
        let (length, _) = received.map_err(|error| format!("could not receive: {error}"))?;
        if let Some(segment) = Segment::read(&packet[..length.min(PACKET_BYTES_MAX)]) {
            let recorded = tracker.take(&segment);
            recorded.map_err(|error| format!("could not print or save a message: {error}"))?;
        }
    }
}

fn open() -> rustix::io::Result<OwnedFd> {
    let protocol = std::num::NonZeroU32::new(u32::from(ETHERTYPE_ALL.to_be()));
    let protocol = protocol.map(rustix::net::Protocol::from_raw);
    let (family, kind) = (AddressFamily::PACKET, SocketType::DGRAM);
    let socket = rustix::net::socket_with(family, kind, SocketFlags::CLOEXEC, protocol)?;
    sockopt::set_socket_recv_buffer_size_force(&socket, BUFFER_BYTES)?;
    Ok(socket)
}

/// Client and server.
type Ends = (SocketAddrV4, SocketAddrV4);

#[derive(Debug)]
struct Link {
    conversation: Conversation,
    client: Direction,
    server: Option<Direction>,
}

struct Tracker {
    recorder: Arc<Recorder>,
    ports: Vec<u16>,
    links: BTreeMap<Ends, Link>,
}

impl Tracker {
    fn take(&mut self, segment: &Segment<'_>) -> std::io::Result<()> {
        let (there, back) = ((segment.source, segment.target), (segment.target, segment.source));
        if segment.opens() {
            self.open(segment);
            return Ok(());
        }
        let (ends, side) = match self.links.contains_key(&there) {
            true => (there, Side::Client),
            false => (back, Side::Server),
        };
        let Some(link) = self.links.get_mut(&ends) else { return Ok(()) };
        if segment.accepts() {
            link.server.get_or_insert_with(|| Direction::opened_by(segment));
            return Ok(());
        }
        let direction = match side {
            Side::Client => Some(&mut link.client),
            Side::Server => link.server.as_mut(),
        };
        let Some(direction) = direction else { return Ok(()) };
        let (was_over, bytes) = (direction.is_over(), direction.take(segment));
        let ends_now = direction.is_over() && !was_over;
        link.conversation.receive(side, &bytes)?;
        if ends_now {
            link.conversation.end(side)?;
        }
        let is_over = link.client.is_over() && link.server.as_ref().is_some_and(Direction::is_over);
        if is_over || segment.breaks() {
            self.links.remove(&ends);
        }
        Ok(())
    }

    fn open(&mut self, segment: &Segment<'_>) {
        let ends = (segment.source, segment.target);
        let is_wanted = self.ports.is_empty() || self.ports.contains(&segment.target.port());
        if !is_wanted || self.links.len() >= CONNECTIONS_MAX {
            return;
        }
        // Loopback shows each SYN twice. A different sequence number means that the port was
        // reused.
        let client = Direction::opened_by(segment);
        if self.links.get(&ends).is_some_and(|link| link.client.starts_like(&client)) {
            return;
        }
        let [from, to] = [segment.source, segment.target].map(|end| end.to_string());
        let conversation = Conversation::new(Arc::clone(&self.recorder), from, to);
        self.links.insert(ends, Link { conversation, client, server: None });
    }
}
