//! Panics in tasks of the services: a broken invariant ends a task, and must end the run as well.

use std::cell::RefCell;
use std::panic::{self, PanicHookInfo};

thread_local! {
    static FIRST: RefCell<Option<String>> = const { RefCell::new(None) };
}

type Hook = Box<dyn Fn(&PanicHookInfo<'_>) + Send + Sync>;

/// Panics are heard on the thread that panics, until this is dropped.
pub(crate) struct Panics;

impl Panics {
    pub(crate) fn heard() -> Self {
        let before: Hook = panic::take_hook();
        panic::set_hook(Box::new(move |panicked| {
            let what = panicked.payload_as_str().unwrap_or("something that is no text");
            FIRST.with_borrow_mut(|first| {
                first.get_or_insert_with(|| format!("a task panicked: {what}"));
            });
            before(panicked);
        }));
        Self
    }
}

impl Drop for Panics {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            drop(panic::take_hook());
        }
        FIRST.take();
    }
}

/// The first one on this thread.
pub(crate) fn first() -> Option<String> {
    FIRST.with_borrow(Clone::clone)
}
