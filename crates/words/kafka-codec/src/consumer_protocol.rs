//! The subscriptions and assignments that classic consumers embed in JoinGroup and SyncGroup. Coordinators read them too when they
//! assign partitions themselves.
//!
//! ```text
//!   subscription   version: i16   topics: [string]   user data: bytes or null
//!                  from 1 on: owned: [topic: string, partitions: [i32]]   2: generation: i32   3: rack: string or null
//!   assignment     version: i16   [topic: string, partitions: [i32]]   user data: bytes or null
//! ```
//!
//! Later versions only append fields, so trailing bytes are ignored.

use std::sync::Arc;

use bytes::Bytes;

use thalweg_types::{GenerationId, PartitionIndex, TopicName};

use crate::handwritten::{DecodeError, Reader, Writer};

/// The version that is written here, the newest there is.
pub const SUBSCRIPTION_VERSION: i16 = 3;

/// The `protocol_type` of groups whose members speak this.
pub const PROTOCOL_TYPE: &str = "consumer";

/// A topic and its number of partitions, both as lengths.
const TOPIC_BYTES_MIN: usize = 6;

/// Partitions by the names of their topics.
pub type NamedPartitions = Vec<(TopicName, Vec<PartitionIndex>)>;

/// The topics a member subscribes to, and the partitions it still owns.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Subscription {
    pub version: i16,
    pub topics: Vec<TopicName>,
    /// For the assignors; each has a form of its own.
    pub user_data: Option<Bytes>,
    /// Empty before version 1, in which members revoked all partitions before joining.
    pub owned: NamedPartitions,
    /// The generation in which it got `owned`. `None` before version 2, and if it owns nothing yet.
    pub generation: Option<GenerationId>,
    pub rack: Option<Arc<str>>,
}

impl Subscription {
    /// Names that no topic can have are left out.
    pub fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let version = reader.i16()?;
        let names = reader.list(2, Reader::text)?;
        let topics = names.iter().filter_map(|name| TopicName::new(name).ok()).collect();
        let user_data = reader.nullable_bytes()?;
        let owned = if version >= 1 { partitions(&mut reader)? } else { Vec::new() };
        let generation = if version >= 2 { Some(GenerationId(reader.i32()?)) } else { None };
        let generation = generation.filter(|generation| generation.0 >= 0);
        let rack = if version >= 3 { reader.nullable_text()? } else { None };
        let rack = rack.filter(|rack| !rack.is_empty());
        Ok(Self { version, topics, user_data, owned, generation, rack })
    }

    /// Always encodes in [`SUBSCRIPTION_VERSION`], regardless of the version that was decoded.
    pub fn encode(&self) -> Bytes {
        self.encode_in(SUBSCRIPTION_VERSION)
    }

    /// Leaves out the fields that `version` lacks.
    pub fn encode_in(&self, version: i16) -> Bytes {
        let mut writer = Writer::new(version);
        writer.list(&self.topics, |writer, topic| writer.text(topic.as_str()));
        match &self.user_data {
            Some(bytes) => writer.bytes(bytes),
            None => writer.null(),
        }
        if version >= 1 {
            write_partitions(&mut writer, &self.owned);
        }
        if version >= 2 {
            writer.i32(self.generation.map_or(-1, |generation| generation.0));
        }
        if version >= 3 {
            writer.nullable_text(self.rack.as_deref());
        }
        writer.finish()
    }
}

/// A member's partitions; none if `bytes` is empty.
pub fn decode_assignment(bytes: &Bytes) -> Result<NamedPartitions, DecodeError> {
    decode_whole_assignment(bytes).map(|(assigned, _)| assigned)
}

/// The same, with the assignor's user data.
pub fn decode_whole_assignment(
    bytes: &Bytes,
) -> Result<(NamedPartitions, Option<Bytes>), DecodeError> {
    if bytes.is_empty() {
        return Ok((Vec::new(), None));
    }
    let mut reader = Reader::new(bytes);
    reader.i16()?;
    Ok((partitions(&mut reader)?, reader.nullable_bytes()?))
}

/// In the version of the member's subscription.
pub fn encode_assignment(version: i16, assigned: &NamedPartitions) -> Bytes {
    let mut writer = Writer::new(version);
    write_partitions(&mut writer, assigned);
    writer.null();
    writer.finish()
}

/// The user data of `sticky`: a member's last assignment and its generation. For `cooperative-sticky`, only the generation.
///
/// ```text
///   sticky               [topic: string, partitions: [i32]]   from version 1 on: generation: i32
///   cooperative-sticky   generation: i32
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Memory {
    pub owned: NamedPartitions,
    pub generation: Option<GenerationId>,
}

impl Memory {
    /// Invalid bytes count as no previous assignment; they are no reason to reject the member.
    pub fn decode(bytes: Option<&Bytes>) -> Self {
        let Some(bytes) = bytes else { return Self::default() };
        let mut reader = Reader::new(bytes);
        if bytes.len() == 4 {
            return Self { owned: Vec::new(), generation: reader.i32().ok().map(GenerationId) };
        }
        let Ok(owned) = partitions(&mut reader) else { return Self::default() };
        Self { owned, generation: reader.i32().ok().map(GenerationId) }
    }

    pub fn encode_whole(&self) -> Bytes {
        let mut writer = Writer::bare();
        write_partitions(&mut writer, &self.owned);
        writer.i32(self.generation.map_or(-1, |generation| generation.0));
        writer.finish()
    }

    pub fn encode_generation(&self) -> Option<Bytes> {
        self.generation.map(|generation| {
            let mut writer = Writer::bare();
            writer.i32(generation.0);
            writer.finish()
        })
    }
}

fn write_partitions(writer: &mut Writer, named: &NamedPartitions) {
    writer.list(named, |writer, (topic, partitions)| {
        writer.text(topic.as_str());
        writer.list(partitions, |writer, partition| writer.i32(partition.0));
    });
}

fn partitions(reader: &mut Reader) -> Result<NamedPartitions, DecodeError> {
    let topics = reader.list(TOPIC_BYTES_MIN, |reader| {
        let name = reader.text()?;
        let partitions = reader.list(4, |reader| reader.i32().map(PartitionIndex))?;
        Ok(TopicName::new(&name).ok().map(|name| (name, partitions)))
    })?;
    Ok(topics.into_iter().flatten().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(name: &str) -> TopicName {
        TopicName::new(name).unwrap()
    }

    #[test]
    fn subscriptions_of_every_version_are_read() {
        let mut bytes = vec![0, 0, 0, 0, 0, 2, 0, 1, b't', 0, 1, b'/', 0, 0, 0, 1, 9];
        let read = |version: u8, bytes: &[u8]| {
            let mut bytes = bytes.to_vec();
            bytes[1] = version;
            Subscription::decode(&Bytes::from(bytes))
        };
        let plain = read(0, &bytes).unwrap();
        assert_eq!((plain.topics, plain.owned.len()), (vec![topic("t")], 0));
        bytes.extend([0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 2, 0, 0, 0, 4, 0, 0, 0, 7]);
        let owned = vec![(topic("t"), vec![PartitionIndex(4), PartitionIndex(7)])];
        assert_eq!(read(1, &bytes).unwrap().owned, owned);
        bytes.extend([0, 0, 0, 5, 0, 1, b'r']);
        assert_eq!(read(2, &bytes).unwrap().rack, None);
        assert_eq!(read(3, &bytes).unwrap().rack.as_deref(), Some("r"));
        bytes.push(0xff);
        assert_eq!(read(9, &bytes).unwrap().owned, owned, "what comes after is not looked at");
        for end in 0..bytes.len() - 1 {
            assert!(read_cut(&bytes, end).is_err(), "{end}");
        }
    }

    fn read_cut(bytes: &[u8], end: usize) -> Result<Subscription, DecodeError> {
        let mut bytes = bytes[..end].to_vec();
        if end > 1 {
            bytes[1] = 3;
        }
        Subscription::decode(&Bytes::from(bytes))
    }

    #[test]
    fn what_is_said_is_read_back_and_carries_what_assignors_need() {
        let owned = vec![(topic("t"), vec![PartitionIndex(4)])];
        let said = Subscription {
            version: SUBSCRIPTION_VERSION,
            topics: vec![topic("t"), topic("u")],
            user_data: Some(Bytes::from_static(b"/")),
            owned: owned.clone(),
            generation: Some(GenerationId(9)),
            rack: Some("r".into()),
        };
        assert_eq!(Subscription::decode(&said.encode()), Ok(said.clone()));
        let plain = Subscription { user_data: None, generation: None, rack: None, ..said };
        assert_eq!(Subscription::decode(&plain.encode()), Ok(plain));
        let memory = Memory { owned, generation: Some(GenerationId(3)) };
        assert_eq!(Memory::decode(Some(&memory.encode_whole())), memory);
        let without_generation = memory.encode_whole().slice(..15);
        assert_eq!(Memory::decode(Some(&without_generation)).generation, None);
        let generation = memory.encode_generation();
        assert_eq!(Memory::decode(generation.as_ref()).generation, memory.generation);
        assert_eq!(Memory::decode(Some(&Bytes::from_static(b"whatever"))), Memory::default());
    }

    #[test]
    fn assignments_are_read_as_they_were_written() {
        let assigned = vec![
            (topic("a"), vec![PartitionIndex(0), PartitionIndex(3)]),
            (topic("b"), vec![PartitionIndex(1)]),
        ];
        let bytes = encode_assignment(1, &assigned);
        assert_eq!(bytes[..2], [0, 1]);
        assert_eq!(bytes[bytes.len() - 4..], [0xff; 4], "no user data");
        assert_eq!(decode_assignment(&bytes), Ok(assigned.clone()));
        let with_data = Bytes::from([&bytes[..bytes.len() - 4], &[0, 0, 0, 1, 7]].concat());
        assert_eq!(
            decode_whole_assignment(&with_data),
            Ok((assigned, Some(Bytes::from_static(&[7]))))
        );
        assert_eq!(decode_assignment(&Bytes::new()), Ok(vec![]));
        assert!(decode_assignment(&bytes.slice(..9)).is_err());
    }
}
