//! Splits both directions of a connection into messages, and prints and saves them.

use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use flurm_wire::stream::{Framing, Stream, StreamItem};
use flurm_wire::{Release, Value, names};

use super::WireError;
use super::{Options, capture, decode};

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    /// The end that connected.
    Client,
    /// The end that accepted.
    Server,
}

/// Output settings and counters shared by all connections.
#[derive(Debug)]
pub(super) struct Recorder {
    dir: Option<PathBuf>,
    note: Option<PathBuf>,
    as_json: bool,
    messages: AtomicU64,
    connections: AtomicU64,
}

impl Recorder {
    /// Creates the recorder and its `--save` directory.
    pub(super) fn new(options: &Options) -> Result<Self, WireError> {
        let dir = options.save.as_deref().map(PathBuf::from);
        if let Some(dir) = &dir {
            let text = |source| WireError::CreateDir { dir: dir.to_path_buf(), source };
            fs::create_dir_all(dir).map_err(text)?;
        }
        let note = options.note.as_deref().map(PathBuf::from);
        let (messages, connections) = (AtomicU64::new(0), AtomicU64::new(0));
        Ok(Self { dir, note, as_json: options.json, messages, connections })
    }

    fn save(
        &self,
        summary: &Summary<'_>,
        persistent: Option<Release>,
        bytes: &[u8],
    ) -> io::Result<()> {
        let Some(dir) = &self.dir else { return Ok(()) };
        let sequence = self.messages.fetch_add(1, Ordering::Relaxed) + 1;
        let release = summary.release.map_or("unknown", Release::name);
        let dir = dir.join(release);
        fs::create_dir_all(&dir)?;
        let name = summary.name.to_lowercase();
        let path = dir.join(format!("{}_{sequence:06}_{name}.hex", summary.msg_type));
        let mut comments = vec![summary.to_string()];
        // The note may not have been written yet.
        if let Some(note) = self.note.as_ref().and_then(|path| fs::read_to_string(path).ok()) {
            comments.push(format!("while: {}", note.trim_end()));
        }
        fs::write(path, capture::to_text(&comments, persistent, bytes))
    }
}

/// One-line description of a message and its direction.
struct Summary<'a> {
    release: Option<Release>,
    msg_type: u16,
    name: &'static str,
    from: &'a str,
    to: &'a str,
    answers: Option<&'static str>,
}

impl std::fmt::Display for Summary<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} from {} to {}", self.name, self.from, self.to)?;
        match self.answers {
            Some(request) => write!(f, ", answering {request}"),
            None => Ok(()),
        }
    }
}

/// One connection.
#[derive(Debug)]
pub(super) struct Conversation {
    recorder: Arc<Recorder>,
    number: u64,
    /// Addresses of client and server.
    names: [String; 2],
    streams: [Stream; 2],
    last_request: Option<&'static str>,
}

impl Conversation {
    /// Starts tracking a new connection.
    pub(super) fn new(recorder: Arc<Recorder>, client: String, server: String) -> Self {
        let number = recorder.connections.fetch_add(1, Ordering::Relaxed) + 1;
        let streams = [(); 2].map(|()| Stream::new(Framing::Frames));
        Self { recorder, number, names: [client, server], streams, last_request: None }
    }

    /// Processes bytes sent by `side`. Fails if a message cannot be printed or saved.
    pub(super) fn receive(&mut self, side: Side, bytes: &[u8]) -> io::Result<()> {
        let (own, other) = match side {
            Side::Client => (0, 1),
            Side::Server => (1, 0),
        };
        let pieces = self.streams[own].push(bytes);
        let framing = self.streams[own].speech();
        if matches!(framing, Framing::Persistent(_) | Framing::Channel)
            && self.streams[other].speech() == Framing::Frames
        {
            self.streams[other].set_speech(framing);
        }
        pieces.iter().try_for_each(|piece| self.print(side, piece))
    }

    /// Handles EOF from `side`, reporting an incomplete message.
    pub(super) fn end(&self, side: Side) -> io::Result<()> {
        let stream = &self.streams[side as usize];
        match stream.unfinished().len() {
            0 => Ok(()),
            left => self.line(side, &format!("ends within a message, after {left} bytes")),
        }
    }

    fn print(&mut self, side: Side, piece: &StreamItem) -> io::Result<()> {
        let (bytes, persistent) = match piece {
            StreamItem::Introduction(bytes) | StreamItem::Channel(bytes) => {
                return self.print_channel(side, piece, bytes.len());
            }
            StreamItem::Frame(bytes) => (bytes, None),
            StreamItem::Persistent(release, bytes) => (bytes, Some(*release)),
            StreamItem::TooLong(length) => {
                return self.line(side, &format!("a message of {length} bytes, not kept"));
            }
            StreamItem::Raw(bytes) => {
                return self.line(side, &format!("{} bytes without messages", bytes.len()));
            }
        };
        let found = decode::dissected(piece);
        let msg_type = found.msg_type.unwrap_or(0);
        let name = names::name(msg_type).unwrap_or("unknown");
        let answers = self.last_request.filter(|_| side == Side::Server);
        if side == Side::Client {
            self.last_request = Some(name);
        }
        let [from, to] = self.endpoints(side);
        let summary = Summary { release: found.release, msg_type, name, from, to, answers };
        self.recorder.save(&summary, persistent, bytes)?;
        let value = found.to_value(false);
        if self.recorder.as_json {
            return self.json(side, &value);
        }
        let mut out = io::stdout().lock();
        let release = found.release.map_or("unknown release", Release::name);
        writeln!(out, "== {} {summary} ({release}, {} bytes)", self.number, bytes.len())?;
        writeln!(out, "{}", value.to_pretty_json())?;
        out.flush()
    }

    /// Prints a step I/O frame. These frames are not saved.
    fn print_channel(&self, side: Side, piece: &StreamItem, length: usize) -> io::Result<()> {
        let value = decode::dissected(piece).to_value(false);
        if self.recorder.as_json {
            return self.json(side, &value);
        }
        let what = match piece {
            StreamItem::Introduction(_) => "step I/O handshake",
            _ => "step I/O",
        };
        let [from, to] = self.endpoints(side);
        let mut out = io::stdout().lock();
        writeln!(out, "== {} {what} from {from} to {to} ({length} bytes)", self.number)?;
        writeln!(out, "{}", value.to_pretty_json())?;
        out.flush()
    }

    fn endpoints(&self, side: Side) -> [&str; 2] {
        let [client, server] = [self.names[0].as_str(), self.names[1].as_str()];
        match side {
            Side::Client => [client, server],
            Side::Server => [server, client],
        }
    }

    fn json(&self, side: Side, value: &Value) -> io::Result<()> {
        let [from, to] = self.endpoints(side).map(|name| Value::Text(name.to_owned()));
        let connection = ("connection", Value::Unsigned(self.number));
        let line =
            Value::Record(vec![connection, ("from", from), ("to", to), ("message", value.clone())]);
        let mut out = io::stdout().lock();
        writeln!(out, "{}", line.to_json())?;
        out.flush()
    }

    fn line(&self, side: Side, text: &str) -> io::Result<()> {
        if self.recorder.as_json {
            return self.json(side, &Value::Text(text.to_owned()));
        }
        let [from, to] = self.endpoints(side);
        let mut out = io::stdout().lock();
        writeln!(out, "== {} from {from} to {to}: {text}", self.number)?;
        out.flush()
    }
}
