//! The connections whose clients have not taken their responses yet.
//!
//! A response holds copies of its records, and a client that has stopped reading could fetch them long after they were erased. So an
//! erasure *recalls* these connections: each either sends what it has, or is closed once it stalls.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

#[derive(Debug, Default)]
pub struct Recalls(Mutex<Entries>);

/// All entries between two recalls share one flag, so its references count them.
#[derive(Debug, Default)]
struct Entries {
    current: Arc<AtomicBool>,
    recalled: Vec<Weak<AtomicBool>>,
}

/// A connection holds it while it has unsent bytes. One whose socket takes a response at once never gets one.
#[derive(Debug)]
pub(crate) struct Recallable(Arc<AtomicBool>);

impl Recalls {
    pub(crate) fn enter(&self) -> Recallable {
        Recallable(Arc::clone(&self.0.lock().current))
    }

    /// Recalls the connections that have unsent bytes now.
    pub fn recall(&self) {
        let mut entries = self.0.lock();
        let earlier = std::mem::take(&mut entries.current);
        earlier.store(true, Ordering::Relaxed);
        entries.recalled.retain(|it| it.strong_count() > 0);
        entries.recalled.push(Arc::downgrade(&earlier));
    }

    /// The recalled connections that still have unsent bytes.
    pub fn recalled_count(&self) -> usize {
        self.0.lock().recalled.iter().map(Weak::strong_count).sum()
    }
}

impl Recallable {
    pub(crate) fn is_recalled(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
