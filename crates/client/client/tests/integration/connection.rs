//! Connections to servers that are old, slow, strict or no Kafka servers at all. Each is a script at the other end of a pipe.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::BytesMut;
use thalweg_client::{Client, ClientBuilder, ErrorCode, ErrorKind};
use thalweg_kafka_codec::messages::api_versions::ApiVersion;
use thalweg_kafka_codec::messages::metadata::MetadataResponseBroker;
use thalweg_kafka_codec::messages::{
    ApiVersionsResponse, MetadataResponse, ResponseHeader, SaslAuthenticateResponse,
    SaslHandshakeResponse,
};
use thalweg_kafka_codec::{ApiKey, Response, Writer};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::time::Instant;

/// What every scripted server does. It is as old as Kafka 2.1, and names `node:1` as the only node.
#[derive(Debug, Clone, Default)]
struct Script {
    throttle_ms: i32,
    session_ms: i64,
    /// `node:1` no longer belongs to the cluster.
    is_node_stale: bool,
    /// The address, the call and the second of each request.
    heard: Arc<Mutex<Vec<(String, ApiKey, u64)>>>,
}

impl Script {
    fn client(&self) -> ClientBuilder {
        let (script, began) = (self.clone(), Instant::now());
        Client::builder("bootstrap:1").connector(move |address| {
            let (ours, theirs) = duplex(4096);
            tokio::spawn(script.clone().serve(address, theirs, began));
            async { Ok(ours) }
        })
    }

    async fn serve(
        self,
        address: String,
        mut pipe: DuplexStream,
        began: Instant,
    ) -> io::Result<()> {
        loop {
            let mut request = BytesMut::zeroed(pipe.read_u32().await? as usize);
            pipe.read_exact(&mut request).await?;
            let number = |at: usize| i16::from_be_bytes([request[at], request[at + 1]]);
            let key = ApiKey::from_code(number(0)).expect("a known call");
            self.heard.lock().expect("a lock").push((
                address.clone(),
                key,
                began.elapsed().as_secs(),
            ));
            let (version, response) = self.answer(&address, key, number(2));
            let correlation_id = i32::from_be_bytes(*request[4..].first_chunk().expect("a header"));
            let is_flexible = key != ApiKey::ApiVersions && version >= key.response_flexible_from();
            let mut writer = Writer::frame();
            let header = ResponseHeader { correlation_id }.encode(is_flexible.into(), &mut writer);
            header
                .and_then(|()| response.encode(version, &mut writer))
                .map_err(io::Error::other)?;
            pipe.write_all(&writer.finish_frame().map_err(io::Error::other)?.to_bytes()).await?;
        }
    }

    fn answer(&self, address: &str, key: ApiKey, version: i16) -> (i16, Response) {
        let response = match key {
            ApiKey::ApiVersions if version > 2 => {
                let error_code = ErrorCode::UnsupportedVersion.code();
                return (0, ApiVersionsResponse { error_code, ..Default::default() }.into());
            }
            ApiKey::ApiVersions => {
                let metadata_max = if self.is_node_stale { 13 } else { 7 };
                let api_keys =
                    [(3, metadata_max), (17, 1), (18, 2), (36, 1)].map(|(api_key, max_version)| {
                        ApiVersion { api_key, min_version: 0, max_version }
                    });
                ApiVersionsResponse { api_keys: api_keys.into(), ..Default::default() }.into()
            }
            ApiKey::SaslHandshake => SaslHandshakeResponse::default().into(),
            ApiKey::SaslAuthenticate => {
                let session_lifetime_ms = self.session_ms;
                SaslAuthenticateResponse { session_lifetime_ms, ..Default::default() }.into()
            }
            _ => {
                let (host, port) = ("node".into(), 1);
                let is_stale = self.is_node_stale && address == "node:1";
                MetadataResponse {
                    throttle_time_ms: self.throttle_ms,
                    brokers: vec![MetadataResponseBroker { host, port, ..Default::default() }],
                    error_code: if is_stale { ErrorCode::RebootstrapRequired.code() } else { 0 },
                    ..Default::default()
                }
                .into()
            }
        };
        (version, response)
    }

    /// Lets a client refresh its metadata every ten seconds for a while. Gives the seconds at which `address` heard `key`.
    async fn seconds_of(&self, client: ClientBuilder, address: &str, key: ApiKey) -> Vec<u64> {
        let client = client.set("metadata.max.age.ms", "10000").expect("a setting");
        let _client = client.connect().await.expect("a connection");
        tokio::time::sleep(Duration::from_secs(55)).await;
        let heard = self.heard.lock().expect("a lock");
        heard.iter().filter(|it| it.0 == address && it.1 == key).map(|it| it.2).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_server_is_spoken_to_in_its_versions_and_what_it_lacks_is_named() {
    let client = Script::default().client().connect().await.unwrap();
    let error = client.producer().build().await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Unsupported);
    assert_eq!(error.message(), "node:1 does not support InitProducerId");
}

#[tokio::test(start_paused = true)]
async fn a_throttled_connection_waits() {
    let script = Script { throttle_ms: 20_000, ..Script::default() };
    assert_eq!(script.seconds_of(script.client(), "node:1", ApiKey::Metadata).await, [10, 30, 50]);
}

#[tokio::test(start_paused = true)]
async fn the_login_is_renewed_before_the_first_request_near_the_end_of_its_session() {
    let script = Script { session_ms: 21_000, ..Script::default() };
    let settings = [
        ("security.protocol", "sasl_plaintext"),
        ("sasl.mechanism", "plain"),
        ("sasl.username", "me"),
        ("sasl.password", "secret"),
    ];
    let client = settings.iter().fold(script.client(), |it, (name, to)| it.set(name, to).unwrap());
    assert_eq!(script.seconds_of(client, "node:1", ApiKey::SaslAuthenticate).await, [10, 30, 50]);
    let connections =
        script.heard.lock().unwrap().iter().rfind(|it| it.1 == ApiKey::ApiVersions).cloned();
    assert_eq!(connections.unwrap().2, 10, "the connection stayed open");
}

#[tokio::test(start_paused = true)]
async fn a_stale_node_sends_the_client_back_to_the_bootstrap_servers() {
    let script = Script { is_node_stale: true, ..Script::default() };
    let seconds = script.seconds_of(script.client(), "bootstrap:1", ApiKey::Metadata).await;
    assert_eq!(seconds, [0, 10, 20, 30, 40, 50]);
}

#[tokio::test(start_paused = true)]
async fn a_server_of_another_kind_is_named() {
    for (answer, kind, text) in [
        (&b"HTTP/1.1 400 Bad Request\r\n"[..], ErrorKind::Protocol, "speaks HTTP"),
        (&[0x15, 3, 3, 0, 2, 2, 50], ErrorKind::Protocol, "speaks TLS"),
        (&[0x7f, 0xff, 0xff, 0xff], ErrorKind::Protocol, "receive.message.max.bytes"),
        (&[0, 0, 0, 4, 1, 2, 3, 4], ErrorKind::Protocol, "does not speak the Kafka protocol"),
        (&[0, 0, 0, 5, 255, 255, 255, 255, 0], ErrorKind::Protocol, "malformed response"),
        (&[0, 0, 1, 0, 1], ErrorKind::TimedOut, "no connection to other:1 within 10000 ms"),
    ] {
        let client = Client::builder("other:1").connector(move |_| async move {
            let (ours, mut theirs) = duplex(4096);
            theirs.write_all(answer).await?;
            tokio::spawn(async move { theirs.read_to_end(&mut Vec::new()).await });
            Ok(ours)
        });
        let error = client.connect().await.unwrap_err();
        assert!(error.kind == kind && error.message().contains(text), "{error:?}");
    }
}
