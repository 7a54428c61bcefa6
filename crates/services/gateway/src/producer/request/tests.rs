//! Compares the reader with the generated code.

use std::sync::Arc;

use parking_lot::Mutex;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use prost::encoding::{encode_key, encode_varint};
use thalweg_client_core::partitioner::partition_of;
use thalweg_proto::common::v1::Header;
use thalweg_proto::stubs::{Decode as _, RequestMemory};
use thalweg_record::BatchBuilder;
use thalweg_types::{CompressionType, Timestamp};

use super::*;
use crate::producer::{batches, order};

fn nested(tag: u32, content: &[u8]) -> Vec<u8> {
    let mut field = Vec::new();
    prost::encoding::bytes::encode(tag, &content.to_vec(), &mut field);
    field
}

fn number(tag: u32, number: u64) -> Vec<u8> {
    let mut field = Vec::new();
    encode_key(tag, WireType::Varint, &mut field);
    encode_varint(number, &mut field);
    field
}

fn text(tag: u32) -> impl Strategy<Value = Vec<u8>> {
    vec(b'a'..=b'z', 0..4).prop_map(move |text| nested(tag, &text))
}

/// Known fields in any order and number, among unknown ones of every wire type.
fn message(known: impl Strategy<Value = Vec<u8>> + 'static) -> BoxedStrategy<Vec<u8>> {
    let unknown = prop::sample::select(vec![
        number(99, u64::MAX),
        nested(15, b"\x0a\x01x"),
        // Field 15 with 64 bits, with 32 bits, as a group, and with a padded key and length.
        b"\x7912345678".to_vec(),
        b"\x7d1234".to_vec(),
        b"\x7b\x0a\x01x\x7c".to_vec(),
        b"\xfa\x00\x81\x00x".to_vec(),
    ]);
    vec(prop_oneof![4 => known, 1 => unknown], 0..6).prop_map(|fields| fields.concat()).boxed()
}

fn odd_request() -> impl Strategy<Value = Vec<u8>> {
    let header = message(prop_oneof![text(1), text(2)]).prop_map(|it| nested(3, &it));
    let timestamp = any::<u64>().prop_map(|it| number(4, it));
    let record = message(prop_oneof![text(1), text(2), header, timestamp]);
    let records = message(record.prop_map(|it| nested(1, &it))).prop_map(|it| nested(5, &it));
    let producer = (1..4_u32, 0..9_u64).prop_map(|(tag, it)| nested(9, &number(tag, it)));
    message(prop_oneof![4 => records, 1 => text(1), 1 => text(6), 1 => producer])
}

fn record() -> impl Strategy<Value = proto::Record> {
    let field = |max: usize| option::of(vec(any::<u8>(), 0..max).prop_map(Bytes::from));
    let header = ("[a-zé]{0,3}", field(5)).prop_map(|(key, value)| Header { key, value });
    (field(4), field(150), vec(header, 0..3), option::of(0..i64::MAX)).prop_map(
        |(key, value, headers, timestamp_ms)| proto::Record { key, value, headers, timestamp_ms },
    )
}

/// Returns whether both accept the message.
fn compare(message: &[u8]) -> bool {
    let own = read(Bytes::copy_from_slice(message).into()).map(|it| it.to_generated());
    let generated = proto::ProduceRequest::decode(message).map_err(|_| ErrorCode::InvalidRequest);
    assert_eq!(own.map_err(|error| error.code), generated, "{message:x?}");
    generated.is_ok()
}

proptest! {
    #[test]
    fn odd_and_broken_encodings_mean_what_they_mean_to_the_generated_code(
        request in odd_request(),
        faults in vec((any::<prop::sample::Index>(), 0..8), 20),
    ) {
        prop_assert!(compare(&request));
        for (place, bit) in faults.into_iter().filter(|_| !request.is_empty()) {
            let (place, mut changed) = (place.index(request.len()), request.clone());
            changed[place] ^= 1_u8 << bit;
            compare(&changed);
            compare(&request[..place]);
        }
    }

    #[test]
    fn batches_are_those_that_the_generated_records_give(records in vec(record(), 1..20)) {
        let payload = Some(Payload::Records(proto::Records { records: records.clone() }));
        let request = proto::ProduceRequest { topic: "t".into(), payload, ..Default::default() };
        let request = read(Bytes::from(request.encode_to_vec()).into()).unwrap();
        let (order, load) = order::check(request).unwrap();
        let mut placed = Vec::new();
        for mut part in batches::pack_at(&order, load, 3).unwrap() {
            if part.record_indexes.is_empty() {
                part.record_indexes.extend(0..part.record_count);
            }
            let mut builder = BatchBuilder::new(CompressionType::None);
            for index in part.record_indexes {
                push(&mut builder, &records[index as usize]);
                placed.push((part.partition.0, index));
            }
            prop_assert_eq!(part.batch, builder.finish().unwrap());
        }
        let partition = |it: &proto::Record| it.key.as_ref().map_or(0, |key| partition_of(key, 3).0);
        let mut expected: Vec<_> = records.iter().map(partition).zip(0..).collect();
        expected.sort_unstable();
        prop_assert_eq!(placed, expected);
    }

    #[test]
    fn merged_batches_equal_one_batch_of_all_their_records(writes in vec(vec(record(), 1..4), 1..4)) {
        let batch = |records: &[proto::Record]| {
            let mut builder = BatchBuilder::new(CompressionType::None);
            records.iter().for_each(|record| push(&mut builder, record));
            builder.finish().unwrap()
        };
        let mut merged = BatchBuilder::new(CompressionType::None);
        writes.iter().for_each(|records| merged.push_batch(&batch(records)).unwrap());
        prop_assert_eq!(merged.finish().unwrap(), batch(&writes.concat()));
    }
}

fn push(builder: &mut BatchBuilder, record: &proto::Record) {
    let headers = record.headers.iter();
    let headers =
        headers.map(|it| RecordHeader { key: it.key.as_bytes(), value: it.value.as_deref() });
    let (time, headers) = (Timestamp(record.timestamp_ms.unwrap_or(0)), Vec::from_iter(headers));
    builder.push(time, record.key.as_deref(), record.value.as_deref(), &headers).unwrap();
}

#[test]
fn empty_records_take_bounded_memory_in_a_few_steps_and_each_is_reserved_first() {
    let message = Bytes::from(nested(5, &nested(1, &[]).repeat(2 * RECORDS_MAX)));
    let within = |bytes_max| {
        let steps = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&steps);
        let memory = RequestMemory(Arc::new(move |bytes| {
            noted.lock().push(bytes);
            let refusal = || Error::from(ErrorCode::ThrottlingQuotaExceeded).into();
            (bytes <= bytes_max).then_some(()).ok_or_else(refusal)
        }));
        let request = read(Unread::decode_request(message.clone(), Some(&memory)).unwrap());
        request.map(|request| (request.records, steps.lock().clone()))
    };
    let (records, steps) = within(12 << 20).unwrap();
    assert_eq!((records.count, records.entries.capacity()), (2 * RECORDS_MAX, RECORDS_MAX));
    assert!(steps.len() < 10 && steps[steps.len() - 1] > RECORDS_MAX * size_of::<Entry>());
    assert_eq!(within(1 << 20).err().unwrap().code, ErrorCode::ThrottlingQuotaExceeded);
}

#[test]
fn reading_stops_before_the_end_of_too_many_items() {
    let then_malformed = |tag, count| [nested(tag, &[]).repeat(count), vec![0]].concat();
    let headers = nested(1, &then_malformed(3, HEADERS_READ_MAX + 1));
    for records in [then_malformed(1, RECORDS_READ_MAX + 1), headers] {
        let error = read(Bytes::from(nested(5, &records)).into()).err().unwrap();
        assert_eq!(error.code, ErrorCode::MessageTooLarge);
    }
}
