//! One fetch: asks for its partitions, waits until there is enough, and builds the answer.
//!
//! The brokers that are read together share the call's `max_bytes`. Once there is enough, the reads under way get a short time to end.
//!
//! If a partition has no leader, or its leader fails, it is routed again after a pause and whenever the metadata changes. That continues
//! while there is nothing else to return. After that, the answer carries the partition's error.

mod part;

use std::sync::Arc;
use std::time::Duration;

use thalweg_kafka::fetch::{AnswerMemory, Bounds, FetchMemory, Wanted};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_record::Batches;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, TopicId, TopicPartition};
use tokio::time::{Instant, sleep_until};

use super::inbox::{Event, Inbox};
use super::kept::Origin;
use super::route::Router;
use super::session::LinkSession;
use crate::brokers::reads::Reads;
use crate::calls::{FetchCall, FetchPartition, FetchedPartition};
use crate::errors;
use crate::fetched::Fetched;
use crate::target::Target;
use crate::wire::fetch::{PARTITIONS_MAX, encode_request};
use part::{Part, Stage};

/// The time for the reads of a fetch that does not wait for records.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);
/// While such a fetch has nothing, that time begins anew whenever its broker answers another reader, but only for so long.
const BUSY_TIME_MAX: Duration = Duration::from_secs(20);
/// The time for the reads under way when a wait ends with records, and when it ends without.
const LAST_READS_TIME_MAX: Duration = Duration::from_millis(250);
const ONLY_READS_TIME_MAX: Duration = Duration::from_millis(500);

/// After this time without a follower's answer, the leaders are asked.
const FOLLOWER_TIME_MAX: Duration = Duration::from_secs(1);

/// Longest wait at a broker for records that it has, but cannot send yet.
const LOAD_TIME_MAX: Duration = Duration::from_secs(5);

/// Wait before a partition is routed again when the metadata says nothing new; doubled every time.
const RETRY_PAUSE_FIRST: Duration = Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

pub(super) struct Gathering<'a, 'm> {
    reads: &'a Reads,
    call: &'a FetchCall,
    parts: Vec<Part>,
    inbox: Arc<Inbox>,
    /// The reader waits for records.
    waits: bool,
    /// The wait ends with whatever has been found.
    is_over: bool,
    /// When the last read was sent.
    asked_at: Instant,
    memory: Option<&'m FetchMemory>,
    lease: AnswerMemory,
    leased_bytes: usize,
}

/// Why a fetch has to begin again.
pub(super) enum Restart<'m> {
    /// A partition has moved while it was being read.
    Moved,
    /// A follower does not answer.
    AtLeaders,
    /// The budget lacks so many bytes. Only a reader that holds none waits for them, so readers cannot block each other.
    WithMemory(&'m FetchMemory, usize),
}

/// The partitions that go to one broker in one read.
struct Share {
    session: Arc<LinkSession>,
    indexes: Vec<usize>,
}

impl<'a, 'm> Gathering<'a, 'm> {
    pub(super) fn new(
        reads: &'a Reads,
        call: &'a FetchCall,
        topic_ids: &[Option<TopicId>],
        memory: Option<&'m FetchMemory>,
        (lease, leased_bytes): (AnswerMemory, usize),
    ) -> Self {
        let part = |(asked, &topic_id): (&FetchPartition, _)| {
            let at = TopicPartition { topic: asked.topic.clone(), partition: asked.partition };
            Part::new(Target { at, topic_id }, asked.wanted)
        };
        let waits = call.bounds.min_bytes > 0 && !call.bounds.max_wait.is_zero();
        Self {
            reads,
            call,
            parts: call.partitions.iter().zip(topic_ids).map(part).collect(),
            inbox: Arc::default(),
            waits,
            is_over: !waits || call.partitions.is_empty(),
            asked_at: Instant::now(),
            memory,
            lease,
            leased_bytes,
        }
    }

    // ------------------------------------------------------------------- Waiting

    pub(super) async fn run(&mut self, until: Instant) -> Result<(), Restart<'m>> {
        let mut changed = self.reads.feed.changed();
        changed.mark_unchanged();
        let (mut retry_at, mut pause, mut ended_at) = (None, RETRY_PAUSE_FIRST, None);
        loop {
            self.take_events();
            self.ask_due();
            self.reserve()?;
            let now = Instant::now();
            let is_reading = self.any(|stage| matches!(stage, Stage::Reading(_)));
            let is_enough = self.is_enough();
            if !is_enough && !is_reading {
                self.ask_behind();
            }
            ended_at = (is_enough || now >= until).then(|| ended_at.unwrap_or(now));
            let end = match ended_at {
                None => until,
                Some(_) if !self.expects_answers() => return Ok(()),
                Some(ended_at) => self.grace_end(ended_at),
            };
            if now >= end {
                self.note_silence(|_| true);
                return Ok(());
            }
            let is_slow = |it: &Part| matches!(it.stage, Stage::Reading(_)) && it.is_at_follower();
            let follower_end =
                self.parts.iter().any(is_slow).then(|| self.asked_at + FOLLOWER_TIME_MAX);
            if follower_end.is_some_and(|end| now >= end) {
                self.note_silence(Part::is_at_follower);
                return Err(Restart::AtLeaders);
            }
            let is_unrouted = ended_at.is_none() && self.any(|stage| stage == Stage::Unrouted);
            retry_at = is_unrouted.then(|| retry_at.unwrap_or(now + pause));
            let wake_at = [retry_at, follower_end].into_iter().flatten().fold(end, Instant::min);
            // The session follows the metadata for its watches, so that a change does not wake every idle reader.
            let is_idle = !self.any(|stage| stage != Stage::Watching);
            tokio::select! {
                biased;
                () = self.inbox.filled.notified() => {}
                Ok(()) = changed.changed(), if !is_idle => {
                    self.check_routes()?;
                    self.retry();
                }
                () = sleep_until(wake_at) => if retry_at.take_if(|at| *at <= wake_at).is_some() {
                    pause = (2 * pause).min(RETRY_PAUSE_MAX);
                    self.retry();
                },
            }
        }
    }

    fn take_events(&mut self) {
        let (mut has_load, found_bytes) = (false, self.found_bytes());
        for (index, event) in self.inbox.take() {
            let part = &mut self.parts[index];
            has_load |=
                matches!((part.stage, &event), (Stage::Loading(_), Event::Answered(_, Ok(_))));
            part.take(event, self.waits);
        }
        // Asking again at once would bring nothing either.
        self.is_over |= has_load && self.found_bytes() == found_bytes;
    }

    fn any(&self, is_so: impl Fn(Stage) -> bool) -> bool {
        self.parts.iter().any(|part| is_so(part.stage))
    }

    fn found_bytes(&self) -> usize {
        self.parts.iter().map(|part| part.bytes).sum()
    }

    fn is_enough(&self) -> bool {
        self.is_over
            || self.found_bytes() >= self.call.bounds.min_bytes
            || self.any(|stage| stage == Stage::Final)
    }

    /// Whether a read under way is worth waiting for. Records in hand wait neither for the bucket nor for a broker that was silent lately.
    fn expects_answers(&self) -> bool {
        let has_records = self.waits && self.parts.iter().any(|it| it.bytes > 0 && it.is_confirmed);
        self.parts.iter().any(|part| match (part.stage, &part.route) {
            (Stage::Reading(_), Some(route)) => !has_records || !route.session.is_silent(),
            (Stage::Loading(_), _) => !has_records,
            _ => false,
        })
    }

    fn grace_end(&self, ended_at: Instant) -> Instant {
        match (self.waits, self.found_bytes()) {
            (false, 0) => {
                let reading = self.parts.iter().filter(|it| matches!(it.stage, Stage::Reading(_)));
                let heard = reading.filter_map(|it| it.route.as_ref()?.session.answered_at());
                heard.fold(ended_at, Instant::max).min(ended_at + BUSY_TIME_MAX) + ANSWER_TIME_MAX
            }
            (false, _) => ended_at + ANSWER_TIME_MAX,
            (true, 0) => ended_at + ONLY_READS_TIME_MAX,
            (true, _) => ended_at + LAST_READS_TIME_MAX,
        }
    }

    fn note_silence(&self, is_meant: impl Fn(&Part) -> bool) {
        for part in self.parts.iter().filter(|part| is_meant(part)) {
            if let (Stage::Reading(_), Some(route)) = (part.stage, &part.route) {
                route.session.note_silence();
            }
        }
    }

    fn check_routes(&self) -> Result<(), Restart<'m>> {
        let image = self.reads.feed.image();
        let has_moved = |part: &Part| match (part.stage, &part.route) {
            (Stage::Reading(_) | Stage::Loading(_) | Stage::Behind, Some(route)) => {
                !route.placement.is_current(&image, &part.target.at)
            }
            _ => false,
        };
        if self.parts.iter().any(has_moved) { Err(Restart::Moved) } else { Ok(()) }
    }

    fn retry(&mut self) {
        for part in self.parts.iter_mut().filter(|part| part.stage == Stage::Unrouted) {
            (part.stage, part.needs_leader) = (Stage::Due, false);
        }
    }

    /// Charges the records in hand to the memory budget. If that fails, the answer is cut to what has been charged.
    fn reserve(&mut self) -> Result<(), Restart<'m>> {
        let Some(memory) = self.memory else { return Ok(()) };
        let bytes = self.found_bytes();
        if bytes <= self.leased_bytes {
            return Ok(());
        }
        if memory.try_grow(&mut self.lease, bytes - self.leased_bytes) {
            self.leased_bytes = bytes;
        } else if self.leased_bytes > 0 {
            self.is_over = true;
        } else {
            let slice = self.parts.iter().find_map(|part| part.found.batches.first());
            let first =
                slice.and_then(|it| Batches::new(it).next()?.ok()).map_or(0, |it| it.1.len());
            return Err(Restart::WithMemory(memory, bytes.min(memory.allowance()).max(first)));
        }
        Ok(())
    }

    // ------------------------------------------------------------------- Asking

    fn ask_due(&mut self) {
        let mut router = Router::new(self.reads, self.call.bounds.isolation);
        let mut shares = Vec::new();
        for (index, part) in self.parts.iter_mut().enumerate() {
            if part.stage != Stage::Due {
                continue;
            }
            let wants_records = part.wants_records();
            let rack = if part.needs_leader || !wants_records { "" } else { &self.call.rack };
            match router.route(&part.target, rack) {
                Ok(route) => part.follow(route, &self.reads.nodes.kept),
                Err(error) => {
                    use ErrorCode::{UnknownTopicId, UnknownTopicOrPartition};
                    let is_gone = matches!(error.code, UnknownTopicId | UnknownTopicOrPartition);
                    part.fail(error, self.waits && !is_gone);
                    continue;
                }
            }
            // A partition with records is probably busy, so it is watched only if the reader wants more.
            if self.waits && part.is_confirmed && (part.bytes > 0 || !part.is_at_end()) {
                part.stage = Stage::Behind;
            } else if !self.waits
                || !wants_records
                || part.bytes > 0
                || !watch(part, &self.inbox, index)
            {
                assign(&mut shares, part, index);
            }
        }
        self.ask(shares, false);
    }

    fn ask_behind(&mut self) {
        let mut shares = Vec::new();
        for (index, part) in self.parts.iter_mut().enumerate() {
            if part.stage != Stage::Behind
                || part.room_bytes() == 0
                || (part.is_at_end() && watch(part, &self.inbox, index))
            {
                continue;
            }
            let Some(route) = &part.route else { continue };
            if route.session.is_late((route.placement.log, part.next), Some((&self.inbox, index))) {
                part.stage = Stage::Loading(None);
            } else {
                assign(&mut shares, part, index);
            }
        }
        self.ask(shares, true);
    }

    /// A load adds to the records in hand. Any other read counts those of its own partitions against its share.
    fn ask(&mut self, shares: Vec<Share>, is_load: bool) {
        if shares.is_empty() {
            return;
        }
        self.asked_at = Instant::now();
        let counted = |part: &Part| if is_load { 0 } else { part.bytes };
        let indexes = shares.iter().flat_map(|share| &share.indexes);
        let own_bytes: usize = indexes.map(|index| counted(&self.parts[*index])).sum();
        let left_bytes = self.call.bounds.max_bytes.saturating_sub(self.found_bytes() - own_bytes);
        let share_bytes = (left_bytes / shares.len()).max(1);
        for Share { session, indexes } in shares {
            let (mut room_bytes, mut followers_too) = (share_bytes, false);
            let mut asked = Vec::with_capacity(indexes.len());
            let mut positions = Vec::with_capacity(indexes.len());
            for &index in &indexes {
                let part = &self.parts[index];
                let Some(route) = &part.route else { continue };
                let position = (route.placement.log, part.next);
                room_bytes = room_bytes.saturating_sub(counted(part));
                followers_too |= route.is_follower;
                let is_late = self.waits && !is_load && session.is_late(position, None);
                let max_bytes = if room_bytes == 0 || is_late { 0 } else { part.room_bytes() };
                let wanted = Wanted { offset: part.next, max_bytes, ..part.wanted };
                asked.push((route.placement.target(&part.target.at), wanted));
                positions.push((index, position));
            }
            let bounds = Bounds {
                min_bytes: usize::from(is_load),
                max_bytes: room_bytes.max(1),
                max_wait: if is_load { LOAD_TIME_MAX } else { Duration::ZERO },
                isolation: self.call.bounds.isolation,
            };
            let asked = asked.iter().map(|(target, wanted)| (target, *wanted));
            let request = Some(encode_request(asked, bounds, followers_too));
            let read = proto::StreamRead { number: 0, request, at_once: self.waits && !is_load };
            let number = session.read(&self.inbox, positions, read);
            let stage = if is_load { Stage::Loading(Some(number)) } else { Stage::Reading(number) };
            indexes.into_iter().for_each(|index| self.parts[index].stage = stage);
        }
    }

    // ------------------------------------------------------------------- The answer

    /// The results in the order of the call, within its bounds: the first batch is answered in any case. The rest is kept.
    /// For Kafka's clients, the results take their memory with them, and their ends are not checked.
    pub(super) fn finish(mut self, is_for_kafka: bool) -> Vec<FetchedPartition> {
        let leased_bytes = self.memory.map_or(usize::MAX, |_| self.leased_bytes);
        let (mut left_bytes, mut is_first) = (self.call.bounds.max_bytes.min(leased_bytes), true);
        let answer = |part: &mut Part| {
            let unsure = || part.found.check_end(&part.wanted, &self.call.bounds).err();
            let unsure = if is_for_kafka { None } else { unsure() };
            let result = match part.error.take().map(|error| *error).or(unsure) {
                Some(error) => Err(errors::for_clients(error.not_applied())),
                // Kept records are delivered even without the broker's word, or a slow broker's partitions would never advance.
                None if !part.is_confirmed && part.bytes == 0 => Err(unanswered(&part.target.at)),
                None => {
                    let first_bytes = if is_first { usize::MAX } else { left_bytes };
                    let max_bytes = left_bytes.min(part.wanted.max_bytes);
                    let taken =
                        part.found.split_to(&mut part.wanted.offset, max_bytes, first_bytes);
                    left_bytes = left_bytes.saturating_sub(taken.size_bytes());
                    is_first &= taken.batches.is_empty();
                    Ok(taken)
                }
            };
            let TopicPartition { topic, partition } = part.target.at.clone();
            let log = part.route.as_ref().map(|route| route.placement.log);
            let is_idle = part.stage == Stage::Watching && part.bytes == 0;
            let route = part.route.as_ref().filter(|_| is_idle);
            let watch = route.map(|route| (Arc::clone(&route.session), part.watched(route)));
            let origin = log.map(|log| Origin { log, arrivals: part.arrivals.clone(), watch });
            FetchedPartition { topic, partition, result, origin }
        };
        let mut answers: Vec<_> = self.parts.iter_mut().map(answer).collect();
        if !is_for_kafka {
            return answers;
        }
        let mut last = None;
        for slice in answers.iter_mut().flat_map(|it| &mut it.result).flat_map(|it| &mut it.batches)
        {
            *slice = self.lease.tie(std::mem::take(slice));
            last = Some(slice);
        }
        if let Some(last) = last {
            self.lease.tie_rest(last);
        }
        answers
    }
}

/// Keeps the records that were not delivered, and those that are still on their way.
impl Drop for Gathering<'_, '_> {
    fn drop(&mut self) {
        let kept = &self.reads.nodes.kept;
        for part in &mut self.parts {
            let Some(route) = &part.route else { continue };
            if let Stage::Reading(number) | Stage::Loading(Some(number)) = part.stage {
                route.session.abandon(number);
            }
            let found = std::mem::replace(&mut part.found, Fetched::NOTHING);
            let arrivals = std::mem::take(&mut part.arrivals);
            kept.put_back((route.placement.log, part.wanted.offset), found, arrivals);
        }
        for (index, event) in self.inbox.take() {
            if let (Event::Answered(from, Ok(fetched)), Some(route)) =
                (event, &self.parts[index].route)
            {
                kept.put((route.placement.log, from), fetched);
            }
        }
    }
}

/// Lets a partition wait at its end. Returns false if it has to be read instead.
fn watch(part: &mut Part, inbox: &Arc<Inbox>, index: usize) -> bool {
    let Some(route) = &part.route else { return false };
    let known = part.is_confirmed.then_some(&part.found);
    match route.session.watch(part.watched(route), (part.next, known), (inbox, index)) {
        Ok(None) => return false,
        Ok(Some(offsets)) => {
            part.confirm(offsets);
            part.stage = Stage::Watching;
        }
        Err(error) => part.fail(error, true),
    }
    true
}

fn assign(shares: &mut Vec<Share>, part: &Part, index: usize) {
    let Some(route) = &part.route else { return };
    let has_room = |share: &&mut Share| {
        Arc::ptr_eq(&share.session, &route.session) && share.indexes.len() < PARTITIONS_MAX
    };
    match shares.iter_mut().find(has_room) {
        Some(share) => share.indexes.push(index),
        None => shares.push(Share { session: Arc::clone(&route.session), indexes: vec![index] }),
    }
}

fn unanswered(at: &TopicPartition) -> Error {
    let message = format!("the leader of {at} is not responding");
    Error::new(ErrorCode::LeaderNotAvailable, message).not_applied()
}
