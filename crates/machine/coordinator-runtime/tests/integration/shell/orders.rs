//! Orders in a shell: when they start, where their results go, and when they are cancelled.

use std::time::Duration;

use futures_util::future::BoxFuture;
use thalweg_coordinator_runtime::{KeyValue, OrderPort};
use tokio::sync::{mpsc, oneshot};

use super::*;

enum Call {
    StoreAndOrder(u64),
    Order(u64),
    Results,
}

/// Answers every call with the results it has received.
#[derive(Default)]
struct Collector(Vec<u64>);

impl Core for Collector {
    type Request = Call;
    type Response = Vec<u64>;
    type Event = u64;
    type Order = u64;

    fn replay(&mut self, _key: &[u8], _value: Option<&[u8]>) -> Result<(), CorruptRecord> {
        Ok(())
    }

    fn start(&mut self, _now: Now) -> Effects<Vec<u64>, u64> {
        Effects::default()
    }

    fn handle(&mut self, token: Token, call: Call, _now: Now) -> Effects<Vec<u64>, u64> {
        let record = KeyValue { key: Bytes::from_static(b"key"), value: None };
        let (records, orders) = match call {
            Call::StoreAndOrder(order) => (vec![record], vec![order]),
            Call::Order(order) => (Vec::new(), vec![order]),
            Call::Results => (Vec::new(), Vec::new()),
        };
        Effects { records, answers: vec![(token, self.0.clone())], orders }
    }

    fn handle_event(&mut self, result: u64, _now: Now) -> Effects<Vec<u64>, u64> {
        self.0.push(result);
        Effects::default()
    }

    fn handle_deadline(&mut self, _now: Now) -> Effects<Vec<u64>, u64> {
        Effects::default()
    }

    fn next_deadline(&self) -> Option<Moment> {
        None
    }

    fn cancel(&mut self, _token: Token) {}

    fn must_be_current(_call: &Call) -> bool {
        false
    }

    fn is_light(_call: &Call) -> bool {
        true
    }
}

type Append = oneshot::Sender<Result<(), PortError>>;
type Started = (u64, oneshot::Sender<u64>);

/// Accepts fences at once and lets the test answer every other append.
struct HeldLog(mpsc::UnboundedSender<Append>);

impl LogPort for HeldLog {
    fn locate(&self) -> impl Future<Output = Result<LogEnds, PortError>> + Send + 'static {
        Empty.locate()
    }

    fn read(
        &self,
        from: Offset,
    ) -> impl Future<Output = Result<Vec<Bytes>, PortError>> + Send + 'static {
        Empty.read(from)
    }

    fn append(
        &self,
        condition: Condition,
        _batch: Bytes,
    ) -> impl Future<Output = Result<(), PortError>> + Send + 'static {
        let (answer, answered) = oneshot::channel();
        if condition.opens_chain {
            answer.send(Ok(())).expect("the receiver is here")
        } else {
            self.0.send(answer).expect("the test is running")
        }
        answered.map(|answer| answer.expect("the test answers"))
    }
}

/// Lets the test finish each order.
struct HeldOrders(mpsc::UnboundedSender<Started>);

impl OrderPort<Collector> for HeldOrders {
    fn execute(&self, order: u64) -> BoxFuture<'static, u64> {
        let (finish, finished) = oneshot::channel();
        self.0.send((order, finish)).expect("the test is running");
        finished.map(|result| result.expect("the test finishes it")).boxed()
    }
}

struct Rig {
    shell: Shell<Collector>,
    clock: Arc<SimClock>,
    appends: mpsc::UnboundedReceiver<Append>,
    orders: mpsc::UnboundedReceiver<Started>,
}

impl Rig {
    async fn start(limits: Limits) -> Self {
        let clock = Arc::new(SimClock::new(Timestamp(0)));
        let options = ShellOptions { limits, ..options(Arc::clone(&clock) as _) };
        let (log, appends) = mpsc::unbounded_channel();
        let (port, orders) = mpsc::unbounded_channel();
        let shell = Shell::start(Collector::default, HeldLog(log), HeldOrders(port), options);
        let rig = Self { shell, clock, appends, orders };
        rig.settle().await;
        rig
    }

    /// Makes a call and abandons it: its order stands all the same.
    async fn call(&self, call: Call) {
        drop(self.shell.call(call).now_or_never());
        self.settle().await;
    }

    async fn answer_append(&mut self, answer: Result<(), PortError>) {
        self.appends.try_recv().expect("an append").send(answer).expect("it is awaited");
        self.settle().await;
    }

    fn started(&mut self) -> (Vec<u64>, Vec<oneshot::Sender<u64>>) {
        std::iter::from_fn(|| self.orders.try_recv().ok()).unzip()
    }

    /// Tokio's time is paused, so the sleep ends only when the shell's task is idle.
    async fn settle(&self) {
        self.clock.advance_ms(100);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_order_waits_for_all_earlier_records_and_returns_an_event() {
    let mut rig = Rig::start(Limits::default()).await;
    for call in [Call::StoreAndOrder(1), Call::Order(2), Call::StoreAndOrder(3)] {
        rig.call(call).await;
    }
    assert!(rig.orders.is_empty());
    rig.answer_append(Ok(())).await;
    let (orders, mut running) = rig.started();
    assert_eq!(orders, [1, 2]);
    rig.answer_append(Ok(())).await;
    let (orders, _running) = rig.started();
    assert_eq!(orders, [3]);

    running.remove(1).send(20).unwrap();
    rig.settle().await;
    assert_eq!(rig.shell.call(Call::Results).await, Ok(vec![20]));
}

#[tokio::test(start_paused = true)]
async fn a_failed_append_drops_waiting_orders_and_cancels_running_ones() {
    for (error, standing) in [
        (PortError::Refused(String::new()), Standing::Serving),
        (PortError::Unknown(String::new()), Standing::Serving),
        (PortError::Deposed(String::new()), Standing::Stopped),
    ] {
        let mut rig = Rig::start(Limits::default()).await;
        rig.call(Call::Order(1)).await;
        rig.call(Call::StoreAndOrder(2)).await;
        let (_, running) = rig.started();
        assert!(!running[0].is_closed());
        rig.answer_append(Err(error)).await;
        assert!(running[0].is_closed());
        rig.settle().await;
        assert_eq!(rig.shell.standing(), standing);
        if standing == Standing::Serving {
            rig.call(Call::StoreAndOrder(3)).await;
            rig.answer_append(Ok(())).await;
            assert_eq!(rig.started().0, [3]);
        }
        assert!(rig.orders.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn stopping_cancels_running_orders() {
    let mut rig = Rig::start(Limits::default()).await;
    rig.call(Call::Order(1)).await;
    rig.shell.stop();
    rig.settle().await;
    assert!(rig.started().1[0].is_closed());
}

#[tokio::test(start_paused = true)]
async fn calls_are_refused_while_too_many_orders_are_unfinished() {
    let mut rig = Rig::start(Limits { orders_max: 1, ..Limits::default() }).await;
    rig.call(Call::Order(1)).await;
    assert_eq!(rig.shell.call(Call::Results).await, Err(Refusal::Busy));
    rig.started().1.remove(0).send(10).unwrap();
    rig.settle().await;
    assert_eq!(rig.shell.call(Call::Results).await, Ok(vec![10]));
}
