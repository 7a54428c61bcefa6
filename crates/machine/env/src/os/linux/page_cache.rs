//! Linux's calls that look into the page cache and fill it.

use std::fs;
use std::num::NonZeroU64;
use std::ops::Range;

use memmap2::MmapOptions;
use rustix::fs::Advice;

/// Linux may cut a longer request to load pages.
const LOAD_BYTES_MAX: u64 = 128 << 10;

/// Unlike `cachestat`, `mincore` exists before Linux 6.5 and on overlays, and does not count pages that are still being read.
pub(crate) fn cached_bytes(file: &fs::File, positions: &Range<u64>) -> Option<u64> {
    let bytes = usize::try_from(positions.end.checked_sub(positions.start)?).ok()?;
    #[expect(unsafe_code, reason = "rustix lacks this call")]
    // SAFETY: nothing reads the mapping, so the file may change under it. The kernel writes one byte for each of its pages into `pages`.
    unsafe {
        let mapping = MmapOptions::new().offset(positions.start).len(bytes).map(file).ok()?;
        let page_bytes = usize::try_from(libc::sysconf(libc::_SC_PAGESIZE)).ok()?;
        let before = mapping.as_ptr().addr() % page_bytes;
        let (start, bytes) = (mapping.as_ptr().wrapping_sub(before), before + mapping.len());
        let mut pages = vec![0; bytes.div_ceil(page_bytes)];
        let outcome = libc::mincore(start.cast_mut().cast(), bytes, pages.as_mut_ptr());
        let cached = pages.iter().take_while(|page| *page & 1 == 1).count() * page_bytes;
        (outcome == 0).then_some(cached.min(bytes).saturating_sub(before) as u64)
    }
}

pub(crate) fn start_loading(file: &fs::File, positions: &Range<u64>) {
    for start in positions.clone().step_by(LOAD_BYTES_MAX as usize) {
        let bytes = NonZeroU64::new(LOAD_BYTES_MAX.min(positions.end - start));
        let _ = rustix::fs::fadvise(file, start, bytes, Advice::WillNeed);
    }
}
