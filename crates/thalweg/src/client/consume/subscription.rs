//! Reading in a group over gRPC: the gateway is the member. What was written out is acknowledged, and nothing else.

use std::collections::BTreeMap;

use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_record::{BatchError, Batches, DecompressLimits, records, verify_crc};
use thalweg_types::Offset;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::printer::Printer;
use super::{CLIENT_ID, MEMORY_BYTES, PARTITION_BYTES};
use crate::cli::values::StartAt;
use crate::cli::{Consume, GroupProtocol, Isolation};
use crate::client::{Failure, Server};
use proto::subscribe_request::Message as Asked;
use proto::subscribe_response::Message as Told;

/// Requests on their way: an acknowledgement and a grant for each message.
const REQUESTS_AHEAD_MAX: usize = 16;

pub(super) async fn run(server: &Server, arguments: &Consume, group: &str) -> Result<(), Failure> {
    let start = start(arguments, group);
    let (requests, sent) = mpsc::channel(REQUESTS_AHEAD_MAX);
    let mut client = ConsumerClient::new(server.channel())
        .max_decoding_message_size(thalweg_rpc::MESSAGE_BYTES_MAX);
    ask(&requests, Asked::Start(start)).await;
    let response = client
        .subscribe(ReceiverStream::new(sent))
        .await
        .map_err(|status| server.failed(status))?;
    let mut stream = response.into_inner();
    let mut writer = GroupWriter { printer: Printer::begin(arguments)?, next: BTreeMap::new() };
    while !writer.printer.has_enough() {
        let message = tokio::select! {
            message = stream.message() => message.map_err(|status| server.failed(status))?,
            interrupt = tokio::signal::ctrl_c() => { interrupt?; break }
        };
        let Some(message) = message else {
            return Err(Failure::Incomplete("the server ended the stream".to_owned()));
        };
        match message.message {
            Some(Told::Assigned(assigned)) => writer.begin_at(assigned),
            Some(Told::Records(records)) => {
                // Whoever reads our output may be slow; the runtime is told.
                let ack = tokio::task::block_in_place(|| writer.write(&records))?;
                ask(&requests, Asked::Ack(ack)).await;
                ask(&requests, Asked::CreditBytes(records.charged_bytes.max(1))).await;
            }
            Some(Told::Committed(committed)) => tell_refusals(committed),
            Some(Told::Joined(_) | Told::Revoking(_) | Told::Gone(_)) | None => {}
        }
    }
    // The server commits what is acknowledged and lets the member leave before it ends the stream.
    drop(requests);
    while stream.message().await.map_err(|status| server.failed(status))?.is_some() {}
    Ok(())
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
        topics: vec![arguments.topic.to_string()],
        client_id: CLIENT_ID.to_owned(),
        offset_reset: offset_reset.into(),
        isolation_level: isolation_level.into(),
        max_bytes: PARTITION_BYTES,
        credit_bytes: MEMORY_BYTES,
        format: proto::FetchFormat::Batches.into(),
        protocol: match arguments.protocol {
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
    /// Where each partition goes on: batches may begin before.
    next: BTreeMap<i32, Offset>,
}

impl GroupWriter {
    fn begin_at(&mut self, assigned: proto::PartitionsAssigned) {
        for one in assigned.partitions {
            self.next.insert(one.partition, Offset(one.offset));
        }
    }

    /// Writes records, and says up to where everything is written and out of our hands.
    fn write(
        &mut self,
        message: &proto::SubscribeRecords,
    ) -> Result<proto::PartitionPositions, Failure> {
        let mut written = Vec::with_capacity(message.partitions.len());
        for fetched in &message.partitions {
            let mut next = self.next.get(&fetched.partition).copied().unwrap_or(Offset::ZERO);
            let is_whole = self.write_partition(fetched, &mut next)?;
            if is_whole {
                next = next.max(Offset(fetched.next_offset));
            }
            self.next.insert(fetched.partition, next);
            written.push(proto::PartitionPosition {
                topic: fetched.topic.clone(),
                partition: fetched.partition,
                offset: next.0,
            });
        }
        self.printer.flush()?;
        Ok(proto::PartitionPositions { partitions: written })
    }

    /// Whether all of it was written; it is not when there were enough records before.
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
                    self.printer.print(partition, &(&record).into())?;
                    *next = record.offset.checked_add(1).unwrap_or(record.offset);
                }
            }
        }
        Ok(true)
    }
}
