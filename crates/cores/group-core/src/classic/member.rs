//! One member of a group.

use std::sync::Arc;

use bytes::Bytes;

use thalweg_types::{InstanceId, MemberId, Moment, Uuid};

use crate::Token;
use crate::request::{Client, Join, Protocol};

/// Limit on the client id or instance id that begins a member id.
const ID_PREFIX_BYTES_MAX: usize = 255;

#[derive(Debug)]
pub(super) struct Member {
    /// Set for static members.
    pub(super) instance: Option<InstanceId>,
    pub(super) client: Client,
    /// In order of preference, without duplicate names.
    pub(super) protocols: Vec<Protocol>,
    pub(super) session_timeout_ms: u64,
    pub(super) rebalance_timeout_ms: u64,
    /// Its assignment in this generation, or the previous one during a rebalance.
    pub(super) assignment: Bytes,
    /// Its pending JoinGroup: it has joined the next generation and waits for that to begin.
    pub(super) joining: Option<Token>,
    /// Its pending SyncGroup.
    pub(super) syncing: Option<Token>,
    /// It has never been in a generation. A pending join does not keep a new member alive: its client may be gone.
    pub(super) is_new: bool,
    /// It had its id before it joined. Otherwise it learns the id only from the answer, and cannot return if that is lost.
    pub(super) knows_its_id: bool,
    /// The end of its session.
    pub(super) expires_at: Moment,
}

impl Member {
    pub(super) fn new(client: Client, join: &Join) -> Self {
        let mut member = Self {
            instance: join.instance.clone(),
            client,
            protocols: Vec::new(),
            session_timeout_ms: 0,
            rebalance_timeout_ms: 0,
            assignment: Bytes::new(),
            joining: None,
            syncing: None,
            is_new: true,
            knows_its_id: !join.member.is_empty(),
            expires_at: Moment(u64::MAX),
        };
        member.update(join);
        member
    }

    pub(super) fn update(&mut self, join: &Join) {
        self.protocols = join.protocols.clone();
        self.session_timeout_ms = join.session_timeout_ms.max(0) as u64;
        self.rebalance_timeout_ms = join.rebalance_timeout_ms.max(0) as u64;
    }

    pub(super) fn is_static(&self) -> bool {
        self.instance.is_some()
    }

    /// Whether the session has timed out. A member that waits for an answer cannot send heartbeats, so it does not expire unless it is new.
    pub(super) fn is_expired(&self, now: Moment) -> bool {
        let waits = !self.is_new && (self.joining.is_some() || self.syncing.is_some());
        self.expires_at <= now && !waits
    }

    /// Whether its protocols, including their metadata, equal `protocols`.
    pub(super) fn offers(&self, protocols: &[Protocol]) -> bool {
        self.protocols == protocols
    }

    pub(super) fn metadata(&self, protocol: &str) -> Bytes {
        let offered = self.protocols.iter().find(|offered| *offered.name == *protocol);
        offered.map(|offered| offered.metadata.clone()).unwrap_or_default()
    }

    pub(super) fn metadata_bytes(&self) -> usize {
        metadata_bytes(&self.protocols)
    }
}

pub(super) fn metadata_bytes(protocols: &[Protocol]) -> usize {
    protocols.iter().map(|protocol| protocol.name.len() + protocol.metadata.len()).sum()
}

/// Keeps the first protocol of each name.
pub(super) fn unique(protocols: &[Protocol]) -> Vec<Protocol> {
    let mut unique: Vec<Protocol> = Vec::with_capacity(protocols.len());
    for protocol in protocols {
        if unique.iter().all(|known| known.name != protocol.name) {
            // Copy, so that the metadata does not keep the whole request in memory.
            let metadata = Bytes::copy_from_slice(&protocol.metadata);
            unique.push(Protocol { name: Arc::clone(&protocol.name), metadata });
        }
    }
    unique
}

/// A new member id in Kafka's form: the instance id or client id, then a random UUID.
pub(super) fn make_id(client: &Client, instance: Option<&InstanceId>, fresh: Uuid) -> MemberId {
    let word: Arc<str> = instance.map_or_else(|| Arc::clone(&client.id), InstanceId::shared);
    let end = word.floor_char_boundary(ID_PREFIX_BYTES_MAX);
    MemberId::from(format!("{}-{fresh}", &word[..end]))
}
