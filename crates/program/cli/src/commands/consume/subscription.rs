//! Reads in a group over gRPC, where the gateway is the member. Only records that were written out are acknowledged.

use std::collections::{BTreeMap, VecDeque};

use thalweg_doctor::View;
use thalweg_proto::admin::v1::ListTopicsRequest;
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
use crate::client::link::UNMATCHED;
use crate::client::resume::{RESUME_PAUSE, RESUME_WAIT_MAX};
use crate::client::{Failure, Server};
use crate::output;
use proto::subscribe_request::Message as Asked;
use proto::subscribe_response::Message as Told;

/// Requests on their way: an acknowledgement and a grant for each message.
const REQUESTS_AHEAD_MAX: usize = 16;

/// Written batches that are remembered for each partition. A resumed stream that repeats more of them has the rest written again.
const REMEMBERED_MAX: usize = 4_096;

pub(super) async fn run(server: &Server, arguments: &Consume, group: &str) -> Result<(), Failure> {
    if arguments.pattern.is_some() {
        tell_of_hidden_topics(server).await;
    }
    let mut start = start(arguments, group);
    let mut stream = server.first_stream(|| Stream::open(server, start.clone())).await?;
    let mut writer =
        GroupWriter { printer: Printer::begin(arguments, Some(server))?, places: BTreeMap::new() };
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
            Some(Told::Warning(warning)) => {
                warning.message.lines().for_each(|line| writer.warn(line))
            }
            Some(Told::Revoking(_)) | None => {}
        }
    }
    // The server commits what is acknowledged and lets the member leave before it ends the stream.
    let Stream { requests, mut messages } = stream;
    drop(requests);
    while messages.message().await.map_err(|status| server.failed(status))?.is_some() {}
    check_commits(server, group, &writer.places).await
}

/// The gateway matches the pattern, and leaves those out in silence. If this call fails, so will the stream.
async fn tell_of_hidden_topics(server: &Server) {
    let request = ListTopicsRequest { page_size: 1, ..Default::default() };
    if let Ok(listed) = server.admin().list_topics(request).await {
        server.tell_gap(View::of(listed.get_ref().filtered), UNMATCHED);
    }
}

/// A stream also ends well if the coordinator has refused its last commit.
async fn check_commits(
    server: &Server,
    group: &str,
    places: &BTreeMap<(String, i32), Printed>,
) -> Result<(), Failure> {
    let mut printed =
        BTreeMap::from_iter(places.iter().filter_map(|(at, it)| Some((at, it.last_printed?))));
    if printed.is_empty() {
        return Ok(());
    }
    let request = proto::CommittedOffsetsRequest { group_id: group.into(), ..Default::default() };
    for one in server.answer(server.consumer().committed_offsets(request).await)?.offsets {
        let (offset, at) = (one.offset, (one.topic, one.partition));
        if printed.get(&at).is_some_and(|last| offset > Some(last.0)) {
            printed.remove(&at);
        }
    }
    let Some((topic, partition)) = printed.keys().next() else { return Ok(()) };
    Err(Failure::Incomplete(format!(
        "the printed records of {} are not committed, so the group gets them again; one is \
         {topic}-{partition}",
        output::counted(printed.len(), "partition")
    )))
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
    places: BTreeMap<(String, i32), Printed>,
}

/// What to leave out of a partition's batches. Offsets alone cannot say that, because other records may take the place of written ones.
#[derive(Default)]
struct Printed {
    /// Where the stream begins, until its first batch has come. That batch may begin earlier.
    start: Option<Offset>,
    /// The base offset and the CRC of the last batches, in order. A resumed stream begins at the committed offset, and so repeats some.
    written: VecDeque<(Offset, u32)>,
    last_printed: Option<Offset>,
}

impl GroupWriter {
    fn begin_at(&mut self, assigned: proto::PartitionsAssigned) {
        for one in assigned.partitions {
            self.places.entry((one.topic, one.partition)).or_default().start =
                Some(Offset(one.offset));
        }
    }

    fn forget(&mut self, gone: proto::PartitionsGone) {
        for one in gone.partitions {
            self.places.remove(&(one.topic, one.partition));
        }
    }

    /// The stream goes on elsewhere in the partition that the line begins with. In doubt, records are written twice.
    fn warn(&mut self, line: &str) {
        eprintln!("thalweg: {line}");
        let name = line.split_once(": ").and_then(|(name, _)| name.rsplit_once('-'));
        match name.and_then(|(topic, index)| Some((topic.to_owned(), index.parse().ok()?))) {
            Some(name) => drop(self.places.remove(&name)),
            None => self.places.clear(),
        }
    }

    /// Writes and flushes records, and returns the offsets up to which everything is written.
    fn write(
        &mut self,
        message: &proto::SubscribeRecords,
    ) -> Result<proto::PartitionPositions, Failure> {
        let mut written = Vec::with_capacity(message.partitions.len());
        for fetched in &message.partitions {
            written.push(proto::PartitionPosition {
                topic: fetched.topic.clone(),
                partition: fetched.partition,
                offset: self.write_partition(fetched)?.0,
            });
        }
        self.printer.flush()?;
        Ok(proto::PartitionPositions { partitions: written })
    }

    /// Returns the offset after the records, or that of the first one beyond the limit on records.
    fn write_partition(&mut self, fetched: &proto::FetchedPartition) -> Result<Offset, Failure> {
        let partition = fetched.partition;
        let place = self.places.entry((fetched.topic.clone(), partition)).or_default();
        let unreadable = |error: BatchError| {
            Failure::Records(format!("partition {partition}: unreadable batch: {error}"))
        };
        for batch in fetched.batches.iter().flat_map(|bytes| Batches::new(bytes)) {
            let (header, batch) = batch.map_err(unreadable)?;
            verify_crc(batch, &header).map_err(unreadable)?;
            let start = place.start.take().unwrap_or(Offset::ZERO);
            if !place.remember(header.base_offset, header.crc) {
                continue;
            }
            let decoded = records(batch, &DecompressLimits::default()).map_err(unreadable)?;
            for record in &decoded {
                let record = record.map_err(unreadable)?;
                if record.offset < start.max(Offset(fetched.log_start_offset)) {
                    continue;
                }
                if self.printer.has_enough() {
                    return Ok(record.offset);
                }
                self.printer.print((&fetched.topic, partition), &(&record).into())?;
                place.last_printed = Some(record.offset);
            }
        }
        Ok(Offset(fetched.next_offset))
    }
}

impl Printed {
    /// Returns whether the batch is new.
    fn remember(&mut self, base_offset: Offset, crc: u32) -> bool {
        let index = self.written.partition_point(|(base, _)| *base < base_offset);
        if self.written.get(index) == Some(&(base_offset, crc)) {
            return false;
        }
        // A batch from before all that are remembered says nothing about them.
        if self.written.front().is_some_and(|(first, _)| base_offset < *first) {
            return true;
        }
        self.written.truncate(index);
        if self.written.len() == REMEMBERED_MAX {
            self.written.pop_front();
        }
        self.written.push_back((base_offset, crc));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_batch_at_the_same_offset_is_a_repeat() {
        let mut place = Printed::default();
        let mut are_new = |batches: &[(i64, u32)]| -> Vec<_> {
            batches.iter().map(|(base, crc)| place.remember(Offset(*base), *crc)).collect()
        };
        assert_eq!(are_new(&[(3, 1), (5, 2), (8, 3)]), [true; 3]);
        assert_eq!(are_new(&[(0, 9), (3, 1), (5, 2)]), [true, false, false]);
        assert_eq!(are_new(&[(5, 7), (8, 3), (8, 3)]), [true, true, false]);
    }
}
