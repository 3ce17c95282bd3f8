//! Files that are read only far enough to tell whether they hold anything.

use flurm_wire::{Reader, Release, Wire};

use super::header::StateFile;
use super::{StateError, file};

/// Follows each record of `dbd.messages`.
const DBD_MAGIC: u32 = 0xdead_3219;

/// Returns the number of accounting records in `dbd.messages`, which slurmdbd has not received.
pub fn count_dbd_messages(bytes: &[u8]) -> Result<usize, StateError> {
    let mut r = Reader::new(Release::OLDEST, bytes);
    // The framing is in the byte order of slurmctld's host.
    let native = |r: &mut Reader<'_>| r.u32().map(u32::from_be);
    let mut read = || {
        let mut records = 0_usize;
        while r.left() > 0 {
            let size = native(&mut r)?;
            r.take(size as usize)?;
            if native(&mut r)? != DBD_MAGIC {
                return Err(r.invalid("record without its magic number"));
            }
            records += 1;
        }
        // The first record is the version.
        Ok(records.saturating_sub(1))
    };
    read().map_err(|error| StateError::malformed(file::DBD_MESSAGES, None, error))
}

/// Returns the name of the cluster's federation from `fed_mgr_state`, if it is in one.
pub fn read_federation_name(bytes: &[u8]) -> Result<Option<String>, StateError> {
    let mut file = StateFile::without_signature(file::FEDERATION, bytes)?;
    file.read(|r| if r.u8()? == 0 { Ok(None) } else { Wire::decode(r) })
}

/// Returns the number of allocations in one of [`file::BURST_BUFFERS`].
pub fn count_burst_buffers(name: &str, bytes: &[u8]) -> Result<u32, StateError> {
    let mut r = Reader::new(Release::OLDEST, bytes);
    let count = r.u16().and_then(|_version| r.u32());
    count.map_err(|error| StateError::malformed(name, None, error))
}
