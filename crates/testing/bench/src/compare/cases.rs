//! The cases, in the order they run, and the figures that each reports.

use std::fmt;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use rustix::process::setpriority_process;

use super::ceilings::Ceiling;
use super::clients::{Payload, RECORD_BYTES, Sending};
use super::disk;
use super::table::{Figure, Readings};
use super::turn::{Spent, Turn};
use super::{Stage, cloud_volume, queues, touch};
use crate::error::Error;
use crate::system::Process;
use crate::{Fetch, Place, Produce, connections, fetch, kafka, produce};

pub(super) const PARTITIONS: i32 = 12;
const FEW_PARTITIONS: i32 = 3;
pub(super) const BACKLOG_RECORDS: u64 = 1_500_000;

/// 10 MB/s.
const LIVE_RECORDS_PER_SECOND: u64 = 10_000;
const LIVE_SECONDS: u64 = 6;

pub(super) const LARGE_BATCHES: &[&str] = &["batch.size=262144", "linger.ms=5"];

pub(super) const WRITE_RATE: Figure = Figure::new("MB/s", 0).under(Ceiling::Write);
const READ_RATE: Figure = Figure::new("MB/s", 0).under(Ceiling::Read);
const WRITE_CPU: Figure = Figure::new("CPU s/GB", 2).under(Ceiling::ReceivingCpu);
const READ_CPU: Figure = Figure::new("CPU s/GB", 2).under(Ceiling::SendingCpu);
pub(super) const DISK_WRITES: Figure = Figure::new("disk bytes written per byte", 2);
pub(super) const DISK_READS: Figure = Figure::new("disk bytes read per byte", 2);
const RESIDENT: Figure = Figure::new("resident MiB, without the page cache", 0);

/// Cases that share their turns and a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) title: &'static str,
    pub(super) stage: Stage,
}

pub(super) struct Case {
    pub(super) group: Group,
    pub(super) name: &'static str,
    /// Returns nothing for a system that the case is not about.
    pub(super) run: fn(&mut Turn<'_>) -> Result<Readings, Error>,
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

pub(super) fn all() -> Vec<Case> {
    let one = |title| Group { title, stage: Stage::OneNode };
    let (tail, backlog, batches) = (one("live readers"), one("backlog"), one("batches"));
    let many = one("many partitions");
    let three = Group { title: "three nodes", stage: Stage::ThreeNodes };
    let slow = Group { title: "disk of 125 MB/s", stage: Stage::SlowDisk };
    let [base, larger] = [125_000_000, 250_000_000]
        .map(|limit| Group { title: "model volume", stage: Stage::ModelVolume(limit) });
    let case = |group, name, run| Case { group, name, run };
    vec![
        case(tail, "10 MB/s, 1 live reader", |turn| live(turn, 1)),
        case(tail, "10 MB/s, 8 live readers", |turn| live(turn, 8)),
        case(backlog, "full speed, defaults", write_backlog),
        case(backlog, "backlog, 1 kcat", |turn| kcats(turn, 1)),
        case(backlog, "backlog, 4 kcats", |turn| kcats(turn, 4)),
        case(backlog, "backlog, 16 kcats", many_kcats),
        case(backlog, "backlog, Java consumer", java_consumer),
        case(backlog, "backlog, 1 thin reader", |turn| thin_readers(turn, 1)),
        case(backlog, "backlog, 4 thin readers", |turn| thin_readers(turn, 4)),
        case(backlog, "producer beside a cold reader", cold_reader),
        case(batches, "full speed, lz4", |turn| {
            Ok(full_speed(turn, PARTITIONS, 400_000, Payload::Text, &["compression.type=lz4"])?.1)
        }),
        case(batches, "full speed, large batches", |turn| {
            Ok(full_speed(turn, FEW_PARTITIONS, 600_000, Payload::Text, LARGE_BATCHES)?.1)
        }),
        case(one("queues"), "queue, 1 partition, 1 worker", |turn| queues::work_off(turn, 1, 1)),
        case(one("queues"), "queue, 16 partitions, 8 workers", queues::with_and_without_order),
        case(one("queues"), "queue, 64 partitions, 32 workers", |turn| {
            queues::work_off(turn, 64, 32)
        }),
        // The last on its servers, because their topic stays.
        case(many, "1,000 partitions, 1 kcat", many_partitions_together),
        case(many, "1,000 partitions, one at a time", many_partitions_in_turn),
        case(three, "10 MB/s, three replicas", |turn| live(turn, 1)),
        case(three, "queue, three replicas, 16 partitions, 8 workers", |turn| {
            queues::work_off(turn, 16, 8)
        }),
        // A group of its own, because a virtual machine's disk stalls while the memory of large deleted topics goes back to the host.
        case(
            Group { title: "a live reader", ..slow },
            "slow disk, 10 MB/s and a live reader",
            |turn| live(turn, 1),
        ),
        case(slow, "slow disk, defaults", cloud_volume::one_producer),
        case(slow, "slow disk, one kcat", |turn| kcats(turn, 1)),
        case(slow, "slow disk, four kcats", |turn| kcats(turn, 4)),
        case(slow, "slow disk, three producers", cloud_volume::three_producers),
        case(slow, "slow disk, thin producers", cloud_volume::thin_producers),
        case(slow, "slow disk, large batches", cloud_volume::large_batches),
        // A group of its own, so that the other topics have left the disk.
        case(
            Group { title: "a consumer that returns", ..slow },
            "slow disk, away for two minutes",
            cloud_volume::returning_consumer,
        ),
        case(base, "volume of 125 MB/s, 1 partition", |turn| cloud_volume::steady(turn, 1, 100)),
        case(base, "volume of 125 MB/s, 1,000 partitions", |turn| {
            cloud_volume::steady(turn, 1000, 800)
        }),
        case(larger, "volume of 250 MB/s, 1,000 partitions", |turn| {
            cloud_volume::steady(turn, 1000, 1000)
        }),
    ]
}

fn live(turn: &mut Turn<'_>, reader_count: u32) -> Result<Readings, Error> {
    let topic = turn.new_topic(PARTITIONS)?;
    let records = turn.scaled(LIVE_SECONDS * LIVE_RECORDS_PER_SECOND);
    let rate = Some(LIVE_RECORDS_PER_SECOND);
    let sending = Sending { topic: &topic, records, rate, payload: Payload::Random, settings: &[] };
    let (sent, spent) = turn.writing(|| {
        let readers = start_kcats(turn, &topic, &vec![(None, records); reader_count as usize])?;
        let sent = turn.clients.produce(turn.address(), &sending)?;
        finish(readers).map(|()| sent)
    })?;
    Ok(vec![
        // Below 10, the system did not keep up, and its latency is that of a queue.
        (Figure::new("MB/s", 1), sent.megabytes_per_second()),
        (Figure::new("CPU s/GB produced", 1), spent.cpu_seconds * 1e9 / bytes_of(records)),
        (Figure::new("producer's p99 ms", 0), sent.p99_ms),
    ])
}

/// Also returns the topic.
fn full_speed(
    turn: &mut Turn<'_>,
    partitions: i32,
    records: u64,
    payload: Payload,
    settings: &[&str],
) -> Result<(String, Readings), Error> {
    let (topic, records) = (turn.new_topic(partitions)?, turn.scaled(records));
    let sending = Sending { topic: &topic, records, rate: None, payload, settings };
    touch(records * RECORD_BYTES);
    let (sent, spent) = turn.writing(|| turn.clients.produce(turn.address(), &sending))?;
    let readings = vec![
        (WRITE_RATE, sent.megabytes_per_second()),
        (WRITE_CPU, spent.cpu_seconds * 1e9 / bytes_of(records)),
        (DISK_WRITES, spent.disk.written_bytes / bytes_of(records)),
        (RESIDENT, mebibytes(turn.contender.resident_bytes())),
    ];
    Ok((topic, readings))
}

fn write_backlog(turn: &mut Turn<'_>) -> Result<Readings, Error> {
    let (topic, readings) = full_speed(turn, PARTITIONS, BACKLOG_RECORDS, Payload::Random, &[])?;
    turn.backlog = Some(topic);
    Ok(readings)
}

/// The topic and its number of records. Written now if the case that writes it was not selected.
fn backlog(turn: &mut Turn<'_>) -> Result<(String, u64), Error> {
    if turn.backlog.is_none() {
        write_backlog(turn)?;
    }
    Ok((turn.backlog.clone().expect("it is written"), turn.scaled(BACKLOG_RECORDS)))
}

fn kcats(turn: &mut Turn<'_>, count: usize) -> Result<Readings, Error> {
    let (topic, records) = backlog(turn)?;
    read_with_kcats(turn, &topic, &vec![(None, records); count])
}

/// Four readers on each of four partitions. That bounds their time and memory, where a short queue would not: kcat pauses for a second
/// when its queue is full.
fn many_kcats(turn: &mut Turn<'_>) -> Result<Readings, Error> {
    let (topic, _) = backlog(turn)?;
    let mut connection = kafka::Connection::open(turn.address())?;
    let mut parts = Vec::new();
    for partition in 0..4 {
        parts.extend([(Some(partition), connection.end_of(&topic, partition)?.unsigned_abs()); 4]);
    }
    parts.retain(|(_, records)| *records > 0);
    read_with_kcats(turn, &topic, &parts)
}

/// What one kcat reads: a partition or all of them, and how many records.
type Part = (Option<i32>, u64);

fn read_with_kcats(turn: &Turn<'_>, topic: &str, parts: &[Part]) -> Result<Readings, Error> {
    let ((), spent) = turn.reading(|| finish(start_kcats(turn, topic, parts)?))?;
    let mut readings = delivered(bytes_of(parts.iter().map(|part| part.1).sum()), &spent);
    readings.push((RESIDENT, mebibytes(turn.contender.resident_bytes())));
    Ok(readings)
}

fn start_kcats(turn: &Turn<'_>, topic: &str, parts: &[Part]) -> Result<Vec<Process>, Error> {
    let start = |(number, &(partition, records)): (usize, &Part)| {
        turn.clients.start_kcat(number, turn.address(), topic, partition, records)
    };
    parts.iter().enumerate().map(start).collect()
}

fn finish(readers: Vec<Process>) -> Result<(), Error> {
    readers.into_iter().try_for_each(|reader| reader.finish().map(drop))
}

fn java_consumer(turn: &mut Turn<'_>) -> Result<Readings, Error> {
    let (topic, records) = backlog(turn)?;
    let (seconds, spent) =
        turn.reading(|| turn.clients.consume(turn.address(), &topic, records))?;
    Ok(delivered(bytes_of(records), &Spent { seconds, ..spent }))
}

/// Each reads the whole backlog with our load generator, which costs so little that the server is the limit.
fn thin_readers(turn: &mut Turn<'_>, count: u32) -> Result<Readings, Error> {
    let (topic, records) = backlog(turn)?;
    let fetching = fetching(turn.place(&topic, PARTITIONS));
    let (_, spent) = turn.reading(|| {
        connections::run(count, None, |_, start| {
            start.go();
            Ok(fetch::run(&fetching)?.tally)
        })
    })?;
    Ok(delivered(bytes_of(records) * f64::from(count), &spent))
}

fn delivered(bytes: f64, spent: &Spent) -> Readings {
    vec![
        (READ_RATE, bytes / 1e6 / spent.seconds),
        (READ_CPU, spent.cpu_seconds * 1e9 / bytes),
        (DISK_READS, spent.disk.read_bytes / bytes),
    ]
}

/// The producer sends one record at a time. The reader's files are dropped from the page cache, so that it is cold for Kafka too.
fn cold_reader(turn: &mut Turn<'_>) -> Result<Readings, Error> {
    const RATE: u64 = 500 * RECORD_BYTES;
    const LOWEST_PRIORITY: i32 = 19;
    let ((cold, _), topic) = (backlog(turn)?, turn.new_topic(1)?);
    let watched = Produce {
        batch_bytes: RECORD_BYTES as u32,
        rate: Some(RATE),
        ..Produce::at_full_speed(turn.place(&topic, 1), turn.scaled(2 * RATE))
    };
    let p99_ms = || Ok::<_, Error>(produce::run(&watched)?.answered_ms(0.99).unwrap_or(f64::NAN));
    let place = turn.place(&cold, 1);
    let directories = turn.contender.site.directories_of(&cold);
    disk::drop_from_page_cache(&directories)?;
    let alone = p99_ms()?;
    let mut bytes = 0;
    let read = |is_over: &AtomicBool| {
        // The reader stands for another machine, so its own computing must not delay the producer. Its threads inherit this.
        setpriority_process(None, LOWEST_PRIORITY).map_err(io::Error::from)?;
        for partition in (0..PARTITIONS).cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
            bytes += fetch::run(&fetching(Place { partition, ..place.clone() }))?.tally.bytes;
            if partition == PARTITIONS - 1 {
                disk::drop_from_page_cache(&directories)?;
            }
        }
        Ok(())
    };
    let (disturbed, spent) = turn.reading(|| beside(read, p99_ms))?;
    // Nothing empties Thalweg's backlog cache from outside.
    if spent.disk.read_bytes < bytes as f64 / 2.0 {
        eprintln!("warning: the reader was not cold; add --set broker.backlog_cache_bytes_max=0");
        return Ok(Vec::new());
    }
    Ok(vec![
        (Figure::new("p99 ms alone", 2), alone),
        (Figure::new("p99 ms beside the reader", 2), disturbed),
        (Figure::new("p99 beside ÷ alone", 2), disturbed / alone),
        (Figure { name: "reader's MB/s", ..READ_RATE }, bytes as f64 / 1e6 / spent.seconds),
        (DISK_READS, spent.disk.read_bytes / bytes as f64),
    ])
}

/// Runs `background` on a thread of its own, and tells it when `work` is over.
pub(super) fn beside<T>(
    background: impl FnOnce(&AtomicBool) -> Result<(), Error> + Send,
    work: impl FnOnce() -> Result<T, Error>,
) -> Result<T, Error> {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let running = scope.spawn(|| background(&is_over));
        let outcome = work();
        is_over.store(true, Ordering::Relaxed);
        running.join().expect("it returns its errors").and(outcome)
    })
}

/// A topic of 1,000 partitions and its number of records; `None` in the warm-up, so that it burdens no earlier case. All rounds read the
/// same one, because Kafka takes longer to make and delete it than any other case takes to run.
fn many_partitions(turn: &mut Turn<'_>) -> Result<Option<(Place, u64)>, Error> {
    const MANY: i32 = 1000;
    const TOPIC: &str = "many";
    let place = turn.place(TOPIC, MANY);
    if turn.round.is_some() && turn.contender.many_partitions_records.is_none() {
        turn.contender.servers.make_topic(TOPIC, MANY)?;
        let producing = Produce::at_full_speed(place.clone(), turn.scaled(512 << 20));
        let (produced, _) = turn.writing(|| produce::run(&producing))?;
        turn.contender.many_partitions_records = Some(produced.tally.records);
    }
    Ok(turn.contender.many_partitions_records.map(|records| (place, records)))
}

/// Each fetch names all partitions, as a consumer's does.
fn many_partitions_together(turn: &mut Turn<'_>) -> Result<Readings, Error> {
    let Some((place, records)) = many_partitions(turn)? else { return Ok(Vec::new()) };
    read_with_kcats(turn, &place.topic, &[(None, records)])
}

/// Each fetch names one partition, so no server can know what comes next.
fn many_partitions_in_turn(turn: &mut Turn<'_>) -> Result<Readings, Error> {
    let Some((place, _)) = many_partitions(turn)? else {
        // The warm-up makes the same requests to a topic with few partitions.
        let topic = turn.new_topic(PARTITIONS)?;
        let place = turn.place(&topic, PARTITIONS);
        produce::run(&Produce::at_full_speed(place.clone(), turn.scaled(512 << 20)))?;
        return fetch::run(&fetching(place)).map(|_| Vec::new());
    };
    let (fetched, spent) = turn.reading(|| fetch::run(&fetching(place)))?;
    // Asking for the ends of so many partitions is not part of the rate.
    let seconds = fetched.elapsed.as_secs_f64();
    Ok(delivered(fetched.tally.bytes as f64, &Spent { seconds, ..spent }))
}

fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

fn fetching(place: Place) -> Fetch {
    Fetch { place, output: None, fetch_bytes: 4 << 20 }
}

/// Of their values, before compression.
pub(super) fn bytes_of(records: u64) -> f64 {
    (records * RECORD_BYTES) as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::select;

    #[test]
    fn each_case_can_be_selected_alone() {
        for case in all() {
            assert_eq!(select(all(), &[case.name.to_owned()]).unwrap().len(), 1, "{case}");
        }
    }
}
