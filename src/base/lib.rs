//! Shared primitives: IDs, time, hostlists, bit sets and seeded randomness.
//!
//! Does no I/O and reads no clock.

pub mod bitset;
mod bounds;
pub mod calendar;
pub mod codec;
mod collections;
pub mod count;
pub mod database_tls;
mod digest;
pub mod file_pattern;
pub mod hex;
pub mod hostlist;
mod ids;
pub mod knob;
mod legacy;
pub mod license;
pub mod mark;
pub mod natural;
pub mod panics;
pub mod planted;
pub mod rng;
mod shared;
pub mod slurm;
pub mod spank;
pub mod spill;
pub mod steps;
pub mod sync;
pub mod terminal;
pub mod text;
mod time;
pub mod work;
mod zone;

pub use bitset::BitSet;
pub use bounds::{Bounds, CgroupLimits};
pub use collections::arc_map::ArcMap;
pub use collections::cow_map::{CowMap, CowSet};
pub use digest::{fnv1a, kangaroo_twelve, kangaroo_twelve_of, sha3_256};
pub use hostlist::Hostlist;
pub use ids::{AttemptId, JobId, ParseRequestKeyError, RequestKey};
pub use rng::Rng;
pub use shared::Shared;
pub use time::{Span, Time};
pub use zone::Zone;

/// The error of a trait method or callback whose implementations have error types of their own.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;
