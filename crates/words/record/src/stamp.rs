//! Changes the header of a finished batch in place, for the log or for a producer that assigns new sequence numbers.

use thalweg_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

use crate::checksum;
use crate::header::{Attributes, HEADER_BYTES, at};

/// Gives a batch its place in the log. Both fields lie outside the CRC, so nothing else changes.
///
/// # Panics
/// `batch` must hold a whole header, which every batch that was parsed does.
pub fn stamp(batch: &mut [u8], base_offset: Offset, leader_epoch: LeaderEpoch) {
    put(batch, at::BASE_OFFSET, &base_offset.0.to_be_bytes());
    put(batch, at::LEADER_EPOCH, &leader_epoch.0.to_be_bytes());
}

/// Replaces the client's timestamps by the log's (`message.timestamp.type=LogAppendTime`, KIP-32): sets the attribute and the max
/// timestamp and recomputes the CRC. `batch` is one whole batch. Readers take the max timestamp for every record.
///
/// # Panics
/// As [`stamp`].
pub fn stamp_log_append_time(batch: &mut [u8], now: Timestamp) {
    stamp_time(batch, Attributes::LOG_APPEND_TIME, now);
}

/// Sets the timestamp type to CreateTime, and sets the max timestamp. Most clients have already set
/// both, and the CRC is recomputed only for the others.
///
/// # Panics
/// As [`stamp`].
pub fn stamp_create_time(batch: &mut [u8], max_timestamp: Timestamp) {
    stamp_time(batch, 0, max_timestamp);
}

/// Makes a batch of a committed transaction an ordinary one, which needs no marker. `batch` is one whole batch.
///
/// # Panics
/// As [`stamp`].
pub fn stamp_settled(batch: &mut [u8]) {
    let stored = batch.first_chunk::<HEADER_BYTES>().expect("a parsed batch holds a whole header");
    let attributes = i16::from_be_bytes([stored[at::ATTRIBUTES], stored[at::ATTRIBUTES + 1]]);
    put(batch, at::ATTRIBUTES, &(attributes & !Attributes::TRANSACTIONAL).to_be_bytes());
    let crc = checksum::compute(batch);
    put(batch, at::CRC, &crc.to_be_bytes());
}

/// Gives a batch another producer identity and sequence. `batch` is one whole batch.
///
/// # Panics
/// As [`stamp`].
pub fn stamp_producer(batch: &mut [u8], id: ProducerId, epoch: ProducerEpoch, sequence: Sequence) {
    put(batch, at::PRODUCER_ID, &id.0.to_be_bytes());
    put(batch, at::PRODUCER_EPOCH, &epoch.0.to_be_bytes());
    put(batch, at::BASE_SEQUENCE, &sequence.0.to_be_bytes());
    let crc = checksum::compute(batch);
    put(batch, at::CRC, &crc.to_be_bytes());
}

fn stamp_time(batch: &mut [u8], type_bit: i16, max_timestamp: Timestamp) {
    let sent = *batch.first_chunk::<HEADER_BYTES>().expect("a parsed batch holds a whole header");
    let attributes = i16::from_be_bytes([sent[at::ATTRIBUTES], sent[at::ATTRIBUTES + 1]]);
    let attributes = attributes & !Attributes::LOG_APPEND_TIME | type_bit;
    put(batch, at::ATTRIBUTES, &attributes.to_be_bytes());
    put(batch, at::MAX_TIMESTAMP, &max_timestamp.0.to_be_bytes());
    if batch.starts_with(&sent) {
        return;
    }
    let crc = checksum::compute(batch);
    put(batch, at::CRC, &crc.to_be_bytes());
}

fn put(batch: &mut [u8], position: usize, field: &[u8]) {
    batch
        .get_mut(position..position + field.len())
        .expect("a parsed batch holds a whole header")
        .copy_from_slice(field);
}

#[cfg(test)]
mod tests {
    use thalweg_types::{CompressionType, TimestampType};

    use super::*;
    use crate::{BatchBuilder, BatchHeader, DecompressLimits, records, verify_crc};

    #[test]
    fn a_stamp_leaves_the_checksum_valid_and_the_rest_untouched() {
        let mut builder = BatchBuilder::new(CompressionType::None);
        builder.push(Timestamp(7), None, Some(b"value"), &[]).unwrap();
        let before = builder.finish().unwrap();

        let mut after = before.clone();
        stamp(&mut after, Offset(911), LeaderEpoch(3));

        let header = BatchHeader::parse(&after).unwrap();
        assert_eq!((header.base_offset, header.leader_epoch), (Offset(911), LeaderEpoch(3)));
        assert_eq!(verify_crc(&after, &header), Ok(()));
        assert_eq!(before[16..], after[16..]);
    }

    #[test]
    fn a_batch_built_in_place_and_numbered_again_equals_one_built_with_these_numbers() {
        let (id, epoch, sequence) = (ProducerId(7), ProducerEpoch(2), Sequence(40));
        for codec in (0..5).filter_map(CompressionType::from_code) {
            let mut direct = BatchBuilder::new(codec).producer(id, epoch, sequence);
            let mut moved = BatchBuilder::in_buffer(codec, b"old content"[..].into());
            for builder in [&mut direct, &mut moved] {
                builder.push(Timestamp(7), Some(b"key"), Some(&[1; 300]), &[]).unwrap();
            }
            moved.move_to(bytes::BytesMut::with_capacity(1000));

            let mut batch = moved.finish_in_place(&mut b"old content"[..].into()).unwrap();
            stamp_producer(&mut batch, id, epoch, sequence);

            assert_eq!((batch.capacity(), &batch), (1000, &direct.finish().unwrap()));
        }
    }

    #[test]
    fn append_time_is_what_every_record_then_carries() {
        let mut builder = BatchBuilder::new(CompressionType::None);
        builder.push(Timestamp(7), None, Some(b"a"), &[]).unwrap();
        builder.push(Timestamp(8), None, Some(b"b"), &[]).unwrap();
        let mut batch = builder.finish().unwrap();

        stamp_log_append_time(&mut batch, Timestamp(1000));

        let header = BatchHeader::parse(&batch).unwrap();
        assert_eq!(header.attributes.timestamp_type(), TimestampType::LogAppendTime);
        assert_eq!(verify_crc(&batch, &header), Ok(()));
        let records = records(&batch, &DecompressLimits::default()).unwrap();
        let times: Vec<_> = records.iter().map(|record| record.unwrap().timestamp).collect();
        assert_eq!(times, [Timestamp(1000), Timestamp(1000)]);
    }
}
