//! Flags of a query for accounting records (slurmdb.h, `JOBCOND_FLAG_*`).

#![expect(missing_docs, reason = "the names follow Slurm's")]

pub const DUPLICATES: u32 = 1 << 0;
pub const NO_STEPS: u32 = 1 << 1;
pub const NO_TRUNCATION: u32 = 1 << 2;
pub const RUNAWAY: u32 = 1 << 3;
pub const WHOLE_HETJOB: u32 = 1 << 4;
pub const NO_WHOLE_HETJOB: u32 = 1 << 5;
pub const NO_WAIT: u32 = 1 << 6;
pub const NO_DEFAULT_WINDOW: u32 = 1 << 7;
pub const SCRIPT: u32 = 1 << 8;
pub const ENVIRONMENT: u32 = 1 << 9;
