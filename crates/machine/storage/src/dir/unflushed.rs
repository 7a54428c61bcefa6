//! Brings the batches of `replicated` topics into the page cache, where they outlive the process.
//!
//! Even that write can hang, so the threads that append leave it to one of its own. The flusher cannot do it, because these batches must not
//! wait for other topics' flushes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Wake;

use parking_lot::{Condvar, Mutex};
use thalweg_types::{Offset, TopicIdPartition};

use super::{Inner, Shared};
use crate::error::{DirFailed, WriteError};

/// Wakes that thread.
#[derive(Debug, Default)]
pub(super) struct WriteWanted {
    is_set: Mutex<bool>,
    changed: Condvar,
}

impl WriteWanted {
    pub(super) fn set(&self) {
        *self.is_set.lock() = true;
        self.changed.notify_one();
    }

    fn wait(&self) {
        let mut is_set = self.is_set.lock();
        self.changed.wait_while(&mut is_set, |is_set| !std::mem::take(is_set));
    }
}

impl Wake for WriteWanted {
    fn wake(self: Arc<Self>) {
        self.set();
    }
}

impl Shared {
    /// Asks for the write. A dir without threads makes it at once, and returns whether it found space.
    pub(crate) fn write_unflushed_soon(&self) -> Result<bool, DirFailed> {
        if self.has_threads {
            self.observer.wake_for_append(Arc::clone(&self.unflushed).into());
            return Ok(false);
        }
        match self.write_unflushed() {
            Ok(_) => Ok(true),
            Err(WriteError::NoSpace) => Ok(false),
            Err(WriteError::Failed(failed)) => Err(failed),
        }
    }

    fn write_unflushed(&self) -> Result<(BTreeMap<TopicIdPartition, Offset>, u64), WriteError> {
        self.check_health()?;
        self.journal().write_unflushed().map_err(|error| {
            let error = self.classify("write to the journal", error);
            // The journal's blocks are allocated, but a copy-on-write file system needs new ones. The flusher tries until there are some.
            self.wake_flusher();
            error
        })
    }
}

impl Inner {
    pub(super) fn write_unflushed_forever(&self) {
        let shared = &self.shared;
        loop {
            shared.unflushed.wait();
            if shared.is_stopping() {
                return;
            }
            shared.observer.around_flush(&mut || {
                let Ok((covered, position)) = shared.write_unflushed() else { return };
                for (id, end_offset) in covered {
                    let Some(log) = self.logs.read().get(&id).cloned() else { continue };
                    if let Some(durable_end) = log.written(end_offset, position) {
                        shared.observer.flushed(&log, durable_end);
                    }
                }
                shared.report_room();
            });
        }
    }
}
