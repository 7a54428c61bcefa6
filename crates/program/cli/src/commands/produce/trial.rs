//! A file is read once without sending anything, so that a mistake in its last line does not leave the topic half filled.
//!
//! Only the server knows the topic's rules, and a writer need not be allowed to read them. So the trial keeps the records that a rule would
//! refuse first, and offers those at an offset that no log reaches. The leader checks them, and stores nothing.

use std::collections::BTreeMap;

use bytes::Bytes;
use thalweg_proto::common::v1::{Compression, Header};
use thalweg_proto::producer::v1::produce_request::Payload;
use thalweg_proto::producer::v1::{self as proto, ProduceRequest};
use thalweg_rpc::Error;
use thalweg_schema::framing::{Framed, Part, SchemaId};
use thalweg_types::{CompressionType, ErrorCode};

use super::arguments::Produce;
use super::encoder::Encoder;
use super::lines::{self, Input};
use super::outlet::{InputRecord, Sink, Stopped};
use super::records::Records;
use super::warnings::Warnings;
use crate::client::{Failure, Server};

/// Binary values can look as if each named another schema.
const SCHEMAS_MAX: usize = 32;

/// Without a leader, the writes themselves wait and report.
const OFFER_TIMEOUT_MS: u32 = 2_000;

#[derive(Default)]
pub(super) struct Trial {
    record_count: u64,
    /// By their place in the file, each with its line. A line may have several records.
    samples: BTreeMap<u64, (u64, proto::Record)>,
    /// For each rule, the worst record so far: how far it goes, and its place.
    extremes: [Option<(i64, u64)>; 4],
    /// Of keys and values, each with the place of the first record that names them. The outer `None` is a null.
    schemas: Vec<([Option<Option<SchemaId>>; 2], u64)>,
}

impl Trial {
    pub(super) fn run(
        arguments: &Produce,
        partition_count: Option<usize>,
        encoder: Option<&mut Encoder>,
    ) -> Result<Self, Failure> {
        let (input, mut trial) = (Input::open(arguments.file.as_deref())?, Self::default());
        let records =
            Records::new(arguments, partition_count, &mut trial, encoder, Warnings::quiet());
        match tokio::task::block_in_place(|| lines::read_all(input, records)) {
            Ok(()) => Ok(trial),
            Err(Failure::Records(reason)) => Err(refusal(&reason)),
            Err(failure) => Err(super::named(failure, arguments.file.as_deref())),
        }
    }

    /// Fails if the topic refuses one of the samples.
    pub(super) async fn offer(self, server: &Server, arguments: &Produce) -> Result<(), Failure> {
        let mut client = server.producer();
        let compression = match arguments.compression {
            CompressionType::None => Compression::None,
            CompressionType::Gzip => Compression::Gzip,
            CompressionType::Snappy => Compression::Snappy,
            CompressionType::Lz4 => Compression::Lz4,
            CompressionType::Zstd => Compression::Zstd,
        };
        for (line, record) in self.samples.into_values() {
            let request = ProduceRequest {
                topic: arguments.topic.to_string(),
                partition: Some(arguments.partition.unwrap_or(0)),
                expected_offset: Some(i64::MAX),
                timeout_ms: OFFER_TIMEOUT_MS,
                compression: compression.into(),
                payload: Some(Payload::Records(proto::Records { records: vec![record] })),
                ..ProduceRequest::default()
            };
            let Err(error) = client.produce(request).await.map_err(Error::from) else { continue };
            match error.code {
                ErrorCode::InvalidUpdateVersion => {}
                ErrorCode::MessageTooLarge
                | ErrorCode::InvalidRecord
                | ErrorCode::InvalidTimestamp => {
                    let reason = error.message.trim_end_matches(" (record 0)");
                    return Err(refusal(&format!("line {line}: {}: {reason}", error.code)));
                }
                _ => break,
            }
        }
        Ok(())
    }
}

impl Sink for Trial {
    fn push(&mut self, line: &InputRecord<'_>) -> Result<(), Stopped> {
        self.record_count += 1;
        let place = self.record_count;
        let time = line.timestamp.map(|it| it.0).filter(|ms| *ms >= 0);
        let reaches = [
            Some(line.content_bytes() as i64),
            line.key.is_none().then_some(0),
            time,
            time.map(|ms| -ms),
        ];
        let mut is_sample = false;
        for (extreme, reach) in self.extremes.iter_mut().zip(reaches) {
            if let Some(reach) = reach.filter(|it| extreme.is_none_or(|(worst, _)| *it > worst)) {
                (*extreme, is_sample) = (Some((reach, place)), true);
            }
        }
        let schemas = [(Part::Key, line.key), (Part::Value, line.value)].map(|(part, bytes)| {
            let headers = line.headers.iter().map(|header| (header.name, header.value));
            Some(Framed::of(part, bytes?, headers).map(|framed| framed.id))
        });
        if self.schemas.len() < SCHEMAS_MAX && self.schemas.iter().all(|(it, _)| *it != schemas) {
            self.schemas.push((schemas, place));
            is_sample = true;
        }
        if is_sample {
            self.samples.insert(place, (line.number, record(line)));
            let Self { samples, extremes, schemas, .. } = self;
            samples.retain(|place, _| {
                extremes.iter().flatten().any(|(_, it)| it == place)
                    || schemas.iter().any(|(_, it)| it == place)
            });
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), Stopped> {
        Ok(())
    }
}

fn record(line: &InputRecord<'_>) -> proto::Record {
    let header = |header: &thalweg_client::Header<'_>| Header {
        key: String::from_utf8_lossy(header.name).into_owned(),
        value: header.value.map(Bytes::copy_from_slice),
    };
    proto::Record {
        key: line.key.map(Bytes::copy_from_slice),
        value: line.value.map(Bytes::copy_from_slice),
        headers: line.headers.iter().map(header).collect(),
        timestamp_ms: line.timestamp.map(|it| it.0).filter(|ms| *ms >= 0),
    }
}

fn refusal(reason: &str) -> Failure {
    Failure::Records(format!("{reason}; nothing was written"))
}
