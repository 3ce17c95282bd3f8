//! mimalloc as the global allocator: a simulation makes many small, short-lived allocations.
//!
//! mimalloc reads the clock to purge unused memory, which would trigger the tripwires, so purging
//! is disabled.

use std::alloc::{GlobalAlloc, Layout};

use flurm_sim::heap;
use libmimalloc_sys as mi;

/// `mi_option_purge_delay` of mimalloc.h; -1 is never.
const PURGE_DELAY: mi::mi_option_t = 15;

struct Mimalloc;

#[global_allocator]
static ALLOCATOR: Mimalloc = Mimalloc;

// SAFETY: each method forwards to its thread-safe mimalloc equivalent, which returns null or a
// block of at least the requested size and alignment.
unsafe impl GlobalAlloc for Mimalloc {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        heap::allocated(layout.size());
        if layout.align() <= size_of::<usize>() {
            // SAFETY: mimalloc takes any size, and each of its blocks is aligned to a word.
            return unsafe { mi::mi_malloc(layout.size()).cast() };
        }
        // SAFETY: mimalloc takes any size, and alignments that are powers of two, as a layout's are.
        unsafe { mi::mi_malloc_aligned(layout.size(), layout.align()).cast() }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        heap::allocated(layout.size());
        // SAFETY: as above.
        unsafe { mi::mi_zalloc_aligned(layout.size(), layout.align()).cast() }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        heap::freed(layout.size());
        // SAFETY: the caller guarantees that this allocator returned the block.
        unsafe { mi::mi_free(block.cast()) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        heap::freed(layout.size());
        heap::allocated(size);
        // SAFETY: the caller guarantees that this allocator returned the block with this layout.
        unsafe { mi::mi_realloc_aligned(block.cast(), size, layout.align()).cast() }
    }
}

/// Disables purging, and transparent huge pages, which add 50% to a world's memory without making
/// it faster. Call before any simulation.
pub(crate) fn settle() {
    // SAFETY: only sets a mimalloc option.
    unsafe { mi::mi_option_set(PURGE_DELAY, -1) }
    // SAFETY: affects only future page allocations. A kernel without this option rejects it
    // harmlessly.
    unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, 1, 0, 0, 0) };
}
