//! How often a call asks for memory, from the first layer of the server to the last byte of its response.

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use prost::Message;
use thalweg_allocations as allocations;
use thalweg_proto::consumer::v1::{FetchRequest, FetchResponse};
use thalweg_proto::producer::v1::ProduceResponse;
use thalweg_proto::stubs::slices::{MESSAGE, PREFIX_BYTES, Slices};
use tonic::body::Body;
use tower::ServiceExt as _;

use super::rig::{Rig, from, values};

const PRODUCE: &str = "/thalweg.producer.v1.Producer/Produce";
const FETCH: &str = "/thalweg.consumer.v1.Consumer/Fetch";

#[global_allocator]
static ALLOCATOR: allocations::Counting = allocations::Counting;

/// The response, and the allocations of this thread. The nodes and the connections to them run on another.
async fn call<R: Message + Default>(rig: &Rig, path: &str, request: &impl Message) -> (R, u64) {
    let body = Bytes::from(Slices::of(request).framed(MESSAGE).concat());
    let request = http::Request::post(path).header("content-type", "application/grpc");
    let request = request.body(Body::new(Full::new(body))).unwrap();
    let (stack, before) = (rig.gateway.stack(), allocations::count());
    let response = stack.oneshot(request).await.unwrap().into_body().collect().await.unwrap();
    let count = allocations::count() - before;
    (R::decode(response.to_bytes().split_off(PREFIX_BYTES)).unwrap(), count)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_call_allocates_little_and_nothing_for_each_record() {
    let rig = Rig::start(&[("orders", 1)]).await;
    let write_and_read = async |record_count| {
        let request = values("orders", &vec!["value"; record_count]);
        let (produced, writing) = call::<ProduceResponse>(&rig, PRODUCE, &request).await;
        let partitions = vec![from("orders", 0, produced.partitions[0].base_offset)];
        let request = FetchRequest { partitions, ..Default::default() };
        let (fetched, reading) = call::<FetchResponse>(&rig, FETCH, &request).await;
        assert_eq!(fetched.partitions[0].records.len(), record_count);
        (writing, reading)
    };
    // The first calls open connections and register metrics.
    write_and_read(1).await;
    let (one, many) = (write_and_read(1).await, write_and_read(500).await);
    // 61 and 89 were measured.
    assert!(one.0 <= 70 && one.1 <= 100, "{one:?}");
    // Only a few lists double some more times.
    assert!(many.0 <= one.0 + 20 && many.1 <= one.1 + 20, "{one:?} {many:?}");
}
