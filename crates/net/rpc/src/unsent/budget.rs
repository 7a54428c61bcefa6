//! Counts bytes for all users together and for each, and lets calls wait for them.
//!
//! Checking and counting are two steps, so each thread may exceed a limit by one message.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use tokio::sync::Notify;

use super::line::Line;
use crate::per_user::PerUser;

/// Cheap to clone.
#[derive(Debug, Clone)]
pub struct Budget(Arc<Pool>);

/// The state of a budget, for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Figures {
    pub bytes: usize,
    pub bytes_max: usize,
    /// Calls that wait for memory.
    pub waiting_count: usize,
    /// Stalled calls that were ended, because others needed their memory.
    pub ended_count: u64,
}

/// Some bytes of one user, which are given back when it is dropped.
#[derive(Debug)]
pub struct Share {
    account: Arc<Account>,
    bytes: usize,
}

/// How many quarters of the budget may be in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Level {
    Plenty = 2,
    /// For a message that may stay.
    Risky = 3,
    /// For a message that is expected to leave.
    Full = 4,
}

#[derive(Debug)]
struct Pool {
    bytes_max: usize,
    all: Use,
    ended_count: AtomicU64,
    freed: Notify,
    accounts: PerUser<Account>,
}

/// One user's part of a budget.
#[derive(Debug)]
pub(super) struct Account {
    pool: Arc<Pool>,
    own: Use,
    /// Only the first call of a line is woken when memory is freed. Risky messages have their own line, so that they hold up no others.
    lines: [Line; 2],
}

#[derive(Debug, Default)]
struct Use {
    bytes: AtomicUsize,
    waiting_count: AtomicUsize,
}

/// Counts a waiting call until it is dropped.
struct Waiting<'a>(&'a Account);

impl Budget {
    pub fn new(bytes_max: usize) -> Self {
        Self(Arc::new(Pool {
            bytes_max,
            all: Use::default(),
            ended_count: AtomicU64::default(),
            freed: Notify::new(),
            accounts: PerUser::default(),
        }))
    }

    /// An empty share of this user.
    pub fn share(&self, user: &Arc<str>) -> Share {
        Share { account: self.account(user), bytes: 0 }
    }

    pub fn figures(&self) -> Figures {
        let Pool { bytes_max, all, ended_count, .. } = &*self.0;
        Figures {
            bytes: all.bytes.load(SeqCst),
            bytes_max: *bytes_max,
            waiting_count: all.waiting_count.load(SeqCst),
            ended_count: ended_count.load(SeqCst),
        }
    }

    pub(super) fn account(&self, user: &Arc<str>) -> Arc<Account> {
        self.0.accounts.get(user, || Account {
            pool: Arc::clone(&self.0),
            own: Use::default(),
            lines: Default::default(),
        })
    }
}

impl Account {
    /// A large message needs only a quarter of the level to be free, or one that is larger than the budget could never be sent.
    pub(super) fn allows(&self, bytes: usize, level: Level) -> bool {
        let limit = self.pool.bytes_max / 4 * level as usize;
        self.load() + bytes.min(limit / 4) <= limit
    }

    /// Like [`Self::allows`], but not ahead of the calls that wait.
    pub(super) fn allows_in_turn(&self, bytes: usize, level: Level) -> bool {
        self.allows(bytes, level) && self.line(level).is_empty()
    }

    /// Waits in line until the bytes are allowed, and then calls `take`.
    pub(super) async fn wait<T>(&self, bytes: usize, level: Level, take: impl FnOnce() -> T) -> T {
        let _waiting = Waiting::new(self);
        let _first = self.line(level).front().await;
        loop {
            let mut freed = pin!(self.pool.freed.notified());
            freed.as_mut().enable();
            if self.allows(bytes, level) {
                return take();
            }
            freed.await;
        }
    }

    pub(super) fn change(&self, before_bytes: usize, bytes: usize) {
        for counts in [&self.own, &self.pool.all] {
            counts.bytes.fetch_add(bytes.wrapping_sub(before_bytes), SeqCst);
        }
        if bytes < before_bytes && self.pool.all.waiting_count.load(SeqCst) > 0 {
            self.pool.freed.notify_waiters();
        }
    }

    /// Whether this user's stalled calls are in the way. A user that waits at its own limit is no reason to end the calls of others.
    pub(super) fn is_short(&self) -> bool {
        let Pool { bytes_max, all, .. } = &*self.pool;
        self.own.waiting_count.load(SeqCst) > 0
            || self.load() > *bytes_max
            || (all.waiting_count.load(SeqCst) > 0 && all.bytes.load(SeqCst) > bytes_max / 2)
    }

    pub(super) fn count_ended(&self) {
        self.pool.ended_count.fetch_add(1, SeqCst);
    }

    fn load(&self) -> usize {
        self.pool.all.bytes.load(SeqCst) + self.own.bytes.load(SeqCst)
    }

    fn line(&self, level: Level) -> &Line {
        &self.lines[usize::from(level == Level::Full)]
    }
}

impl Share {
    /// How much this user could still take.
    pub fn free_bytes(&self) -> usize {
        self.account.pool.bytes_max.saturating_sub(self.account.load()) / 2
    }

    /// Makes the share so large if there is room. Otherwise it stays as it is.
    pub fn try_resize(&mut self, bytes: usize) -> bool {
        let fits = bytes <= self.bytes || bytes - self.bytes <= self.free_bytes();
        if fits && bytes != self.bytes {
            self.account.change(std::mem::replace(&mut self.bytes, bytes), bytes);
        }
        fits
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.try_resize(0);
    }
}

impl<'a> Waiting<'a> {
    fn new(account: &'a Account) -> Self {
        for counts in [&account.own, &account.pool.all] {
            counts.waiting_count.fetch_add(1, SeqCst);
        }
        Self(account)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        for counts in [&self.0.own, &self.0.pool.all] {
            counts.waiting_count.fetch_sub(1, SeqCst);
        }
    }
}
