//! What the schema registry costs: its calls beside plain ones, its check beside a produce without it, and a start with many schemas.

use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use thalweg_record::BatchBuilder;
use thalweg_types::CompressionType;

use crate::batches::{self, Noise};
use crate::compare::table::{Figure, Row, section};
use crate::compare::turns;
use crate::doors::Http;
use crate::error::Error;
use crate::figures::{Figures, Meter};
use crate::kafka::{self, Resource};
use crate::produce::Flow;
use crate::system::{self, Running, Site, System};

const JSON: &str = "application/json";
const READS: usize = 20_000;
const WRITES: usize = 500;
const PRODUCED_BYTES: usize = 300_000_000;
const BATCH_BYTES: usize = 64 << 10;
const SCHEMAS: usize = 50_000;
const START_TIME_MAX: Duration = Duration::from_secs(60);
const LOADS: [(&str, usize, CompressionType); 3] = [
    ("1 kB records", 1000, CompressionType::None),
    ("100 B records", 100, CompressionType::None),
    ("100 B records, lz4", 100, CompressionType::Lz4),
];

const RATE: &[Figure<f64>] =
    &[Figure { name: "requests a second", of: |it| Some(*it), decimals: 0 }];
const PRODUCED: &[Figure<Figures>] = &[
    Figure { name: "MB/s", of: |it| Some(it.megabytes_per_second()), decimals: 0 },
    Figure { name: "CPU s/GB", of: Figures::cpu_seconds_per_gigabyte, decimals: 2 },
];
const START: &[Figure<[f64; 2]>] = &[
    Figure { name: "ready, ms", of: |it| Some(it[0]), decimals: 0 },
    Figure { name: "first list of subjects, ms", of: |it| Some(it[1]), decimals: 0 },
];

#[derive(Debug, Clone, Args)]
pub(crate) struct Schemas {
    #[command(flatten)]
    site: Site,
    /// Number of turns.
    #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
}

pub(crate) fn run(Schemas { site, rounds }: &Schemas) -> Result<(), Error> {
    site.clear()?;
    let (system, rounds) = (system::with_defaults(site).remove(0), *rounds as usize);
    let server = Running::start(site, &system)?;
    ["checked", "plain"].into_iter().try_for_each(|topic| server.make_topic(topic, 1).map(drop))?;
    server.configure(Resource::Topic("checked"), "thalweg.schema.check", "value")?;
    answered_after(&server, "GET /readyz")?;
    let (mut http, mut count) = (Http::open(server.http_address())?, 0);
    register(&mut http, "checked-value", 0)?;
    compare("one connection", ["read by id", "/healthz"], RATE, rounds, |turn| {
        rate(READS, || {
            http.call_with(JSON, ["GET /registry/schemas/ids/1", "GET /healthz"][turn], "")
                .map(drop)
        })
    })?;
    compare("one connection", ["register", "produce"], RATE, rounds, |turn| {
        rate(WRITES, || {
            count += 1;
            match turn {
                0 => register(&mut http, &format!("subject-{}", count / 10), count),
                _ => http
                    .call_with("text/plain", "POST /v1/topics/plain/records", &schema(count))
                    .map(drop),
            }
        })
    })?;
    for (name, record_bytes, compression) in LOADS {
        compare(name, ["checked", "plain"], PRODUCED, rounds, |turn| {
            produce(&server, ["checked", "plain"][turn], record_bytes, compression)
        })?;
    }
    drop(server);
    starts(site, &system, rounds)?;
    site.clear()
}

fn compare<T>(
    title: &str,
    names: [&'static str; 2],
    figures: &[Figure<T>],
    rounds: usize,
    mut measure: impl FnMut(usize) -> Result<T, Error>,
) -> Result<(), Error> {
    let mut rows: [Row<T>; 2] = names.map(|name| (name, Vec::new()));
    for turn in (0..rounds).flat_map(|round| turns(round, 2)) {
        rows[turn].1.push(measure(turn)?);
    }
    println!("{}", std::fmt::from_fn(|f| section(f, title, figures, &rows)));
    Ok(())
}

fn rate(count: usize, mut call: impl FnMut() -> Result<(), Error>) -> Result<f64, Error> {
    let begun = Instant::now();
    (0..count).try_for_each(|_| call())?;
    Ok(count as f64 / begun.elapsed().as_secs_f64())
}

/// A request's body with an Avro record of about 600 bytes. Any two are compatible.
fn schema(number: usize) -> String {
    let field = |it| format!(r#"{{"name":"field_{it}","type":["null","string"],"default":null}}"#);
    let fields: Vec<_> = (number..number + 10).map(field).collect();
    format!(
        r#"{{"schema":{:?}}}"#,
        format!(r#"{{"type":"record","name":"Order","fields":[{}]}}"#, fields.join(","))
    )
}

fn register(http: &mut Http, subject: &str, number: usize) -> Result<(), Error> {
    http.call_with(JSON, &format!("POST /registry/subjects/{subject}/versions"), &schema(number))
        .map(drop)
}

fn produce(
    server: &Running,
    topic: &str,
    record_bytes: usize,
    compression: CompressionType,
) -> Result<Figures, Error> {
    let (mut builder, mut noise, mut value) =
        (BatchBuilder::new(compression), Noise::new(), vec![0; record_bytes]);
    value[4] = 1;
    while builder.size_estimate() < BATCH_BYTES {
        // Half of it compresses.
        noise.fill(&mut value[record_bytes / 2..]);
        builder.push(batches::now(), None, Some(&value), &[])?;
    }
    let batch = batches::finished(builder)?;
    let mut flow = Flow::new(Box::new(kafka::Producer::open(&server.place(topic), &[0])?), 5);
    let meter = Meter::start(Some(server.pid()));
    (0..PRODUCED_BYTES / BATCH_BYTES).try_for_each(|_| flow.send(0, &batch, None))?;
    Ok(meter.end(flow.finish()?))
}

/// Not by turns, because the schemas cannot be taken out again.
fn starts(site: &Site, system: &System, rounds: usize) -> Result<(), Error> {
    let mut server = Running::start(site, system)?;
    let mut rows: [Row<[f64; 2]>; 2] = [("50,000 schemas", Vec::new()), ("one schema", Vec::new())];
    for (row, numbers) in [(1, 0..1), (0, 1..SCHEMAS)] {
        answered_after(&server, "GET /readyz")?;
        let mut http = Http::open(server.http_address())?;
        numbers.into_iter().try_for_each(|number| {
            register(&mut http, &format!("subject-{}", number / 10), number)
        })?;
        for _ in 0..rounds {
            server = server.kill_and_restart(site, system)?;
            let ready = answered_after(&server, "GET /readyz")?;
            rows[row].1.push([ready, answered_after(&server, "GET /registry/subjects?limit=1")?]);
        }
    }
    println!("{}", std::fmt::from_fn(|f| section(f, "start", START, &rows)));
    Ok(())
}

/// Milliseconds from the server's start until it answers with 200.
fn answered_after(server: &Running, request: &str) -> Result<f64, Error> {
    loop {
        match Http::open(server.http_address())
            .and_then(|mut http| http.call_with(JSON, request, ""))
        {
            Ok(_) => return Ok(server.started.elapsed().as_secs_f64() * 1e3),
            Err(error) if server.started.elapsed() > START_TIME_MAX => return Err(error),
            Err(_) => thread::sleep(Duration::from_millis(2)),
        }
    }
}
