//! Applies the commands of `tap.rs` with the `flurm-model` of release 0.1.0, and writes each log with
//! the snapshot of its last state. No later release writes that format, so a digest would not do.
//!
//! `first OUTPUT TRACES...`

use std::error::Error;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;

use flurm_base::codec;
use flurm_model::{Cluster, Command};

/// A name, the entries, and the snapshot after them.
type Log = (String, Vec<Vec<u8>>, Vec<u8>);

/// The log ends before a command on which the release panics.
fn record(name: String, trace: Vec<Vec<u8>>) -> Log {
    let (mut cluster, mut entries) = (Cluster::default(), Vec::new());
    let mut snapshot = cluster.snapshot();
    for entry in trace {
        let command = Command::decode(&entry).expect("a release reads what it writes");
        if catch_unwind(AssertUnwindSafe(|| cluster.apply(&command))).is_err() {
            break;
        }
        entries.push(entry);
        snapshot = cluster.snapshot();
    }
    (name, entries, snapshot)
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut paths = std::env::args_os().skip(1).map(PathBuf::from);
    let output = paths.next().ok_or("usage: first OUTPUT TRACES...")?;
    let mut logs = Vec::new();
    for path in paths {
        let traces: Vec<Vec<Vec<u8>>> = codec::decode(&std::fs::read(&path)?)?;
        let name = path.file_name().ok_or("an input has no name")?.display();
        let named = traces.into_iter().zip(1..);
        logs.extend(named.map(|(trace, nth)| record(format!("{name} {nth}"), trace)));
    }
    let file = lz4_flex::block::compress_prepend_size(&codec::encode(&logs));
    println!("{}: {} logs, {} bytes", output.display(), logs.len(), file.len());
    Ok(std::fs::write(output, file)?)
}
