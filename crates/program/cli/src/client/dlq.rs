//! `thalweg dlq`: list, show, redrive, discard.

mod letters;
mod redrive;

use std::io::{self, Write as _};

use serde_json::json;

use crate::arguments::OutputFormat;
use crate::arguments::dlq::Dlq;
use crate::arguments::values::Bootstrap;
use crate::client::consume::render::{self, Shown};
use crate::client::{Failure, Server, output};
use letters::{Letter, Waiting};

pub(crate) async fn run(bootstrap: &Bootstrap, command: Dlq) -> Result<(), Failure> {
    let server = Server::at(bootstrap)?;
    match command {
        Dlq::List { letters, output } => {
            list(Waiting::open(&server, &letters).await?, output.format).await
        }
        Dlq::Show(letters) => show(&server, Waiting::open(&server, &letters).await?).await,
        Dlq::Redrive(arguments) => redrive::run(&server, &arguments).await,
        Dlq::Discard(letters) => discard(Waiting::open(&server, &letters).await?).await,
    }
}

async fn list(mut waiting: Waiting<'_>, format: OutputFormat) -> Result<(), Failure> {
    let (mut facts, mut rows) = (Vec::new(), Vec::new());
    while let Some(letters) = waiting.next().await? {
        for Letter { origin, deliveries, cause, record } in letters {
            let (time, key) = (
                render::time(thalweg_types::Timestamp(record.timestamp_ms)),
                record.key.as_deref(),
            );
            facts.push(json!({
                "topic": origin.topic, "partition": origin.partition, "offset": origin.offset,
                "deliveries": deliveries, "given_up_ms": record.timestamp_ms, "cause": cause,
            }));
            let key = output::known(key.map(|key| render::shortened(&render::text(Some(key)))));
            let (topic, cause) =
                (render::text(Some(origin.topic.as_bytes())), render::text(Some(cause.as_bytes())));
            rows.push(vec![
                topic,
                origin.partition.to_string(),
                origin.offset.to_string(),
                key,
                output::known(deliveries),
                time,
                cause,
            ]);
        }
    }
    Ok(output::write(
        format,
        &facts,
        &["topic", "partition", "offset", "key", "deliveries", "given up", "cause"],
        rows,
    )?)
}

async fn show(server: &Server, mut waiting: Waiting<'_>) -> Result<(), Failure> {
    while let Some(letters) = waiting.next().await? {
        for letter in letters {
            let record = match letter.copy() {
                None => letter.original(server).await?,
                copy => copy,
            };
            let Some(record) = record else {
                eprintln!("thalweg: {}", letter.missing());
                continue;
            };
            let line = serde_json::to_string(
                &Shown::from(&record).as_json(&letter.origin.topic, letter.origin.partition),
            );
            writeln!(io::stdout(), "{}", line.map_err(io::Error::from)?)?;
        }
    }
    Ok(())
}

async fn discard(mut waiting: Waiting<'_>) -> Result<(), Failure> {
    let mut count = 0;
    while let Some(letters) = waiting.next().await? {
        count += letters.len() as u64;
    }
    waiting.commit().await?;
    println!("discarded {}", output::counted(count, "letter"));
    Ok(())
}
