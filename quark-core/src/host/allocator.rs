//! The allocator of the C library and the Python module: the system allocator with a per-thread cache of small free blocks.
//!
//! Calls are processed in batches that allocate hundreds of blocks of one size and then free them. glibc
//! caches 7 blocks per size and thread; further allocations take several times as long. This cache raises the
//! throughput of `call_many` by 17%. mimalloc was as fast, but uses locks, which may be held at a fork and
//! never released in the child.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ptr;

/// The smallest size class, in bytes. The classes match glibc's, so rounding up to them wastes nothing.
const SMALLEST_CLASS: usize = 24;
/// The step between size classes, in bytes. Also the alignment of cached blocks.
const GRANULARITY: usize = 16;
/// Number of size classes; larger blocks are not cached.
const SIZE_CLASSES: usize = 8;
/// Maximum number of cached blocks per size class and thread. All classes together hold at most 160 KiB.
const MAX_FREE_BLOCKS: usize = 256;

/// The system allocator with a per-thread cache of small free blocks. Not a stable interface.
///
/// Debug builds do without it, so that tests find leaks and uses after free.
pub struct CachingAllocator;

/// Header written into a free block.
struct FreeBlock {
    next: *mut FreeBlock,
}

/// Free blocks of one size class.
struct FreeList {
    first: Cell<*mut FreeBlock>,
    count: Cell<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CacheState {
    Uninitialized,
    Active,
    /// The thread is exiting and would not free cached blocks any more.
    Destroyed,
}

struct ThreadCache {
    state: Cell<CacheState>,
    free_lists: [FreeList; SIZE_CLASSES],
}

thread_local! {
    static CACHE: ThreadCache = const {
        ThreadCache {
            state: Cell::new(CacheState::Uninitialized),
            free_lists: [const { FreeList { first: Cell::new(ptr::null_mut()), count: Cell::new(0) } }; SIZE_CLASSES],
        }
    };
    static CACHE_CLEANUP: CacheCleanup = const { CacheCleanup };
}

/// Frees the cached blocks when the thread exits.
struct CacheCleanup;

impl Drop for CacheCleanup {
    fn drop(&mut self) {
        CACHE.with(ThreadCache::destroy);
    }
}

/// The size class for a layout, or `None` if such blocks are not cached. Depends on the layout only, so that
/// `alloc` and `dealloc` agree.
fn size_class(layout: Layout) -> Option<usize> {
    let size = layout.size().saturating_sub(SMALLEST_CLASS).div_ceil(GRANULARITY);
    (size < SIZE_CLASSES && layout.align() <= GRANULARITY).then_some(size)
}

/// The layout with which blocks of a size class are requested from the system.
fn class_layout(size: usize) -> Layout {
    Layout::from_size_align(SMALLEST_CLASS + size * GRANULARITY, GRANULARITY)
        .expect("a small size and a power of two")
}

impl FreeList {
    fn pop(&self) -> Option<*mut u8> {
        let block = self.first.get();
        if block.is_null() {
            return None;
        }
        // SAFETY: the block is free and `push` has initialized its header.
        self.first.set(unsafe { (*block).next });
        self.count.set(self.count.get() - 1);
        Some(block.cast())
    }

    /// # Safety
    /// The block is free, owned by the caller, of this list's size class, and aligned to `GRANULARITY`.
    unsafe fn push(&self, block: *mut u8) {
        let block = block.cast::<FreeBlock>();
        // SAFETY: every block is large enough and aligned for a pointer.
        unsafe { block.write(FreeBlock { next: self.first.get() }) };
        self.first.set(block);
        self.count.set(self.count.get() + 1);
    }
}

impl ThreadCache {
    /// Returns whether another block may be cached.
    fn may_cache(&self, size: usize) -> bool {
        match self.state.get() {
            CacheState::Active => self.free_lists[size].count.get() < MAX_FREE_BLOCKS,
            CacheState::Destroyed => false,
            CacheState::Uninitialized => {
                // Set the state first: registering the destructor may use the allocator and re-enter this function.
                self.state.set(CacheState::Active);
                if CACHE_CLEANUP.try_with(|_| ()).is_err() {
                    self.state.set(CacheState::Destroyed);
                }
                self.state.get() == CacheState::Active
            }
        }
    }

    fn destroy(&self) {
        self.state.set(CacheState::Destroyed);
        for (size, free_list) in self.free_lists.iter().enumerate() {
            while let Some(block) = free_list.pop() {
                // SAFETY: the block was allocated by the system with this layout and is unused.
                unsafe { System.dealloc(block, class_layout(size)) };
            }
        }
    }
}

// Inlined at each allocation, these functions would make a library a seventh larger.
//
// SAFETY: all memory comes from the system. Small blocks are allocated and freed with the layout of their
// size class, which fits every layout of the class. Cached blocks are unused until they are handed out.
unsafe impl GlobalAlloc for CachingAllocator {
    #[inline(never)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let cached = size_class(layout).map(|size| (size, CACHE.with(|cache| cache.free_lists[size].pop())));
        // SAFETY: required of the caller; the layout of a size class is never empty.
        unsafe {
            match cached {
                None => System.alloc(layout),
                Some((_, Some(block))) => block,
                Some((size, None)) => System.alloc(class_layout(size)),
            }
        }
    }

    #[inline(never)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let Some(size) = size_class(layout) else {
            // SAFETY: required of the caller.
            return unsafe { System.dealloc(block, layout) };
        };
        // SAFETY: required of the caller; the block was allocated with the layout of its size class.
        CACHE.with(|cache| unsafe {
            if cache.may_cache(size) {
                cache.free_lists[size].push(block);
            } else {
                System.dealloc(block, class_layout(size));
            }
        });
    }

    #[inline(never)]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: required of the caller. Cached blocks hold old data and must be cleared.
        unsafe {
            if size_class(layout).is_none() {
                return System.alloc_zeroed(layout);
            }
            let block = self.alloc(layout);
            if !block.is_null() {
                block.write_bytes(0, layout.size());
            }
            block
        }
    }

    #[inline(never)]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        // SAFETY: required of the caller, including a new size that is valid for the alignment.
        unsafe {
            let new = Layout::from_size_align_unchecked(new_size, layout.align());
            match (size_class(layout), size_class(new)) {
                (None, None) => System.realloc(block, layout, new_size),
                (Some(old), Some(new)) if old == new => block,
                _ => {
                    let moved = self.alloc(new);
                    if !moved.is_null() {
                        moved.copy_from_nonoverlapping(block, layout.size().min(new_size));
                        self.dealloc(block, layout);
                    }
                    moved
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(size: usize) -> Layout {
        Layout::from_size_align(size, 8).unwrap()
    }

    fn cached_blocks(size_of: usize) -> usize {
        CACHE.with(|cache| cache.free_lists[size_class(layout(size_of)).unwrap()].count.get())
    }

    /// Allocates `count` blocks, frees them, and returns their addresses.
    fn allocate_and_free(count: usize, size: usize) -> Vec<usize> {
        // SAFETY: each block is freed once, with its layout, and written within its bounds.
        unsafe {
            let blocks: Vec<_> = (0..count).map(|_| CachingAllocator.alloc(layout(size))).collect();
            for (number, block) in blocks.iter().enumerate() {
                assert!(!block.is_null() && block.addr() % GRANULARITY == 0);
                block.write_bytes(number as u8, size);
            }
            for (number, block) in blocks.iter().enumerate() {
                assert!((0..size).all(|at| *block.add(at) == number as u8), "blocks overlap");
                CachingAllocator.dealloc(*block, layout(size));
            }
            blocks.into_iter().map(<*mut u8>::addr).collect()
        }
    }

    #[test]
    fn freed_blocks_are_reused_up_to_the_cache_limit() {
        std::thread::spawn(|| {
            let mut first = allocate_and_free(MAX_FREE_BLOCKS, 100);
            let mut again = allocate_and_free(MAX_FREE_BLOCKS, 104);
            first.sort_unstable();
            again.sort_unstable();
            assert_eq!(first, again, "100 and 104 bytes share a size class");
            assert_eq!((cached_blocks(100), cached_blocks(88)), (MAX_FREE_BLOCKS, 0));
            allocate_and_free(3 * MAX_FREE_BLOCKS, 100);
            assert_eq!(cached_blocks(100), MAX_FREE_BLOCKS);
        })
        .join()
        .unwrap();
    }

    #[test]
    fn large_or_overaligned_blocks_are_not_cached() {
        assert_eq!(size_class(layout(1)), Some(0));
        assert_eq!(size_class(layout(24)), Some(0));
        assert_eq!(size_class(layout(25)), Some(1));
        assert_eq!(size_class(layout(136)), Some(SIZE_CLASSES - 1));
        assert_eq!(size_class(layout(137)), None);
        assert_eq!(size_class(Layout::from_size_align(16, 32).unwrap()), None);
    }

    #[test]
    fn realloc_keeps_the_content() {
        // SAFETY: the block is used and freed with its current layout.
        unsafe {
            let sizes = [5, 24, 25, 128, 136, 137, 5000, 20_000, 138, 136, 64, 3];
            let mut block = CachingAllocator.alloc(layout(sizes[0]));
            for (old, new) in sizes.into_iter().zip(sizes.into_iter().skip(1)) {
                block.write_bytes(old as u8, old);
                block = CachingAllocator.realloc(block, layout(old), new);
                assert!((0..old.min(new)).all(|at| *block.add(at) == old as u8), "{old} to {new}");
            }
            CachingAllocator.dealloc(block, layout(3));
        }
    }

    #[test]
    fn alloc_zeroed_clears_reused_blocks() {
        allocate_and_free(4, 48);
        // SAFETY: as above.
        unsafe {
            for size in [48, 4800] {
                let block = CachingAllocator.alloc_zeroed(layout(size));
                assert!((0..size).all(|at| *block.add(at) == 0));
                CachingAllocator.dealloc(block, layout(size));
            }
        }
    }

    #[test]
    fn blocks_may_be_freed_by_another_thread_and_an_exiting_thread_caches_nothing() {
        // SAFETY: as above; ownership of the block moves to the other thread.
        let block = unsafe { CachingAllocator.alloc(layout(80)) }.expose_provenance();
        std::thread::spawn(move || {
            // SAFETY: as above.
            unsafe { CachingAllocator.dealloc(ptr::with_exposed_provenance_mut(block), layout(80)) };
            assert_eq!(cached_blocks(80), 1);
            CACHE.with(ThreadCache::destroy);
            assert_eq!(cached_blocks(80), 0);
            allocate_and_free(3, 80);
            assert_eq!(cached_blocks(80), 0, "a destroyed cache keeps nothing");
        })
        .join()
        .unwrap();
    }
}
