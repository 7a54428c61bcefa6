//! The shop's readers: a member of the consumer group, and a worker of the queue.
//!
//! When the command is stopped, each closes its sending side. The gateway then commits, leaves the group and ends the stream.

use futures_util::{Stream, StreamExt as _};
use thalweg_proto::consumer::v1::subscribe_request::Message as Asked;
use thalweg_proto::consumer::v1::subscribe_response::Message as Told;
use thalweg_proto::consumer::v1::{
    OffsetReset, PartitionPosition, PartitionPositions, SubscribeRequest, SubscribeStart,
};
use thalweg_proto::queue::v1::receive_request::Message;
use thalweg_proto::queue::v1::{
    Delivery, ReceiveRequest, ReceiveStart, Settlement, Settlements, Verdict,
};
use thalweg_rpc::CLIENT_ID_HEADER;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Request;
use tonic::metadata::MetadataValue;

use super::{GROUP, JOBS, ORDERS, QUEUE, Stopping, stopped};
use crate::client::{Failure, Server};

const CLIENT_ID: &str = "thalweg-sample";

/// The group's lag is what has arrived since its last commit.
const COMMIT_INTERVAL_MS: u32 = 5000;

/// One job in this many succeeds only at its second delivery.
const JOBS_PER_RETRY: i64 = 12;

/// Reads the orders. With the `member_id` of a broken stream, it need not wait until that member's session expires.
pub(super) async fn bill(
    server: &Server,
    member_id: &mut String,
    stopping: &Stopping,
) -> Result<(), Failure> {
    let start = SubscribeStart {
        group_id: GROUP.to_owned(),
        topics: vec![ORDERS.to_owned()],
        offset_reset: OffsetReset::Earliest.into(),
        commit_interval_ms: COMMIT_INTERVAL_MS,
        resume_member_id: member_id.clone(),
        ..Default::default()
    };
    let (send, call) = call(SubscribeRequest { message: Some(Asked::Start(start)) }, stopping);
    let mut responses = server.answer(server.consumer().subscribe(call).await)?;
    while let Some(response) = responses.message().await.map_err(|status| server.failed(status))? {
        match response.message {
            Some(Told::Joined(member)) => *member_id = member.member_id,
            Some(Told::Records(records)) => {
                let read = records.partitions.into_iter().filter(|it| it.error.is_none());
                let positions = read.map(|it| PartitionPosition {
                    topic: it.topic,
                    partition: it.partition,
                    offset: it.next_offset,
                });
                let ack = PartitionPositions { partitions: positions.collect() };
                send.send(SubscribeRequest { message: Some(Asked::Ack(ack)) }).ok();
            }
            _ => {}
        }
    }
    ended(stopping)
}

/// Works off the emails.
pub(super) async fn mail(server: &Server, stopping: &Stopping) -> Result<(), Failure> {
    let start = ReceiveStart {
        group_id: QUEUE.to_owned(),
        topics: vec![JOBS.to_owned()],
        paced: true,
        ..Default::default()
    };
    let (send, call) = call(ReceiveRequest { message: Some(Message::Start(start)) }, stopping);
    let mut queue = server.queue();
    let mut responses = server.answer(queue.receive(call).await)?;
    while let Some(response) = responses.message().await.map_err(|status| server.failed(status))? {
        if !response.deliveries.is_empty() {
            let settlements = response.deliveries.into_iter().map(work).collect();
            let message = Some(Message::Settle(Settlements { settlements }));
            send.send(ReceiveRequest { message }).ok();
        }
    }
    ended(stopping)
}

fn work(Delivery { token, record, delivery_count, .. }: Delivery) -> Settlement {
    let record = record.unwrap_or_default();
    let (verdict, cause) = if !record.value().contains(&b'@') {
        (Verdict::Reject, "the address has no domain")
    } else if delivery_count == 1 && record.offset % JOBS_PER_RETRY == 0 {
        (Verdict::Release, "")
    } else {
        (Verdict::Accept, "")
    };
    Settlement { token, verdict: verdict.into(), cause: cause.to_owned(), delay_ms: None }
}

/// The sending side of a stream, which ends when the command is stopped. Each response is answered at most once, which bounds the
/// channel. Sending fails only when the stream has ended, which is noticed where it is read.
fn call<T: Send + 'static>(
    first: T,
    stopping: &Stopping,
) -> (mpsc::UnboundedSender<T>, Request<impl Stream<Item = T> + Send + use<T>>) {
    let (send, sent) = mpsc::unbounded_channel();
    let rest = UnboundedReceiverStream::new(sent).take_until(stopped(stopping.clone()));
    let mut call = Request::new(futures_util::stream::iter([first]).chain(rest));
    call.metadata_mut().insert(CLIENT_ID_HEADER, MetadataValue::from_static(CLIENT_ID));
    (send, call)
}

fn ended(stopping: &Stopping) -> Result<(), Failure> {
    if *stopping.borrow() {
        Ok(())
    } else {
        Err(Failure::Incomplete("the server ended the stream".to_owned()))
    }
}
