//! Within which bounds everything is tried.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Scope {
    pub name: &'static str,
    pub bounds: Bounds,
    /// What must come about somewhere in it, so that the rest means something.
    pub reaches: &'static [&'static str],
}

/// Which model it is, and how often each thing may happen there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bounds {
    Bucket(BucketBounds),
    Replicas(ReplicaBounds),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct BucketBounds {
    /// Of the leader or of one that was replaced.
    pub passes: u8,
    pub elections: u8,
    pub may_delete_topic: bool,
    pub backups: u8,
    /// A backup's put times out and is tried again, and the first attempt still lands.
    pub repeated_puts: u8,
    pub gc_runs: u8,
    /// `None`: there is no restore.
    pub restore: Option<Trust>,
}

/// Which of the backups in the bucket a restore takes, once its hold is there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Trust {
    Any,
    /// The newest, or one that the newest one's metadata has as stored.
    Listed,
    /// None below the floor: the number that garbage collection leaves in the bucket before it looks for holds.
    Floor,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ReplicaBounds {
    /// Markers do not count.
    pub records: u8,
    pub has_transaction: bool,
    pub elections: u8,
    pub trims: u8,
    pub restores: u8,
    /// The two brokers have different buckets.
    pub has_wrong_bucket: bool,
    /// A follower drops records although its log may have left the leader's. The broker does not allow it.
    pub drops_before_handshake: bool,
}

pub(super) const EXPIRED_DELETED: &str = "an object that a backup had reached is deleted";
pub(super) const ZOMBIE_DELETED: &str = "what a replaced leader has put is deleted";
pub(super) const RESTORED_OLD: &str = "a restore keeps what the source has given up";
pub(super) const SKIPPED_OPEN: &str = "a follower restarts within a transaction";
pub(super) const UPLOADED_AFTER_RESTORE: &str = "a restored cluster uploads";
pub(super) const HANGING: &str = "an unclean election reopens a transaction of the remote log";

const GC_RUNS: BucketBounds = BucketBounds {
    passes: 2,
    elections: 0,
    may_delete_topic: false,
    backups: 2,
    repeated_puts: 0,
    gc_runs: 2,
    restore: None,
};

const RESTORE: BucketBounds =
    BucketBounds { repeated_puts: 1, restore: Some(Trust::Floor), ..GC_RUNS };

const PLAIN: ReplicaBounds = ReplicaBounds {
    records: 3,
    has_transaction: false,
    elections: 2,
    trims: 1,
    restores: 0,
    has_wrong_bucket: false,
    drops_before_handshake: false,
};

const TRANSACTION: ReplicaBounds =
    ReplicaBounds { has_transaction: true, elections: 1, restores: 1, ..PLAIN };

const WITH_ZOMBIE: &[&str] = &[EXPIRED_DELETED, ZOMBIE_DELETED];
const WITH_RESTORE: &[&str] = &[EXPIRED_DELETED, RESTORED_OLD];
const WITH_TRANSACTION: &[&str] = &[SKIPPED_OPEN, UPLOADED_AFTER_RESTORE, HANGING];

/// Those of every test run.
pub const QUICK: &[Scope] = &[
    bucket("tiered-zombie", BucketBounds { elections: 1, ..GC_RUNS }, WITH_ZOMBIE),
    bucket(
        "tiered-deletion",
        BucketBounds { may_delete_topic: true, ..GC_RUNS },
        &[EXPIRED_DELETED],
    ),
    bucket("tiered-hold", RESTORE, WITH_RESTORE),
    replicas("tiered-unclean", ReplicaBounds { records: 4, ..PLAIN }, &[]),
    replicas("tiered-wrong-bucket", ReplicaBounds { has_wrong_bucket: true, ..PLAIN }, &[]),
    replicas("tiered-transaction", TRANSACTION, WITH_TRANSACTION),
];

/// Those that take longer.
pub const THOROUGH: &[Scope] = &[
    bucket("tiered-long", BucketBounds { passes: 3, elections: 1, ..GC_RUNS }, WITH_ZOMBIE),
    bucket(
        "tiered-three-backups",
        BucketBounds { backups: 3, gc_runs: 1, ..RESTORE },
        WITH_RESTORE,
    ),
    bucket(
        "tiered-all-faults",
        BucketBounds { elections: 1, may_delete_topic: true, gc_runs: 1, ..RESTORE },
        WITH_RESTORE,
    ),
    replicas(
        "tiered-elections",
        ReplicaBounds { elections: 2, trims: 2, ..TRANSACTION },
        WITH_TRANSACTION,
    ),
    replicas(
        "tiered-wrong-restore",
        ReplicaBounds { elections: 3, has_wrong_bucket: true, ..TRANSACTION },
        &[UPLOADED_AFTER_RESTORE],
    ),
];

pub fn named(name: &str) -> Option<&'static Scope> {
    QUICK.iter().chain(THOROUGH).find(|scope| scope.name == name)
}

const fn bucket(name: &'static str, it: BucketBounds, reaches: &'static [&str]) -> Scope {
    Scope { name, bounds: Bounds::Bucket(it), reaches }
}

const fn replicas(name: &'static str, it: ReplicaBounds, reaches: &'static [&str]) -> Scope {
    Scope { name, bounds: Bounds::Replicas(it), reaches }
}
