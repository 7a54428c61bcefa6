//! One run of our client, step for step what `librdkafka.c` does.

use std::collections::VecDeque;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use thalweg_client::{Client, Delivery, Offset, Position, Topic};

use super::Run;
use crate::error::Error;
use crate::usage::Sample;

/// The latency of one record in this many is measured.
const SAMPLE_EVERY: u64 = 64;

/// Records take their values from this many different ones, so that compression has real work.
const VALUES: usize = 4096;

/// Time and processor time since the client was ready.
struct Stopwatch {
    started: Instant,
    before: Sample,
}

pub(crate) fn run(run: &Run) -> Result<(), Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let figures = runtime.block_on(async {
        let client = Client::connect(&run.address.to_string()).await?;
        let topic = Topic::new(&run.topic).map_err(thalweg_client::Error::from)?;
        match run.direction.as_str() {
            "produce" => Box::pin(produce(&client, &topic, run)).await,
            _ => Box::pin(consume(&client, &topic, run)).await,
        }
    })?;
    println!("{figures}");
    Ok(())
}

/// With the default settings, which the C program spells out.
async fn produce(client: &Client, topic: &Topic, run: &Run) -> Result<String, Error> {
    let producer = client.producer().set("compression.type", &run.compression)?.build().await?;
    let values = values(run.record_bytes);
    producer.send(topic.encoded(None, Some(&values[0]))).await?.await?;

    let (samples, sampled) = mpsc::channel();
    let mut deliveries = VecDeque::<Delivery>::new();
    let stopwatch = Stopwatch::start()?;
    for number in 0..run.records {
        if run.rate > 0 && number % (run.rate / 1000).max(1) == 0 {
            let due = stopwatch.started + Duration::from_secs_f64(number as f64 / run.rate as f64);
            tokio::time::sleep_until(due.into()).await;
        }
        let key = number.to_le_bytes();
        let key = (run.partitions > 1).then_some(&key[..]);
        let sent = (number % SAMPLE_EVERY == 0).then(Instant::now);
        let delivery =
            producer.send(topic.encoded(key, Some(&values[number as usize % VALUES]))).await?;
        match sent {
            Some(sent) => {
                let samples = samples.clone();
                delivery
                    .then_call(move |receipt| _ = samples.send(receipt.map(|_| sent.elapsed())));
            }
            None => deliveries.push_back(delivery),
        }
        // Every record's result is looked at, as librdkafka's callback does.
        while let Some(ended) = deliveries.pop_front_if(|delivery| delivery.has_ended()) {
            ended.await?;
        }
    }
    producer.flush().await?;
    for delivery in deliveries {
        delivery.await?;
    }
    let times = stopwatch.stop()?;
    let mut latencies = sampled.try_iter().collect::<Result<Vec<_>, _>>()?;
    latencies.sort_unstable();
    let ms = |percent: usize| latencies[latencies.len() * percent / 100].as_secs_f64() * 1e3;
    Ok(format!("{times} {} {}", ms(50), ms(99)))
}

async fn consume(client: &Client, topic: &Topic, run: &Run) -> Result<String, Error> {
    let starts =
        (0..run.partitions).map(|it| (topic.partition(it), Position::Offset(Offset::ZERO)));
    let starts: Vec<_> = starts.collect();
    let stopwatch = Stopwatch::start()?;
    let mut consumer = client.reader().partitions(&starts).build().await?;
    let mut bytes = 0;
    while bytes < run.records as usize * run.record_bytes {
        for record in consumer.poll().await? {
            bytes += record.value.map_or(0, |value| value.len());
        }
    }
    stopwatch.stop()
}

/// Half random digits, half one letter.
fn values(bytes: usize) -> Vec<Vec<u8>> {
    let mut state = 1_u32;
    let mut digit = || {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        b'0' + ((state >> 24) % 10) as u8
    };
    let mut value = || (0..bytes).map(|at| if at < bytes / 2 { digit() } else { b'x' }).collect();
    (0..VALUES).map(|_| value()).collect()
}

impl Stopwatch {
    fn start() -> Result<Self, Error> {
        Ok(Self { before: sample()?, started: Instant::now() })
    }

    fn stop(&self) -> Result<String, Error> {
        let seconds = self.started.elapsed().as_secs_f64();
        Ok(format!("{seconds} {}", sample()?.seconds_since(&self.before)))
    }
}

fn sample() -> Result<Sample, Error> {
    let pid = std::process::id();
    Sample::take(pid).ok_or(Error::NoThreadTimes(pid))
}
