//! Splits one direction of a connection into frames, without doing I/O.
//!
//! Handles RPC frames, persistent connections and step I/O channels. Unrecognized bytes are
//! returned unchanged.

use crate::framing::frame::{LENGTH_BYTES, REQUEST_BYTES_MAX};
use crate::{Release, io_channel, names};

/// Maximum size of a buffered frame; longer ones are skipped.
pub const FRAME_KEPT_BYTES_MAX: u32 = REQUEST_BYTES_MAX;
/// Minimum size of a persistent connection frame: the message type.
const PERSISTENT_BYTES_MIN: u32 = 2;
/// Minimum size of an RPC frame.
const FRAME_BYTES_MIN: u32 = 16;
/// Bytes needed to recognize a header: length, version, flags, type.
const START_BYTES: usize = 10;

/// How the bytes of one direction are framed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// A header in front of each message.
    Frames,
    /// Message types and bodies in the negotiated release.
    Persistent(Release),
    /// Step I/O frames, after the init message.
    Channel,
    /// Unrecognized data.
    Raw,
}

/// A unit parsed from a [`Stream`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamItem {
    /// A whole frame, length included.
    Frame(Vec<u8>),
    /// A whole frame of a persistent connection, length included.
    Persistent(Release, Vec<u8>),
    /// The init message of a step I/O channel, length included.
    Introduction(Vec<u8>),
    /// A step I/O frame, header included.
    Channel(Vec<u8>),
    /// An oversized frame of this length, which is skipped.
    TooLong(u32),
    /// Unrecognized bytes.
    Raw(Vec<u8>),
}

/// One direction of a connection.
#[derive(Clone, Debug)]
pub struct Stream {
    speech: Framing,
    buffer: Vec<u8>,
    /// Bytes left to skip of an oversized frame.
    skip: usize,
    is_first: bool,
}

impl Stream {
    /// Creates an empty stream.
    pub const fn new(speech: Framing) -> Self {
        Self { speech, buffer: Vec::new(), skip: 0, is_first: true }
    }

    /// Returns the current framing. When the client's first message makes it `Persistent`, the
    /// caller must switch the opposite direction too.
    pub const fn speech(&self) -> Framing {
        self.speech
    }

    /// Changes the framing of the following bytes.
    pub const fn set_speech(&mut self, speech: Framing) {
        self.speech = speech;
    }

    /// Returns the buffered bytes of an incomplete frame.
    pub fn unfinished(&self) -> &[u8] {
        &self.buffer
    }

    /// Appends `bytes` and returns the pieces that they complete.
    pub fn push(&mut self, mut bytes: &[u8]) -> Vec<StreamItem> {
        let skipped = self.skip.min(bytes.len());
        self.skip -= skipped;
        bytes = &bytes[skipped..];
        self.buffer.extend_from_slice(bytes);
        let mut pieces = Vec::new();
        let mut at = 0;
        while let Some((piece, length)) = self.next(at) {
            self.follow(&piece);
            pieces.push(piece);
            let end = at + length;
            self.skip = end.saturating_sub(self.buffer.len());
            at = end.min(self.buffer.len());
            self.is_first = false;
        }
        self.buffer.drain(..at);
        pieces
    }

    /// The next piece and its length.
    fn next(&self, at: usize) -> Option<(StreamItem, usize)> {
        let bytes = &self.buffer[at..];
        if self.speech == Framing::Raw {
            return (!bytes.is_empty()).then(|| (StreamItem::Raw(bytes.to_vec()), bytes.len()));
        }
        if self.speech == Framing::Channel {
            return match io_channel::split(bytes) {
                Ok(Some((.., length))) => {
                    Some((StreamItem::Channel(bytes[..length].to_vec()), length))
                }
                Ok(None) => None,
                Err(_) => Some((StreamItem::Raw(bytes.to_vec()), bytes.len())),
            };
        }
        let announced = u32::from_be_bytes(*bytes.first_chunk::<LENGTH_BYTES>()?);
        let shortest = match self.speech {
            Framing::Persistent(_) => PERSISTENT_BYTES_MIN,
            Framing::Frames | Framing::Channel | Framing::Raw => FRAME_BYTES_MIN,
        };
        if announced < shortest || announced > crate::framing::frame::REPLY_BYTES_MAX {
            return Some((StreamItem::Raw(bytes.to_vec()), bytes.len()));
        }
        if self.speech == Framing::Frames && self.is_first {
            let start = bytes.first_chunk::<START_BYTES>()?;
            if !starts_a_message(start) {
                if let Some(length) = introduction(bytes) {
                    return Some((StreamItem::Introduction(bytes.get(..length)?.to_vec()), length));
                }
                return Some((StreamItem::Raw(bytes.to_vec()), bytes.len()));
            }
        }
        let length = LENGTH_BYTES + announced as usize;
        if announced > FRAME_KEPT_BYTES_MAX {
            return Some((StreamItem::TooLong(announced), length));
        }
        let frame = bytes.get(..length)?.to_vec();
        Some(match self.speech {
            Framing::Persistent(release) => (StreamItem::Persistent(release, frame), length),
            Framing::Frames | Framing::Channel | Framing::Raw => (StreamItem::Frame(frame), length),
        })
    }

    fn follow(&mut self, piece: &StreamItem) {
        match piece {
            StreamItem::Frame(frame) => {
                if let Some(release) = persistent_release(frame) {
                    self.speech = Framing::Persistent(release);
                }
            }
            StreamItem::Introduction(_) => self.speech = Framing::Channel,
            StreamItem::Raw(_) => self.speech = Framing::Raw,
            StreamItem::Channel(_) | StreamItem::Persistent(..) | StreamItem::TooLong(_) => {}
        }
    }
}

/// Returns the length of the step I/O init message at the start of `bytes`, if there is one.
fn introduction(bytes: &[u8]) -> Option<usize> {
    let (prefix, rest) = bytes.split_first_chunk()?;
    let length = io_channel::Introduction::length(*prefix).ok()?;
    Release::from_version(u16::from_be_bytes(*rest.first_chunk()?))?;
    let is_damaged = |whole: &[u8]| io_channel::Introduction::from_bytes(whole).is_err();
    if rest.get(..length).is_some_and(is_damaged) {
        return None;
    }
    Some(LENGTH_BYTES + length)
}

/// Whether `start` is an RPC header. A step I/O init message has a version at the same offset, but
/// no message type.
fn starts_a_message(start: &[u8; START_BYTES]) -> bool {
    let number = |at: usize| u16::from_be_bytes([start[at], start[at + 1]]);
    if number(4) == names::REQUEST_PERSIST_INIT {
        return true;
    }
    match Release::from_version(number(4)) {
        Some(_) => names::name(number(8)).is_some(),
        // Unsupported releases also have a zero low byte.
        None => number(4) & 0xff == 0,
    }
}

/// The release of a persistent connection that this frame opens.
fn persistent_release(frame: &[u8]) -> Option<Release> {
    let number =
        |at: usize| frame.get(at..at + 2).and_then(|b| b.try_into().ok()).map(u16::from_be_bytes);
    let at = if number(LENGTH_BYTES)? == names::REQUEST_PERSIST_INIT { 6 } else { LENGTH_BYTES };
    let msg_type = number(at + 4)?;
    let opens = [names::REQUEST_PERSIST_INIT, names::REQUEST_PERSIST_INIT_TLS];
    Release::from_version(number(at)?).filter(|_| opens.contains(&msg_type))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Header;
    use crate::framing::frame;
    use crate::framing::header::flags;

    fn ping() -> Vec<u8> {
        frame::build(Header::new(Release::V24_11, names::REQUEST_PING), None, b"")
    }

    fn hello(flag: u16) -> Vec<u8> {
        let header = Header::new(Release::V22_05, names::REQUEST_PERSIST_INIT).with_flags(flag);
        frame::build(header, None, b"body")
    }

    #[test]
    fn frames_are_found_however_the_bytes_are_cut() {
        let bytes = [ping(), ping(), ping()].concat();
        for size in 1..bytes.len() {
            let mut stream = Stream::new(Framing::Frames);
            let pieces: Vec<StreamItem> = bytes.chunks(size).flat_map(|c| stream.push(c)).collect();
            assert_eq!(pieces, [(); 3].map(|()| StreamItem::Frame(ping())), "{size}");
            assert!(stream.unfinished().is_empty());
        }
    }

    #[test]
    fn a_hello_makes_the_connection_persistent() {
        for flag in [0, flags::DBD_CONNECTION] {
            let mut stream = Stream::new(Framing::Frames);
            let mut bytes = hello(flag);
            bytes.extend_from_slice(b"\0\0\0\x04\x05\x7fab");
            let pieces = stream.push(&bytes);
            let later = StreamItem::Persistent(Release::V22_05, b"\0\0\0\x04\x05\x7fab".to_vec());
            assert_eq!(pieces, [StreamItem::Frame(hello(flag)), later]);
            assert_eq!(stream.speech(), Framing::Persistent(Release::V22_05));
        }
    }

    #[test]
    fn unrecognized_bytes_are_returned_raw() {
        let mut stream = Stream::new(Framing::Frames);
        let channel = b"\0\0\0\x15\x2a\0\0\0\0\0\0\0\0\x01\0\0\0\x01\0\0\0\x03key\0\0";
        assert_eq!(stream.push(channel), [StreamItem::Raw(channel.to_vec())]);
        assert_eq!(stream.push(b"\0\0\0\x10"), [StreamItem::Raw(b"\0\0\0\x10".to_vec())]);
        let mut stream = Stream::new(Framing::Frames);
        assert_eq!(stream.push(b"GET / HTTP/1.1"), [StreamItem::Raw(b"GET / HTTP/1.1".to_vec())]);
    }

    #[test]
    fn oversized_frames_are_skipped() {
        let mut stream = Stream::new(Framing::Frames);
        assert_eq!(stream.push(&ping()).len(), 1);
        let announced = FRAME_KEPT_BYTES_MAX + 1;
        let pieces = stream.push(&announced.to_be_bytes());
        assert_eq!(pieces, [StreamItem::TooLong(announced)]);
        let mut left = announced as usize;
        while left > 0 {
            let size = left.min(1 << 20);
            assert!(stream.push(&vec![0; size]).is_empty());
            left -= size;
        }
        assert!(stream.unfinished().is_empty());
        assert_eq!(stream.push(&ping()), [StreamItem::Frame(ping())]);
    }
}
