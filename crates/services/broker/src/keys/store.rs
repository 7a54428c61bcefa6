//! The key index on disk.
//!
//! ```text
//! key-index/TOPIC-ID.PARTITION    the salt of a replica's hashes; it also says that the topic has been asked for
//! key-index/store-RANDOM/         one fjall database, with a keyspace for each salt
//! ```
//!
//! A store cannot promise that deleted entries leave its files. So an index is erased by overwriting its salt, without which no hash can be
//! told from noise.

use std::collections::{HashMap, HashSet};
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use bytes::{Buf as _, BufMut as _};
use fjall::config::{PartitioningPolicy, PinningPolicy};
use fjall::{Database, Keyspace, KeyspaceCreateOptions};
use parking_lot::Mutex;
use siphasher::sip128::SipHasher13;
use thalweg_env::{OsRandom, Random as _};
use thalweg_record::Record;
use thalweg_types::{LeaderEpoch, Offset, Timestamp, TopicId, TopicIdPartition};

const STORE_PREFIX: &str = "store-";
const CACHE_BYTES: u64 = 64 << 20;
const JOURNAL_BYTES: u64 = 64 << 20;
const MEMTABLE_BYTES: u64 = 4 << 20;
/// Of all keyspaces together, which the store does not limit by itself.
const UNFLUSHED_BYTES_MAX: u64 = 32 << 20;
const FLUSH_WAIT_MAX: Duration = Duration::from_secs(10);
const FLUSH_PAUSE: Duration = Duration::from_millis(10);
const OPEN_FILES_MAX: usize = 256;
const SWEPT_AT_ONCE: usize = 10_000;

/// The first byte of a key in a keyspace.
const ENTRY: u8 = b'k';
const STEP: u8 = b's';
/// Written by the first step only.
const ORIGIN: [u8; 1] = *b"o";

type Salt = [u8; 16];

/// Keyed, so that nobody can make two keys collide.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct KeyHash([u8; 16]);

/// One record of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) offset: Offset,
    pub(crate) timestamp: Timestamp,
    pub(crate) is_tombstone: bool,
}

/// How far a table has followed its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Progress {
    /// Counts the steps, from 1.
    pub(super) step: u64,
    pub(crate) offset: Offset,
    /// Of the record before `offset`, if the local log knew it.
    pub(super) epoch: LeaderEpoch,
    /// As the log had it at the last step.
    pub(super) erased_to: Offset,
    /// See [`Self::doubted_to`].
    pub(super) doubted_to: Offset,
    /// The log's start plus its `erased_to`, at the first step and at the last sweep. Both only grow.
    pub(super) deletions: [i64; 2],
}

pub(super) struct Folder(pub(super) PathBuf);

pub(super) struct Store(Database, Keyspaces);

/// Those of the open tables, by name.
type Keyspaces = Arc<Mutex<HashMap<String, Keyspace>>>;

/// The index of one replica.
pub(super) struct Table {
    database: Database,
    keyspace: Keyspace,
    siblings: Keyspaces,
    hasher: SipHasher13,
    /// As it was opened.
    pub(super) progress: Progress,
}

#[derive(Default)]
pub(super) struct Changes {
    pub(super) stay: HashSet<TopicIdPartition>,
    /// These begin anew if they are also `missing`.
    pub(super) gone: HashSet<TopicIdPartition>,
    pub(super) missing: Vec<TopicIdPartition>,
    pub(super) is_damaged: bool,
}

impl Folder {
    /// The topics that had an index when the broker stopped.
    pub(super) fn topics(&self) -> Vec<TopicId> {
        let names = self.names().unwrap_or_default();
        names.iter().filter_map(|name| name.split_once('.')?.0.parse().ok()).collect()
    }

    /// Returns the store and the tables of `missing`, or `None` if no table is left. After an error the next call begins with a new store.
    pub(super) fn arrange(
        &self,
        store: Option<Store>,
        changes: &Changes,
    ) -> fjall::Result<Option<(Store, Vec<Table>)>> {
        // The store's recovery asserts much about its files.
        let arranged = thalweg_panics::contain(|| self.try_arrange(store, changes));
        let arranged =
            arranged.unwrap_or_else(|_| Err(io::Error::other("the store has panicked").into()));
        if arranged.is_err() {
            // The salts go too, because a new table would not know that the old one had erased keys.
            self.try_arrange(None, &Changes::default())?;
        }
        arranged
    }

    fn try_arrange(
        &self,
        mut store: Option<Store>,
        changes: &Changes,
    ) -> fjall::Result<Option<(Store, Vec<Table>)>> {
        let Changes { stay, gone, missing, is_damaged } = changes;
        let remaining = stay.iter().chain(missing);
        let good: HashSet<_> =
            remaining.clone().filter(|id| !gone.contains(id)).map(salt_name).collect();
        for name in
            self.names()?.iter().filter(|it| !it.starts_with(STORE_PREFIX) && !good.contains(*it))
        {
            self.write_salt(name, Salt::default())?;
            fs::remove_file(self.0.join(name))?;
        }
        if *is_damaged || remaining.clone().next().is_none() {
            store = None;
            self.remove_stores()?;
        }
        if remaining.clone().next().is_none() {
            return Ok(None);
        }
        let store = store.map_or_else(|| self.open_store(), Ok)?;
        let hashers = remaining.map(|id| Ok(SipHasher13::new_with_key(&self.salt(id)?)));
        let hashers = hashers.collect::<io::Result<Vec<_>>>()?;
        let names: HashSet<_> = hashers.iter().map(keyspace_name).collect();
        store.1.lock().retain(|name, _| names.contains(name));
        for name in store.0.list_keyspace_names().iter().filter(|it| !names.contains(&***it)) {
            store.0.delete_keyspace(store.0.keyspace(name, options)?)?;
        }
        let tables = hashers[stay.len()..].iter().map(|hasher| Table::open(&store, *hasher));
        let tables = tables.collect::<fjall::Result<_>>()?;
        Ok(Some((store, tables)))
    }

    fn names(&self) -> io::Result<Vec<String>> {
        if !self.0.exists() {
            return Ok(Vec::new());
        }
        fs::read_dir(&self.0)?
            .map(|it| Ok(it?.file_name().to_string_lossy().into_owned()))
            .collect()
    }

    fn remove_stores(&self) -> io::Result<()> {
        let stores = self.names()?.into_iter().filter(|it| it.starts_with(STORE_PREFIX));
        stores.map(|name| self.0.join(name)).try_for_each(fs::remove_dir_all)
    }

    /// A new store gets a new name, because a look-up may still hold the old one.
    fn open_store(&self) -> fjall::Result<Store> {
        let found = self.names()?.into_iter().find(|it| it.starts_with(STORE_PREFIX));
        let name = found.unwrap_or_else(|| format!("{STORE_PREFIX}{}", hex::encode(random())));
        let builder = Database::builder(self.0.join(name))
            .cache_size(CACHE_BYTES)
            .max_journaling_size(JOURNAL_BYTES)
            .max_cached_files(Some(OPEN_FILES_MAX))
            .worker_threads(1);
        Ok(Store(builder.open()?, Keyspaces::default()))
    }

    fn salt(&self, id: &TopicIdPartition) -> io::Result<Salt> {
        let name = salt_name(id);
        let found = fs::read(self.0.join(&name)).ok().and_then(|it| Salt::try_from(it).ok());
        found
            .filter(|it| *it != Salt::default())
            .map_or_else(|| self.write_salt(&name, random()), Ok)
    }

    /// In place, so that the old salt leaves the disk.
    fn write_salt(&self, name: &str, salt: Salt) -> io::Result<Salt> {
        let mut file =
            fs::File::options().write(true).create(true).truncate(false).open(self.0.join(name))?;
        file.write_all(&salt)?;
        file.set_len(salt.len() as u64)?;
        file.sync_data().map(|()| salt)
    }
}

impl Store {
    pub(super) fn size_bytes(&self) -> u64 {
        self.0.disk_space().unwrap_or(0)
    }
}

impl Table {
    /// Each step removes the mark of the step before. So if damage has taken steps from the middle, two marks are left, and if it has taken
    /// the first ones, the origin is missing.
    fn open(Store(database, siblings): &Store, hasher: SipHasher13) -> fjall::Result<Self> {
        let keyspace = database.keyspace(&keyspace_name(&hasher), options)?;
        let marks = keyspace.prefix([STEP]).map(|it| Ok(it.into_inner()?.1));
        let marks = marks.collect::<fjall::Result<Vec<_>>>()?;
        let progress = match (&marks[..], keyspace.contains_key(ORIGIN)?) {
            ([], false) => Some(Progress::NONE),
            ([mark], true) => Progress::decode(mark),
            _ => None,
        };
        let progress = progress.ok_or_else(|| io::Error::other("some of its steps are missing"))?;
        siblings.lock().insert(keyspace_name(&hasher), keyspace.clone());
        Ok(Self {
            database: database.clone(),
            keyspace,
            siblings: Arc::clone(siblings),
            hasher,
            progress,
        })
    }

    pub(super) fn hash(&self, key: &[u8]) -> KeyHash {
        KeyHash(self.hasher.hash(key).as_bytes())
    }

    pub(super) fn get(&self, key: KeyHash) -> fjall::Result<Option<Version>> {
        self.keyspace.get(key.stored())?.map(|it| Version::decode(&it)).transpose()
    }

    /// All or nothing. Each key may come once.
    pub(super) fn put(
        &self,
        entries: impl IntoIterator<Item = (KeyHash, Version)>,
        progress: Progress,
    ) -> fjall::Result<()> {
        self.make_room()?;
        let mark = |step: u64| [&[STEP], &step.to_be_bytes()[..]].concat();
        let mut batch = self.database.batch();
        for (key, version) in entries {
            batch.insert(&self.keyspace, key.stored(), version.encode());
        }
        match progress.step - 1 {
            0 => batch.insert(&self.keyspace, ORIGIN, []),
            before => batch.remove(&self.keyspace, mark(before)),
        }
        batch.insert(&self.keyspace, mark(progress.step), progress.encode());
        batch.commit()
    }

    /// A step waits for the store's flushes, so that a build cannot outrun them and fill the memory.
    fn make_room(&self) -> fjall::Result<()> {
        let (database, began) = (&self.database, Instant::now());
        while database.write_buffer_size() > UNFLUSHED_BYTES_MAX && began.elapsed() < FLUSH_WAIT_MAX
        {
            if database.outstanding_flushes() == 0 {
                let siblings = self.siblings.lock().clone();
                siblings.values().try_for_each(|it| it.rotate_memtable().map(drop))?;
            }
            thread::sleep(FLUSH_PAUSE);
        }
        Ok(())
    }

    /// Counts some entries more than once.
    pub(super) fn rough_len(&self) -> usize {
        self.keyspace.approximate_len()
    }

    /// No step may run meanwhile.
    pub(super) fn sweep(&self, is_dead: impl Fn(Version) -> bool) -> fjall::Result<()> {
        let mut batch = self.database.batch();
        for entry in self.keyspace.prefix([ENTRY]) {
            let (key, value) = entry.into_inner()?;
            if is_dead(Version::decode(&value)?) {
                batch.remove(&self.keyspace, key);
            }
            if batch.len() == SWEPT_AT_ONCE {
                self.make_room()?;
                std::mem::replace(&mut batch, self.database.batch()).commit()?;
            }
        }
        batch.commit()
    }
}

impl KeyHash {
    fn stored(self) -> [u8; 17] {
        let mut stored = [ENTRY; 17];
        stored[1..].copy_from_slice(&self.0);
        stored
    }
}

impl Version {
    pub(super) fn of(record: &Record<'_>) -> Self {
        Self {
            offset: record.offset,
            timestamp: record.timestamp,
            is_tombstone: record.value.is_none(),
        }
    }

    /// Whether retention or compaction may have deleted the record, as they do with the key's older ones.
    pub(crate) fn is_dead(self, log_start: Offset, erased_to: Offset) -> bool {
        self.offset < log_start || (self.is_tombstone && self.offset < erased_to)
    }

    fn encode(self) -> [u8; 17] {
        let mut bytes = [0; 17];
        let mut rest = &mut bytes[..];
        rest.put_i64(self.offset.0);
        rest.put_i64(self.timestamp.0);
        rest.put_u8(self.is_tombstone.into());
        bytes
    }

    fn decode(mut bytes: &[u8]) -> fjall::Result<Self> {
        let mut read = || -> io::Result<Self> {
            Ok(Self {
                offset: Offset(bytes.try_get_i64()?),
                timestamp: Timestamp(bytes.try_get_i64()?),
                is_tombstone: bytes.try_get_u8()? == 1,
            })
        };
        Ok(read()?)
    }
}

impl Progress {
    const NONE: Self = Self {
        step: 0,
        offset: Offset::ZERO,
        epoch: LeaderEpoch::NONE,
        erased_to: Offset::ZERO,
        doubted_to: Offset::ZERO,
        deletions: [0; 2],
    };

    /// Entries below this offset may be of deleted keys, because compaction has erased tombstones before the index has read them. The log
    /// tells: it has no record at such an entry's offset.
    pub(crate) fn doubted_to(&self, erased_to: Offset) -> Offset {
        let is_overtaken = erased_to > self.offset && erased_to != self.erased_to;
        if is_overtaken { self.offset } else { self.doubted_to }
    }

    fn encode(self) -> Vec<u8> {
        let Self { step, offset, epoch, erased_to, doubted_to, deletions: [first, swept] } = self;
        let numbers =
            [step.cast_signed(), offset.0, epoch.0.into(), erased_to.0, doubted_to.0, first, swept];
        numbers.map(i64::to_be_bytes).concat()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let numbers = <[[u8; 8]; 7]>::try_from(bytes.as_chunks().0).ok()?.map(i64::from_be_bytes);
        let [step, offset, epoch, erased_to, doubted_to, first, swept] = numbers;
        Some(Self {
            step: step.cast_unsigned(),
            offset: Offset(offset),
            epoch: LeaderEpoch(epoch.try_into().ok()?),
            erased_to: Offset(erased_to),
            doubted_to: Offset(doubted_to),
            deletions: [first, swept],
        })
    }
}

/// Filters and block indexes are in small parts, so that a look-up stays cheap when they outgrow the cache.
fn options() -> KeyspaceCreateOptions {
    KeyspaceCreateOptions::default()
        .max_memtable_size(MEMTABLE_BYTES)
        .filter_block_partitioning_policy(PartitioningPolicy::all(true))
        .index_block_partitioning_policy(PartitioningPolicy::all(true))
        .filter_block_pinning_policy(PinningPolicy::all(false))
        .index_block_pinning_policy(PinningPolicy::all(false))
}

fn salt_name(id: &TopicIdPartition) -> String {
    format!("{}.{}", id.topic_id, id.partition)
}

fn keyspace_name(hasher: &SipHasher13) -> String {
    hex::encode(hasher.hash(b"keyspace").as_bytes())
}

fn random() -> Salt {
    OsRandom.next_u128().to_be_bytes()
}
