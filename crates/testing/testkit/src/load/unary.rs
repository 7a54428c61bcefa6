//! gRPC Produce without an identity: nothing is sent twice. A refusal that says "not applied" is a promise that the records never show;
//! without an answer, or with one that says "unknown", they may.

use std::net::SocketAddr;
use std::time::Duration;

use thalweg_proto::producer::v1::produce_request::Payload;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::producer::v1::{ProduceRequest, ProduceResponse};
use thalweg_rpc::Error;
use thalweg_types::Outcome as Applied;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::{Producer, Run, stream};
use crate::history::Outcome;

/// Records of one call.
const COUNT: u64 = 3;

/// One call of so many is refused by the log, because a key makes its batch larger than `max.message.bytes`.
const REFUSED_EVERY: u64 = 8;
const KEY_BYTES: usize = 1_100_000;

const PAUSE: Duration = Duration::from_millis(10);

/// Longest wait for an answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(20);

/// Calls until the run is stopped.
pub(crate) async fn produce(run: &Run, producer: &Producer, grpc: SocketAddr) {
    let channel = super::channel(grpc);
    let mut client = ProducerClient::new(channel);
    let (mut next, mut was_acknowledged) = (0, true);
    while !run.is_stopped() {
        let begun = run.clock.now();
        let mut request = stream::request(producer, next, COUNT);
        if is_oversize(next)
            && let Some(Payload::Records(records)) = &mut request.payload
        {
            records.records[0].key = Some(vec![0; KEY_BYTES].into());
        }
        let call = call(&mut client, request);
        let failed = |error: Error| {
            // A run that allows no failed call must be able to name the cause of one. Of a series, the first is enough.
            if !is_oversize(next) && was_acknowledged {
                eprintln!("a gRPC call has failed, {:?}: {error}", error.outcome);
            }
            outcome_of(&error)
        };
        let outcome = match timeout(ANSWER_TIME_MAX, call).await {
            Err(_) => Outcome::Unknown,
            Ok(Ok(answer)) => match answer.into_inner().partitions.pop() {
                Some(partition) => Outcome::Acknowledged(partition.base_offset),
                None => Outcome::Unknown,
            },
            Ok(Err(status)) => failed(Error::from(status)),
        };
        run.sent(producer, (next, COUNT), begun, outcome);
        was_acknowledged =
            matches!(outcome, Outcome::Acknowledged(_)) || (is_oversize(next) && was_acknowledged);
        next += COUNT;
        match outcome {
            Outcome::Acknowledged(_) => sleep(run.pace / 4).await,
            _ => sleep(PAUSE).await,
        }
    }
}

/// A call that meets a stopping gateway's GOAWAY never leaves this process. gRPC's own libraries then send it on a new connection, which
/// tonic leaves to its caller.
async fn call(
    client: &mut ProducerClient<Channel>,
    request: ProduceRequest,
) -> Result<Response<ProduceResponse>, Status> {
    match client.produce(request.clone()).await {
        Err(status) if met_goaway(&status) => client.produce(request).await,
        answer => answer,
    }
}

fn met_goaway(status: &Status) -> bool {
    status.code() == Code::Cancelled && Error::from(status.clone()).outcome == Applied::NotApplied
}

/// Whether the record with this number is in a call that is meant to be refused.
pub(crate) fn is_oversize(number: u64) -> bool {
    number / COUNT % REFUSED_EVERY == REFUSED_EVERY - 1
}

fn outcome_of(error: &Error) -> Outcome {
    match error.outcome {
        Applied::NotApplied => Outcome::Failed,
        Applied::Unknown => Outcome::Unknown,
    }
}
