//! A per-thread cache of authorization decisions, valid until the ACLs change.
//!
//! Each thread has its own cache, so a hit takes no lock and writes no shared memory. An entry is found by its hash and then compared in
//! full, so a client that provokes hash collisions only causes cache misses.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, Hasher};
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use thalweg_metadata_core::access::Access;
use thalweg_types::Identity;
use thalweg_types::access::{Operation, ResourceType, Right};

/// Memory of one thread's decisions, about 10,000 with usual names. At the limit, all are forgotten.
const BYTES_MAX: usize = 2 * 1024 * 1024;

type Hashing = BuildHasherDefault<Fold>;

thread_local! {
    static KEPT: RefCell<Kept> = RefCell::default();
}

/// Everything that a decision depends on, besides the ACLs.
#[derive(Clone, Copy)]
pub(super) struct Question<'a> {
    pub(super) identity: &'a Identity,
    pub(super) host: Option<IpAddr>,
    pub(super) right: Right<'a>,
}

#[derive(Default)]
struct Kept {
    /// The ACLs behind the cached decisions. A weak pointer reserves their address, but does not keep old ACLs in memory.
    access: Weak<Access>,
    entries: HashMap<u64, Entry, Hashing>,
    bytes: usize,
}

struct Entry {
    principal: Arc<str>,
    groups: Box<[Arc<str>]>,
    host: Option<IpAddr>,
    operation: Operation,
    resource: ResourceType,
    name: Box<str>,
    is_allowed: bool,
}

/// A hash with one multiplication for each eight bytes. The standard hasher alone would use half of a decision's time budget.
#[derive(Default)]
struct Fold(u64);

/// Returns the cached decision, or else calls `decide`.
pub(super) fn answer(
    access: &Arc<Access>,
    question: Question<'_>,
    decide: impl FnOnce() -> bool,
) -> bool {
    KEPT.with_borrow_mut(|kept| kept.answer(access, question, decide))
}

impl Kept {
    fn answer(
        &mut self,
        access: &Arc<Access>,
        question: Question<'_>,
        decide: impl FnOnce() -> bool,
    ) -> bool {
        if self.access.as_ptr() != Arc::as_ptr(access) {
            self.access = Arc::downgrade(access);
            self.forget();
        }
        let hash = question.hash();
        if let Some(entry) = self.entries.get(&hash).filter(|entry| entry.answers(question)) {
            return entry.is_allowed;
        }
        let is_allowed = decide();
        let entry = Entry::new(question, is_allowed);
        if self.bytes + entry.bytes() > BYTES_MAX {
            self.forget();
        }
        self.bytes += entry.bytes();
        self.entries.insert(hash, entry);
        is_allowed
    }

    fn forget(&mut self) {
        self.entries.clear();
        self.bytes = 0;
    }
}

impl Question<'_> {
    fn hash(self) -> u64 {
        let Identity { principal, groups, .. } = self.identity;
        Hashing::default().hash_one((principal, groups, self.host, self.right))
    }
}

impl Entry {
    fn new(Question { identity, host, right }: Question<'_>, is_allowed: bool) -> Self {
        Self {
            principal: Arc::clone(&identity.principal),
            groups: identity.groups.as_slice().into(),
            host,
            operation: right.operation,
            resource: right.resource,
            name: right.name.into(),
            is_allowed,
        }
    }

    fn answers(&self, Question { identity, host, right }: Question<'_>) -> bool {
        right == Right { operation: self.operation, resource: self.resource, name: &self.name }
            && self.principal == identity.principal
            && *self.groups == *identity.groups
            && self.host == host
    }

    /// The table may be half empty. Shared names count too, because the entry can outlive the connection.
    fn bytes(&self) -> usize {
        let groups = self.groups.iter().map(|group| size_of_val(group) + group.len());
        2 * size_of::<Self>() + self.principal.len() + self.name.len() + groups.sum::<usize>()
    }
}

impl Hasher for Fold {
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks::<8>();
        for word in words {
            self.write_u64(u64::from_le_bytes(*word));
        }
        if !rest.is_empty() {
            self.write_u64(rest.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)));
        }
    }

    fn write_u64(&mut self, word: u64) {
        // The golden ratio spreads the bits; both halves of the product are used so that high bits reach low ones.
        let product = u128::from(self.0 ^ word) * 0x9e37_79b9_7f4a_7c15;
        self.0 = (product >> 64) as u64 ^ product as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading<'a>(identity: &'a Identity, name: &'a str) -> Question<'a> {
        Question { identity, host: None, right: Operation::Read.on_topic(name) }
    }

    #[test]
    fn a_decision_is_made_once_for_each_version_of_the_rules() {
        let (mut kept, alice) = (Kept::default(), Identity::user("alice"));
        let (old, new) = (Arc::default(), Arc::default());
        assert!(kept.answer(&old, reading(&alice, "a"), || true));
        assert!(kept.answer(&old, reading(&alice, "a"), || false));
        assert!(!kept.answer(&new, reading(&alice, "a"), || false));
    }

    #[test]
    fn an_entry_answers_no_other_question_even_if_the_hashes_are_equal() {
        let (alice, bob) = (Identity::user("alice"), Identity::user("bob"));
        let in_group = Identity { groups: vec!["Group:ops".into()], ..alice.clone() };
        let asked = reading(&alice, "a");
        let entry = Entry::new(asked, true);
        assert!(entry.answers(asked));
        for other in [
            reading(&bob, "a"),
            reading(&in_group, "a"),
            reading(&alice, "b"),
            Question { host: Some([10, 0, 0, 1].into()), ..asked },
            Question { right: Operation::Write.on_topic("a"), ..asked },
            Question { right: Operation::Read.on_group("a"), ..asked },
        ] {
            assert!(!entry.answers(other));
        }
    }

    #[test]
    fn memory_is_bounded_whatever_names_a_client_sends() {
        let (mut kept, alice, access) = (Kept::default(), Identity::user("alice"), Arc::default());
        for (count, length) in [(30_000, 8), (200, 32_000)] {
            for number in 0..count {
                kept.answer(&access, reading(&alice, &format!("{number:length$}")), || false);
            }
            let held: usize = kept.entries.values().map(Entry::bytes).sum();
            assert!(held <= BYTES_MAX && kept.entries.len() < count, "{held}");
        }
    }

    #[test]
    fn similar_names_do_not_displace_each_other() {
        let (mut kept, alice, access) = (Kept::default(), Identity::user("alice"), Arc::default());
        for number in 0..5_000 {
            kept.answer(&access, reading(&alice, &format!("orders-{number}")), || true);
        }
        assert_eq!(kept.entries.len(), 5_000);
    }
}
