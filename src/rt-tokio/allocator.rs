//! mimalloc as the allocator of the controller and of `flurm`. glibc's takes a fifth of the CPU time of a submission,
//! and keeps most of the memory that a scheduling pass or a listing has freed.
#![expect(unsafe_code, reason = "an allocator hands out raw memory")]

use std::alloc::{GlobalAlloc, Layout};
use std::time::Duration;

use libmimalloc_sys as mi;

/// Interval at which free pages are returned to the kernel.
const TRIM_INTERVAL: Duration = Duration::from_secs(2);

/// For `#[global_allocator]`.
#[derive(Clone, Copy, Debug)]
pub struct Allocator;

impl Allocator {
    /// Disables transparent huge pages for this process. mimalloc asks for them, and each would
    /// stay resident for as long as one object in it lives.
    pub fn use_small_pages() {
        // A kernel without huge pages refuses, which changes nothing.
        let _ = rustix::thread::disable_transparent_huge_pages(true);
    }

    /// Periodically returns free pages to the kernel, which mimalloc does only while the process
    /// keeps freeing memory. Never returns.
    pub async fn trim_periodically() {
        loop {
            tokio::time::sleep(TRIM_INTERVAL).await;
            // SAFETY: releases only pages without live blocks, and may be called on any thread.
            unsafe { mi::mi_collect(true) };
        }
    }
}

// SAFETY: each method forwards to its thread-safe mimalloc equivalent, which returns null or a
// block of at least the requested size and alignment.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.align() <= size_of::<usize>() {
            // SAFETY: mimalloc takes any size, and each of its blocks is aligned to a word.
            return unsafe { mi::mi_malloc(layout.size()).cast() };
        }
        // SAFETY: mimalloc takes any size, and alignments that are powers of two, as a layout's are.
        unsafe { mi::mi_malloc_aligned(layout.size(), layout.align()).cast() }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as above.
        unsafe { mi::mi_zalloc_aligned(layout.size(), layout.align()).cast() }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, _layout: Layout) {
        // SAFETY: the caller guarantees that this allocator returned the block.
        unsafe { mi::mi_free(block.cast()) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that this allocator returned the block with this layout.
        unsafe { mi::mi_realloc_aligned(block.cast(), size, layout.align()).cast() }
    }
}
