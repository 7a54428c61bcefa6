//! `thalweg dlq`: list, show, redrive, discard.

pub(crate) mod arguments;
mod dry_run;

use std::io::{self, Write as _};

use futures_util::{StreamExt as _, stream};
use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;
use thalweg_notation::hidden::escaped;
use thalweg_notation::record_json::Written;
use thalweg_proto::consumer::v1::{Decoded, Record, SearchRequest, SearchResponse};
use thalweg_proto::registry::v1::{DecodeRecordsRequest, DecodedRecord};
use thalweg_queue_admin::{Fault, Gateway, IfMissing, Letter, Origin, Pending, Redrive};
use thalweg_rpc::Clients;
use thalweg_types::ErrorCode;

use crate::arguments::OutputFormat;
use crate::arguments::values::Bootstrap;
use crate::client::{Channel, Failure, Server};
use crate::commands::consume::render;
use crate::commands::consume::render::Shown;
use crate::commands::consume::search::next_page;
use crate::commands::group;
use crate::output;
use crate::pipes::Stdout;
use arguments::Dlq;

const LOOKUPS_IN_FLIGHT_MAX: usize = 16;

/// Characters of a value in the table.
const VALUE_COLUMN: usize = 60;

/// The bytes stay as they are, so that `produce` can write the line again.
#[derive(Serialize)]
struct LetterRow<'a> {
    #[serde(flatten)]
    record: Written<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    decoded_key: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    decoded_value: Option<&'a RawValue>,
}

pub(crate) async fn run(bootstrap: &Bootstrap, command: Dlq) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    match command {
        Dlq::List { letters, output } => {
            let choice = letters.choice();
            list(&server, Pending::open(&server, &letters.group, &choice).await?, output.format)
                .await
        }
        Dlq::Show(letters) => {
            let choice = letters.choice();
            let pending = Pending::open(&server, &letters.group, &choice).await?;
            crate::client::while_read(show(&server, pending)).await
        }
        Dlq::Redrive(arguments) => redrive(&server, &arguments).await,
        Dlq::Discard(letters) => {
            let choice = letters.choice();
            let mut pending = Pending::open(&server, &letters.group, &choice).await?;
            let count = pending.discard().await?;
            writeln!(Stdout, "discarded {}", output::counted(count, "dead letter"))?;
            require_matched(&pending.unmatched())
        }
    }
}

impl Gateway for Server {
    type Transport = Channel;
    type Error = Failure;

    fn clients(&self) -> &Clients<Channel> {
        self
    }

    async fn search(&self, request: &SearchRequest) -> Result<SearchResponse, Failure> {
        next_page(self, request).await
    }

    fn error(&self, fault: Fault) -> Failure {
        match fault {
            Fault::Call(status) => self.failed(status),
            Fault::Refused(what, error) => Failure::refused(what, error),
            Fault::Unfit(why) => Failure::Usage(why),
            Fault::Missing(why) => {
                Failure::Incomplete(format!("{why}; skip such dead letters with --skip-missing"))
            }
        }
    }

    fn is_unknown_topic(failure: &Failure) -> bool {
        failure.is(ErrorCode::UnknownTopicOrPartition)
    }
}

async fn list(
    server: &Server,
    mut pending: Pending<'_, Server>,
    format: OutputFormat,
) -> Result<(), Failure> {
    let (mut facts, mut rows) = (Vec::new(), Vec::new());
    while let Some(letters) = pending.next().await? {
        let records = stream::iter(&letters).map(|letter| record_of(server, letter));
        let mut records = records.buffered(LOOKUPS_IN_FLIGHT_MAX).zip(stream::iter(&letters));
        while let Some((found, letter)) = records.next().await {
            let Letter { origin, deliveries, cause, record: own, .. } = letter;
            let mut fact = json!({
                "topic": origin.topic, "partition": origin.partition, "offset": origin.offset,
                "deliveries": deliveries, "given_up_ms": own.timestamp_ms, "cause": cause,
            });
            let found = match found {
                // The user may read only the letters, or this one is forged. It is listed all the same.
                Err(Failure::Refused { .. } | Failure::Usage(_)) => None,
                found => found?,
            };
            let (mut key, mut value) = (None, None);
            if let Some((record, decoded)) = &found {
                let shown = Shown::from(record).with(decoded);
                let written = json!(shown.as_json(&origin.topic, origin.partition));
                for name in ["key", "key_base64", "value", "value_base64"] {
                    written.get(name).into_iter().for_each(|part| fact[name] = part.clone());
                }
                key = shown.key.map(|key| render::shortened(&render::text(Some(key))));
                value = Some(render::cut(&render::text(shown.value), VALUE_COLUMN));
            }
            facts.push(fact);
            rows.push(vec![
                render::text(Some(origin.topic.as_bytes())),
                origin.partition.to_string(),
                origin.offset.to_string(),
                output::known(key),
                output::known(*deliveries),
                render::time(thalweg_types::Timestamp(own.timestamp_ms)),
                render::text(Some(cause.as_bytes())),
                output::known(value),
            ]);
        }
    }
    let heading =
        ["topic", "partition", "offset", "key", "deliveries", "given up", "cause", "value"];
    Ok(output::write(format, &facts, &heading, rows)?)
}

async fn show(server: &Server, mut pending: Pending<'_, Server>) -> Result<(), Failure> {
    while let Some(letters) = pending.next().await? {
        for letter in letters {
            let Some((record, decoded)) = record_of(server, &letter).await? else {
                eprintln!("thalweg: {}", letter.missing());
                continue;
            };
            let line = serde_json::to_string(&LetterRow {
                record: Shown::from(&record).as_json(&letter.origin.topic, letter.origin.partition),
                decoded_key: json_of(decoded.key.as_ref()),
                decoded_value: json_of(decoded.value.as_ref()),
            });
            writeln!(io::stdout(), "{}", line.map_err(io::Error::from)?)?;
        }
    }
    Ok(())
}

/// The letter's copy, or else the record itself, and what schemas make of it. `None` if there is neither.
async fn record_of(
    server: &Server,
    letter: &Letter,
) -> Result<Option<(Record, DecodedRecord)>, Failure> {
    let Some(record) = letter.job(server).await? else { return Ok(None) };
    let request =
        DecodeRecordsRequest { records: vec![record.clone()], topic: letter.origin.topic.clone() };
    // Without a registry, the bytes are all there is to show.
    let decoded = server.registry().decode_records(request).await.ok();
    Ok(Some((record, decoded.and_then(|it| it.into_inner().records.pop()).unwrap_or_default())))
}

fn json_of(part: Option<&Decoded>) -> Option<&RawValue> {
    serde_json::from_str(&part?.json).ok()
}

async fn redrive(server: &Server, arguments: &arguments::Redrive) -> Result<(), Failure> {
    let arguments::Redrive { letters, to, trust_copies, skip_missing, dry_run } = arguments;
    let redrive = Redrive {
        to: to.as_ref().map(ToString::to_string),
        trusts_copies: *trust_copies,
        if_missing: if *skip_missing { IfMissing::Discard } else { IfMissing::Stop },
        is_dry_run: *dry_run,
    };
    let warn = |why| eprintln!("thalweg: {why}");
    let sent = redrive.run(server, &letters.group, &letters.choice(), warn).await?;
    if *dry_run {
        dry_run::check(server, &letters.group, &sent).await?;
    }
    let names = |names: Vec<String>| escaped(&names.join(", "), &[]);
    let to = match sent.topics.is_empty() {
        true => String::new(),
        false => format!(" to {}", names(sent.topics.iter().cloned().collect())),
    };
    let verb = if *dry_run { "would write" } else { "wrote" };
    writeln!(Stdout, "{verb} {}{to}", output::counted(sent.record_count, "record"))?;
    if *dry_run && sent.record_count > 0 {
        let readers = group::reading(server, &[], &sent.topics).await?;
        let readers = if readers.is_empty() { "none".to_owned() } else { names(readers) };
        writeln!(Stdout, "groups that would get them: {readers}")?;
    }
    require_matched(&sent.unmatched)
}

fn require_matched(unmatched: &[Origin]) -> Result<(), Failure> {
    if unmatched.is_empty() {
        return Ok(());
    }
    let origins = Vec::from_iter(unmatched.iter().map(Origin::to_string)).join(", ");
    Err(Failure::Incomplete(format!("no pending dead letter was chosen for {origins}")))
}
