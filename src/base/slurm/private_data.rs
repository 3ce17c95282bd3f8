//! `PrivateData` (slurm.h, `PRIVATE_DATA_*`).

#![expect(missing_docs, reason = "the names follow Slurm's")]

pub const JOBS: u16 = 1 << 0;
pub const NODES: u16 = 1 << 1;
pub const PARTITIONS: u16 = 1 << 2;
pub const USAGE: u16 = 1 << 3;
pub const USERS: u16 = 1 << 4;
pub const ACCOUNTS: u16 = 1 << 5;
pub const RESERVATIONS: u16 = 1 << 6;
pub const EVENTS: u16 = 1 << 8;
