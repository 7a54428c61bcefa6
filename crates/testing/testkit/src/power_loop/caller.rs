//! The workloads' blocking calls over gRPC. A write is made once, and gives `None` unless it was acknowledged. A read is repeated until it is answered.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1 as consumer;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::producer::v1::produce_request::Payload;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::producer::v1::{ProduceRequest, ProducerSequence, Record, Records};
use tokio::runtime::Runtime;
use tonic::transport::Channel;
use tonic::{Response, Status};

use super::machines::Machines;
use crate::history::Place;
use crate::operator::Operator;
use crate::process::finish;
use crate::wait::wait_until;

/// Longer than the server's own deadlines.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(40);

pub(super) struct Caller {
    channel: Channel,
    runtime: Runtime,
    program: OsString,
    grpc: SocketAddr,
}

impl Caller {
    pub(super) fn new(machines: &Machines) -> Self {
        let (runtime, (_, grpc)) = (Runtime::new().expect("a runtime"), machines.addresses());
        let channel = runtime.block_on(async { thalweg_rpc::channel(&grpc.to_string()) });
        let program = machines.operator().command_of("").get_program().to_owned();
        Self { channel: channel.expect("an address of a listener"), runtime, program, grpc }
    }

    pub(super) fn producer(&self) -> ProducerClient<Channel> {
        ProducerClient::new(self.channel.clone())
    }

    pub(super) fn consumer(&self) -> ConsumerClient<Channel> {
        ConsumerClient::new(self.channel.clone())
    }

    pub(super) fn call<T>(
        &self,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Option<T> {
        let answer =
            self.runtime.block_on(async { tokio::time::timeout(ANSWER_TIME_MAX, call).await });
        Some(answer.ok()?.ok()?.into_inner())
    }

    /// The output of a command, if it succeeds.
    pub(super) fn attempt(&self, line: &str, input: &str) -> Option<Vec<u8>> {
        let finished = finish(&mut self.command_of(line), input.as_bytes());
        finished.status.success().then_some(finished.stdout)
    }

    /// Returns the record's offset.
    pub(super) fn produce(
        &self,
        place: &Place,
        record: Record,
        producer: Option<ProducerSequence>,
    ) -> Option<i64> {
        let request = ProduceRequest {
            topic: place.topic.clone(),
            partition: Some(place.partition),
            payload: Some(Payload::Records(Records { records: vec![record] })),
            producer,
            ..Default::default()
        };
        let produced = self.call(self.producer().produce(request))?.partitions.pop()?;
        produced.error.is_none().then_some(produced.base_offset)
    }

    /// All committed records that the partition has. It waits for open transactions to end.
    pub(super) fn read(&self, place: &Place) -> Vec<consumer::Record> {
        let end = self.offset(place, consumer::OffsetSpec::Latest);
        let (mut next, mut records) =
            (self.offset(place, consumer::OffsetSpec::Earliest), Vec::new());
        while next < end {
            let fetched = answer(&format!("{place} is readable at {next} of {end}"), || {
                let Place { topic, partition } = place.clone();
                let from = consumer::FetchPartition {
                    topic,
                    partition,
                    offset: next,
                    ..Default::default()
                };
                let request = consumer::FetchRequest {
                    partitions: vec![from],
                    max_bytes: 2 << 20,
                    isolation_level: IsolationLevel::ReadCommitted.into(),
                    ..Default::default()
                };
                let fetched = self.call(self.consumer().fetch(request))?.partitions.pop()?;
                (fetched.error.is_none() && fetched.next_offset > next).then_some(fetched)
            });
            next = fetched.next_offset;
            records.extend(fetched.records);
        }
        records
    }

    fn offset(&self, place: &Place, spec: consumer::OffsetSpec) -> i64 {
        answer(&format!("{place} has a leader"), || {
            let Place { topic, partition } = place.clone();
            let query =
                consumer::OffsetQuery { topic, partition, spec: spec.into(), ..Default::default() };
            let isolation_level = IsolationLevel::ReadUncommitted.into();
            let request = consumer::ListOffsetsRequest { queries: vec![query], isolation_level };
            let listed = self.call(self.consumer().list_offsets(request))?.offsets.pop()?;
            listed.offset.filter(|_| listed.error.is_none())
        })
    }

    /// The group's offset, once no transaction holds it.
    pub(super) fn committed(&self, group: &str, place: &Place) -> Option<i64> {
        let committed = answer(&format!("the offset of the group {group} is stable"), || {
            let Place { topic, partition } = place.clone();
            let request = consumer::CommittedOffsetsRequest {
                group_id: group.to_owned(),
                partitions: vec![consumer::PartitionRef { topic, partition }],
                require_stable: true,
            };
            let mut response = self.call(self.consumer().committed_offsets(request))?;
            response.offsets.pop().filter(|it| it.error.is_none())
        });
        committed.offset
    }
}

impl Operator for Caller {
    fn command_of(&self, line: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.args(line.split_whitespace()).env("THALWEG_BOOTSTRAP", self.grpc.to_string());
        command
    }
}

/// Asks until there is an answer.
#[track_caller]
pub(super) fn answer<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let mut answer = None;
    wait_until(what, || {
        answer = ask();
        answer.is_some()
    });
    answer.expect("the wait has ended")
}
