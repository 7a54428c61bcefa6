//! The client that lets a group keep its place (Subscribe). It finishes its records in any order, and seeks back to retry one.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::consumer::v1::subscribe_request::Message;
use thalweg_proto::consumer::v1::subscribe_response::Message as Told;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::client::{Client, End};
use super::log::{Fate, Written};
use super::progress::Place;
use super::report::{Event, Rule};
use super::world::{PARTITIONS_MAX, World};

/// What the client of a group has done with its records, each a partition and a serial.
#[derive(Default)]
pub(super) struct Work {
    topic: usize,
    unfinished: BTreeSet<(usize, usize)>,
    finished: BTreeSet<(usize, usize)>,
    /// The lives and partitions in which the group has an offset.
    committed: BTreeSet<(u8, usize)>,
    /// How often its present stream has been given each partition. A record of an earlier time comes again only if the log still has it.
    pub(super) assignments: [u8; PARTITIONS_MAX],
}

impl World {
    /// Judges an offset that the coordinator has stored.
    pub(super) fn commit(&mut self, group: &str, partition: usize, offset: i64) {
        self.note(format_args!("{group} commits {partition}:{offset}"));
        self.report.meet(Event::Committed);
        let work = self.groups.get_mut(group).unwrap();
        let log = &self.topics[work.topic].logs[partition];
        work.committed.insert((log.life, partition));
        let unfinished = work.unfinished.iter().filter(|it| it.0 == partition);
        let is_passed = |it: &Written| {
            it.life == log.life
                && it.offset < offset
                && (it.fate == Fate::Kept || work.assignments[partition] < 2)
        };
        if let Some(passed) = unfinished.map(|it| log.written[it.1]).find(is_passed) {
            let what =
                format!("{group}: {partition}: committed {offset}, past the unfinished {passed:?}");
            self.fail((Rule::NothingPassedOver, what));
        }
    }
}

impl Client {
    pub(super) async fn keep_subscribing(mut self) {
        let mut number = 0;
        self.progress.may_repeat = true;
        while self.begin().await {
            if number == 0 || self.is_bored() {
                number += 1;
                self.start_over();
            }
            let group = format!("{}-{number}", self.name);
            let end = self.subscribe(&group).await;
            if let Err(End::Failed(status)) = &end
                && status.code() != tonic::Code::ResourceExhausted
                && !status.message().ends_with("was created again; subscribe again")
            {
                let what = format!("a group has no one to ask, but it failed: {status}");
                self.end(Err(End::Broke((Rule::NothingUnfounded, what))));
            } else {
                self.end(end);
            }
            self.go_back(&group);
        }
    }

    async fn subscribe(&mut self, group: &str) -> Result<(), End> {
        self.note(format_args!("subscribes to {group}"));
        let topic = self.progress.topic;
        self.world.lock().groups.entry(group.to_owned()).or_default().topic = topic;
        let (sender, requests) = mpsc::unbounded_channel();
        // The stream may have ended, which its responses tell.
        let send = |message| drop(sender.send(message));
        send(Message::Start(proto::SubscribeStart {
            group_id: group.to_owned(),
            topics: vec![self.topic()],
            isolation_level: self.isolation_level(),
            max_bytes: self.max_bytes(),
            credit_bytes: 1 << 40,
            commit_interval_ms: 1_000,
            ..Default::default()
        }));
        let requests = UnboundedReceiverStream::new(requests);
        let requests = requests.map(|it| proto::SubscribeRequest { message: Some(it) });
        let mut gateway = self.gateway.clone();
        self.call.partition_count = PARTITIONS_MAX;
        let mut responses = self.wait(gateway.subscribe(requests)).await?.into_inner();
        let (mut held, mut retried, name) = (Vec::<proto::Record>::new(), None, self.topic());
        let refs = |partition: usize| proto::PartitionRefs {
            partitions: vec![proto::PartitionRef {
                topic: name.clone(),
                partition: partition as i32,
            }],
        };
        loop {
            let next = async {
                tokio::select! {
                    biased;
                    response = responses.message() => response.map(|it| it.and_then(|it| it.message)),
                    () = sleep(Duration::from_secs(2)), if !held.is_empty() => Ok(None),
                }
            };
            let told = self.wait(next).await?;
            let is_idle = told.is_none();
            match told {
                None if held.is_empty() => return Ok(()),
                Some(Told::Records(message)) => {
                    self.call.waited = Duration::ZERO;
                    for record in message.partitions.into_iter().flat_map(|it| it.records) {
                        self.receive(std::slice::from_ref(&record), Event::Subscribed)?;
                        self.work(group, |work| {
                            work.finished.contains(&id(&record))
                                || work.unfinished.insert(id(&record))
                        });
                        held.push(record);
                    }
                }
                Some(Told::Warning(warning)) => {
                    self.note(format_args!("is warned: {}", warning.message));
                    self.meet(Event::Warned);
                    self.progress.told_to = self.world.lock().step;
                }
                Some(Told::Gone(gone)) => {
                    self.note(format_args!("has lost {:?}", gone.partitions));
                    held.retain(|it| {
                        gone.partitions.iter().all(|gone| gone.partition != it.partition)
                    });
                }
                // The answer to `commit` comes after all records that were sent before the pause.
                Some(Told::Committed(_)) if let Some((partition, serial)) = retried.take() => {
                    if let Some(position) = self.take_back(group, &mut held, (partition, serial)) {
                        send(Message::Seek(proto::PartitionPositions {
                            partitions: vec![position],
                        }));
                    }
                    send(Message::Resume(refs(partition)));
                }
                _ => {}
            }
            if let Some(record) = held.last().filter(|_| retried.is_none() && self.dice.one_in(20))
            {
                retried = Some(id(record));
                send(Message::Pause(refs(id(record).0)));
                send(Message::Commit(proto::CommitNow {}));
            }
            let mut records = Vec::new();
            let is_due = |it: &mut _| Some(id(it)) != retried && (is_idle || !self.dice.one_in(4));
            for record in held.extract_if(.., is_due) {
                self.work(group, |work| {
                    work.unfinished.remove(&id(&record)) | work.finished.insert(id(&record))
                });
                let proto::Record { partition, offset, .. } = record;
                self.note(format_args!("finishes {partition}:{offset}"));
                records.push(proto::RecordRef { partition, offset, topic: self.topic() });
            }
            if !records.is_empty() {
                send(Message::Done(proto::RecordRefs { records }));
            }
            self.dawdle().await;
        }
    }

    /// Drops a record that it holds and all later ones, so that they must come again. Returns where to seek to.
    fn take_back(
        &mut self,
        group: &str,
        held: &mut Vec<proto::Record>,
        first: (usize, usize),
    ) -> Option<proto::PartitionPosition> {
        let &proto::Record { partition, offset, .. } = held.iter().find(|it| id(it) == first)?;
        self.note(format_args!("seeks to {partition}:{offset}"));
        self.meet(Event::Sought);
        for record in held.extract_if(.., |it| it.partition == partition && it.offset >= offset) {
            self.work(group, |work| work.unfinished.remove(&id(&record)));
        }
        let life = self.world.lock().log(self.progress.topic, first.0).written[first.1].life;
        self.progress.places[first.0] =
            Place { next: first.1, life: Some(life), ..Place::at(0, 0) };
        Some(proto::PartitionPosition { partition, offset, topic: self.topic() })
    }

    /// The next member must get what this one has not finished, if that is still there. It knows only the committed offset.
    fn go_back(&mut self, group: &str) {
        let world = &mut *self.world.lock();
        let (work, topic) =
            (world.groups.get_mut(group).unwrap(), &world.topics[self.progress.topic]);
        for (partition, place) in self.progress.places.iter_mut().enumerate() {
            let log = &topic.logs[partition];
            let owed = work.unfinished.iter().filter(|it| it.0 == partition).map(|it| it.1);
            let owed = owed.filter(|serial| log.written[*serial].life == log.life);
            let next = owed.chain([place.next]).min().unwrap();
            let has_begun = log.written[..place.next].last().is_some_and(|it| it.life == log.life);
            let is_fixed = has_begun && work.committed.contains(&(log.life, partition));
            *place = Place { next, is_fixed, life: Some(log.life), ..Place::default() };
        }
        (work.unfinished, work.assignments) = Default::default();
    }

    fn work(&self, group: &str, change: impl FnOnce(&mut Work) -> bool) {
        change(self.world.lock().groups.get_mut(group).unwrap());
    }
}

fn id(record: &proto::Record) -> (usize, usize) {
    (record.partition as usize, record.timestamp_ms as usize)
}
