//! `--encode`: the gateway turns JSON into a schema's data, for many lines at a time.

use std::collections::BTreeSet;

use bytes::Bytes;
use thalweg_client::Header;
use thalweg_notation::Versioned;
use thalweg_notation::avro_json;
use thalweg_proto::registry::v1::{EncodeJsonRequest, EncodeJsonResponse, ListVersionsRequest};
use thalweg_schema::Format;
use thalweg_schema::framing::Part;
use thalweg_types::Timestamp;
use tokio::runtime::Handle;

use super::arguments::Produce;
use super::outlet::{InputRecord, Sink, Stopped};
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};

const HELD_LINES_MAX: usize = 2000;
const HELD_BYTES_MAX: u64 = 512 << 10;

pub(super) struct Encoder {
    server: Server,
    runtime: Handle,
    /// Request templates without JSON. Each pins the version, so that a new version does not change a run half way.
    requests: Vec<(Part, EncodeJsonRequest)>,
    held: Vec<Held>,
    held_bytes: u64,
}

/// A line that waits to be encoded.
struct Held {
    number: u64,
    input_bytes: u64,
    partition: Option<i32>,
    timestamp: Option<Timestamp>,
    /// The key and the value.
    parts: [Option<Bytes>; 2],
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl Encoder {
    /// `None` if nothing is to be encoded. A subject that is missing fails here, before any input is read.
    pub(super) async fn open(
        bootstrap: &Bootstrap,
        arguments: &Produce,
    ) -> Result<Option<Self>, Failure> {
        if arguments.encode.is_none() && arguments.encode_key.is_none() {
            return Ok(None);
        }
        let (server, mut requests) = (Server::at(bootstrap)?, Vec::new());
        for (part, given) in [(Part::Key, &arguments.encode_key), (Part::Value, &arguments.encode)]
        {
            let Some(Versioned { subject, version }) = given.clone() else { continue };
            let message =
                arguments.message.clone().filter(|_| part == Part::Value).unwrap_or_default();
            let (topic, is_key) = (arguments.topic.to_string(), part == Part::Key);
            let request =
                EncodeJsonRequest { subject, version, message, json: Vec::new(), topic, is_key };
            let EncodeJsonResponse { subject, version, .. } =
                server.answer(server.registry().encode_json(request.clone()).await)?;
            let request = EncodeJsonRequest { subject, ..request };
            if has_bytes(&server, &request.subject, version).await {
                eprintln!(
                    "thalweg: {} has bytes or decimals, which are read as base64 and as numbers, and not as in Avro's own JSON",
                    request.subject
                );
            }
            requests.push((part, EncodeJsonRequest { version, ..request }));
        }
        Ok(Some(Self {
            server,
            runtime: Handle::current(),
            requests,
            held: Vec::new(),
            held_bytes: 0,
        }))
    }

    pub(super) fn push(
        &mut self,
        line: &InputRecord<'_>,
        outlet: &mut dyn Sink,
    ) -> Result<(), Stopped> {
        let InputRecord { number, input_bytes, partition, timestamp, key, value, headers } = *line;
        let parts = [key, value];
        if self
            .requests
            .iter()
            .filter_map(|(part, _)| parts[*part as usize])
            .any(|it| str::from_utf8(it).is_err())
        {
            return Err(Stopped::BadLine("not UTF-8, so it is not JSON".to_owned()));
        }
        let headers =
            headers.iter().map(|it| (it.name.to_vec(), it.value.map(<[u8]>::to_vec))).collect();
        let parts = parts.map(|part| part.map(Bytes::copy_from_slice));
        self.held.push(Held { number, input_bytes, partition, timestamp, parts, headers });
        self.held_bytes += input_bytes;
        if self.held.len() < HELD_LINES_MAX && self.held_bytes < HELD_BYTES_MAX {
            Ok(())
        } else {
            self.flush(outlet)
        }
    }

    /// Sends the held lines, up to the first that does not fit its schema.
    pub(super) fn flush(&mut self, outlet: &mut dyn Sink) -> Result<(), Stopped> {
        let (mut held, mut failure) = (std::mem::take(&mut self.held), None);
        self.held_bytes = 0;
        for (part, request) in &self.requests {
            if let Some((place, problem)) =
                self.encode(&mut held, *part, request).map_err(Stopped::Failed)?
            {
                failure =
                    Some(format!("line {}: the {}: {problem}", held[place].number, part.name()));
                held.truncate(place);
            }
        }
        for Held { number, input_bytes, partition, timestamp, parts: [key, value], headers } in held
        {
            let headers: Vec<_> = headers
                .iter()
                .map(|(name, value)| Header { name, value: value.as_deref() })
                .collect();
            let line = InputRecord {
                number,
                input_bytes,
                partition,
                timestamp,
                key: key.as_deref(),
                value: value.as_deref(),
                headers: &headers,
            };
            outlet.push(&line).map_err(|stopped| stopped.on_line(number))?;
        }
        failure.map_or(Ok(()), |reason| Err(Stopped::Failed(Failure::Records(reason))))
    }

    /// Replaces that part of each line. Returns the place of the first line that does not fit, and why.
    fn encode(
        &self,
        held: &mut [Held],
        part: Part,
        request: &EncodeJsonRequest,
    ) -> Result<Option<(usize, String)>, Failure> {
        let given = held
            .iter_mut()
            .enumerate()
            .filter_map(|(place, line)| Some((place, line.parts[part as usize].as_mut()?)));
        let mut given: Vec<_> = given.collect();
        if given.is_empty() {
            return Ok(None);
        }
        let json =
            given.iter().map(|(_, text)| String::from_utf8_lossy(text).into_owned()).collect();
        let encoded = self.runtime.block_on(
            self.server.registry().encode_json(EncodeJsonRequest { json, ..request.clone() }),
        );
        let encoded = self.server.answer(encoded)?;
        let first_unfit = given.get(encoded.data.len()).map(|(place, _)| (*place, encoded.problem));
        given.iter_mut().zip(encoded.data).for_each(|((_, slot), data)| **slot = data);
        Ok(first_unfit)
    }
}

/// Whether an Avro schema or one of its references has bytes.
async fn has_bytes(server: &Server, subject: &str, version: i32) -> bool {
    let (mut pending, mut seen) = (vec![(subject.to_owned(), version)], BTreeSet::new());
    while let Some((subject, version)) = pending.pop() {
        let request =
            ListVersionsRequest { subject, version, with_schemas: true, ..Default::default() };
        // The readers of a topic can encode with references that they may not list.
        let listed = server.answer(server.registry().list_versions(request).await);
        let schema = listed.ok().and_then(|mut it| it.versions.pop()?.schema);
        let Some(schema) = schema.filter(|it| it.format == Format::Avro.name()) else { continue };
        if avro_json::has_bytes(&schema.text) {
            return true;
        }
        let references = schema.references.into_iter().map(|it| (it.subject, it.version));
        pending.extend(references.filter(|it| seen.insert(it.clone())));
    }
    false
}
