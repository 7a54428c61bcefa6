//! A shell and its callers: what is decided on whose thread, in which order, and what becomes of calls when it ends.

mod orders;

use std::future::{Future, ready};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::FutureExt as _;
use thalweg_coordinator_runtime::{
    Condition, Core, CorruptRecord, Counts, Effects, Limits, LogEnds, LogPort, NoOrders, Now,
    PortError, Refusal, Shell, ShellOptions, Standing, Token,
};
use thalweg_env::{Clock, SimClock, SystemClock};
use thalweg_types::{AgreedTime, CoordinatorEpoch, LeaderEpoch, Moment, NodeId, Offset, Timestamp};

/// Later than any of these tests lasts, and sooner than the task wakes up anyway.
const NEVER_HERE_MS: u64 = 50_000;

/// Every input is decided by the clock, and whenever the task wakes up it looks there as well.
#[derive(Debug, Default)]
struct CountedClock {
    clock: SystemClock,
    looks: AtomicU64,
}

impl Clock for CountedClock {
    fn now(&self) -> Timestamp {
        self.clock.now()
    }

    fn monotonic_ns(&self) -> u64 {
        self.looks.fetch_add(1, Ordering::Relaxed);
        self.clock.monotonic_ns()
    }

    fn agreed(&self) -> AgreedTime {
        self.clock.agreed()
    }
}

/// An empty log that takes everything.
struct Empty;

impl LogPort for Empty {
    fn locate(&self) -> impl Future<Output = Result<LogEnds, PortError>> + Send + 'static {
        let zero = Offset::ZERO;
        ready(Ok(LogEnds {
            leader_epoch: LeaderEpoch(0),
            epoch_start_offset: zero,
            log_start_offset: zero,
            high_watermark: zero,
            log_end_offset: zero,
        }))
    }

    fn read(
        &self,
        _from: Offset,
    ) -> impl Future<Output = Result<Vec<Bytes>, PortError>> + Send + 'static {
        ready(Ok(Vec::new()))
    }

    fn append(
        &self,
        _condition: Condition,
        _batch: Bytes,
    ) -> impl Future<Output = Result<(), PortError>> + Send + 'static {
        ready(Ok(()))
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Ask {
    Light,
    Heavy,
    Panic,
}

/// Answers with how many calls it has heard, and how often something was due.
struct Counting {
    heard: u64,
    due: Option<Moment>,
}

impl Default for Counting {
    fn default() -> Self {
        Self { heard: 0, due: Some(Moment(NEVER_HERE_MS)) }
    }
}

impl Core for Counting {
    type Request = Ask;
    type Response = u64;
    type Event = ();
    type Order = !;

    fn replay(&mut self, _key: &[u8], _value: Option<&[u8]>) -> Result<(), CorruptRecord> {
        Ok(())
    }

    fn start(&mut self, _now: Now) -> Effects<u64> {
        Effects::default()
    }

    fn handle(&mut self, token: Token, ask: Ask, _now: Now) -> Effects<u64> {
        assert_ne!(ask, Ask::Panic);
        self.heard += 1;
        Effects { records: Vec::new(), answers: vec![(token, self.heard)], orders: Vec::new() }
    }

    fn handle_event(&mut self, (): (), _now: Now) -> Effects<u64> {
        Effects::default()
    }

    fn handle_deadline(&mut self, _now: Now) -> Effects<u64> {
        self.heard += 1;
        self.due = None;
        Effects::default()
    }

    fn next_deadline(&self) -> Option<Moment> {
        self.due
    }

    fn cancel(&mut self, _token: Token) {}

    fn must_be_current(_ask: &Ask) -> bool {
        false
    }

    fn is_light(ask: &Ask) -> bool {
        *ask != Ask::Heavy
    }
}

fn options(clock: Arc<dyn Clock>) -> ShellOptions {
    ShellOptions {
        name: "test".to_owned(),
        limits: Limits::default(),
        node: NodeId(1),
        epoch: CoordinatorEpoch(1),
        chain_base: 1,
        clock,
        lease: Arc::new(|| Some(Moment(u64::MAX))),
        counts: Arc::new(Counts::default()),
    }
}

async fn serving() -> Arc<Shell<Counting>> {
    serving_by(Arc::new(SystemClock::new())).await
}

async fn serving_by(clock: Arc<dyn Clock>) -> Arc<Shell<Counting>> {
    let shell = Shell::start(Counting::default, Empty, NoOrders, options(clock));
    while shell.standing() != Standing::Serving {
        tokio::task::yield_now().await;
    }
    Arc::new(shell)
}

#[tokio::test]
async fn a_light_call_is_decided_where_it_is_made_unless_others_wait() {
    let shell = serving().await;
    assert_eq!(shell.call(Ask::Light).now_or_never(), Some(Ok(1)));

    // The task has the only thread when it gets to the first of them, and takes both in their order.
    let (heavy, light) = tokio::join!(shell.call(Ask::Heavy), shell.call(Ask::Light));
    assert_eq!((heavy, light), (Ok(2), Ok(3)));
    assert_eq!(shell.call(Ask::Light).now_or_never(), Some(Ok(4)));
}

#[tokio::test]
async fn a_light_call_wakes_nobody() {
    let clock = Arc::new(CountedClock::default());
    let shell = serving_by(Arc::clone(&clock) as _).await;
    let looks = async || {
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        clock.looks.load(Ordering::Relaxed)
    };
    let before = looks().await;
    assert_eq!(shell.call(Ask::Light).now_or_never(), Some(Ok(1)));
    let decided = clock.looks.load(Ordering::Relaxed);
    assert!(decided > before);
    assert_eq!(looks().await, decided);
    shell.call(Ask::Heavy).await.unwrap();
    assert!(looks().await > decided + 1, "the task would be seen");
}

/// Tokio's time stands still here for as long as anybody is awake: no pause of the task ends.
#[tokio::test(start_paused = true)]
async fn what_is_due_is_done_however_busy_the_partition_is() {
    let clock = Arc::new(SimClock::new(Timestamp(0)));
    let shell = serving_by(Arc::clone(&clock) as _).await;
    assert_eq!(shell.call(Ask::Heavy).await, Ok(1));
    clock.advance_ms(NEVER_HERE_MS as u32);
    assert_eq!(shell.call(Ask::Heavy).await, Ok(2));
    assert_eq!(shell.call(Ask::Heavy).await, Ok(4));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn every_call_is_decided_once_whoever_decides_it() {
    const CALLERS: u64 = 8;
    const CALLS: u64 = 2_000;
    let shell = serving().await;
    let callers = (0..CALLERS).map(|_| {
        let shell = Arc::clone(&shell);
        tokio::spawn(async move {
            let mut last = 0;
            for call in 0..CALLS {
                let ask = if call % 5 == 0 { Ask::Heavy } else { Ask::Light };
                let count = shell.call(ask).await.unwrap();
                assert!(count > last);
                last = count;
            }
        })
    });
    for caller in callers.collect::<Vec<_>>() {
        caller.await.unwrap();
    }
    assert_eq!(shell.call(Ask::Heavy).await, Ok(CALLERS * CALLS + 1));
}

#[tokio::test]
async fn whoever_waits_when_it_stops_is_sent_on() {
    let shell = serving().await;
    let (answer, ()) = tokio::join!(shell.call(Ask::Heavy), async { shell.stop() });
    assert_eq!(answer, Err(Refusal::NotCoordinator));
    assert_eq!(shell.call(Ask::Light).await, Err(Refusal::NotCoordinator));
    while shell.standing() != Standing::Stopped {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn nobody_goes_on_with_what_a_panic_has_left_behind() {
    let shell = serving().await;
    let broken = Arc::clone(&shell);
    assert!(tokio::spawn(async move { broken.call(Ask::Panic).await }).await.is_err());
    assert_eq!(shell.call(Ask::Light).await, Err(Refusal::NotCoordinator));
    // The task has ended by then, and in order.
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert_eq!(shell.standing(), Standing::Broken);
}
