//! Readers that are slower than the server: by their own pauses, or by their link. Each library reads with FetchStream and with Subscribe.

use std::net::SocketAddr;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator as _, finish, finish_within, skip, wait_repeatable};

use super::doors::Way;
use super::programs::{Log, Program};
use super::{TEST, cluster, expect_all, gateways, start_case};

/// It exceeds every library's window together with the buffers on the way. The slow readers check that.
const BACKLOG: Log = Log { topic: "backlog", count: 8000, record_bytes: 10_000 };

/// A link of 1 Mbit/s carries this much in 45 s.
const SLOWLY_CARRIED_BYTES: u64 = 45 * 125_000;

/// Longer than nginx's default timeouts of 60 s, and than the 45 s within which a client must answer a ping.
const LONG_SILENCE: Duration = Duration::from_secs(70);

/// Set for the process that has a network namespace of its own.
const INSIDE: &str = "THALWEG_TEST_IN_NAMESPACE";

/// One of the eight cases of a test.
struct Reader<'a> {
    cluster: &'a Cluster,
    gateway: Party,
    address: SocketAddr,
    program: Program,
    group: Option<String>,
}

impl Reader<'_> {
    /// Reads all of `log`, and calls `meanwhile` with a function that tells whether the reader has ended.
    fn read<T>(
        &self,
        log: Log,
        pauses_ms: &str,
        meanwhile: impl FnOnce(&dyn Fn() -> bool) -> T,
    ) -> T {
        let group = self.group.as_deref();
        let seen = thread::scope(|scope| {
            let named = thread::Builder::new().name(thread::current().name().unwrap().to_owned());
            let read = || self.program.read(self.address, log, group, pauses_ms);
            let reading = named.spawn_scoped(scope, read).unwrap();
            let seen = meanwhile(&|| reading.is_finished());
            reading.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            seen
        });
        if let Some(group) = group {
            let lag = self.cluster.json(&format!("group lag {group}"));
            assert_eq!(lag[0]["partitions"][0]["committed_offset"], log.count, "{lag:?}");
        }
        seen
    }

    fn fetched_bytes(&self) -> f64 {
        self.cluster.metric(self.gateway, "thalweg_gateway_fetched_bytes_total")
    }
}

fn are_installed(way: Way) -> bool {
    way.is_installed() && Program::ALL.into_iter().all(Program::is_installed)
}

fn fill(cluster: &Cluster, log: Log) {
    let padding = "x".repeat(log.record_bytes - 20);
    let lines: Vec<_> = (0..log.count).map(|number| format!("{number:020}{padding}\n")).collect();
    let mut produce = cluster.command(&["produce", log.topic]);
    finish(&mut produce, lines.concat().as_bytes()).expect_success();
}

/// Runs the cases side by side, on a cluster that has the backlog.
fn with_every_reader(way: Way, case: impl Fn(&Reader) + Sync) {
    if !are_installed(way) {
        return;
    }
    let Some(cluster) = &cluster(2 * Program::ALL.len()) else { return };
    cluster.ok(&format!("topic create {} --partitions 1", BACKLOG.topic));
    fill(cluster, BACKLOG);
    let case = &case;
    let readers = Program::ALL.into_iter().flat_map(|program| [(program, false), (program, true)]);
    thread::scope(|scope| {
        let start = |((program, is_member), gateway): ((Program, bool), Party)| {
            let call = if is_member { "Subscribe" } else { "FetchStream" };
            start_case(scope, format!("{program:?} {call}"), move || {
                let door = way.open(cluster, gateway);
                let group = is_member.then(|| gateway.to_string());
                case(&Reader { cluster, gateway, address: door.address, program, group });
            })
        };
        expect_all(readers.zip(gateways()).map(start).collect::<Vec<_>>());
    });
}

/// Eight messages at full speed let the library's window grow. Then come the pause, and five messages a second.
fn with_a_pause(way: Way, pause: Duration) {
    let pauses_ms = format!("{}{} 200", "0 ".repeat(7), pause.as_millis());
    with_every_reader(way, |reader| {
        let fetched = reader.read(BACKLOG, &pauses_ms, |has_ended| {
            wait_repeatable("the reader has begun", || has_ended() || reader.fetched_bytes() > 1e5);
            thread::sleep(pause * 3 / 4);
            reader.fetched_bytes()
        });
        let whole = (BACKLOG.count * BACKLOG.record_bytes) as f64;
        assert!(fetched < whole * 0.9, "the pause did not hold the gateway back: {fetched} bytes");
    });
}

fn run(line: &str) -> String {
    let mut words = line.split(' ');
    finish(Command::new(words.next().unwrap()).args(words), b"").expect_success()
}

/// Runs the test again in a new network namespace, unless this is that run.
fn is_in_namespace() -> bool {
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    let trial =
        Command::new("unshare").args("--net tc qdisc add dev lo root htb".split(' ')).output();
    if !trial.is_ok_and(|trial| trial.status.success()) {
        skip(TEST, "a slow link needs root, unshare, and tc with htb");
        return false;
    }
    let mut again = Command::new("unshare");
    again.arg("--net").arg(std::env::current_exe().unwrap()).env(INSIDE, "1");
    // With two threads, the harness names the test's thread after it.
    again.args(["--ignored", "--show-output", "--test-threads=2", "--exact"]);
    again.arg(thread::current().name().unwrap());
    let finished = finish_within(&mut again, b"", Duration::from_secs(600));
    // The indentation keeps scripts/dev/test from counting these results too.
    let output = String::from_utf8_lossy(&finished.stdout) + finished.stderr.as_str();
    output.lines().for_each(|line| println!("  | {line}"));
    assert!(output.contains("ok. 1 passed"), "it has failed in its namespace");
    false
}

/// The kernel limits the rate, because a proxy's own buffers would hide the slow link from the server.
fn over_a_slow_link(way: Way) {
    if !are_installed(way) || !is_in_namespace() {
        return;
    }
    run("ip link set lo up mtu 1500");
    run("tc qdisc add dev lo root handle 1: htb");
    with_every_reader(way, |reader| {
        let port = reader.address.port();
        let class = format!("1:{port:x}");
        let set_rate = |verb: &str, rate: &str| {
            run(&format!("tc class {verb} dev lo parent 1: classid {class} htb {rate}"))
        };
        set_rate("add", "rate 1mbit quantum 1500");
        run(&format!("tc qdisc add dev lo parent {class} bfifo limit 100000"));
        let from_the_door = format!("protocol ip prio 1 u32 match ip sport {port} 0xffff");
        run(&format!("tc filter add dev lo parent 1: {from_the_door} flowid {class}"));
        let carried_bytes = || -> u64 {
            let figures = run(&format!("tc -statistics class show dev lo classid {class}"));
            let mut words = figures.split_whitespace().skip_while(|word| *word != "Sent");
            words.nth(1).unwrap().parse().unwrap()
        };
        let slow_for = reader.read(BACKLOG, "0", |has_ended| {
            let began = Instant::now();
            while !has_ended() && carried_bytes() < SLOWLY_CARRIED_BYTES {
                thread::sleep(Duration::from_secs(1));
            }
            // A closed connection still delivers what its socket holds, so only the rest of the backlog proves that the stream lives.
            set_rate("change", "rate 1gbit burst 1mb cburst 1mb quantum 1500");
            began.elapsed()
        });
        assert!(slow_for > Duration::from_secs(40), "the link was slow for only {slow_for:?}");
    });
}

#[test]
#[ignore = "takes a minute; part of make soak"]
fn slowly_directly() {
    with_a_pause(Way::Direct, Duration::from_secs(20));
}

#[test]
#[ignore = "takes a minute; part of make soak"]
fn slowly_through_the_edge() {
    with_a_pause(Way::Edge, Duration::from_secs(20));
}

#[test]
#[ignore = "takes a minute; part of make soak"]
fn slowly_behind_nginx() {
    with_a_pause(Way::Nginx, Duration::from_secs(20));
}

#[test]
#[ignore = "takes a minute, and needs root; part of make soak"]
fn over_a_slow_link_directly() {
    over_a_slow_link(Way::Direct);
}

#[test]
#[ignore = "takes a minute, and needs root; part of make soak"]
fn over_a_slow_link_through_the_edge() {
    over_a_slow_link(Way::Edge);
}

#[test]
#[ignore = "takes a minute, and needs root; part of make soak"]
fn over_a_slow_link_behind_nginx() {
    over_a_slow_link(Way::Nginx);
}

#[test]
#[ignore = "takes two minutes; part of make soak"]
fn a_pause_outlasts_the_default_timeouts_of_nginx() {
    with_a_pause(Way::Nginx, LONG_SILENCE);
}

#[test]
#[ignore = "takes two minutes; part of make soak"]
fn a_pause_outlasts_the_pings_that_haproxy_leaves_unread() {
    with_a_pause(Way::Haproxy, LONG_SILENCE);
}

#[test]
#[ignore = "takes two minutes; part of make soak"]
fn a_quiet_topic_outlasts_the_default_timeouts_of_nginx() {
    with_every_reader(Way::Nginx, |reader| {
        let topic = reader.gateway.to_string();
        reader.cluster.ok(&format!("topic create {topic} --partitions 1"));
        let log = Log { topic: &topic, count: 1, record_bytes: 20 };
        reader.read(log, "0", |_| {
            thread::sleep(LONG_SILENCE);
            fill(reader.cluster, log);
        });
    });
}
