//! Port reservation among the clusters of one host.
//!
//! A port is reserved by listening on it at a loopback address that clusters do not use, so the
//! kernel releases the reservation when its owner exits. Each search begins behind the last result:
//! a step daemon or client that outlives its cluster must not reach the next one.
//!
//! The ranges of the daemons avoid the recorders' fixed ports (17001 to 17005), those of
//! `flurm dev up` (from 23000) and the ephemeral ones.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::ops::{Range, RangeInclusive};
use std::sync::{Mutex, PoisonError};

/// Controller ports of tests.
pub const CONTROLLERS: Range<u16> = 10_000..17_000;
/// Node daemon ports of tests.
pub const NODES: Range<u16> = 17_100..20_000;
/// Ports of accounting daemons and database servers.
pub const STORAGE: Range<u16> = 20_000..21_900;

/// Each of these stands for one `SrunPortRange`, and is only held.
const SRUN_SLOTS: Range<u16> = 22_000..22_064;
/// The slots divide the ports from here to 65535 among them.
const SRUN_FIRST: u16 = 32_768;
const SRUN_PORTS: u16 = 512;

const HOLDER: &str = "127.0.0.99";
const USED: [&str; 5] = ["127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4", "127.0.0.5"];

/// Consecutive ports, reserved until dropped.
#[derive(Debug)]
pub struct Held {
    /// The lowest port.
    pub first: u16,
    _holders: Vec<TcpListener>,
}

/// Where the next search begins, by the start of its range. The lock also serializes searches:
/// concurrent ones could block each other through the whole range.
static NEXT: Mutex<BTreeMap<u16, u16>> = Mutex::new(BTreeMap::new());

/// Reserves `count` consecutive free ports in `range`; panics if there are none.
pub fn hold(range: Range<u16>, count: u16) -> Held {
    assert!(count > 0, "count must be positive");
    let mut next = NEXT.lock().unwrap_or_else(PoisonError::into_inner);
    // Processes begin far apart, even if their IDs are consecutive.
    let offset = std::process::id() as usize * 1_103 % range.len().max(1);
    let next = next.entry(range.start).or_insert(range.start + offset as u16);
    for first in (*next..range.end).chain(range.start..*next) {
        let holders: Vec<_> = (first..range.end).take(count.into()).map_while(held).collect();
        if holders.len() == usize::from(count) {
            *next = first + count;
            return Held { first, _holders: holders };
        }
    }
    panic!("no {count} consecutive ports are free in {range:?}")
}

/// Reserves a `SrunPortRange`. Daemons also write to the port of an srun that has just exited. The
/// srun of another cluster must not have taken it, or it prints an error.
pub fn hold_srun_range() -> (Held, RangeInclusive<u16>) {
    let slot = hold(SRUN_SLOTS, 1);
    let first = SRUN_FIRST + (slot.first - SRUN_SLOTS.start) * SRUN_PORTS;
    (slot, first..=first + (SRUN_PORTS - 1))
}

fn held(port: u16) -> Option<TcpListener> {
    let holder = TcpListener::bind((HOLDER, port)).ok()?;
    USED.iter().all(|address| TcpListener::bind((*address, port)).is_ok()).then_some(holder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_ports_are_skipped_and_released_ones_come_last() {
        let range = 21_900..21_980;
        let kept = hold(range.clone(), 3);
        let others: Vec<u16> = (0..100).map(|_| hold(range.clone(), 3).first).collect();
        assert!(others.iter().all(|first| first.abs_diff(kept.first) >= 3), "{others:?}");
        assert!(others[1..20].iter().all(|first| first.abs_diff(others[0]) >= 3), "{others:?}");
    }

    #[test]
    #[should_panic(expected = "no 11 consecutive ports")]
    fn an_exhausted_range_panics() {
        hold(21_980..21_990, 11);
    }
}
