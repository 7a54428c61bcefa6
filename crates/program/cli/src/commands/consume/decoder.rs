//! `--decode`: the gateway turns keys and values into JSON by their schemas, for many records at a time.

use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;
use thalweg_notation::hidden;
use thalweg_proto::common::v1::Header;
use thalweg_proto::consumer::v1::Record;
use thalweg_proto::registry::v1::{DecodeRecordsRequest, DecodedRecord};
use tokio::runtime::Handle;

use super::render::Shown;
use crate::client::Server;
use crate::client::resume::repeated;

const HELD_RECORDS_MAX: usize = 10_000;
const HELD_BYTES_MAX: usize = 512 << 10;
/// The most distinct reasons that are printed.
const PROBLEMS_MAX: usize = 10;

pub(super) struct Decoder {
    server: Server,
    /// Each with its topic and partition.
    held: Vec<(String, i32, Record)>,
    held_bytes: usize,
    told: BTreeSet<String>,
}

impl Decoder {
    pub(super) fn new(server: Server) -> Self {
        Self { server, held: Vec::new(), held_bytes: 0, told: BTreeSet::new() }
    }

    /// Returns whether it is time to [`decode`](Self::decode).
    pub(super) fn hold(&mut self, (topic, partition): (&str, i32), shown: &Shown<'_>) -> bool {
        let copy = |bytes: Option<&[u8]>| bytes.map(Bytes::copy_from_slice);
        let headers = shown.headers.iter().map(|it| Header {
            key: String::from_utf8_lossy(it.key).into(),
            value: copy(it.value),
        });
        let record = Record {
            offset: shown.offset.0,
            timestamp_ms: shown.timestamp.0,
            key: copy(shown.key),
            value: copy(shown.value),
            headers: headers.collect(),
            ..Record::default()
        };
        self.held_bytes += prost::Message::encoded_len(&record);
        self.held.push((topic.to_owned(), partition, record));
        self.held.len() >= HELD_RECORDS_MAX || self.held_bytes >= HELD_BYTES_MAX
    }

    /// Passes on the held records in order. If a record cannot be decoded, the reason goes to standard error.
    pub(super) fn decode(
        &mut self,
        mut print: impl FnMut((&str, i32), &Record, &DecodedRecord) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut decoded = Vec::new();
        for of_one_topic in self.held.chunk_by(|one, next| one.0 == next.0) {
            let records = of_one_topic.iter().map(|it| it.2.clone()).collect();
            let request = DecodeRecordsRequest { records, topic: of_one_topic[0].0.clone() };
            let ask = || async { self.server.registry().decode_records(request.clone()).await };
            let answer = tokio::task::block_in_place(|| Handle::current().block_on(repeated(ask)));
            let answer = self
                .server
                .answer(answer)
                .map_err(|failure| io::Error::other(format!("cannot decode: {failure}")))?;
            decoded.extend(answer.records);
        }
        self.held_bytes = 0;
        for ((topic, partition, record), decoded) in self.held.drain(..).zip(decoded) {
            for problem in decoded
                .key
                .iter()
                .chain(&decoded.value)
                .map(|it| &it.problem)
                .filter(|it| !it.is_empty())
            {
                if self.told.len() < PROBLEMS_MAX && self.told.insert(problem.clone()) {
                    let problem = hidden::escaped(problem, &[]);
                    eprintln!(
                        "thalweg: {topic}-{partition} at offset {} is not decoded: {problem}",
                        record.offset
                    );
                }
            }
            print((&topic, partition), &record, &decoded)?;
        }
        Ok(())
    }
}
