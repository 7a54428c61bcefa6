//! The loads that run only on the slow disk or a model volume, which have the limits of a cloud volume.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::cases::{
    BACKLOG_RECORDS, DISK_READS, DISK_WRITES, PARTITIONS, WRITE_RATE, beside, bytes_of,
};
use super::clients::{Payload, RECORD_BYTES, Sending, Sent};
use super::disk::{SLOW_BYTES_PER_SECOND, Traffic};
use super::table::{Figure, Readings};
use super::turn::Turn;
use crate::error::Error;
use crate::{Place, Produce, produce};

pub(super) fn one_producer(turn: &mut Turn<'_>) -> Result<Readings, Error> {
    java_producers(turn, 1)
}

pub(super) fn three_producers(turn: &mut Turn<'_>) -> Result<Readings, Error> {
    java_producers(turn, 3)
}

/// Our load generator has the batches in flight that three default producers may have. They would use up a small machine, and it does not.
pub(super) fn thin_producers(turn: &mut Turn<'_>) -> Result<Readings, Error> {
    let topic = turn.new_topic(PARTITIONS)?;
    let place = turn.place(&topic, PARTITIONS);
    let place = Place { connections: PARTITIONS.unsigned_abs(), ..place };
    let bytes = turn.scaled(BACKLOG_RECORDS * RECORD_BYTES);
    let load =
        Produce { batch_bytes: 16 << 10, in_flight: 3 * 5, ..Produce::at_full_speed(place, bytes) };
    sustained(turn, bytes as f64, || Ok((bytes as f64, produce::run(&load)?.elapsed.as_secs_f64())))
}

/// The batches that one default producer has in flight: five requests, each for up to twelve partitions. A lead-in fills the broker's tail,
/// so that the measured part begins and ends with the same work left to do.
pub(super) fn steady(
    turn: &mut Turn<'_>,
    partitions: i32,
    megabytes: u64,
) -> Result<Readings, Error> {
    let topic = turn.new_topic(partitions)?;
    let connections = partitions.min(PARTITIONS).unsigned_abs();
    let place = Place { connections, ..turn.place(&topic, partitions) };
    let send = |megabytes: u64| {
        let load = Produce::at_full_speed(place.clone(), turn.scaled(megabytes * 1_000_000));
        produce::run(&Produce { batch_bytes: 16 << 10, ..load })
    };
    let (lead_in, sent) = (send(megabytes / 2)?, send(megabytes)?);
    Ok(vec![
        (WRITE_RATE, sent.megabytes_per_second()),
        (Figure::new("longest wait, ms", 0), sent.answered_ms(1.0).unwrap_or(f64::NAN)),
        (
            Figure::new("longest wait of the lead-in, ms", 0),
            lead_in.answered_ms(1.0).unwrap_or(f64::NAN),
        ),
    ])
}

/// The topic becomes the turn's backlog, if it has none.
fn java_producers(turn: &mut Turn<'_>, producers: u32) -> Result<Readings, Error> {
    let topic = turn.new_topic(PARTITIONS)?;
    let records = turn.scaled(BACKLOG_RECORDS).div_ceil(producers.into());
    let sending =
        Sending { topic: &topic, records, rate: None, payload: Payload::Text, settings: &[] };
    let (clients, address) = (turn.clients, turn.address());
    let readings = sustained(turn, bytes_of(records * u64::from(producers)), || {
        let sent: Vec<Sent> = thread::scope(|scope| {
            let sending = &sending;
            let start = |number| scope.spawn(move || clients.produce_as(number, address, sending));
            let running: Vec<_> = (0..producers).map(start).collect();
            running
                .into_iter()
                .map(|it| it.join().expect("it returns its errors"))
                .collect::<Result<_, _>>()
        })?;
        let seconds = sent.iter().map(Sent::seconds).fold(0.0, f64::max);
        Ok((bytes_of(sent.iter().map(|it| it.records).sum()), seconds))
    })?;
    turn.backlog.get_or_insert(topic);
    Ok(readings)
}

/// The rate that could go on for ever: its time includes what the disk still has to write when the producers end. `load` writes `bytes`,
/// and returns the bytes and seconds of the part that it has timed.
fn sustained(
    turn: &Turn<'_>,
    bytes: f64,
    load: impl FnOnce() -> Result<(f64, f64), Error>,
) -> Result<Readings, Error> {
    const SYNC_PAUSE: Duration = Duration::from_millis(200);
    let (site, is_ours) = (&turn.contender.site, turn.contender.is_ours);
    // In a long run the kernel writes Kafka's pages while more arrive. In a short one it would leave the disk idle until the end.
    let write_back = |is_over: &AtomicBool| {
        while !is_ours && !is_over.load(Ordering::Relaxed) {
            site.flush()?;
            thread::sleep(SYNC_PAUSE);
        }
        Ok(())
    };
    let produce = || Ok((load()?, Traffic::so_far(site.volume())));
    let (((timed_bytes, seconds), at_end), spent) = turn.writing(|| beside(write_back, produce))?;
    // By bytes and not by the clock, which would count a server's wait for more records.
    let left_bytes = Traffic::so_far(site.volume()).since(at_end).written_bytes;
    let seconds = seconds + left_bytes / SLOW_BYTES_PER_SECOND as f64;
    Ok(vec![
        (Figure { name: "sustained MB/s", ..WRITE_RATE }, timed_bytes / 1e6 / seconds),
        (Figure::new("CPU s/GB", 2), spent.cpu_seconds * 1e9 / bytes),
        (DISK_WRITES, spent.disk.written_bytes / bytes),
    ])
}

/// 40 MB/s are written for two minutes without a consumer. It then reads those records while the producer goes on.
pub(super) fn returning_consumer(turn: &mut Turn<'_>) -> Result<Readings, Error> {
    const RATE: u64 = 40_000;
    const AWAY_SECONDS: u64 = 120;
    const BESIDE_SECONDS: u64 = 20;
    if turn.round.is_none() {
        return Ok(Vec::new());
    }
    let (topic, missed) = (turn.new_topic(PARTITIONS)?, turn.scaled(AWAY_SECONDS * RATE));
    let (clients, address) = (turn.clients, turn.address());
    let produce = |records| {
        let (rate, payload) = (Some(RATE), Payload::Text);
        clients.produce(address, &Sending { topic: &topic, records, rate, payload, settings: &[] })
    };
    let alone = produce(missed)?;
    // The producer reports only the second half of its run.
    let (half, mut seconds) = (turn.scaled(BESIDE_SECONDS * RATE), f64::NAN);
    let read = |_: &AtomicBool| {
        thread::sleep(Duration::from_secs_f64(half as f64 / RATE as f64));
        let started = Instant::now();
        clients.start_kcat(0, address, &topic, missed)?.finish()?;
        seconds = started.elapsed().as_secs_f64();
        Ok(())
    };
    let before = Traffic::so_far(turn.contender.site.volume());
    let disturbed = beside(read, || produce(2 * half))?;
    let read_bytes = Traffic::so_far(turn.contender.site.volume()).since(before).read_bytes;
    Ok(vec![
        (Figure::new("seconds to read what it missed", 1), seconds),
        (DISK_READS, read_bytes / bytes_of(missed)),
        (Figure::new("producer's p99 ms alone", 0), alone.p99_ms),
        (Figure::new("producer's p99 ms beside it", 0), disturbed.p99_ms),
    ])
}
