//! The cases, in the order they run, and the figures that each reports.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use super::ceilings::Ceiling;
use super::clients::{Payload, RECORD_BYTES, Sending};
use super::table::{Figure, Readings};
use super::turn::{Spent, Turn};
use super::{Stage, cloud_volume, queues, touch};
use crate::error::Error;
use crate::system::Process;
use crate::{Fetch, Produce, fetch, produce};

pub(super) const PARTITIONS: i32 = 12;
pub(super) const BACKLOG_RECORDS: u64 = 1_500_000;

/// 10 MB/s.
const LIVE_RECORDS_PER_SECOND: u64 = 10_000;
const LIVE_SECONDS: u64 = 6;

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

#[derive(derive_more::Display)]
#[display("{name}")]
pub(super) struct Case {
    pub(super) group: Group,
    pub(super) name: &'static str,
    /// Returns nothing for a system that the case is not about.
    pub(super) run: fn(&mut Turn<'_>) -> Result<Readings, Error>,
}

pub(super) fn all() -> Vec<Case> {
    let [tail, backlog, queue, many] = ["a live reader", "backlog", "queue", "many partitions"]
        .map(|title| Group { title, stage: Stage::FastDisk });
    let slow = Group { title: "disk of 125 MB/s", stage: Stage::SlowDisk };
    let [base, larger] = [125_000_000, 250_000_000]
        .map(|limit| Group { title: "model volume", stage: Stage::ModelVolume(limit) });
    let case = |group, name, run| Case { group, name, run };
    vec![
        case(tail, "10 MB/s, 1 live reader", live),
        case(backlog, "full speed, defaults", write_backlog),
        case(backlog, "backlog, 1 kcat", |turn| kcats(turn, 1)),
        case(backlog, "backlog, 4 kcats", |turn| kcats(turn, 4)),
        case(queue, "queue, 16 partitions, 8 workers", queues::with_and_without_order),
        // The last on its servers, because its topic stays.
        case(many, "1,000 partitions, one at a time", many_partitions),
        // A group of its own, because a virtual machine's disk stalls while the memory of large deleted topics goes back to the host.
        case(
            Group { title: "a live reader", ..slow },
            "slow disk, 10 MB/s and a live reader",
            live,
        ),
        case(slow, "slow disk, defaults", cloud_volume::one_producer),
        case(slow, "slow disk, one kcat", |turn| kcats(turn, 1)),
        case(slow, "slow disk, four kcats", |turn| kcats(turn, 4)),
        case(slow, "slow disk, three producers", cloud_volume::three_producers),
        case(slow, "slow disk, thin producers", cloud_volume::thin_producers),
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

fn live(turn: &mut Turn<'_>) -> Result<Readings, Error> {
    let topic = turn.new_topic(PARTITIONS)?;
    let records = turn.scaled(LIVE_SECONDS * LIVE_RECORDS_PER_SECOND);
    let rate = Some(LIVE_RECORDS_PER_SECOND);
    let sending = Sending { topic: &topic, records, rate, payload: Payload::Random, settings: &[] };
    let (sent, spent) = turn.writing(|| {
        let readers = start_kcats(turn, &topic, records, 1)?;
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

fn write_backlog(turn: &mut Turn<'_>) -> Result<Readings, Error> {
    let (topic, records) = (turn.new_topic(PARTITIONS)?, turn.scaled(BACKLOG_RECORDS));
    let sending =
        Sending { topic: &topic, records, rate: None, payload: Payload::Random, settings: &[] };
    touch(records * RECORD_BYTES);
    let (sent, spent) = turn.writing(|| turn.clients.produce(turn.address(), &sending))?;
    turn.backlog = Some(topic);
    Ok(vec![
        (WRITE_RATE, sent.megabytes_per_second()),
        (WRITE_CPU, spent.cpu_seconds * 1e9 / bytes_of(records)),
        (DISK_WRITES, spent.disk.written_bytes / bytes_of(records)),
        (RESIDENT, mebibytes(turn.contender.resident_bytes())),
    ])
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
    let ((), spent) = turn.reading(|| finish(start_kcats(turn, &topic, records, count)?))?;
    Ok(delivered(bytes_of(records) * count as f64, &spent))
}

/// Each reads all the records.
fn start_kcats(
    turn: &Turn<'_>,
    topic: &str,
    records: u64,
    count: usize,
) -> Result<Vec<Process>, Error> {
    (0..count)
        .map(|number| turn.clients.start_kcat(number, turn.address(), topic, records))
        .collect()
}

fn finish(readers: Vec<Process>) -> Result<(), Error> {
    readers.into_iter().try_for_each(|reader| reader.finish().map(drop))
}

fn delivered(bytes: f64, spent: &Spent) -> Readings {
    vec![
        (READ_RATE, bytes / 1e6 / spent.seconds),
        (READ_CPU, spent.cpu_seconds * 1e9 / bytes),
        (DISK_READS, spent.disk.read_bytes / bytes),
    ]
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

/// Each fetch names one partition, so no server can know what comes next. All rounds read the same topic, because Kafka takes longer to
/// make and delete it than any other case takes to run.
fn many_partitions(turn: &mut Turn<'_>) -> Result<Readings, Error> {
    const MANY: i32 = 1000;
    const TOPIC: &str = "many";
    let place = if turn.round.is_some() {
        turn.place(TOPIC, MANY)
    } else {
        // The warm-up makes the same requests to a topic with few partitions, so that it burdens no earlier case.
        let topic = turn.new_topic(PARTITIONS)?;
        turn.place(&topic, PARTITIONS)
    };
    if turn.round == Some(0) {
        turn.contender.server.make_topic(TOPIC, MANY)?;
    }
    if turn.round.is_none_or(|round| round == 0) {
        let producing = Produce::at_full_speed(place.clone(), turn.scaled(512 << 20));
        turn.writing(|| produce::run(&producing))?;
    }
    let fetching = Fetch { place, output: None, fetch_bytes: 4 << 20 };
    let (fetched, spent) = turn.reading(|| fetch::run(&fetching))?;
    // Asking for the ends of so many partitions is not part of the rate.
    let seconds = fetched.elapsed.as_secs_f64();
    Ok(delivered(fetched.tally.bytes as f64, &Spent { seconds, ..spent }))
}

fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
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
