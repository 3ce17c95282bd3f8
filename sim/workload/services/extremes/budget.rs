//! The most that a request may cost. The figures follow from `docs/reference/limits.md`.

use super::super::require;
use super::ROOT;
use crate::{heap, world};

pub(super) const MIB: u64 = 1 << 20;
/// A user's write allowance, with room for the records of the cluster's own work.
pub(super) const USER_STORED_MAX: u64 = 18 * MIB;
/// The growth of the world's heap, which includes the client, the network and the disks.
const USER_HEAP_MAX: u64 = 128 * MIB;
const USER_ALLOCATIONS_MAX: u64 = 10_000_000;
/// The factors for root, whose transactions may be 16 times as large.
const ROOT_FACTOR: u64 = 16;
const ROOT_HEAP_FACTOR: u64 = 6;

/// The bytes in files and databases on each machine.
fn stored() -> Vec<u64> {
    world::with(|w| w.machines.iter().map(|machine| machine.disk.stored_bytes()).collect())
}

/// The measurement of one request.
pub(super) struct Measurement {
    uid: u32,
    stored: Vec<u64>,
}

impl Measurement {
    pub(super) fn begin(uid: u32) -> Self {
        let stored = stored();
        heap::reset();
        Self { uid, stored }
    }

    /// Checks the cost so far, and returns the most bytes that a machine has stored.
    pub(super) fn check(&self, request: &str) -> Result<u64, String> {
        let grown =
            stored().into_iter().zip(&self.stored).map(|(now, old)| now.saturating_sub(*old));
        let grown = grown.max().unwrap_or(0);
        require(heap::allocations() > 0, || "this executable does not count allocations".into())?;
        for (unit, used, user_max, factor) in [
            ("MiB of disk", grown / MIB, USER_STORED_MAX / MIB, ROOT_FACTOR),
            ("MiB of memory", heap::peak_bytes() / MIB, USER_HEAP_MAX / MIB, ROOT_HEAP_FACTOR),
            (
                "million allocations",
                heap::allocations() / 1_000_000,
                USER_ALLOCATIONS_MAX / 1_000_000,
                ROOT_FACTOR,
            ),
        ] {
            let (uid, most) = (self.uid, user_max * if self.uid == ROOT { factor } else { 1 });
            require(used < most, || {
                format!("{request:.200} of uid {uid} took {used} {unit}; the budget is {most}")
            })?;
        }
        Ok(grown)
    }
}
