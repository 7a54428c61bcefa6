//! Records and batches that exceed what is left of a reader's window. The gateway has to hold them, so it ends stalled readers for others.

use std::time::Instant;

use thalweg_testkit::network::Party;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Files, SecureServer, basic};
use thalweg_testkit::{Operator as _, finish, wait_repeatable, wait_until};
use thalweg_tls::Application;

use super::backlog::Backlog;
use super::calls::{End, LARGE_WINDOW, SMALL_WINDOW};
use super::gateway::{self, Gateway};
use super::readers::{Reader, Readers, Way, count_served};
use super::{KEPT_BYTES_MAX, MIB, READER_BYTES_MAX, shape};

const BUDGET: usize = 16 * MIB;
const LARGE: Backlog = Backlog {
    topic: "large",
    batches: 2,
    batch_records: 1,
    record_bytes: 900_000,
    ..Backlog::USUAL
};

/// One of them fits into a small window, and the second does not.
const MEDIUM: Backlog =
    Backlog { topic: "medium", batches: 10, batch_records: 60, ..Backlog::USUAL };

/// Fails if one has ended for another cause.
fn remove_evicted(readers: &mut Vec<Reader>) {
    readers.retain_mut(|reader| match reader.is_served() {
        Err(End::Evicted) => false,
        other => other.map(|_| true).unwrap(),
    });
}

#[test]
fn stalled_readers_are_ended_when_others_wait_and_one_that_reads_gets_everything() {
    run_cases(100);
}

#[test]
#[ignore = "needs the optimised server; `make soak` runs it"]
fn so_it_is_among_a_thousand_stalled_readers() {
    run_cases(1_000);
}

fn run_cases(reader_count: usize) {
    let cases = [
        (Way::FetchStream, LARGE, BUDGET),
        (Way::Fetch, LARGE, BUDGET),
        (Way::Receive, LARGE, BUDGET),
        (Way::Events, LARGE, BUDGET),
        (Way::FilteredEvents, LARGE, BUDGET),
        (Way::Batches, Backlog::USUAL, BUDGET),
        (Way::Batches, MEDIUM, BUDGET / 2),
    ];
    let shape =
        (1..).zip(cases).fold(shape(cases.len(), BUDGET), |shape, (number, (.., budget))| {
            shape.with_own(
                Party::Gateway(number),
                "gateway.grpc.unsent_bytes_max",
                &budget.to_string(),
            )
        });
    let Some(cluster) = gateway::start("stalls::large", &shape.coordinators(1)) else {
        return;
    };
    for backlog in [LARGE, MEDIUM, Backlog::USUAL] {
        cluster.ok(&backlog.creation());
        backlog.write(&mut Gateway::of(&cluster, 1).client(LARGE_WINDOW));
    }
    // The cases mostly wait, so they run side by side.
    std::thread::scope(|scope| {
        for (number, (way, backlog, budget)) in (1..).zip(cases) {
            let gateway = Gateway::of(&cluster, number);
            scope.spawn(move || crowd_out(&gateway, way, backlog, budget, reader_count));
        }
    });
}

fn crowd_out(gateway: &Gateway, way: Way, backlog: Backlog, budget: usize, reader_count: usize) {
    let (name, before) = (format!("{way:?} of {}", backlog.topic), gateway.resident_bytes_peak());
    let mut slow = Readers::new(gateway, SMALL_WINDOW, way, backlog);
    let mut stalled = slow.open(&name, reader_count);
    if way.is_event_stream() {
        // A stream that waited for memory in order to open would join the line twice, and so hold up the fast reader below.
        for reader in &mut stalled {
            assert_eq!(reader.read_status(), Ok(()), "{name}");
        }
        wait_until(&format!("{name}: most have opened before their turn"), || {
            gateway.figures().waiting_calls > reader_count / 2
        });
    }
    wait_repeatable(&format!("{name}: a stalled reader is ended"), || {
        gateway.figures().ended_calls > 0
    });
    gateway.figures().assert_within(budget, 2 * MIB);

    let began = Instant::now();
    Readers::new(gateway, LARGE_WINDOW, way, backlog).read_all(&format!("fast {name}"));
    let grown = gateway.resident_bytes_peak() - before;
    let figures = gateway.figures();
    println!("{name}: {} MiB more; read in {:.1?}; {figures:?}", grown / MIB, began.elapsed());
    let grown_max = KEPT_BYTES_MAX + budget + reader_count * READER_BYTES_MAX;
    assert!(grown < grown_max, "{name} takes too much memory");

    if way.is_event_stream() {
        // A connection's end comes behind its bytes, so only reading shows it.
        stalled.retain_mut(|reader| reader.is_served().unwrap());
        assert!(stalled.iter_mut().any(|reader| slow.read_to_end(reader) == Err(End::Evicted)));
    } else {
        wait_until(&format!("{name}: the reader learns of it"), || {
            remove_evicted(&mut stalled);
            stalled.len() < reader_count
        });
    }
    drop(stalled);
    gateway.wait_until_nothing_is_held();
}

#[test]
fn one_user_cannot_take_the_memory_of_another() {
    let test = "stalls::users";
    let Some(files) = Files::new(test) else { return };
    let settings = [("gateway.grpc.unsent_bytes_max", &*BUDGET.to_string())];
    let Some(secure) = SecureServer::start_with(test, files, &settings) else { return };
    let run = |line: &str| {
        let arguments: Vec<_> = line.split(' ').collect();
        finish(&mut secure.command(ADMIN, ADMIN_PASSWORD, &arguments), b"").expect_success()
    };
    let password = "planted-greedy-password";
    run(&format!("user add greedy --new-password-file {}", secure.files.write("new", password)));
    run("acl allow greedy read --topic *");
    let gateway = Gateway::within(&secure.server);
    let readers = |login: &str, window_bytes, backlog| {
        let mut readers = Readers::new(&gateway, window_bytes, Way::FetchStream, backlog);
        readers.client.tls = Some(secure.files.connector(Application::Grpc));
        readers.client.headers.push(("authorization", login.into()));
        readers
    };
    let (greedy, other) = (basic("greedy", password), basic(ADMIN, ADMIN_PASSWORD));
    for backlog in [LARGE, Backlog::USUAL] {
        run(&backlog.creation());
        backlog.write(&mut readers(&other, LARGE_WINDOW, backlog).client);
    }

    let mut stalled = readers(&greedy, SMALL_WINDOW, LARGE).open("large", 200);
    wait_until("the first user's calls wait", || gateway.figures().waiting_calls > 150);
    let mut small = readers(&greedy, SMALL_WINDOW, Backlog::USUAL).open("small", 10);
    wait_until("small records pass them", || count_served(&mut small) == small.len());
    gateway.figures().assert_within(BUDGET, 2 * MIB);

    // With a small window, its large records need memory as those of the first user do.
    readers(&other, SMALL_WINDOW, LARGE).read_all("the other user");
    let largest =
        readers(&other, LARGE_WINDOW, Backlog::USUAL).read_all("it").largest_message_bytes;
    let figures = gateway.figures();
    println!("its largest message had {largest} bytes; {figures:?}");
    assert!(largest > MIB / 2, "its messages have at most {largest} bytes");
    assert!(figures.waiting_calls > 0, "it has waited behind all calls of the first user");
    remove_evicted(&mut stalled);
    drop((stalled, small));
    gateway.wait_until_nothing_is_held();
}
