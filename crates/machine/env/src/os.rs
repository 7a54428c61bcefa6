//! The calls that only Linux has, and what other systems do instead. Both modules have the same items.

#[cfg(all(target_os = "linux", not(feature = "portable-io")))]
mod linux;
#[cfg(all(target_os = "linux", not(feature = "portable-io")))]
pub(crate) use linux::*;

#[cfg(not(all(target_os = "linux", not(feature = "portable-io"))))]
mod portable;
#[cfg(not(all(target_os = "linux", not(feature = "portable-io"))))]
pub(crate) use portable::*;
