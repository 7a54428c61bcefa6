//! BAL4 on real sockets, whose rate the kernel limits. Needs root, `unshare`, `ip` and `tc`.

use std::cell::Cell;
use std::process::Command;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::rig::{PATIENCE, Rig};

/// Set for the process that has a network namespace of its own.
const INSIDE: &str = "THALWEG_TEST_IN_NAMESPACE";

const LINK_BYTES_PER_SECOND: usize = 5_000_000;
/// One batch occupies the link for a fifth of a second.
const BATCH_BYTES: usize = 1_000_000;
const BATCHES: usize = 10;

/// Topic, leader and the move's target: three streams of two leaders.
const MOVES: [(&str, usize, usize); 4] = [("a", 1, 3), ("b", 1, 3), ("c", 1, 4), ("d", 2, 3)];

/// Runs the test again in a new namespace, unless this is that run.
fn is_in_namespace() -> bool {
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    if !succeeds("unshare --net tc qdisc add dev lo root htb") {
        thalweg_testkit::skip("slow links", "it needs root, unshare, and tc with htb");
        return false;
    }
    let mut again = Command::new("unshare");
    again.arg("--net").arg(std::env::current_exe().unwrap()).env(INSIDE, "1");
    again.args(["--ignored", "--nocapture", "--exact", std::thread::current().name().unwrap()]);
    let output = again.output().unwrap();
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"));
    false
}

fn succeeds(line: &str) -> bool {
    let mut words = line.split(' ');
    Command::new(words.next().unwrap()).args(words).status().is_ok_and(|it| it.success())
}

/// Puts all that the two leaders push on one link.
fn limit(rig: &Rig) {
    let run = |line: &str| assert!(succeeds(&format!("tc {line}")), "{line}");
    run("qdisc add dev lo root handle 1: htb");
    run(&format!(
        "class add dev lo parent 1: classid 1:1 htb rate {LINK_BYTES_PER_SECOND}bps quantum 9000"
    ));
    run("qdisc add dev lo parent 1:1 bfifo limit 250000");
    for address in [rig.internal(1), rig.internal(2)] {
        let (_, port) = address.split_once(':').unwrap();
        run(&format!(
            "filter add dev lo parent 1: protocol ip u32 match ip sport {port} 0xffff flowid 1:1"
        ));
    }
}

/// The median acknowledgements of a partition on a stream with copies, and of one on another stream.
async fn medians(rig: &Rig, goes_on: impl Fn() -> bool) -> [Duration; 2] {
    let mut times = [Vec::new(), Vec::new()];
    // The saturating load repeats every 80 ms. With equal pauses, the writes would fall into step with it, and always meet the same queue.
    let mut pause_ms = 0;
    while goes_on() {
        for (topic, times) in ["same", "apart"].into_iter().zip(&mut times) {
            let began = Instant::now();
            rig.produce_surely(&[7; 1_000], topic).await;
            times.push(began.elapsed());
            pause_ms = (pause_ms + 49) % 80;
            sleep(Duration::from_millis(pause_ms)).await;
        }
    }
    times.map(|mut times| {
        times.sort_unstable();
        times[times.len() / 2]
    })
}

/// Makes the moves while `load` is repeated, and checks the medians. Returns how long the moves took.
async fn move_under(name: &str, is_limited: bool, load: impl AsyncFn(&Rig)) -> Duration {
    let rig = Rig::new(4).await;
    for (topic, follower) in [("same", 3), ("apart", 2), ("busy", 2)] {
        rig.create(topic, &[1, follower], 2).await;
    }
    for (topic, leader, _) in MOVES {
        rig.create(topic, &[leader], 1).await;
        for _ in 0..BATCHES {
            rig.produce(topic, &vec![7; BATCH_BYTES]).await;
        }
    }
    if is_limited {
        limit(&rig);
    }
    let is_done = Cell::new(false);
    let loading = async {
        while !is_done.get() {
            load(&rig).await;
        }
    };
    let measuring = async {
        let began = Instant::now();
        let usual = medians(&rig, || began.elapsed() < Duration::from_secs(5)).await;
        let began = Instant::now();
        for (topic, leader, target) in MOVES {
            rig.begin_move(topic, &[leader, target]).await;
        }
        let is_moving = || MOVES.iter().any(|(topic, ..)| rig.state(topic).isr.len() < 2);
        let moving = medians(&rig, || is_moving() && began.elapsed() < PATIENCE).await;
        is_done.set(true);
        (usual, moving, began.elapsed())
    };
    let ((), (usual, moving, took)) = tokio::join!(loading, measuring);
    eprintln!("{name}: medians {moving:.1?}, usually {usual:.1?}; the moves took {took:.1?}");
    assert!(took < PATIENCE, "the moves did not end");
    for (topic, leader, target) in MOVES {
        rig.converged(topic, &[leader, target]).await;
    }
    rig.stop().await;
    if is_limited {
        assert!(moving.iter().zip(usual).all(|(moving, usual)| *moving <= 3 * usual));
        assert!(succeeds("tc qdisc del dev lo root"));
    }
    took
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes a minute or two, and compares times"]
async fn live_records_go_first_and_moves_end() {
    if !is_in_namespace() {
        return;
    }
    assert!(succeeds("ip link set lo mtu 9000 up"));
    let at_full_rate =
        Duration::from_secs((MOVES.len() * BATCHES * BATCH_BYTES / LINK_BYTES_PER_SECOND) as u64);
    let pause = async |_: &Rig| sleep(Duration::from_millis(10)).await;
    assert!(move_under("fast link", false, pause).await < at_full_rate / 2);
    assert!(move_under("slow link", true, pause).await < at_full_rate * 2);
    let write = async |rig: &Rig| {
        tokio::join!(rig.produce("a", &[7; 16_000]), pause(rig));
    };
    move_under("writes to a moving partition", true, write).await;
    let saturate = async |rig: &Rig| {
        let value = vec![7; 50_000];
        futures_util::future::join_all((0..8).map(|_| rig.produce("busy", &value))).await;
    };
    move_under("saturated link", true, saturate).await;
}
