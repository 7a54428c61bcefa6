//! One value for each user, which lasts as long as one of that user's calls holds it.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

#[derive(Debug)]
pub(super) struct PerUser<T>(Mutex<HashMap<Arc<str>, Weak<T>>>);

impl<T> Default for PerUser<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> PerUser<T> {
    /// Calls `make` if the user has no value.
    pub(super) fn get(&self, user: &Arc<str>, make: impl FnOnce() -> T) -> Arc<T> {
        let mut values = self.0.lock();
        if let Some(value) = values.get(user).and_then(Weak::upgrade) {
            return value;
        }
        // Users without calls are forgotten before the table would grow.
        if values.len() == values.capacity() {
            values.retain(|_, value| value.strong_count() > 0);
        }
        let value = Arc::new(make());
        values.insert(Arc::clone(user), Arc::downgrade(&value));
        value
    }
}
