//! The errors of `cli::whatif`.

use std::io;

use flurm_model::CodecError;

use super::RECORD_BYTES_MAX;
use super::swf::COLUMNS;
use crate::conf_files::InvalidConf;

/// Why a record of jobs cannot be read or replayed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WhatifError {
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
    #[error("line {number}: {source}")]
    Line { number: usize, source: Box<Self> },
    #[error("has no job rows; a JobID with a dot is a step")]
    NoJobRows,
    #[error("has jobs of both {first} and {cluster}; select one with -M")]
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
    CellCount { count: usize, width: usize, hint: String },
    #[error("column {column} is too large: {value}")]
    TooLarge { column: usize, value: i64 },
    #[error("the submit time in column 2 is unknown")]
    UnknownSubmit,
    #[error("expected {COLUMNS} numbers, but column {column} is {word:?}")]
    NotANumber { column: usize, word: String },
    #[error("expected {COLUMNS} numbers, but found {0}")]
    ColumnCount(usize),
    #[error("is not text in UTF-8, or in UTF-16 with a byte order mark")]
    NotText,
    #[error("{0}")]
    Binary(&'static str),
    /// Reported by the reader of the Raft log.
    #[error("{0}")]
    Log(String),
    /// Reported by the replay.
    #[error("{0}")]
    Replay(String),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    InvalidConf(#[from] InvalidConf),
}
