//! Committed and aborted transactions that overlap, in the two partitions of the topic `ledger`.

use std::thread;
use std::time::Duration;

use thalweg_testkit::history::Clock;
use thalweg_testkit::{Client, Program};

use super::inspector::Log;
use super::writers::Background;

/// One producer ends its transaction while the other's is open, by turns. Each transaction writes its number to both partitions. The
/// result has the numbers of the committed ones.
///
/// The programs read the empty topic `idle`. With offsets to commit, librdkafka can hang after a broker's death (librdkafka#5511).
pub(crate) fn transact(clients: [Client; 2], bootstrap: String) -> Background<Vec<usize>> {
    Background::start(move |goes_on| {
        let mut programs = clients.map(|client| {
            let id = format!("ledger-{:?}", client.library());
            let mut command = client.command(&bootstrap, "transact", &[&id, "idle"]);
            Program::start(&id, &mut command, Clock::new())
        });
        let begin = |program: &mut Program, number| {
            (0..2).for_each(|partition| program.say(&format!("send ledger {partition} {number}")));
            program.ask("poll");
        };
        begin(&mut programs[0], 0);
        let mut committed = Vec::new();
        for number in 0.. {
            let has_next = goes_on();
            if has_next {
                begin(&mut programs[(number + 1) % 2], number + 1);
            }
            let end = if number % 3 == 0 { "abort" } else { "commit" };
            if programs[number % 2].ask(end).1 == "committed" {
                committed.push(number);
            }
            if !has_next {
                break;
            }
            thread::sleep(Duration::from_millis(200));
        }
        committed
    })
}

pub(crate) fn numbers(log: &Log) -> Vec<usize> {
    let texts = log.iter().map(|(_, record)| str::from_utf8(record.value.as_ref().unwrap()));
    texts.map(|text| text.unwrap().parse().unwrap()).collect()
}
