//! Counts bytes for all users together and for each, and lets calls wait for them.
//!
//! A [`Share`] that may be refused never exceeds the budget. For a call that would wait, checking and counting are two steps, so each thread
//! may exceed a limit by one message.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use thalweg_invariants::{Mutant, mutant};
use tokio::sync::Notify;

use super::line::{CallLine, Ticket};
use super::per_user::PerUser;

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
    /// A user leaves one byte free for so many of its own.
    own_parts: usize,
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
    lines: [CallLine; 2],
}

#[derive(Debug, Default)]
struct Use {
    bytes: AtomicUsize,
    waiting_count: AtomicUsize,
}

/// Counts a waiting call until it is dropped.
struct Waiting<'a>(&'a Account);

impl Budget {
    /// One user may have half of what the others leave.
    pub fn new(bytes_max: usize) -> Self {
        Self::leaving(2, bytes_max)
    }

    /// One user may have all but one of so many `parts` of what the others leave.
    pub fn leaving(parts: usize, bytes_max: usize) -> Self {
        Self(Arc::new(Pool {
            bytes_max,
            own_parts: parts.max(2) - 1,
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

    /// An empty share that counts as a user of its own.
    pub(crate) fn single_share(&self) -> Share {
        Share { account: Arc::new(self.new_account()), bytes: 0 }
    }

    /// Waits in line for so many bytes. They count as half of the budget at most, so that one large message leaves room for other users.
    pub(crate) async fn wait_for_share(&self, user: &Arc<str>, bytes: usize) -> Share {
        let (mut share, bytes) = (self.share(user), bytes.min(self.0.bytes_max / 2));
        let account = Arc::clone(&share.account);
        account.wait(&mut Ticket::default(), bytes, Level::Full, || share.resize(bytes)).await;
        share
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
        self.0.accounts.get(user, || self.new_account())
    }

    fn new_account(&self) -> Account {
        Account { pool: Arc::clone(&self.0), own: Use::default(), lines: Default::default() }
    }
}

impl Account {
    /// A large message needs only a quarter of the level to be free, or one that is larger than the budget could never be sent.
    pub(super) fn allows(&self, bytes: usize, level: Level) -> bool {
        let limit = self.pool.bytes_max / 4 * level as usize;
        self.load() + bytes.min(limit / 4) <= limit || mutant!(Mutant::M136)
    }

    /// Like [`Self::allows`], but not ahead of the calls that wait.
    pub(super) fn allows_in_turn(&self, bytes: usize, level: Level) -> bool {
        self.allows(bytes, level) && self.line(level).is_empty()
    }

    /// Waits in line until the bytes are allowed, and then calls `take`.
    pub(super) async fn wait<T>(
        &self,
        ticket: &mut Ticket,
        bytes: usize,
        level: Level,
        take: impl FnOnce() -> T,
    ) -> T {
        let _waiting = Waiting::new(self);
        let _first = self.line(level).front(ticket).await;
        loop {
            let mut freed = pin!(self.pool.freed.notified());
            freed.as_mut().enable();
            if self.allows(bytes, level) {
                ticket.since = None;
                return take();
            }
            freed.await;
        }
    }

    pub(super) fn change(&self, before_bytes: usize, bytes: usize) {
        for counts in [&self.own, &self.pool.all] {
            counts.bytes.fetch_add(bytes.wrapping_sub(before_bytes), SeqCst);
        }
        let is_freed = bytes < before_bytes && !mutant!(Mutant::M137);
        if is_freed && self.pool.all.waiting_count.load(SeqCst) > 0 {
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
        self.pool.all.bytes.load(SeqCst) + self.own.bytes.load(SeqCst) / self.pool.own_parts
    }

    /// How much this user could take while all users have `all_bytes`.
    fn free_bytes(&self, all_bytes: usize) -> usize {
        let Pool { bytes_max, own_parts, .. } = *self.pool;
        let bytes = bytes_max.saturating_sub(all_bytes + self.own.bytes.load(SeqCst) / own_parts);
        bytes - bytes.div_ceil(own_parts + 1)
    }

    fn line(&self, level: Level) -> &CallLine {
        &self.lines[usize::from(level == Level::Full)]
    }
}

impl Share {
    /// How much this user could still take.
    pub fn free_bytes(&self) -> usize {
        self.account.free_bytes(self.account.pool.all.bytes.load(SeqCst))
    }

    /// Makes the share so large if there is room. Otherwise it stays as it is.
    pub fn try_resize(&mut self, bytes: usize) -> bool {
        if bytes <= self.bytes {
            self.resize(bytes);
            return true;
        }
        let (account, more) = (&self.account, bytes - self.bytes);
        let grow = |all_bytes| (more <= account.free_bytes(all_bytes)).then(|| all_bytes + more);
        let fits = account.pool.all.bytes.try_update(SeqCst, SeqCst, grow).is_ok();
        if fits {
            account.own.bytes.fetch_add(more, SeqCst);
            self.bytes = bytes;
        }
        fits
    }

    /// Sets the size, whether or not there is room for it.
    pub(crate) fn resize(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.account.change(std::mem::replace(&mut self.bytes, bytes), bytes);
        }
    }

    /// What the other shares leave of the budget.
    pub(crate) fn left_bytes(&self) -> usize {
        let Pool { bytes_max, all, .. } = &*self.account.pool;
        (bytes_max + self.bytes).saturating_sub(all.bytes.load(SeqCst))
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.resize(0);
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
