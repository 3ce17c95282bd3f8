//! `flurm wire decode`: captures as JSON.

use std::io::{self, Write};
use std::process::ExitCode;

use flurm_wire::dissect::{self, Dissection};
use flurm_wire::stream::{Framing, Piece};
use flurm_wire::{Release, Value};

use super::{Options, capture};

/// Decodes files, or standard input where none is named.
pub(super) fn run(options: &Options, files: &[String]) -> super::Outcome {
    let speech = speech(options)?;
    let mut is_whole = true;
    let mut out = io::stdout().lock();
    for file in files {
        for piece in capture::read(file, speech)? {
            let found = dissected(&piece);
            is_whole &= found.damage.is_empty();
            let value = found.to_value(options.offsets);
            let text = if options.json { value.to_json() } else { value.to_pretty_json() };
            if writeln!(out, "{text}").is_err() {
                // Whoever reads has seen enough.
                return Ok(ExitCode::SUCCESS);
            }
        }
    }
    Ok(if is_whole { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// How the bytes of a capture are framed, by the options.
pub(super) fn speech(options: &Options) -> Result<Framing, String> {
    let Some(name) = options.release.as_deref() else { return Ok(Framing::Frames) };
    let names = Release::ALL.map(Release::name).join(", ");
    let release = Release::from_name(name);
    release.map(Framing::Persistent).ok_or_else(|| format!("'{name}' is none of {names}"))
}

/// What is in a piece.
pub(super) fn dissected(piece: &Piece) -> Dissection {
    match piece {
        Piece::Frame(bytes) | Piece::Raw(bytes) => dissect::frame(bytes),
        Piece::Persistent(release, bytes) => dissect::persistent(*release, bytes),
        Piece::Introduction(bytes) => dissect::introduction(bytes),
        Piece::Channel(bytes) => dissect::channel(bytes),
        Piece::TooLong(length) => {
            let text = format!("a frame of {length} bytes is too long to be kept");
            Dissection { damage: vec![text], ..Dissection::default() }
        }
    }
}

/// All messages of a capture, as records.
pub(super) fn values(file: &str, speech: Framing) -> Result<Vec<Value>, String> {
    let pieces = capture::read(file, speech)?;
    Ok(pieces.iter().map(|piece| dissected(piece).to_value(false)).collect())
}
