//! Memory that the kernel takes back when anybody needs it, as it does the page cache (`MADV_FREE`).
//!
//! The kernel may discard any page that was not written since it was offered, and such a page then reads as zeros. So one byte that is not
//! zero is noted for each page. To hold a page is to write that byte again, atomically and only if it is still there.
//!
//! Unlike a page of the page cache, a discarded page never comes back from a disk. Whatever is held is thus exactly what was put there (D2).

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use parking_lot::{Mutex, RwLock};
use rustix::mm::Advice;

use crate::mapping::Mapping;
use crate::os;
pub use crate::os::{is_sendable, send, send_before};

/// Whether this system can take any [`Region`] that is offered.
pub const IS_SUPPORTED: bool = os::OFFER_PAGES.is_some();

/// Two huge pages.
pub const REGION_BYTES: usize = 4 << 20;

/// The smallest page of any machine. A larger page only has several witnesses, which it loses together.
const PAGE_BYTES: usize = 4096;

/// The addresses of the regions that are held now.
pub(crate) static HELD: RwLock<BTreeSet<usize>> = RwLock::new(BTreeSet::new());

/// A region that is being filled. Its bytes mean nothing until they are written.
#[derive(Debug)]
pub struct Region(Mapping);

/// A filled region, which is never written again.
#[derive(Debug)]
pub struct Discardable {
    mapping: Mapping,
    filled_bytes: usize,
    /// For each page, where it has a byte that is not zero, and that byte. A page without one cannot lose anything.
    witnesses: Vec<Option<(u16, u8)>>,
    holders: Mutex<Holders>,
}

#[derive(Debug, Default)]
struct Holders {
    count: usize,
    /// A socket may refer to its pages for as long as it likes.
    was_held: bool,
}

/// Bytes that stay until this is dropped.
#[derive(Debug)]
pub struct Held {
    region: Arc<Discardable>,
    range: Range<usize>,
}

/// The memory that the kernel cannot take back now, in the whole process.
pub fn held_bytes() -> usize {
    HELD.read().len() * REGION_BYTES
}

impl Region {
    /// `None` if the system has no address space to give.
    pub fn new() -> Option<Self> {
        Mapping::new(REGION_BYTES, REGION_BYTES).map(Self)
    }

    /// Offers it to the kernel. `None` if that kernel would never take it.
    pub fn offer(self, filled_bytes: usize) -> Option<Discardable> {
        let witness = |page: &[u8]| {
            let at = page.iter().position(|byte| *byte != 0)?;
            Some((at as u16, page[at]))
        };
        let witnesses = self[..filled_bytes].chunks(PAGE_BYTES).map(witness).collect();
        let region =
            Discardable { mapping: self.0, filled_bytes, witnesses, holders: Mutex::default() };
        region.advise(os::OFFER_PAGES).then_some(region)
    }
}

impl Discardable {
    /// `None` if the kernel has taken a part of `range`.
    ///
    /// # Panics
    /// If `range` reaches beyond what was filled.
    pub fn hold(self: &Arc<Self>, range: Range<usize>) -> Option<Held> {
        assert!(range.start <= range.end && range.end <= self.filled_bytes, "it was not filled");
        let mut holders = self.holders.lock();
        *holders = Holders { count: holders.count + 1, was_held: true };
        if holders.count == 1 {
            HELD.write().insert(self.mapping.start().addr());
        }
        drop(holders);
        let mut pages = range.start / PAGE_BYTES..range.end.div_ceil(PAGE_BYTES);
        let held = Held { region: Arc::clone(self), range };
        pages.all(|page| self.touch(page)).then_some(held)
    }

    /// Makes a page dirty, which takes the offer back. False if it was discarded before.
    fn touch(&self, page: usize) -> bool {
        let Some((at, byte)) = self.witnesses[page] else { return true };
        let place = self.mapping.start().wrapping_add(page * PAGE_BYTES + usize::from(at));
        #[expect(unsafe_code, reason = "only a write tells the kernel that a page is needed")]
        // SAFETY: the byte is mapped, and no write changes its value, so those who read it meanwhile see the same either way.
        let witness = unsafe { AtomicU8::from_ptr(place) };
        // The compiler must not learn that the new value is the old one, or it might only read.
        let again = std::hint::black_box(byte);
        witness.compare_exchange(byte, again, Ordering::SeqCst, Ordering::SeqCst).is_ok()
    }

    /// The memory, to be filled again. That is cheaper than new memory. `None` if it was ever held.
    pub fn into_region(self) -> Option<Region> {
        (!self.holders.into_inner().was_held).then_some(Region(self.mapping))
    }

    /// Only while nobody holds it.
    fn advise(&self, advice: Option<Advice>) -> bool {
        let Some(advice) = advice else { return false };
        #[expect(unsafe_code, reason = "the only way to offer memory")]
        // SAFETY: the range is this mapping, and no reference to its bytes exists. The next one is made only after `touch` has found them.
        unsafe {
            rustix::mm::madvise(self.mapping.start().cast(), REGION_BYTES, advice).is_ok()
        }
    }

    /// Does what the kernel does when it needs the memory, unless somebody holds it. For tests.
    pub fn discard(&self) {
        let holders = self.holders.lock();
        if holders.count == 0 {
            self.advise(os::DISCARD_PAGES);
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let mut holders = self.region.holders.lock();
        holders.count -= 1;
        if holders.count == 0 {
            HELD.write().remove(&self.region.mapping.start().addr());
            self.region.advise(os::OFFER_PAGES);
        }
    }
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        let start = self.region.mapping.start().wrapping_add(self.range.start);
        #[expect(unsafe_code, reason = "the rest of the region may change at any moment")]
        // SAFETY: the range is mapped. Its pages are dirty or all zeros, and are not offered again while this exists.
        unsafe {
            std::slice::from_raw_parts(start, self.range.len())
        }
    }
}

impl Deref for Region {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl DerefMut for Region {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.0
    }
}

#[cfg(test)]
#[cfg(all(target_os = "linux", not(feature = "portable-io")))]
mod tests {
    use super::*;

    /// Four pages, of which the second is all zeros and the third begins with them.
    fn offered() -> (Arc<Discardable>, Vec<u8>) {
        let mut bytes = vec![7; 4 * PAGE_BYTES];
        bytes[PAGE_BYTES..3 * PAGE_BYTES - 1].fill(0);
        let mut region = Region::new().unwrap();
        region[..bytes.len()].copy_from_slice(&bytes);
        (Arc::new(region.offer(bytes.len()).unwrap()), bytes)
    }

    /// Has the kernel reclaim what it may of these bytes, as it would under pressure.
    fn page_out(region: &Discardable, range: Range<usize>) {
        let start = region.mapping.start().wrapping_add(range.start);
        #[expect(unsafe_code, reason = "the kernel's own way to reclaim")]
        // SAFETY: the range is mapped, and only pages that are on offer lose their bytes.
        unsafe { rustix::mm::madvise(start.cast(), range.len(), Advice::LinuxPageOut) }.unwrap();
    }

    #[test]
    fn the_kernel_takes_what_is_offered_and_leaves_what_is_held() {
        let (region, bytes) = offered();
        let held = region.hold(0..bytes.len()).unwrap();
        page_out(&region, 0..REGION_BYTES);
        assert!(held.as_ref() == bytes && held_bytes() >= REGION_BYTES);
        drop(held);
        // The kernel passes over a page that is still on another processor's list of recent changes.
        let is_taken = (0..100).any(|_| {
            page_out(&region, 0..REGION_BYTES);
            region.hold(0..bytes.len()).is_none()
        });
        assert!(is_taken);
    }

    #[test]
    fn the_loss_of_any_page_that_is_not_all_zeros_is_noticed() {
        let (region, _) = offered();
        region.discard();
        let is_there = |page| region.hold(page * PAGE_BYTES..page * PAGE_BYTES + 1).is_some();
        assert_eq!([0, 1, 2, 3].map(is_there), [false, true, false, false]);
    }

    #[test]
    fn only_memory_that_was_never_held_is_filled_again() {
        let is_reusable = |region| Arc::<Discardable>::into_inner(region).unwrap().into_region();
        assert!(is_reusable(offered().0).is_some());
        let (region, _) = offered();
        drop(region.hold(0..1));
        assert!(is_reusable(region).is_none());
    }
}
