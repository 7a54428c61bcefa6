//! A Kafka connection without a client library: one typed call after the other, in any version, whatever the server may think of it.

pub mod frames;

use std::fmt::Debug;
use std::io;

use thalweg_kafka::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use thalweg_kafka::messages::{
    OffsetCommitRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use thalweg_kafka::{
    ApiKey, DecodeError, EncodeError, KafkaString, Message, Reader, Request, Response, Writer,
};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

use frames::invalid;

/// TCP, or TLS over it.
pub trait Stream: AsyncRead + AsyncWrite + Debug + Unpin + Send + Sync + 'static {}

impl<T: AsyncRead + AsyncWrite + Debug + Unpin + Send + Sync + 'static> Stream for T {}

#[derive(Debug)]
pub struct Connection {
    socket: Box<dyn Stream>,
    client: KafkaString,
    /// Correlation ids count up from 0, and answers come in the same order.
    sent: i32,
    received: i32,
}

impl Connection {
    /// # Errors
    /// When nobody listens there.
    pub async fn open(address: impl tokio::net::ToSocketAddrs, client: &str) -> io::Result<Self> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        Ok(Self::over(socket, client))
    }

    pub fn over(stream: impl Stream, client: &str) -> Self {
        Self { socket: Box::new(stream), client: client.into(), sent: 0, received: 0 }
    }

    /// Logs in with PLAIN.
    ///
    /// # Errors
    /// With the server's message, when it refuses.
    pub async fn log_in(&mut self, user: &str, password: &str) -> io::Result<()> {
        self.choose_mechanism("PLAIN").await?;
        self.authenticate(&format!("\0{user}\0{password}")).await.map(|_| ())
    }

    /// # Errors
    /// When the server refuses the mechanism.
    pub async fn choose_mechanism(&mut self, mechanism: &str) -> io::Result<()> {
        let request = SaslHandshakeRequest { mechanism: mechanism.into() };
        match self.call(1, request).await? {
            SaslHandshakeResponse { error_code: 0, .. } => Ok(()),
            refused => Err(invalid(format!("{refused:?}"))),
        }
    }

    /// Sends one SASL message, and returns the server's.
    ///
    /// # Errors
    /// With the server's message, when it refuses.
    pub async fn authenticate(&mut self, message: &str) -> io::Result<String> {
        let request = SaslAuthenticateRequest { auth_bytes: message.to_owned().into() };
        let answer: SaslAuthenticateResponse = self.call(2, request).await?;
        match answer.error_code {
            0 => Ok(String::from_utf8_lossy(&answer.auth_bytes).into_owned()),
            _ => Err(invalid(answer.error_message.unwrap_or_default())),
        }
    }

    /// # Errors
    /// When the connection ends before the answer, or the answer is not one.
    pub async fn call<Q: Message, A: Message>(
        &mut self,
        version: i16,
        request: Q,
    ) -> io::Result<A> {
        self.send(version, request).await?;
        self.receive(version).await
    }

    /// Like [`Self::call`], for a request of any kind.
    ///
    /// # Errors
    /// The same.
    pub async fn ask(&mut self, version: i16, request: Request) -> io::Result<Response> {
        let key = request.api_key();
        self.write(key, version, |writer| request.encode(version, writer)).await?;
        self.read(key, version, |version, reader| Response::decode(key, version, reader)).await
    }

    /// # Errors
    /// When the connection has ended, or the request has a field that its version does not know.
    pub async fn send<Q: Message>(&mut self, version: i16, request: Q) -> io::Result<()> {
        let key = Q::API_KEY.ok_or_else(|| invalid("not a request"))?;
        self.write(key, version, |writer| request.encode(version, writer)).await
    }

    /// The answer to the oldest request that has none yet.
    ///
    /// # Errors
    /// When the connection ends, or the answer is none in that version.
    pub async fn receive<A: Message>(&mut self, version: i16) -> io::Result<A> {
        let key = A::API_KEY.ok_or_else(|| invalid("not an answer"))?;
        self.read(key, version, A::decode).await
    }

    async fn write(
        &mut self,
        key: ApiKey,
        version: i16,
        body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) -> io::Result<()> {
        let frame = frames::request(key as i16, version, self.sent, self.client.clone(), body)?;
        self.sent += 1;
        self.socket.write_all(&frame.to_bytes()).await?;
        self.socket.flush().await
    }

    async fn read<A>(
        &mut self,
        key: ApiKey,
        version: i16,
        body: impl FnOnce(i16, &mut Reader) -> Result<A, DecodeError>,
    ) -> io::Result<A> {
        self.received += 1;
        let frame = frames::read(&mut self.socket).await?;
        frames::response(key, version, self.received - 1, frame, body)
    }
}

/// A commit of a group without members, with one offset for each partition from 0 on.
pub fn commit_request(
    group: &str,
    topic: &str,
    offsets: impl Iterator<Item = i64>,
) -> OffsetCommitRequest {
    let partition = |(partition_index, committed_offset)| OffsetCommitRequestPartition {
        partition_index,
        committed_offset,
        committed_metadata: Some(KafkaString::default()),
        ..Default::default()
    };
    let partitions = (0..).zip(offsets).map(partition).collect();
    let topic = OffsetCommitRequestTopic { name: topic.into(), partitions, ..Default::default() };
    OffsetCommitRequest { group_id: group.into(), topics: vec![topic], ..Default::default() }
}
