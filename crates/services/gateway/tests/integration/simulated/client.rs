//! How a seeded client takes its messages, and how long it may have to wait for one.

use std::fmt::Arguments;
use std::pin::pin;
use std::time::Duration;

use thalweg_proto::common::v1 as common;
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, IsolationLevel};
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::log::Step;
use super::progress::{ENDLESS, Horizon, Place, Progress};
use super::report::{Event, Rule, Violation};
use super::world::{Dice, KEYS, PARTITIONS_MAX, SharedWorld, TOPICS, World};

/// The gateway ends a stalled call after five to ten seconds, and others that stall may be ahead in line.
const WAIT_MAX: Duration = Duration::from_secs(30);
const STALL_TIME: Duration = Duration::from_secs(5);
const LOOK_PAUSE: Duration = Duration::from_millis(500);

pub(super) const MESSAGE_BYTES_MAX: u32 = 64 << 10;

pub(super) struct Client {
    pub(super) name: String,
    pub(super) world: SharedWorld,
    pub(super) dice: Dice,
    pub(super) gateway: ConsumerClient<Channel>,
    pub(super) progress: Progress,
    pub(super) call: Call,
}

/// One stream, or a series of unary calls.
pub(super) struct Call {
    pub(super) began_at: Step,
    pub(super) horizon: Horizon,
    /// It covers the partitions below this one.
    pub(super) partition_count: usize,
    /// A message is due even without records, once all partitions have leaders.
    pub(super) awaits_word: bool,
    /// It cannot begin before all partitions have leaders.
    pub(super) needs_all_leaders: bool,
    pub(super) waited: Duration,
    paused: Duration,
    crawls: bool,
    cancel_at: Instant,
}

/// Why a call is over.
pub(super) enum End {
    Cancelled,
    Failed(Box<Status>),
    Broke(Violation),
}

impl Client {
    pub(super) fn new(name: String, world: SharedWorld, gateway: ConsumerClient<Channel>) -> Self {
        let dice = world.lock().dice.split();
        let progress = Progress {
            topic: dice.below(TOPICS.len()),
            isolation: dice.pick([IsolationLevel::ReadCommitted, IsolationLevel::ReadUncommitted]),
            key: None,
            places: Default::default(),
            told_to: 0,
            may_repeat: false,
        };
        let call = Call::new(&world.lock(), &progress, &dice);
        Self { name, world, dice, gateway, progress, call }
    }

    /// Waits for the topic, and prepares a call. False once the run is calm and the client has all records.
    pub(super) async fn begin(&mut self) -> bool {
        loop {
            sleep(LOOK_PAUSE).await;
            let world = self.world.lock();
            self.call = Call::new(&world, &self.progress, &self.dice);
            if self.is_done(&world) || self.call.partition_count > 0 {
                return !self.is_done(&world);
            }
        }
    }

    /// Forgets all that it has read.
    pub(super) fn start_over(&mut self) {
        self.progress.places = [Place { valid_at: self.call.began_at, ..Place::default() }; _];
    }

    /// Stalls or crawls, as its temper is.
    pub(super) async fn dawdle(&mut self) {
        let (event, seconds) = match self.dice.one_in(12) {
            _ if self.world.lock().is_calm => return,
            true => (Event::Stalled, self.dice.pick([3.0, 12.0, 25.0])),
            false if self.call.crawls => (Event::Crawled, 0.3),
            false => return,
        };
        self.note(format_args!("{event:?} for {seconds} s"));
        self.meet(event);
        self.call.paused += Duration::from_secs_f64(seconds);
        sleep(Duration::from_secs_f64(seconds)).await;
    }

    /// Waits for the gateway, and counts the time in which that owes it a message.
    pub(super) async fn wait<T>(
        &mut self,
        answer: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, End> {
        let mut answer = pin!(answer);
        loop {
            let (began, was_due) = (Instant::now(), self.due().is_some());
            if began >= self.call.cancel_at || self.is_done(&self.world.lock()) {
                return Err(End::Cancelled);
            }
            let answer = timeout(LOOK_PAUSE, &mut answer).await;
            match self.due().filter(|_| was_due) {
                Some(due) if self.call.waited > WAIT_MAX => {
                    let what = format!("has waited {WAIT_MAX:?} for {due}");
                    return Err(End::Broke((Rule::ServedInTime, what)));
                }
                Some(_) => self.call.waited += began.elapsed(),
                None => self.call.waited = Duration::ZERO,
            }
            if let Ok(answer) = answer {
                return answer.map_err(|status| End::Failed(Box::new(status)));
            }
        }
    }

    pub(super) fn receive(&mut self, records: &[proto::Record], event: Event) -> Result<(), End> {
        for record in records {
            self.note(format_args!("got {}:{}", record.partition, record.offset));
            self.meet(event);
            self.progress.receive(&mut self.world.lock(), record, self.call.began_at)?;
        }
        Ok(())
    }

    pub(super) fn reach(&self, partition: usize, offset: i64) -> Result<(), End> {
        Ok(self.progress.reach(&self.world.lock(), partition, offset, self.call.horizon)?)
    }

    /// Judges how a call has ended. Returns whether the client's place is lost.
    pub(super) fn end(&mut self, end: Result<(), End>) -> bool {
        let violation = match end {
            Ok(()) => return false,
            Err(End::Cancelled) => {
                self.note(format_args!("cancels"));
                self.meet(Event::Cancelled);
                return false;
            }
            Err(End::Failed(status)) if is_refusal(&status) => {
                self.note(format_args!("is refused"));
                self.meet(Event::Refused);
                return false;
            }
            Err(End::Failed(status))
                if status.code() == Code::ResourceExhausted && self.call.paused >= STALL_TIME =>
            {
                self.note(format_args!("was ended"));
                self.meet(Event::EndedForStalling);
                return false;
            }
            Err(End::Failed(status)) => match self.excuse(&Error::from(*status), 0..PARTITIONS_MAX)
            {
                Ok(()) => return true,
                Err(violation) => violation,
            },
            Err(End::Broke(violation)) => violation,
        };
        self.world.lock().fail((violation.0, format!("{}: {}", self.name, violation.1)));
        false
    }

    /// Looks for the cause of an error in these partitions.
    pub(super) fn excuse(
        &self,
        error: &Error,
        partitions: std::ops::Range<usize>,
    ) -> Result<(), Violation> {
        self.note(format_args!("failed with {:?}", error.code));
        let mut world = self.world.lock();
        let mut causes: Vec<_> =
            partitions.flat_map(|it| self.progress.causes(&world, it)).collect();
        let may_be_out_of_range =
            error.code == ErrorCode::OffsetOutOfRange && self.progress.told_to != Step::MAX;
        causes.retain(|cause| may_be_out_of_range || *cause == Event::FailedForDeleted);
        match causes[..] {
            [] => return Err((Rule::NothingUnfounded, format!("failed without a cause: {error}"))),
            [cause] | [cause @ Event::FailedForDeleted, ..] => world.report.meet(cause),
            _ => {}
        }
        Ok(())
    }

    pub(super) fn topic(&self) -> String {
        TOPICS[self.progress.topic].to_owned()
    }

    pub(super) fn max_bytes(&self) -> u32 {
        self.dice.pick([1 << 10, MESSAGE_BYTES_MAX / 4, MESSAGE_BYTES_MAX, MESSAGE_BYTES_MAX])
    }

    pub(super) fn isolation_level(&self) -> i32 {
        use common::IsolationLevel::{ReadCommitted, ReadUncommitted, Unspecified};
        i32::from(match self.progress.isolation {
            IsolationLevel::ReadCommitted => self.dice.pick([Unspecified, ReadCommitted]),
            IsolationLevel::ReadUncommitted => ReadUncommitted,
        })
    }

    pub(super) fn choose_filter(&mut self) -> Option<proto::RecordFilter> {
        self.progress.key = self.dice.one_in(3).then(|| self.dice.pick(KEYS));
        let key = Some(vec![self.progress.key?].into());
        Some(proto::RecordFilter { key, ..Default::default() })
    }

    pub(super) fn note(&self, line: Arguments<'_>) {
        self.world.lock().note(format_args!("{} of {} {line}", self.name, self.topic()));
    }

    pub(super) fn meet(&self, event: Event) {
        self.world.lock().report.meet(event);
    }

    /// What the gateway could send now.
    fn due(&self) -> Option<String> {
        let world = self.world.lock();
        let is_led = |it: &usize| world.log(self.progress.topic, *it).leaderless_until.is_none();
        let are_all_led = (0..PARTITIONS_MAX).all(|it| is_led(&it));
        let led = (0..self.call.partition_count).filter(is_led);
        let mut owed = led.filter_map(|it| Some((it, self.progress.owed(&world, it, ENDLESS)?)));
        let owed = owed.next().filter(|_| are_all_led || !self.call.needs_all_leaders);
        let word = (are_all_led && self.call.awaits_word).then(|| "a response".to_owned());
        owed.map(|(partition, record)| format!("{partition}: {record:?}")).or(word)
    }

    fn is_done(&self, world: &World) -> bool {
        world.is_calm
            && (0..PARTITIONS_MAX).all(|it| self.progress.owed(world, it, ENDLESS).is_none())
    }
}

/// Whether the call did not fit the budget for partitions, and says so.
fn is_refusal(status: &Status) -> bool {
    status.code() == Code::ResourceExhausted
        && status.message().contains("memory for calls and their partitions")
        && Error::from(status.clone()).retriable
}

impl Call {
    fn new(world: &World, progress: &Progress, dice: &Dice) -> Self {
        Self {
            began_at: world.step,
            horizon: progress.horizon(world),
            partition_count: world.topics[progress.topic].partition_count,
            awaits_word: false,
            needs_all_leaders: false,
            waited: Duration::ZERO,
            paused: Duration::ZERO,
            crawls: dice.one_in(3),
            cancel_at: Instant::now() + Duration::from_secs(dice.pick([1, 5, 20, 45, 45, 90])),
        }
    }
}

impl From<Violation> for End {
    fn from(violation: Violation) -> Self {
        Self::Broke(violation)
    }
}
