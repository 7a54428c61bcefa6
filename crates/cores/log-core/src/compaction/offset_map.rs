//! The last offset of each key, in bounded memory.
//!
//! The map stores a 128-bit SipHash of each key instead of the key. The hash is keyed with a secret of the round, so a producer cannot
//! construct a collision. An accidental one has a probability of about 10^-25 in a full map.
//!
//! The map consists of shards that grow separately. It takes memory in proportion to its keys, and never holds two copies of itself.

use siphasher::sip128::SipHasher13;

const SHARD_COUNT: usize = 64;
const SLOT_COUNT_MIN: usize = 2;

/// A slot, and its entry in [`OffsetMap::sorted_offsets`].
const SLOT_BYTES: usize = size_of::<Slot>() + size_of::<u32>();

/// A shard that can still grow does so at this load, where probes are still short.
const GROWTH_LOAD_PERCENT: usize = 70;

/// How many keys one round can map.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MapLimits {
    pub bytes_max: usize,
    /// How full the map may get. Values outside 10 to 95 count as the nearest of the two.
    pub load_percent: usize,
}

/// Offsets are relative to a base that the owner knows, and below `u32::MAX`.
#[derive(Debug)]
pub(super) struct OffsetMap {
    hasher: SipHasher13,
    shards: Vec<Shard>,
    /// Of one shard.
    slot_count_max: usize,
    key_count_max: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct KeyHash([u32; 4]);

/// Open addressing with linear probing. At least one slot is always free.
#[derive(Debug, Clone)]
struct Shard {
    slots: Vec<Slot>,
    key_count: usize,
}

#[derive(Debug, Clone, Copy, Default)]
struct Slot {
    hash: KeyHash,
    /// The offset after the key's last record; 0 in a free slot.
    next_offset: u32,
}

impl OffsetMap {
    pub(super) fn new(limits: MapLimits, secret: u128) -> Self {
        let slot_count_max =
            (limits.bytes_max / SLOT_BYTES / SHARD_COUNT).clamp(SLOT_COUNT_MIN, u32::MAX as usize);
        let shard = Shard { slots: vec![Slot::default(); SLOT_COUNT_MIN], key_count: 0 };
        Self {
            hasher: SipHasher13::new_with_key(&secret.to_le_bytes()),
            shards: vec![shard; SHARD_COUNT],
            slot_count_max,
            key_count_max: (slot_count_max * limits.load_percent.clamp(10, 95) / 100).max(1),
        }
    }

    pub(super) fn hash(&self, key: &[u8]) -> KeyHash {
        let hash = self.hasher.hash(key);
        KeyHash([hash.h1 as u32, (hash.h1 >> 32) as u32, hash.h2 as u32, (hash.h2 >> 32) as u32])
    }

    /// Loads the first slot of each hash into the processor's cache. These loads overlap, whereas those of successive probes do not.
    pub(super) fn preload(&self, hashes: impl Iterator<Item = KeyHash>) {
        let first_slot = |hash: KeyHash| {
            let shard = &self.shards[hash.shard()];
            shard.slots[shard.home(hash)].next_offset
        };
        std::hint::black_box(hashes.map(first_slot).fold(0, u32::wrapping_add));
    }

    /// Returns false, and changes nothing, if the key is new and the map is full.
    pub(super) fn insert(&mut self, hash: KeyHash, offset: u32) -> bool {
        let shard = &mut self.shards[hash.shard()];
        let mut index = shard.find(hash);
        if shard.slots[index].is_free() {
            if shard.key_count == self.key_count_max {
                return false;
            }
            shard.key_count += 1;
            let slot_count = shard.slots.len();
            if shard.key_count * 100 > slot_count * GROWTH_LOAD_PERCENT
                && slot_count < self.slot_count_max
            {
                shard.resize((slot_count * 2).min(self.slot_count_max));
                index = shard.find(hash);
            }
        }
        shard.slots[index] = Slot { hash, next_offset: offset + 1 };
        true
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        let hash = self.hash(key);
        let shard = &self.shards[hash.shard()];
        !shard.slots[shard.find(hash)].is_free()
    }

    /// The last offset of every key, ascending.
    pub(super) fn sorted_offsets(&self) -> Vec<u32> {
        let mut offsets = Vec::with_capacity(self.shards.iter().map(|it| it.key_count).sum());
        let slots = self.shards.iter().flat_map(|shard| &shard.slots);
        offsets.extend(slots.filter_map(|slot| slot.next_offset.checked_sub(1)));
        offsets.sort_unstable();
        offsets
    }
}

impl KeyHash {
    fn shard(self) -> usize {
        self.0[0] as usize % SHARD_COUNT
    }
}

impl Shard {
    fn home(&self, hash: KeyHash) -> usize {
        ((u64::from(hash.0[1]) * self.slots.len() as u64) >> 32) as usize
    }

    /// The slot that has this hash, or the free one where it belongs.
    fn find(&self, hash: KeyHash) -> usize {
        let mut index = self.home(hash);
        while self.slots[index].hash != hash && !self.slots[index].is_free() {
            index = if index + 1 == self.slots.len() { 0 } else { index + 1 };
        }
        index
    }

    fn resize(&mut self, slot_count: usize) {
        let old = std::mem::replace(&mut self.slots, vec![Slot::default(); slot_count]);
        for slot in old.into_iter().filter(|slot| !slot.is_free()) {
            let index = self.find(slot.hash);
            self.slots[index] = slot;
        }
    }
}

impl Slot {
    fn is_free(&self) -> bool {
        self.next_offset == 0
    }
}

impl Default for MapLimits {
    fn default() -> Self {
        Self { bytes_max: 128 << 20, load_percent: 90 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_map_stays_within_its_memory_and_still_updates_known_keys() {
        let limits = MapLimits { bytes_max: 4 << 20, load_percent: 90 };
        let mut map = OffsetMap::new(limits, 1);
        let count =
            (0_u32..).take_while(|key| map.insert(map.hash(&key.to_be_bytes()), *key)).count();
        let slot_count: usize = map.shards.iter().map(|shard| shard.slots.capacity()).sum();
        assert!(slot_count * SLOT_BYTES <= limits.bytes_max);
        assert!(count * SLOT_BYTES > limits.bytes_max * 8 / 10, "full at {count} keys");

        let count = count as u32;
        assert!(!map.contains(&count.to_be_bytes()));
        assert!(map.insert(map.hash(&[0; 4]), count));
        assert!(map.sorted_offsets().into_iter().eq(1..=count));
    }

    #[test]
    fn keys_that_compete_for_one_slot_are_kept_apart() {
        let mut map = OffsetMap::new(MapLimits::default(), 1);
        for offset in 0..200 {
            assert!(map.insert(KeyHash([0, u32::MAX, 0, offset % 100]), offset));
        }
        assert!(map.sorted_offsets().into_iter().eq(100..200));
    }

    #[test]
    fn hashes_depend_on_the_secret() {
        let hash = |secret| OffsetMap::new(MapLimits::default(), secret).hash(b"key");
        assert_ne!(hash(1), hash(2));
    }
}
