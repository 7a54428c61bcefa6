//! The clients that people use, as processes: Apache Kafka's own performance tools, and kcat.

use std::fmt::Write as _;
use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use crate::batches::Noise;
use crate::error::Error;
use crate::system::{Process, Site};

pub(super) const RECORD_BYTES: u64 = 1024;

/// Queues that never fill, and a live reader that notices its last record soon.
const KCAT_SETTINGS: [&str; 3] =
    ["queued.min.messages=1000000", "queued.max.messages.kbytes=1000000", "fetch.wait.max.ms=100"];

const TEXT_FILE: &str = "payload.txt";

/// So many that a batch seldom has one twice.
const TEXT_RECORDS: usize = 4096;

pub(super) struct Clients {
    site: Site,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Payload {
    /// The producer draws every byte, which takes much of its time.
    Random,
    /// Prepared lines like JSON events. They compress, and cost the producer nothing.
    Text,
    /// The same, with 10,000 keys in turn.
    KeyedText,
}

/// A run of `ProducerPerformance`.
pub(super) struct Sending<'a> {
    pub(super) topic: &'a str,
    pub(super) records: u64,
    /// Records a second; `None` is full speed.
    pub(super) rate: Option<u64>,
    pub(super) payload: Payload,
    pub(super) settings: &'a [&'a str],
}

/// What the producer reports of the records after its warm-up, in which it compiles itself.
#[derive(Debug, PartialEq)]
pub(super) struct Sent {
    pub(super) records: u64,
    records_per_second: f64,
    /// In whole milliseconds.
    pub(super) p99_ms: f64,
}

impl Clients {
    pub(super) fn prepare(site: &Site) -> Result<Self, Error> {
        fs::write(site.new_file(TEXT_FILE)?, text())?;
        Ok(Self { site: site.clone() })
    }

    pub(super) fn produce(&self, address: SocketAddr, load: &Sending<'_>) -> Result<Sent, Error> {
        self.produce_as(0, address, load)
    }

    /// `number` names its log.
    pub(super) fn produce_as(
        &self,
        number: u32,
        address: SocketAddr,
        load: &Sending<'_>,
    ) -> Result<Sent, Error> {
        // At a fixed rate the client's speed does not matter, but its optimising compiler would show in the latency.
        let (java, warm_up_records): (&[_], _) = match load.rate {
            Some(_) => (&["-XX:TieredStopAtLevel=1"], load.records / 2),
            None => (&[], load.records / 4),
        };
        let mut command =
            self.tool(java, "ProducerPerformance", address, load.topic, load.records)?;
        command.args(["--warmup-records", &warm_up_records.to_string()]);
        command.args(["--throughput", &load.rate.map_or(-1, u64::cast_signed).to_string()]);
        match load.payload {
            Payload::Random => command.args(["--record-size", &RECORD_BYTES.to_string()]),
            Payload::Text | Payload::KeyedText => {
                command.arg("--payload-file").arg(self.site.new_file(TEXT_FILE)?)
            }
        };
        if matches!(load.payload, Payload::KeyedText) {
            command.args(["--key-distribution", "range", "--record-key-range", "10000"]);
        }
        if !load.settings.is_empty() {
            command.arg("--command-property").args(load.settings);
        }
        self.run(command, &format!("producer-{number}.log"), |output| {
            Sent::parse(output, load.records)
        })
    }

    /// Runs `ShareConsumerPerformance`, with a consumer in each thread.
    pub(super) fn work_off(
        &self,
        address: SocketAddr,
        (group, topic): (&str, &str),
        records: u64,
        threads: u32,
    ) -> Result<(), Error> {
        let mut command = self.tool(&[], "ShareConsumerPerformance", address, topic, records)?;
        command.args(["--group", group, "--threads", &threads.to_string(), "--timeout", "60000"]);
        self.run(command, "share-consumer.log", |output| {
            parse_consumed(output).filter(|consumed| *consumed >= records).map(drop)
        })
    }

    /// Reads this many records from the beginning of all partitions. `number` names its log.
    pub(super) fn start_kcat(
        &self,
        number: usize,
        address: SocketAddr,
        topic: &str,
        records: u64,
    ) -> Result<Process, Error> {
        let mut command = Command::new("kcat");
        command.args(["-C", "-q", "-b", &address.to_string(), "-t", topic, "-o", "beginning"]);
        command.args(["-c", &records.to_string(), "-f", ""]);
        command.args(KCAT_SETTINGS.iter().flat_map(|setting| ["-X", setting]));
        Process::spawn(command, self.site.new_file(&format!("kcat-{number}.log"))?)
    }

    fn tool(
        &self,
        java: &[&str],
        name: &str,
        address: SocketAddr,
        topic: &str,
        records: u64,
    ) -> Result<Command, Error> {
        let jars = self.site.kafka_jars.as_ref().ok_or(Error::NoJars)?;
        let mut command = Command::new("java");
        command.args(java).args(["-Xmx512m", "-XX:+UseSerialGC", "-cp"]).arg(jars.join("*"));
        // The language decides how the figures are printed.
        command.args(["-Duser.language=en", "-Duser.country=US"]);
        command.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=error");
        command.arg(format!("org.apache.kafka.tools.{name}"));
        command.args(["--bootstrap-server", &address.to_string(), "--topic", topic]);
        command.args(["--num-records", &records.to_string()]);
        Ok(command)
    }

    fn run<T>(
        &self,
        command: Command,
        log: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, Error> {
        let output = Process::spawn(command, self.site.new_file(log)?)?.finish()?;
        parse(&output).ok_or_else(|| {
            let last = output.lines().last().unwrap_or_default();
            Error::Failed("a client".to_owned(), format!("not all records were moved: {last}"))
        })
    }
}

impl Sent {
    /// `None` unless all `records` were acknowledged.
    fn parse(output: &str, records: u64) -> Option<Self> {
        let field = |line: &str, label: &str| -> Option<f64> {
            let (before, _) = line.split_once(label)?;
            before.rsplit(' ').next()?.parse().ok()
        };
        // Only the summaries have percentiles: one of all records, and one of the steady state.
        let mut summaries = output.lines().filter(|line| line.contains(" ms 99th"));
        let (all, steady) = (summaries.next()?, summaries.next()?);
        (field(all, " records sent")? as u64 == records).then_some(Self {
            records: field(steady, " steady state records sent")? as u64,
            records_per_second: field(steady, " records/sec")?,
            p99_ms: field(steady, " ms 99th")?,
        })
    }

    /// The tool's own "MB" are 2^20 bytes.
    pub(super) fn megabytes_per_second(&self) -> f64 {
        self.records_per_second * RECORD_BYTES as f64 / 1e6
    }

    pub(super) fn seconds(&self) -> f64 {
        self.records as f64 / self.records_per_second
    }
}

/// The number of records, from a line of column names and a line of values.
fn parse_consumed(output: &str) -> Option<u64> {
    let names = output.lines().find(|line| line.starts_with("start.time"))?;
    let mut columns = names.split(", ").zip(output.lines().last()?.split(", "));
    columns.find(|(name, _)| *name == "data.consumed.in.nMsg")?.1.parse().ok()
}

fn text() -> String {
    const ACTIONS: [&str; 4] = ["viewed", "searched", "ordered", "returned"];
    let (mut noise, mut text) = (Noise::new(), String::new());
    for _ in 0..TEXT_RECORDS {
        let end = text.len() + RECORD_BYTES as usize;
        while text.len() < end {
            let (user, item) = (noise.draw() >> 44, noise.draw() >> 50);
            let action = ACTIONS[(noise.draw() >> 62) as usize];
            write!(
                text,
                r#"{{"user":{user},"action":"{action}","item":{item},"currency":"EUR"}},"#
            )
            .expect("a string takes everything");
        }
        text.truncate(end);
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRODUCER: &str = "\
        Warmup first 250 records. Steady state results will print after the complete test summary.\n\
        600 records sent, 120.0 records/sec (0.12 MB/sec), 9.1 ms avg latency, 300.0 ms max latency.\n\
        1000 records sent, 400.5 records/sec (0.39 MB/sec), 8.00 ms avg latency, 300.00 ms max latency, \
        2 ms 50th, 90 ms 95th, 250 ms 99th, 300 ms 99.9th.\n\
        750 steady state records sent, 500.000000 records/sec (0.49 MB/sec), 2.00 ms avg latency, 9.00 ms max latency, \
        1 ms 50th, 4 ms 95th, 7 ms 99th, 9 ms 99.9th.\n";

    const CONSUMER: &str = "\
        start.time, end.time, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, \
        fetch.MB.sec, fetch.nMsg.sec\n\
        2026-01-01 10:00:00:000, 2026-01-01 10:00:03:500, 0.9766, 0.2790, 1000, 285.7143, 3250, 250, 3.9063, 4000.0000\n";

    #[test]
    fn the_producer_is_judged_by_its_steady_state() {
        let sent = Sent::parse(PRODUCER, 1000).unwrap();
        assert_eq!((sent.megabytes_per_second(), sent.seconds(), sent.p99_ms), (0.512, 1.5, 7.0));
    }

    #[test]
    fn the_consumer_tells_how_many_records_it_got() {
        assert_eq!(parse_consumed(CONSUMER), Some(1000));
    }

    #[test]
    fn a_run_that_lacks_records_has_no_figures() {
        assert_eq!(Sent::parse(PRODUCER, 1001), None);
        assert_eq!(Sent::parse("Exception in thread \"main\"", 1000), None);
    }

    #[test]
    fn each_line_of_the_text_is_one_record() {
        assert!(text().lines().all(|line| line.len() as u64 == RECORD_BYTES));
    }
}
