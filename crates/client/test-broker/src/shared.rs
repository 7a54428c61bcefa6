//! What all nodes share: the state behind one lock, and the task that meets its deadlines.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use thalweg_kafka::faults::Faults;
use tokio::sync::watch;
use tokio::time::sleep_until;

use crate::call::Call;
use crate::options::Options;
use crate::state::State;

pub(crate) struct Shared {
    pub(crate) options: Options,
    /// The calls that are offered only up to some version.
    pub(crate) versions_max: Vec<(Call, i16)>,
    pub(crate) faults: Faults,
    state: Mutex<State>,
    /// Wakes waiting fetches and the timer.
    changed: watch::Sender<()>,
}

impl Shared {
    pub(crate) fn new(options: Options, versions_max: Vec<(Call, i16)>) -> Arc<Self> {
        let state = Mutex::new(State::new(&options));
        Arc::new(Self {
            options,
            versions_max,
            faults: Faults::default(),
            state,
            changed: watch::Sender::new(()),
        })
    }

    /// For a look at the state. Use [`change`](Self::change) for anything that a fetch or the timer must notice.
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.state.lock());
        self.changed.send_replace(());
        result
    }

    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Runs until it is dropped.
    pub(crate) async fn meet_deadlines(self: Arc<Self>) {
        let mut changes = self.changes();
        loop {
            let deadline = self.state().next_deadline();
            let due = async {
                match deadline {
                    Some(deadline) => sleep_until(deadline).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = due => self.change(State::handle_deadline),
                _ = changes.changed() => {}
            }
        }
    }
}
