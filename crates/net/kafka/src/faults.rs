//! Faults that a test has ordered, and the backend wrapper that injects them into Kafka's calls. Only the test broker and `thalweg dev` have
//! that wrapper. The gateway injects those for gRPC.

mod wrapper;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_types::ErrorCode;
use tokio::sync::watch;

use crate::messages::ApiKey;

pub use wrapper::Faulty;

/// An injected fault. A client cannot distinguish a fault from its `AfterApplying` variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// The call is neither applied nor answered. Responses keep their order, so later calls on that connection get none either.
    Silent,
    /// The call is applied, and never answered.
    SilentAfterApplying,
    /// The call is not applied. Each of its partitions, topics or groups gets this code; ShareFetch and ShareAcknowledge get it as a whole.
    Error(ErrorCode),
    /// The call is applied, and answered with this code.
    ErrorAfterApplying(ErrorCode),
    /// The call is not applied, and its connection closes.
    Close,
    /// The call is applied, and its connection closes instead of the response.
    CloseAfterApplying,
    /// The call is applied at once, and answered this much later.
    Delay(Duration),
}

/// A kind of call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    Kafka(ApiKey),
    /// By its path, such as `/thalweg.producer.v1.Producer/Produce`.
    Grpc(String),
}

/// An extension of a gRPC request that is made for an HTTP client. A fault sets it to have that client's connection closed.
#[derive(Debug, Clone, Default)]
pub struct CloseFlag(Arc<AtomicBool>);

/// Which calls get a fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Order {
    pub call: Target,
    pub fault: Fault,
    /// `None`: every call, until the order is cleared.
    pub count: Option<u32>,
    /// `None`: the calls of every client.
    pub client_id: Option<String>,
}

/// An order, and how often it has struck.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placed {
    pub id: u64,
    pub order: Order,
    pub struck: u64,
}

/// The orders of one cluster. Clones share them.
///
/// Orders with a count apply first, in the order in which they were placed. Of the others, the newest applies.
#[derive(Debug, Clone, Default)]
pub struct Faults {
    orders: Arc<Mutex<Orders>>,
    is_stopping: watch::Sender<bool>,
}

#[derive(Debug, Default)]
struct Orders {
    placed: Vec<Placed>,
    last_id: u64,
    received: HashMap<ApiKey, u64>,
}

impl Faults {
    pub fn place(&self, order: Order) -> Placed {
        let mut orders = self.orders.lock();
        orders.last_id += 1;
        let placed = Placed { id: orders.last_id, order, struck: 0 };
        orders.placed.push(placed.clone());
        placed
    }

    /// The orders that name this client, or all orders. Those that are used up are included.
    pub fn list(&self, client_id: Option<&str>) -> Vec<Placed> {
        self.orders.lock().placed.iter().filter(|it| it.names(client_id)).cloned().collect()
    }

    /// Removes and returns what [`list`](Self::list) returns. A call that was silenced stays unanswered.
    pub fn clear(&self, client_id: Option<&str>) -> Vec<Placed> {
        self.orders.lock().placed.extract_if(.., |it| it.names(client_id)).collect()
    }

    /// How many calls of this kind have arrived, with or without a fault.
    pub fn received(&self, call: ApiKey) -> u64 {
        self.orders.lock().received.get(&call).copied().unwrap_or(0)
    }

    /// The fault for a gRPC call, which then counts as struck.
    pub fn strike_grpc(&self, path: &str, client_id: &str) -> Option<Fault> {
        let mut orders = self.orders.lock();
        let placed = orders.find(&Target::Grpc(path.to_owned()), Some(client_id))?;
        placed.struck += 1;
        Some(placed.order.fault)
    }

    /// Closes the connections of silenced and delayed calls, which a listener that stops would otherwise wait for.
    pub fn stop(&self) {
        self.is_stopping.send_replace(true);
    }

    /// `None` if [`stop`](Self::stop) comes first.
    pub async fn unless_stopping<T>(&self, wait: impl Future<Output = T>) -> Option<T> {
        let mut is_stopping = self.is_stopping.subscribe();
        tokio::select! {
            output = wait => Some(output),
            _ = is_stopping.wait_for(|is_stopping| *is_stopping) => None,
        }
    }
}

impl CloseFlag {
    pub fn set(&self) {
        self.0.store(true, Ordering::Release);
    }

    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

impl Orders {
    /// Counts a call that has arrived, and returns the order that applies to it.
    fn receive(&mut self, call: ApiKey, client_id: Option<&str>) -> Option<&mut Placed> {
        *self.received.entry(call).or_default() += 1;
        self.find(&Target::Kafka(call), client_id)
    }

    fn find(&mut self, call: &Target, client_id: Option<&str>) -> Option<&mut Placed> {
        let matching = self.placed.iter_mut().filter(|placed| placed.applies(call, client_id));
        matching.reduce(|best, next| if best.order.count.is_some() { best } else { next })
    }
}

impl Placed {
    fn names(&self, client_id: Option<&str>) -> bool {
        client_id.is_none() || self.order.client_id.as_deref() == client_id
    }

    fn applies(&self, call: &Target, client_id: Option<&str>) -> bool {
        self.order.call == *call
            && self.order.client_id.as_deref().is_none_or(|only| Some(only) == client_id)
            && self.order.count.is_none_or(|count| self.struck < count.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counted_orders_strike_in_turn_and_then_the_newest_lasting_one() {
        let faults = Faults::default();
        let place = |count, client_id: Option<&str>| {
            let client_id = client_id.map(str::to_owned);
            let call = Target::Kafka(ApiKey::Produce);
            faults.place(Order { call, fault: Fault::Close, count, client_id }).id
        };
        let strike = |call, client_id| {
            let mut orders = faults.orders.lock();
            let placed = orders.receive(call, client_id)?;
            placed.struck += 1;
            Some(placed.id)
        };
        let (older, twice, newer) = (place(None, None), place(Some(2), None), place(None, None));
        let (never, once, only_a) =
            (place(Some(0), None), place(Some(1), None), place(None, Some("a")));
        assert_eq!(strike(ApiKey::Fetch, None), None);
        let struck = [Some("b"), Some("a"), None, Some("b"), Some("a"), None];
        let expected = [twice, twice, once, newer, only_a, newer];
        assert_eq!(struck.map(|client| strike(ApiKey::Produce, client)), expected.map(Some));
        assert_eq!(faults.received(ApiKey::Produce), 6);

        let counts =
            |list: Vec<Placed>| list.iter().map(|it| (it.id, it.struck)).collect::<Vec<_>>();
        assert_eq!(counts(faults.clear(Some("a"))), [(only_a, 1)]);
        assert_eq!(
            counts(faults.clear(None)),
            [(older, 0), (twice, 2), (newer, 2), (never, 0), (once, 1)]
        );
        assert_eq!(strike(ApiKey::Produce, Some("a")), None);
    }
}
