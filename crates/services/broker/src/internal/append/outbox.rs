//! The results that an append stream owes. Whoever sends its responses polls them, which may be the thread that has completed them.

use std::task::{Context, Poll, Waker};

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use tokio::sync::Notify;

/// Most unanswered batches. Each costs a few hundred bytes here; the log owns their records.
const BATCHES_IN_FLIGHT_MAX: usize = 4_096;

/// Most bytes of unanswered batches. One batch is always accepted, however large.
const BYTES_IN_FLIGHT_MAX: usize = 32 * 1024 * 1024;

/// Most results in one message. Such a message fits into a window of 4 MiB many times.
const RESULTS_AT_ONCE_MAX: usize = 1_024;

/// A result, and the bytes that its batch counts for until then.
pub(super) type Owed = BoxFuture<'static, (proto::AppendResult, usize)>;

#[derive(Default)]
pub(super) struct Outbox {
    state: Mutex<State>,
    has_room: Notify,
}

#[derive(Default)]
struct State {
    owed: FuturesUnordered<Owed>,
    owed_bytes: usize,
    /// The next response asks the gateway to stop sending.
    is_closing: bool,
    /// No result is added any more.
    is_ended: bool,
    failure: Option<Error>,
    sender: Option<Waker>,
}

impl Outbox {
    pub(super) fn add(&self, owed: Owed, bytes: usize) {
        self.change(|state| {
            state.owed.push(owed);
            state.owed_bytes += bytes;
        });
    }

    pub(super) fn announce_closing(&self) {
        self.change(|state| state.is_closing = true);
    }

    /// The responses end after the last result, or at once with a failure.
    pub(super) fn end(&self, failure: Option<Error>) {
        self.change(|state| (state.is_ended, state.failure) = (true, failure));
    }

    /// Resolves when another batch may be read. So a gateway that does not take responses is not read from.
    pub(super) async fn room(&self) {
        while !self.state.lock().has_room() {
            self.has_room.notified().await;
        }
    }

    /// Acknowledgements come in groups, by the flush that covers them.
    pub(super) fn poll_response(
        &self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<proto::AppendResponse, Error>>> {
        let mut state = self.state.lock();
        if let Some(failure) = state.failure.take() {
            state.owed.clear();
            return Poll::Ready(Some(Err(failure)));
        }
        let (had_room, mut results) = (state.has_room(), Vec::new());
        while results.len() < RESULTS_AT_ONCE_MAX
            && let Poll::Ready(Some((result, bytes))) = state.owed.poll_next_unpin(context)
        {
            state.owed_bytes -= bytes;
            results.push(result);
        }
        if !had_room && state.has_room() {
            self.has_room.notify_one();
        }
        let closing = std::mem::take(&mut state.is_closing);
        if closing || !results.is_empty() {
            Poll::Ready(Some(Ok(proto::AppendResponse { results, closing })))
        } else if state.is_ended && state.owed.is_empty() {
            Poll::Ready(None)
        } else {
            state.sender = Some(context.waker().clone());
            Poll::Pending
        }
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        let sender = state.sender.take();
        drop(state);
        sender.into_iter().for_each(Waker::wake);
    }
}

impl State {
    fn has_room(&self) -> bool {
        self.owed.len() < BATCHES_IN_FLIGHT_MAX
            && (self.owed_bytes < BYTES_IN_FLIGHT_MAX || self.owed.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;

    /// The numbers of the next response's results.
    fn next(outbox: &Outbox) -> Poll<Option<Vec<u64>>> {
        let response = outbox.poll_response(&mut Context::from_waker(Waker::noop()));
        response.map(|it| Some(it?.unwrap().results.iter().map(|it| it.number).collect()))
    }

    fn owe(outbox: &Outbox, number: u64, bytes: usize) -> oneshot::Sender<()> {
        let (acknowledge, acknowledged) = oneshot::channel();
        let result = proto::AppendResult { number, ..Default::default() };
        outbox.add(acknowledged.map(move |_| (result, bytes)).boxed(), bytes);
        acknowledge
    }

    #[test]
    fn a_full_outbox_has_room_again_when_its_results_are_taken() {
        let outbox = Outbox::default();
        let first = owe(&outbox, 0, BYTES_IN_FLIGHT_MAX);
        let mut room = outbox.room().boxed();
        drop(first);
        assert!((&mut room).now_or_never().is_none(), "nobody has taken the result");
        assert_eq!(next(&outbox), Poll::Ready(Some(vec![0])));
        assert!(room.now_or_never().is_some());
    }

    #[test]
    fn the_end_waits_for_the_last_result_and_a_failure_does_not() {
        let outbox = Outbox::default();
        let (first, second) = (owe(&outbox, 0, 1), owe(&outbox, 1, 1));
        outbox.end(None);
        drop(second);
        assert_eq!([next(&outbox), next(&outbox)], [Poll::Ready(Some(vec![1])), Poll::Pending]);
        drop(first);
        assert_eq!([next(&outbox), next(&outbox)], [Some(vec![0]), None].map(Poll::Ready));

        let outbox = Outbox::default();
        let _never = owe(&outbox, 0, 1);
        outbox.end(Some(Error::invalid_request("malformed")));
        let response = outbox.poll_response(&mut Context::from_waker(Waker::noop()));
        assert!(matches!(response, Poll::Ready(Some(Err(_)))));
        assert_eq!(next(&outbox), Poll::Ready(None));
    }
}
