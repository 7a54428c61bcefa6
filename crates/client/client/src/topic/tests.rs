//! Records from their codecs into a batch, and back.

use std::collections::BTreeMap;

use bytes::BytesMut;
use thalweg_record::{BatchBuilder, DecompressLimits};
use thalweg_types::{CompressionType, Timestamp};

use super::*;
use crate::codec::{Json, Protobuf, Utf8};

#[derive(Clone, PartialEq, prost::Message)]
struct Order {
    #[prost(string, tag = "1")]
    item: String,
    #[prost(uint32, tag = "2")]
    count: u32,
}

fn orders() -> Topic {
    Topic::new("orders").unwrap()
}

/// The record as a consumer gets it.
fn stored<K: 'static, V: 'static>(outgoing: &Outgoing<'_, K, V>) -> Record {
    let mut scratch = BytesMut::from("left over");
    let fields = outgoing.encode(&mut scratch).unwrap();
    let mut builder = BatchBuilder::new(CompressionType::None);
    builder.push(Timestamp(7), fields.key, fields.value, outgoing.header_slice()).unwrap();
    let batch = builder.finish().unwrap().freeze();
    let records = thalweg_record::records(&batch, &DecompressLimits::default()).unwrap();
    let record = records.iter().next().unwrap().unwrap();
    let topic = outgoing.topic_name().clone();
    let partition = TopicPartition { topic, partition: PartitionIndex(2) };
    Record::sliced(partition, records.header(), &batch, &record)
}

#[test]
fn two_codecs_share_one_buffer_and_write_their_own_formats() {
    let topic = orders().keys(Json::<Vec<u8>>::new()).values(Protobuf::<Order>::new());
    let (key, order) = (vec![1, 2], Order { item: "tea".into(), count: 3 });
    let record = stored(&topic.record(&key, &order));
    assert_eq!(record.key.as_deref(), Some(&b"[1,2]"[..]));
    assert_eq!(record.value.as_deref(), Some(&b"\x0a\x03tea\x10\x03"[..]));
    let decoded = topic.decode(record).unwrap();
    assert_eq!((decoded.key, decoded.value), (Some(key), Some(order)));
}

#[test]
fn null_and_empty_stay_apart() {
    let topic = orders().keys(Utf8).values(Utf8);
    let empty = String::new();
    let keyless = topic.decode(stored(&topic.keyless(&empty))).unwrap();
    assert_eq!((keyless.key, keyless.value), (None, Some(String::new())));
    let tombstone = topic.decode(stored(&topic.tombstone(&empty))).unwrap();
    assert_eq!((tombstone.key, tombstone.value), (Some(String::new()), None));
}

#[test]
fn headers_keep_their_order_beyond_those_held_inline() {
    let topic = orders();
    let values = ["0", "1", "2", "3", "4", "5"];
    let first = topic.encoded(None, None).null_header("null");
    let record = stored(&values.iter().fold(first, |record, value| record.header("n", value)));
    let read: Vec<_> = record.headers.iter().filter_map(|header| header.value).collect();
    assert_eq!(read, values.map(str::as_bytes));
    assert_eq!((record.headers.get("n"), record.headers.get("null")), (Some(&b"5"[..]), None));
    assert_eq!(stored(&topic.encoded(None, None).headers_of(&record.headers)), record.detach());
}

#[test]
fn an_undecodable_record_names_its_place_and_keeps_its_bytes() {
    let topic = orders().keys(Utf8).values(Json::<u32>::new());
    let error = topic.decode(stored(&topic.encoded(Some(b"k"), Some(b"true")))).unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("cannot decode the value of orders-2 at offset 0: invalid type")
    );
    assert_eq!(error.record.value.as_deref(), Some(&b"true"[..]));
    let error = topic.decode(stored(&topic.encoded(Some(b"\xff"), Some(b"1")))).unwrap_err();
    assert_eq!(error.part, Part::Key);
}

#[test]
fn json_may_have_a_byte_order_mark_and_a_line_end() {
    let topic = orders().values(Json::<u32>::new());
    let record = stored(&topic.encoded(None, Some(b"\xef\xbb\xbf42\r\n")));
    assert_eq!(topic.decode(record).unwrap().value, Some(42));
}

#[test]
fn a_value_that_cannot_be_encoded_names_the_part() {
    let topic = orders().values(Json::<BTreeMap<(u8, u8), u8>>::new());
    let value = BTreeMap::from([((1, 2), 3)]);
    let (part, cause) = topic.keyless(&value).encode(&mut BytesMut::new()).err().unwrap();
    assert_eq!((part, cause.to_string().as_str()), (Part::Value, "key must be a string"));
}
