//! Reads in a group over gRPC, where the gateway is the member. Only records that were written out are acknowledged.

use std::collections::BTreeMap;

use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1 as proto;
use thalweg_record::{BatchError, Batches, DecompressLimits, records, verify_crc};
use thalweg_types::Offset;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::arguments::{Consume, GroupProtocol, Isolation};
use super::printer::Printer;
use super::{CLIENT_ID, MEMORY_BYTES, PARTITION_BYTES};
use crate::arguments::values::StartAt;
use crate::client::resume::{RESUME_PAUSE, RESUME_WAIT_MAX};
use crate::client::{Failure, Server};
use proto::subscribe_request::Message as Asked;
use proto::subscribe_response::Message as Told;

/// Requests on their way: an acknowledgement and a grant for each message.
const REQUESTS_AHEAD_MAX: usize = 16;

pub(super) async fn run(server: &Server, arguments: &Consume, group: &str) -> Result<(), Failure> {
    let mut start = start(arguments, group);
    let mut stream = server.first_stream(|| Stream::open(server, start.clone())).await?;
    let mut writer =
        GroupWriter { printer: Printer::begin(arguments, Some(server))?, next: BTreeMap::new() };
    let mut broken_since = None;
    while !writer.printer.has_enough() {
        let next = async {
            let mut message = stream.messages.message().await;
            while message.as_ref().is_err_and(|it| server.may_resume(it))
                && broken_since.get_or_insert_with(Instant::now).elapsed() < RESUME_WAIT_MAX
            {
                sleep(RESUME_PAUSE).await;
                message = stream.reopen(server, start.clone()).await;
            }
            message
        };
        let message = tokio::select! {
            message = next => message.map_err(|status| server.failed(status))?,
            interrupt = tokio::signal::ctrl_c() => { interrupt?; break }
        };
        broken_since = None;
        let Some(message) = message else {
            return Err(Failure::Incomplete("the server ended the stream".to_owned()));
        };
        match message.message {
            Some(Told::Joined(member)) => start.resume_member_id = member.member_id,
            Some(Told::Assigned(assigned)) => writer.begin_at(assigned),
            Some(Told::Gone(gone)) => writer.forget(gone),
            Some(Told::Records(records)) => {
                // The reader of our output may be slow, so tell the runtime that this can block.
                let ack = tokio::task::block_in_place(|| writer.write(&records))?;
                ask(&stream.requests, Asked::Ack(ack)).await;
                ask(&stream.requests, Asked::CreditBytes(records.charged_bytes.max(1))).await;
            }
            Some(Told::Committed(committed)) => tell_refusals(committed),
            Some(Told::Missing(missing)) => {
                eprintln!("thalweg: waiting for topic {}", missing.topics.join(", "));
            }
            Some(Told::Warning(warning)) => eprintln!("thalweg: {}", warning.message),
            Some(Told::Revoking(_)) | None => {}
        }
    }
    // The server commits what is acknowledged and lets the member leave before it ends the stream.
    let Stream { requests, mut messages } = stream;
    drop(requests);
    while messages.message().await.map_err(|status| server.failed(status))?.is_some() {}
    Ok(())
}

/// Both directions of one Subscribe.
struct Stream {
    requests: mpsc::Sender<proto::SubscribeRequest>,
    messages: Streaming<proto::SubscribeResponse>,
}

impl Stream {
    async fn open(server: &Server, start: proto::SubscribeStart) -> Result<Self, Status> {
        let (requests, sent) = mpsc::channel(REQUESTS_AHEAD_MAX);
        let mut client = server.consumer();
        ask(&requests, Asked::Start(start)).await;
        let messages = client.subscribe(ReceiverStream::new(sent)).await?.into_inner();
        Ok(Self { requests, messages })
    }

    /// Replaces this stream by a new one, and returns its first message.
    async fn reopen(
        &mut self,
        server: &Server,
        start: proto::SubscribeStart,
    ) -> Result<Option<proto::SubscribeResponse>, Status> {
        *self = Self::open(server, start).await?;
        self.messages.message().await
    }
}

fn start(arguments: &Consume, group: &str) -> proto::SubscribeStart {
    let offset_reset = match arguments.from {
        StartAt::Latest => proto::OffsetReset::Latest,
        _ => proto::OffsetReset::Earliest,
    };
    let isolation_level = match arguments.isolation {
        Isolation::ReadUncommitted => IsolationLevel::ReadUncommitted,
        Isolation::ReadCommitted => IsolationLevel::ReadCommitted,
    };
    proto::SubscribeStart {
        group_id: group.to_owned(),
        topics: arguments.topics.iter().map(ToString::to_string).collect(),
        pattern: arguments.pattern.as_ref().map(|it| it.text.clone()).unwrap_or_default(),
        rack: arguments.rack.clone().unwrap_or_default(),
        client_id: CLIENT_ID.to_owned(),
        offset_reset: offset_reset.into(),
        isolation_level: isolation_level.into(),
        max_bytes: PARTITION_BYTES,
        credit_bytes: MEMORY_BYTES,
        format: proto::FetchFormat::Batches.into(),
        protocol: match arguments.protocol.unwrap_or(GroupProtocol::Consumer) {
            GroupProtocol::Consumer => proto::GroupProtocol::Consumer,
            GroupProtocol::Classic => proto::GroupProtocol::Classic,
        }
        .into(),
        assignor: arguments.assignor.clone().unwrap_or_default(),
        ..Default::default()
    }
}

/// Fails only when the stream has ended, which is noticed where it is read.
async fn ask(requests: &mpsc::Sender<proto::SubscribeRequest>, message: Asked) {
    let _ = requests.send(proto::SubscribeRequest { message: Some(message) }).await;
}

fn tell_refusals(committed: proto::SubscribeCommitted) {
    for one in committed.partitions {
        if let Some(error) = one.error {
            let error = thalweg_rpc::Error::from_detail(error);
            eprintln!("thalweg: offset commit failed for {}-{}: {error}", one.topic, one.partition);
        }
    }
}

struct GroupWriter {
    printer: Printer,
    /// The next offset of each partition. A batch may begin before it.
    next: BTreeMap<(String, i32), Offset>,
}

impl GroupWriter {
    /// A resumed stream begins at the committed offsets. Records that were written since are not written again.
    fn begin_at(&mut self, assigned: proto::PartitionsAssigned) {
        for one in assigned.partitions {
            let next = self.next.entry((one.topic, one.partition)).or_insert(Offset::ZERO);
            *next = Offset(one.offset).max(*next);
        }
    }

    fn forget(&mut self, gone: proto::PartitionsGone) {
        for one in gone.partitions {
            self.next.remove(&(one.topic, one.partition));
        }
    }

    /// Writes and flushes records, and returns the offsets up to which everything is written.
    fn write(
        &mut self,
        message: &proto::SubscribeRecords,
    ) -> Result<proto::PartitionPositions, Failure> {
        let mut written = Vec::with_capacity(message.partitions.len());
        for fetched in &message.partitions {
            let name = (fetched.topic.clone(), fetched.partition);
            let mut next = self.next.get(&name).copied().unwrap_or(Offset::ZERO);
            let is_whole = self.write_partition(fetched, &mut next)?;
            if is_whole {
                next = next.max(Offset(fetched.next_offset));
            }
            self.next.insert(name, next);
            written.push(proto::PartitionPosition {
                topic: fetched.topic.clone(),
                partition: fetched.partition,
                offset: next.0.min(fetched.next_offset),
            });
        }
        self.printer.flush()?;
        Ok(proto::PartitionPositions { partitions: written })
    }

    /// Returns whether all records were written. That is false if the limit on records was reached first.
    fn write_partition(
        &mut self,
        fetched: &proto::FetchedPartition,
        next: &mut Offset,
    ) -> Result<bool, Failure> {
        let partition = fetched.partition;
        let unreadable = |error: BatchError| {
            Failure::Records(format!("partition {partition}: unreadable batch: {error}"))
        };
        for bytes in &fetched.batches {
            for batch in Batches::new(bytes) {
                let (header, batch) = batch.map_err(unreadable)?;
                verify_crc(batch, &header).map_err(unreadable)?;
                let decoded = records(batch, &DecompressLimits::default()).map_err(unreadable)?;
                for record in &decoded {
                    let record = record.map_err(unreadable)?;
                    if record.offset < *next {
                        continue;
                    }
                    if self.printer.has_enough() {
                        return Ok(false);
                    }
                    self.printer.print((&fetched.topic, partition), &(&record).into())?;
                    *next = record.offset.checked_add(1).unwrap_or(record.offset);
                }
            }
        }
        Ok(true)
    }
}
