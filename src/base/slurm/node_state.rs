//! Base states and flags of a node (slurm.h, `NODE_STATE_*`).

#![expect(missing_docs, reason = "the names follow Slurm's")]

/// The mask of the base state.
pub const BASE: u32 = 0xf;
pub const UNKNOWN: u32 = 0;
pub const DOWN: u32 = 1;
pub const IDLE: u32 = 2;
pub const ALLOCATED: u32 = 3;
pub const MIXED: u32 = 5;
pub const FUTURE: u32 = 6;
pub const EXTERNAL: u32 = 1 << 4;
pub const RESERVED: u32 = 1 << 5;
pub const UNDRAIN: u32 = 1 << 6;
pub const CLOUD: u32 = 1 << 7;
pub const RESUME: u32 = 1 << 8;
pub const DRAIN: u32 = 1 << 9;
pub const COMPLETING: u32 = 1 << 10;
pub const NO_RESPOND: u32 = 1 << 11;
/// In an update with [`POWER_DOWN`], it means FORCE.
pub const POWERED_DOWN: u32 = 1 << 12;
pub const FAIL: u32 = 1 << 13;
pub const POWERING_UP: u32 = 1 << 14;
pub const MAINT: u32 = 1 << 15;
pub const REBOOT_REQUESTED: u32 = 1 << 16;
pub const REBOOT_CANCEL: u32 = 1 << 17;
pub const POWERING_DOWN: u32 = 1 << 18;
/// A FUTURE node that `slurmd -F` has claimed.
pub const DYNAMIC_FUTURE: u32 = 1 << 19;
pub const REBOOT_ISSUED: u32 = 1 << 20;
pub const PLANNED: u32 = 1 << 21;
pub const INVALID_REG: u32 = 1 << 22;
pub const POWER_DOWN: u32 = 1 << 23;
pub const POWER_UP: u32 = 1 << 24;
/// In an update with [`POWER_DOWN`], it means ASAP.
pub const POWER_DRAIN: u32 = 1 << 25;
pub const DYNAMIC_NORM: u32 = 1 << 26;
pub const BLOCKED: u32 = 1 << 27;
