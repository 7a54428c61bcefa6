//! SIGKILL, again and again, while a compacted topic is written and cleaned.

use std::thread;
use std::time::{Duration, Instant};

use thalweg_record::BatchBuilder;
use thalweg_testkit::{Dice, Folder, Operator as _, RecordLine, Server, wait_until};

use super::calls::{Leader, Log, TOPIC, assert_same, live, now_ms, record};
use crate::clients::CODECS;

#[test]
fn the_last_acknowledged_value_of_every_key_survives_kills() {
    kill_while_cleaning(6, 1);
}

#[test]
#[ignore = "takes minutes; part of make soak"]
fn the_last_acknowledged_value_of_every_key_survives_many_kills() {
    kill_while_cleaning(100, now_ms().unsigned_abs());
}

fn kill_while_cleaning(kills: u64, seed: u64) {
    let Some(mut server) = Server::start("kills during compaction") else { return };
    server.ok("config set cluster log.cleaner.backoff.ms=10");
    server.ok(&format!(
        "topic create {TOPIC} --config cleanup.policy=compact --config segment.bytes=1048576 \
         --config max.compaction.lag.ms=100 --config delete.retention.ms=100"
    ));
    let folder = Folder::new(&server.data_directory(), TOPIC, 0);
    let (mut dice, mut expected, mut interrupted) = (Dice::new(seed), Log::new(), 0);
    for kill in 0..kills {
        let mut leader = Leader::at(server.kafka());
        let end = leader.offset_at(-1).expect("the partition is served");
        let writer_dice = Dice::new(dice.below(u64::MAX));
        let writer = thread::spawn(move || write_until_killed(leader, writer_dice));
        folder.wait_clean_to(end + 1);
        thread::sleep(dice.milliseconds_below(300));
        // Few random moments fall into a rewrite or a swap, so most kills aim at one.
        match kill % 3 {
            0 => watch(|| !folder.files(".cleaned").is_empty()),
            1 => {
                let before = folder.clean_end();
                watch(|| folder.clean_end() > before);
            }
            _ => {}
        }
        server.kill();
        interrupted += u64::from(!folder.files(".cleaned").is_empty());
        let (acknowledged, unanswered) = writer.join().expect("no batch is refused");
        let end = acknowledged.last().map_or(end, |(offset, _)| offset + 1);
        expected.extend(acknowledged);

        server.restart();
        let mut leader = Leader::at(server.kafka());
        let recovered = leader.offset_at(-1).expect("the partition is served");
        assert!(
            recovered >= end,
            "a promise was broken: the log ends at {recovered}, before {end}"
        );
        if recovered > end {
            expected.extend((end..).zip(unanswered));
        }
        expected = live(expected);
        assert_same(&read_live(&mut leader), &expected, &format!("seed {seed}, kill {kill}"));
    }
    wait_until("tombstones are erased", || folder.erased_to() > 0);
    assert!(server.terminate().success());
    server.ok(&format!("log verify {}", folder.path().display()));
    println!(
        "{interrupted} of {kills} kills interrupted a rewrite; {} keys are live",
        expected.len()
    );
}

/// A reader that takes longer than `delete.retention.ms` may get a value and miss its tombstone, so two readings must agree.
fn read_live(leader: &mut Leader) -> Log {
    let mut last = live(leader.read_all());
    wait_until("two readings agree", || {
        let before = std::mem::replace(&mut last, live(leader.read_all()));
        before == last
    });
    last
}

/// Returns as soon as a state is seen that lasts only milliseconds, or gives up.
fn watch(is_seen: impl Fn() -> bool) {
    let begun = Instant::now();
    while !is_seen() && begun.elapsed() < Duration::from_secs(3) {
        thread::sleep(Duration::from_micros(200));
    }
}

/// Returns the acknowledged records, and those of the batch that got no answer.
fn write_until_killed(mut leader: Leader, mut dice: Dice) -> (Log, Vec<RecordLine>) {
    let mut acknowledged = Log::new();
    loop {
        let lines: Vec<_> = (0..=dice.below(30)).map(|_| random_record(&mut dice)).collect();
        let codec = CODECS[dice.below(CODECS.len() as u64) as usize].parse().expect("a codec");
        match leader.produce(BatchBuilder::new(codec), &lines) {
            Some(written) => acknowledged.extend(written),
            None => return (acknowledged, lines),
        }
        thread::sleep(Duration::from_millis(2));
    }
}

/// Some keys change all the time. Others keep a value through many rounds and kills.
fn random_record(dice: &mut Dice) -> RecordLine {
    let key_count = if dice.below(4) == 0 { 20_000 } else { 200 };
    let value =
        (dice.below(8) > 0).then(|| dice.below(u64::MAX).to_string().repeat(30).into_bytes());
    record(&dice.below(key_count).to_string(), value)
}
