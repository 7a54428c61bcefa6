//! `thalweg dlq`: list, show, redrive, discard.

pub(crate) mod arguments;
mod letters;
mod redrive;

use std::io::{self, Write as _};

use futures_util::{StreamExt as _, stream};
use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;
use thalweg_notation::record_json::Written;
use thalweg_proto::consumer::v1::{Decoded, Record};
use thalweg_proto::registry::v1::{DecodeRecordsRequest, DecodedRecord};

use crate::arguments::OutputFormat;
use crate::arguments::values::Bootstrap;
use crate::client::{Failure, Server};
use crate::commands::consume::render;
use crate::commands::consume::render::Shown;
use crate::output;
use crate::pipes::Stdout;
use arguments::{Dlq, Letters};
use letters::{Letter, Waiting};

const LOOKUPS_IN_FLIGHT_MAX: usize = 16;

/// Characters of a value in the table.
const VALUE_COLUMN: usize = 60;

/// The bytes stay as they are, so that `produce` can write the line again.
#[derive(Serialize)]
struct Line<'a> {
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
            list(&server, Waiting::open(&server, &letters).await?, output.format).await
        }
        Dlq::Show(letters) => {
            crate::client::while_read(show(&server, Waiting::open(&server, &letters).await?)).await
        }
        Dlq::Redrive(arguments) => redrive::run(&server, &arguments).await,
        Dlq::Discard(letters) => discard(Waiting::open(&server, &letters).await?).await,
    }
}

/// How many letters wait, up to `count_max`.
pub(super) async fn count(server: &Server, group: &str, count_max: u64) -> Result<u64, Failure> {
    let letters = Letters { group: group.to_owned(), count: Some(count_max) };
    Waiting::open(server, &letters).await?.pass_over().await
}

async fn list(
    server: &Server,
    mut waiting: Waiting<'_>,
    format: OutputFormat,
) -> Result<(), Failure> {
    let (mut facts, mut rows) = (Vec::new(), Vec::new());
    while let Some(letters) = waiting.next().await? {
        let records = stream::iter(&letters).map(|letter| record_of(server, letter));
        let mut records = records.buffered(LOOKUPS_IN_FLIGHT_MAX).zip(stream::iter(&letters));
        while let Some((found, letter)) = records.next().await {
            let Letter { origin, deliveries, cause, record: own } = letter;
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

async fn show(server: &Server, mut waiting: Waiting<'_>) -> Result<(), Failure> {
    while let Some(letters) = waiting.next().await? {
        for letter in letters {
            let Some((record, decoded)) = record_of(server, &letter).await? else {
                eprintln!("thalweg: {}", letter.missing());
                continue;
            };
            let line = serde_json::to_string(&Line {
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
    let record = match letter.copy() {
        None => letter.original(server).await?,
        copy => copy,
    };
    let Some(record) = record else { return Ok(None) };
    let request = DecodeRecordsRequest { records: vec![record.clone()], ..Default::default() };
    // Without a registry, the bytes are all there is to show.
    let decoded = server.registry().decode_records(request).await.ok();
    Ok(Some((record, decoded.and_then(|it| it.into_inner().records.pop()).unwrap_or_default())))
}

fn json_of(part: Option<&Decoded>) -> Option<&RawValue> {
    serde_json::from_str(&part?.json).ok()
}

async fn discard(mut waiting: Waiting<'_>) -> Result<(), Failure> {
    let count = waiting.pass_over().await?;
    waiting.commit().await?;
    writeln!(Stdout, "discarded {}", output::counted(count, "dead letter"))?;
    Ok(())
}
