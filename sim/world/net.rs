//! The network model: listeners and byte streams with latency, per-link faults and bounded buffers.
//!
//! Each direction of a connection delivers in order. Data sent over a cut link is held, as by TCP
//! retransmission, and arrives some time after the link heals. A powered-off machine sends nothing;
//! after booting it resets its old connections.

pub use super::link::{ConnectRequest, Latency, Link, LinkFault, break_links, mend_links};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Waker;

use flurm_rt::PeerCredential;
use tokio::io::ReadBuf;

use super::process::ProcKey;
use super::tap::Tap;
use super::trace::{Kind, digest_bytes};
use super::{Event, MICRO, MILLI, MachineId, Nanos, SECOND, World};

/// Buffer size per direction; the writer blocks when it is full.
pub const BUFFER_MAX: usize = 256 * 1024;
/// Length of a listener's accept queue.
pub const BACKLOG_MAX: usize = 512;
/// First port given to outgoing connections and to listeners that ask for port 0.
const EPHEMERAL_FIRST: u16 = 32_768;
/// First retransmission time-out.
const RETRANSMIT: Nanos = 200 * MILLI;
/// Longest wait of held bytes for the next retransmission after a link heals.
const RETRANSMIT_MAX: Nanos = 8 * SECOND;

/// Latency of Unix sockets and loopback.
const LOCAL_LATENCY: Nanos = 15 * MICRO;

/// A connection ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnId(pub u64);

/// One end of a connection: 0 connected, 1 accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct End {
    /// The connection.
    pub conn: ConnId,
    /// 0 for the client, 1 for the server.
    pub side: usize,
}

impl End {
    /// The other end.
    pub fn other(self) -> Self {
        Self { conn: self.conn, side: 1 - self.side }
    }
}

/// A listening address on a machine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Port {
    /// A TCP port.
    Tcp(u16),
    /// A Unix socket path.
    Local(Arc<str>),
}

#[derive(Debug)]
struct Chunk {
    arrives: Nanos,
    bytes: Vec<u8>,
    read: usize,
}

/// One end's state.
#[derive(Debug, Default)]
struct Half {
    machine: Option<MachineId>,
    process: Option<ProcKey>,
    inbox: VecDeque<Chunk>,
    inbox_len: usize,
    last_arrival: Nanos,
    end_arrives: Option<Nanos>,
    reset_arrives: Option<Nanos>,
    shut: bool,
    dropped: bool,
    silent: bool,
    /// The tap has dropped a write. A stream has no gaps, so later writes are lost too.
    is_tapped: bool,
    read_waker: Option<Waker>,
    write_waker: Option<Waker>,
}

/// A connection.
#[derive(Debug)]
pub struct Conn {
    halves: [Half; 2],
    local: bool,
    /// Nothing sent on this connection is ever delivered.
    dead: bool,
    /// Addresses of both ends.
    pub addrs: [SocketAddr; 2],
    /// The path of a local connection.
    pub path: Arc<str>,
    /// Identity of the connecting process.
    pub credential: PeerCredential,
    /// Port that was connected to.
    pub port: u16,
    /// Buffered request for a [`Service`]; `None` on other connections.
    request: Option<Vec<u8>>,
}

/// An inline handler for a Unix socket. Takes the caller's identity and the bytes received so far,
/// and returns the reply once the request is complete.
pub type Service = Box<dyn FnMut(&mut World, PeerCredential, &[u8]) -> Option<Vec<u8>>>;

struct Listening {
    id: u64,
    service: Option<Service>,
    backlog: VecDeque<ConnId>,
    waker: Option<Waker>,
}

/// Connections by ID. IDs are sequential, so they index a deque.
#[derive(Default)]
struct Conns {
    first: u64,
    held: VecDeque<Option<Box<Conn>>>,
    count: usize,
}

impl Conns {
    fn at(&self, id: ConnId) -> Option<usize> {
        usize::try_from(id.0.checked_sub(self.first)?).ok()
    }

    fn get(&self, id: &ConnId) -> Option<&Conn> {
        self.held.get(self.at(*id)?)?.as_deref()
    }

    fn get_mut(&mut self, id: &ConnId) -> Option<&mut Conn> {
        let at = self.at(*id)?;
        self.held.get_mut(at)?.as_deref_mut()
    }

    fn add(&mut self, conn: Conn) -> ConnId {
        let id = ConnId(self.first + self.held.len() as u64);
        self.held.push_back(Some(Box::new(conn)));
        self.count += 1;
        id
    }

    fn remove(&mut self, id: &ConnId) {
        let Some(at) = self.at(*id) else { return };
        if self.held.get_mut(at).and_then(Option::take).is_some() {
            self.count -= 1;
        }
        while matches!(self.held.front(), Some(None)) {
            self.held.pop_front();
            self.first += 1;
        }
    }

    fn iter(&self) -> impl Iterator<Item = (ConnId, &Conn)> {
        let ids = self.first..;
        ids.map(ConnId).zip(&self.held).filter_map(|(id, conn)| Some((id, conn.as_deref()?)))
    }

    fn values_mut(&mut self) -> impl Iterator<Item = &mut Conn> {
        self.held.iter_mut().filter_map(Option::as_deref_mut)
    }
}

/// The network.
#[derive(Default)]
pub struct NetState {
    conns: Conns,
    listeners: BTreeMap<(MachineId, Port), Listening>,
    /// Active link faults by ID.
    pub(crate) faults: BTreeMap<u64, LinkFault>,
    held: BTreeSet<End>,
    next_listener: u64,
    next_port: u16,
    /// Latency of links between machines.
    pub latency: Latency,
    /// Fault triggers that watch the traffic.
    pub tap: Tap,
}

/// Arrival time of data held by a cut link.
const HELD: Nanos = Nanos::MAX;

impl NetState {
    fn passes(&self, source: MachineId, target: MachineId) -> bool {
        source == target || !self.link(source, target).cut
    }

    /// A fresh ephemeral port.
    pub fn ephemeral(&mut self) -> u16 {
        self.next_port = if self.next_port < EPHEMERAL_FIRST || self.next_port == u16::MAX {
            EPHEMERAL_FIRST
        } else {
            self.next_port + 1
        };
        self.next_port
    }

    /// A connection.
    pub fn conn(&self, id: ConnId) -> Option<&Conn> {
        self.conns.get(&id)
    }

    /// How many connections exist.
    pub fn conn_count(&self) -> usize {
        self.conns.count
    }

    fn half(&mut self, end: End) -> Option<&mut Half> {
        self.conns.get_mut(&end.conn).map(|conn| &mut conn.halves[end.side])
    }
}

fn travel_time(w: &mut World, source: MachineId, target: MachineId) -> Nanos {
    if source == target {
        return LOCAL_LATENCY;
    }
    let link = w.net.link(source, target);
    let Latency { min, max } = w.net.latency;
    let mut time = w.rng.net.range(min..=max.max(min)) + link.delay;
    if link.loss > 0.0 {
        let mut again = RETRANSMIT;
        while w.rng.net.chance(link.loss) && again < 64 * RETRANSMIT {
            time += again;
            again *= 2;
        }
    }
    time
}

/// Draws the latency between two machines; `None` if the target is unreachable.
pub(crate) fn transit_time(w: &mut World, source: MachineId, target: MachineId) -> Option<Nanos> {
    let arrives = w.machine(target).up && w.net.passes(source, target);
    arrives.then(|| travel_time(w, source, target))
}

/// Whether the link is up in both directions.
pub(crate) fn passes_both_ways(w: &World, one: MachineId, other: MachineId) -> bool {
    w.net.passes(one, other) && w.net.passes(other, one)
}

/// Releases held data on links that are up again.
pub(super) fn release_held(w: &mut World) {
    for end in w.net.held.clone() {
        let Some(conn) = w.net.conns.get(&end.conn) else { continue };
        let ends = (conn.halves[1 - end.side].machine, conn.halves[end.side].machine);
        if let (Some(source), Some(target)) = ends
            && !conn.dead
            && w.net.passes(source, target)
        {
            w.net.held.remove(&end);
            release(w, end);
        }
    }
}

/// Gives held bytes of one inbox their arrival times.
fn release(w: &mut World, end: End) {
    let mut at = w.now + w.rng.net.range(MILLI..=RETRANSMIT_MAX);
    let Some(half) = w.net.half(end) else { return };
    at = at.max(half.last_arrival);
    for chunk in half.inbox.iter_mut().filter(|chunk| chunk.arrives == HELD) {
        chunk.arrives = at;
    }
    for when in [&mut half.end_arrives, &mut half.reset_arrives].into_iter().flatten() {
        if *when == HELD {
            *when = at;
        }
    }
    half.last_arrival = at;
    if let Some(scene) = &mut w.scene {
        scene.release(end, at);
    }
    w.schedule(at, Event::Arrive(end));
}

/// When something sent now to `end` arrives; `HELD` when its link is cut.
fn arrival(w: &mut World, end: End) -> Nanos {
    let Some(conn) = w.net.conns.get(&end.conn) else { return w.now };
    if conn.dead {
        return HELD;
    }
    let local = conn.local;
    let source = conn.halves[1 - end.side].machine.expect("both ends have a machine");
    let target = conn.halves[end.side].machine.expect("both ends have a machine");
    let last = conn.halves[end.side].last_arrival;
    let held = w.net.held.contains(&end);
    if !local && (held || !w.net.passes(source, target)) {
        w.net.held.insert(end);
        return HELD;
    }
    let time = if local { LOCAL_LATENCY } else { travel_time(w, source, target) };
    let at = (w.now + time).max(last);
    if let Some(half) = w.net.half(end) {
        half.last_arrival = at;
    }
    at
}

fn lane(w: &World, machine: Option<MachineId>) -> String {
    machine.map_or_else(|| "world".to_owned(), |id| w.machine(id).name.clone())
}

/// Records a trace event for one end of a connection.
pub(crate) fn note(w: &mut World, end: End, kind: Kind, fact: u64, what: &str) {
    let facts = [end.conn.0 << 1 | end.side as u64, fact];
    let now = w.now;
    if !w.trace.is_readable() {
        w.trace.note(now, kind, facts, || (String::new(), String::new()));
        return;
    }
    let Some(conn) = w.net.conns.get(&end.conn) else { return };
    let lane = lane(w, conn.halves[end.side].machine);
    let peer = match conn.local {
        true => conn.path.to_string(),
        false => {
            let machine = conn.halves[1 - end.side].machine;
            format!("{} (port {})", machine.map_or("?", |id| &w.machine(id).name), conn.port)
        }
    };
    let text = format!("net {what} {peer} #{}", end.conn.0);
    w.trace.note(now, kind, facts, || (lane, text));
}

/// Starts to listen.
pub fn listen(w: &mut World, machine: MachineId, port: Port) -> io::Result<(u64, Port)> {
    let port = match port {
        Port::Tcp(0) => Port::Tcp(w.net.ephemeral()),
        other => other,
    };
    if w.net.listeners.contains_key(&(machine, port.clone())) {
        return Err(io::ErrorKind::AddrInUse.into());
    }
    w.net.next_listener += 1;
    let id = w.net.next_listener;
    let listening = Listening { id, service: None, backlog: VecDeque::new(), waker: None };
    w.net.listeners.insert((machine, port.clone()), listening);
    Ok((id, port))
}

/// Binds a service to a Unix socket and returns the ID for [`unlisten`].
pub fn serve(
    w: &mut World,
    machine: MachineId,
    path: Arc<str>,
    service: Service,
) -> io::Result<u64> {
    let (id, port) = listen(w, machine, Port::Local(path))?;
    if let Some(listening) = w.net.listeners.get_mut(&(machine, port)) {
        listening.service = Some(service);
    }
    Ok(id)
}

/// Passes data to the service at the other end. Returns false if the peer is not a service.
fn served(w: &mut World, end: End, bytes: &[u8]) -> bool {
    let Some(conn) = w.net.conns.get_mut(&end.conn) else { return false };
    let Some(request) = conn.request.as_mut() else { return false };
    request.extend_from_slice(bytes);
    let (request, who) = (std::mem::take(request), conn.credential);
    let machine = conn.halves[1 - end.side].machine.expect("both ends have a machine");
    let key = (machine, Port::Local(Arc::clone(&conn.path)));
    let service = w.net.listeners.get_mut(&key).and_then(|it| it.service.take());
    let Some(mut service) = service else {
        let now = w.now;
        if let Some(half) = w.net.half(end) {
            half.reset_arrives = Some(now);
        }
        w.schedule(now, Event::Arrive(end));
        return true;
    };
    let reply = service(w, who, &request);
    if let Some(listening) = w.net.listeners.get_mut(&key) {
        listening.service = Some(service);
    }
    let Some(conn) = w.net.conns.get_mut(&end.conn) else { return true };
    let Some(reply) = reply else {
        conn.request = Some(request);
        return true;
    };
    let at = w.now + 2 * LOCAL_LATENCY;
    let half = &mut conn.halves[end.side];
    half.inbox_len += reply.len();
    half.inbox.push_back(Chunk { arrives: at, bytes: reply, read: 0 });
    half.end_arrives = Some(at);
    half.last_arrival = at;
    w.schedule(at, Event::Arrive(end));
    true
}

/// Stops listening; waiting connections are reset.
pub fn unlisten(w: &mut World, machine: MachineId, port: &Port, id: u64) {
    let key = (machine, port.clone());
    if w.net.listeners.get(&key).is_none_or(|listening| listening.id != id) {
        return;
    }
    let Some(listening) = w.net.listeners.remove(&key) else { return };
    for conn in listening.backlog {
        close(w, End { conn, side: 1 }, true);
    }
}

/// Takes the next pending connection, or registers `waker`.
pub fn accept(w: &mut World, machine: MachineId, port: &Port, waker: &Waker) -> Option<ConnId> {
    let listening = w.net.listeners.get_mut(&(machine, port.clone()))?;
    let next = listening.backlog.pop_front();
    if next.is_none() {
        listening.waker = Some(waker.clone());
    }
    next
}

/// Result of a connection attempt.
pub enum ConnectOutcome {
    /// Connected; the reply arrives after this delay.
    Open(ConnId, Nanos),
    /// No listener; the refusal arrives after this delay.
    Refused(Nanos),
    /// No answer.
    Silence,
}

/// Handles a connection attempt at its target.
pub fn knock(w: &mut World, ask: &ConnectRequest) -> ConnectOutcome {
    let (source, target) = (ask.source, ask.target);
    let both_ways = w.net.passes(source, target) && w.net.passes(target, source);
    if !w.machine(target).up || !both_ways {
        return ConnectOutcome::Silence;
    }
    let back = travel_time(w, target, source);
    let key = (target, ask.port.clone());
    let full = w.net.listeners.get(&key).map(|listening| listening.backlog.len() >= BACKLOG_MAX);
    match full {
        None => return ConnectOutcome::Refused(back),
        Some(true) => return ConnectOutcome::Silence,
        Some(false) => {}
    }
    let (local, port, path) = match &ask.port {
        Port::Tcp(port) => (false, *port, Arc::from("")),
        Port::Local(path) => (true, 0, Arc::clone(path)),
    };
    let from = SocketAddr::new(w.machine(source).ip, w.net.ephemeral());
    let addrs = [from, SocketAddr::new(w.machine(target).ip, port)];
    let half = |machine, process| Half { machine: Some(machine), process, ..Half::default() };
    let mut halves = [half(source, Some(ask.process)), half(target, None)];
    let is_service = w.net.listeners.get(&key).is_some_and(|it| it.service.is_some());
    // No stream owns a service's end, so it closes with the client's.
    halves[1].dropped = is_service;
    let credential = ask.credential;
    let request = is_service.then(Vec::new);
    let dead = false;
    let id = w.net.conns.add(Conn { halves, local, dead, addrs, path, credential, port, request });
    note(w, End { conn: id, side: 0 }, Kind::Connection, 1, "connects to");
    if is_service {
        return ConnectOutcome::Open(id, back);
    }
    let listening = w.net.listeners.get_mut(&key).expect("it was looked up just now");
    listening.backlog.push_back(id);
    let waker = listening.waker.take();
    w.wakes.extend(waker);
    ConnectOutcome::Open(id, back)
}

/// Records the process that owns the accepted end.
pub fn adopt(w: &mut World, end: End, process: ProcKey) {
    if let Some(half) = w.net.half(end) {
        half.process = Some(process);
    }
}

/// Sends data. Returns the number of bytes written, or `None` if the buffer is full.
pub fn write(w: &mut World, end: End, bytes: &[u8], waker: &Waker) -> io::Result<Option<usize>> {
    let now = w.now;
    let Some(conn) = w.net.conns.get_mut(&end.conn) else {
        return Err(io::ErrorKind::BrokenPipe.into());
    };
    let own = &conn.halves[end.side];
    if own.reset_arrives.is_some_and(|at| at <= now) {
        return Err(io::ErrorKind::ConnectionReset.into());
    }
    if own.shut {
        return Err(io::ErrorKind::BrokenPipe.into());
    }
    let peer = &conn.halves[1 - end.side];
    let far = peer.machine.filter(|_| !conn.local);
    let small = far.and_then(|id| w.machines[id.0 as usize].troubles.sum().buffer_bytes);
    let room = small.unwrap_or(BUFFER_MAX).saturating_sub(peer.inbox_len);
    if room == 0 && !bytes.is_empty() {
        flurm_base::sometimes!("a writer waited for room in a full buffer");
        conn.halves[end.side].write_waker = Some(waker.clone());
        return Ok(None);
    }
    let taken = room.min(bytes.len());
    let bytes = &bytes[..taken];
    note_send(w, end, bytes);
    if served(w, end, bytes) {
        return Ok(Some(taken));
    }
    if tapped(w, end) {
        draw_send(w, end, bytes, None);
        return Ok(Some(taken));
    }
    let bytes = bytes.to_vec();
    let arrives = arrival(w, end.other());
    draw_send(w, end, &bytes, Some(arrives));
    let Some(peer) = w.net.half(end.other()) else { return Ok(Some(taken)) };
    peer.inbox_len += taken;
    peer.inbox.push_back(Chunk { arrives, bytes, read: 0 });
    if arrives != HELD {
        w.schedule(arrives, Event::Arrive(end.other()));
    }
    Ok(Some(taken))
}

/// Records a message for the timeline. `arrives` is `None` if it is lost, `HELD` if it is blocked.
fn draw_send(w: &mut World, end: End, bytes: &[u8], arrives: Option<Nanos>) {
    let now = w.now;
    let Some(scene) = &mut w.scene else { return };
    let Some(conn) = w.net.conns.get(&end.conn) else { return };
    let (source, target) = (conn.halves[end.side].machine, conn.halves[1 - end.side].machine);
    let (Some(source), Some(target)) = (source, target) else { return };
    if conn.local || source == target {
        return;
    }
    let send = super::scene::Send {
        at: now,
        arrives: arrives.filter(|at| *at != HELD),
        source,
        target,
        port: conn.port,
        asks: end.side == 0,
        bytes: bytes.len(),
        conn: end.conn.0,
        what: super::tap::words(bytes),
    };
    scene.send(end.other(), send, arrives == Some(HELD));
}

fn note_send(w: &mut World, end: End, bytes: &[u8]) {
    let fact = digest_bytes(bytes);
    if w.trace.is_readable() {
        let what = format!("sends {} bytes{} to", bytes.len(), super::tap::describe(bytes));
        note(w, end, Kind::Send, fact, &what);
    } else {
        note(w, end, Kind::Send, fact, "");
    }
}

/// Shows a write to the tap. Returns true if the tap drops it.
fn tapped(w: &mut World, end: End) -> bool {
    let Some(conn) = w.net.conns.get(&end.conn) else { return false };
    let Some(source) = conn.halves[end.side].machine else { return false };
    let (answers, port) = (!conn.local && end.side == 1, conn.port);
    let is_tapped = conn.halves[end.side].is_tapped || answers && tap_answer(w, source, port);
    if is_tapped && let Some(half) = w.net.half(end) {
        half.is_tapped = true;
    }
    is_tapped
}

/// Shows the tap a reply from a listening port. Returns true if the tap drops it.
pub(crate) fn tap_answer(w: &mut World, source: MachineId, port: u16) -> bool {
    let (swallow, actions) = w.net.tap.answered(source, port);
    let now = w.now;
    for action in actions {
        w.schedule(now, Event::Call(action));
    }
    swallow
}

/// Result of a read.
pub enum ReadOutcome {
    /// This many bytes were read.
    Bytes(usize),
    /// End of stream.
    End,
    /// The read would block.
    Nothing,
}

/// Reads delivered data into `buffer`.
pub fn read(
    w: &mut World,
    end: End,
    buffer: &mut ReadBuf<'_>,
    waker: &Waker,
) -> io::Result<ReadOutcome> {
    let now = w.now;
    let Some(conn) = w.net.conns.get_mut(&end.conn) else { return Ok(ReadOutcome::End) };
    let half = &mut conn.halves[end.side];
    let before = buffer.remaining();
    while buffer.remaining() > 0 {
        let Some(chunk) = half.inbox.front_mut().filter(|chunk| chunk.arrives <= now) else {
            break;
        };
        let part = (chunk.bytes.len() - chunk.read).min(buffer.remaining());
        buffer.put_slice(&chunk.bytes[chunk.read..chunk.read + part]);
        chunk.read += part;
        if chunk.read == chunk.bytes.len() {
            half.inbox.pop_front();
        }
    }
    let taken = before - buffer.remaining();
    if taken == 0 {
        if half.reset_arrives.is_some_and(|at| at <= now) {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        let ended = half.end_arrives.is_some_and(|at| at <= now);
        if ended && half.inbox.is_empty() {
            return Ok(ReadOutcome::End);
        }
        half.read_waker = Some(waker.clone());
        return Ok(ReadOutcome::Nothing);
    }
    half.inbox_len -= taken;
    let writer = conn.halves[1 - end.side].write_waker.take();
    w.wakes.extend(writer);
    if w.trace.is_readable() {
        note(w, end, Kind::Read, taken as u64, &format!("reads {taken} bytes from"));
    } else {
        note(w, end, Kind::Read, taken as u64, "");
    }
    Ok(ReadOutcome::Bytes(taken))
}

/// Whether the peer is done sending and nothing is left to read.
pub fn hung_up(w: &World, end: End) -> bool {
    let Some(half) = w.net.conns.get(&end.conn).map(|conn| &conn.halves[end.side]) else {
        return true;
    };
    let ended = half.end_arrives.is_some_and(|at| at <= w.now);
    let reset = half.reset_arrives.is_some_and(|at| at <= w.now);
    reset || (ended && half.inbox.is_empty())
}

/// Shuts down the sending direction.
pub fn shut(w: &mut World, end: End) {
    let Some(half) = w.net.half(end) else { return };
    if half.shut {
        return;
    }
    half.shut = true;
    send_close(w, end, false);
}

/// Sends EOF, or a reset, to the peer of `end`.
fn send_close(w: &mut World, end: End, reset: bool) {
    let at = arrival(w, end.other());
    let Some(peer) = w.net.half(end.other()) else { return };
    let slot = if reset { &mut peer.reset_arrives } else { &mut peer.end_arrives };
    slot.get_or_insert(at);
    if at != HELD {
        w.schedule(at, Event::Arrive(end.other()));
    }
}

/// Closes an end whose stream was dropped.
pub fn close(w: &mut World, end: End, reset: bool) {
    let now = w.now;
    let Some(conn) = w.net.conns.get(&end.conn) else { return };
    let half = &conn.halves[end.side];
    if half.dropped {
        return;
    }
    let powered = half.machine.is_some_and(|id| w.machine(id).up) && !half.silent;
    let shut = half.shut;
    let unread = half.inbox.iter().any(|chunk| chunk.arrives <= now);
    if powered {
        let fact = u64::from(reset || unread) | 2;
        note(w, end, Kind::Connection, fact, "closes the connection to");
        if reset || unread {
            send_close(w, end, true);
        } else if !shut {
            send_close(w, end, false);
        }
    }
    if let Some(half) = w.net.half(end) {
        half.dropped = true;
        half.shut = true;
        half.inbox.clear();
        half.inbox_len = 0;
        half.read_waker = None;
        half.write_waker = None;
    }
    w.net.held.remove(&end);
    forget_if_over(w, end.conn);
}

fn forget_if_over(w: &mut World, id: ConnId) {
    let over = w.net.conns.get(&id).is_some_and(|c| c.halves.iter().all(|half| half.dropped));
    if over {
        w.net.conns.remove(&id);
        for side in 0..2 {
            w.net.held.remove(&End { conn: id, side });
        }
    }
}

/// Stops a powered-off machine from ever sending on its existing connections.
pub fn silence(w: &mut World, machine: MachineId) {
    for conn in w.net.conns.values_mut() {
        for half in conn.halves.iter_mut().filter(|half| half.machine == Some(machine)) {
            half.silent = true;
        }
    }
}

fn far_conns_of(w: &World, machine: MachineId) -> Vec<ConnId> {
    let of = |conn: &Conn| conn.halves.iter().any(|half| half.machine == Some(machine));
    let far = |conn: &Conn| conn.halves[0].machine != conn.halves[1].machine;
    let conns = w.net.conns.iter().filter(|(_, conn)| !conn.local && of(conn) && far(conn));
    conns.map(|(id, _)| id).collect()
}

/// Resets a machine's remote connections at both ends.
pub fn reset_all(w: &mut World, machine: MachineId) {
    let now = w.now;
    for conn in far_conns_of(w, machine) {
        for side in 0..2 {
            let end = End { conn, side };
            note(w, end, Kind::Connection, 5, "loses the connection to");
            if let Some(half) = w.net.half(end) {
                half.reset_arrives = Some(now);
                w.schedule(now, Event::Arrive(end));
            }
        }
    }
}

/// Silently stops all delivery on a machine's remote connections.
pub fn deaden_all(w: &mut World, machine: MachineId) {
    for id in far_conns_of(w, machine) {
        let Some(conn) = w.net.conns.get_mut(&id) else { continue };
        conn.dead = true;
        for half in &mut conn.halves {
            let now = w.now;
            for chunk in half.inbox.iter_mut().filter(|chunk| chunk.arrives > now) {
                chunk.arrives = HELD;
            }
            for when in [&mut half.end_arrives, &mut half.reset_arrives].into_iter().flatten() {
                if *when > now {
                    *when = HELD;
                }
            }
        }
        for side in 0..2 {
            w.net.held.remove(&End { conn: id, side });
        }
    }
}

/// Handles a delivery at one end.
pub fn arrive(w: &mut World, end: End) {
    let Some(conn) = w.net.conns.get(&end.conn) else { return };
    let half = &conn.halves[end.side];
    let gone = half.dropped || half.silent;
    let had_bytes = !half.inbox.is_empty() || half.inbox_len > 0 || gone;
    let machine = half.machine.expect("both ends have a machine");
    let peer_open = !conn.halves[1 - end.side].dropped;
    if gone && had_bytes && peer_open {
        // The socket is closed: a running machine replies with a reset, a powered-off one not at
        // all.
        let only_the_end = conn.halves[end.side].end_arrives == Some(w.now);
        if w.machine(machine).up && !only_the_end {
            send_close(w, end, true);
        }
        return;
    }
    let Some(half) = w.net.half(end) else { return };
    let wakers = [half.read_waker.take(), half.write_waker.take()];
    w.wakes.extend(wakers.into_iter().flatten());
}
