//! Cache misses that wait for a load: which readers to wake when it ends, and the error to give to the next read (O8).

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use thalweg_types::{Moment, ObjectId, Offset};
use tokio::sync::Notify;

use super::History;
use crate::error::TieredStorageError;

/// A failed load is not tried again for this long.
const PAUSE_MS: u64 = 500;

/// An error that no read has asked for is forgotten after this long.
const ERROR_MS: u64 = 30_000;

/// Each waiting miss has a task, so misses beyond this number are refused.
const WAITS_MAX: usize = 32_768;

#[derive(Debug, Default)]
pub(crate) struct Waits {
    waits: BTreeMap<(History, Offset), Wait>,
    tidied: Moment,
}

#[derive(Debug)]
enum Wait {
    Loading(Vec<Weak<Notify>>),
    Failed { error: TieredStorageError, manifest: ObjectId, at: Moment, is_reported: bool },
}

impl Waits {
    /// Notes a miss, and says whether the caller must start its load.
    pub(crate) fn join(
        &mut self,
        place: (History, Offset),
        newest: ObjectId,
        waker: &Arc<Notify>,
        now: Moment,
    ) -> Result<bool, TieredStorageError> {
        self.rewrite_next(now);
        let (waker, is_full) = (Arc::downgrade(waker), self.waits.len() >= WAITS_MAX);
        match self.waits.get_mut(&place) {
            Some(Wait::Loading(wakers)) => {
                wakers.retain(|other| other.strong_count() > 0 && !other.ptr_eq(&waker));
                wakers.push(waker);
                return Ok(false);
            }
            Some(Wait::Failed { error, manifest, at, is_reported }) => {
                // A newer fact may no longer lead to the object that was missing.
                let is_outdated = error.is_not_found() && manifest.name < newest.name;
                if !is_outdated && (!*is_reported || now.ms_since(*at) < PAUSE_MS) {
                    *is_reported = true;
                    return Err(error.clone());
                }
            }
            None if is_full => return Err(TieredStorageError::Busy),
            None => {}
        }
        self.waits.insert(place, Wait::Loading(vec![waker]));
        Ok(true)
    }

    /// Ends the load that used `manifest`, and returns the readers to wake.
    pub(crate) fn end(
        &mut self,
        place: (History, Offset),
        manifest: ObjectId,
        error: Option<TieredStorageError>,
        at: Moment,
    ) -> Vec<Weak<Notify>> {
        let failed = error.map(|error| Wait::Failed { error, manifest, at, is_reported: false });
        let ended = self.waits.remove(&place);
        self.waits.extend(failed.map(|failed| (place, failed)));
        if let Some(Wait::Loading(wakers)) = ended { wakers } else { Vec::new() }
    }

    fn rewrite_next(&mut self, now: Moment) {
        if now.ms_since(self.tidied) >= PAUSE_MS {
            self.waits.retain(|_, wait| match wait {
                Wait::Loading(_) => true,
                Wait::Failed { at, .. } => now.ms_since(*at) < ERROR_MS,
            });
            self.tidied = now;
        }
    }
}
