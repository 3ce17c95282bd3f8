//! Identifies the running executable. A version string would not tell a patched build apart.

use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read};

use flurm_base::kangaroo_twelve;

/// Linkers put the notes of an ELF file right after its program headers.
const HEAD_BYTES: u64 = 4 << 10;
/// The type and owner of the note `NT_GNU_BUILD_ID`, which holds a hash of the linked code.
const BUILD_ID_NOTE: &[u8] = b"\x03\0\0\0GNU\0";

/// Hashes the start of the executable if that has a build ID, and otherwise all of it.
fn read() -> io::Result<u64> {
    let (mut file, mut bytes) = (File::open("/proc/self/exe")?, Vec::new());
    (&file).take(HEAD_BYTES).read_to_end(&mut bytes)?;
    if !bytes.windows(BUILD_ID_NOTE.len()).any(|window| window == BUILD_ID_NOTE) {
        file.read_to_end(&mut bytes)?;
    }
    let digest = kangaroo_twelve(&bytes, &[]);
    Ok(u64::from_le_bytes(std::array::from_fn(|at| digest[at])))
}

/// An unreadable executable gets a random ID: it is safe to take equal builds for different ones.
pub(super) fn own() -> u64 {
    read().unwrap_or_else(|error| {
        tracing::warn!("could not read /proc/self/exe to identify this build: {error}");
        RandomState::new().hash_one(())
    })
}
