//! From a typed record to bytes: codecs, interceptors and size limits. All of it runs outside the lock, in buffers of the thread.

use std::cell::Cell;
use std::ops::Range;

use bytes::BytesMut;
use thalweg_client_core::producer::Entry;
use thalweg_record::RecordHeader;
use thalweg_types::{PartitionIndex, Timestamp, TopicName};

use super::hooks::Changes;
use super::{Encoded, Shared, error};
use crate::{CodecError, Error, ErrorKind, Outgoing, Part};

/// A thread does not keep larger buffers, which only a rare record needs.
const KEPT_BYTES_MAX: usize = 1024 * 1024;

/// Up to this many headers, adding one in an interceptor allocates nothing.
const INLINE_HEADERS_MAX: usize = 8;

/// A batch stores differences of timestamps, which must fit in 64 bits. Brokers accept times before 1970.
const TIMESTAMPS: Range<i64> = -(1 << 62)..1 << 62;

thread_local! {
    /// Taken out during use, so a codec or an interceptor may itself send records.
    static SCRATCH: Cell<Option<Box<Scratch>>> = const { Cell::new(None) };
}

#[derive(Default)]
struct Scratch {
    fields: BytesMut,
    changes: Changes,
}

/// A record that is ready for a batch.
pub(super) struct Prepared<'a> {
    pub(super) topic: &'a TopicName,
    pub(super) partition: Option<PartitionIndex>,
    pub(super) entry: Entry<'a>,
}

/// A copy of a prepared record, kept while `send` waits.
pub(super) struct Parked {
    pub(super) topic: TopicName,
    partition: Option<PartitionIndex>,
    timestamp: Timestamp,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl Shared {
    /// Prepares `record` and passes it to `then`.
    #[inline]
    pub(super) fn encode<K: 'static, V: 'static, T>(
        &self,
        record: &Outgoing<'_, K, V>,
        now: impl FnOnce() -> Timestamp,
        then: impl FnOnce(&Prepared<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut scratch = SCRATCH.try_with(Cell::take).ok().flatten().unwrap_or_default();
        let Scratch { fields, changes } = &mut *scratch;
        let topic = record.topic_name();
        let fields =
            record.encode(fields).map_err(|(part, cause)| unencodable(topic, part, cause))?;
        let entry = Entry {
            timestamp: record.timestamp.unwrap_or_else(now),
            key: fields.key,
            value: fields.value,
            headers: record.header_slice(),
        };
        let prepared = Prepared { topic, partition: record.partition, entry };
        let checked = |prepared: &Prepared<'_>| self.check(prepared).and_then(|()| then(prepared));
        let result = if self.interceptors.is_empty() {
            checked(&prepared)
        } else {
            self.intercept(&prepared, changes, checked)
        };
        if scratch.fields.capacity() + scratch.changes.bytes.capacity() <= KEPT_BYTES_MAX {
            // This fails only while the thread ends.
            let _ = SCRATCH.try_with(|kept| kept.set(Some(scratch)));
        }
        result
    }

    fn intercept<T>(
        &self,
        record: &Prepared<'_>,
        changes: &mut Changes,
        then: impl FnOnce(&Prepared<'_>) -> T,
    ) -> T {
        changes.clear();
        let Prepared { topic, partition, entry: Entry { timestamp, key, value, headers } } =
            *record;
        let mut record = Encoded { topic, partition, timestamp, key, value, headers, changes };
        self.interceptors.iter().for_each(|interceptor| interceptor.on_send(&mut record));

        let (mut inline, spilled);
        let headers = match record.changes.added_header_count() {
            0 => headers,
            added if headers.len() + added <= INLINE_HEADERS_MAX => {
                inline = [RecordHeader { key: &[], value: None }; INLINE_HEADERS_MAX];
                inline.iter_mut().zip(record.record_headers()).for_each(|(to, it)| *to = it);
                &inline[..headers.len() + added]
            }
            _ => {
                spilled = record.record_headers().collect::<Vec<_>>();
                &spilled
            }
        };
        let entry = Entry { timestamp: record.timestamp, key, value: record.value(), headers };
        then(&Prepared { topic: record.topic, partition: record.partition, entry })
    }

    #[inline]
    fn check(&self, record: &Prepared<'_>) -> Result<(), Error> {
        let limit = self.settings.request_bytes_max.min(self.settings.memory_bytes);
        if record.entry.batch_bytes_max() > limit || !TIMESTAMPS.contains(&record.entry.timestamp.0)
        {
            return Err(self.unacceptable(record));
        }
        Ok(())
    }

    #[cold]
    fn unacceptable(&self, Prepared { topic, entry, .. }: &Prepared<'_>) -> Error {
        if !TIMESTAMPS.contains(&entry.timestamp.0) {
            let message = format!(
                "a record for {topic} has the timestamp {}, which is out of range",
                entry.timestamp
            );
            return error(ErrorKind::InvalidArgument, message);
        }
        let (limit, name) = (self.settings.request_bytes_max, "max.request.size")
            .min((self.settings.memory_bytes, "buffer.memory"));
        let bytes = entry.batch_bytes_max();
        let message = format!("a record for {topic} needs {bytes} bytes, but {name} is {limit}");
        error(ErrorKind::TooLarge, message)
    }
}

#[cold]
fn unencodable(topic: &TopicName, part: Part, cause: CodecError) -> Error {
    error(ErrorKind::Codec, format!("cannot encode the {part} of a record for {topic}"))
        .caused_by(cause)
}

impl Parked {
    pub(super) fn new(Prepared { topic, partition, entry }: &Prepared<'_>) -> Self {
        let headers = entry.headers.iter();
        Self {
            topic: (*topic).clone(),
            partition: *partition,
            timestamp: entry.timestamp,
            key: entry.key.map(Vec::from),
            value: entry.value.map(Vec::from),
            headers: headers.map(|it| (it.key.to_vec(), it.value.map(Vec::from))).collect(),
        }
    }

    pub(super) fn with<T>(&self, then: impl FnOnce(&Prepared<'_>) -> T) -> T {
        let headers = self.headers.iter();
        let headers: Vec<_> =
            headers.map(|(key, value)| RecordHeader { key, value: value.as_deref() }).collect();
        let (key, value) = (self.key.as_deref(), self.value.as_deref());
        let entry = Entry { timestamp: self.timestamp, key, value, headers: &headers };
        then(&Prepared { topic: &self.topic, partition: self.partition, entry })
    }
}
