//! `thalweg produce`: lines to records, and records to the client's producer.
//!
//! ```text
//!  reader thread ──chunks──► line thread ──records──► producer ─ ─ ► cluster
//!                                 │                       │
//!                                 └──deliveries──► receipts, in the order of the lines
//! ```
//!
//! Everything between the stages is bounded, so a slow server slows the reader down.

pub(crate) mod arguments;
mod csv;
mod documents;
mod dumps;
mod encoder;
mod lines;
mod outlet;
mod placement;
mod progress;
mod receipts;
mod records;
mod text;
mod timestamps;
mod tombstones;
mod trial;
mod warnings;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;
use thalweg_client::{Producer, Topic};
use thalweg_types::Acks;

use crate::arguments::OutputFormat;
use crate::arguments::values::Bootstrap;
use crate::client::Failure;
use crate::client::link::{Link, Purpose, Writing};
use crate::commands::config;
use crate::output;
use arguments::{InputFormat, Produce};
use encoder::Encoder;
use outlet::Outlet;
use placement::Placement;
use progress::Progress;
use receipts::{Batches, Receipts, Totals};
use records::Records;
use timestamps::Timestamps;
use trial::Trial;
use warnings::Warnings;

/// Room for the longest line, with the headers of its record and its batch.
const REQUEST_BYTES_MAX: usize = 2 * lines::LINE_BYTES_MAX;

/// The values that apply to a topic, by name.
type TopicConfigs = BTreeMap<String, String>;

pub(crate) async fn run(bootstrap: &Bootstrap, arguments: Produce) -> Result<(), Failure> {
    check(&arguments)?;
    let arguments = Arc::new(arguments);
    // Before anything is made on the server: a file that cannot be read is a mistake of the caller.
    let input = if arguments.tombstone && arguments.record_key.is_some() {
        lines::Input::none()
    } else {
        lines::Input::open(arguments.file.as_deref())?
    };
    let mut encoder = Encoder::open(bootstrap, &arguments).await?;
    // A pipe cannot be read twice.
    let is_file = arguments.file.is_some() && input.size_bytes.is_some();
    if is_file && arguments.create_topic {
        Trial::run(&arguments, None, None)?;
    }
    let link = link(bootstrap, &arguments).await?;
    // A producer need not have the permission to read configs.
    let configs = match link.bridge.as_ref().filter(|_| arguments.input.is_dump()) {
        Some(bridge) => config::of_topic(&bridge.server, &arguments.topic).await.ok(),
        None => None,
    };
    if is_file {
        let trial = Trial::run(&arguments, Some(link.partition_count()), encoder.as_mut())?;
        if let Some(bridge) = &link.bridge {
            trial.offer(&bridge.server, &arguments).await?;
        }
    }
    let ranges = tombstones::ranges(&link, &arguments).await;
    let timestamps = Timestamps::of(configs.as_ref());
    send(&link, &arguments, input, encoder, timestamps).await?;
    if arguments.tombstone {
        tombstones::warn_of_misses(&link, &arguments, ranges).await;
    }
    Ok(())
}

async fn send(
    link: &Link,
    arguments: &Arc<Produce>,
    input: lines::Input,
    mut encoder: Option<Encoder>,
    timestamps: Timestamps,
) -> Result<(), Failure> {
    let progress = Progress::new(&input);
    let started = Instant::now();

    let (topic, batches) = (Topic::from(arguments.topic.clone()), Batches::default());
    let producer = link.run(producer(link, arguments, &topic, batches.clone())).await?;
    let (count, shared) = (link.partition_count(), Arc::clone(arguments));
    let (mut outlet, deliveries) = Outlet::new(producer, topic, Placement::new(arguments, count));
    let reading = thread::Builder::new().name("lines".to_owned()).spawn(move || {
        let (encoder, warnings) = (encoder.as_mut(), Warnings::default());
        let records = Records::new(&shared, Some(count), &mut outlet, encoder, warnings);
        lines::read_all(input, records.warning_of(timestamps))
    })?;
    let mut receipts = Receipts::new(link, arguments, &progress, &batches);
    let delivered = link.run(receipts.await_all(deliveries)).await;
    progress.finish();
    if let Err(failure) = delivered {
        // The other thread may sit in a read of standard input; it is not waited for.
        report_partial(receipts.totals);
        return Err(failure);
    }
    let read =
        reading.join().map_err(|_| Failure::Incomplete("the input thread panicked".to_owned()))?;
    let retries = link.bridge.as_ref().map(|bridge| bridge.retries());
    report(arguments, receipts.totals, (batches.acknowledged_count(), retries), started.elapsed())?;
    read.map_err(|error| named(error, arguments.file.as_deref()))
}

/// Refuses or names the options that the others leave without effect. Every field is listed, so that a new one must be considered here.
fn check(arguments: &Produce) -> Result<(), Failure> {
    let Produce {
        input,
        file,
        key_separator,
        record_key,
        key_field,
        csv_separator,
        typed_columns,
        partitioner,
        keep_partitions,
        tombstone,
        encode_key,
        expected_offset,
        acks,
        // These options always take effect, or else the parser refuses the options that conflict with them.
        topic: _,
        headers: _,
        encode: _,
        message: _,
        partition: _,
        compression: _,
        batch_bytes: _,
        delivery_timeout: _,
        create_topic: _,
        output: _,
        kafka: _,
    } = arguments;
    let is_dump = input.is_dump();
    let has_fields = matches!(input, InputFormat::Csv | InputFormat::Documents);
    let has_keys = is_dump
        || key_separator.is_some()
        || record_key.is_some()
        || key_field.is_some()
        || *tombstone;
    for (flag, is_given) in
        [("--encode-key", encode_key.is_some()), ("--partitioner", partitioner.is_some())]
    {
        if is_given && !has_keys {
            eprintln!(
                "thalweg: {flag} has no effect, because no record has a key; add \
                 --key-separator, --record-key, --key-field or --input json"
            );
        }
    }
    let is_separator =
        |it: &[u8]| matches!(it, [byte] if byte.is_ascii() && !b"\"\r\n".contains(byte));
    let problem = match input {
        _ if expected_offset.is_some() && *acks == Acks::None => {
            "--expected-offset cannot be used with --acks 0: it needs acknowledgements"
        }
        _ if is_dump && key_separator.is_some() => {
            "--key-separator cannot be used with --input json, kcat or rpk: keys come from the `key` field"
        }
        _ if is_dump && (record_key.is_some() || *tombstone) => {
            "--record-key and --tombstone cannot be used with --input json, kcat or rpk: each line has its own"
        }
        _ if has_fields && (key_separator.is_some() || *tombstone) => {
            "--input csv and documents take --key-field, but no --key-separator or --tombstone"
        }
        _ if key_field.is_some() && !has_fields => "--key-field needs --input csv or documents",
        _ if *keep_partitions && !is_dump => "--keep-partitions needs --input json, kcat or rpk",
        _ if *input != InputFormat::Csv
            && (csv_separator.is_some() || !typed_columns.is_empty()) =>
        {
            "--csv-separator and --typed-columns need --input csv"
        }
        _ if csv_separator.as_ref().is_some_and(|it| !is_separator(&it.0)) => {
            "--csv-separator must be one ASCII character, and not a quote or a line break"
        }
        InputFormat::Whole if key_separator.is_some() || *tombstone => {
            "--input whole is one value; it takes --record-key, but no --key-separator or --tombstone"
        }
        _ if *tombstone && record_key.is_some() && file.is_some() => {
            "--tombstone takes its key from --record-key or from --file, but not from both"
        }
        _ => return Ok(()),
    };
    Err(Failure::Usage(problem.to_owned()))
}

async fn link(bootstrap: &Bootstrap, arguments: &Produce) -> Result<Link, Failure> {
    let Produce { topic, acks, expected_offset, .. } = arguments;
    let purpose = Purpose {
        client_id: "thalweg-produce",
        topics: std::slice::from_ref(topic),
        pattern: None,
        creates_topic: arguments.create_topic,
        writing: Some(Writing { acks: *acks, expected_offset: *expected_offset }),
    };
    let link = Link::open(bootstrap, &arguments.kafka, purpose).await?;
    let count = link.partition_count();
    match arguments.partition {
        Some(partition) if !usize::try_from(partition).is_ok_and(|index| index < count) => {
            Err(Failure::Usage(format!(
                "topic {topic} has no partition {partition}; it has {count}, numbered from 0"
            )))
        }
        _ => Ok(link),
    }
}

async fn producer(
    link: &Link,
    arguments: &Produce,
    topic: &Topic,
    batches: Batches,
) -> Result<Producer, Failure> {
    // The bridge passes `--acks` on itself. Only `acks=all` is idempotent, and other batches are never sent twice.
    let acks = match (arguments.acks, link.bridge.is_some()) {
        (Acks::All, _) | (Acks::Leader, true) => "all",
        (Acks::Leader, false) | (Acks::None, true) => "1",
        (Acks::None, false) => "0",
    };
    let timeout_ms = arguments.delivery_timeout.0.as_millis().max(1);
    let producer = link
        .client
        .producer()
        .set("acks", acks)?
        .set("retries", &if acks == "all" { i32::MAX } else { 0 }.to_string())?
        .set("compression.type", &arguments.compression.to_string())?
        .set("batch.size", &arguments.batch_bytes.to_string())?
        .set("linger.ms", &lines::LINGER.as_millis().min(timeout_ms - 1).to_string())?
        .set("delivery.timeout.ms", &timeout_ms.to_string())?
        .set("max.request.size", &REQUEST_BYTES_MAX.to_string())?
        .set("buffer.memory", &REQUEST_BYTES_MAX.to_string())?
        // Memory returns when earlier records end, which the delivery timeout bounds.
        .set("max.block.ms", &(timeout_ms + 60_000).to_string())?
        .set("allow.auto.create.topics", "false")?
        .set("on.failure", "hold")?
        .interceptor(batches)
        .build()
        .await?;
    producer.partition_count(topic).await?;
    Ok(producer)
}

fn report(
    arguments: &Produce,
    Totals { records, input_bytes }: Totals,
    (batches, retries): (u64, Option<u64>),
    elapsed: Duration,
) -> Result<(), Failure> {
    match arguments.output {
        OutputFormat::Json => {
            let facts = json!({
                "topic": arguments.topic.as_str(),
                "records": records,
                "bytes": input_bytes,
                "batches": batches,
                "retries": retries,
                "seconds": elapsed.as_secs_f64(),
            });
            Ok(output::write_json(&facts)?)
        }
        OutputFormat::Table => {
            eprintln!(
                "{records} records, {} in {:.2} s: {}/s, {} records/s, {batches} batches to {}",
                output::bytes(input_bytes),
                elapsed.as_secs_f64(),
                output::bytes(output::rate(input_bytes, elapsed)),
                output::count(output::rate(records, elapsed)),
                arguments.topic,
            );
            Ok(())
        }
    }
}

fn report_partial(totals: Totals) {
    eprintln!(
        "thalweg: {} records were acknowledged before the failure, the first {} of the input; \
         later ones may be stored too",
        totals.records,
        output::bytes(totals.input_bytes)
    );
}

/// Adds the file's name to an I/O error of the input.
fn named(failure: Failure, file: Option<&Path>) -> Failure {
    match failure {
        Failure::Io(source) => {
            let path = file.map(|path| path.display().to_string());
            Failure::File { path: path.unwrap_or_else(|| "standard input".to_owned()), source }
        }
        other => other,
    }
}
