//! What Linux offers beyond POSIX, for files, memory and sockets.

mod files;
mod page_cache;

use rustix::mm::Advice;

pub(crate) use files::*;
pub use page_cache::send_before;
pub(crate) use page_cache::{cached_bytes, map, send_file, start_loading};

/// Asks for huge pages.
pub(crate) const HUGE_PAGES: Option<Advice> = Some(Advice::LinuxHugepage);
