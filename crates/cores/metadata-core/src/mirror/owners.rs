//! Which side of a mirror owns what (N9). Without an entry, the source does.

use thalweg_types::TopicName;

/// What can change sides.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owned {
    /// The entry outlives the topic, so that one which is deleted here is not copied again.
    Topic(TopicName),
    /// A group's offsets in one topic. Its topics may be in several files, and each command moves those of one.
    Group {
        id: String,
        topic: TopicName,
    },
    /// All groups without an entry. A mirror that began before owners were recorded lacks this one, because any of them may have moved.
    OtherGroups,
    /// ACLs, roles and quotas. They have no entry before their first copy.
    Rights,
    Registry,
    /// The hash of an ACL or a role's member that the source had at the copier's last look. These entries tell what the source has
    /// changed from what was set here.
    Rule(u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owner {
    Source,
    Here,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ownership {
    /// The other cluster's id.
    pub source: String,
    pub owned: Owned,
    /// `None` removes the entry.
    pub owner: Option<Owner>,
}

impl Owned {
    /// Appends the rest of its key: `length[4] source kind[1] topic 0 group`. A rule has its hash for a group, in hexadecimal.
    pub(crate) fn push_key(&self, source: &str, bytes: &mut Vec<u8>) {
        let digits;
        let (kind, topic, group) = match self {
            Self::Topic(topic) => (1, topic.as_str(), ""),
            Self::Group { id, topic } => (2, topic.as_str(), id.as_str()),
            Self::OtherGroups => (3, "", ""),
            Self::Rights => (4, "", ""),
            Self::Registry => (5, "", ""),
            Self::Rule(hash) => {
                digits = format!("{hash:016x}");
                (6, "", digits.as_str())
            }
        };
        bytes.extend(u32::try_from(source.len()).unwrap_or(u32::MAX).to_be_bytes());
        bytes.extend(
            [source.as_bytes(), &[kind], topic.as_bytes(), &[0], group.as_bytes()].concat(),
        );
    }
}
