//! Allocation counting and timing for benchmarks.
#![expect(unsafe_code, reason = "a counting allocator wraps the system's")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicU64, Ordering};

/// The slurm.conf lines for the priorities of the workflow load.
pub const MULTIFACTOR: [&str; 3] =
    ["PriorityType=priority/multifactor", "PriorityWeightAge=1000", "PriorityWeightJobSize=1000"];

/// Counts every allocation of the process.
#[derive(Debug)]
pub struct Counting;

static ALLOCATIONS: AtomicU64 = AtomicU64::new(0);

// SAFETY: every call is forwarded unchanged to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Ordering::Relaxed);
        // SAFETY: the caller upholds the same contract that the system allocator requires.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { System.dealloc(at, layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Ordering::Relaxed);
        // SAFETY: as above.
        unsafe { System.realloc(at, layout, size) }
    }
}

/// Processor time of this process so far, in nanoseconds: other work on the machine is not in it.
fn processor_ns() -> f64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes only to `time`, which is valid.
    let status = unsafe { libc::clock_gettime(libc::CLOCK_PROCESS_CPUTIME_ID, &raw mut time) };
    assert_eq!(status, 0, "every Linux has this clock");
    time.tv_sec as f64 * 1e9 + time.tv_nsec as f64
}

/// Returns the CPU seconds of another process; `None` if it has exited. Unlike /proc, its CPU clock
/// counts nanoseconds.
pub fn process_cpu_s(pid: u32) -> Option<f64> {
    let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
    // SAFETY: the calls write only to `clock` and `time`, which are valid.
    let is_read = unsafe {
        libc::clock_getcpuclockid(pid.cast_signed(), &raw mut clock) == 0
            && libc::clock_gettime(clock, &raw mut time) == 0
    };
    is_read.then(|| time.tv_sec as f64 + time.tv_nsec as f64 / 1e9)
}

/// Nanoseconds of processor time and allocations of one call.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    /// Median over the rounds.
    pub ns: f64,
    /// Mean allocations per call.
    pub allocations: f64,
}

/// Measurement rounds; odd, so that the median is a sample.
const ROUNDS: usize = 9;

/// Measures `call`, invoking it `calls` times per round.
pub fn cost<T>(calls: u32, mut call: impl FnMut() -> T) -> Cost {
    let mut times = Vec::with_capacity(ROUNDS);
    std::hint::black_box(call());
    let before = ALLOCATIONS.load(Ordering::Relaxed);
    for _ in 0..ROUNDS {
        let started = processor_ns();
        for _ in 0..calls {
            std::hint::black_box(call());
        }
        times.push((processor_ns() - started) / f64::from(calls));
    }
    let made = ALLOCATIONS.load(Ordering::Relaxed) - before;
    times.sort_by(f64::total_cmp);
    let calls = ROUNDS as f64 * f64::from(calls);
    Cost { ns: times[ROUNDS / 2], allocations: made as f64 / calls }
}
