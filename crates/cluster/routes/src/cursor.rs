//! How far a reader has come: a [`Position`] in one log, and a [`Cursor`] in a whole topic (ADR 74).
//!
//! People write a cursor as `0:17,1:5`. The form that is given out also knows its logs, and shows when it has been damaged:
//!
//! ```text
//!  "c2" base64url( topic id: 16 bytes │ offsets │ leader epochs │ erased_to │ CRC-32C of all that: 4 bytes )
//! ```
//!
//! Each list has a number for partitions 0, 1, 2 and so on, with -1 for none. A number is a zigzag varint of its difference from the one
//! before. A difference of 0 is followed by the number of times that it occurs. A cursor that begins with "c1" has only the offsets.
//!
//! The lists cover every partition that the topic had. So a partition beyond them was added later, and its reader is owed offset 0.

use std::collections::BTreeSet;
use std::fmt;

use base64::display::Base64Display;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use crc_fast::{CrcAlgorithm, checksum};
use prost::encoding::{decode_varint, encode_varint};
use thalweg_metadata_core::{Image, Mirror, MirrorState};
use thalweg_metadata_feed::Feed;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, Uuid};

/// Each with the number of its lists. The first is given out.
const PREFIXES: [(&str, usize); 2] = [("c2", 3), ("c1", 1)];

/// The first difference is from this, so it is never 0.
const BEFORE_FIRST: i64 = -2;

/// What a topic may have.
const PARTITIONS_MAX: usize = 10_000;

/// Where a reader goes on in one log, and what it takes to notice that the log has changed under it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    pub offset: Offset,
    /// Of the last record read, or of a later one in the same log. [`LeaderEpoch::NONE`]: not known.
    pub epoch: LeaderEpoch,
    /// Tombstones below this offset delete no record that was read, so they may be erased. [`Offset::NONE`] until it has seen the log.
    pub erased_to: Offset,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cursor {
    pub topic_id: TopicId,
    /// By partition. One without a position is read from its first record.
    pub positions: Vec<Option<Position>>,
}

/// What a reader of a whole topic needs to know of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicShape {
    pub id: TopicId,
    pub partition_count: i32,
}

impl Position {
    /// Of a reader that knows nothing of the log.
    pub const fn at(offset: Offset) -> Self {
        Self { offset, epoch: LeaderEpoch::NONE, erased_to: Offset::NONE }
    }
}

impl Cursor {
    /// Whether the text is meant as a cursor.
    pub fn is_one(text: &str) -> bool {
        compact(text).is_some() || plain(text).all(|it| it.is_some())
    }

    /// Reads any form, with one entry for each partition that the topic has now. It never makes more than that.
    ///
    /// The error is UNKNOWN_TOPIC_OR_PARTITION if the cursor may be of partitions that this node has not heard of yet.
    pub fn parse(text: &str, name: &str, image: &Image) -> Result<Self, Error> {
        let topic = image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let count = topic.partitions.len();
        let Some((text, list_count)) = compact(text) else {
            let mut positions = vec![None; count];
            for item in plain(text) {
                let problem = "cursor is neither that of a response, nor a list such as 0:17,1:5";
                let (partition, offset) = item.ok_or_else(|| Error::invalid_request(problem))?;
                let place = positions.get_mut(partition);
                let place = place.ok_or_else(|| absent(name, partition, count))?;
                if place.replace(Position::at(offset)).is_some() {
                    let problem = format!("cursor lists partition {partition} twice");
                    return Err(Error::invalid_request(problem));
                }
            }
            return Ok(Self { topic_id: topic.id, positions });
        };
        let (topic_id, lists) = open(text).ok_or_else(damaged)?;
        let source = image.mirror(topic.id).filter(|it| it.source.topic_id == topic_id);
        if topic_id != topic.id && source.is_none() {
            return Err(Error::invalid_request(format!(
                "the cursor belongs to another topic, or to an earlier topic {name} that has been \
                 deleted; start again without it"
            )));
        }
        let known = partition_count(&lists, list_count).ok_or_else(damaged)?;
        if known > count {
            return Err(absent(name, known - 1, count));
        }
        let mut cursor = Self { topic_id: topic.id, positions: expand(&lists, known) };
        if let Some(mirror) = source.filter(|_| topic_id != topic.id) {
            cursor.leave_source(mirror)?;
        }
        cursor.positions.resize(count, Some(Position::at(Offset::ZERO)));
        Ok(cursor)
    }

    /// Reads what this node has just given out.
    pub fn of_response(text: &str) -> Result<Self, Error> {
        let read = || {
            let (text, list_count) = compact(text)?;
            let (topic_id, lists) = open(text)?;
            Some(Self { topic_id, positions: expand(&lists, partition_count(&lists, list_count)?) })
        };
        read().ok_or_else(damaged)
    }

    /// Fails if the topic lacks one of the partitions that a reader has named.
    pub fn check_named(name: &str, topic: TopicShape, named: &BTreeSet<i32>) -> Result<(), Error> {
        let count = topic.partition_count;
        named
            .iter()
            .find(|it| !(0..count).contains(*it))
            .map_or(Ok(()), |it| Err(absent(name, it, count)))
    }

    /// Moves past one record.
    pub fn pass(&mut self, partition: usize, offset: Offset, epoch: LeaderEpoch) {
        if partition >= self.positions.len() {
            self.positions.resize(partition + 1, Some(Position::at(Offset::ZERO)));
        }
        let position = self.positions[partition].get_or_insert_with(|| Position::at(offset));
        (position.offset, position.epoch) = (Offset(offset.0.saturating_add(1)), epoch);
    }

    /// A mirror topic has its source's records at the same offsets, but its own leaders and its own compaction.
    fn leave_source(&mut self, mirror: &Mirror) -> Result<(), Error> {
        for (partition, position) in (0..).zip(&mut self.positions) {
            let Some(position) = position else { continue };
            *position = Position::at(position.offset);
            let is_in_doubt = match mirror.source_ends.get(&PartitionIndex(partition)) {
                Some(end) => position.offset > *end,
                None => mirror.is_forced && position.offset > Offset::ZERO,
            };
            if is_in_doubt && mirror.state == MirrorState::Promoted {
                let message = format!(
                    "partition {partition}: the cursor is of the topic's source, whose last records \
                     may never have been copied, and may have been replaced here. To miss nothing, \
                     start again at the timestamp {} ms, before which all were copied",
                    mirror.current_at.0
                );
                return Err(Error::new(ErrorCode::OffsetOutOfRange, message).not_applied());
            }
        }
        Ok(())
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = self.topic_id.0.as_bytes().to_vec();
        let lists: [fn(&Position) -> i64; 3] =
            [|it| it.offset.0, |it| it.epoch.0.into(), |it| it.erased_to.0];
        let list = |of: fn(&Position) -> i64| {
            self.positions.iter().map(move |it| it.as_ref().map_or(-1, of))
        };
        let (numbers, mut before): (Vec<_>, _) =
            (lists.into_iter().flat_map(list).collect(), BEFORE_FIRST);
        for run in numbers.chunk_by(i64::eq) {
            let difference = run[0].wrapping_sub(std::mem::replace(&mut before, run[0]));
            encode_varint(((difference << 1) ^ (difference >> 63)).cast_unsigned(), &mut bytes);
            if run.len() > 1 {
                encode_varint(0, &mut bytes);
                encode_varint(run.len() as u64 - 1, &mut bytes);
            }
        }
        bytes.extend(checksum_of(&bytes));
        write!(f, "{}{}", PREFIXES[0].0, Base64Display::new(&bytes, &BASE64_URL_SAFE_NO_PAD))
    }
}

impl TopicShape {
    /// As this node's metadata has it now.
    pub fn of(feed: &Feed, name: &str) -> Option<Self> {
        feed.with_image(|image| {
            image.topic(name).map(|it| Self { id: it.id, partition_count: it.partition_count() })
        })
    }
}

/// The items of a list such as `0:17,1:5`.
fn plain(text: &str) -> impl Iterator<Item = Option<(usize, Offset)>> {
    text.split(',').map(|item| {
        let (partition, offset) = item.trim().split_once(':')?;
        Some((partition.parse().ok()?, Offset(offset.parse().ok().filter(|it| *it >= 0)?)))
    })
}

/// The text after the prefix, and the number of its lists.
fn compact(text: &str) -> Option<(&str, usize)> {
    PREFIXES.iter().find_map(|(prefix, count)| Some((text.trim().strip_prefix(prefix)?, *count)))
}

/// The topic's id and the lists, if they are intact.
fn open(text: &str) -> Option<(TopicId, Vec<u8>)> {
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
    let (content, _) = bytes.split_last_chunk().filter(|(it, sum)| checksum_of(it) == **sum)?;
    let (id, lists) = content.split_first_chunk()?;
    Some((TopicId(Uuid::from_bytes(*id)), lists.to_vec()))
}

/// Each number with how many times it occurs in a row. `None` stands for bytes that are neither.
fn runs(mut lists: &[u8]) -> impl Iterator<Item = Option<(i64, usize)>> {
    let mut number = BEFORE_FIRST;
    let mut read = move |rest: &mut &[u8]| {
        let zigzag = decode_varint(rest).ok()?;
        let count = if zigzag == 0 { decode_varint(rest).ok()? } else { 1 };
        number = number.wrapping_add((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed());
        (number >= -1).then_some((number, count.try_into().ok()?))
    };
    std::iter::from_fn(move || (!lists.is_empty()).then(|| read(&mut lists)))
}

/// A few bytes can stand for any number of partitions, so they are counted before they are expanded.
fn partition_count(lists: &[u8], list_count: usize) -> Option<usize> {
    let count = runs(lists).try_fold(0_usize, |sum, run| sum.checked_add(run?.1))?;
    Some(count / list_count).filter(|it| *it <= PARTITIONS_MAX && count.is_multiple_of(list_count))
}

fn expand(lists: &[u8], count: usize) -> Vec<Option<Position>> {
    let runs = runs(lists).flatten();
    let numbers: Vec<_> = runs.flat_map(|(it, count)| std::iter::repeat_n(it, count)).collect();
    let position = |partition: usize| {
        let [offset, epoch, erased_to] =
            [0, 1, 2].map(|list| numbers.get(list * count + partition).copied().unwrap_or(-1));
        let epoch = epoch.try_into().map_or(LeaderEpoch::NONE, LeaderEpoch);
        (offset >= 0).then_some(Position {
            offset: Offset(offset),
            epoch,
            erased_to: Offset(erased_to),
        })
    };
    (0..count).map(position).collect()
}

fn checksum_of(content: &[u8]) -> [u8; 4] {
    let [_, _, _, _, sum @ ..] = checksum(CrcAlgorithm::Crc32Iscsi, content).to_be_bytes();
    sum
}

fn damaged() -> Error {
    Error::invalid_request("the cursor is damaged: pass it whole, exactly as it was returned")
}

fn absent(name: &str, partition: impl fmt::Display, count: impl fmt::Display) -> Error {
    let message = format!("topic {name} has no partition {partition}: it has {count}");
    Error::new(ErrorCode::UnknownTopicOrPartition, message).not_applied()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cursor(positions: impl IntoIterator<Item = Option<Position>>) -> Cursor {
        Cursor {
            topic_id: TopicId(Uuid::from_bytes([7; 16])),
            positions: Vec::from_iter(positions),
        }
    }

    fn at(offset: i64, epoch: i32, erased_to: i64) -> Option<Position> {
        Some(Position {
            offset: Offset(offset),
            epoch: LeaderEpoch(epoch),
            erased_to: Offset(erased_to),
        })
    }

    #[test]
    fn the_text_keeps_every_position_and_every_gap() {
        let positions = [None, at(0, -1, -1), at(17, 17, 17), at(i64::MAX, i32::MAX, 0)];
        for choice in 0..256 {
            let cursor = cursor((0..4).map(|partition| positions[choice >> (2 * partition) & 3]));
            assert_eq!(Cursor::of_response(&cursor.to_string()), Ok(cursor));
        }
    }

    #[test]
    fn no_shortened_or_altered_cursor_is_taken_for_one() {
        let text = cursor([at(17, 1, 0), at(5, 2, 9), None, at(1 << 40, 2, 0)]).to_string();
        for at in 0..text.len() {
            let other = if &text[at..=at] == "A" { "B" } else { "A" };
            for bad in [text[..at].to_owned(), [&text[..at], other, &text[at + 1..]].concat()] {
                assert!(Cursor::of_response(&bad).is_err(), "{bad}");
            }
        }
        let too_wide = cursor(std::iter::repeat_n(at(0, 0, 0), PARTITIONS_MAX + 1)).to_string();
        assert!(too_wide.len() < 50 && Cursor::of_response(&too_wide).is_err());
    }

    #[test]
    fn a_partition_takes_at_most_a_few_characters() {
        assert!(cursor((0..10_000).map(|_| at(0, 0, 0))).to_string().len() < 40);
        let uneven = (0..10_000).map(|it| at(1_000_000_000 + it * 7_919 % 8_000, 3, 0));
        assert!(cursor(uneven).to_string().len() < 27_000);
    }
}
