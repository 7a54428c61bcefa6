//! Readers of committed records and of stable offsets. Producers that copy read in the same way.

use std::collections::BTreeSet;

use thalweg_group_core::request::{FetchOffsets, TopicPartitions, TopicRef};
use thalweg_group_core::{Request, Response};
use thalweg_metadata_core::Image;
use thalweg_types::{
    AbortedRange, ErrorCode, MemberEpoch, Offset, PartitionIndex, TransactionResult,
};

use super::work::INPUT_TOPIC;
use super::{TOPICS, data_partition, group, offsets_partition};
use crate::coordinators::{Asking, Telling};
use crate::disk::Batch;
use crate::env::Env;
use crate::groups;
use crate::message::{CLIENTS, Call, CallResult, Host, Message};
use crate::network::{MS, Time};
use crate::partition;
use crate::rng::Rng;

/// Between two calls of a reader, and until it stops waiting for an answer.
const PAUSE: Time = 60 * MS;
const CALL_TIMEOUT: Time = 500 * MS;

/// One reader for each topic, and one for each committed offset.
pub(super) struct Readers(Vec<Reader>);

struct Reader {
    source: Source,
    call: Option<u64>,
    due: Time,
}

enum Source {
    Records { topic: usize, position: Offset },
    Offset { owner: usize },
}

impl Readers {
    pub(super) fn new(copying: impl Iterator<Item = usize>) -> Self {
        let records = (0..TOPICS).map(|topic| Source::Records { topic, position: Offset::ZERO });
        let sources = records.chain(copying.map(|owner| Source::Offset { owner }));
        Self(sources.map(|source| Reader { source, call: None, due: 0 }).collect())
    }

    pub(super) fn handle_tick(&mut self, env: &mut Env, image: &Image, rng: &mut Rng) {
        let now = env.now;
        for reader in self.0.iter_mut().filter(|reader| reader.due <= now) {
            let id = env.fresh_id();
            let call = match reader.source {
                Source::Records { topic, position } => fetch(image, rng, id, (topic, position)),
                Source::Offset { owner } => fetch_offset(image, id, owner),
            };
            let Some((to, message)) = call else { continue };
            (reader.call, reader.due) = (Some(id), now + CALL_TIMEOUT);
            env.send(CLIENTS, to, message);
        }
    }

    pub(super) fn handle_answer(&mut self, env: &mut Env, id: u64, result: &CallResult) {
        let Some(reader) = self.0.iter_mut().find(|reader| reader.call == Some(id)) else { return };
        (reader.call, reader.due) = (None, env.now + PAUSE);
        match (&mut reader.source, result) {
            (Source::Records { topic, position }, CallResult::Stable { batches, aborted }) => {
                for offset in keep_committed(env, batches, aborted, position) {
                    if *topic == INPUT_TOPIC {
                        env.history.read_input(offset);
                    }
                }
            }
            (Source::Offset { .. }, result) => drop(stable_offset(env, result)),
            _ => {}
        }
    }

    /// V5: what a reader has not seen yet.
    pub(super) fn lagging(&self, env: &Env, image: &Image) -> Option<String> {
        for reader in &self.0 {
            let Source::Records { topic, position } = reader.source else { continue };
            let end = env.oracle.true_end(partition::id_of(image, &data_partition(topic))?);
            if position != end {
                return Some(format!("V5: topic {topic} is read up to {position} of {end}"));
            }
        }
        let (seen, committed) = (env.history.offsets(), env.judge.offsets());
        (seen != committed).then(|| format!("V5: the offsets {committed:?} are read as {seen:?}"))
    }
}

/// A `read_committed` fetch, mostly at the leader.
pub(super) fn fetch(
    image: &Image,
    rng: &mut Rng,
    id: u64,
    (topic, from): (usize, Offset),
) -> Option<(Host, Message)> {
    let partition = partition::id_of(image, &data_partition(topic))?;
    let state = image.partition_by_id(partition)?;
    let node = if rng.chance(700) { state.leader } else { rng.pick(&state.replicas) };
    let message = Message::Call { id, partition, call: Call::FetchStable { from } };
    Some((partition::host_of(image, node?)?, message))
}

pub(super) fn fetch_offset(image: &Image, id: u64, owner: usize) -> Option<(Host, Message)> {
    let (topic, partition) = offset_key(owner);
    let request = Request::FetchOffsets(FetchOffsets {
        group: group(),
        member: None,
        member_epoch: MemberEpoch::NONE,
        topics: Some(vec![TopicPartitions { topic, partitions: vec![partition] }]),
        require_stable: true,
    });
    Message::transact(image, id, &offsets_partition(), Asking::Groups(Box::new(request)), None)
}

/// Where a producer that copies commits its position.
pub(super) fn offset_key(owner: usize) -> (TopicRef, PartitionIndex) {
    (TopicRef::Name(groups::TOPIC.into()), PartitionIndex(owner as i32))
}

/// The offsets of the records that an application gets, chosen as Kafka's consumers do. Moves `position` past all batches.
pub(super) fn keep_committed(
    env: &mut Env,
    batches: &[Batch],
    aborted: &[AbortedRange],
    position: &mut Offset,
) -> Vec<Offset> {
    let (mut ranges, mut dropping, mut kept) =
        (aborted.iter().peekable(), BTreeSet::new(), Vec::new());
    for batch in batches {
        let header = &batch.header;
        while let Some(range) = ranges.next_if(|range| range.first_offset < batch.end()) {
            dropping.insert(range.producer_id);
        }
        if let Some(control) = batch.control {
            if control.result == TransactionResult::Abort {
                dropping.remove(&header.producer_id);
            }
        } else {
            let is_kept =
                !(header.attributes.is_transactional() && dropping.contains(&header.producer_id));
            for (offset, value) in batch.records().filter(|(offset, _)| *offset >= *position) {
                env.judge.check_read(&env.history, value, is_kept);
                if is_kept {
                    env.history.read(value);
                    kept.push(offset);
                }
            }
        }
        *position = batch.end();
    }
    kept
}

/// Where to go on reading, if the fetch of an offset has succeeded.
pub(super) fn stable_offset(env: &mut Env, result: &CallResult) -> Option<Offset> {
    let CallResult::Transacted(Ok(Telling::Groups(told))) = result else { return None };
    let Response::FetchOffsets(fetched) = &**told else { return None };
    let fetched = fetched.topics.first()?.partitions.first()?;
    match fetched.error {
        ErrorCode::None if fetched.offset == Offset::NONE => Some(Offset::ZERO),
        ErrorCode::None => {
            let attempt = fetched.metadata.parse().unwrap_or(usize::MAX);
            env.history.read_offset(attempt, fetched.offset);
            Some(fetched.offset)
        }
        code => {
            env.history.counts.unstable_fetches +=
                u64::from(code == ErrorCode::UnstableOffsetCommit);
            None
        }
    }
}
