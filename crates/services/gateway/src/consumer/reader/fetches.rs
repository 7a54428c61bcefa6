//! Which partitions a reader fetches next, and what it makes of the answers.
//!
//! A fetch costs something for each partition that it names. So a wide reader with a backlog names about twice as many as have filled its
//! last fetch, and looks at those that were at their end only now and then.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, MaybeDone, maybe_done};
use thalweg_routes::{
    Bounds, FetchCall, Fetched, FetchedPartition, Resting, awaits_leader, is_about_leader,
};
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use tokio::time::{Instant, sleep};

use super::hands::{BRIEF_WAIT, Brought};
use super::in_hand::InHand;
use super::lookups::Question;
use super::track::{Doubt, Stage, Track};
use super::{Appetite, Event, PAUSE, Reader, Survey, permitted};

/// So many partitions of each stage always fit into a fetch.
const WIDTH_MIN: usize = 200;

/// How often a wide reader with a backlog looks at the partitions that were at their end.
const ENDS_PAUSE: Duration = Duration::from_millis(500);

/// Something that is under way, or waits to be taken, with the offsets that it has asked for.
type Asking<T> = Option<(MaybeDone<BoxFuture<'static, T>>, Vec<Offset>)>;

#[derive(Default)]
pub(super) struct Fetches {
    /// It gives `None` if a rest has ended.
    fetch: Asking<Option<Brought>>,
    survey: Asking<Result<Vec<FetchedPartition>, Error>>,
    /// The pause before the next survey, if one is needed.
    next_survey: Option<Duration>,
    resting: Resting<TopicPartition>,
    paused_until: Option<Instant>,
    ends_seen_at: Option<Instant>,
    /// The place of the partition that is filled first.
    pub(super) turn: usize,
    /// How many partitions had records in the last fetch.
    served_count: usize,
    /// The last fetch found nothing to send.
    is_idle: bool,
}

impl Fetches {
    pub(super) fn cancel(&mut self) {
        self.fetch = None;
    }

    pub(super) fn pause(&mut self, time: Duration) {
        self.paused_until = self.paused_until.max(Some(Instant::now() + time));
    }

    pub(super) fn resume(&mut self) {
        self.paused_until = None;
    }

    pub(super) fn paused_until(&self) -> Option<Instant> {
        self.paused_until
    }

    pub(super) fn is_surveying(&self) -> bool {
        self.survey.is_some() || self.next_survey.is_some()
    }

    /// Resolves when the fetch or the survey ends. The future may be dropped.
    pub(super) async fn arrival(&mut self) {
        async fn of<T>(asking: &mut Asking<T>) {
            match asking {
                Some((answer @ MaybeDone::Future(_), _)) => answer.await,
                _ => std::future::pending().await,
            }
        }
        tokio::select! {
            biased;
            () = of(&mut self.survey) => {}
            () = of(&mut self.fetch) => {}
        }
    }
}

fn take_answer<T>(asking: &mut Asking<T>) -> Option<(T, Vec<Offset>)> {
    match asking.take_if(|(answer, _)| matches!(answer, MaybeDone::Done(_)))? {
        (MaybeDone::Done(answer), offsets) => Some((answer, offsets)),
        _ => None,
    }
}

impl Reader {
    /// A partition can be read that the fetch under way does not name.
    pub(super) fn wake(&mut self) {
        self.fetches.cancel();
        if self.terms.survey != Survey::None {
            self.fetches.next_survey = Some(Duration::ZERO);
        }
    }

    pub(super) fn tell_seen(&mut self) {
        if !matches!(self.events.back(), Some(Event::Seen)) {
            self.events.push_back(Event::Seen);
        }
    }

    /// Lets another partition than the first be filled first.
    pub(in crate::consumer) fn begin_with(&mut self, turn: usize) {
        self.fetches.turn = turn;
    }

    // ------------------------------------------------------------------- Asking

    pub(super) fn start_survey(&mut self) {
        let is_free = self.fetches.survey.is_none();
        let Some(pause) = self.fetches.next_survey.take_if(|_| is_free) else { return };
        let unseen = self.tracks.iter().filter(|(_, it)| it.first_end.is_none() && it.is_placed());
        let partitions: Vec<_> =
            unseen.map(|(name, it)| it.asked(name, it.position.offset, 0)).collect();
        let offsets = partitions.iter().map(|it| it.wanted.offset).collect();
        let (max_wait, isolation) = (Duration::ZERO, self.terms.isolation);
        let bounds = Bounds { min_bytes: 0, max_bytes: 1, max_wait, isolation };
        let call = FetchCall { partitions, bounds, rack: self.terms.rack.clone() };
        let (shared, caller) = (self.shared.clone(), self.caller.clone());
        let survey = async move {
            if !pause.is_zero() {
                sleep(pause).await;
            }
            if call.partitions.is_empty() {
                Ok(Vec::new())
            } else {
                permitted::read(&shared, &caller, call).await
            }
        };
        self.fetches.survey = Some((maybe_done(survey.boxed()), offsets));
    }

    pub(super) fn start_fetch(&mut self, appetite: Appetite) {
        self.fetches.paused_until.take_if(|until| *until <= Instant::now());
        let is_busy = self.fetches.fetch.is_some() || self.fetches.paused_until.is_some();
        if is_busy || !(appetite.may_send || self.hands.may_read_ahead()) {
            return;
        }
        let Some((max_bytes, ahead)) = self.hands.plan(&self.terms, appetite.bytes) else { return };
        let Some((places, is_all)) = self.choose(ahead.is_some()) else { return };
        let (Self { terms, fetches, shared, .. }, tracks) = (&*self, &self.tracks);
        let (min_bytes, max_wait) = match terms.min_bytes.min(max_bytes) {
            _ if !is_all => (1, BRIEF_WAIT),
            // Once the client's wait has passed, the next record is sent at once. Only a missing leader still needs a look at the time.
            min_bytes if terms.is_stream && (fetches.is_idle || min_bytes == 1) => {
                (1, shared.ticks.stretch(terms.max_wait.max(shared.leader_wait_max / 2)))
            }
            min_bytes => (min_bytes, terms.max_wait),
        };
        let max_wait = fetches.resting.max_wait(max_wait);
        let asked = |(name, track): (_, &Track)| {
            track.asked(name, track.fetched_to, track.max_bytes.min(max_bytes))
        };
        let call = FetchCall {
            partitions: places
                .into_iter()
                .filter_map(|it| tracks.get_index(it))
                .map(asked)
                .collect(),
            bounds: Bounds { min_bytes, max_bytes, max_wait, isolation: terms.isolation },
            rack: terms.rack.clone(),
        };
        let offsets = call.partitions.iter().map(|it| it.wanted.offset).collect();
        let (fetch, interruption) =
            (self.hands.fetch(call, terms, ahead), fetches.resting.interruption());
        let fetch = async {
            tokio::select! {
                biased;
                brought = fetch => Some(brought),
                () = interruption => None,
            }
        };
        self.fetches.fetch = Some((maybe_done(fetch.boxed()), offsets));
    }

    /// The places of the partitions to fetch, and whether those are all that may get records. `None` if there is nothing to fetch.
    fn choose(&mut self, is_ahead: bool) -> Option<(Vec<usize>, bool)> {
        let rested = self.fetches.resting.take_due();
        self.end_rests(rested);
        let (mut places, mut behind_count) = (Vec::new(), 0);
        let turn = self.fetches.turn % self.tracks.len().max(1);
        for place in (turn..self.tracks.len()).chain(0..turn) {
            let track = &mut self.tracks[place];
            if !is_ahead {
                track.fetched_to = track.position.offset;
            }
            let is_awake = matches!(track.stage, Stage::Behind | Stage::AtEnd);
            if is_awake && !track.is_paused && track.fetched_to < track.end {
                places.push(place);
                behind_count += usize::from(track.stage == Stage::Behind);
            }
        }
        if is_ahead && behind_count == 0 {
            return None;
        }
        if places.is_empty() {
            // Without a fetch, nothing would notice the end of a rest.
            let rested = self.fetches.resting.take_all();
            return if self.end_rests(rested) { self.choose(is_ahead) } else { None };
        }
        let count = places.len();
        if self.terms.is_stream && behind_count > 0 {
            let is_recent = self.fetches.ends_seen_at.is_some_and(|at| at.elapsed() < ENDS_PAUSE);
            let has_ends = count - behind_count <= WIDTH_MIN || !is_recent;
            if !is_recent {
                self.fetches.ends_seen_at = Some(Instant::now());
            }
            let mut behind = 0..WIDTH_MIN.max(2 * self.fetches.served_count);
            places.retain(|place| match self.tracks[*place].stage {
                Stage::Behind => behind.next().is_some(),
                _ => has_ends,
            });
        }
        let is_all = places.len() == count;
        Some((places, is_all))
    }

    /// Returns whether there was any.
    fn end_rests(&mut self, names: Vec<TopicPartition>) -> bool {
        for name in &names {
            if let Some(track) = self.tracks.get_mut(name).filter(|it| it.stage == Stage::Resting) {
                track.stage = Stage::AtEnd;
            }
        }
        !names.is_empty()
    }

    // ------------------------------------------------------------------- Answers

    /// What was fetched ahead waits until the records in hand are sent, because only then the positions are those that it has asked for.
    pub(super) fn take_fetched(&mut self) -> Result<(), Error> {
        if let Some((fetched, offsets)) = take_answer(&mut self.fetches.survey) {
            fetched?
                .into_iter()
                .zip(offsets)
                .for_each(|(one, offset)| self.take_surveyed(one, offset));
            self.tell_seen();
        }
        if self.has_records() {
            return Ok(());
        }
        let Some((Some(brought), offsets)) = take_answer(&mut self.fetches.fetch) else {
            return Ok(());
        };
        let fetched = self.hands.accept(brought)?;
        self.tracks.values_mut().for_each(|track| track.fetched_to = track.position.offset);
        self.fetches
            .resting
            .note(&fetched, if self.terms.is_stream { self.terms.min_bytes } else { 0 });
        let matching = self.terms.matcher.as_ref().map(|matcher| matcher.matching());
        let (mut passed_over, mut last_served, mut is_behind, mut has_errors) =
            (None, None, false, false);
        for (one, offset) in fetched.into_iter().zip(offsets) {
            has_errors |= one.result.is_err();
            let Some((place, log)) = self.judge(&one, offset, false) else { continue };
            let Some((name, track)) = self.tracks.get_index_mut(place) else { continue };
            track.fetched_to = log.end_offset().unwrap_or(offset);
            let has_more = track.fetched_to < log.readable_end(self.terms.isolation);
            track.stage = if has_more { Stage::Behind } else { Stage::AtEnd };
            // After an unclean election, the log may never again reach the end that it had.
            if !has_more && track.first_end.take_if(|end| *end > log.high_watermark).is_some() {
                self.fetches.next_survey.get_or_insert(2 * PAUSE);
            }
            if track.is_paused {
                continue;
            }
            if !log.batches.is_empty() {
                (last_served, is_behind) = (Some(place), is_behind || has_more);
                let hand =
                    InHand::new(name.clone(), track, one, self.terms.form, matching.as_ref());
                self.hands.list.push_back(hand);
            } else if has_more {
                passed_over = passed_over.or(Some(place));
            } else if self.fetches.resting.add(name.clone(), &one).is_ok() {
                track.stage = Stage::Resting;
            }
        }
        self.hands.note(is_behind);
        let fetches = &mut self.fetches;
        (fetches.served_count, fetches.is_idle) = (self.hands.list.len(), last_served.is_none());
        if self.terms.is_stream {
            fetches.turn =
                passed_over.or_else(|| last_served.map(|it| it + 1)).unwrap_or(fetches.turn);
        }
        if fetches.is_idle {
            self.events.push_back(Event::Idle);
            if has_errors && self.lookups.is_empty() {
                fetches.pause(PAUSE);
            }
        }
        Ok(())
    }

    fn take_surveyed(&mut self, one: FetchedPartition, offset: Offset) {
        let follows = self.terms.survey == Survey::AndFollow;
        let Some((place, log)) = self.judge(&one, offset, follows) else {
            // A partition that is looked up or has stopped is surveyed when it goes on.
            let name = TopicPartition { topic: one.topic.clone(), partition: one.partition };
            if self.tracks.get(&name).is_some_and(Track::is_placed) {
                self.fetches.next_survey.get_or_insert(2 * PAUSE);
            }
            return;
        };
        let (track, end) = (&mut self.tracks[place], log.readable_end(self.terms.isolation));
        track.first_end = Some(end);
        if !follows {
            track.end = track.end.min(end);
        }
        if track.stage == Stage::AtEnd && track.fetched_to < end {
            track.stage = Stage::Behind;
        }
    }

    /// The place of the answer's partition, if it may be taken. Otherwise the partition waits, asks or stops.
    fn judge<'a>(
        &mut self,
        one: &'a FetchedPartition,
        offset: Offset,
        is_thorough: bool,
    ) -> Option<(usize, &'a Fetched)> {
        let name = TopicPartition { topic: one.topic.clone(), partition: one.partition };
        let place = self.tracks.get_index_of(&name).filter(|it| self.tracks[*it].is_placed())?;
        let result = self.of_own_topic(&name, one.result.as_ref().map_err(Error::clone));
        let (terms, track) = (&self.terms, &mut self.tracks[place]);
        let has_moved = track.position.offset != offset;
        let doubt = match result {
            // The ends of the log are still news.
            Ok(log)
                if has_moved
                    && log.batches.is_empty()
                    && track.first_end.is_none()
                    && terms.survey != Survey::None =>
            {
                return Some((place, log));
            }
            _ if has_moved => return None,
            Ok(log) => match track.doubt(log, is_thorough) {
                Some(doubt) => doubt,
                None => {
                    track.note(log, terms.isolation);
                    (track.log, track.leaderless_since) = (log.offsets(), None);
                    return Some((place, log));
                }
            },
            // A single fetch leaves the reason to its client.
            Err(error)
                if error.code == ErrorCode::OffsetOutOfRange
                    && (terms.is_stream || terms.survey != Survey::None) =>
            {
                Doubt::Question(Question::Outside)
            }
            Err(error) => {
                track.stage = Stage::AtEnd;
                if !self.may_pass(&name, &error) {
                    self.stop(&name, Event::Failed(name.clone(), error));
                }
                return None;
            }
        };
        match doubt {
            Doubt::Gap(gap) => self.stop(&name, Event::Gap(name.clone(), gap)),
            Doubt::Question(question) => {
                self.hands.list.retain(|hand| hand.name != name);
                self.lookups.ask(&name, track, question);
            }
        }
        None
    }

    /// Partitions are asked for by name, so an answer may be of another topic that has got the name.
    pub(super) fn of_own_topic<T>(
        &mut self,
        name: &TopicPartition,
        result: Result<T, Error>,
    ) -> Result<T, Error> {
        let id = self.shared.feed.with_image(|image| Some(image.topic(name.topic.as_str())?.id));
        let known = &mut self.tracks[name].topic_id;
        *known = known.or(id);
        let is_refused =
            result.as_ref().is_err_and(|it| it.code == ErrorCode::TopicAuthorizationFailed);
        if id.is_none() || id == *known || is_refused {
            return result;
        }
        // A client that repeated the call would go on at the old topic's offset.
        let message = format!("topic {} has been deleted and created again", name.topic);
        Err(Error {
            retriable: false,
            ..Error::new(ErrorCode::UnknownTopicId, message).not_applied()
        })
    }

    /// Whether the error is about a leader that has not been missing for too long. The reader then goes on as if there were no records.
    pub(super) fn may_pass(&mut self, name: &TopicPartition, error: &Error) -> bool {
        let track = &mut self.tracks[name];
        // A broker says the same of a deleted topic as of one that it has not heard of yet.
        let exists = || {
            self.shared.feed.with_image(|image| {
                let topic =
                    image.topic(name.topic.as_str()).filter(|it| Some(it.id) == track.topic_id);
                topic.is_some_and(|it| it.partitions.contains_key(&name.partition))
            })
        };
        let is_early =
            || awaits_leader(error) && track.reader_epoch == LeaderEpoch::NONE && exists();
        (is_about_leader(error) || is_early())
            && track.leaderless_since.get_or_insert_with(Instant::now).elapsed()
                < self.terms.leader_wait_max
    }
}
