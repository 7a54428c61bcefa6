//! The records of a streams group (KIP-1071).
//!
//! Kafka's values have lists of warm-up tasks. They are written empty, and read as standby tasks. The tagged fields for Kafka's assignment
//! interval and its topology descriptions are left at their defaults.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use thalweg_client_core::codec::{Reader, Writer};
use thalweg_types::{AssignmentEpoch, GroupEpoch, GroupId, InstanceId, MemberEpoch, MemberId};

use super::consumer::{begin, decode_target_epoch, encode_target_epoch};
use super::key::{self, Kind};
use super::{DecodeError, MemberKey, read, topic_name};
use crate::streams::{
    CopartitionGroup, Endpoint, InternalTopic, Pairs, Role, Subtopology, Task, Tasks, Topology,
    by_subtopology,
};

/// All these values have one version.
const VERSION: i16 = 0;

/// A record of a streams group. `None` is a tombstone.
#[derive(Debug, Clone, PartialEq)]
pub enum StreamsRecord {
    Group(Option<StreamsGroupMetadata>),
    Topology(Option<Arc<Topology>>),
    Member(MemberId, Option<StreamsMember>),
    TargetEpoch(Option<AssignmentEpoch>),
    Target(MemberId, Option<Tasks>),
    Current(MemberId, Option<CurrentTasks>),
}

/// The group's epoch, and what it was raised for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsGroupMetadata {
    pub epoch: GroupEpoch,
    /// The hash of the topology's topics.
    pub metadata_hash: i64,
    /// The topology's epoch if all its topics were as it needs them, and otherwise -1.
    pub validated_topology_epoch: i32,
    /// The group's configs that affect the assignment, under Kafka's keys.
    pub assignment_configs: Pairs,
}

/// A member: one thread of a process.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StreamsMember {
    pub instance: Option<InstanceId>,
    pub rack: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rebalance_timeout_ms: i32,
    pub topology_epoch: i32,
    pub process: Arc<str>,
    /// Where the process answers interactive queries.
    pub endpoint: Option<Endpoint>,
    pub tags: Pairs,
}

/// A member's tasks, and its progress towards its target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CurrentTasks {
    pub epoch: MemberEpoch,
    /// A member whose answer was lost retries with this epoch.
    pub previous_epoch: MemberEpoch,
    /// Kafka's number of the member's state.
    pub state: i8,
    pub assigned: Tasks,
    pub pending_revocation: Tasks,
    /// For each active task in the two sets, the epoch in which the member was given it.
    pub assignment_epochs: BTreeMap<Task, MemberEpoch>,
}

impl StreamsRecord {
    pub(crate) fn is_tombstone(&self) -> bool {
        matches!(
            self,
            Self::Group(None)
                | Self::Topology(None)
                | Self::Member(_, None)
                | Self::TargetEpoch(None)
                | Self::Target(_, None)
                | Self::Current(_, None)
        )
    }

    pub(super) fn encode(&self, group: &GroupId) -> (Bytes, Option<Bytes>) {
        let of_group = |kind| key::group(kind, group);
        let of_member = |kind, member| MemberKey::new(group, member).encode(kind);
        match self {
            Self::Group(it) => (of_group(Kind::StreamsGroup), value(it.as_ref(), put_group)),
            Self::Topology(it) => {
                (of_group(Kind::StreamsTopology), value(it.as_deref(), put_topology))
            }
            Self::Member(id, it) => {
                (of_member(Kind::StreamsMember, id), value(it.as_ref(), put_member))
            }
            Self::TargetEpoch(it) => {
                (of_group(Kind::StreamsTargetEpoch), it.map(encode_target_epoch))
            }
            Self::Target(id, it) => {
                (of_member(Kind::StreamsTarget, id), value(it.as_ref(), put_target))
            }
            Self::Current(id, it) => {
                (of_member(Kind::StreamsCurrent, id), value(it.as_ref(), put_current))
            }
        }
    }

    /// `key` has been read up to the group id.
    pub(super) fn decode(
        kind: Kind,
        key: &mut Reader,
        value: Option<&Bytes>,
    ) -> Result<Self, DecodeError> {
        Ok(match kind {
            Kind::StreamsGroup => Self::Group(read_value(kind, value, group)?),
            Kind::StreamsTopology => {
                Self::Topology(read_value(kind, value, topology)?.map(Arc::new))
            }
            Kind::StreamsMember => Self::Member(key.id()?, read_value(kind, value, member)?),
            Kind::StreamsTarget => Self::Target(key.id()?, read_value(kind, value, target)?),
            Kind::StreamsCurrent => Self::Current(key.id()?, read_value(kind, value, current)?),
            _ => Self::TargetEpoch(read(value, |reader, version| {
                begin(reader, kind, version)?;
                decode_target_epoch(reader, version)
            })?),
        })
    }
}

fn value<T>(value: Option<&T>, put: fn(&mut Writer, &T)) -> Option<Bytes> {
    let mut writer = Writer::flexible(VERSION);
    put(&mut writer, value?);
    Some(writer.finish())
}

fn read_value<T>(
    kind: Kind,
    value: Option<&Bytes>,
    decode: fn(&mut Reader) -> Result<T, DecodeError>,
) -> Result<Option<T>, DecodeError> {
    read(value, |reader, version| begin(reader, kind, version).and_then(|()| decode(reader)))
}

/// Skips the tagged fields that end a structure, and returns the structure.
fn ended<T>(structure: T, reader: &mut Reader) -> Result<T, DecodeError> {
    reader.no_tagged().map(|()| structure)
}

// ---- Group and member ----

fn put_group(writer: &mut Writer, group: &StreamsGroupMetadata) {
    writer.i32(group.epoch.0);
    writer.i64(group.metadata_hash);
    let validated = (group.validated_topology_epoch != -1)
        .then(|| (0, Writer::field(|field| field.i32(group.validated_topology_epoch))));
    let configs = (1, Writer::field(|field| put_pairs(field, &group.assignment_configs)));
    writer.tagged(validated.into_iter().chain([configs]).collect::<Vec<_>>());
}

fn group(reader: &mut Reader) -> Result<StreamsGroupMetadata, DecodeError> {
    let mut group = StreamsGroupMetadata {
        epoch: GroupEpoch(reader.i32()?),
        metadata_hash: reader.i64()?,
        validated_topology_epoch: -1,
        assignment_configs: Pairs::new(),
    };
    reader.tagged(|tag, field| {
        match tag {
            0 => group.validated_topology_epoch = field.i32()?,
            1 => group.assignment_configs = pairs(field)?,
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    Ok(group)
}

fn put_member(writer: &mut Writer, member: &StreamsMember) {
    writer.nullable_text(member.instance.as_ref().map(InstanceId::as_str));
    writer.nullable_text(member.rack.as_deref());
    writer.text(&member.client_id);
    writer.text(&member.client_host);
    writer.i32(member.rebalance_timeout_ms);
    writer.i32(member.topology_epoch);
    writer.text(&member.process);
    writer.i8(if member.endpoint.is_some() { 1 } else { -1 });
    if let Some(endpoint) = &member.endpoint {
        writer.text(&endpoint.host);
        writer.i16(endpoint.port.cast_signed());
        writer.no_tagged();
    }
    put_pairs(writer, &member.tags);
    writer.no_tagged();
}

fn member(reader: &mut Reader) -> Result<StreamsMember, DecodeError> {
    let member = StreamsMember {
        instance: reader.nullable_text()?.map(InstanceId::from),
        rack: reader.nullable_text()?,
        client_id: reader.text()?,
        client_host: reader.text()?,
        rebalance_timeout_ms: reader.i32()?,
        topology_epoch: reader.i32()?,
        process: reader.text()?,
        endpoint: match reader.i8()? {
            ..0 => None,
            _ => {
                let endpoint =
                    Endpoint { host: reader.text()?, port: reader.i16()?.cast_unsigned() };
                Some(ended(endpoint, reader)?)
            }
        },
        tags: pairs(reader)?,
    };
    ended(member, reader)
}

fn put_pairs(writer: &mut Writer, pairs: &Pairs) {
    writer.list(&Vec::from_iter(pairs), |writer, (key, value)| {
        writer.text(key);
        writer.text(value);
        writer.no_tagged();
    });
}

fn pairs(reader: &mut Reader) -> Result<Pairs, DecodeError> {
    let pairs =
        reader.nullable_list(3, |reader| ended((reader.text()?, reader.text()?), reader))?;
    Ok(pairs.into_iter().flatten().collect())
}

// ---- Tasks ----

type Epochs = BTreeMap<Task, MemberEpoch>;

fn put_target(writer: &mut Writer, target: &Tasks) {
    put_tasks(writer, target, None);
    writer.no_tagged();
}

fn target(reader: &mut Reader) -> Result<Tasks, DecodeError> {
    ended(tasks(reader, &mut Epochs::new())?, reader)
}

fn put_current(writer: &mut Writer, current: &CurrentTasks) {
    writer.i32(current.epoch.0);
    writer.i32(current.previous_epoch.0);
    writer.i8(current.state);
    put_tasks(writer, &current.assigned, Some(current));
    put_tasks(writer, &current.pending_revocation, Some(current));
    writer.no_tagged();
}

fn current(reader: &mut Reader) -> Result<CurrentTasks, DecodeError> {
    let mut epochs = Epochs::new();
    let current = CurrentTasks {
        epoch: MemberEpoch(reader.i32()?),
        previous_epoch: MemberEpoch(reader.i32()?),
        state: reader.i8()?,
        assigned: tasks(reader, &mut epochs)?,
        pending_revocation: tasks(reader, &mut epochs)?,
        assignment_epochs: epochs,
    };
    ended(current, reader)
}

/// Writes three lists: active, standby and warm-up tasks. In a current assignment, the active ones have their epochs.
fn put_tasks(writer: &mut Writer, tasks: &Tasks, current: Option<&CurrentTasks>) {
    for role in [Role::Active, Role::Standby] {
        writer.list(&by_subtopology(tasks, role), |writer, (subtopology, partitions)| {
            writer.text(subtopology);
            writer.list(partitions, |writer, partition| writer.i32(*partition));
            let epochs = current.filter(|_| role == Role::Active).map(|current| {
                let epoch = |writer: &mut Writer, partition: &i32| {
                    let task = Task::new(subtopology, *partition);
                    writer.i32(current.assignment_epochs.get(&task).unwrap_or(&current.epoch).0);
                };
                (0, Writer::field(|field| field.list(partitions, epoch)))
            });
            writer.tagged(epochs);
        });
    }
    writer.list(&[(); 0], |_, ()| {});
}

fn tasks(reader: &mut Reader, all_epochs: &mut Epochs) -> Result<Tasks, DecodeError> {
    let mut tasks = Tasks::new();
    for role in [Role::Active, Role::Standby, Role::Standby] {
        reader.list(3, |reader| {
            let (subtopology, partitions) = (reader.text()?, reader.list(4, Reader::i32)?);
            let listed = || partitions.iter().map(|partition| Task::new(&subtopology, *partition));
            tasks.extend(listed().map(|task| (role, task)));
            reader.tagged(|tag, field| {
                if tag == 0 {
                    let epochs = field.nullable_list(4, Reader::i32)?.into_iter().flatten();
                    let epochs = epochs.map(MemberEpoch).filter(|_| role == Role::Active);
                    all_epochs.extend(listed().zip(epochs));
                }
                Ok(tag == 0)
            })
        })?;
    }
    Ok(tasks)
}

// ---- Topology ----

fn put_topology(writer: &mut Writer, topology: &Topology) {
    let put_indexes =
        |writer: &mut Writer, indexes: &[i16]| writer.list(indexes, |writer, at| writer.i16(*at));
    writer.i32(topology.epoch);
    writer.list(&topology.subtopologies, |writer, part| {
        writer.text(&part.id);
        writer.list(&part.sources, |writer, name| writer.text(name.as_str()));
        writer.list(&part.source_patterns, |writer, pattern| writer.text(pattern));
        writer.list(&part.changelogs, put_topic);
        writer.list(&part.repartition_sinks, |writer, name| writer.text(name.as_str()));
        writer.list(&part.repartition_sources, put_topic);
        writer.list(&part.copartition_groups, |writer, group| {
            put_indexes(writer, &group.sources);
            put_indexes(writer, &group.source_patterns);
            put_indexes(writer, &group.repartition_sources);
            writer.no_tagged();
        });
        writer.no_tagged();
    });
    writer.no_tagged();
}

fn topology(reader: &mut Reader) -> Result<Topology, DecodeError> {
    let name = |reader: &mut Reader| topic_name(&reader.text()?);
    let copartition_group = |reader: &mut Reader| {
        let group = CopartitionGroup {
            sources: reader.list(2, Reader::i16)?,
            source_patterns: reader.list(2, Reader::i16)?,
            repartition_sources: reader.list(2, Reader::i16)?,
        };
        ended(group, reader)
    };
    let subtopology = |reader: &mut Reader| {
        let part = Subtopology {
            id: reader.text()?,
            sources: reader.list(1, name)?,
            source_patterns: reader.list(1, Reader::text)?,
            changelogs: reader.list(9, topic)?,
            repartition_sinks: reader.list(1, name)?,
            repartition_sources: reader.list(9, topic)?,
            copartition_groups: reader.list(4, copartition_group)?,
        };
        ended(part, reader)
    };
    ended(Topology { epoch: reader.i32()?, subtopologies: reader.list(8, subtopology)? }, reader)
}

fn put_topic(writer: &mut Writer, topic: &InternalTopic) {
    writer.text(topic.name.as_str());
    writer.i32(topic.partitions);
    writer.i16(topic.replication_factor);
    put_pairs(writer, &topic.configs);
    writer.no_tagged();
}

fn topic(reader: &mut Reader) -> Result<InternalTopic, DecodeError> {
    let topic = InternalTopic {
        name: topic_name(&reader.text()?)?,
        partitions: reader.i32()?,
        replication_factor: reader.i16()?,
        configs: pairs(reader)?,
    };
    ended(topic, reader)
}
