//! The errors of `flurm whatif`.

use std::io;
use std::path::{Path, PathBuf};

use flurm_conf::InvalidConf;
use flurm_model::CodecError;
use flurm_store::StoreError;

use super::RECORD_BYTES_MAX;

/// Why a record of jobs cannot be read or replayed.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum WhatifError {
    #[error("invalid snapshot: {0}")]
    Snapshot(#[source] CodecError),
    #[error("log entry {0} is missing and not covered by a snapshot")]
    EntryMissing(u64),
    #[error("could not decode log entry {index}: {source}")]
    Undecodable { index: u64, source: CodecError },
    #[error("longer than {RECORD_BYTES_MAX} bytes")]
    TooLong,
    #[error("the header has no column ReqCPUS; add it to --format")]
    NoCpuColumn,
    /// Has the place and cause of the first row.
    #[error("{0}")]
    Unreadable(String),
    #[error("has no job rows; a JobID with a dot is a step")]
    NoJobRows,
    #[error("has jobs of both {first} and {cluster}; select one with --cluster")]
    SeveralClusters { first: String, cluster: String },
    #[error("Submit is empty")]
    NoSubmit,
    #[error("End is before Start")]
    EndBeforeStart,
    #[error("the job has no number of CPUs")]
    NoCpus,
    #[error("invalid {column} {value:?}")]
    InvalidValue { column: String, value: String },
    #[error("{0}; export with SLURM_TIME_FORMAT=standard")]
    TimeFormat(#[source] Box<Self>),
    #[error(
        "has neither the header of sacct -P (omit --noheader and --json) nor the 18 numbers of an \
         SWF line"
    )]
    NoHeader,
    #[error("has sacct's fixed-width columns, which cut values off; add -P")]
    FixedWidth,
    #[error("line {number}: the header has no column {name}; add it to --format")]
    MissingColumn { number: usize, name: String },
    #[error("{count} cells, but the header has {width}: {hint}")]
    CellCount { count: usize, width: usize, hint: &'static str },
    #[error("is not text in UTF-8, or in UTF-16 with a byte order mark")]
    NotText,
    #[error("{0}")]
    Binary(&'static str),
    /// Reported by the reader of the Raft log.
    #[error(transparent)]
    Log(flurm_raft::ArchiveError),
    /// Reported by the replay.
    #[error("{0}")]
    Replay(String),
    #[error("names no clusters, so --cluster does not apply")]
    NoClusters,
    #[error("contains no job that ran")]
    Empty,
    #[error("--tune needs at least {0} jobs, and one slurm.conf")]
    CannotTune(usize),
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: Box<Self> },
    #[error("cannot read the accounting store: {0}")]
    Store(#[from] StoreError),
    /// Reported for the `Storage*` keys of slurmdbd.conf.
    #[error("{0}")]
    Storage(String),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    InvalidConf(#[from] InvalidConf),
}

impl WhatifError {
    /// Names the file that an error is about.
    pub(super) fn in_file(self, path: &Path) -> Self {
        Self::File { path: path.to_owned(), source: Box::new(self) }
    }
}
