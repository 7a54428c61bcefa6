//! The main loop of a Subscribe stream: handles client messages and membership changes, sends records, and commits offsets.

mod acknowledging;
mod committing;
mod finishing;
mod reading;
mod sending;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, TryStreamExt as _};
use thalweg_access::Rights;
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::stubs::Encoded;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Read;
use thalweg_types::{ErrorCode, TopicId, TopicName};
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use super::Messages;
use super::assigned::Assigned;
use super::commits::Commit;
use super::finishes::Finishes;
use super::holding::Holding;
use super::keys::Keys;
use super::membership::{Change, Membership};
use super::options::Options;
use super::slots::Slots;
use crate::consumer::credit::Credit;
use crate::consumer::fetch;
use crate::consumer::reader::{Appetite, Reader, or_never};
use crate::convert;
use crate::convert::Name;
use crate::drain::Draining;
use crate::pace::Pace;
use crate::room::ResponseRoom;
use crate::shared::{Shared, stopping_error};
use crate::streams::unreadable;
use acknowledging::Patience;
use committing::Revocation;
use finishing::Finishing;
use proto::subscribe_request::Message as Asked;
use proto::subscribe_response::Message as Told;
use reading::Detour;

/// How often records that may not be sent yet ([`Holding`]) are tried again.
const DOUBT_PAUSE: Duration = Duration::from_millis(10);

/// Most notices queued for a client. A client that leaves this many is not reading at all.
const NOTICES_MAX: usize = 256;

pub(super) struct SubscribeSession {
    shared: Arc<Shared>,
    options: Arc<Options>,
    membership: Membership,
    holding: Arc<Holding>,
    /// The member's epoch as the client knows it; `None` while it is not in the group.
    told_epoch: Option<i32>,
    assigned: Assigned,
    slots: Slots,
    /// Only for a client that gets its records in the order of their keys.
    keys: Option<Keys>,
    finishing: Option<Finishing>,
    room: ResponseRoom,
    credit: Credit,
    pace: Option<Pace>,
    /// Once set, no more records are sent, and the stream ends with this when all are acknowledged.
    ending: Option<Result<(), Error>>,
    /// The named topics that did not exist at the last look.
    missing: Vec<String>,
    reader: Reader,
    /// The slots want other records than the reader has been told.
    must_steer: bool,
    detours: BTreeMap<Name, Detour>,
    /// Of the topics that it has read.
    topic_ids: BTreeMap<TopicName, Option<TopicId>>,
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
    has_warned_of_filter: bool,
}

impl SubscribeSession {
    pub(super) fn new(
        shared: Arc<Shared>,
        options: Options,
        membership: Membership,
        holding: Arc<Holding>,
        mut credit: Credit,
        (reader, room): (Reader, ResponseRoom),
    ) -> Self {
        let now = Instant::now();
        if options.is_paced {
            credit.stop_waiting();
        }
        let options = Arc::new(options);
        let memory = || shared.budgets.read_ahead.share(&options.client.caller.identity.principal);
        Self {
            keys: options.is_in_key_order.then(|| Keys::new(memory())),
            finishing: None,
            room,
            assigned: Assigned::new(Arc::clone(&shared), Arc::clone(&options)),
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
            reader,
            must_steer: false,
            detours: BTreeMap::new(),
            topic_ids: BTreeMap::new(),
            notices: VecDeque::new(),
            untold: BTreeMap::new(),
            revocation: None,
            commit: None,
            asked_count: 0,
            heard_at: now,
            patience: Patience::default(),
            has_warned_of_filter: false,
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
            let is_settled = !self.slots.is_waiting() && self.finishes().is_none();
            if let Some(ending) = self.ending.take_if(|_| is_settled) {
                return ending;
            }
            self.steer();
            let (waived_at, bytes) = (self.credit.waived_at(), self.credit.left_bytes());
            let has_ready = self.has_ready();
            let is_wanted =
                bytes > 0 && if has_ready { self.room() } else { self.reading_room() } > 0;
            let has_records = has_ready || self.reader.has_records();
            let is_in_doubt = is_wanted && has_records && !self.holding.may_send();
            let has_place = messages.capacity() > 0;
            let may_send = is_wanted && !is_in_doubt && has_place;
            let appetite = Appetite { bytes, may_send: may_send && !has_ready };
            // A transaction that is under way frees memory for the next writes.
            let is_listening =
                self.commit.is_none() || !self.finishes().is_some_and(Finishes::is_full);
            let wake_at = self.wake_at(is_in_doubt, waived_at);
            tokio::select! {
                biased;
                () = &mut drain_begun, if self.ending.is_none() => self.end(Err(stopping_error())),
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
                tracks = self.assigned.next() => self.reader.add(tracks?.into_iter())?,
                ended = or_never(self.commit.as_mut().map(|commit| &mut commit.ended)) => {
                    self.end_commit(ended)?;
                }
                request = requests.try_next(), if is_listening => match request.map_err(unreadable)? {
                    Some(request) => self.hear(request)?,
                    None => return Ok(()),
                },
                permit = messages.reserve(), if !has_place || !self.notices.is_empty() => {
                    // Fails when the client is gone.
                    let Ok(permit) = permit else { return Ok(()) };
                    if let Some(notice) = self.next_notice() {
                        permit.send(Ok((notice, None)));
                    }
                },
                () = self.room.ready(), if has_ready && may_send => self.send_ready(messages).await?,
                event = self.reader.next(appetite) => self.take(event?, messages).await?,
                () = or_never(wake_at.map(sleep_until)) => {}
            }
        }
    }

    /// No more is read, and the stream ends when the client has finished what it was sent.
    fn end(&mut self, ending: Result<(), Error>) {
        self.ending = Some(ending);
        self.take_back_unsent(&self.slots.names());
        self.plan_transaction();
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
            self.begin_commit()?;
        }
        self.miss_acknowledgements(now)
    }

    fn wake_at(&self, is_in_doubt: bool, waived_at: Option<Instant>) -> Option<Instant> {
        let idle_at = self.heard_at + self.options.idle_wait;
        let wakes = [
            self.commit.is_none().then(|| self.next_commit_at()),
            waived_at,
            is_in_doubt.then(|| Instant::now() + DOUBT_PAUSE),
            self.revocation.as_ref().and_then(Revocation::acknowledgements_until),
            self.is_owed().then_some(idle_at),
            self.probing_until(),
            self.patience.until(),
        ];
        wakes.into_iter().flatten().min()
    }

    // ------------------------------------------------------------------- Client

    fn hear(&mut self, request: proto::SubscribeRequest) -> Result<(), Error> {
        self.heard_at = Instant::now();
        match request.message {
            Some(Asked::CreditBytes(bytes)) if bytes > 0 => self.credit.grant(bytes),
            Some(Asked::Ack(positions)) => self.acknowledge(positions),
            Some(Asked::Done(records)) => self.done(records),
            Some(Asked::Finish(finish)) => self.finish(finish),
            Some(Asked::Drain(proto::Drain {})) => {
                self.end(Ok(()));
                Ok(())
            }
            Some(Asked::Pause(refs)) => self.pause(refs, true),
            Some(Asked::Resume(refs)) => self.pause(refs, false),
            Some(Asked::Seek(_)) if self.finishing.is_some() => Err(Error::invalid_request(
                "seek cannot follow finish, because writes would be repeated; reset the group instead",
            )),
            Some(Asked::Seek(positions)) => {
                for (name, offset) in self.positions(positions)? {
                    if self.slots.is_revoking(&name) {
                        continue;
                    }
                    self.take_back_unsent(std::slice::from_ref(&name));
                    self.slots.seek(&name, offset);
                    self.keys.iter_mut().for_each(|keys| keys.forget_from(&name, offset));
                    // The reader finds the gap again, if it lies on the new way.
                    if matches!(self.detours.get(&name), Some(Detour::To(_))) {
                        self.detours.remove(&name);
                    }
                }
                self.must_steer = true;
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
        self.must_steer = true;
        Ok(())
    }

    /// Warnings that wait for the client are joined, because a log's change may concern thousands of partitions.
    fn warn(&mut self, message: String) -> Result<(), Error> {
        if let Some((Told::Warning(earlier), _)) = self.notices.back_mut() {
            earlier.message.extend(["\n", &message]);
            return Ok(());
        }
        self.tell(Told::Warning(proto::SubscribeWarning { message }))
    }

    fn next_notice(&mut self) -> Option<Encoded<proto::SubscribeResponse>> {
        let (notice, count) = self.notices.pop_front()?;
        if count > 1 {
            self.notices.push_front((notice.clone(), count - 1));
        }
        Some(Encoded::of(&proto::SubscribeResponse { message: Some(notice) }))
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
                self.assigned.add(names, self.options.reset);
                Ok(())
            }
            Change::Revoke(number, names) => {
                let unplaced: BTreeSet<_> =
                    names.iter().filter(|name| !self.slots.has(name)).collect();
                self.drop_partitions(|name| unplaced.contains(name));
                self.tell_untold(|_| true)?;
                self.take_back_unsent(&names);
                self.slots.revoke(&names);
                self.revocation = Some(Revocation::new(number, self.options.revocation_wait));
                self.must_steer = true;
                // Partitions whose position was still being looked up are left out: the client never learnt of their assignment.
                let partitions = refs(self.slots.revoking());
                self.tell(Told::Revoking(proto::PartitionsRevoking { partitions }))
            }
            Change::Lost(member) => {
                self.tell_untold(|_| true)?;
                (self.membership.member, self.told_epoch) = (member, None);
                self.revocation = None;
                self.abandon_finishes(|_| true)?;
                self.drop_partitions(|_| true);
                let names = self.slots.remove(true);
                self.tell(Told::Gone(proto::PartitionsGone { partitions: refs(names) }))
            }
            Change::Failed(error) => Err(error),
        }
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
}

fn refs(names: impl IntoIterator<Item = Name>) -> Vec<proto::PartitionRef> {
    let one = |(topic, partition)| proto::PartitionRef { topic, partition };
    names.into_iter().map(one).collect()
}
