//! `flurm wire decode`: captures as JSON.

use std::io::{self, Write};
use std::process::ExitCode;

use flurm_wire::dissect::{self, Dissection};
use flurm_wire::stream::{Framing, StreamItem};
use flurm_wire::{Release, Value};

use super::WireError;
use super::{Options, capture};

/// Decodes and prints each file.
pub(super) fn run(options: &Options, files: &[String]) -> super::Outcome {
    let framing = framing(options)?;
    let mut is_whole = true;
    let mut out = io::stdout().lock();
    for file in files {
        for piece in capture::read(file, framing)? {
            let found = dissected(&piece);
            is_whole &= found.damage.is_empty();
            let value = found.to_value(options.offsets);
            let text = if options.json { value.to_json() } else { value.to_pretty_json() };
            if writeln!(out, "{text}").is_err() {
                // The reader has closed the pipe.
                return Ok(ExitCode::SUCCESS);
            }
        }
    }
    Ok(if is_whole { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the framing selected by `--release`.
pub(super) fn framing(options: &Options) -> Result<Framing, WireError> {
    let Some(name) = options.release.as_deref() else { return Ok(Framing::Frames) };
    let names = Release::ALL.map(Release::name).join(", ");
    let release = Release::from_name(name);
    release
        .map(Framing::Persistent)
        .ok_or_else(|| WireError::UnknownRelease { name: name.to_owned(), names })
}

/// Dissects one frame.
pub(super) fn dissected(piece: &StreamItem) -> Dissection {
    match piece {
        StreamItem::Frame(bytes) | StreamItem::Raw(bytes) => dissect::frame(bytes),
        StreamItem::Persistent(release, bytes) => dissect::persistent(*release, bytes),
        StreamItem::Introduction(bytes) => dissect::introduction(bytes),
        StreamItem::Channel(bytes) => dissect::channel(bytes),
        StreamItem::TooLong(length) => {
            let text = format!("a frame of {length} bytes exceeds the size limit");
            Dissection { damage: vec![text], ..Dissection::default() }
        }
    }
}

/// All messages of a capture, as records.
pub(super) fn values(file: &str, framing: Framing) -> Result<Vec<Value>, WireError> {
    let pieces = capture::read(file, framing)?;
    Ok(pieces.iter().map(|piece| dissected(piece).to_value(false)).collect())
}
