//! How far a reader of a whole topic has come. `Consumer/Read` and the HTTP API each give out one form, and accept both.
//!
//! The plain form is `0:17,1:5`. The compact form also knows its topic, and shows when it has been damaged:
//!
//! ```text
//!  "c1" base64url( topic id: 16 bytes │ offsets │ CRC-32C of both: 4 bytes )
//! ```
//!
//! The offsets are those of partitions 0, 1, 2 and so on, with -1 for a partition that is left out. Each is a zigzag varint of its
//! difference from the one before. A difference of 0 is followed by the number of times that it occurs.
//!
//! It has an offset for every partition that the topic had. So a partition beyond them was added later, and its reader is owed offset 0.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use crc_fast::{CrcAlgorithm, checksum};
use prost::encoding::{decode_varint, encode_varint};
use thalweg_metadata_feed::Feed;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, TopicId, Uuid};

const COMPACT_PREFIX: &str = "c1";
const LEFT_OUT: i64 = -1;

/// The first difference is from this, so it is never 0.
const BEFORE_FIRST: i64 = -2;

/// Ten times what a topic may have. Without a limit, a few bytes could stand for any number of partitions.
const PARTITIONS_MAX: i32 = 100_000;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Cursor {
    /// `None` for the plain form, until [`Cursor::fit`].
    topic_id: Option<TopicId>,
    /// The topic's partitions when the cursor last took up new ones. `None` as for `topic_id`.
    partition_count: Option<i32>,
    /// The next offset of each partition. A partition that is missing is read from its first record.
    pub offsets: BTreeMap<i32, i64>,
}

/// What a cursor needs to know of its topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicShape {
    pub id: TopicId,
    pub partition_count: i32,
}

impl Cursor {
    /// Reads either form. `None` if the text is neither, and an error if it begins like the compact form but is damaged.
    pub fn parse(text: &str) -> Result<Option<Self>, Error> {
        let Some(compact) = text.trim().strip_prefix(COMPACT_PREFIX) else {
            return Ok(Self::parse_plain(text));
        };
        let problem = "the cursor is damaged: pass it whole, exactly as it was returned";
        Self::parse_compact(compact).map(Some).ok_or_else(|| Error::invalid_request(problem))
    }

    fn parse_plain(text: &str) -> Option<Self> {
        let position = |item: &str| {
            let (partition, offset) = item.trim().split_once(':')?;
            Some((partition.parse().ok()?, offset.parse().ok()?))
                .filter(|(p, o)| *p >= 0 && *o >= 0)
        };
        Some(Self {
            topic_id: None,
            partition_count: None,
            offsets: text.split(',').map(position).collect::<Option<_>>()?,
        })
    }

    fn parse_compact(text: &str) -> Option<Self> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        let (content, _) = bytes.split_last_chunk().filter(|(it, sum)| checksum_of(it) == **sum)?;
        let (id, mut rest) = content.split_first_chunk()?;
        let (mut offsets, mut partition, mut offset) = (BTreeMap::new(), 0_i32, BEFORE_FIRST);
        while !rest.is_empty() {
            let zigzag = decode_varint(&mut rest).ok()?;
            let count = if zigzag == 0 { decode_varint(&mut rest).ok()? } else { 1 };
            let end = partition.checked_add(count.try_into().ok()?)?;
            offset = offset.wrapping_add((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed());
            if offset < LEFT_OUT || end > PARTITIONS_MAX {
                return None;
            }
            if offset != LEFT_OUT {
                offsets.extend((partition..end).map(|partition| (partition, offset)));
            }
            partition = end;
        }
        let topic_id = Some(TopicId(Uuid::from_bytes(*id)));
        Some(Self { topic_id, partition_count: Some(partition), offsets })
    }

    /// Ties the cursor to its topic, and drops the partitions that the reader has not `named`. Naming none means all.
    pub fn fit(
        &mut self,
        name: &str,
        topic: TopicShape,
        named: &BTreeSet<i32>,
    ) -> Result<(), Error> {
        if *self.topic_id.get_or_insert(topic.id) != topic.id {
            return Err(Error::invalid_request(format!(
                "the cursor belongs to another topic, or to an earlier topic {name} that has been \
                 deleted; start again without it"
            )));
        }
        self.grow(topic);
        self.offsets.retain(|partition, _| named.is_empty() || named.contains(partition));
        let count = topic.partition_count;
        match named.iter().chain(self.offsets.keys()).find(|it| !(0..count).contains(*it)) {
            Some(absent) => {
                let message = format!("topic {name} has no partition {absent}: it has {count}");
                Err(Error::new(ErrorCode::UnknownTopicOrPartition, message).not_applied())
            }
            None => Ok(()),
        }
    }

    /// Puts the cursor at the beginning of the partitions that have been added since it was made, and returns them.
    pub fn grow(&mut self, topic: TopicShape) -> Range<i32> {
        let known = self.partition_count.unwrap_or(topic.partition_count);
        self.partition_count = Some(known.max(topic.partition_count));
        let added = known..topic.partition_count;
        self.offsets.extend(added.clone().map(|partition| (partition, 0)));
        added
    }

    /// The partitions that the reader wants, and in which it has no position yet.
    pub fn missing(&self, topic: TopicShape, named: &BTreeSet<i32>) -> Vec<i32> {
        let wanted = (0..topic.partition_count).filter(|it| named.is_empty() || named.contains(it));
        wanted.filter(|partition| !self.offsets.contains_key(partition)).collect()
    }

    /// Whether the cursor proves that this topic has gained partitions which this node has not heard of.
    pub fn is_ahead_of(&self, topic: TopicShape) -> bool {
        self.topic_id == Some(topic.id)
            && self.offsets.range(topic.partition_count..).next().is_some()
    }

    /// The compact form, or the plain one if the cursor is not tied to a topic.
    pub fn to_compact(&self) -> String {
        let Some(topic_id) = self.topic_id else { return self.to_string() };
        let (mut bytes, mut before) = (topic_id.0.as_bytes().to_vec(), BEFORE_FIRST);
        for (offset, count) in self.runs() {
            let difference = offset.wrapping_sub(std::mem::replace(&mut before, offset));
            encode_varint(((difference << 1) ^ (difference >> 63)).cast_unsigned(), &mut bytes);
            if count > 1 {
                encode_varint(0, &mut bytes);
                encode_varint(count - 1, &mut bytes);
            }
        }
        bytes.extend(checksum_of(&bytes));
        let mut text = COMPACT_PREFIX.to_owned();
        BASE64_URL_SAFE_NO_PAD.encode_string(bytes, &mut text);
        text
    }

    /// Each offset with the number of neighbouring partitions that have it.
    fn runs(&self) -> Vec<(i64, u64)> {
        let (mut runs, mut next) = (Vec::new(), 0);
        for (&partition, &offset) in &self.offsets {
            if partition > next {
                runs.push((LEFT_OUT, partition.abs_diff(next).into()));
            }
            match runs.last_mut() {
                Some((last, count)) if *last == offset => *count += 1,
                _ => runs.push((offset, 1)),
            }
            next = partition.saturating_add(1);
        }
        let last_gap = self.partition_count.filter(|count| *count > next);
        runs.extend(last_gap.map(|count| (LEFT_OUT, count.abs_diff(next).into())));
        runs
    }
}

/// The plain form.
impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, (partition, offset)) in self.offsets.iter().enumerate() {
            write!(f, "{}{partition}:{offset}", if place == 0 { "" } else { "," })?;
        }
        Ok(())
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

fn checksum_of(content: &[u8]) -> [u8; 4] {
    let [_, _, _, _, sum @ ..] = checksum(CrcAlgorithm::Crc32Iscsi, content).to_be_bytes();
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cursor(offsets: impl IntoIterator<Item = (i32, i64)>) -> Cursor {
        let topic_id = Some(TopicId(Uuid::from_bytes([7; 16])));
        let offsets = BTreeMap::from_iter(offsets);
        let partition_count = offsets.keys().map(|it| it + 1).chain([4]).max();
        Cursor { topic_id, partition_count, offsets }
    }

    #[test]
    fn the_compact_form_keeps_every_offset_and_every_gap() {
        // Four partitions, each left out or at one of three offsets.
        for choice in 0..256 {
            let offset =
                |at: i32| [None, Some(0), Some(17), Some(i64::MAX)][choice >> (2 * at) & 3];
            let cursor = cursor((0..4).filter_map(|at| Some((at, offset(at)?))));
            assert_eq!(Cursor::parse(&cursor.to_compact()), Ok(Some(cursor)));
        }
    }

    #[test]
    fn no_shortened_or_altered_compact_cursor_is_taken_for_one() {
        let text = cursor([(0, 17), (1, 5), (4, 1 << 40)]).to_compact();
        for at in 0..text.len() {
            let other = if &text[at..=at] == "A" { "B" } else { "A" };
            for bad in [text[..at].to_owned(), [&text[..at], other, &text[at + 1..]].concat()] {
                assert!(!matches!(Cursor::parse(&bad), Ok(Some(_))), "{bad}");
            }
        }
        assert!(Cursor::parse(&cursor([(i32::MAX - 1, 0)]).to_compact()).is_err());
    }

    #[test]
    fn a_partition_takes_at_most_a_few_characters() {
        assert!(cursor((0..10_000).map(|at| (at, 0))).to_compact().len() < 40);
        let uneven = (0..10_000).map(|at| (at, 1_000_000_000 + i64::from(at) * 7_919 % 8_000));
        assert!(cursor(uneven).to_compact().len() < 27_000);
    }
}
