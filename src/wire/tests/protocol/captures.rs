//! Every frame captured between Slurm's own programs must decode and re-encode to the same bytes.
//!
//! `tests/captures/<release>/<number>_<what>.hex` holds one frame in hexadecimal, length included.
//! Lines that start with `#` describe its origin. `# payload …` is the credential's payload as
//! decoded by its own daemon or key; `# persistent …` marks a persistent connection frame, which
//! has only a type and a body.

#![expect(clippy::unwrap_used, reason = "tests panic on errors")]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use flurm_base::BoxError;
use flurm_wire::frame::{self, LENGTH_BYTES};
use flurm_wire::hash::{Coverage, HashKind, check_hash, hash_block};
use flurm_wire::{DbdMessage, Message, Registry, Release, Wire, Writer, persist};

#[expect(clippy::disallowed_methods, reason = "a test reads its data")]
fn files_in(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap_or_else(|error| panic!("{dir:?}: {error}"));
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

#[expect(clippy::disallowed_methods, reason = "a test reads its data")]
fn text_in(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap()
}

fn bytes_in(path: &Path) -> Vec<u8> {
    let text = text_in(path);
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    unhex(lines.flat_map(str::chars).filter(|c| !c.is_whitespace()).collect())
}

fn payload_in(path: &Path) -> Option<Vec<u8>> {
    let text = text_in(path);
    let payload = text.lines().find_map(|line| line.strip_prefix("# payload "));
    payload.map(|digits| unhex(digits.to_owned()))
}

fn unhex(digits: String) -> Vec<u8> {
    flurm_base::hex::decode(&digits).unwrap()
}

fn captures() -> Vec<(Release, PathBuf)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/captures");
    let mut captures = Vec::new();
    for release in Release::ALL {
        let dir = root.join(release.name());
        if dir.is_dir() {
            captures.extend(files_in(&dir).into_iter().map(|path| (release, path)));
        }
    }
    captures
}

/// Describes the first difference between two byte strings, with context.
fn difference(ours: &[u8], theirs: &[u8]) -> String {
    let at = ours.iter().zip(theirs).position(|(a, b)| a != b);
    let at = at.unwrap_or(ours.len().min(theirs.len()));
    let around = |bytes: &[u8]| {
        let range = at.saturating_sub(16)..bytes.len().min(at + 32);
        bytes[range].escape_ascii().to_string()
    };
    format!(
        "differ at byte {at} ({} and {} bytes)\nours   {}\ntheirs {}",
        ours.len(),
        theirs.len(),
        around(ours),
        around(theirs)
    )
}

fn is_persistent(path: &Path) -> bool {
    text_in(path).lines().any(|line| line.starts_with("# persistent "))
}

/// Checks the framing, and returns the message type and body.
fn check_frame(release: Release, bytes: &[u8]) -> Result<(u16, &[u8]), BoxError> {
    let parts = frame::split(&bytes[LENGTH_BYTES..])?;
    if parts.header.release != release {
        return Err(format!("is of release {}", parts.header.release).into());
    }
    if let Some(auth) = &parts.auth {
        let mut w = Writer::new(release);
        auth.encode(&mut w);
        if w.bytes() != parts.auth_bytes {
            return Err(difference(w.bytes(), parts.auth_bytes).into());
        }
    }
    let again = frame::build_raw(&parts.header, parts.auth_bytes, parts.body);
    if again != bytes {
        return Err(difference(&again, bytes).into());
    }
    Ok((parts.header.msg_type, parts.body))
}

fn check_body<M: Registry>(msg_type: u16, release: Release, body: &[u8]) -> Result<(), BoxError> {
    let message = M::decode(msg_type, release, body)?;
    let again = message.to_bytes(release);
    if again == body { Ok(()) } else { Err(difference(&again, body).into()) }
}

fn check(release: Release, path: &Path) -> Result<(), BoxError> {
    let bytes = bytes_in(path);
    let prefix = bytes.first_chunk::<LENGTH_BYTES>().ok_or("no length")?;
    if u32::from_be_bytes(*prefix) as usize != bytes.len() - LENGTH_BYTES {
        return Err(format!("announces {prefix:?} bytes").into());
    }
    if is_persistent(path) {
        let parts = persist::split(&bytes[LENGTH_BYTES..])?;
        if DbdMessage::registered(parts.msg_type, release).is_some() {
            return check_body::<DbdMessage>(parts.msg_type, release, parts.body);
        }
        return check_body::<Message>(parts.msg_type, release, parts.body);
    }
    let (msg_type, body) = check_frame(release, &bytes)?;
    check_body::<Message>(msg_type, release, body)
}

#[test]
fn every_captured_frame_is_reproduced() {
    let captures = captures();
    assert!(captures.len() >= 50, "only {} captures were found", captures.len());
    let mut faults = Vec::new();
    for (release, path) in captures {
        if let Err(fault) = check(release, &path) {
            faults.push(format!("{}: {fault}", path.display()));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn credentials_cover_their_bodies() {
    let mut kinds = BTreeSet::new();
    for (_, path) in captures() {
        let Some(payload) = payload_in(&path) else { continue };
        let bytes = bytes_in(&path);
        let parts = frame::split(&bytes[LENGTH_BYTES..]).unwrap();
        let msg_type = parts.header.msg_type;
        let coverage = check_hash(&payload, parts.body, msg_type);
        assert_eq!(coverage, Ok(Coverage::Body), "{}", path.display());
        let kind = if payload[0] == 2 { HashKind::K12 } else { HashKind::Sha3 };
        assert_eq!(hash_block(kind, parts.body, msg_type), payload, "{}", path.display());
        assert!(parts.auth.is_some_and(|auth| auth.has_payload()));
        kinds.insert(payload[0]);
    }
    assert_eq!(kinds, BTreeSet::from([2, 4]), "both digests were captured");
}

#[test]
fn a_captured_listing_has_the_expected_values() {
    let name = "/../../tests/captures/22.05/2010_sinfo.hex";
    let bytes = bytes_in(Path::new(&format!("{}{name}", env!("CARGO_MANIFEST_DIR"))));
    let parts = frame::split(&bytes[LENGTH_BYTES..]).unwrap();
    let Message::ResponsePartitionInfo(listing) = parts.message().unwrap() else {
        panic!("not a listing of partitions");
    };
    let names: Vec<_> = listing.partitions.iter().map(|part| part.name.as_deref()).collect();
    assert_eq!(names, [Some("main"), Some("night")]);
    assert_eq!(listing.partitions[1].max_time, 60);
    assert_eq!(listing.partitions[0].nodes.as_deref(), Some("n[1-2]"));
}
