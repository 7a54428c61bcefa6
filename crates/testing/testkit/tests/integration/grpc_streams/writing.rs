//! Writers that send one small record in each request, as fast as their library lets them.

use std::thread;
use std::time::{Duration, Instant};

use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator as _, assert_in_time};

use super::doors::Way;
use super::programs::{Log, Program};
use super::{cluster, expect_all, gateways, start_case};

const RECORDS: usize = 100_000;

/// A request has a value of 20 bytes, a topic's name of 9, 8 bytes of protobuf around them, and gRPC's prefix of 5.
const REQUEST_BYTES: usize = 42;

/// Four writers and the unoptimised server need less than one core at this rate, so it is the quota that holds them back.
const QUOTA_RECORDS_PER_SECOND: usize = 500;

/// Returns how long the writing took.
fn write_and_read_back(
    cluster: &Cluster,
    gateway: Party,
    way: Way,
    program: Program,
    count: usize,
) -> Duration {
    let (topic, door) = (gateway.to_string(), way.open(cluster, gateway));
    cluster.ok(&format!("topic create {topic} --partitions 1"));
    let began = Instant::now();
    program.write(door.address, &topic, count);
    let took = began.elapsed();
    program.read(door.address, Log { topic: &topic, count, record_bytes: 20 }, None, "0");
    assert_eq!(cluster.end_offset(&topic, 0), i64::try_from(count).unwrap());
    took
}

/// The writers take turns, because each would slow the others down.
fn at_full_speed(way: Way) {
    if !way.is_installed() || !Program::ALL.into_iter().all(Program::is_installed) {
        return;
    }
    let Some(cluster) = &cluster(Program::ALL.len()) else { return };
    thread::scope(|scope| {
        expect_all(Program::ALL.into_iter().zip(gateways()).map(|(program, gateway)| {
            start_case(scope, format!("{program:?}"), move || {
                write_and_read_back(cluster, gateway, way, program, RECORDS);
            })
        }));
    });
}

/// With `is_timed`, which only `make soak` asks for, the writers must also come near their quota.
fn under_a_quota(
    cases: &[(Way, Program)],
    count: usize,
    records_per_second: usize,
    is_timed: bool,
) {
    if !cases.iter().all(|(way, program)| way.is_installed() && program.is_installed()) {
        return;
    }
    let Some(cluster) = &cluster(cases.len()) else { return };
    let rate = records_per_second * REQUEST_BYTES;
    cluster.ok(&format!("quota set --for-user ANONYMOUS producer_byte_rate={rate}"));
    let implied = Duration::from_secs((count / records_per_second) as u64);
    thread::scope(|scope| {
        let start = |(&(way, program), gateway)| {
            start_case(scope, format!("{way:?} {program:?}"), move || {
                let took = write_and_read_back(cluster, gateway, way, program, count);
                let times = format!("it took {took:?}, and the quota implies {implied:?}");
                // A client starts with a second of its rate in hand.
                assert!(took > implied * 9 / 10, "{times}");
                // A slow machine alone would also make it take that long.
                let exceeded = r#"thalweg_quota_exceeded_total{quota="producer_byte_rate"}"#;
                assert_in_time!(cluster.metric(gateway, exceeded) > 0.0, "no throttle: {times}");
                assert_in_time!(
                    !is_timed || took < implied * 5 / 4 + Duration::from_secs(20),
                    "{times}"
                );
            })
        };
        expect_all(cases.iter().zip(gateways()).map(start).collect::<Vec<_>>());
    });
}

fn all_under_a_quota(way: Way) {
    under_a_quota(
        &Program::ALL.map(|program| (way, program)),
        RECORDS,
        QUOTA_RECORDS_PER_SECOND,
        true,
    );
}

/// The requests of each stream exceed 1 MiB, which is nginx's default limit for a body.
#[test]
fn a_go_writer_is_only_slowed_down_by_a_quota_also_behind_nginx() {
    under_a_quota(&[(Way::Direct, Program::Go), (Way::Nginx, Program::Go)], 26_000, 1300, false);
}

#[test]
#[ignore = "writes 400,000 requests; part of make soak"]
fn at_full_speed_directly() {
    at_full_speed(Way::Direct);
}

#[test]
#[ignore = "writes 400,000 requests; part of make soak"]
fn at_full_speed_through_the_edge() {
    at_full_speed(Way::Edge);
}

#[test]
#[ignore = "writes 400,000 requests; part of make soak"]
fn at_full_speed_behind_nginx() {
    at_full_speed(Way::Nginx);
}

#[test]
#[ignore = "takes four minutes; part of make soak"]
fn under_a_quota_directly() {
    all_under_a_quota(Way::Direct);
}

#[test]
#[ignore = "takes four minutes; part of make soak"]
fn under_a_quota_through_the_edge() {
    all_under_a_quota(Way::Edge);
}

#[test]
#[ignore = "takes four minutes; part of make soak"]
fn under_a_quota_behind_nginx() {
    all_under_a_quota(Way::Nginx);
}
