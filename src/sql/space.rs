//! Measures the disk space that an SQLite database may still take.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use flurm_store::StoreError;

/// Available space below which any disk counts as full.
const AVAILABLE_MIN: u64 = 1 << 20;

/// Space that the database must leave to a directory, if they share a file system.
#[derive(Clone)]
pub(crate) struct Reserve {
    pub(crate) directory: PathBuf,
    pub(crate) bytes: u64,
}

/// One measurement, in bytes.
pub(crate) struct Space {
    available: u64,
    /// The amount by which the next checkpoint extends the file.
    growth: u64,
    /// Zero if the reserve is on another file system.
    reserved: u64,
}

impl Space {
    /// Measures for the file at `path`, whose pages amount to `database_bytes`.
    pub(crate) fn measure(path: &Path, database_bytes: u64, reserve: &Reserve) -> io::Result<Self> {
        let (file, disk) = (fs::metadata(path)?, rustix::fs::statvfs(path)?);
        let is_shared = fs::metadata(&reserve.directory)?.dev() == file.dev();
        // A file system without a limit, such as ramfs, reports no blocks at all.
        let blocks = if disk.f_blocks == 0 { u64::MAX } else { disk.f_bavail };
        Ok(Self {
            available: blocks.saturating_mul(disk.f_frsize),
            growth: database_bytes.saturating_sub(file.len()),
            reserved: if is_shared { reserve.bytes } else { 0 },
        })
    }

    /// The bytes that the database may still take.
    pub(crate) fn spare(&self) -> u64 {
        self.available.saturating_sub(self.growth).saturating_sub(self.reserved.max(AVAILABLE_MIN))
    }

    /// Whether a checkpoint, which takes space before it frees more, cannot fill the disk.
    pub(crate) const fn allows_checkpoint(&self) -> bool {
        self.growth + AVAILABLE_MIN <= self.available / 2
    }

    /// Fails if nothing is spare.
    pub(crate) fn require_spare(&self, path: &Path) -> Result<(), StoreError> {
        let cause = match (self.spare(), self.reserved) {
            (1.., _) => return Ok(()),
            (0, 0) => "the disk is full",
            (0, 1..) => "the disk is full except for the space that is reserved for the Raft log",
        };
        Err(StoreError::Unavailable(format!("{}: {cause}", path.display())))
    }
}
