//! The main loop of a Subscribe stream: handles client messages and membership changes, fetches and sends records, and commits offsets.

mod acknowledging;
mod committing;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{Stream, TryStreamExt as _};
use thalweg_access::Rights;
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::stubs::Encoded;
use thalweg_routes::{Bounds, FetchCall, FetchPartition, Resting, Wanted, is_about_leader};
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Read;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset};
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use super::Messages;
use super::commits::Commit;
use super::holding::Holding;
use super::membership::{Change, Membership};
use super::options::{Options, PACED_RECORDS_MAX};
use super::positions::{Found, Search};
use super::slots::Slots;
use crate::consumer::credit::Credit;
use crate::consumer::fetched::{InHand, subscribed};
use crate::consumer::hands::{Brought, Hands};
use crate::consumer::stream::unreadable;
use crate::consumer::{fetch, reading};
use crate::convert;
use crate::convert::Name;
use crate::drain::Draining;
use crate::pace::Pace;
use crate::shared::{Shared, stopping_error};
use crate::streams::Leased;
use acknowledging::Patience;
use committing::Revocation;
use proto::subscribe_request::Message as Asked;
use proto::subscribe_response::Message as Told;

/// Wait for records that are not there yet, in one fetch. Whatever makes another partition readable must therefore drop the fetch.
const FETCH_WAIT: Duration = Duration::from_secs(30);
/// Pause when brokers only say that they cannot answer now.
const FETCH_PAUSE: Duration = Duration::from_millis(100);
/// How often records that may not be sent yet ([`Holding`]) are tried again.
const DOUBT_PAUSE: Duration = Duration::from_millis(10);

/// Most notices queued for a client. A client that leaves this many is not reading at all.
const NOTICES_MAX: usize = 256;

/// It gives `None` if it was interrupted.
type Fetching = BoxFuture<'static, Option<(Vec<FetchPartition>, Brought)>>;

pub(super) struct Session {
    shared: Arc<Shared>,
    options: Arc<Options>,
    membership: Membership,
    holding: Arc<Holding>,
    /// The member's epoch as the client knows it; `None` while it is not in the group.
    told_epoch: Option<i32>,
    search: Search,
    slots: Slots,
    credit: Credit,
    pace: Option<Pace>,
    /// Once set, no more records are sent, and the stream ends with this when all are acknowledged.
    ending: Option<Result<(), Error>>,
    /// The named topics that did not exist at the last look.
    missing: Vec<String>,
    fetching: Option<Fetching>,
    resting: Resting<Name>,
    /// Where those partitions rest. After a seek, a partition is fetched at once.
    rests_at: HashMap<Name, Offset>,
    /// The earliest time for the next fetch.
    fetch_at: Instant,
    /// Lets another partition be the first to be filled each time.
    turn: usize,
    hands: Hands,
    /// Each with the number of times that it is to be sent.
    notices: VecDeque<(Told, usize)>,
    /// New partitions that start at the log's end. The client is told of them after the first attempt to commit that.
    untold: BTreeMap<Name, i64>,
    revocation: Option<Revocation>,
    commit: Option<Commit>,
    commit_at: Instant,
    /// The client's requests to commit that came after the last commit began.
    asked_count: usize,
    /// When the client was last heard from, or when it began to owe an acknowledgement, whichever is later.
    heard_at: Instant,
    patience: Patience,
}

impl Session {
    pub(super) fn new(
        shared: Arc<Shared>,
        options: Options,
        membership: Membership,
        holding: Arc<Holding>,
        mut credit: Credit,
        hands: Hands,
    ) -> Self {
        let now = Instant::now();
        if options.is_paced {
            credit.stop_waiting();
        }
        let options = Arc::new(options);
        Self {
            search: Search::new(Arc::clone(&shared), Arc::clone(&options)),
            shared,
            commit_at: now + options.commit_interval,
            pace: options.is_paced.then(Pace::default),
            ending: None,
            options,
            membership,
            holding,
            told_epoch: None,
            slots: Slots::default(),
            credit,
            missing: Vec::new(),
            fetching: None,
            resting: Resting::default(),
            rests_at: HashMap::new(),
            fetch_at: now,
            turn: 0,
            hands,
            notices: VecDeque::new(),
            untold: BTreeMap::new(),
            revocation: None,
            commit: None,
            asked_count: 0,
            heard_at: now,
            patience: Patience::default(),
        }
    }

    pub(super) fn into_membership(self) -> Membership {
        self.membership
    }

    /// Goes on until the client closes its side, or the stream is drained.
    pub(super) async fn run(
        &mut self,
        requests: &mut (impl Stream<Item = Result<proto::SubscribeRequest, Status>> + Unpin),
        messages: &Messages,
        draining: &Draining,
    ) -> Result<(), Error> {
        let mut drain_begun = pin!(draining.begun());
        loop {
            self.rights()?;
            self.keep_time()?;
            if let Some(ending) = self.ending.take_if(|_| !self.slots.is_waiting()) {
                return ending;
            }
            let waived_at = self.credit.waived_at();
            let has_records =
                !self.hands.list.is_empty() && self.credit.left_bytes() > 0 && self.room() > 0;
            let is_in_doubt = has_records && !self.holding.may_send();
            let is_ready = has_records && !is_in_doubt && self.hands.is_ready();
            // The slots still have the offsets of what is given back.
            if !self.hands.shed(is_ready && messages.capacity() > 0).is_empty() && is_in_doubt {
                self.fetch_at = Instant::now() + FETCH_PAUSE;
            }
            self.start_fetch();
            let wake_at = self.wake_at(is_in_doubt, waived_at);
            let is_due = has_records && !is_in_doubt && !self.hands.list.is_empty();
            let has_words = !self.notices.is_empty() || (is_due && is_ready);
            tokio::select! {
                biased;
                () = &mut drain_begun, if self.ending.is_none() => self.ending = Some(Err(stopping_error())),
                change = self.membership.changes.recv() => match change {
                    Some(change) => self.change(change)?,
                    None => return Err(ErrorCode::UnknownServerError.into()),
                },
                Ok(()) = self.membership.member.changed(), if self.options.transactional_commits => {
                    let epoch = self.membership.member.borrow().epoch;
                    if epoch > 0 && self.told_epoch.is_some_and(|told| told != epoch) {
                        self.tell_member()?;
                    }
                },
                found = self.search.found() => self.begin(found?)?,
                results = or_never(self.commit.as_mut().map(|commit| &mut commit.results)) => {
                    self.end_commit(results)?;
                }
                request = requests.try_next() => match request.map_err(unreadable)? {
                    Some(request) => self.hear(request)?,
                    None => return Ok(()),
                },
                permit = messages.reserve(), if has_words => {
                    // Fails when the client is gone.
                    let Ok(permit) = permit else { return Ok(()) };
                    if let Some(told) = self.next_words().await? {
                        permit.send(Ok(told));
                    }
                },
                () = self.hands.room.ready(), if is_due && !is_ready => {}
                fetched = or_never(self.fetching.as_mut()) => {
                    self.fetching = None;
                    if let Some((asked, brought)) = fetched {
                        self.take(asked, brought)?;
                    }
                }
                () = sleep_until(wake_at) => {}
            }
        }
    }

    /// How many more records the client may get.
    fn room(&self) -> usize {
        match &self.pace {
            _ if self.ending.is_some() => 0,
            Some(pace) => {
                let held_max = pace.held_max().max(self.options.concurrency);
                held_max.min(PACED_RECORDS_MAX).saturating_sub(self.slots.held_count())
            }
            None => self.slots.room(),
        }
    }

    /// Ends the stream of a client that may no longer be in the group.
    fn rights(&self) -> Result<Rights<'_>, Error> {
        let rights = self.shared.authorizer.admit(&self.options.client.caller)?;
        rights.check(Read.on_group(&self.options.group))?;
        Ok(rights)
    }

    // ------------------------------------------------------------------- Time

    /// Runs the timed work that is due.
    fn keep_time(&mut self) -> Result<(), Error> {
        let now = Instant::now();
        if self.is_commit_due(now) {
            self.tell_missing()?;
            self.begin_commit();
        }
        self.miss_acknowledgements(now)
    }

    fn wake_at(&self, is_in_doubt: bool, waived_at: Option<Instant>) -> Instant {
        let idle_at = self.heard_at + self.options.idle_wait;
        let wakes = [
            self.commit.is_none().then_some(self.commit_at),
            self.hands.kept_until(),
            waived_at,
            is_in_doubt.then(|| Instant::now() + DOUBT_PAUSE),
            self.revocation.as_ref().and_then(Revocation::acknowledgements_until),
            self.slots.is_waiting().then_some(idle_at),
            self.patience.until(),
            (self.fetch_at > Instant::now()).then_some(self.fetch_at),
        ];
        wakes.into_iter().flatten().min().unwrap_or_else(|| Instant::now() + FETCH_WAIT)
    }

    // ------------------------------------------------------------------- Client

    fn hear(&mut self, request: proto::SubscribeRequest) -> Result<(), Error> {
        self.heard_at = Instant::now();
        match request.message {
            Some(Asked::CreditBytes(bytes)) if bytes > 0 => self.credit.grant(bytes),
            Some(Asked::Ack(positions)) => self.acknowledge(positions),
            Some(Asked::Done(records)) => self.finish(records),
            Some(Asked::Drain(proto::Drain {})) => {
                self.ending = Some(Ok(()));
                Ok(())
            }
            Some(Asked::Pause(refs)) => self.pause(refs, true),
            Some(Asked::Resume(refs)) => self.pause(refs, false),
            Some(Asked::Seek(positions)) => {
                for (name, offset) in self.positions(positions)? {
                    self.slots.seek(&name, offset);
                    self.search.keep(&name);
                }
                self.fetching = None;
                Ok(())
            }
            Some(Asked::Commit(_)) if self.options.transactional_commits => {
                Err(Error::invalid_request("with transactional_commits, commit with AddOffsets"))
            }
            Some(Asked::Commit(proto::CommitNow {})) => {
                self.asked_count += 1;
                Ok(())
            }
            Some(Asked::CreditBytes(_)) => {
                Err(Error::invalid_request("credit_bytes must be more than 0"))
            }
            Some(Asked::Start(_)) => Err(Error::invalid_request("start can be sent only once")),
            None => Err(Error::invalid_request("the request message is empty")),
        }
    }

    fn positions(&self, positions: proto::PartitionPositions) -> Result<Vec<(Name, i64)>, Error> {
        let partitions = positions.partitions;
        convert::at_most("the number of partitions", partitions.len(), fetch::PARTITIONS_MAX)?;
        partitions.into_iter().map(|it| self.position(it.topic, it.partition, it.offset)).collect()
    }

    fn position(&self, topic: String, partition: i32, offset: i64) -> Result<(Name, i64), Error> {
        if offset < 0 {
            return Err(Error::invalid_request(format!("offset must not be negative: {offset}")));
        }
        Ok((self.options.name(topic, partition)?, offset))
    }

    fn pause(&mut self, refs: proto::PartitionRefs, is_paused: bool) -> Result<(), Error> {
        convert::at_most("the number of partitions", refs.partitions.len(), fetch::PARTITIONS_MAX)?;
        for one in refs.partitions {
            self.slots.pause(&self.options.name(one.topic, one.partition)?, is_paused);
        }
        self.fetching = None;
        Ok(())
    }

    fn tell(&mut self, told: Told) -> Result<(), Error> {
        self.tell_times(told, 1)
    }

    fn tell_times(&mut self, told: Told, count: usize) -> Result<(), Error> {
        if self.notices.len() >= NOTICES_MAX {
            let message = "the client is not reading responses from the stream";
            return Err(Error::new(ErrorCode::RequestTimedOut, message).resource_exhausted());
        }
        self.notices.push_back((told, count));
        Ok(())
    }

    // ------------------------------------------------------------------- Membership

    fn tell_member(&mut self) -> Result<(), Error> {
        let member = self.membership.member.borrow().clone();
        self.told_epoch = Some(member.epoch);
        self.tell(Told::Joined(proto::GroupMembership {
            member_id: member.member_id,
            epoch: member.epoch,
            instance_id: member.instance_id.unwrap_or_default(),
        }))
    }

    /// Notifies the client of subscribed topics that do not exist. A misspelt topic would otherwise look like an empty one.
    fn tell_missing(&mut self) -> Result<(), Error> {
        if self.told_epoch.is_none() {
            return Ok(());
        }
        let image = self.shared.feed.image();
        let missing = self.options.topics.iter().filter(|topic| image.topic(topic).is_none());
        let topics: Vec<_> = missing.cloned().collect();
        let known = std::mem::replace(&mut self.missing, topics.clone());
        if topics.iter().all(|topic| known.contains(topic)) {
            Ok(())
        } else {
            self.tell(Told::Missing(proto::TopicsMissing { topics }))
        }
    }

    fn change(&mut self, change: Change) -> Result<(), Error> {
        match change {
            Change::Joined => self.tell_member().and_then(|()| self.tell_missing()),
            Change::Assigned(names) => {
                let rights = self.rights()?;
                names.iter().try_for_each(|(topic, _)| rights.check(Read.on_topic(topic)))?;
                self.search.begin(names);
                Ok(())
            }
            Change::Revoke(number, names) => {
                for name in &names {
                    self.search.forget(name);
                }
                self.tell_untold(|_| true)?;
                self.slots.revoke(&names);
                self.revocation = Some(Revocation::new(number, self.options.revocation_wait));
                self.fetching = None;
                // Partitions whose position was still being looked up are left out: the client never learnt of their assignment.
                let partitions = refs(self.slots.revoking());
                self.tell(Told::Revoking(proto::PartitionsRevoking { partitions }))
            }
            Change::Lost(member) => {
                self.tell_untold(|_| true)?;
                (self.membership.member, self.told_epoch) = (member, None);
                (self.revocation, self.fetching) = (None, None);
                self.hands.list.clear();
                self.search.clear();
                let names = self.slots.clear();
                self.tell(Told::Gone(proto::PartitionsGone { partitions: refs(names) }))
            }
            Change::Failed(error) => Err(error),
        }
    }

    /// Starts or resumes reading at the positions that were found.
    fn begin(&mut self, found: Vec<Found>) -> Result<(), Error> {
        let mut positions = Vec::new();
        for one in found {
            if let Some(commit) = &mut self.commit {
                commit.positions.remove(&one.name);
            }
            match (self.slots.place(&one), one.is_end) {
                (false, _) => {}
                (true, true) => drop(self.untold.insert(one.name, one.offset)),
                (true, false) => positions.push((one.name, one.offset)),
            }
        }
        self.fetching = None;
        if self.slots.is_held_up() {
            self.commit_at = Instant::now();
        }
        self.tell_assigned(positions)
    }

    fn tell_untold(&mut self, is_meant: impl Fn(&Name) -> bool) -> Result<(), Error> {
        let positions = self.untold.extract_if(.., |name, _| is_meant(name)).collect();
        self.tell_assigned(positions)
    }

    fn tell_assigned(&mut self, positions: Vec<(Name, i64)>) -> Result<(), Error> {
        if positions.is_empty() {
            return Ok(());
        }
        self.credit.begin_waiting();
        let one =
            |((topic, partition), offset)| proto::PartitionPosition { topic, partition, offset };
        let partitions = positions.into_iter().map(one).collect();
        self.tell(Told::Assigned(proto::PartitionsAssigned { partitions }))
    }

    // ------------------------------------------------------------------- Records

    fn start_fetch(&mut self) {
        let is_wanted = self.fetching.is_none()
            && self.hands.list.is_empty()
            && (self.hands.may_read_ahead() || self.room() > 0)
            && self.credit.left_bytes() > 0
            && Instant::now() >= self.fetch_at;
        if !is_wanted {
            return;
        }
        let mut max_bytes =
            self.hands.stream_bytes(self.options.max_bytes).min(self.credit.left_bytes());
        if self.pace.is_some() {
            max_bytes = max_bytes.min(self.hands.read_ahead_bytes());
        }
        for name in self.resting.take_due() {
            self.rests_at.remove(&name);
        }
        let is_awake = |(name, offset): &(&Name, Offset)| self.rests_at.get(*name) != Some(offset);
        let readable = self.slots.readable().filter(is_awake);
        let readable = readable.filter(|(name, _)| !self.search.is_replacing(name));
        let readable = readable.filter_map(|((topic, partition), offset)| {
            Some(FetchPartition {
                topic: convert::topic_name(topic).ok()?,
                partition: convert::partition(*partition).ok()?,
                wanted: Wanted { offset, max_bytes, reader_epoch: LeaderEpoch::NONE },
            })
        });
        let mut partitions: Vec<_> = readable.collect();
        if partitions.is_empty() {
            // Without a fetch, nothing would notice the end of a rest.
            if !self.resting.take_all().is_empty() {
                self.rests_at.clear();
                self.start_fetch();
            }
            return;
        }
        let first = self.turn % partitions.len();
        partitions.rotate_left(first);
        self.turn = self.turn.wrapping_add(1);
        let call = FetchCall {
            partitions: partitions.clone(),
            bounds: Bounds {
                min_bytes: 1,
                max_bytes,
                max_wait: self.resting.max_wait(self.shared.ticks.stretch(FETCH_WAIT)),
                isolation: self.options.isolation,
            },
            rack: self.options.rack.clone(),
        };
        let (fetch, interruption) = (self.hands.fetch(call, true), self.resting.interruption());
        self.fetching = Some(Box::pin(async {
            tokio::select! {
                biased;
                brought = fetch => Some((partitions, brought)),
                () = interruption => None,
            }
        }));
    }

    fn take(&mut self, asked: Vec<FetchPartition>, brought: Brought) -> Result<(), Error> {
        let fetched = match self.hands.accept(brought) {
            Ok(fetched) => fetched,
            Err(error) if error.retriable => {
                self.fetch_at = Instant::now() + FETCH_PAUSE;
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        self.resting.note(&fetched, 1);
        for (asked, fetched) in asked.into_iter().zip(fetched) {
            let name = (asked.topic.to_string(), asked.partition.0);
            if !self.slots.wants(&name, asked.wanted.offset) {
                continue;
            }
            match &fetched.result {
                Ok(_) if fetch::size_bytes(&fetched) == 0 => {
                    if self.resting.add(name.clone(), &fetched).is_ok() {
                        self.rests_at.insert(name, asked.wanted.offset);
                    }
                }
                Ok(_) => {
                    self.hands.list.push_back(InHand::new(asked, fetched, self.options.form));
                }
                Err(error) if error.code == ErrorCode::OffsetOutOfRange => {
                    self.search.replace(name);
                }
                // A topic that is deleted is taken from the member by the coordinator.
                Err(error)
                    if is_about_leader(error)
                        || error.code == ErrorCode::UnknownTopicOrPartition =>
                {
                    self.fetch_at = Instant::now() + FETCH_PAUSE;
                }
                Err(error) => return Err(error.clone()),
            }
        }
        Ok(())
    }

    /// The next message for the client: a notice, or records. `None` if the fetched data has no records that are still wanted.
    async fn next_words(
        &mut self,
    ) -> Result<Option<Leased<Encoded<proto::SubscribeResponse>>>, Error> {
        if let Some((notice, count)) = self.notices.pop_front() {
            if count > 1 {
                self.notices.push_front((notice.clone(), count - 1));
            }
            return Ok(Some((
                Encoded::of(&proto::SubscribeResponse { message: Some(notice) }),
                None,
            )));
        }
        let Some(mut lease) = self.hands.lease(self.options.max_bytes).await else {
            return Ok(None);
        };
        let max_bytes = self.options.max_bytes.min(lease.bytes());
        // The wait for the client may have outlasted the lease.
        if !self.holding.may_send() {
            return Ok(None);
        }
        let rights = self.rights()?;
        self.hands
            .list
            .iter()
            .try_for_each(|hand| reading::check(rights, &hand.partition.topic))?;
        let mut pieces = Vec::new();
        let (mut used_bytes, mut room) = (0, self.room());
        let has_room_to_list = self.slots.has_room_to_list();
        if !self.slots.is_waiting() {
            self.heard_at = Instant::now();
        }
        while used_bytes < max_bytes
            && room > 0
            && let Some(hand) = self.hands.list.front_mut()
        {
            let name = (hand.partition.topic.to_string(), hand.partition.partition.0);
            if !self.slots.wants(&name, hand.partition.wanted.offset) {
                self.hands.list.pop_front();
                continue;
            }
            if used_bytes > 0 && hand.next_bytes().await > max_bytes - used_bytes {
                break;
            }
            let piece =
                hand.answer(max_bytes - used_bytes, room.min(self.slots.room_in(&name))).await;
            if let Some(error) = piece.answer.error {
                return Err(Error::from_detail(error));
            }
            self.slots.sent(&name, piece.records_end, Offset(piece.answer.next_offset));
            self.slots.hold(&name, &piece.offsets, has_room_to_list);
            (used_bytes, room) = (used_bytes + piece.bytes, room - piece.offsets.len());
            if hand.is_empty() {
                self.hands.list.pop_front();
            } else if room == 0 {
                // Rotate, so that a slow client does not have to finish this partition's whole fetch before it sees the others.
                self.hands.list.rotate_left(1);
            }
            if piece.bytes > 0 {
                pieces.push(piece);
            }
        }
        self.hands.release();
        if pieces.is_empty() {
            return Ok(None);
        }
        self.credit.charge(used_bytes as u64);
        let message = subscribed(pieces, used_bytes as u64);
        lease.resize(message.0.len());
        Ok(Some((message, Some(lease))))
    }
}

/// Never resolves if there is no future.
async fn or_never<T>(future: Option<impl Future<Output = T>>) -> T {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}

fn refs(names: impl IntoIterator<Item = Name>) -> Vec<proto::PartitionRef> {
    let one = |(topic, partition)| proto::PartitionRef { topic, partition };
    names.into_iter().map(one).collect()
}
