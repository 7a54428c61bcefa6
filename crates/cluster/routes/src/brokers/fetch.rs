//! Reading from several brokers at once as if they were one.
//!
//! Each broker is asked for the partitions that it leads, and waits for its share of `min_bytes`. If there is enough data in total, at
//! least one broker has its share. So when a broker responds, either the total is enough, or that broker is asked again for more. When the
//! wait is over, the brokers that are still waiting are asked for what they have now.
//!
//! A reader that names its rack is served by an in-sync replica in that rack (KIP-392), or else by the leader.
//!
//! If a partition has no leader, or its leader does not respond, it is routed again whenever the metadata changes. That continues while
//! there is nothing else to return. After that, the response carries the partition's error.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use thalweg_kafka::fetch::{Bounds, FetchMemory, Wanted};
use thalweg_metadata_core::Image;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_record::surely_has_record_from;
use thalweg_rpc::{Error, MESSAGE_BYTES_MAX, slices};
use thalweg_types::{ErrorCode, IsolationLevel, NodeId, TopicId, TopicPartition};
use tokio::time::{Instant, sleep_until, timeout};
use tonic::transport::Channel;

use super::reads::{Reads, leader, nearest};
use crate::calls::{FetchCall, FetchPartition, Fetched, FetchedPartition};
use crate::target::Target;
use crate::{errors, wire};

/// Timeout for a request that the broker can answer without waiting.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);
/// The same when others have answered already.
const LAST_LOOK_TIME_MAX: Duration = Duration::from_millis(250);

/// Wait before a partition is looked for again when the metadata says nothing new.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

type Answer = Result<Fetched, Error>;
type Asking<'a> = FuturesUnordered<BoxFuture<'a, (usize, Result<Vec<Answer>, Error>)>>;

/// The partitions of a call that one broker is asked for.
struct Share {
    node: NodeId,
    /// Positions in the call.
    indexes: Vec<usize>,
    /// Found so far.
    bytes: usize,
    /// Its response is ignored, because its partitions are now fetched from other brokers.
    is_void: bool,
}

struct Fetch<'a> {
    reads: &'a Reads,
    call: &'a FetchCall,
    memory: Option<&'a FetchMemory>,
    targets: Vec<Target>,
    until: Instant,
    answers: Vec<Option<Answer>>,
    shares: Vec<Share>,
    /// Partitions that a follower could not answer: their leaders are asked.
    refused: BTreeSet<usize>,
    /// A partition does not exist, which ends the wait at once.
    is_over: bool,
}

/// With `memory`, the records are counted there until they have been sent. `topic_ids` belong to the partitions of the call.
pub(super) async fn fetch(
    reads: &Reads,
    mut call: FetchCall,
    topic_ids: Vec<Option<TopicId>>,
    memory: Option<&FetchMemory>,
) -> Vec<FetchedPartition> {
    if let Some(memory) = memory {
        call.bounds.max_bytes = call.bounds.max_bytes.min(memory.allowance());
        call.bounds.min_bytes = call.bounds.min_bytes.min(call.bounds.max_bytes);
    }
    let answers = {
        let mut fetch = Fetch::new(reads, &call, topic_ids, memory);
        if call.bounds.min_bytes == 0 || call.bounds.max_wait.is_zero() {
            fetch.look(fetch.all(), Min::Nothing, ANSWER_TIME_MAX).await
        } else {
            fetch.wait().await
        }
        fetch.answers
    };
    merge(call, answers)
}

/// Reads one partition from one broker, without waiting for records and without retrying.
pub(super) async fn fetch_once(channel: Channel, target: &Target, wanted: Wanted) -> Answer {
    let max_bytes = wanted.max_bytes;
    let bounds = Bounds {
        min_bytes: 0,
        max_bytes,
        max_wait: Duration::ZERO,
        isolation: IsolationLevel::ReadUncommitted,
    };
    let request = wire::fetch::encode_request([(target, wanted)], bounds, false);
    let collecting = Collecting { count: 1, max_bytes, memory: None };
    collecting.collect(channel, request).await?.pop().expect("one answer for each partition")
}

impl<'a> Fetch<'a> {
    fn new(
        reads: &'a Reads,
        call: &'a FetchCall,
        topic_ids: Vec<Option<TopicId>>,
        memory: Option<&'a FetchMemory>,
    ) -> Self {
        let target = |(wanted, topic_id): (&FetchPartition, _)| Target {
            at: TopicPartition { topic: wanted.topic.clone(), partition: wanted.partition },
            topic_id,
        };
        Self {
            reads,
            call,
            memory,
            targets: call.partitions.iter().zip(topic_ids).map(target).collect(),
            until: Instant::now() + call.bounds.max_wait,
            answers: call.partitions.iter().map(|_| None).collect(),
            shares: Vec::new(),
            refused: BTreeSet::new(),
            is_over: false,
        }
    }

    /// Waits for enough, or for the time to pass.
    async fn wait(&mut self) {
        let mut asking = Asking::new();
        let mut changed = self.reads.feed.changed();
        changed.mark_unchanged();
        let mut unrouted = self.ask_for(self.all(), Min::Part, &mut asking);
        let end = self.until + LAST_LOOK_TIME_MAX;
        let mut retry_at = Instant::now() + RETRY_PAUSE;
        while !self.is_enough() && (!asking.is_empty() || !unrouted.is_empty()) {
            tokio::select! {
                biased;
                Some((number, answer)) = asking.next(), if !asking.is_empty() => {
                    unrouted.extend(self.take(number, answer, true));
                    if !self.is_enough() && !self.asks_again(number, &mut asking) {
                        break;
                    }
                }
                Ok(()) = changed.changed() => {
                    unrouted.extend(self.moved());
                    unrouted = self.ask_for(unrouted, Min::Part, &mut asking);
                }
                () = sleep_until(retry_at), if !unrouted.is_empty() => {
                    retry_at = Instant::now() + RETRY_PAUSE;
                    unrouted = self.ask_for(unrouted, Min::Part, &mut asking);
                }
                () = sleep_until(self.until), if asking.is_empty() => break,
                () = sleep_until(end) => break,
            }
        }
        drop(asking);
        let unanswered: Vec<usize> =
            self.all().into_iter().filter(|index| self.answers[*index].is_none()).collect();
        if Instant::now() >= end {
            self.note_silence();
        }
        self.look(unanswered, Min::NothingMore, LAST_LOOK_TIME_MAX).await;
    }

    /// Every position in the call.
    fn all(&self) -> Vec<usize> {
        (0..self.call.partitions.len()).collect()
    }

    /// Asks everyone once for what is there.
    async fn look(&mut self, indexes: Vec<usize>, min: Min, time_max: Duration) {
        if indexes.is_empty() {
            return;
        }
        for share in &mut self.shares {
            share.is_void = true;
        }
        let mut asking = Asking::new();
        self.ask_for(indexes.clone(), min, &mut asking);
        let all = async {
            while let Some((number, answer)) = asking.next().await {
                // Partitions that a follower refused get one try at their leader.
                let refused = self.take(number, answer, false);
                self.ask_for(refused, min, &mut asking);
            }
        };
        if timeout(time_max, all).await.is_err() {
            self.note_silence();
        }
        for index in indexes {
            let at = &self.targets[index].at;
            self.answers[index].get_or_insert_with(|| Err(unanswered(at)));
        }
    }

    /// Groups partitions by their leaders and asks these. Returns those without one.
    fn ask_for(&mut self, indexes: Vec<usize>, min: Min, asking: &mut Asking<'a>) -> Vec<usize> {
        if indexes.is_empty() {
            return indexes;
        }
        let image = self.reads.feed.image();
        let first_new = self.shares.len();
        let mut unrouted = Vec::new();
        for index in indexes {
            match self.place(&image, index) {
                Ok(node) if min == Min::NothingMore && self.reads.nodes.is_silent(node) => {
                    self.answers[index] = Some(Err(silent(node)));
                }
                Ok(node) => {
                    self.answers[index] = None;
                    self.assign(index, node, first_new);
                }
                Err(error) => {
                    match error.code {
                        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
                            self.is_over = true;
                        }
                        _ => unrouted.push(index),
                    }
                    self.answers[index] = Some(Err(error));
                }
            }
        }
        for number in first_new..self.shares.len() {
            let node = self.shares[number].node;
            let min_bytes = match min {
                Min::Nothing | Min::NothingMore => 0,
                Min::Part => self.part(self.call.bounds.min_bytes),
            };
            match self.reads.nodes.fetches(&image, node) {
                Ok(channel) => asking.push(self.ask(number, channel, min_bytes)),
                Err(error) => unrouted.extend(self.take(number, Err(error), true)),
            }
        }
        unrouted
    }

    /// The broker to ask for a partition.
    fn place(&self, image: &Image, index: usize) -> Result<NodeId, Error> {
        let target = &self.targets[index];
        target.check_topic(image)?;
        let near = nearest(image, &target.at, &self.call.rack)?;
        if self.refused.contains(&index) || self.reads.nodes.is_silent(near) {
            leader(image, &target.at)
        } else {
            Ok(near)
        }
    }

    fn assign(&mut self, index: usize, node: NodeId, first_new: usize) {
        let new_ones = self.shares.iter_mut().skip(first_new);
        match new_ones.into_iter().find(|share| share.node == node) {
            Some(share) => share.indexes.push(index),
            None => {
                self.shares.push(Share { node, indexes: vec![index], bytes: 0, is_void: false })
            }
        }
    }

    fn ask(
        &self,
        number: usize,
        channel: Channel,
        min_bytes: usize,
    ) -> BoxFuture<'a, (usize, Result<Vec<Answer>, Error>)> {
        let share = &self.shares[number];
        let wait = match min_bytes {
            0 => Duration::ZERO,
            _ => self.until.saturating_duration_since(Instant::now()),
        };
        let max_bytes = self.share_max();
        let bounds = Bounds { min_bytes, max_bytes, max_wait: wait, ..self.call.bounds };
        let partitions = share
            .indexes
            .iter()
            .map(|index| (&self.targets[*index], self.call.partitions[*index].wanted));
        let request = wire::fetch::encode_request(partitions, bounds, !self.call.rack.is_empty());
        let collecting = Collecting { count: share.indexes.len(), max_bytes, memory: self.memory };
        async move { (number, collecting.collect(channel, request).await) }.boxed()
    }

    /// Keeps what a broker answered. Returns the partitions to be looked for again.
    fn take(
        &mut self,
        number: usize,
        answer: Result<Vec<Answer>, Error>,
        waits: bool,
    ) -> Vec<usize> {
        let image = self.reads.feed.image();
        let share = &mut self.shares[number];
        if share.is_void {
            return Vec::new();
        }
        let answers = match answer {
            Ok(answers) => {
                self.reads.nodes.note_answer(share.node);
                answers
            }
            Err(error) => share.indexes.iter().map(|_| Err(error.clone())).collect(),
        };
        let is_followed = |index: usize| {
            !self.call.rack.is_empty()
                && leader(&image, &self.targets[index].at).is_ok_and(|it| it != share.node)
        };
        let mut unrouted = Vec::new();
        share.bytes = 0;
        for (index, answer) in std::mem::take(&mut share.indexes).into_iter().zip(answers) {
            self.answers[index] = match answer {
                // Only the leader can tell whether the reader's request is really wrong, so retry there.
                Err(_) if !self.refused.contains(&index) && is_followed(index) => {
                    self.refused.insert(index);
                    unrouted.push(index);
                    None
                }
                Err(error) if waits && errors::is_read_elsewhere(&error) => {
                    unrouted.push(index);
                    Some(Err(error))
                }
                answer => {
                    share.bytes += answer.as_ref().map_or(0, size_bytes);
                    share.indexes.push(index);
                    Some(answer)
                }
            };
        }
        unrouted
    }

    /// Whether the wait is over.
    fn is_enough(&self) -> bool {
        let is_final = |answer: &Answer| match answer {
            Ok(_) => false,
            Err(error) => !errors::is_read_elsewhere(error),
        };
        self.is_over
            || self.found_bytes() >= self.call.bounds.min_bytes
            || self.answers.iter().flatten().any(is_final)
    }

    /// Asks a broker that has responded to wait for more data. Returns false if it has reached the most that it may send.
    fn asks_again(&mut self, number: usize, asking: &mut Asking<'a>) -> bool {
        let missing = self.call.bounds.min_bytes.saturating_sub(self.found_bytes());
        let Some(share) = self.shares.get(number).filter(|share| !share.is_void) else {
            return true;
        };
        if share.indexes.is_empty() || Instant::now() >= self.until {
            return true;
        }
        let min_bytes = share.bytes + self.part(missing);
        if min_bytes > self.share_max() {
            return false;
        }
        if let Ok(channel) = self.reads.nodes.fetches(&self.reads.feed.image(), share.node) {
            asking.push(self.ask(number, channel, min_bytes));
        }
        true
    }

    /// Takes partitions back from brokers that do not lead them any more and have not said so.
    fn moved(&mut self) -> Vec<usize> {
        let image = self.reads.feed.image();
        let mut unrouted = Vec::new();
        for share in self.shares.iter_mut().filter(|share| !share.is_void) {
            let has_moved = share.indexes.iter().any(|index| {
                let at = &self.targets[*index].at;
                let now = if self.refused.contains(index) {
                    leader(&image, at)
                } else {
                    nearest(&image, at, &self.call.rack)
                };
                now.is_ok_and(|now| now != share.node)
            });
            if has_moved {
                share.is_void = true;
                share.bytes = 0;
                unrouted.append(&mut share.indexes);
            }
        }
        unrouted
    }

    fn note_silence(&self) {
        let is_unanswered = |index: &usize| self.answers[*index].is_none();
        for share in &self.shares {
            if share.indexes.iter().any(is_unanswered) {
                self.reads.nodes.note_silence(share.node);
            }
        }
    }

    fn found_bytes(&self) -> usize {
        self.answers.iter().flatten().flatten().map(size_bytes).sum()
    }

    /// One broker's part of so many bytes, at least 1.
    fn part(&self, bytes: usize) -> usize {
        bytes.div_ceil(self.share_count()).clamp(1, self.share_max().max(1))
    }

    fn share_max(&self) -> usize {
        (self.call.bounds.max_bytes / self.share_count()).max(1)
    }

    fn share_count(&self) -> usize {
        self.shares.iter().filter(|share| !share.is_void).count().max(1)
    }
}

/// The amount of data that a broker waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Min {
    Nothing,
    /// Like `Nothing`, after the call has already waited. Brokers that were recently unresponsive are skipped.
    NothingMore,
    /// Its part of what the call asks for.
    Part,
}

/// One broker's answer while it comes.
struct Collecting<'a> {
    /// Partitions asked for.
    count: usize,
    max_bytes: usize,
    memory: Option<&'a FetchMemory>,
}

impl Collecting<'_> {
    /// The whole answer, in the order of the request. If memory runs out, the remaining records are left out: a reader that holds
    /// memory never waits for more, so readers cannot block each other.
    async fn collect(
        self,
        channel: Channel,
        request: proto::FetchRequest,
    ) -> Result<Vec<Answer>, Error> {
        let mut pieces =
            slices::call::<proto::FetchResponse>(channel, wire::fetch::PATH, &request).await?;
        let mut answers: Vec<Option<Answer>> = (0..self.count).map(|_| None).collect();
        let mut bytes = 0;
        let mut is_full = false;
        while let Some(mut piece) = pieces.next().await? {
            let piece_bytes = bytes_of(&piece);
            is_full = is_full || !self.count_in(&mut piece, piece_bytes, bytes == 0).await;
            for mut partition in piece.partitions {
                if is_full {
                    partition.batches.clear();
                }
                let place = usize::try_from(partition.index).ok();
                let Some(answer) = place.and_then(|place| answers.get_mut(place)) else {
                    return Err(invalid_response("a partition that was not requested"));
                };
                wire::fetch::decode_piece(answer, partition);
            }
            bytes += piece_bytes;
            if bytes > self.max_bytes + MESSAGE_BYTES_MAX {
                return Err(invalid_response("far more data than requested"));
            }
        }
        let missing = || Err(invalid_response("no result for a requested partition"));
        Ok(answers.into_iter().map(|answer| answer.unwrap_or_else(missing)).collect())
    }

    /// Charges a piece's records to the memory budget. Returns false if the budget is used up; only the first piece waits for it.
    async fn count_in(
        &self,
        piece: &mut proto::FetchResponse,
        bytes: usize,
        is_first: bool,
    ) -> bool {
        let Some(memory) = self.memory.filter(|_| bytes > 0) else { return true };
        let mut lease = match memory.try_take(bytes) {
            Some(lease) => lease,
            None if is_first => memory.take(bytes).await,
            None => return false,
        };
        let mut batches = piece.partitions.iter_mut().flat_map(|one| &mut one.batches).peekable();
        while let Some(batch) = batches.next() {
            *batch = lease.tie(std::mem::take(batch));
            if batches.peek().is_none() {
                lease.tie_rest(batch);
            }
        }
        true
    }
}

fn bytes_of(piece: &proto::FetchResponse) -> usize {
    piece.partitions.iter().flat_map(|one| &one.batches).map(Bytes::len).sum()
}

/// The answers in the order of the call, within its bound: the first batch is answered in any case.
fn merge(call: FetchCall, answers: Vec<Option<Answer>>) -> Vec<FetchedPartition> {
    let mut left_bytes = call.bounds.max_bytes;
    let mut is_first = true;
    let merged = call.partitions.into_iter().zip(answers).map(|(wanted, answer)| {
        let FetchPartition { topic, partition, wanted: asked } = wanted;
        let mut result = answer.unwrap_or_else(|| {
            let name = TopicPartition { topic: topic.clone(), partition };
            Err(unanswered(&name))
        });
        if let Ok(fetched) = &mut result {
            let fits = fetched.batches.iter().take_while(|batch| {
                let fits = is_first || batch.len() <= left_bytes;
                if fits {
                    // A compacted batch may have nothing for this reader, so the next one counts as first too.
                    is_first = is_first && !surely_has_record_from(batch, asked.offset);
                    left_bytes = left_bytes.saturating_sub(batch.len());
                }
                fits
            });
            let count = fits.count();
            fetched.truncate(count);
        }
        let result = result.map_err(|error| errors::for_clients(error.not_applied()));
        FetchedPartition { topic, partition, result }
    });
    merged.collect()
}

fn size_bytes(fetched: &Fetched) -> usize {
    fetched.batches.iter().map(Bytes::len).sum()
}

fn unanswered(at: &TopicPartition) -> Error {
    let message = format!("the leader of {at} is not responding");
    Error::new(ErrorCode::LeaderNotAvailable, message).not_applied()
}

fn silent(node: NodeId) -> Error {
    Error::new(ErrorCode::LeaderNotAvailable, format!("broker {node} is not responding"))
        .not_applied()
}

fn invalid_response(what: &str) -> Error {
    Error::new(ErrorCode::UnknownServerError, format!("a broker returned {what}")).not_applied()
}
