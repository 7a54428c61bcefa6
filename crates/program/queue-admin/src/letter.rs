//! One dead letter, and the choice of some.

use std::str::FromStr;

use thalweg_notation::hidden::escaped;
use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1::{Record, SearchOrder, SearchRange, SearchRequest};

use crate::Gateway;
use crate::cause::{cause_kind, plain};
use crate::pending::ends;

/// Of the headers that say where a letter's record is (KIP-1191).
const PREFIX: &str = "__dlq.errors.";

/// No topic or group has a longer name, so no broker writes one.
const TOPIC_BYTES_MAX: usize = 249;
const GROUP_BYTES_MAX: usize = i16::MAX as usize;

#[derive(Debug, Clone)]
pub struct Letter {
    pub group: String,
    pub origin: Origin,
    pub deliveries: Option<u32>,
    pub cause: String,
    /// Without the headers that say the above.
    pub record: Record,
}

/// Where a letter's record is. It is typed as `TOPIC:PARTITION:OFFSET`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, derive_more::Display)]
#[display("offset {offset} of {}-{partition}", escaped(&self.topic, &[]))]
pub struct Origin {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

/// The letters that meet all of these conditions. By default, all.
#[derive(Debug, Clone, Default)]
pub struct Choice {
    /// Empty: any.
    pub origins: Vec<Origin>,
    pub cause: Option<String>,
    /// A cause with the same [`cause_kind`].
    pub cause_like: Option<String>,
    /// A part of the cause, in any letter case.
    pub cause_contains: Option<String>,
    /// When the record was given up: at this time or later, and before that.
    pub since_ms: Option<i64>,
    pub until_ms: Option<i64>,
    pub count_max: Option<u64>,
}

impl Letter {
    /// `None` if the record is no dead letter.
    pub fn of(record: &Record) -> Option<Self> {
        let header = |name: &str| {
            let found = record.headers.iter().rfind(|it| it.key.strip_prefix(PREFIX) == Some(name));
            Some(String::from_utf8_lossy(found?.value.as_deref().unwrap_or_default()).into_owned())
        };
        let origin = Origin {
            topic: header("topic").filter(|name| name.len() <= TOPIC_BYTES_MAX)?,
            partition: header("partition")?.parse().ok()?,
            offset: header("offset")?.parse().ok()?,
        };
        let mut record = record.clone();
        record.headers.retain(|it| !it.key.starts_with(PREFIX));
        Some(Self {
            group: header("group").filter(|name| name.len() <= GROUP_BYTES_MAX)?,
            origin,
            deliveries: header("delivery.count").and_then(|count| count.parse().ok()),
            cause: header("message").unwrap_or_default(),
            record,
        })
    }

    pub fn copy(&self) -> Option<Record> {
        let Record { key, value, headers, .. } = &self.record;
        (key.is_some() || value.is_some() || !headers.is_empty())
            .then(|| Record { offset: self.origin.offset, ..self.record.clone() })
    }

    /// The letter's copy, or else the record in its topic. `None` if there is neither.
    pub async fn job<G: Gateway>(&self, gateway: &G) -> Result<Option<Record>, G::Error> {
        match self.copy() {
            None => self.original(gateway).await,
            copy => Ok(copy),
        }
    }

    /// The record in its topic. `None` if that has been deleted.
    pub(crate) async fn original<G: Gateway>(
        &self,
        gateway: &G,
    ) -> Result<Option<Record>, G::Error> {
        let missing =
            |error: G::Error| if G::is_unknown_topic(&error) { Ok(None) } else { Err(error) };
        let found = async {
            if let Some(record) = self.look_up(gateway).await? {
                return Ok(Some(record));
            }
            // A new leader may not show the record yet. It names its log's end only once it shows all that was committed.
            let Origin { topic, partition, .. } = &self.origin;
            ends(gateway, topic, vec![*partition]).await?;
            self.look_up(gateway).await
        };
        found.await.or_else(missing)
    }

    async fn look_up<G: Gateway>(&self, gateway: &G) -> Result<Option<Record>, G::Error> {
        let Origin { topic, partition, offset } = self.origin.clone();
        let end_offset = Some(offset.saturating_add(1));
        let range = SearchRange { topic, partition, start_offset: offset, end_offset, error: None };
        // Forwards, an offset beyond the end of the log would remain until it is written.
        let order = SearchOrder::NewestFirst.into();
        // The queue has delivered this record, whatever its isolation level is.
        let isolation_level = IsolationLevel::ReadUncommitted.into();
        let mut request =
            SearchRequest { ranges: vec![range], order, isolation_level, ..Default::default() };
        while !request.ranges.is_empty() {
            let mut page = gateway.search(&request).await?;
            if let Some(found) = page.records.pop() {
                return Ok(found.record);
            }
            request.ranges = page.remaining;
        }
        Ok(None)
    }

    pub fn missing(&self) -> String {
        format!("the dead letter for {} has no copy, and that record has been deleted", self.origin)
    }
}

impl Choice {
    pub(crate) fn has(&self, letter: &Letter) -> bool {
        let time_ms = letter.record.timestamp_ms;
        (self.origins.is_empty() || self.origins.contains(&letter.origin))
            && self.cause.as_ref().is_none_or(|cause| plain(cause) == plain(&letter.cause))
            && self.cause_like.as_ref().is_none_or(|it| cause_kind(it) == cause_kind(&letter.cause))
            && self
                .cause_contains
                .as_ref()
                .is_none_or(|it| letter.cause.to_lowercase().contains(&it.to_lowercase()))
            && self.since_ms.is_none_or(|since_ms| since_ms <= time_ms)
            && self.until_ms.is_none_or(|until_ms| time_ms < until_ms)
    }
}

impl Origin {
    /// As it is typed.
    pub fn word(&self) -> String {
        format!("{}:{}:{}", self.topic, self.partition, self.offset)
    }
}

impl FromStr for Origin {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = || {
            let (rest, offset) = text.rsplit_once(':')?;
            let (topic, partition) = rest.rsplit_once(':')?;
            let (partition, offset) = (partition.parse().ok()?, offset.parse().ok()?);
            Some(Self { topic: topic.to_owned(), partition, offset })
        };
        parsed().ok_or_else(|| format!("{text:.300?} is not TOPIC:PARTITION:OFFSET"))
    }
}
