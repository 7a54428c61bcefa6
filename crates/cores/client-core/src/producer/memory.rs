//! The producer's budget of bytes, and the buffers that it uses again.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::{Bytes, BytesMut};

/// Spare buffers may take this share of the budget on top of it: one in four.
const SPARE_SHARE: usize = 4;

/// Cheap to clone.
#[derive(Clone)]
pub struct Memory(Arc<Pool>);

struct Pool {
    limit_bytes: usize,
    /// Only buffers of this size are kept.
    batch_bytes: usize,
    state: Mutex<State>,
    on_release: Box<dyn Fn() + Send + Sync>,
}

#[derive(Default)]
struct State {
    used_bytes: usize,
    spare: Vec<BytesMut>,
}

/// A part of the budget. Dropping it is the only way to give it back.
#[derive(Debug)]
pub(super) struct Charge {
    memory: Memory,
    bytes: usize,
}

/// A finished batch, behind all handles to its bytes.
struct Frozen {
    buffer: BytesMut,
    charge: Charge,
}

impl Memory {
    /// `on_release` is called whenever bytes return, on the thread that dropped them.
    pub fn new(
        limit_bytes: usize,
        batch_bytes: usize,
        on_release: impl Fn() + Send + Sync + 'static,
    ) -> Self {
        let on_release = Box::new(on_release);
        Self(Arc::new(Pool { limit_bytes, batch_bytes, state: Mutex::default(), on_release }))
    }

    pub fn used_bytes(&self) -> usize {
        self.state().used_bytes
    }

    pub(super) fn nothing(&self) -> Charge {
        Charge { memory: self.clone(), bytes: 0 }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Charge {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Raises the charge to `bytes` and gives a buffer of that size, if the budget allows it.
    pub(super) fn raise_to(&mut self, bytes: usize) -> Option<BytesMut> {
        let pool = &self.memory.0;
        let mut state = self.memory.state();
        let used_bytes = state.used_bytes - self.bytes + bytes;
        if used_bytes > pool.limit_bytes {
            return None;
        }
        state.used_bytes = used_bytes;
        let spare = if bytes == pool.batch_bytes { state.spare.pop() } else { None };
        drop(state);
        self.bytes = bytes;
        Some(spare.unwrap_or_else(|| BytesMut::with_capacity(bytes)))
    }

    /// Keeps the charge until the last handle to `buffer` is dropped.
    pub(super) fn freeze(self, buffer: BytesMut) -> Bytes {
        Bytes::from_owner(Frozen { buffer, charge: self })
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.memory.state().used_bytes -= self.bytes;
            (self.memory.0.on_release)();
        }
    }
}

impl AsRef<[u8]> for Frozen {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        let pool = &self.charge.memory.0;
        let mut state = self.charge.memory.state();
        if self.buffer.capacity() == pool.batch_bytes
            && state.spare.len() * pool.batch_bytes < pool.limit_bytes / SPARE_SHARE
        {
            state.spare.push(std::mem::take(&mut self.buffer));
        }
    }
}

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} bytes", self.used_bytes(), self.0.limit_bytes)
    }
}
