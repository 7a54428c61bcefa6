//! Memory that the kernel takes back when anybody needs it, as it does the page cache (`MADV_FREE`).
//!
//! The kernel may discard any page that was not written since it was offered, and such a page then reads as zeros. So one byte that is not
//! zero is noted for each page. To hold a page is to write that byte again, atomically and only if it is still there.
//!
//! Unlike a page of the page cache, a discarded page never comes back from a disk. Whatever is held is thus exactly what was put there (D2).
//!
//! The pages are small ones. A reader or a socket that holds one byte of a huge page would hold all of it, and some kernels discard a huge
//! page although it was written after the offer.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Deref, DerefMut, Range};
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};

use parking_lot::{Mutex, RwLock};
use rustix::mm::Advice;

use crate::mapping::Mapping;
use crate::os;
pub use crate::os::{is_sendable, send, send_before};

/// The smallest page of any machine. A larger page only has several witnesses, which it loses together.
const PAGE_BYTES: usize = 4096;

/// The largest small page of any machine. Advice is given for multiples of it.
const GRAIN_BYTES: usize = 64 << 10;

/// Addresses are taken from the system in pieces of this size, because a process may have only 65,530 mappings.
const ARENA_BYTES: usize = 16 << 20;

/// Where each arena begins and ends.
static ARENAS: RwLock<BTreeMap<usize, usize>> = RwLock::new(BTreeMap::new());

/// A source of [`Pages`].
#[derive(Debug, Default)]
pub struct Pool {
    /// The newest arena, and how much of it was given out.
    open: Mutex<Option<(Arc<Arena>, usize)>>,
    /// Whole grains that may be filled again, oldest first.
    spare: Mutex<VecDeque<Pages>>,
    held_bytes: Arc<AtomicUsize>,
    never_offers: bool,
}

/// No part that a reader has held is given out again, because a socket may refer to its pages for as long as it likes.
#[derive(Debug)]
struct Arena {
    mapping: Mapping,
    /// The pool's counter.
    held_bytes: Arc<AtomicUsize>,
    offer: Option<Advice>,
}

/// Memory that is being filled. It is aligned for direct I/O, and its bytes mean nothing until they are written.
#[derive(Debug)]
pub struct Pages {
    arena: Arc<Arena>,
    place: Range<usize>,
}

/// Filled pages, which are never written again.
#[derive(Debug)]
pub struct Discardable {
    pages: Pages,
    /// For each page, where it has a byte that is not zero, and that byte. A page without one cannot lose anything.
    witnesses: Vec<Option<(u16, u8)>>,
    holders: Mutex<Holders>,
}

#[derive(Debug, Default)]
struct Holders {
    count: usize,
    /// Covers all that was held since the count was last zero.
    span: Range<usize>,
    has_had_reader: bool,
}

/// Bytes that stay until this is dropped.
#[derive(Debug)]
pub struct Held {
    memory: Arc<Discardable>,
    range: Range<usize>,
}

/// Whether this system takes back what is offered. Elsewhere, a [`Discardable`] stays until it is dropped.
pub fn is_supported() -> bool {
    static IS_SUPPORTED: LazyLock<bool> = LazyLock::new(|| {
        let pages = Pool::default().take(1);
        pages.is_some_and(|pages| pages.advise(0..1, os::OFFER_PAGES))
    });
    *IS_SUPPORTED
}

/// Whether these bytes come from a [`Pool`].
#[cfg(all(target_os = "linux", not(feature = "portable-io")))]
pub(crate) fn contains(bytes: &[u8]) -> bool {
    let address = bytes.as_ptr().addr();
    ARENAS.read().range(..=address).next_back().is_some_and(|(_, end)| address < *end)
}

impl Pool {
    /// For tests that expect hits: some machines take offered pages although they have free ones.
    pub fn that_never_offers() -> Self {
        Self { never_offers: true, ..Self::default() }
    }

    /// `None` if the system has no address space to give.
    pub fn take(&self, bytes: usize) -> Option<Pages> {
        let taken = bytes.max(1).next_multiple_of(GRAIN_BYTES);
        let mut open = self.open.lock();
        let (arena, start) = match open.take() {
            Some((arena, used)) if used + taken <= arena.mapping.bytes() => (arena, used),
            // A system that cannot discard a part of a mapping frees only whole ones.
            _ => (self.new_arena(os::DISCARD_PAGES.map_or(taken, |_| taken.max(ARENA_BYTES)))?, 0),
        };
        *open = Some((Arc::clone(&arena), start + taken));
        drop(open);
        let pages = Pages { arena, place: start..start + bytes };
        // One call is cheaper than a fault for each page.
        pages.advise_exactly(0..bytes, os::PROVIDE_PAGES);
        Some(pages)
    }

    fn new_arena(&self, bytes: usize) -> Option<Arc<Arena>> {
        let mapping = Mapping::of_small_pages(bytes)?;
        let start = mapping.start().addr();
        ARENAS.write().insert(start, start + mapping.bytes());
        let offer = os::OFFER_PAGES.filter(|_| !self.never_offers);
        Some(Arc::new(Arena { mapping, held_bytes: Arc::clone(&self.held_bytes), offer }))
    }

    /// Keeps memory that no reader has held for [`Pool::take_spare`], and frees any other.
    pub fn recycle(&self, memory: Discardable) {
        let Discardable { mut pages, holders, .. } = memory;
        if holders.into_inner().has_had_reader {
            return;
        }
        pages.place = in_grains(&pages.place);
        let mut spare = self.spare.lock();
        match spare.back_mut() {
            Some(last)
                if last.at(last.place.len()) == pages.at(0)
                    && Arc::ptr_eq(&last.arena, &pages.arena) =>
            {
                last.place.end = std::mem::take(&mut pages.place).end;
            }
            _ => spare.push_back(pages),
        }
    }

    /// Between `least` and `most` bytes of recycled memory, which is cheaper than new memory. The newest spare is left to grow until it
    /// has `most`, or else the pieces would become ever smaller.
    pub fn take_spare(&self, least: usize, most: usize) -> Option<Pages> {
        let mut spare = self.spare.lock();
        while spare.front()?.place.len() < most {
            spare.get(1)?;
            if let Some(pages) = spare.pop_front().filter(|it| it.place.len() >= least) {
                return Some(pages);
            }
        }
        let front = spare.front_mut()?;
        let start = front.place.start;
        front.place.start += most.next_multiple_of(GRAIN_BYTES);
        Some(Pages { arena: Arc::clone(&front.arena), place: start..start + most })
    }

    pub fn free_spare(&self) {
        self.spare.lock().clear();
    }

    /// The memory that is held, and that the kernel therefore cannot take back.
    pub fn held_bytes(&self) -> usize {
        self.held_bytes.load(Ordering::Relaxed)
    }
}

impl Drop for Arena {
    fn drop(&mut self) {
        ARENAS.write().remove(&self.mapping.start().addr());
    }
}

impl Pages {
    /// Keeps the first `bytes`, and leaves nothing of earlier contents behind them.
    pub fn truncate(&mut self, bytes: usize) {
        self.place = in_grains(&self.place);
        let (page_end, end) = (bytes.next_multiple_of(PAGE_BYTES), self.place.len());
        // The advice is refused where pages are larger.
        let is_discarded = self.advise_exactly(page_end..end, os::DISCARD_PAGES);
        self[bytes..if is_discarded { page_end } else { end }].fill(0);
        self.place.end = self.place.start + bytes;
    }

    /// Ends the filling. They are offered to the kernel whenever nobody holds any of them.
    pub fn seal(self) -> Held {
        let witness = |page: &[u8]| {
            let at = page.iter().position(|byte| *byte != 0)?;
            Some((at as u16, page[at]))
        };
        let (witnesses, range) = (self.chunks(PAGE_BYTES).map(witness).collect(), 0..self.len());
        let span = in_grains(&range);
        self.arena.held_bytes.fetch_add(span.len(), Ordering::Relaxed);
        let holders = Mutex::new(Holders { count: 1, span, has_had_reader: false });
        Held { memory: Arc::new(Discardable { pages: self, witnesses, holders }), range }
    }

    fn at(&self, place: usize) -> *mut u8 {
        self.arena.mapping.start().wrapping_add(self.place.start + place)
    }

    /// Advises on all grains that `range` touches.
    fn advise(&self, range: Range<usize>, advice: Option<Advice>) -> bool {
        self.advise_exactly(in_grains(&range), advice)
    }

    /// Only while no reference to these bytes exists.
    fn advise_exactly(&self, range: Range<usize>, advice: Option<Advice>) -> bool {
        let Some(advice) = advice else { return false };
        #[expect(unsafe_code, reason = "the only way to offer memory")]
        // SAFETY: the range lies in grains that belong to this value alone. After an offer, a reference is made only once `touch` has
        // found the bytes.
        unsafe {
            rustix::mm::madvise(self.at(range.start).cast(), range.len(), advice).is_ok()
        }
    }
}

fn in_grains(range: &Range<usize>) -> Range<usize> {
    range.start / GRAIN_BYTES * GRAIN_BYTES..range.end.next_multiple_of(GRAIN_BYTES)
}

impl Drop for Pages {
    fn drop(&mut self) {
        self.advise(0..self.place.len(), os::DISCARD_PAGES);
    }
}

impl Deref for Pages {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        #[expect(unsafe_code, reason = "the rest of the arena belongs to others")]
        // SAFETY: the bytes are mapped and belong to this value alone. A recycled page is on offer until it is written, and nobody reads it before.
        unsafe {
            std::slice::from_raw_parts(self.at(0), self.place.len())
        }
    }
}

impl DerefMut for Pages {
    fn deref_mut(&mut self) -> &mut [u8] {
        #[expect(unsafe_code, reason = "the rest of the arena belongs to others")]
        // SAFETY: as above, and borrowed exclusively.
        unsafe {
            std::slice::from_raw_parts_mut(self.at(0), self.place.len())
        }
    }
}

impl Discardable {
    pub fn bytes(&self) -> usize {
        self.pages.place.len()
    }

    /// `None` if the kernel has taken a part of `range`.
    ///
    /// # Panics
    /// If `range` reaches beyond the pages.
    pub fn hold(self: &Arc<Self>, range: Range<usize>) -> Option<Held> {
        assert!(range.start <= range.end && range.end <= self.bytes(), "it was not filled");
        let (mut holders, mut span) = (self.holders.lock(), in_grains(&range));
        if holders.count > 0 {
            span = span.start.min(holders.span.start)..span.end.max(holders.span.end);
        }
        self.pages.arena.held_bytes.fetch_add(span.len() - holders.span.len(), Ordering::Relaxed);
        *holders = Holders { count: holders.count + 1, span, has_had_reader: true };
        drop(holders);
        let mut pages = range.start / PAGE_BYTES..range.end.div_ceil(PAGE_BYTES);
        let held = Held { memory: Arc::clone(self), range };
        pages.all(|page| self.touch(page)).then_some(held)
    }

    /// Makes a page dirty, which takes the offer back. False if it was discarded before.
    fn touch(&self, page: usize) -> bool {
        let Some((witness, byte)) = self.witness(page) else { return true };
        // The compiler must not learn that the new value is the old one, or it might only read.
        let again = std::hint::black_box(byte);
        witness.compare_exchange(byte, again, Ordering::SeqCst, Ordering::SeqCst).is_ok()
    }

    /// Whether the kernel has taken the first page. It usually takes the others at the same time.
    pub fn seems_lost(&self) -> bool {
        self.witness(0).is_some_and(|(witness, byte)| witness.load(Ordering::Relaxed) != byte)
    }

    fn witness(&self, page: usize) -> Option<(&AtomicU8, u8)> {
        let (at, byte) = (*self.witnesses.get(page)?)?;
        let place = self.pages.at(page * PAGE_BYTES + usize::from(at));
        #[expect(unsafe_code, reason = "only a write tells the kernel that a page is needed")]
        // SAFETY: the byte is mapped, and no write changes its value, so those who read it meanwhile see the same either way.
        let witness = unsafe { AtomicU8::from_ptr(place) };
        Some((witness, byte))
    }

    /// Does what the kernel does when it needs the memory, unless somebody holds it. For tests.
    pub fn discard(&self) {
        let holders = self.holders.lock();
        if holders.count == 0 {
            self.pages.advise(0..self.bytes(), os::DISCARD_PAGES);
        }
    }
}

impl Held {
    pub fn memory(&self) -> Arc<Discardable> {
        Arc::clone(&self.memory)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let Discardable { pages, holders, .. } = &*self.memory;
        let mut holders = holders.lock();
        holders.count -= 1;
        if holders.count == 0 {
            let span = std::mem::take(&mut holders.span);
            pages.arena.held_bytes.fetch_sub(span.len(), Ordering::Relaxed);
            pages.advise(span, pages.arena.offer);
        }
    }
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        #[expect(unsafe_code, reason = "the other pages may change at any moment")]
        // SAFETY: the range is mapped. Its pages are dirty or all zeros, and are not offered again while this exists.
        unsafe {
            std::slice::from_raw_parts(self.memory.pages.at(self.range.start), self.range.len())
        }
    }
}

#[cfg(test)]
#[cfg(all(target_os = "linux", not(feature = "portable-io")))]
mod tests {
    use super::*;

    fn offered(pool: &Pool, bytes: &[u8]) -> Arc<Discardable> {
        let mut pages = pool.take(bytes.len()).unwrap();
        pages.copy_from_slice(bytes);
        pages.seal().memory()
    }

    /// Has the kernel reclaim what it may, as it would under pressure, until `range` is gone.
    fn is_taken(memory: &Arc<Discardable>, range: Range<usize>) -> bool {
        // The kernel passes over a page that is still on another processor's list of recent changes.
        (0..100).any(|_| {
            assert!(memory.pages.advise(0..memory.bytes(), Some(Advice::LinuxPageOut)));
            memory.hold(range.clone()).is_none()
        })
    }

    #[test]
    fn the_kernel_takes_what_is_offered_and_leaves_only_what_is_held() {
        let (pool, bytes) = (Pool::default(), vec![7; 4 << 20]);
        let memory = offered(&pool, &bytes);
        let held = memory.hold(GRAIN_BYTES + 1..2 * GRAIN_BYTES).unwrap();
        assert_eq!(pool.held_bytes(), GRAIN_BYTES);
        assert!(is_taken(&memory, 2 * GRAIN_BYTES..16 * GRAIN_BYTES), "the neighbours stay");
        assert!(held.as_ref() == &bytes[..GRAIN_BYTES - 1]);
        drop(held);
        assert_eq!(pool.held_bytes(), 0);
        assert!(is_taken(&memory, GRAIN_BYTES..2 * GRAIN_BYTES));
    }

    #[test]
    fn no_huge_page_can_back_them() {
        let memory = offered(&Pool::default(), &[1]);
        let maps = std::fs::read_to_string("/proc/self/smaps").unwrap();
        let holds_it = |line: &str| {
            let (start, rest) = line.split_once('-')?;
            let address = |text| usize::from_str_radix(text, 16).ok();
            let mapped = address(start)?..address(rest.split_once(' ')?.0)?;
            Some(mapped.contains(&memory.pages.at(0).addr()))
        };
        let mut lines = maps.lines().skip_while(|line| holds_it(line) != Some(true));
        let flags = lines.find(|line| line.starts_with("VmFlags:")).unwrap();
        let has_huge_pages = std::path::Path::new("/sys/kernel/mm/transparent_hugepage").exists();
        assert_eq!(flags.contains(" nh"), has_huge_pages, "{flags}");
    }

    #[test]
    fn the_loss_of_any_page_that_is_not_all_zeros_is_noticed() {
        // Of four pages, the second is all zeros and the third begins with them.
        let mut bytes = vec![7; 4 * PAGE_BYTES];
        bytes[PAGE_BYTES..3 * PAGE_BYTES - 1].fill(0);
        let memory = offered(&Pool::default(), &bytes);
        assert!(!memory.seems_lost());
        memory.discard();
        assert!(memory.seems_lost());
        let is_there = |page| memory.hold(page * PAGE_BYTES..page * PAGE_BYTES + 1).is_some();
        assert_eq!([0, 1, 2, 3].map(is_there), [false, true, false, false]);
    }

    #[test]
    fn only_memory_that_no_reader_has_held_is_filled_again_and_neighbours_merge() {
        let pool = Pool::default();
        let all = [1, 2, 3].map(|byte| offered(&pool, &vec![byte; GRAIN_BYTES - 1]));
        let start = all[0].pages.at(0);
        drop(all[2].hold(0..1));
        all.into_iter().for_each(|it| pool.recycle(Arc::into_inner(it).unwrap()));
        assert!(pool.take_spare(1, 2 * GRAIN_BYTES + 1).is_none());
        let mut pages = pool.take_spare(1, GRAIN_BYTES + 10).unwrap();
        assert_eq!((pages.at(0), pages.len()), (start, GRAIN_BYTES + 10));
        assert!(pool.take_spare(1, 1).is_none());
        pages.truncate(5);
        pages.place.end = pages.place.start + 2 * GRAIN_BYTES;
        assert!(pages[5..].iter().all(|byte| *byte == 0), "earlier contents stay");
    }

    #[test]
    fn pages_are_freed_when_they_are_dropped_and_their_neighbours_stay() {
        let pool = Pool::default();
        let [one, two, three] = [1, 2, 3].map(|byte| offered(&pool, &[byte; 5_000]));
        let place = two.pages.at(0);
        drop(two);
        #[expect(unsafe_code, reason = "nothing refers to freed pages")]
        // SAFETY: the neighbours keep the arena mapped.
        let left = unsafe { place.read_volatile() };
        assert_eq!(left, 0);
        assert_eq!([one, three].map(|it| it.hold(4_999..5_000).unwrap().as_ref()[0]), [1, 3]);
    }
}
