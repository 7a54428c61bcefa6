//! The guard against resets from both ends, in raw HTTP/2 frames over a pipe.

use thalweg_proto::producer::v1::ProduceRequest;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_types::{ErrorCode, Outcome};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::limits::PENDING_RESETS_MAX;
use crate::{Error, channel_in_memory};

pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GO_AWAY: u8 = 7;
const END_OF_HEADERS: u8 = 4;
const CANCEL: u32 = 8;
const ENHANCE_YOUR_CALM: u64 = 11;
/// `POST`, `http` and `/` from the static table.
const POST: [u8; 3] = [0x83, 0x86, 0x84];

pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u8::try_from(payload.len()).unwrap();
    [&[0, 0, length, kind, flags][..], &stream.to_be_bytes(), payload].concat()
}

pub(crate) fn open(stream: u32) -> Vec<u8> {
    frame(HEADERS, END_OF_HEADERS, stream, &POST)
}

pub(crate) fn cancel(stream: u32) -> Vec<u8> {
    frame(RESET, 0, stream, &CANCEL.to_be_bytes())
}

/// Reads up to the first frame of one of these kinds, and returns its kind.
async fn first_of(pipe: &mut (impl AsyncRead + Unpin), kinds: &[u8]) -> u8 {
    loop {
        let mut head = [0; 9];
        pipe.read_exact(&mut head).await.unwrap();
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        pipe.read_exact(&mut vec![0; length as usize]).await.unwrap();
        if kinds.contains(&head[3]) {
            return head[3];
        }
    }
}

#[tokio::test]
async fn calls_that_were_cancelled_during_a_pause_end_the_connection_only_beyond_the_limit() {
    for (count, expected) in [(4_000, PING), (PENDING_RESETS_MAX + 1, GO_AWAY)] {
        let mut bytes = [PREFACE, &frame(SETTINGS, 0, 0, &[])].concat();
        for stream in (1..).step_by(2).take(count) {
            bytes.extend([open(stream), cancel(stream)].concat());
        }
        bytes.extend(frame(PING, 0, 0, &[0; 8]));
        let (_server, connector) =
            Server::new(ServerOptions::default()).serve_in_memory(Routes::new());
        let mut pipe = connector.connect().await.unwrap();
        pipe.write_all(&bytes).await.unwrap();
        assert_eq!(first_of(&mut pipe, &[PING, GO_AWAY]).await, expected, "{count}");
    }
}

#[tokio::test]
async fn a_connection_that_the_guard_ends_is_a_retriable_fault_of_the_network() {
    let (connector, mut incoming) = memory_listener();
    let mut client = ProducerClient::new(channel_in_memory(connector));
    let server = async {
        let mut pipe = incoming.next().await.unwrap().unwrap();
        pipe.read_exact(&mut [0; PREFACE.len()]).await.unwrap();
        pipe.write_all(&frame(SETTINGS, 0, 0, &[])).await.unwrap();
        first_of(&mut pipe, &[HEADERS]).await;
        pipe.write_all(&frame(GO_AWAY, 0, 0, &ENHANCE_YOUR_CALM.to_be_bytes())).await.unwrap();
        pipe
    };
    let (answer, _pipe) = tokio::join!(client.produce(ProduceRequest::default()), server);
    let status = answer.unwrap_err();
    assert_eq!(status.code(), tonic::Code::ResourceExhausted);
    let error = Error::from(status);
    assert_eq!(
        (error.code, error.outcome, error.retriable),
        (ErrorCode::NetworkException, Outcome::Unknown, true)
    );
}
