//! The producer's task: sends what is ready, feeds the responses back, and ends deliveries.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use thalweg_client_core::producer::{Cause, Ended, Flight};
use thalweg_types::{Moment, NodeId};

use super::admit::{doomed, held};
use super::delivery::{Ticket, survive};
use super::request::{self, Reply, Requests};
use super::shared::State;
use super::{Sent, Shared, error};
use crate::cluster::Connection;
use crate::{Error, ErrorKind, Operation};

pub(super) struct Sender {
    shared: Arc<Shared>,
    links: BTreeMap<NodeId, Link>,
    requests: Requests,
    pending: FuturesUnordered<BoxFuture<'static, Event>>,
    /// A call for a producer id, or to enlist partitions, is under way.
    is_coordinating: bool,
    // Lists that are used again in every round.
    ready: Vec<NodeId>,
    ended: Vec<Ended<Arc<Ticket>, Error>>,
    ending: Vec<Arc<Ticket>>,
}

/// The producer's own connection to one node.
#[derive(Default)]
struct Link {
    connection: Option<Connection>,
    is_connecting: bool,
    in_flight: usize,
    /// Why the last attempt to connect failed.
    failure: Option<Error>,
}

enum Event {
    Connected(NodeId, Result<Connection, Error>),
    Answered(NodeId, Vec<Flight>, Reply),
    Coordinated,
}

impl Sender {
    pub(super) fn spawn(shared: Arc<Shared>) {
        let sender = Self {
            requests: Requests::new(&shared),
            shared,
            links: BTreeMap::new(),
            pending: FuturesUnordered::new(),
            is_coordinating: false,
            ready: Vec::new(),
            ended: Vec::new(),
            ending: Vec::new(),
        };
        tokio::spawn(sender.run());
    }

    async fn run(mut self) {
        let shared = Arc::clone(&self.shared);
        let mut metadata = shared.cluster.watch();
        let mut timer = pin!(tokio::time::sleep_until(shared.cluster.instant(Moment(0))));
        loop {
            let now = shared.cluster.now();
            self.send_ready(now);
            self.end_deliveries();
            let deadline = {
                let state = shared.state.lock();
                if state.is_closed && state.accumulator.tickets().next().is_none() {
                    return;
                }
                state.accumulator.next_deadline(now).map(|at| shared.cluster.instant(at))
            };
            if let Some(deadline) = deadline.filter(|at| *at != timer.deadline()) {
                timer.as_mut().reset(deadline);
            }
            tokio::select! {
                Some(event) = self.pending.next() => self.handle(event),
                () = shared.work.notified() => {}
                () = &mut timer, if deadline.is_some() => {}
                Ok(()) = metadata.changed() => shared.state.lock().adopt(&shared.cluster.metadata()),
            }
            while let Some(Some(event)) = self.pending.next().now_or_never() {
                self.handle(event);
            }
            // With busy callers there is always work, but the connections need this thread too.
            tokio::task::coop::consume_budget().await;
        }
    }

    fn send_ready(&mut self, now: Moment) {
        let mut ready = std::mem::take(&mut self.ready);
        let mut state = self.shared.state.lock();
        state.accumulator.expire(now);
        for leader in state.accumulator.ready_nodes(now) {
            match leader {
                Some(node) if !ready.contains(&node) => ready.push(node),
                Some(_) => {}
                None => self.shared.cluster.refresh_soon(),
            }
        }
        drop(state);
        for node in ready.drain(..) {
            while self.send_request(node, now) {}
        }
        self.ready = ready;
        self.coordinate();
    }

    /// Returns whether it sent one.
    fn send_request(&mut self, node: NodeId, now: Moment) -> bool {
        let link = self.links.entry(node).or_default();
        let Some(connection) = link.connection.as_ref().filter(|it| !it.is_closed()) else {
            // Wait until all attempts on the old connection have ended, so that they are retried in order.
            if link.in_flight == 0 && !std::mem::replace(&mut link.is_connecting, true) {
                self.pending.push(connect(&self.shared, node, link.failure.is_some()).boxed());
            }
            return false;
        };
        if link.in_flight >= self.shared.settings.in_flight_max {
            return false;
        }
        let mut state = self.shared.state.lock();
        let mut flights = state.accumulator.drain(node, now);
        let protocol = state.transaction.as_ref().map(|open| open.protocol);
        drop(state);
        if flights.is_empty() {
            return false;
        }
        link.in_flight += 1;
        let queued = self.requests.send(connection, protocol, &mut flights);
        self.pending.push(Box::pin(async move {
            let reply = async { queued?.await }.await;
            Event::Answered(node, flights, reply)
        }));
        true
    }

    fn coordinate(&mut self) {
        let state = self.shared.state.lock();
        let needs_identity =
            state.accumulator.needs_identity() && state.accumulator.tickets().next().is_some();
        let needs_enlisting =
            state.transaction.is_some() && state.accumulator.unenlisted().next().is_some();
        if self.is_coordinating || !(needs_identity || needs_enlisting) {
            return;
        }
        self.is_coordinating = true;
        let shared = Arc::clone(&self.shared);
        self.pending.push(Box::pin(async move {
            if !needs_identity {
                shared.enlist().await;
            } else if let Err(error) = shared.renew_identity().await {
                shared.state.lock().accumulator.give_up(None, &error);
            }
            Event::Coordinated
        }));
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Connected(node, result) => {
                // Waiting does not fix an authentication failure or a refused certificate.
                if let Some(error) = result.as_ref().err().filter(|error| !error.retriable) {
                    self.shared.state.lock().accumulator.give_up(Some(node), error);
                }
                let (connection, failure) = (result.clone().ok(), result.err());
                self.links.insert(node, Link { connection, failure, ..Link::default() });
            }
            Event::Answered(node, flights, mut reply) => {
                self.links.entry(node).and_modify(|link| link.in_flight -= 1);
                request::sort(&mut reply);
                let (cluster, mut state) = (&self.shared.cluster, self.shared.state.lock());
                let now = cluster.now();
                for flight in flights {
                    let answer = request::answer(cluster, &reply, &flight.partition);
                    state.accumulator.answer(flight, answer, now);
                }
                self.shared.answered.notify_waiters();
            }
            Event::Coordinated => self.is_coordinating = false,
        }
    }

    fn end_deliveries(&mut self) {
        let mut state = self.shared.state.lock();
        state.accumulator.take_ended(&mut self.ended);
        if self.ended.is_empty() {
            return;
        }
        for Ended { ticket, record_count, result } in self.ended.drain(..) {
            let result = result.map_err(|(cause, outcome)| {
                let error = describe(&self.shared, &state, &self.links, cause);
                let error = error.during(Operation::Produce).at(ticket.partition.clone());
                let error = error.with_outcome(outcome);
                state.failures.add(Arc::clone(&ticket));
                if let Some(open) = &mut state.transaction {
                    open.failure.get_or_insert_with(|| error.clone());
                }
                error
            });
            ticket.result.get_or_init(|| (result, record_count));
            self.ending.push(ticket);
        }
        // A flush that begins now must still wait for these.
        state.ending.clone_from(&self.ending);
        drop(state);
        self.ending.drain(..).for_each(|ticket| announce(&self.shared, &ticket));
        self.shared.state.lock().ending.clear();
    }
}

fn connect(shared: &Shared, node: NodeId, pauses: bool) -> impl Future<Output = Event> + use<> {
    let cluster = shared.cluster.clone();
    async move {
        if pauses {
            cluster.backoff().wait().await;
        }
        Event::Connected(node, cluster.dedicated(node).await)
    }
}

fn describe(
    shared: &Shared,
    state: &State,
    links: &BTreeMap<NodeId, Link>,
    cause: Cause<Error>,
) -> Error {
    match (cause, &state.transaction) {
        (Cause::Error(error), _) => error,
        (Cause::Behind, Some(open)) => doomed(open.failure.as_ref()),
        (Cause::Behind, None) => held(),
        (Cause::Expired { last_error, leader }, _) => {
            let ms = shared.settings.delivery_timeout.as_millis();
            let message = format!("not acknowledged within delivery.timeout.ms ({ms})");
            let error = error(ErrorKind::TimedOut, message);
            let unreachable = leader.and_then(|node| links.get(&node)?.failure.clone());
            match unreachable.or(last_error) {
                Some(cause) => error.caused_by(cause),
                None if leader.is_none() => error.because("the partition has no leader"),
                None => error,
            }
        }
    }
}

fn announce(shared: &Shared, ticket: &Ticket) {
    let Some((result, record_count)) = ticket.result.get() else { return };
    let result = result.as_ref().map(|stored| stored.base_offset);
    // An abort is the program's own decision, or follows a failure that is logged.
    if let Some(error) = result.err().filter(|error| error.kind != ErrorKind::Aborted) {
        tracing::warn!(records = record_count, %error, "records were not delivered");
    }
    let batch = Sent { partition: &ticket.partition, record_count: *record_count, result };
    for interceptor in &shared.interceptors {
        survive(|| interceptor.on_result(&batch));
    }
    ticket.end();
}

/// The task also ends when its runtime shuts down. Deliveries may be awaited in another one.
impl Drop for Sender {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        (state.is_closed, state.is_sender_gone) = (true, true);
        state
            .accumulator
            .give_up(None, &error(ErrorKind::Closed, "the producer's runtime has ended"));
        drop(state);
        self.end_deliveries();
        self.shared.room.notify_waiters();
        self.shared.answered.notify_waiters();
    }
}
