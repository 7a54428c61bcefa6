//! The listener on streams that are not sockets, as tasks of the caller's runtime.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use thalweg_kafka::listener::{self, ListenerHandle, ListenerOptions};
use thalweg_kafka::messages::sync_group::SyncGroupRequestAssignment;
use thalweg_kafka::messages::{RequestHeader, ResponseHeader, SyncGroupRequest, SyncGroupResponse};
use thalweg_kafka::{ApiKey, ApiTable, Backend, Reader, Reply, Request, RequestContext, Writer};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufStream, DuplexStream};
use tokio::time::{Instant, sleep, timeout};

/// Only a label: nothing is bound.
const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

const PIPE_BYTES: usize = 1_000;
const BUDGET_BYTES: usize = 64 << 10;
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Answers SyncGroup with the bytes that it carried.
struct Echo(ApiTable);

impl Backend for Echo {
    fn apis(&self) -> &ApiTable {
        &self.0
    }

    async fn handle(self: &Arc<Self>, _: RequestContext, request: Request) -> Reply {
        let Request::SyncGroup(mut request) = request else { return Reply::Close };
        let assignment = request.assignments.remove(0).assignment;
        SyncGroupResponse { assignment, ..Default::default() }.into()
    }
}

/// A listener and its clients. The server's ends hold writes back until they are flushed, as TLS may.
fn serve<const N: usize>(bytes_max: usize) -> (ListenerHandle, [DuplexStream; N]) {
    let mut incoming = Vec::new();
    let clients = std::array::from_fn(|_| {
        let (client, server) = tokio::io::duplex(PIPE_BYTES);
        incoming.push((BufStream::new(server), ADDRESS));
        client
    });
    let options = ListenerOptions {
        frame_bytes_max: bytes_max,
        request_bytes_max: bytes_max,
        stall_timeout: STALL_TIMEOUT,
        ..ListenerOptions::new(ADDRESS)
    };
    let backend = Arc::new(Echo(ApiTable::of(&[ApiKey::SyncGroup])));
    (listener::start_local(options, backend, futures_util::stream::iter(incoming)), clients)
}

async fn run(test: impl Future<Output = ()>) {
    timeout(Duration::from_secs(60), test).await.expect("the test ends");
}

fn payload(bytes: usize) -> Bytes {
    (0..=250).cycle().take(bytes).collect()
}

fn request(bytes: usize) -> Bytes {
    let mut writer = Writer::frame();
    let header = RequestHeader { request_api_key: ApiKey::SyncGroup as i16, ..Default::default() };
    header.encode(1, &mut writer).expect("encodes");
    let one = SyncGroupRequestAssignment { assignment: payload(bytes), ..Default::default() };
    let request = SyncGroupRequest { assignments: vec![one], ..Default::default() };
    request.encode(0, &mut writer).expect("encodes");
    writer.finish_frame().expect("fits").to_bytes()
}

async fn response(client: &mut (impl tokio::io::AsyncRead + Unpin)) -> Bytes {
    let mut frame = BytesMut::zeroed(client.read_u32().await.expect("a length") as usize);
    client.read_exact(&mut frame).await.expect("a frame");
    let mut reader = Reader::new(frame);
    ResponseHeader::decode(0, &mut reader).expect("a header");
    SyncGroupResponse::decode(0, &mut reader).expect("a response").assignment
}

#[tokio::test(start_paused = true)]
async fn pipelined_requests_of_any_size_are_answered_in_order_and_flushed() {
    const SIZES: [usize; 7] = [0, 3, 600, 1_200_000, 1, 20_000, 5_000];
    run(async {
        let (handle, [client]) = serve(2 << 20);
        let (mut reading, mut writing) = tokio::io::split(client);
        let send = async {
            writing.write_all(&SIZES.map(request).concat()).await.unwrap();
            writing.shutdown().await.unwrap();
        };
        let receive = async {
            for size in SIZES {
                assert!(response(&mut reading).await == payload(size), "{size} bytes");
            }
            assert_eq!(reading.read(&mut [0]).await.unwrap(), 0);
        };
        tokio::join!(send, receive);
        handle.shutdown().await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_stalled_client_loses_its_memory_by_the_runtimes_clock() {
    run(async {
        let (handle, [mut stalled, mut waiting]) = serve(BUDGET_BYTES);
        let (size, began) = (BUDGET_BYTES - 100, Instant::now());
        stalled.write_all(&request(size)[..size / 2]).await.unwrap();
        sleep(Duration::from_millis(10)).await;

        waiting.write_all(&request(size)).await.unwrap();

        assert!(response(&mut waiting).await == payload(size));
        assert!(began.elapsed() >= STALL_TIMEOUT);
        assert_eq!(stalled.read(&mut [0]).await.unwrap(), 0);
        assert_eq!(handle.counters().snapshot().connections_idle, 1);
    })
    .await;
}
