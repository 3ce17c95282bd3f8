//! A [`SpillStore`] in a file without a name, which disappears with its process.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use flurm_base::spill::{SpillStore, SpilledText};
use flurm_base::sync::Mutex;

/// Free space at the end of the file is returned to the file system in steps of this size.
const TRUNCATION_BYTES: u64 = 4 << 20;

/// A best-fit allocator of ranges in a file.
#[derive(Debug, Default)]
struct Extents {
    /// The lengths of the free ranges by offset. None touches another, or `end`.
    free: BTreeMap<u64, u64>,
    /// The same ranges as length and offset.
    by_length: BTreeSet<(u64, u64)>,
    /// The end of the last range in use.
    end: u64,
    /// The highest `end` since the file was last truncated.
    file_length: u64,
}

impl Extents {
    fn add(&mut self, offset: u64, length: u64) {
        self.free.insert(offset, length);
        self.by_length.insert((length, offset));
    }

    /// Removes the free range at `offset` and returns its length, or 0.
    fn take(&mut self, offset: u64) -> u64 {
        let length = self.free.remove(&offset).unwrap_or(0);
        self.by_length.remove(&(length, offset));
        length
    }

    fn allocate(&mut self, length: u64) -> u64 {
        let Some(&(room, offset)) = self.by_length.range((length, 0)..).next() else {
            self.end += length;
            self.file_length = self.file_length.max(self.end);
            return self.end - length;
        };
        self.take(offset);
        if room > length {
            self.add(offset + length, room - length);
        }
        offset
    }

    fn release(&mut self, mut offset: u64, length: u64) {
        let end = offset + length + self.take(offset + length);
        if let Some((&start, &room)) = self.free.range(..offset).next_back()
            && start + room == offset
        {
            offset -= self.take(start);
        }
        if end == self.end {
            self.end = offset;
        } else {
            self.add(offset, end - offset);
        }
    }
}

#[derive(Debug)]
struct Inner {
    file: File,
    directory: PathBuf,
    extents: Mutex<Extents>,
    /// Whether the last write failed, so that a full disk is logged once.
    is_failing: AtomicBool,
}

/// The spill file of a directory.
#[derive(Debug)]
pub(crate) struct SpillFile(Arc<Inner>);

impl SpillFile {
    pub(crate) fn create(directory: PathBuf) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).mode(0o600).custom_flags(libc::O_TMPFILE);
        let file = options.open(&directory)?;
        let (extents, is_failing) = Default::default();
        Ok(Self(Arc::new(Inner { file, directory, extents, is_failing })))
    }
}

impl SpillStore for SpillFile {
    fn spill(&self, text: &str) -> Option<Arc<dyn SpilledText>> {
        let (inner, length) = (&self.0, u32::try_from(text.len()).ok().filter(|it| *it > 0)?);
        let offset = inner.extents.lock().allocate(length.into());
        let checksum = crc32c::crc32c(text.as_bytes());
        let extent = Extent { inner: Arc::clone(inner), offset, length, checksum };
        let written = inner.file.write_all_at(text.as_bytes(), offset);
        let was_failing = inner.is_failing.swap(written.is_err(), Ordering::Relaxed);
        if let (Err(error), false) = (&written, was_failing) {
            let directory = inner.directory.display();
            tracing::warn!("job data stays in memory: could not write to {directory}: {error}");
        }
        written.ok().map(|()| Arc::new(extent) as _)
    }
}

/// One text in the file. Dropping it frees its range.
#[derive(Debug)]
struct Extent {
    inner: Arc<Inner>,
    offset: u64,
    length: u32,
    checksum: u32,
}

impl Extent {
    fn try_read(&self) -> io::Result<String> {
        let mut bytes = vec![0; self.length as usize];
        self.inner.file.read_exact_at(&mut bytes, self.offset)?;
        if crc32c::crc32c(&bytes) != self.checksum {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "wrong checksum"));
        }
        String::from_utf8(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }
}

/// A restart rebuilds the file from the snapshot and the log. A panic would be contained, and leave
/// the replica running without part of its state.
fn exit_after(error: &io::Error, directory: &Path) -> ! {
    let directory = directory.display();
    tracing::error!("could not read job data back from {directory}: {error}; check the disk");
    std::process::exit(1)
}

impl SpilledText for Extent {
    fn read(&self) -> String {
        self.try_read().unwrap_or_else(|error| exit_after(&error, &self.inner.directory))
    }
}

impl Drop for Extent {
    fn drop(&mut self) {
        let mut extents = self.inner.extents.lock();
        extents.release(self.offset, self.length.into());
        // Under the lock, because the next allocation writes behind `end`.
        if extents.end + TRUNCATION_BYTES <= extents.file_length
            && self.inner.file.set_len(extents.end).is_ok()
        {
            extents.file_length = extents.end;
        }
    }
}

#[cfg(test)]
mod tests {
    use flurm_base::Rng;

    use super::*;

    fn file() -> SpillFile {
        SpillFile::create(std::env::temp_dir()).unwrap()
    }

    #[test]
    fn texts_keep_their_content_while_others_come_and_go() {
        let (store, mut rng) = (file(), Rng::from_seed(1));
        let mut live: Vec<(String, Arc<dyn SpilledText>)> = Vec::new();
        for number in 0..4_000 {
            let text = format!("{number} ü ").repeat(rng.range(1..=4_000) as usize);
            live.push((text.clone(), store.spill(&text).unwrap()));
            if live.len() > 400 {
                let (text, spilled) = live.swap_remove(rng.range(0..=400) as usize);
                assert!(spilled.read() == text);
            }
        }
        let length = || store.0.file.metadata().unwrap().len();
        let used: usize = live.iter().map(|(text, _)| text.len()).sum();
        assert!(length() < 2 * used as u64, "{} bytes for {used}", length());
        live.into_iter().for_each(|(text, spilled)| assert!(spilled.read() == text));
        let extents = store.0.extents.lock();
        assert_eq!((extents.end, extents.free.len(), extents.by_length.len()), (0, 0, 0));
        assert!(length() < TRUNCATION_BYTES);
    }

    #[test]
    fn damage_is_detected() {
        let store = file();
        let _text = store.spill("rm -r build").unwrap();
        let offset = store.0.extents.lock().allocate(11);
        store.0.file.write_all_at(b"rm -r /home", offset).unwrap();
        let checksum = crc32c::crc32c(b"rm -r build");
        let extent = Extent { inner: Arc::clone(&store.0), offset, length: 11, checksum };
        assert_eq!(extent.try_read().unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    #[test]
    fn a_failed_write_leaves_no_range_in_use() {
        let file = File::options().write(true).open("/dev/full").unwrap();
        let (directory, extents, is_failing) = Default::default();
        let store = SpillFile(Arc::new(Inner { file, directory, extents, is_failing }));
        assert!(store.spill("text").is_none());
        assert_eq!(store.0.extents.lock().end, 0);
    }
}
