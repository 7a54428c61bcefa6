//! A writer that has read nothing: no request ids, the published retry policy, records for every partition in each call, and now and then
//! one that is too large. It believes a call's status.

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use thalweg_client_core::partitioner::partition_of;
use thalweg_proto::producer::v1::produce_request::Payload;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_proto::producer::v1::{ProduceRequest, ProduceResponse, Record, Records};
use thalweg_rpc::Error;
use thalweg_types::Outcome as Applied;
use tokio::time::sleep;
use tonic::transport::Channel;
use tonic::{Code, Request};

use super::crowd::StopOnDrop;
use super::{Run, block_on, drain};
use crate::checker::{Verdict, check};
use crate::history::{Outcome, Place, Send, Value};
use crate::rate::Rate;

const PRODUCER: u32 = 6;

/// One call of so many has a record that exceeds `max.message.bytes`.
const TOO_LARGE_EVERY: u64 = 16;
const TOO_LARGE_BYTES: usize = 1_100_000;

/// Shorter than most outages, so that some partitions of a call fail while others succeed.
const TIMEOUT_MS: u32 = 2_000;

/// Of the retry policy in docs/reference/grpc.md.
const ATTEMPTS_MAX: u32 = 5;
const BACKOFF_FIRST: Duration = Duration::from_millis(500);

const CONNECT_PAUSE: Duration = Duration::from_millis(20);

/// Lets the writer work on an empty topic while `ordeal` goes on, and judges the topic then. The ordeal gets a function that counts the
/// calls which have ended.
pub fn under_careless_writer(
    (topic, partition_count): (&str, i32),
    grpc: SocketAddr,
    ordeal: impl FnOnce(&dyn Fn() -> usize),
) -> Verdict {
    let place = |partition| Place { topic: topic.to_owned(), partition };
    let (run, places) =
        (Run::new(Rate::for_program()), Vec::from_iter((0..partition_count).map(place)));
    thread::scope(|scope| {
        let _stop = StopOnDrop(&run);
        scope.spawn(|| block_on(produce(&run, &places, grpc)));
        ordeal(&|| run.history.lock().sends.len() / places.len());
    });
    places.iter().for_each(|place| drain::drain_by_grpc(&run, place, grpc));
    check(&run.into_parts().0)
}

/// Calls until the run is stopped. `places` are all partitions of one topic.
pub(crate) async fn produce(run: &Run, places: &[Place], grpc: SocketAddr) {
    let mut client = ProducerClient::new(super::channel(grpc));
    let key_of = |place: &Place| {
        let mut keys = (0_u32..).map(|number| number.to_string());
        keys.find(|key| partition_of(key.as_bytes(), places.len() as u32).0 == place.partition)
    };
    let keys: Vec<_> = places.iter().filter_map(key_of).collect();
    for number in (0..).take_while(|_| !run.is_stopped()) {
        let value = |place: &Place| Value { place: place.clone(), producer: PRODUCER, number };
        let record = |(place, key): (&Place, &String)| Record {
            key: Some(key.clone().into()),
            value: Some(value(place).to_bytes().into()),
            ..Record::default()
        };
        let mut records: Vec<_> = places.iter().zip(&keys).map(record).collect();
        if number % TOO_LARGE_EVERY == 1 {
            records[0].value = Some(vec![0; TOO_LARGE_BYTES].into());
        }
        let request = ProduceRequest {
            topic: places[0].topic.clone(),
            timeout_ms: TIMEOUT_MS,
            payload: Some(Payload::Records(Records { records })),
            ..ProduceRequest::default()
        };
        let begun = run.clock.now();
        let answer = call(run, &mut client, request).await;
        let ended = run.clock.now();
        let send = |(index, place)| Send {
            value: value(place),
            begun,
            ended,
            outcome: outcome_of(&answer, index),
        };
        run.history.lock().sends.extend(places.iter().enumerate().map(send));
        sleep(run.pace).await;
    }
}

/// Does what gRPC's libraries do with the policy, which tonic lacks.
async fn call(
    run: &Run,
    client: &mut ProducerClient<Channel>,
    request: ProduceRequest,
) -> Result<ProduceResponse, Error> {
    let mut earlier_count = 0;
    loop {
        let mut attempt = Request::new(request.clone());
        if earlier_count > 0 {
            attempt.metadata_mut().insert("grpc-previous-rpc-attempts", earlier_count.into());
        }
        let status = match client.produce(attempt).await {
            Ok(response) => return Ok(response.into_inner()),
            Err(status) => status,
        };
        let has = |name| status.metadata().contains_key(name);
        let (is_broken, error) = (!has("thalweg-error"), Error::from(status.clone()));
        if is_broken && error.outcome == Applied::NotApplied && !run.is_stopped() {
            // It was never sent, and waits for a connection.
            sleep(CONNECT_PAUSE).await;
            continue;
        }
        let is_retried =
            is_broken || status.code() == Code::Unavailable && !has("grpc-retry-pushback-ms");
        if !is_retried || earlier_count + 1 == ATTEMPTS_MAX || run.is_stopped() {
            // Only a gateway can speak of all attempts.
            return Err(if is_broken { error.outcome_unknown() } else { error });
        }
        sleep(BACKOFF_FIRST * (1 << earlier_count)).await;
        earlier_count += 1;
    }
}

/// Of the record for partition `index`.
fn outcome_of(answer: &Result<ProduceResponse, Error>, index: usize) -> Outcome {
    match answer {
        Ok(produced) => Outcome::Acknowledged(produced.partitions[index].base_offset),
        Err(error) => {
            let byte = error.stored_records.as_ref().and_then(|it| it.not_stored.get(index / 8));
            let is_left_out = byte.is_some_and(|byte| byte >> (index % 8) & 1 == 1);
            if is_left_out || error.outcome == Applied::NotApplied {
                Outcome::Failed
            } else {
                Outcome::Unknown
            }
        }
    }
}
