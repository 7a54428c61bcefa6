//! Memory straight from the kernel, in huge pages.

use std::ops::{Deref, DerefMut};
use std::ptr::NonNull;

use rustix::mm::{MapFlags, ProtFlags, madvise, mmap_anonymous, munmap};

use crate::os;

/// A huge page where pages have 4 KiB. It is a multiple of the larger pages of some Arm kernels, where only the advice is without effect.
pub(crate) const HUGE_PAGE_BYTES: usize = 2 << 20;

/// Zeroed pages of the system that nobody else uses.
#[derive(Debug)]
pub(crate) struct Mapping {
    start: NonNull<u8>,
    bytes: usize,
}

impl Mapping {
    /// `None` when the system has no more address space to give.
    pub(crate) fn of_huge_pages(bytes: usize) -> Option<Self> {
        let (protection, flags) = (ProtFlags::READ | ProtFlags::WRITE, MapFlags::PRIVATE);
        let (kept, alignment) = (bytes.next_multiple_of(HUGE_PAGE_BYTES), HUGE_PAGE_BYTES);
        #[expect(unsafe_code, reason = "the allocator's memory is not in huge pages")]
        // SAFETY: without a wish for an address, the kernel gives pages that nothing else in the process uses. The other calls stay within
        // them, and the advice changes no byte.
        unsafe {
            let all =
                mmap_anonymous(std::ptr::null_mut(), kept + alignment, protection, flags).ok()?;
            // The kernel places mappings downwards. Keeping the top lets neighbours merge, and a process may have only 65,530 of them.
            let before = alignment - all.addr() % alignment;
            let start = all.byte_add(before);
            let _ = munmap(all, before);
            let _ = munmap(start.byte_add(kept), alignment - before);
            if let Some(advice) = os::HUGE_PAGES {
                let _ = madvise(start, bytes / HUGE_PAGE_BYTES * HUGE_PAGE_BYTES, advice);
            }
            Some(Self { start: NonNull::new(start.cast())?, bytes: kept })
        }
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        #[expect(unsafe_code, reason = "gives back what `new` took")]
        // SAFETY: these are exactly the pages that `new` mapped, and every borrow of them is a borrow of `self`.
        let _ = unsafe { munmap(self.start.as_ptr().cast(), self.bytes) };
    }
}

#[expect(unsafe_code, reason = "a pointer says nothing of who may use it")]
// SAFETY: the pages belong to this value alone, as a `Vec`'s do.
unsafe impl Send for Mapping {}

#[expect(unsafe_code, reason = "a pointer says nothing of who may use it")]
// SAFETY: a shared reference only reads.
unsafe impl Sync for Mapping {}

impl Deref for Mapping {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        #[expect(unsafe_code, reason = "memory of the system's is bytes")]
        // SAFETY: so many bytes are mapped, zeroed by the kernel, and borrowed with this value.
        unsafe {
            std::slice::from_raw_parts(self.start.as_ptr(), self.bytes)
        }
    }
}

impl DerefMut for Mapping {
    fn deref_mut(&mut self) -> &mut [u8] {
        #[expect(unsafe_code, reason = "memory of the system's is bytes")]
        // SAFETY: as above, and borrowed exclusively.
        unsafe {
            std::slice::from_raw_parts_mut(self.start.as_ptr(), self.bytes)
        }
    }
}
