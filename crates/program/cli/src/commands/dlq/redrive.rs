//! `thalweg dlq redrive`: one transaction for each page of letters, with their records and the progress.
//!
//! Whoever may write to the dead-letter topic can forge a letter. So a letter only says where to look, and the record there is sent back.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;

use bytes::Bytes;
use thalweg_notation::hidden::escaped;
use thalweg_proto::consumer::v1::{OffsetToCommit, Record};
use thalweg_proto::producer::v1 as proto;
use thalweg_proto::producer::v1::producer_client::ProducerClient;

use super::arguments::Redrive;
use super::letters::{Letter, Waiting, progress_group};
use crate::client::{Channel, Failure, Server};
use crate::commands::group;
use crate::output;
use crate::pipes::Stdout;

/// By topic, and by partition unless their keys choose it.
type Copies = BTreeMap<(String, Option<i32>), Vec<proto::Record>>;

struct Writer<'a> {
    server: &'a Server,
    client: ProducerClient<Channel>,
    /// Also the transactional id.
    progress_group: String,
    /// Its id and epoch. With them, it cannot take the transactional id back from a later run.
    producer: Option<(i64, i32)>,
    token: Bytes,
}

pub(super) async fn run(server: &Server, arguments: &Redrive) -> Result<(), Failure> {
    // First, because it ends the transaction of an earlier run that was interrupted.
    let mut writer = if arguments.dry_run {
        None
    } else {
        Some(Writer::begin(server, progress_group(&arguments.letters.group)).await?)
    };
    let mut waiting = Waiting::open(server, &arguments.letters).await?;
    let (mut count, mut topics) = (0, BTreeSet::new());
    while let Some(letters) = waiting.next().await? {
        let copies = copies(server, arguments, &waiting, letters).await?;
        count += copies.values().map(|records| records.len() as u64).sum::<u64>();
        topics.extend(copies.keys().map(|(topic, _)| topic.clone()));
        match &mut writer {
            Some(_) if copies.is_empty() => waiting.commit().await?,
            Some(writer) => writer.commit(copies, waiting.positions()).await?,
            None => {}
        }
    }
    let names = |names: Vec<String>| escaped(&names.join(", "), &[]);
    let to = if topics.is_empty() {
        String::new()
    } else {
        format!(" to {}", names(topics.iter().cloned().collect()))
    };
    writeln!(
        Stdout,
        "{} {}{to}",
        if arguments.dry_run { "would write" } else { "wrote" },
        output::counted(count, "record")
    )?;
    if arguments.dry_run && count > 0 {
        let readers = group::reading(server, &[], &topics).await?;
        writeln!(
            Stdout,
            "groups that would get them: {}",
            if readers.is_empty() { "none".to_owned() } else { names(readers) }
        )?;
    }
    Ok(())
}

async fn copies(
    server: &Server,
    arguments: &Redrive,
    waiting: &Waiting<'_>,
    letters: Vec<Letter>,
) -> Result<Copies, Failure> {
    let mut copies = Copies::new();
    for letter in letters {
        let place = match &arguments.to {
            Some(topic) => (topic.to_string(), None),
            None => (letter.origin.topic.clone(), Some(letter.origin.partition)),
        };
        match checked(server, arguments, waiting, &letter).await? {
            Ok(it) => copies.entry(place).or_default().push(proto::Record {
                key: it.key,
                value: it.value,
                headers: it.headers,
                timestamp_ms: None,
            }),
            Err(why) if arguments.skip_missing => eprintln!("thalweg: {why}"),
            Err(why) => {
                let advice = "skip such dead letters with --skip-missing";
                return Err(Failure::Incomplete(format!("{why}; {advice}")));
            }
        }
    }
    Ok(copies)
}

/// The record to send back, or why there is none.
async fn checked(
    server: &Server,
    arguments: &Redrive,
    waiting: &Waiting<'_>,
    letter: &Letter,
) -> Result<Result<Record, String>, Failure> {
    let (origin, copy) = (&letter.origin, letter.copy());
    let is_read = waiting.reads_origin_of(letter);
    Ok(match copy {
        Some(copy) if arguments.trust_copies && (is_read || arguments.to.is_some()) => Ok(copy),
        _ if !is_read => {
            Err(format!("a dead letter names {origin}, which the group does not read"))
        }
        None => letter.original(server).await?.ok_or_else(|| letter.missing()),
        Some(copy) => {
            let original = letter.original(server).await?;
            original.filter(|it| (&it.key, &it.value) == (&copy.key, &copy.value)).ok_or_else(
                || {
                    format!(
                        "the copy in the dead letter for {origin} is not in that topic; if all \
                         writers of the dead-letter topic may write there, add --trust-copies"
                    )
                },
            )
        }
    })
}

impl<'a> Writer<'a> {
    async fn begin(server: &'a Server, progress_group: String) -> Result<Self, Failure> {
        let client = ProducerClient::new(server.channel());
        let mut writer =
            Self { server, client, progress_group, producer: None, token: Bytes::new() };
        writer.init(BTreeSet::new()).await?;
        Ok(writer)
    }

    /// Gets a token for these topics.
    async fn init(&mut self, topics: BTreeSet<String>) -> Result<(), Failure> {
        let (producer_id, producer_epoch) = self.producer.unzip();
        let request = proto::InitProducerRequest {
            transactional_id: self.progress_group.clone(),
            producer_id,
            producer_epoch,
            topics: topics.into_iter().collect(),
            ..Default::default()
        };
        let answer = self.server.answer(self.client.init_producer(request).await)?;
        (self.producer, self.token) = (
            Some((answer.producer_id, answer.producer_epoch)),
            answer.producer_token.unwrap_or_default(),
        );
        Ok(())
    }

    /// Aborts after a failure, so that readers of committed records do not wait for the transaction's timeout.
    async fn commit(
        &mut self,
        copies: Copies,
        offsets: Vec<OffsetToCommit>,
    ) -> Result<(), Failure> {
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
        let ended = self.server.answer(ended)?;
        self.producer = Some((ended.producer_id, ended.producer_epoch));
        Ok(())
    }

    async fn write(&mut self, copies: Copies, offsets: Vec<OffsetToCommit>) -> Result<(), Failure> {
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
            let produced = self.server.answer(self.client.produce(request).await)?;
            if let Some(error) =
                produced.partitions.into_iter().find_map(|partition| partition.error)
            {
                return Err(Failure::refused(format!("topic {}", produced.topic), error));
            }
            self.token = produced.producer_token;
        }
        let request = proto::AddOffsetsRequest {
            group_id: self.progress_group.clone(),
            offsets,
            producer_token: self.token.clone(),
            ..Default::default()
        };
        self.server.answer(self.client.add_offsets(request).await).map(drop)
    }
}
