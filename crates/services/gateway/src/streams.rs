//! The responses of a streaming call whose work is done by a task of its own.

use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use thalweg_panics::Panicked;
use thalweg_rpc::Error;
use thalweg_rpc::unsent::Lease;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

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

/// A response, and its memory until the connection takes it over.
pub(crate) type Leased<T> = (T, Option<Lease>);

/// Yields what `task` sends. If the task panics, the stream ends with an error, because a plain end would tell the client that all went well.
pub(crate) fn responses_of<T: Send + 'static>(
    task: JoinHandle<()>,
    sent: mpsc::Receiver<Result<Leased<T>, Status>>,
) -> BoxStream<'static, Result<T, Status>> {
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
