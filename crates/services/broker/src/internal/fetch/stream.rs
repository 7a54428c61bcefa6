//! One fetch stream: the reads, watches and share waits of all readers behind one node.
//!
//! Each read is a task of its own, so one that waits for a disk, the bucket or memory holds up no other. A watch is only a registration
//! with its partition until that changes. The stream takes none of the listener's places for calls.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::future::{AbortHandle, Abortable, BoxFuture, abortable};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_routes::wire::fetch::{READS_MAX, SHARE_WAITS_MAX, WATCHES_MAX};
use thalweg_rpc::frames::{Connection, Messages};
use thalweg_rpc::nodes::permissions;
use thalweg_rpc::{Error, REQUEST_BYTES_MAX, Role};
use thalweg_types::{ErrorCode, Offset};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::outbox::{Answer, Outbox};
use super::{Pieces, resolve};
use crate::fetch::{OffsetsOnly, await_change, fetch, fetch_at_once};
use crate::internal::InternalCalls;

/// Twice what a caller may have open, because it does not count the waits that it has cancelled.
const WAITS_MAX: usize = 2 * (WATCHES_MAX + SHARE_WAITS_MAX);

struct Serving {
    calls: Arc<InternalCalls>,
    role: Option<Role>,
    outbox: mpsc::UnboundedSender<Result<Answer, Error>>,
    reads: JoinSet<()>,
    /// They run in the stream's task, so that those of one commit are answered together.
    waits: FuturesUnordered<Abortable<BoxFuture<'static, Answer>>>,
    cancels: BTreeMap<u64, AbortHandle>,
    /// Each item holds a clone until its answer has left the outbox.
    read_places: Arc<()>,
    wait_places: Arc<()>,
}

pub(in crate::internal) async fn serve(calls: InternalCalls, connection: Connection) {
    let role = connection.caller().map(|node| node.role);
    let (requests, sender) = connection.split_requests(REQUEST_BYTES_MAX);
    let (outbox, answers) = mpsc::unbounded_channel();
    // It ends soon after `requests` is dropped.
    tokio::spawn(sender.send_all(Outbox::new(answers)));
    let mut serving = Serving {
        calls: Arc::new(calls),
        role,
        outbox,
        reads: JoinSet::new(),
        waits: FuturesUnordered::new(),
        cancels: BTreeMap::new(),
        read_places: Arc::default(),
        wait_places: Arc::default(),
    };
    if let Err(error) = serving.run(requests).await {
        tracing::debug!(%error, "fetch stream failed");
        let _ = serving.outbox.send(Err(error));
    }
}

impl Serving {
    async fn run(
        &mut self,
        mut requests: Messages<proto::FetchStreamRequest>,
    ) -> Result<(), Error> {
        let mut closing = self.calls.closing.clone();
        let mut closed = std::pin::pin!(closing.wait_for(|is_closing| *is_closing).map(drop));
        loop {
            tokio::select! {
                biased;
                () = &mut closed => return Ok(()),
                Some(ended) = self.waits.next() => if let Ok(answer) = ended {
                    self.cancels.remove(&answer.number);
                    let _ = self.outbox.send(Ok(answer));
                },
                request = requests.try_next() => match request? {
                    Some(request) => self.begin(request)?,
                    None => return Ok(()),
                },
            }
        }
    }

    fn begin(&mut self, request: proto::FetchStreamRequest) -> Result<(), Error> {
        for cancel in request.cancelled.iter().filter_map(|number| self.cancels.remove(number)) {
            cancel.abort();
        }
        while self.reads.try_join_next().is_some() {}
        for asked in request.reads {
            let (place, outbox) = (place(&self.read_places, READS_MAX)?, self.outbox.clone());
            let answering = answer(asked.number, place, read(Arc::clone(&self.calls), asked));
            self.reads.spawn(answering.map(move |answer| drop(outbox.send(Ok(answer)))));
        }
        for asked in request.watches {
            self.wait(asked.number, watch(Arc::clone(&self.calls), asked))?;
        }
        for proto::StreamShareWait { number, request } in request.share_waits {
            permissions::require(self.role, &[Role::Gateway], "wait for a share group's records")?;
            let calls = Arc::clone(&self.calls);
            self.wait(number, async move {
                calls.wait_for_share(request.unwrap_or_default()).await.map(|()| Pieces::new())
            })?;
        }
        Ok(())
    }

    fn wait(
        &mut self,
        number: u64,
        work: impl Future<Output = Result<Pieces, Error>> + Send + 'static,
    ) -> Result<(), Error> {
        let place = place(&self.wait_places, WAITS_MAX)?;
        let (waiting, cancel) = abortable(answer(number, place, work).boxed());
        self.cancels.insert(number, cancel);
        self.waits.push(waiting);
        Ok(())
    }
}

fn place(places: &Arc<()>, count_max: usize) -> Result<Arc<()>, Error> {
    if Arc::strong_count(places) > count_max {
        let message = format!("the fetch stream has more than {count_max} unanswered items");
        return Err(Error::invalid_request(message));
    }
    Ok(Arc::clone(places))
}

/// A panic fails only this item.
fn answer(
    number: u64,
    place: Arc<()>,
    work: impl Future<Output = Result<Pieces, Error>>,
) -> impl Future<Output = Answer> {
    AssertUnwindSafe(work).catch_unwind().map(move |result| {
        Answer::new(
            number,
            place,
            result.unwrap_or_else(|_| Err(ErrorCode::UnknownServerError.into())),
        )
    })
}

async fn read(calls: Arc<InternalCalls>, asked: proto::StreamRead) -> Result<Pieces, Error> {
    let mut resolved = resolve(&calls.broker, asked.request.unwrap_or_default())?;
    let call = &mut resolved.call;
    let offsets_only = OffsetsOnly::take(call);
    let memory = Some(&*calls.memory);
    let read =
        if asked.at_once { fetch_at_once(call, memory).await } else { fetch(call, memory).await };
    calls.broker.count_fetch(&read);
    Ok(resolved.encode(&calls.broker, offsets_only.among(read)))
}

async fn watch(calls: Arc<InternalCalls>, asked: proto::StreamWatch) -> Result<Pieces, Error> {
    let resolved = resolve(&calls.broker, asked.request.unwrap_or_default())?;
    await_change(&resolved.call, Offset(asked.high_watermark)).await;
    let memory = Some(&*calls.memory);
    // Boxed, so that an idle watch stays small.
    let read = Box::pin(fetch_at_once(&resolved.call, memory)).await;
    calls.broker.count_fetch(&read);
    Ok(resolved.encode(&calls.broker, read))
}
