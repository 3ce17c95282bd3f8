//! Fuzz targets for untrusted input, run by `tests/fuzz_targets.rs` on a fixed set of cases and by
//! `ci/fuzz` under libFuzzer.
//!
//! Accepted input must be stable under re-encoding.

use flurm_wire::frame::{self, LENGTH_BYTES};
use flurm_wire::pmi::{Inbox, REQUEST_BYTES_MAX};
use flurm_wire::pmi_launcher::{FenceResponse, addressee, found_port, was_done};
use flurm_wire::{
    AuthBlock, DbdMessage, Message, Reader, Registry, Release, Wire, Writer, header, persist,
};

/// Entry point of a target.
pub(crate) type Act = fn(&[u8]);

/// Every target by its name.
pub(crate) const TARGETS: &[(&str, Act)] = &[
    ("frame", frame),
    ("header", header),
    ("auth", auth),
    ("body", body),
    ("dbd", dbd),
    ("persist", persistent),
    ("pmi", pmi),
];

/// Size of the prefix of a body input: release index and message type.
pub(crate) const BODY_PREFIX_BYTES: usize = 3;

/// Input of the targets `body` and `dbd`.
pub(crate) fn body_input(release: Release, msg_type: u16, body: &[u8]) -> Vec<u8> {
    let [high, low] = msg_type.to_be_bytes();
    [&[release as u8, high, low][..], body].concat()
}

/// A frame without its length, body included.
fn frame(bytes: &[u8]) {
    let Ok(parts) = frame::split(bytes) else { return };
    reframe(&parts);
    if let Ok(message) = parts.message() {
        fixed_point(&message, parts.header.release);
    }
}

/// Forces `NO_AUTH`, so that random input gets past the authentication block.
fn header(bytes: &[u8]) {
    let mut bytes = bytes.to_vec();
    if let Some(flags) = bytes.get_mut(3) {
        *flags |= (header::flags::NO_AUTH & 0xff) as u8;
    }
    if let Ok(parts) = frame::split(&bytes) {
        reframe(&parts);
    }
}

fn reframe(parts: &frame::Frame<'_>) {
    let again = frame::build_raw(&parts.header, parts.auth_bytes, parts.body);
    let reread = frame::split(&again[LENGTH_BYTES..]).expect("re-encoded input decodes");
    assert_eq!((&reread.header, reread.body), (&parts.header, parts.body));
}

/// An authentication block.
fn auth(bytes: &[u8]) {
    let release = Release::NEWEST;
    let Ok(block) = AuthBlock::decode(&mut Reader::new(release, bytes)) else { return };
    let mut w = Writer::new(release);
    block.encode(&mut w);
    let again = AuthBlock::decode(&mut Reader::new(release, w.bytes()));
    assert_eq!(again, Ok(block));
}

/// A body of any message in any release.
fn body(bytes: &[u8]) {
    any_body::<Message>(bytes);
}

/// A body of any message to or from the accounting daemon, in any release.
fn dbd(bytes: &[u8]) {
    any_body::<DbdMessage>(bytes);
}

fn any_body<M: Registry>(bytes: &[u8]) {
    let Some((&[place, high, low], body)) = bytes.split_first_chunk::<BODY_PREFIX_BYTES>() else {
        return;
    };
    let release = Release::ALL[usize::from(place) % Release::ALL.len()];
    let msg_type = u16::from_be_bytes([high, low]);
    if let Ok(message) = M::decode(msg_type, release, body) {
        fixed_point(&message, release);
    }
}

/// PMI requests, which must parse identically in any chunking, and srun's replies.
fn pmi(bytes: &[u8]) {
    let message = |piece: usize| {
        let (mut inbox, mut all) = (Inbox::default(), Vec::new());
        for piece in bytes.chunks(piece) {
            inbox.add(piece);
            loop {
                match inbox.read() {
                    Ok(Some(message)) => all.push(message),
                    Ok(None) => break,
                    Err(error) => return (all, Some(error)),
                }
            }
        }
        (all, None)
    };
    if bytes.len() < REQUEST_BYTES_MAX {
        assert_eq!(message(bytes.len().max(1)), message(7));
    }
    let _ = (FenceResponse::from_bytes(bytes), was_done(bytes), found_port(bytes));
    addressee(&String::from_utf8_lossy(bytes));
}

/// A message on a persistent connection, without its length.
fn persistent(bytes: &[u8]) {
    let Ok(parts) = persist::split(bytes) else { return };
    assert_eq!(&persist::build(parts.msg_type, parts.body)[LENGTH_BYTES..], bytes);
}

fn fixed_point<M: Registry>(message: &M, release: Release) {
    let bytes = message.to_bytes(release);
    let reread = M::decode(message.msg_type(), release, &bytes);
    let reread = reread.expect("re-encoded input decodes");
    assert_eq!(reread.to_bytes(release), bytes);
}
