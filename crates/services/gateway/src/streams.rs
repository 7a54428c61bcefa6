//! The responses of a streaming call whose work is done by a task of its own.

use std::pin::Pin;
use std::time::Duration;

use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, Stream, StreamExt as _, TryStreamExt as _};
use thalweg_panics::Panicked;
use thalweg_rpc::unsent::MessageMemory;
use thalweg_rpc::{CallContext, Error, context_of};
use thalweg_types::ErrorCode;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::room::ResponseRoom;
use crate::shared::{Shared, stopping_error};

pub(crate) const READ_PATH: &str = "/thalweg.consumer.v1.Consumer/Read";
pub(crate) const FETCH_STREAM_PATH: &str = "/thalweg.consumer.v1.Consumer/FetchStream";
pub(crate) const PRODUCE_STREAM_PATH: &str = "/thalweg.producer.v1.Producer/ProduceStream";

/// Of the public services' streaming methods.
pub(crate) const STREAM_PATHS: &[&str] = &[
    READ_PATH,
    FETCH_STREAM_PATH,
    "/thalweg.consumer.v1.Consumer/Subscribe",
    PRODUCE_STREAM_PATH,
    "/thalweg.queue.v1.Queue/Receive",
];

/// How long a stream's headers wait for its outcome. A client may wait for them before it sends its first message.
const HEADERS_WAIT_MAX: Duration = Duration::from_millis(250);

pub(crate) type Responses<T> = BoxStream<'static, Result<T, Status>>;

/// A response, and its memory until the connection takes it over.
pub(crate) type Leased<T> = (T, Option<MessageMemory>);

pub(crate) type Messages<T> = mpsc::Sender<Result<Leased<T>, Status>>;

/// Starts a stream, and answers once it has a first response, or is [accepted](Room::accept) or refused. gRPC retries a call only if its
/// error comes without headers before it (gRPC proposal `A6`).
pub(crate) async fn open<Q, T: Send + 'static>(
    request: Request<Q>,
    start: impl FnOnce(Request<Q>, CallContext, ResponseRoom) -> Responses<T>,
) -> Result<Response<Responses<T>>, Status> {
    let (context, room) = (context_of(&request), ResponseRoom::of(&request));
    let mut responses = start(request, context, room.clone()).peekable();
    let refusal = Pin::new(&mut responses).next_if(Result::is_err);
    tokio::select! {
        biased;
        refusal = refusal => drop(refusal.transpose()?),
        () = room.accepted() => {}
        () = sleep(HEADERS_WAIT_MAX) => {}
    }
    Ok(Response::new(responses.boxed()))
}

/// Does `work` in a task of its own. Its error ends the stream. So many of its messages may wait for the connection.
pub(crate) fn spawn<T: Send + 'static, F: Future<Output = Result<(), Error>> + Send + 'static>(
    waiting_max: usize,
    work: impl FnOnce(Messages<T>) -> F,
) -> Responses<T> {
    let (messages, sent) = mpsc::channel(waiting_max);
    let work = Box::pin(work(messages.clone()));
    let task = tokio::spawn(async move {
        if let Err(error) = work.await {
            // The send fails only if the client has disconnected.
            let _ = messages.send(Err(error.into())).await;
        }
    });
    responses_of(task, sent)
}

/// Resolves when the client is gone, the gateway stops or the deadline has passed.
pub(crate) async fn interrupted<T>(
    shared: &Shared,
    context: &CallContext,
    messages: &Messages<T>,
) -> Result<(), Error> {
    tokio::select! {
        biased;
        () = messages.closed() => Ok(()),
        () = shared.stopped() => Err(stopping_error()),
        () = context.deadline.passed() => Err(too_late()),
    }
}

/// Waits for the first request, in which `pick` must find the start. `None` if the client leaves before that.
pub(crate) async fn start<Q, S, T>(
    shared: &Shared,
    context: &CallContext,
    messages: &Messages<T>,
    requests: &mut (impl Stream<Item = Result<Q, Status>> + Unpin),
    pick: impl FnOnce(Q) -> Option<S>,
) -> Result<Option<S>, Error> {
    let _unstarted = shared.budgets.hold_unstarted(&context.caller.identity.principal)?;
    let first = tokio::select! {
        result = interrupted(shared, context, messages) => result.map(|()| None)?,
        first = requests.try_next() => first.map_err(unreadable)?,
    };
    let other = || Error::invalid_request("the first message must be start");
    first.map(|first| pick(first).ok_or_else(other)).transpose()
}

fn too_late() -> Error {
    Error::new(ErrorCode::RequestTimedOut, "the stream's deadline has passed").not_applied()
}

pub(crate) fn unreadable(status: Status) -> Error {
    Error::refused_by_library(&status).unwrap_or_else(|| Error::from(status)).not_applied()
}

/// Yields what `task` sends. If the task panics, the stream ends with an error, because a plain end would tell the client that all went well.
fn responses_of<T: Send + 'static>(
    task: JoinHandle<()>,
    sent: mpsc::Receiver<Result<Leased<T>, Status>>,
) -> Responses<T> {
    let failure = task.into_stream().filter_map(|ended| {
        let has_panicked = ended.is_err_and(|error| error.is_panic());
        std::future::ready(has_panicked.then(|| Err(Error::from(Panicked).into())))
    });
    ReceiverStream::new(sent).map_ok(|(response, _)| response).chain(failure).boxed()
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn headers_wait_briefly_for_a_response_a_refusal_or_an_acceptance() {
        let (soon, late) = (HEADERS_WAIT_MAX / 2, 2 * HEADERS_WAIT_MAX);
        for (accepts, delay, item, has_headers, waited) in [
            (false, soon, Ok(7), true, soon),
            (false, soon, Err(Code::Unavailable), false, soon),
            (false, late, Err(Code::Unavailable), true, HEADERS_WAIT_MAX),
            (true, soon, Err(Code::Unavailable), true, Duration::ZERO),
        ] {
            let began = tokio::time::Instant::now();
            let opened = open(Request::new(()), |_, _, room| {
                accepts.then(|| room.accept());
                let first = sleep(delay).map(move |()| item.map_err(|code| Status::new(code, "")));
                first.into_stream().boxed()
            });
            let opened = opened.await;
            assert_eq!((opened.is_ok(), began.elapsed()), (has_headers, waited));
            let first = async { opened?.into_inner().next().await.unwrap() };
            assert_eq!(first.await.map_err(|status| status.code()), item);
        }
    }

    #[tokio::test]
    async fn a_stream_ends_well_only_if_its_task_does() {
        for (panics, expected) in [(false, &[Ok(7)][..]), (true, &[Ok(7), Err(Code::Internal)])] {
            let (sender, sent) = mpsc::channel(1);
            let task = tokio::spawn(async move {
                sender.send(Ok((7, None))).await.unwrap();
                assert!(!panics, "on purpose");
            });
            let responses = responses_of(task, sent).map(|it| it.map_err(|status| status.code()));
            assert_eq!(responses.collect::<Vec<_>>().await, expected);
        }
    }
}
