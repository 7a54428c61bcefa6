//! DescribeGroups and ListGroups for a classic group.

use std::sync::Arc;

use bytes::Bytes;

use thalweg_types::{ErrorCode, MemberId};

use super::Group;
use super::member::Member;
use super::state::State;
use crate::response::{DescribedGroup, DescribedMember, ListedGroup};

/// How ListGroups names groups of this protocol.
pub(crate) const GROUP_TYPE: &str = "classic";

impl Group {
    pub(crate) fn describe(&self) -> DescribedGroup {
        // Only a stable group shows its protocol and the members' metadata. Assignments are shown in any state.
        let stable = matches!(self.state, State::Stable(_));
        let protocol = self.protocol.clone().filter(|_| stable).unwrap_or_default();
        let describe = |(id, member): (&MemberId, &Member)| DescribedMember {
            member: id.clone(),
            instance: member.instance.clone(),
            client_id: Arc::clone(&member.client.id),
            client_host: Arc::clone(&member.client.host),
            metadata: if stable { member.metadata(&protocol) } else { Bytes::new() },
            assignment: member.assignment.clone(),
        };
        DescribedGroup {
            group: self.id.clone(),
            error: ErrorCode::None,
            error_message: None,
            state: self.state.into_str(),
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            members: self.members.iter().map(describe).collect(),
            protocol,
        }
    }

    pub(crate) fn list(&self) -> ListedGroup {
        ListedGroup {
            group: self.id.clone(),
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            state: self.state.into_str(),
            group_type: GROUP_TYPE,
        }
    }
}
