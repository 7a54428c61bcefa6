//! Sends dead letters back: each transaction has some records and the progress.
//!
//! Whoever may write to the dead-letter topic can forge a letter. So a letter only says where to look, and the record there is sent back.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use prost::Message as _;
use thalweg_proto::consumer::v1::{OffsetToCommit, Record};
use thalweg_proto::producer::v1 as proto;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_types::progress_group;

use crate::{Choice, Fault, Gateway, Letter, Origin, Pending, answer};

const MAY_BE_HIDDEN: &str = "your permissions hide some topics of this group, and a dead letter may belong to one of them; \
                             it stays pending, so choose others with --only";

const LOOKUPS_IN_FLIGHT_MAX: usize = 4;

/// Small letters can stand for large records, so a page of letters may need several transactions.
const TRANSACTION_BYTES: usize = 4 << 20;

#[derive(Debug, Default)]
pub struct Redrive {
    /// Another topic than the records' own.
    pub to: Option<String>,
    /// A letter's copy is written without a look at the original.
    pub trusts_copies: bool,
    pub if_missing: IfMissing,
    pub is_dry_run: bool,
}

/// What becomes of a letter whose record is not found in a topic of the group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum IfMissing {
    #[default]
    Stop,
    Discard,
    Keep,
}

#[derive(Debug, Default)]
pub struct Sent {
    pub record_count: u64,
    pub topics: BTreeSet<String>,
    /// The key and the value of the largest record.
    pub record_bytes_max: usize,
    pub has_keyless_record: bool,
    /// See [`Pending::unmatched`].
    pub unmatched: Vec<Origin>,
}

/// By topic, and by partition unless their keys choose it.
type Copies = BTreeMap<(String, Option<i32>), Vec<proto::Record>>;

struct Writer<'a, G: Gateway> {
    gateway: &'a G,
    client: ProducerClient<G::Transport>,
    /// Also the transactional id.
    progress_group: String,
    /// Its id and epoch. With them, it cannot take the transactional id back from a later run.
    producer: Option<(i64, i32)>,
    token: Bytes,
}

impl Redrive {
    /// `on_missing` is told why a letter was discarded or kept.
    pub async fn run<G: Gateway>(
        &self,
        gateway: &G,
        group: &str,
        choice: &Choice,
        mut on_missing: impl FnMut(String),
    ) -> Result<Sent, G::Error> {
        // First, because it ends the transaction of an earlier run that was interrupted.
        let mut writer = match self.is_dry_run {
            true => None,
            false => Some(Writer::begin(gateway, progress_group(group)).await?),
        };
        let (mut pending, mut sent) =
            (Pending::open(gateway, group, choice).await?, Sent::default());
        while let Some(letters) = pending.next().await? {
            let lookups: Vec<_> = letters
                .iter()
                .map(|it| self.checked(gateway, it, pending.reads_origin_of(it)))
                .collect();
            let mut found =
                stream::iter(lookups).buffered(LOOKUPS_IN_FLIGHT_MAX).zip(stream::iter(&letters));
            let (mut copies, mut bytes) = (Copies::new(), 0);
            while let Some((record, letter)) = found.next().await {
                match (record?, self.if_missing) {
                    (Ok(record), _) => {
                        bytes += record.encoded_len();
                        let Record { key, value, headers, .. } = record;
                        let (place, timestamp_ms) = (self.place_of(letter), None);
                        sent.record_count += 1;
                        let content_bytes = key.iter().chain(&value).map(Bytes::len).sum();
                        sent.record_bytes_max = sent.record_bytes_max.max(content_bytes);
                        sent.has_keyless_record |= key.is_none();
                        sent.topics.insert(place.0.clone());
                        copies.entry(place).or_default().push(proto::Record {
                            key,
                            value,
                            headers,
                            timestamp_ms,
                        });
                        pending.finish(letter);
                    }
                    // Its record is not known to be missing, so the letter must not be discarded as such.
                    (Err(_), IfMissing::Stop | IfMissing::Discard)
                        if pending.hides_sources && !pending.reads_origin_of(letter) =>
                    {
                        return Err(gateway.error(Fault::Unfit(MAY_BE_HIDDEN.to_owned())));
                    }
                    (Err(why), IfMissing::Stop) => return Err(gateway.error(Fault::Missing(why))),
                    (Err(why), IfMissing::Discard) => {
                        on_missing(why);
                        pending.finish(letter);
                    }
                    (Err(why), IfMissing::Keep) => on_missing(why),
                }
                if bytes >= TRANSACTION_BYTES {
                    bytes = 0;
                    store(&mut writer, &mut pending, std::mem::take(&mut copies)).await?;
                }
            }
            store(&mut writer, &mut pending, copies).await?;
        }
        Ok(Sent { unmatched: pending.unmatched(), ..sent })
    }

    fn place_of(&self, letter: &Letter) -> (String, Option<i32>) {
        match &self.to {
            Some(topic) => (topic.clone(), None),
            None => (letter.origin.topic.clone(), Some(letter.origin.partition)),
        }
    }

    /// The record to send back, or why there is none. `is_read` says whether the group reads the topic that the letter names.
    async fn checked<G: Gateway>(
        &self,
        gateway: &G,
        letter: &Letter,
        is_read: bool,
    ) -> Result<Result<Record, String>, G::Error> {
        let origin = &letter.origin;
        Ok(match letter.copy() {
            Some(copy) if self.trusts_copies && (is_read || self.to.is_some()) => Ok(copy),
            _ if !is_read => Err(format!(
                "a dead letter names {origin}, which the group does not read, or you may not describe"
            )),
            None => letter.original(gateway).await?.ok_or_else(|| letter.missing()),
            Some(copy) => {
                let original = letter.original(gateway).await?;
                let same = original.filter(|it| (&it.key, &it.value) == (&copy.key, &copy.value));
                same.ok_or_else(|| {
                    format!(
                        "the copy in the dead letter for {origin} is not in that topic; if all \
                         writers of the dead-letter topic may write there, add --trust-copies"
                    )
                })
            }
        })
    }
}

/// Without a writer, it only checks that the progress could be stored.
async fn store<G: Gateway>(
    writer: &mut Option<Writer<'_, G>>,
    pending: &mut Pending<'_, G>,
    copies: Copies,
) -> Result<(), G::Error> {
    match writer {
        // Another run may have marked letters meanwhile, and a commit outside a transaction would undo that.
        Some(_) if !pending.has_changed() => Ok(()),
        Some(writer) if copies.is_empty() => {
            writer.init(BTreeSet::new()).await?;
            pending.commit().await
        }
        Some(writer) => writer.commit(copies, pending.positions()?).await,
        None => pending.positions().map(drop),
    }
}

impl<'a, G: Gateway> Writer<'a, G> {
    async fn begin(gateway: &'a G, progress_group: String) -> Result<Self, G::Error> {
        let client = gateway.clients().producer();
        let mut writer =
            Self { gateway, client, progress_group, producer: None, token: Bytes::new() };
        writer.init(BTreeSet::new()).await?;
        Ok(writer)
    }

    /// Gets a token for these topics.
    async fn init(&mut self, topics: BTreeSet<String>) -> Result<(), G::Error> {
        let (producer_id, producer_epoch) = self.producer.unzip();
        let request = proto::InitProducerRequest {
            transactional_id: self.progress_group.clone(),
            producer_id,
            producer_epoch,
            topics: topics.into_iter().collect(),
            ..Default::default()
        };
        let begun = answer(self.gateway, self.client.init_producer(request).await)?;
        (self.producer, self.token) = (
            Some((begun.producer_id, begun.producer_epoch)),
            begun.producer_token.unwrap_or_default(),
        );
        Ok(())
    }

    /// Aborts after a failure, so that readers of committed records do not wait for the transaction's timeout.
    async fn commit(
        &mut self,
        copies: Copies,
        offsets: Vec<OffsetToCommit>,
    ) -> Result<(), G::Error> {
        self.init(copies.keys().map(|(topic, _)| topic.clone()).collect()).await?;
        let written = self.write(copies, offsets).await;
        let result = if written.is_ok() {
            proto::TransactionResult::Commit
        } else {
            proto::TransactionResult::Abort
        };
        let request = proto::EndTransactionRequest {
            result: result.into(),
            producer_token: self.token.clone(),
            ..Default::default()
        };
        let ended = self.client.end_transaction(request).await;
        written?;
        let ended = answer(self.gateway, ended)?;
        self.producer = Some((ended.producer_id, ended.producer_epoch));
        Ok(())
    }

    async fn write(
        &mut self,
        copies: Copies,
        offsets: Vec<OffsetToCommit>,
    ) -> Result<(), G::Error> {
        for (((topic, partition), records), request_number) in copies.into_iter().zip(1..) {
            let payload =
                Some(proto::produce_request::Payload::Records(proto::Records { records }));
            let request = proto::ProduceRequest {
                topic,
                partition,
                payload,
                producer_token: self.token.clone(),
                request_number,
                ..Default::default()
            };
            self.token = answer(self.gateway, self.client.produce(request).await)?.producer_token;
        }
        let request = proto::AddOffsetsRequest {
            group_id: self.progress_group.clone(),
            offsets,
            producer_token: self.token.clone(),
            ..Default::default()
        };
        answer(self.gateway, self.client.add_offsets(request).await).map(drop)
    }
}
