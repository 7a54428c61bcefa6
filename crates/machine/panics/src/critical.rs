//! Work that a node cannot go on without.

use std::future::poll_fn;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::task::{Poll, Waker};
use std::thread;

use crate::{hook, planted};

/// The first essential task that has returned, and the task that waits for that.
static ENDED: OnceLock<&str> = OnceLock::new();
static WAITING: Mutex<Option<Waker>> = Mutex::new(None);

/// Ends the process if a panic unwinds through it. Make it after taking a lock, so that the lock is never released.
#[derive(Debug)]
#[must_use = "it guards only as long as it lives"]
pub struct Critical<'a> {
    name: &'a str,
    /// A request that has panicked may enter critical work while it cleans up.
    was_panicking: bool,
}

impl<'a> Critical<'a> {
    /// `name` completes "process is exiting because ... has failed".
    #[inline]
    pub fn enter(name: &'a str) -> Self {
        let critical = Self { name, was_panicking: thread::panicking() };
        planted(name);
        critical
    }
}

impl Drop for Critical<'_> {
    #[inline]
    fn drop(&mut self) {
        if thread::panicking() && !self.was_panicking && hook::is_installed() {
            hook::exit(format_args!("{} has failed", self.name));
        }
    }
}

/// Runs a task whose panic ends the process. The task may finish, or be aborted.
pub fn critical<F: Future>(name: &'static str, task: F) -> impl Future<Output = F::Output> {
    let mut task = Box::pin(task);
    poll_fn(move |context| {
        let _critical = Critical::enter(name);
        task.as_mut().poll(context)
    })
}

/// Like [`critical`], for a task that must not finish before the node shuts down.
pub fn essential<F: Future>(name: &'static str, task: F) -> impl Future<Output = F::Output> {
    let task = critical(name, task);
    async move {
        let output = task.await;
        note_end(name);
        output
    }
}

fn note_end(name: &'static str) {
    if hook::is_installed() && ENDED.set(name).is_ok() {
        let waiting = WAITING.lock().unwrap_or_else(PoisonError::into_inner).take();
        waiting.into_iter().for_each(Waker::wake);
    }
}

/// Resolves with the name of the first [`essential`] task that finishes. Only one task of a process may wait for this.
pub async fn ended() -> &'static str {
    poll_fn(|context| {
        *WAITING.lock().unwrap_or_else(PoisonError::into_inner) = Some(context.waker().clone());
        ENDED.get().map_or(Poll::Pending, |name| Poll::Ready(*name))
    })
    .await
}
