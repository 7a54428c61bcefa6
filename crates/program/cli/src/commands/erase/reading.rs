//! Reads the keys of a topic, including those of aborted and open transactions.

use bytes::Bytes;
use thalweg_notation::hidden;
use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1 as proto;
use thalweg_types::TopicName;

use crate::client::{Failure, Server};
use crate::commands::consume::search::next_page;
use crate::output;

pub(super) const RECORDS_PER_CALL: u32 = 20_000;

/// A record that has a key.
pub(super) struct Keyed {
    pub(super) partition: i32,
    pub(super) key: Bytes,
    /// The JSON of a binary key whose format is known.
    decoded: Option<String>,
    pub(super) record: proto::Record,
}

/// Without `ranges`, it reads the whole topic. The gateway applies `expression`, unless that is empty.
pub(super) async fn each(
    server: &Server,
    topic: &TopicName,
    (ranges, expression): (Vec<proto::SearchRange>, &str),
    mut take: impl FnMut(Keyed) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut request = proto::SearchRequest {
        topic: topic.to_string(),
        ranges,
        filter: Some(proto::RecordFilter { expression: expression.into(), ..Default::default() }),
        max_records: RECORDS_PER_CALL,
        isolation_level: IsolationLevel::ReadUncommitted.into(),
        decode: true,
        ..Default::default()
    };
    loop {
        let page = next_page(server, &request).await?;
        page.records.into_iter().filter_map(Keyed::of).try_for_each(&mut take)?;
        if page.remaining.is_empty() {
            return Ok(());
        }
        request.ranges = page.remaining;
    }
}

impl Keyed {
    fn of(found: proto::FoundRecord) -> Option<Self> {
        let record = found.record?;
        // A copy, so that a key that is kept does not keep its whole page in memory.
        let key = Bytes::copy_from_slice(record.key.as_ref()?);
        let decoded = found.decoded_key.filter(|it| it.problem.is_empty()).map(|it| it.json);
        Some(Self { partition: found.partition, key, decoded, record })
    }

    /// What the key says. `None` for binary data of an unknown format.
    pub(super) fn text(&self) -> Option<&str> {
        let is_text = |text: &&str| !text.chars().any(|it| it.is_control() && !it.is_whitespace());
        self.decoded.as_deref().or_else(|| str::from_utf8(&self.key).ok().filter(is_text))
    }

    /// The key as `--record-key` takes it, and its place.
    pub(super) fn shown(&self) -> String {
        let key = match self.text() {
            Some(text) if !text.contains(char::is_control) => hidden::escaped(text, &[]),
            _ => format!("hex:{}", hex::encode(&self.key)),
        };
        format!("{key:.300} at offset {} of partition {}", self.record.offset, self.partition)
    }
}

/// Counts records, and remembers the first.
#[derive(Default)]
pub(super) struct Tally {
    count: u64,
    first: Option<String>,
}

impl Tally {
    pub(super) fn add(&mut self, keyed: &Keyed) {
        self.count += 1;
        self.first.get_or_insert_with(|| keyed.shown());
    }

    pub(super) fn sum(all: impl Iterator<Item = Self>) -> Self {
        all.fold(Self::default(), |sum, it| Self {
            count: sum.count + it.count,
            first: sum.first.into_iter().chain(it.first).min(),
        })
    }

    /// `None` if there is no record.
    pub(super) fn in_words(&self) -> Option<String> {
        let (count, first) = (output::counted(self.count, "record"), self.first.as_ref()?);
        Some(format!("{count}, such as {first}"))
    }
}
