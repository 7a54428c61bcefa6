//! What Linux offers beyond POSIX, for files and memory.

mod files;
mod page_cache;

use rustix::mm::Advice;

pub(crate) use files::*;
pub(crate) use page_cache::{cached_bytes, start_loading};

/// Asks for huge pages.
pub(crate) const HUGE_PAGES: Option<Advice> = Some(Advice::LinuxHugepage);
