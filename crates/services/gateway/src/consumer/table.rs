//! `latest_per_key`: leaves out of a Read those records that are no longer the newest of their keys.
//!
//! The log is read as always, so the cursor is an ordinary one. The leaders' key indexes say which records count.

use std::collections::HashMap;
use std::sync::Arc;

use prost::Message as _;
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::internal::broker::v1::FoundKey;
use thalweg_routes::KeysCall;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, IsolationLevel, PartitionIndex, TopicName};

use super::reader::{Piece, Reader};
use crate::convert;
use crate::shared::Shared;

const KEYS_AT_ONCE: usize = 10_000;

/// For each partition, where its table ends and its changes begin.
type Ends = HashMap<i32, i64>;

pub(super) struct Table {
    shared: Arc<Shared>,
    topic: TopicName,
    partitions: Vec<PartitionIndex>,
    follows: bool,
    /// The client may hold values from before its cursor, so it must learn of deletions.
    keeps_tombstones: bool,
}

impl Table {
    pub(super) fn of(
        shared: &Arc<Shared>,
        request: &proto::ReadRequest,
    ) -> Result<Option<Self>, Error> {
        if !request.latest_per_key {
            return Ok(None);
        }
        let topic = convert::topic_name(&request.topic)?;
        check_topic(&topic)?;
        if convert::isolation_level(request.isolation_level)? != IsolationLevel::ReadCommitted {
            return Err(Error::invalid_request("latest_per_key reads only committed transactions"));
        }
        let looks_at_values =
            |it: &proto::RecordFilter| !it.expression.is_empty() || !it.contains.is_empty();
        if request.follow && request.filter.as_ref().is_some_and(looks_at_values) {
            let message = "a table that is followed can be filtered only by key, because its reader \
                           would not learn that a key is deleted or no longer matches";
            return Err(Error::invalid_request(message));
        }
        let mut partitions: Vec<_> =
            request.partitions.iter().copied().map(PartitionIndex).collect();
        partitions.sort_unstable();
        partitions.dedup();
        let (follows, keeps_tombstones) = (request.follow, !request.cursor.is_empty());
        Ok(Some(Self { shared: Arc::clone(shared), topic, partitions, follows, keeps_tombstones }))
    }

    pub(super) async fn thin(&self, ends: Ends, pieces: &mut [Piece]) -> Result<(), Error> {
        for piece in pieces {
            self.thin_piece(&ends, piece).await?;
        }
        Ok(())
    }

    async fn thin_piece(&self, ends: &Ends, piece: &mut Piece) -> Result<(), Error> {
        // A partition that was added later has only changes.
        let end_of = |partition| ends.get(&partition).copied().unwrap_or(0);
        let end = end_of(piece.answer.partition);
        let decoded = proto::ReadResponse::decode(piece.records.clone());
        let mut rows = decoded.map_err(|_| ErrorCode::UnknownServerError)?.records;
        rows.retain(|it| it.key.is_some());
        let changes = rows.split_off(rows.partition_point(|it| it.offset < end));
        let mut records = Vec::new();
        for rows in rows.chunks(KEYS_AT_ONCE) {
            let found = rows.iter().zip(self.find(rows).await?);
            records.extend(
                found
                    .filter(|(row, found)| self.keeps(row, found, end_of))
                    .map(|(row, _)| row.clone()),
            );
        }
        records.extend(changes);
        piece.offsets = records.iter().map(|it| it.offset).collect();
        piece.records =
            proto::ReadResponse { records, ..Default::default() }.encode_to_vec().into();
        Ok(())
    }

    async fn find(&self, rows: &[proto::Record]) -> Result<Vec<Vec<FoundKey>>, Error> {
        let keys = rows.iter().filter_map(|it| it.key.clone()).collect();
        let (topic, partitions) = (self.topic.clone(), self.partitions.clone());
        let call = KeysCall { topic, partitions, keys, with_records: false };
        // A stream waits for an index for as long as its progress, which the message tells, goes on.
        let mut told = String::new();
        loop {
            match self.shared.broker.routed().find_keys(&call).await {
                Err(error)
                    if error.code == ErrorCode::OffsetNotAvailable && error.message != told =>
                {
                    told = error.message
                }
                found => return found,
            }
        }
    }

    fn keeps(&self, row: &proto::Record, found: &[FoundKey], end_of: impl Fn(i32) -> i64) -> bool {
        let is_shown = row.value.is_some() || self.keeps_tombstones;
        let has_changed = |it: &FoundKey| it.offset >= end_of(it.partition);
        match found.first() {
            None => row.value.is_none() && is_shown,
            // Partitions are not in order, so this record might arrive after the newer one and replace it.
            Some(newest) if newest.partition != row.partition => {
                has_changed(newest) && !self.follows
            }
            // The index no longer knows which record was the newest when the read began. All of them, in order, end with that one.
            Some(newest) if has_changed(newest) => true,
            Some(newest) => newest.offset == row.offset && is_shown,
        }
    }
}

pub(super) fn check_topic(topic: &TopicName) -> Result<(), Error> {
    match topic.is_internal() {
        true => Err(Error::invalid_request(format!("internal topic {topic} has no key index"))),
        false => Ok(()),
    }
}

pub(super) fn ends(reader: &Reader) -> Ends {
    let tracks = reader.tracks().iter();
    tracks.filter_map(|(name, track)| Some((name.partition.0, track.first_end?.0))).collect()
}
