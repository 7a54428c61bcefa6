//! Holds Kafka clients to their quotas (KIP-219, KIP-599).
//!
//! A request is answered at once, with the time that the client should wait. Nothing is read from its connection during that time, in
//! case it does not. A pause lasts [`PAUSE_MAX`] at most, so a larger debt needs more:
//!
//! | quota | while the debt lasts |
//! |---|---|
//! | produced bytes | Produce requests stay unread. Their responses name the whole debt, or the next requests would time out. |
//! | fetched bytes | Fetches get no records. The acknowledgements of a ShareFetch still apply. |
//! | mutations | Requests are refused, in the versions that know the error. |

mod mutations;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use thalweg_access::{Account, Meters, PAUSE_MAX};
use thalweg_kafka::messages::{FetchRequest, FetchResponse, ShareFetchRequest};
use thalweg_kafka::throttle::{Answering, Handle, Quotas, Throttle};
use thalweg_kafka::{ApiKey, Reply, Request, RequestContext, Response};
use thalweg_metadata_core::access::QuotaKind::{
    ConsumerBytes, ControllerMutations, ProducerBytes, RequestTime,
};

/// Bytes per second. Above it the kernel's largest receive buffer, 6 MiB by default, is read in a few seconds.
const SLOW_PRODUCER_RATE: f64 = 2e6;

/// A node's meters, as its Kafka listeners ask them.
#[derive(Debug)]
pub struct KafkaQuotas(pub Meters);

/// One connection's use.
struct Metered {
    account: Account,
    paused_until: Mutex<Instant>,
}

impl Quotas for KafkaQuotas {
    fn is_any(&self) -> bool {
        self.0.is_any()
    }

    fn admit(&self, address: IpAddr) -> Option<Duration> {
        self.0.admit_connection(address)
    }

    fn throttle(&self, context: &RequestContext) -> Arc<dyn Throttle> {
        let client_id = context.client_id.as_deref().unwrap_or_default();
        let account = self.0.account(&context.caller, client_id);
        Arc::new(Metered { account, paused_until: Mutex::new(Instant::now()) })
    }
}

impl Throttle for Metered {
    fn answer(
        self: Arc<Self>,
        context: RequestContext,
        request: Request,
        request_bytes: usize,
        handle: Handle,
    ) -> Answering {
        if context.api_key == ApiKey::Produce {
            // Before the next request is read, which may have been sent with this one.
            self.account.charge(ProducerBytes, request_bytes);
        }
        Box::pin(async move {
            let (mut reply, owed) = match request {
                Request::Produce(_) => {
                    let reply = self.account.timing(handle(context, request)).await;
                    (reply, Duration::ZERO)
                }
                Request::Fetch(request) => self.fetch(context, request, handle).await,
                Request::ShareFetch(request) => self.share_fetch(context, request, handle).await,
                request => {
                    let version = context.api_version;
                    let send = |request| self.account.timing(handle(context, request));
                    mutate(&self.account, version, request, send).await
                }
            };
            let pause = owed.max(self.account.owed(RequestTime)).min(PAUSE_MAX);
            self.pause_for(pause);
            match &mut reply {
                Reply::Response(response @ Response::Produce(_)) => {
                    set_throttle_time(response, pause.max(self.account.owed(ProducerBytes)));
                }
                Reply::Response(response) => set_throttle_time(response, pause),
                Reply::None | Reply::Close => {}
            }
            reply
        })
    }

    fn is_slow_producer(&self) -> bool {
        self.account.rate(ProducerBytes).is_some_and(|rate| rate < SLOW_PRODUCER_RATE)
    }

    fn pause(&self, next: Option<i16>) -> Duration {
        let left = self.paused_until.lock().saturating_duration_since(Instant::now());
        match next.and_then(ApiKey::from_code) {
            Some(ApiKey::Produce) => left.max(self.account.owed(ProducerBytes).min(PAUSE_MAX)),
            _ => left,
        }
    }
}

impl Metered {
    /// A fetch that gets no records still passes through the backend, which keeps the client's session in step.
    async fn fetch(
        &self,
        context: RequestContext,
        mut request: FetchRequest,
        handle: Handle,
    ) -> (Reply, Duration) {
        let is_withheld = !self.account.owed(ConsumerBytes).is_zero();
        if is_withheld {
            (request.max_bytes, request.max_wait_ms) = (0, 0);
        } else if let Some(rate) = self.account.rate(ConsumerBytes) {
            // One second's worth. The cast saturates.
            request.max_bytes = request.max_bytes.min(rate as i32);
        }
        let mut reply = self.account.timing(handle(context, Request::Fetch(request))).await;
        if let Reply::Response(Response::Fetch(response)) = &mut reply {
            self.account.charge(ConsumerBytes, record_bytes(response, is_withheld));
        }
        (reply, self.account.owed(ConsumerBytes))
    }

    /// Records cannot be taken out of this response, because they are delivered once they are in it. So none are granted.
    async fn share_fetch(
        &self,
        context: RequestContext,
        mut request: ShareFetchRequest,
        handle: Handle,
    ) -> (Reply, Duration) {
        if !self.account.owed(ConsumerBytes).is_zero() {
            request.max_records = 0;
        } else if let Some(rate) = self.account.rate(ConsumerBytes) {
            request.max_bytes = request.max_bytes.min((rate as i32).max(1));
        }
        let reply = self.account.timing(handle(context, Request::ShareFetch(request))).await;
        if let Reply::Response(Response::ShareFetch(response)) = &reply {
            let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            self.account.charge(
                ConsumerBytes,
                partitions.flat_map(|it| &it.records).map(|chunk| chunk.len()).sum(),
            );
        }
        (reply, self.account.owed(ConsumerBytes))
    }

    fn pause_for(&self, pause: Duration) {
        if !pause.is_zero() {
            let mut until = self.paused_until.lock();
            *until = (*until).max(Instant::now() + pause);
        }
    }
}

/// Sends a request that may create or delete partitions, and charges for them. Returns the reply, and the client's debt if it has grown.
pub(crate) async fn mutate<F: Future<Output = Reply>>(
    account: &Account,
    version: i16,
    request: Request,
    send: impl FnOnce(Request) -> F,
) -> (Reply, Duration) {
    let owed = account.owed(ControllerMutations);
    if !owed.is_zero()
        && let Some(refusal) = mutations::refusal(&request, version)
    {
        return (Reply::Response(refusal), owed);
    }
    let mutation = account.begin(mutations::topics(&request));
    let reply = send(request).await;
    match account.finish(&mutation) {
        0 => (reply, Duration::ZERO),
        _ => (reply, account.owed(ControllerMutations)),
    }
}

/// The bytes of records in a response, after taking them out if they are withheld.
fn record_bytes(response: &mut FetchResponse, is_withheld: bool) -> usize {
    let partitions = response.responses.iter_mut().flat_map(|topic| &mut topic.partitions);
    let sizes = partitions.map(|partition| {
        if is_withheld {
            partition.records = Default::default();
        }
        partition.records.iter().map(|chunk| chunk.len()).sum::<usize>()
    });
    sizes.sum()
}

fn set_throttle_time(response: &mut Response, time: Duration) {
    let ms = i32::try_from(time.as_micros().div_ceil(1000)).unwrap_or(i32::MAX);
    response.set_throttle_time_ms(ms);
}
