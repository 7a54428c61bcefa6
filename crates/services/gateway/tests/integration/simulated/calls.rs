//! The clients that keep their own place: by a cursor (Read), or by offsets (Fetch, FetchStream and Search).

use std::time::Duration;

use futures_util::stream;
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::consumer::v1::fetch_stream_request::Message;
use thalweg_routes::is_about_leader;
use thalweg_rpc::Error;

use super::client::{Client, End};
use super::log::Step;
use super::progress::Place;
use super::report::{Event, Rule};
use super::world::PARTITIONS_MAX;

/// `None`: from the first record.
type Offsets = [Option<i64>; PARTITIONS_MAX];

impl Client {
    pub(super) async fn keep_reading(mut self) {
        let (mut request, mut is_lost) = (proto::ReadRequest::default(), true);
        while self.begin().await {
            if is_lost || self.is_bored() {
                self.start_over();
                let (topic, filter) = (self.topic(), self.choose_filter());
                let skip_deleted = self.dice.one_in(2);
                request = proto::ReadRequest { topic, filter, skip_deleted, ..Default::default() };
                self.progress.told_to = if skip_deleted { Step::MAX } else { 0 };
            }
            request.follow = !self.dice.one_in(3);
            request.isolation_level = self.isolation_level();
            request.max_bytes = self.max_bytes();
            request.partition_max_bytes = self.dice.pick([0, 2_000]);
            let end = self.read(&mut request).await;
            is_lost = self.end(end);
        }
    }

    async fn read(&mut self, request: &mut proto::ReadRequest) -> Result<(), End> {
        let proto::ReadRequest { follow, skip_deleted, ref cursor, .. } = *request;
        self.note(format_args!("reads from {cursor:?}, follow {follow}, skip {skip_deleted}"));
        let (mut gateway, first_count) = (self.gateway.clone(), self.call.partition_count);
        (self.call.awaits_word, self.call.needs_all_leaders) = (true, true);
        let mut responses = self.wait(gateway.read(request.clone())).await?.into_inner();
        let mut has_caught_up = false;
        while let Some(response) = self.wait(responses.message()).await? {
            if std::mem::replace(&mut request.cursor, response.cursor).is_empty() {
                let count = self.world.lock().topics[self.progress.topic].partition_count;
                self.progress.places[count..].iter_mut().for_each(|added| added.is_fixed = true);
            }
            let event = if request.filter.is_some() { Event::ReadFiltered } else { Event::Read };
            self.receive(&response.records, event)?;
            if follow && response.records.iter().any(|it| it.partition as usize >= first_count) {
                self.meet(Event::ReadAddedPartition);
            }
            if response.caught_up {
                self.meet(Event::CaughtUp);
                self.reach_ends()?;
            } else if has_caught_up {
                return Err(End::Broke((Rule::NothingUnfounded, "caught_up is taken back".into())));
            }
            self.call.waited = Duration::ZERO;
            has_caught_up = response.caught_up;
            self.call.awaits_word = !(has_caught_up && follow);
            if follow {
                (self.call.partition_count, self.call.needs_all_leaders) = (PARTITIONS_MAX, false);
            }
            self.dawdle().await;
        }
        self.reach_ends()
    }

    pub(super) async fn keep_fetching(mut self, is_stream: bool) {
        let mut offsets = Offsets::default();
        while self.begin().await {
            if self.is_bored() {
                offsets = Offsets::default();
            }
            let end = match is_stream {
                true => self.fetch_stream(&mut offsets).await,
                false => self.fetch(&mut offsets).await,
            };
            self.end(end);
        }
    }

    async fn fetch_stream(&mut self, offsets: &mut Offsets) -> Result<(), End> {
        let start = proto::FetchStreamStart {
            partitions: self.partitions(offsets),
            max_bytes: self.max_bytes(),
            isolation_level: self.isolation_level(),
            credit_bytes: 1 << 40,
            ..Default::default()
        };
        let start = proto::FetchStreamRequest { message: Some(Message::Start(start)) };
        let (mut gateway, requests) = (self.gateway.clone(), stream::iter([start]));
        let answer = gateway.fetch_stream(requests);
        let mut responses = self.wait(answer).await?.into_inner();
        while let Some(response) = self.wait(responses.message()).await? {
            self.call.waited = Duration::ZERO;
            if !self.take(&response.partitions, offsets, Event::Streamed)? {
                break;
            }
            self.dawdle().await;
        }
        Ok(())
    }

    async fn fetch(&mut self, offsets: &mut Offsets) -> Result<(), End> {
        let mut gateway = self.gateway.clone();
        loop {
            self.call.began_at = self.world.lock().step;
            self.call.horizon = self.progress.horizon(&self.world.lock());
            let mut request = proto::FetchRequest {
                partitions: self.partitions(offsets),
                min_bytes: 1,
                max_wait_ms: 2_000,
                max_bytes: self.max_bytes(),
                isolation_level: self.isolation_level(),
                ..Default::default()
            };
            request.partitions.rotate_left(self.dice.below(self.call.partition_count));
            let response = self.wait(gateway.fetch(request)).await?.into_inner();
            if response.partitions.iter().any(|it| !it.records.is_empty()) {
                self.call.waited = Duration::ZERO;
            }
            if !self.take(&response.partitions, offsets, Event::Fetched)? {
                return Ok(());
            }
            self.dawdle().await;
        }
    }

    /// A bare offset knows no history, so the places begin again there.
    fn partitions(&mut self, offsets: &Offsets) -> Vec<proto::FetchPartition> {
        self.note(format_args!("fetches from {offsets:?}"));
        for (place, offset) in self.progress.places.iter_mut().zip(offsets) {
            *place = match *offset {
                Some(offset) => Place::at(offset, place.valid_at),
                None => Place { valid_at: self.call.began_at, ..Place::default() },
            };
        }
        let partition = |(offset, partition): (&Option<i64>, _)| proto::FetchPartition {
            topic: self.topic(),
            partition,
            offset: offset.unwrap_or(0),
            start: offset.map_or(proto::OffsetSpec::Earliest.into(), |_| 0),
            ..Default::default()
        };
        offsets[..self.call.partition_count].iter().zip(0..).map(partition).collect()
    }

    /// Returns whether all partitions go on.
    fn take(
        &mut self,
        answers: &[proto::FetchedPartition],
        offsets: &mut Offsets,
        event: Event,
    ) -> Result<bool, End> {
        let mut goes_on = true;
        for answer in answers {
            let partition = answer.partition as usize;
            match answer.error.clone().map(Error::from_detail) {
                None => {
                    self.receive(&answer.records, event)?;
                    self.reach(partition, answer.next_offset)?;
                    offsets[partition] = Some(answer.next_offset);
                }
                Some(error) if is_about_leader(&error) => goes_on &= event == Event::Fetched,
                Some(error) => {
                    self.excuse(&error, partition..partition + 1)?;
                    (offsets[partition], goes_on) = (None, false);
                    self.progress.places[partition] = Place::default();
                }
            }
        }
        Ok(goes_on)
    }

    pub(super) async fn keep_searching(mut self) {
        while self.begin().await {
            self.start_over();
            let end = self.search().await;
            if end.is_ok()
                && self.world.lock().is_calm
                && self.call.began_at == self.world.lock().step
            {
                return;
            }
            self.end(end);
            tokio::time::sleep(Duration::from_secs(3)).await;
        }
    }

    /// It knows no history and skips deleted offsets, so it owes only the records that were there all the time.
    async fn search(&mut self) -> Result<(), End> {
        let mut gateway = self.gateway.clone();
        let mut request = proto::SearchRequest {
            topic: self.topic(),
            filter: self.choose_filter(),
            max_bytes: self.max_bytes(),
            isolation_level: self.isolation_level(),
            ..Default::default()
        };
        (self.call.awaits_word, self.call.needs_all_leaders) = (true, true);
        loop {
            let response = self.wait(gateway.search(request.clone())).await?.into_inner();
            for found in response.records {
                let (partition, record) = (found.partition as usize, found.record.unwrap());
                self.reach(partition, record.offset)?;
                self.progress.places[partition].next = record.timestamp_ms as usize;
                self.progress.places[partition].clean_to = None;
                self.receive(
                    &[proto::Record { partition: found.partition, ..record }],
                    Event::Searched,
                )?;
                self.call.waited = Duration::ZERO;
            }
            if response.remaining.is_empty() {
                return self.reach_ends();
            }
            if response.remaining
                == std::mem::replace(&mut request.ranges, response.remaining.clone())
            {
                // A range whose end an unclean election has taken away remains until it is written again.
                return Ok(());
            }
            self.dawdle().await;
        }
    }

    fn reach_ends(&self) -> Result<(), End> {
        (0..PARTITIONS_MAX).try_for_each(|partition| self.reach(partition, i64::MAX))
    }

    /// Clients that start over keep a backlog coming.
    pub(super) fn is_bored(&self) -> bool {
        self.dice.one_in(4) && !self.world.lock().is_calm
    }
}
