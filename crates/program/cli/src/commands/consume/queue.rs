//! Working in a share group: a record is accepted once it is written out.

use thalweg_proto::queue::v1 as proto;
use thalweg_rpc::{CLIENT_ID_HEADER, Error};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Status, Streaming};

use super::arguments::Consume;
use super::printer::Printer;
use crate::client::resume::{RESUME_PAUSE, RESUME_WAIT_MAX};
use crate::client::{Failure, Server};
use crate::output;
use proto::receive_request::Message;

/// Few, because no other worker gets them while a slow reader of the output holds up the command.
const UNSETTLED_MAX: u32 = 500;

/// Both directions of one Receive. The credit bounds what waits in `requests`.
struct Stream {
    requests: mpsc::UnboundedSender<proto::ReceiveRequest>,
    responses: Streaming<proto::ReceiveResponse>,
}

pub(super) async fn run(server: &Server, arguments: &Consume, group: &str) -> Result<(), Failure> {
    let mut printer = Printer::begin(arguments, Some(server))?;
    if printer.has_enough() {
        return Ok(());
    }
    let mut start = proto::ReceiveStart {
        group_id: group.to_owned(),
        topics: arguments.topics.iter().map(ToString::to_string).collect(),
        max_unsettled: UNSETTLED_MAX,
        limit: arguments.count.unwrap_or(0),
        ..Default::default()
    };
    let mut stream = server.first_stream(|| Stream::open(server, &start)).await?;
    let mut interrupt = std::pin::pin!(tokio::signal::ctrl_c());
    let mut refused_count = 0;
    while !printer.has_enough() {
        let response = tokio::select! {
            biased;
            interrupted = &mut interrupt => {
                interrupted?;
                break;
            }
            response = stream.next(server, &start) => response.map_err(|status| server.failed(status))?,
        };
        let response = response
            .ok_or_else(|| Failure::Incomplete("the server ended the stream".to_owned()))?;
        refused_count += tell_refusals(&response);
        // Whoever reads our output may be slow; the runtime is told.
        let settlements = tokio::task::block_in_place(|| print(&mut printer, response.deliveries))?;
        start.limit = start.limit.saturating_sub(settlements.len() as u64);
        if !settlements.is_empty() {
            stream.send(Message::Settle(proto::Settlements { settlements }));
        }
    }
    let Stream { requests, mut responses } = stream;
    drop(requests);
    while let Some(response) = responses.message().await.map_err(|status| server.failed(status))? {
        refused_count += tell_refusals(&response);
    }
    if refused_count > 0 {
        let records = output::counted(refused_count, "printed record");
        return Err(Failure::Incomplete(format!("{records} could not be accepted")));
    }
    Ok(())
}

impl Stream {
    async fn open(server: &Server, start: &proto::ReceiveStart) -> Result<Self, Status> {
        let (requests, sent) = mpsc::unbounded_channel();
        let _ =
            requests.send(proto::ReceiveRequest { message: Some(Message::Start(start.clone())) });
        let mut call = tonic::Request::new(UnboundedReceiverStream::new(sent));
        call.metadata_mut().insert(CLIENT_ID_HEADER, MetadataValue::from_static(super::CLIENT_ID));
        let mut client = server.queue();
        Ok(Self { responses: client.receive(call).await?.into_inner(), requests })
    }

    /// Opens another stream if this one breaks.
    async fn next(
        &mut self,
        server: &Server,
        start: &proto::ReceiveStart,
    ) -> Result<Option<proto::ReceiveResponse>, Status> {
        let mut response = self.responses.message().await;
        let until = Instant::now() + RESUME_WAIT_MAX;
        while response.as_ref().is_err_and(|it| server.may_resume(it)) && Instant::now() < until {
            sleep(RESUME_PAUSE).await;
            response = async {
                *self = Self::open(server, start).await?;
                self.responses.message().await
            }
            .await;
        }
        response
    }

    /// Fails only when the stream has ended, which is noticed where it is read.
    fn send(&self, message: Message) {
        let _ = self.requests.send(proto::ReceiveRequest { message: Some(message) });
    }
}

fn print(
    printer: &mut Printer,
    deliveries: Vec<proto::Delivery>,
) -> Result<Vec<proto::Settlement>, Failure> {
    let mut settlements = Vec::new();
    for proto::Delivery { token, topic, partition, record, .. } in deliveries {
        printer.print((&topic, partition), &(&record.unwrap_or_default()).into())?;
        settlements.push(proto::Settlement {
            token,
            verdict: proto::Verdict::Accept.into(),
            ..Default::default()
        });
    }
    printer.flush()?;
    Ok(settlements)
}

/// Returns their number.
fn tell_refusals(response: &proto::ReceiveResponse) -> usize {
    let errors: Vec<_> =
        response.results.iter().filter_map(|result| result.error.as_ref()).collect();
    if let Some(&first) = errors.first() {
        let records = output::counted(errors.len() as u64, "printed record");
        eprintln!(
            "thalweg: {records} may be delivered again: {}",
            Error::from_detail(first.clone())
        );
    }
    errors.len()
}
