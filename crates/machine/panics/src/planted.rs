//! Lets a test provoke a panic in a running node. A release build has none of this.

use std::ffi::OsString;
use std::fs;
use std::sync::LazyLock;

static FILE: LazyLock<Option<OsString>> =
    LazyLock::new(|| std::env::var_os("THALWEG_PLANTED_PANIC"));

/// Panics once if the file that `THALWEG_PLANTED_PANIC` names holds a part of `place`, and removes that file.
#[inline]
#[track_caller]
pub fn planted(place: &str) {
    if cfg!(debug_assertions) && take(place) {
        panic!("planted in {place}");
    }
}

fn take(place: &str) -> bool {
    let Some(file) = &*FILE else { return false };
    let is_wanted = |part: String| !part.is_empty() && place.contains(&part);
    fs::read_to_string(file).is_ok_and(is_wanted) && fs::remove_file(file).is_ok()
}
