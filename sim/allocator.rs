//! mimalloc as the global allocator: a simulation makes many small, short-lived allocations.
//!
//! mimalloc reads the clock to purge unused memory, which would trigger the tripwires, so purging
//! is disabled.
//!
//! mimalloc reuses a freed block only after the others of its page, when it has left the CPU's cache.
//! So each thread keeps its latest small blocks, and reuses those first.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;

use flurm_sim::heap;
use libmimalloc_sys as mi;

const WORD: usize = size_of::<usize>();
/// The largest block that is kept, in words.
const WORDS_MAX: usize = 128;
/// The blocks that are kept of each size.
const BLOCKS_MAX: usize = 128;

/// Freed blocks of one size, each of which begins with the address of the next.
struct FreeList {
    head: Cell<*mut u8>,
    len: Cell<usize>,
}

thread_local! {
    static FREE: [FreeList; WORDS_MAX] =
        const { [const { FreeList { head: Cell::new(std::ptr::null_mut()), len: Cell::new(0) } }; WORDS_MAX] };
}

impl FreeList {
    /// Calls `f` with the list for `layout`, if there is one and the thread is not ending.
    #[inline]
    fn with<T>(layout: Layout, f: impl FnOnce(&Self) -> Option<T>) -> Option<T> {
        let index = (layout.size() - 1) / WORD;
        FREE.try_with(|lists| f(lists.get(index).filter(|_| layout.align() <= WORD)?)).ok()?
    }

    #[inline]
    fn pop(&self) -> Option<*mut u8> {
        self.len.set(self.len.get().checked_sub(1)?);
        // SAFETY: the list is not empty, and `push` has written the head's first word.
        Some(self.head.replace(unsafe { self.head.get().cast::<*mut u8>().read() }))
    }

    /// # Safety
    ///
    /// `block` is an unused block of mimalloc, whose size in whole words is this list's or more.
    #[inline]
    unsafe fn push(&self, block: *mut u8) -> Option<()> {
        (self.len.get() < BLOCKS_MAX).then(|| {
            // SAFETY: each block of mimalloc has at least a word, and is aligned to one.
            unsafe { block.cast::<*mut u8>().write(self.head.replace(block)) };
            self.len.set(self.len.get() + 1);
        })
    }
}

impl Drop for FreeList {
    fn drop(&mut self) {
        while let Some(block) = self.pop() {
            // SAFETY: the block is mimalloc's, and only this list had it.
            unsafe { mi::mi_free(block.cast()) }
        }
    }
}

struct Mimalloc;

#[global_allocator]
static ALLOCATOR: Mimalloc = Mimalloc;

// SAFETY: each method forwards to its thread-safe mimalloc equivalent, which returns null or a
// block of at least the requested size and alignment. That size is whole words, so a freed block
// serves any layout of its list.
unsafe impl GlobalAlloc for Mimalloc {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        heap::allocated(layout.size());
        if let Some(block) = FreeList::with(layout, FreeList::pop) {
            return block;
        }
        if layout.align() <= WORD {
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
        // SAFETY: the caller guarantees that this allocator returned the block with this layout.
        unsafe {
            if FreeList::with(layout, |list| list.push(block)).is_none() {
                mi::mi_free(block.cast());
            }
        }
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
    // SAFETY: only sets a mimalloc option, for which -1 is never.
    unsafe { mi::mi_option_set(mi::mi_option_purge_delay, -1) }
    // SAFETY: affects only future page allocations. A kernel without this option rejects it
    // harmlessly.
    unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, 1, 0, 0, 0) };
}
