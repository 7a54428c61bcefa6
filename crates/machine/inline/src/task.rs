//! A future that other threads may poll too, one at a time.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread;

use parking_lot::Mutex;
use tokio::runtime::Handle;

use crate::scope::{self, Pollable};

/// Calls a function until it is ready, like [`std::future::poll_fn`]. Its result, its panic and its drop always happen at home.
pub struct Task<T>(Arc<Shared<T>>);

/// What a poll waits with.
#[derive(Debug, Clone, Copy)]
pub struct Wakers<'a> {
    /// Leads to a poll at home. Use it for sockets, and for work that is too long for another thread.
    pub home: &'a Waker,
    /// Leads to an inline poll where possible, and otherwise to one at home.
    pub inline: &'a Waker,
    /// Whether this poll is inline.
    pub is_inline: bool,
}

struct Shared<T> {
    /// Locked during a poll. `None` once the task is dropped.
    work: Mutex<Option<Work<T>>>,
    /// A poll was skipped because another was running. That one wakes the task at home when it ends.
    missed: AtomicBool,
    home: Mutex<Waker>,
    /// Lets inline polls use the home's timers.
    runtime: Handle,
}

type PollFn<T> = Box<dyn FnMut(Wakers<'_>) -> Poll<T> + Send>;

struct Work<T> {
    poll: PollFn<T>,
    outcome: Option<thread::Result<T>>,
    is_done: bool,
}

impl<T: Send + 'static> Task<T> {
    /// # Panics
    ///
    /// When called outside a tokio runtime.
    pub fn new(poll: impl FnMut(Wakers<'_>) -> Poll<T> + Send + 'static) -> Self {
        Self(Arc::new(Shared {
            work: Mutex::new(Some(Work { poll: Box::new(poll), outcome: None, is_done: false })),
            missed: AtomicBool::new(false),
            home: Mutex::new(Waker::noop().clone()),
            runtime: Handle::current(),
        }))
    }
}

impl<T: Send + 'static> Shared<T> {
    /// Never waits: if another thread has the work, the task is polled at home afterwards.
    fn with_work<R>(&self, action: impl FnOnce(&mut Work<T>) -> Option<R>) -> Option<R> {
        let mut work = self.work.try_lock().or_else(|| {
            // Both sides swap. So either the holder sees the flag, or the second attempt sees that it has left.
            self.missed.swap(true, Ordering::AcqRel);
            self.work.try_lock()
        })?;
        let result = work.as_mut().and_then(action);
        drop(work);
        if self.missed.swap(false, Ordering::AcqRel) {
            self.wake_home();
        }
        result
    }
}

impl<T> Work<T> {
    fn poll(&mut self, wakers: Wakers<'_>) {
        if self.is_done {
            return;
        }
        self.outcome = match catch_unwind(AssertUnwindSafe(|| (self.poll)(wakers))) {
            Ok(Poll::Pending) => return,
            Ok(Poll::Ready(result)) => Some(Ok(result)),
            Err(panic) => Some(Err(panic)),
        };
        self.is_done = true;
    }
}

impl<T: Send + 'static> Future for Task<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let (home, inline) = (context.waker(), &Waker::from(Arc::clone(&self.0)));
        self.0.home.lock().clone_from(home);
        let outcome = self.0.with_work(|work| {
            work.poll(Wakers { home, inline, is_inline: false });
            work.outcome.take()
        });
        match outcome {
            None => Poll::Pending,
            Some(Ok(result)) => Poll::Ready(result),
            Some(Err(panic)) => resume_unwind(panic),
        }
    }
}

impl<T> Drop for Task<T> {
    /// Waits for a running inline poll, so that none outlives the runtime.
    fn drop(&mut self) {
        let work = self.0.work.lock().take();
        drop(work);
    }
}

impl<T: Send + 'static> Pollable for Shared<T> {
    fn poll_inline(self: Arc<Self>) {
        let _runtime = self.runtime.enter();
        let home = self.home.lock().clone();
        let inline = Waker::from(Arc::clone(&self));
        let done = self.with_work(|work| {
            work.poll(Wakers { home: &home, inline: &inline, is_inline: true });
            work.is_done.then_some(())
        });
        if done.is_some() {
            self.wake_home();
        }
    }

    fn wake_home(&self) {
        let home = self.home.lock().clone();
        home.wake();
    }
}

impl<T: Send + 'static> Wake for Shared<T> {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !scope::adopt(self) {
            self.wake_home();
        }
    }
}
