//! Shares a scarce resource, such as the threads for filters, among users. One user cannot take all of it, or fill the queue for it.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use thalweg_rpc::Error;
use thalweg_types::{Caller, ErrorCode, Proof};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Unauthenticated clients are distinguished by their address.
type User = (Arc<str>, Option<IpAddr>);

pub(crate) struct Turns {
    all: Arc<Semaphore>,
    per_user: usize,
    /// Of the users who have a turn or wait for one.
    users: Mutex<HashMap<User, Weak<Semaphore>>>,
}

pub(crate) struct ThreadTurn {
    _permits: [Option<OwnedSemaphorePermit>; 2],
}

/// Tells work on another thread that nobody waits for it any more.
#[derive(Clone, Default)]
pub(crate) struct Abandoned(Arc<AtomicBool>);

struct AbandonOnDrop(Abandoned);

impl Turns {
    pub(crate) fn one_at_a_time() -> Self {
        Self::new(1, 1)
    }

    /// Allows one more turn in total than a single user may have, so that one is always left for others.
    pub(crate) fn with_spare(per_user: usize) -> Self {
        Self::new(per_user, per_user + 1)
    }

    fn new(per_user: usize, in_all: usize) -> Self {
        Self { all: Arc::new(Semaphore::new(in_all)), per_user, users: Mutex::default() }
    }

    pub(crate) async fn take(&self, caller: &Caller) -> ThreadTurn {
        let own = self.queue_of(caller).acquire_owned().await.ok();
        ThreadTurn { _permits: [own, Arc::clone(&self.all).acquire_owned().await.ok()] }
    }

    /// Runs `work` on a blocking thread, in its caller's turn. Long work must end when it is [`Abandoned`].
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        caller: &Caller,
        work: impl FnOnce(&Abandoned) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (turn, abandoned) = (self.take(caller).await, Abandoned::default());
        let _waiting = AbandonOnDrop(abandoned.clone());
        let done = tokio::task::spawn_blocking(move || (work(&abandoned), turn).0).await;
        done.map_err(|_| ErrorCode::UnknownServerError.into())
    }

    fn queue_of(&self, Caller { identity, peer, .. }: &Caller) -> Arc<Semaphore> {
        let address = peer.filter(|_| identity.proof == Proof::None).map(|peer| peer.ip());
        let (user, mut users) = ((Arc::clone(&identity.principal), address), self.users.lock());
        users.get(&user).and_then(Weak::upgrade).unwrap_or_else(|| {
            users.retain(|_, queue| queue.strong_count() > 0);
            let queue = Arc::new(Semaphore::new(self.per_user));
            users.insert(user, Arc::downgrade(&queue));
            queue
        })
    }
}

impl Abandoned {
    pub(crate) fn is_so(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

impl Drop for AbandonOnDrop {
    fn drop(&mut self) {
        self.0.0.store(true, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::{FutureExt as _, poll};
    use thalweg_types::Identity;

    use super::*;

    fn user(name: &str) -> Caller {
        Caller { identity: Identity::user(name), ..Caller::local() }
    }

    #[tokio::test]
    async fn a_user_with_many_calls_leaves_a_thread_to_the_others() {
        let (turns, eve) = (Turns::with_spare(2), user("eve"));
        let _held = [turns.take(&eve).await, turns.take(&eve).await];
        let mut third = pin!(turns.take(&eve));
        assert!(poll!(&mut third).is_pending());
        assert!(turns.take(&user("bob")).now_or_never().is_some());
    }

    #[tokio::test]
    async fn another_user_is_next_however_many_calls_wait() {
        let (turns, eve, bob) = (Turns::one_at_a_time(), user("eve"), user("bob"));
        let first = turns.take(&eve).await;
        let (mut second, mut other) = (pin!(turns.take(&eve)), pin!(turns.take(&bob)));
        assert!(poll!(&mut second).is_pending() && poll!(&mut other).is_pending());
        drop(first);
        assert!(poll!(&mut second).is_pending());
        assert!(poll!(&mut other).is_ready());
    }

    #[tokio::test]
    async fn work_learns_that_its_caller_has_gone_and_its_turn_passes_on() {
        let (turns, eve) = (Turns::one_at_a_time(), user("eve"));
        let endless = |abandoned: &Abandoned| {
            while !abandoned.is_so() {
                std::thread::yield_now();
            }
        };
        assert!(turns.run(&eve, endless).now_or_never().is_none());
        assert_eq!(turns.run(&eve, Abandoned::is_so).await, Ok(false));
    }
}
