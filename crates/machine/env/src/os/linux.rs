//! What Linux offers beyond POSIX, for files, memory and sockets.

mod files;
mod send;

use rustix::mm::Advice;

pub(crate) use files::*;
pub use send::{is_sendable, send, send_before};

/// Asks for huge pages.
pub(crate) const HUGE_PAGES: Option<Advice> = Some(Advice::LinuxHugepage);

/// Forbids huge pages.
pub(crate) const SMALL_PAGES: Option<Advice> = Some(Advice::LinuxNoHugepage);

/// Provides pages now, and not at their first use.
pub(crate) const PROVIDE_PAGES: Option<Advice> = Some(Advice::LinuxPopulateWrite);

/// Lets the kernel discard each page until it is written again.
pub(crate) const OFFER_PAGES: Option<Advice> = Some(Advice::LinuxFree);

/// Discards pages at once.
pub(crate) const DISCARD_PAGES: Option<Advice> = Some(Advice::LinuxDontNeed);
