//! What a member knows and owns, whichever protocol it speaks.

use std::collections::{BTreeSet, VecDeque};

use thalweg_kafka_codec::KafkaString;
use thalweg_types::{ErrorCode, MemberId, Moment, TopicPartition};

use super::{Catalog, Change, Terms};
use crate::wire::Token;

/// An error that no retry can fix, with the coordinator's message.
pub type Refusal = (ErrorCode, Option<String>);

#[derive(Debug)]
pub(super) struct Member {
    pub(super) terms: Terms,
    /// A gateway runs it: see [`Hosted`](super::Hosted).
    pub(super) is_hosted: bool,
    pub(super) id: MemberId,
    /// The generation or the member epoch. `None` until it has joined.
    pub(super) epoch: Option<i32>,
    /// Includes what is being revoked.
    pub(super) owned: BTreeSet<TopicPartition>,
    revoking: Vec<TopicPartition>,
    last_revocation: u64,
    pub(super) changes: VecDeque<Change>,
    /// When the coordinator is called next.
    pub(super) due: Moment,
    pub(super) catalog: Option<Catalog>,
    pub(super) lookup: Option<Token>,
    pub(super) lookup_due: Option<Moment>,
}

impl Member {
    pub(super) fn new(terms: Terms, id: MemberId) -> Self {
        Self {
            terms,
            is_hosted: false,
            id,
            epoch: None,
            owned: BTreeSet::new(),
            revoking: Vec::new(),
            last_revocation: 0,
            changes: VecDeque::new(),
            due: Moment::default(),
            catalog: None,
            lookup: None,
            lookup_due: None,
        }
    }

    pub(super) fn take_up(&mut self, partitions: impl IntoIterator<Item = TopicPartition>) {
        let new: Vec<_> =
            partitions.into_iter().filter(|one| self.owned.insert(one.clone())).collect();
        if !new.is_empty() {
            self.changes.push_back(Change::Assigned(new));
        }
    }

    /// No other revocation may be under way.
    pub(super) fn revoke(&mut self, partitions: Vec<TopicPartition>) {
        if !partitions.is_empty() {
            self.last_revocation += 1;
            self.changes.push_back(Change::Revoke(self.last_revocation, partitions.clone()));
            self.revoking = partitions;
        }
    }

    pub(super) fn release(&mut self, revocation: u64) -> bool {
        let is_current = revocation == self.last_revocation && self.is_revoking();
        if is_current {
            for partition in std::mem::take(&mut self.revoking) {
                self.owned.remove(&partition);
            }
        }
        is_current
    }

    pub(super) fn is_revoking(&self) -> bool {
        !self.revoking.is_empty()
    }

    pub(super) fn lose(&mut self) {
        self.epoch = None;
        self.revoking.clear();
        if !self.owned.is_empty() {
            self.changes
                .push_back(Change::Lost(std::mem::take(&mut self.owned).into_iter().collect()));
        }
    }

    /// Replaces a lookup that is under way, whose answer may be too old.
    pub(super) fn look_up_at(&mut self, due: Moment) {
        (self.lookup, self.lookup_due) = (None, Some(due));
    }

    pub(super) fn is_looking_up(&self) -> bool {
        self.lookup.is_some() || self.lookup_due.is_some()
    }

    pub(super) fn retry_later(&mut self, now: Moment) {
        self.due = now.saturating_add_ms(self.terms.retry_ms);
    }

    pub(super) fn group_id(&self) -> KafkaString {
        self.terms.group.shared().into()
    }

    pub(super) fn member_id(&self) -> KafkaString {
        self.id.shared().into()
    }

    pub(super) fn instance_id(&self) -> Option<KafkaString> {
        self.terms.instance.as_ref().map(|instance| instance.shared().into())
    }
}
