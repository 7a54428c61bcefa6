//! Group members that a gateway holds for its gRPC clients.
//!
//! The id of such a member names the gateway's registration, so every coordinator that loads the group knows when the member's gateway
//! is gone. Member ids are stored, so this form must stay readable:
//!
//! ```text
//!   UNIQUE@node-ID-epoch-EPOCH
//! ```

use crate::{BrokerEpoch, MemberId, NodeId, Uuid};

/// How long a gateway must be silent before its orphans are removed. The controllers wait as long for a dead process, so this adds no
/// delay. Gateways of other releases rely on it, so it must not become shorter.
pub const HOLDER_SILENCE_MS: u64 = 1_000;

const NODE: &str = "@node-";
const EPOCH: &str = "-epoch-";

/// The registration of the node that holds a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Holder {
    pub node: NodeId,
    pub epoch: BrokerEpoch,
}

/// What a gateway adds when it joins a group for a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// The id to join under, from [`Holder::member_id`].
    pub member: MemberId,
    /// The member that the client was on its previous stream. The new member takes its place.
    pub resumes: Option<MemberId>,
}

impl Holder {
    pub fn member_id(self, unique: Uuid) -> MemberId {
        format!("{unique}{NODE}{}{EPOCH}{}", self.node, self.epoch.0).into()
    }

    /// `None` for a member that sends its own heartbeats.
    pub fn of(member: &MemberId) -> Option<Self> {
        let (_, holder) = member.as_str().rsplit_once(NODE)?;
        let (node, epoch) = holder.split_once(EPOCH)?;
        Some(Self { node: NodeId(node.parse().ok()?), epoch: BrokerEpoch(epoch.parse().ok()?) })
    }
}

impl Claim {
    /// The member that this one may replace. It is never a Kafka client's member, because that client would go on reading.
    pub fn predecessor(&self) -> Option<&MemberId> {
        self.resumes.as_ref().filter(|member| Holder::of(member).is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_id_names_its_holder() {
        let holder = Holder { node: NodeId(7), epoch: BrokerEpoch(123) };
        let id = holder.member_id(Uuid::from_bytes([0; 16]));
        assert_eq!(id.as_str(), "AAAAAAAAAAAAAAAAAAAAAA@node-7-epoch-123");
        assert_eq!(Holder::of(&id), Some(holder));
    }

    #[test]
    fn the_ids_of_kafka_clients_name_none() {
        for id in ["", "app@node-7", "app@node-7-epoch-1-AAAAAAAAAAAAAAAAAAAAAA", "@node--epoch-"] {
            assert_eq!(Holder::of(&id.into()), None, "{id}");
        }
    }
}
