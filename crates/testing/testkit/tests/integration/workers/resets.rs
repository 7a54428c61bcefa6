//! `group reset --running` on real clients that commit as they do by default.
//!
//! The members are slow, and each reset takes them to another stretch of a long backlog. So every
//! offset that is read or committed shows which reset it follows.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::process::Stdio;
use std::thread;
use std::time::{Duration, Instant};

use thalweg_testkit::members::{Member, What};
use thalweg_testkit::{Client, Library, Operator as _, Server, Watched, wait_until};

use super::processor::GROUP;
use super::{SETTINGS, offsets, run};

const LIBRARIES: [Library; 4] =
    [Library::Java, Library::Librdkafka, Library::FranzGo, Library::PythonGrpc];

/// A member needs 100 seconds for a stretch.
const RECORD_MS: &str = "20";
const STRETCH: i64 = 5_000;
/// Where the group begins, and where it is reset to: back, and then forward.
const STARTS: [i64; 3] = [STRETCH + 7, 7, 2 * STRETCH + 7];

/// How often every library commits by default.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// The partitions and offsets that a member has read, in its order.
fn read(member: &Member) -> Vec<(i32, i64)> {
    let events = member.events().into_iter();
    events
        .filter_map(|it| if let What::Got(at) = it.what { Some((it.partition, at)) } else { None })
        .collect()
}

/// The index of the start that an offset follows.
fn stretch_of(offset: i64) -> Option<usize> {
    STARTS.iter().position(|start| (*start..start + STRETCH).contains(&offset))
}

fn is_reset_back_and_forward(libraries: &[Library], strategy: &str) {
    let test = format!("workers::resets of {libraries:?}, {strategy}");
    let clients: Option<Vec<_>> = libraries.iter().map(|it| Client::find(*it, &test)).collect();
    let Some(clients) = clients else { return };
    let Some(server) = Server::start_with(&test, &SETTINGS) else { return };
    // One partition each, because a slow member would not get to its second.
    server.ok(&format!("topic create orders --partitions {}", clients.len()));
    for partition in 0..clients.len() {
        let backlog = "order\n".repeat(3 * STRETCH as usize);
        run(&server, &format!("produce orders --partition {partition}"), backlog).expect_success();
    }
    let mut writer = Watched::start(server.command_of("produce orders").stdin(Stdio::piped()));
    let arrivals = writer.child.stdin.as_mut().expect("it is piped");
    server.ok(&format!("group reset {GROUP} --topic orders --to {}", STARTS[0]));
    let join = |client: &Client| {
        let is_grpc = client.library() == Library::PythonGrpc;
        let address = if is_grpc { server.grpc() } else { server.kafka() };
        let mut command = client.command(address, "group", &["orders", GROUP, strategy]);
        command.env("CLIENT_RECORD_MS", RECORD_MS);
        Member::join_by(command)
    };
    let mut members = Vec::from_iter(clients.iter().map(join));

    for (stretch, start) in STARTS.into_iter().enumerate() {
        if stretch == 2 && members.len() == 1 {
            // Its next commit then tends to come before the heartbeat that tells it of the reset.
            thread::sleep(COMMIT_INTERVAL - Duration::from_millis(300));
        }
        if stretch > 0 {
            server.ok(&format!("group reset {GROUP} --running --to {start}"));
        }
        let is_here = |offset: i64| stretch_of(offset) == Some(stretch);
        wait_until(&format!("{test}: all read and commit from {start} on"), || {
            writeln!(arrivals, "order").expect("the writer runs");
            let committed = offsets(&server);
            assert!(committed.iter().all(|it| is_here(*it)), "{test}: {committed:?} from {start}");
            committed.iter().all(|offset| *offset > start)
                && members.iter().all(|it| read(it).last().is_some_and(|last| is_here(last.1)))
        });
    }

    // At the end of the log, no new record replaces an offset that a library has kept for a commit.
    drop(writer.child.stdin.take());
    assert!(writer.wait_end().success());
    server.ok(&format!("group reset {GROUP} --running --to latest"));
    let ends = Vec::from_iter((0..members.len() as i32).map(|it| server.end_offset("orders", it)));
    let began = Instant::now();
    while began.elapsed() < COMMIT_INTERVAL + Duration::from_secs(2) {
        assert_eq!(offsets(&server), ends, "{test}");
        thread::sleep(Duration::from_millis(500));
    }
    members.iter_mut().for_each(Member::leave);
    assert_eq!(offsets(&server), ends, "{test}: after the members have left");

    for (library, member) in libraries.iter().zip(&members) {
        let stretches = read(member).into_iter().map(|(_, offset)| stretch_of(offset));
        assert!(stretches.is_sorted(), "{test}: {library:?} returns to an old position");
    }
    let all = BTreeSet::from_iter(members.iter().flat_map(read));
    for &(partition, offset) in &all {
        let follows = STARTS.contains(&offset) || all.contains(&(partition, offset - 1));
        assert!(follows, "{test}: partition {partition} is read from {offset}");
    }
}

#[test]
fn a_classic_group_of_four_libraries_is_reset_while_it_runs() {
    is_reset_back_and_forward(&LIBRARIES, "range");
}

#[test]
fn a_consumer_group_of_four_libraries_is_reset_while_it_runs() {
    is_reset_back_and_forward(&LIBRARIES, "consumer");
}

/// Alone, a member gets its own partition back, and may still have a position or an offset for it.
fn each_is_reset_alone(libraries: &[Library], strategy: &str) {
    thread::scope(|scope| {
        for library in libraries {
            scope.spawn(move || is_reset_back_and_forward(&[*library], strategy));
        }
    });
}

#[test]
#[ignore = "starts a server for each library; part of make soak"]
fn each_library_alone_is_reset_with_range() {
    each_is_reset_alone(&LIBRARIES, "range");
}

#[test]
#[ignore = "starts a server for each library; part of make soak"]
fn each_library_alone_is_reset_with_cooperative_sticky() {
    each_is_reset_alone(&Library::ALL, "cooperative-sticky");
}

#[test]
#[ignore = "starts a server for each library; part of make soak"]
fn each_library_alone_is_reset_in_the_consumer_protocol() {
    each_is_reset_alone(&LIBRARIES, "consumer");
}
