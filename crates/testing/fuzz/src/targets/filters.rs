//! Search filters. An input is an expression, a zero byte, and the value of a record.

use thalweg_filter::{Decoders, Filter};
use thalweg_record::{BatchBuilder, DecompressLimits, RecordHeader, records};
use thalweg_types::{CompressionType, PartitionIndex, Timestamp};

use super::numbered;
use crate::{Seeds, peak};

const BYTES_MAX: usize = 64 << 20;

const SAMPLES: [(&str, &[u8]); 5] = [
    ("value.id + 1 == 8 && value.tags.exists(t, t.startsWith('a'))", br#"{"id":7,"tags":["ab"]}"#),
    ("value.matches('(?i)^[a-z]{1,9}\\\\d*$') || key.substring(1, 2) in ['e', 'x']", b"Abc12"),
    ("has(value.a.b) ? int(value.a.b) % 2 == 0 : size(headers) > -offset", br#"{"a":{"b":2.5}}"#),
    (
        "value.all(k, type(value[k]) != bytes) && uint(partition) / 1u == 0u",
        b"\x81\xa1a\x92\x01\xc0",
    ),
    ("string(double(value) * 1e3).trim().contains(headers.trace.upperAscii())", b"\0\0\0\x07"),
];

pub(super) fn filter(input: &[u8]) {
    let (text, value) =
        input.split_at(input.iter().position(|byte| *byte == 0).unwrap_or(input.len()));
    let (text, value) = (String::from_utf8_lossy(text), value.get(1..));
    let mut builder = BatchBuilder::new(CompressionType::None);
    let headers = [RecordHeader { key: b"trace", value }];
    builder.push(Timestamp(5), Some(b"key"), value, &headers).expect("an input is small");
    let batch = builder.finish().expect("it has a record");
    let records = records(&batch, &DecompressLimits::default()).expect("it was just built");
    let record = records.iter().flatten().next().expect("it has a record");
    let matches = |filter: Filter| filter.matches(PartitionIndex(0), &record, &Decoders::default());
    peak::within(BYTES_MAX, || {
        // Any outcome but a panic will do.
        let _ = Filter::new(None, "", &text).map(matches);
        let is_there = value.is_some_and(|value| value.starts_with(text.as_bytes()));
        if let Ok(found) = Filter::new(None, &text, "").map(matches) {
            assert!(found == Ok(true) || !is_there, "the text is not found in itself");
        }
    });
}

pub(super) fn filter_seeds() -> Seeds {
    numbered(SAMPLES.map(|(text, value)| [text.as_bytes(), &[0], value].concat()))
}
