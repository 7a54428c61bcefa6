//! Streams that together send far more than the gateway has memory for. They are slowed down, and never refused.

use std::time::Instant;

use thalweg_proto::producer::v1 as p;
use thalweg_proto::producer::v1::produce_stream_response::Result as Outcome;
use thalweg_testkit::Operator as _;
use thalweg_testkit::network::Party;

use super::calls::{End, LARGE_WINDOW, framed};
use super::gateway::{self, Gateway, wait_until_steady};
use super::{MIB, shape};

/// About the smallest that admits the largest request.
const REQUEST_BYTES_MAX: usize = 72 * MIB;
const PARTITIONS: i32 = 4;

#[test]
fn writers_wait_for_memory() {
    write(100, 3, 200 * MIB);
}

#[test]
#[ignore = "writes 4 GB; `make soak` runs it"]
fn four_hundred_writers_wait_for_memory() {
    write(400, 10, 400 * MIB);
}

fn write(stream_count: usize, request_count: u64, grown_bytes_max: usize) {
    let shape =
        shape(1, 4 * MIB).with("gateway.grpc.request_bytes_max", &REQUEST_BYTES_MAX.to_string());
    let Some(cluster) = gateway::start("stalls::writers", &shape) else { return };
    cluster.ok(&format!("topic create flood --partitions {PARTITIONS}"));
    let request = |partition| {
        // With its batch's header, it just fits into `max.message.bytes`.
        let records = vec![with!(p::Record { value: Some(vec![7; MIB - 100].into()) })];
        let payload = Some(p::produce_request::Payload::Records(p::Records { records }));
        framed(&with!(p::ProduceRequest {
            topic: "flood".into(),
            partition: Some(partition),
            payload
        }))
    };
    let requests: Vec<_> = (0..PARTITIONS).map(request).collect();
    let gateway = Gateway::of(&cluster, 1);
    let (mut client, before) = (gateway.client(LARGE_WINDOW), gateway.resident_bytes_peak());

    // So the gateway's memory fills, however fast the broker is.
    cluster.pause(Party::Broker(1));
    let open = |request: &bytes::Bytes| {
        let mut call = client.open("producer.v1.Producer/ProduceStream");
        (1..=request_count).for_each(|it| call.send_framed(request.clone(), it == request_count));
        call
    };
    let calls: Vec<_> = requests.iter().cycle().take(stream_count).map(open).collect();
    wait_until_steady("the gateway takes no more", || gateway.resident_bytes_peak() / MIB);
    cluster.resume(Party::Broker(1));

    let (began, mut places) = (Instant::now(), Vec::new());
    for mut call in calls {
        for index in 0..request_count {
            let response = call.read::<p::ProduceStreamResponse>().unwrap();
            assert_eq!(response.request_index, index);
            let Some(Outcome::Produced(produced)) = response.result else { panic!("{response:?}") };
            places.extend(produced.partitions.iter().map(|it| (it.partition, it.base_offset)));
        }
        assert!(places[places.len() - request_count as usize..].is_sorted());
        assert_eq!(call.read::<p::ProduceStreamResponse>(), Err(End::Complete));
    }
    let grown = gateway.resident_bytes_peak() - before;
    println!("{} MiB in {:.1?} took {} MiB more", places.len(), began.elapsed(), grown / MIB);
    assert!(grown < grown_bytes_max);
    let end = stream_count as i64 * request_count as i64 / i64::from(PARTITIONS);
    places.sort_unstable();
    assert!(places.into_iter().eq((0..PARTITIONS).flat_map(|it| (0..end).map(move |at| (it, at)))));
}
