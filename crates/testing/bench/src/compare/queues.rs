//! Share groups, worked off by Kafka's own tool.
//!
//! The tool's rate includes the wait for a first assignment, which takes Kafka a heartbeat interval. So the rate here is that of the
//! group's acknowledged offsets, over the middle of the backlog.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use thalweg_kafka::messages::describe_share_group_offsets::AskedGroup;
use thalweg_kafka::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, FindCoordinatorRequest,
    FindCoordinatorResponse,
};

use super::cases::beside;
use super::clients::{Payload, Sending};
use super::table::{Figure, Readings};
use super::turn::Turn;
use crate::error::Error;
use crate::kafka::{self, Connection, Resource};

const PARTITIONS: i32 = 16;
const WORKERS: u32 = 8;
const RECORDS: u64 = 600_000;
/// Of the backlog. Before it the client compiles itself, and after it some partitions are done.
const MEASURED_PERCENT: Range<u64> = 20..95;
const LOOK_PAUSE: Duration = Duration::from_millis(50);

const RATE: Figure = Figure::new("thousand records/s", 0);
const CPU: Figure = Figure::new("CPU s per million", 2);

pub(super) fn with_and_without_order(turn: &mut Turn<'_>) -> Result<Readings, Error> {
    let topic = fill(turn)?;
    let [rate, cpu] = measure(turn, &topic, false)?;
    let mut readings = vec![(RATE, rate), (CPU, cpu)];
    if turn.contender.is_ours {
        readings.push((
            Figure::new("rate with order by key ÷ without", 2),
            measure(turn, &topic, true)?[0] / rate,
        ));
    }
    Ok(readings)
}

fn fill(turn: &mut Turn<'_>) -> Result<String, Error> {
    let (topic, records) = (turn.new_topic(PARTITIONS)?, turn.scaled(RECORDS));
    let settings = &["batch.size=65536", "linger.ms=20"];
    let sending =
        Sending { topic: &topic, records, rate: None, payload: Payload::KeyedText, settings };
    turn.writing(|| turn.clients.produce(turn.address(), &sending))?;
    Ok(topic)
}

/// Returns the figures [`RATE`] and [`CPU`]. The rate is not a number if the run was too short for two looks.
fn measure(turn: &Turn<'_>, topic: &str, is_ordered: bool) -> Result<[f64; 2], Error> {
    let (address, records) = (turn.address(), turn.scaled(RECORDS));
    let group = format!("{topic}-{is_ordered}");
    kafka::set_config(address, Resource::Group(&group), "share.auto.offset.reset", "earliest")?;
    if is_ordered {
        kafka::set_config(address, Resource::Group(&group), "thalweg.share.order", "key")?;
    }
    let mut looks = Vec::new();
    let watch = |is_over: &AtomicBool| {
        let mut coordinator = coordinator_of(address, &group)?;
        while !is_over.load(Ordering::Relaxed) {
            looks.push((finished(&mut coordinator, &group)?, Instant::now()));
            thread::sleep(LOOK_PAUSE);
        }
        Ok(())
    };
    let ((), spent) = turn.reading(|| {
        beside(watch, || turn.clients.work_off(address, (&group, topic), records, WORKERS))
    })?;
    let reached = |percent| looks.iter().find(|(finished, _)| *finished >= records * percent / 100);
    let rate = reached(MEASURED_PERCENT.start).zip(reached(MEASURED_PERCENT.end));
    let rate = rate.map_or(f64::NAN, |(first, last)| {
        (last.0 - first.0) as f64 / 1e3 / (last.1 - first.1).as_secs_f64()
    });
    Ok([rate, spent.cpu_seconds * 1e6 / records as f64])
}

fn coordinator_of(address: SocketAddr, group: &str) -> Result<Connection, Error> {
    let mut connection = Connection::open(address)?;
    for _ in 0..600 {
        let found: FindCoordinatorResponse = connection
            .ask(3, FindCoordinatorRequest { key: group.into(), ..Default::default() })?;
        if let (0, Ok(port)) = (found.error_code, u16::try_from(found.port)) {
            return Connection::open(SocketAddr::new(address.ip(), port));
        }
        thread::sleep(LOOK_PAUSE);
    }
    Err(Error::Malformed("the group has no coordinator"))
}

/// The records before the oldest unfinished one, in all partitions together.
fn finished(coordinator: &mut Connection, group: &str) -> Result<u64, Error> {
    let groups = vec![AskedGroup { group_id: group.into(), topics: None }];
    let answer: DescribeShareGroupOffsetsResponse =
        coordinator.ask(0, DescribeShareGroupOffsetsRequest { groups })?;
    let partitions =
        answer.groups.iter().flat_map(|group| &group.topics).flat_map(|topic| &topic.partitions);
    Ok(partitions.map(|partition| partition.start_offset.max(0).cast_unsigned()).sum())
}
