//! A client program that runs beside the test, and talks in lines (`clients/README.md`).

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use super::bank::record;
use crate::history::Clock;
use crate::history::transactions::Read;
use crate::node::PATIENCE;
use crate::wait::wait_repeatable;

/// Killed when dropped. Its standard error is the test's.
#[derive(Debug)]
pub struct Program {
    name: String,
    process: Child,
    lines: Receiver<Line>,
}

#[derive(Debug)]
enum Line {
    Got(Read),
    Other(String),
}

impl Program {
    pub fn start(name: &str, command: &mut Command, clock: Clock) -> Self {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().expect("the client starts");
        let output = BufReader::new(process.stdout.take().expect("its output is piped"));
        let (reader, (sender, lines)) = (name.to_owned(), channel());
        thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| {
                let read = parse_read(&reader, &line, clock);
                sender.send(read.map_or(Line::Other(line), Line::Got)).ok()
            })
        });
        Self { name: name.to_owned(), process, lines }
    }

    pub fn say(&mut self, line: &str) {
        let input = self.process.stdin.as_mut().expect("its input is piped");
        if input.write_all(format!("{line}\n").as_bytes()).is_err() {
            panic!("{} has given up before {line:?}", self.name);
        }
    }

    /// The records that it prints next, and the line after them.
    pub fn ask(&mut self, step: &str) -> (Vec<Read>, String) {
        self.say(step);
        let mut reads = Vec::new();
        loop {
            // The client's own patience ends first, and it says why.
            match self.lines.recv_timeout(2 * PATIENCE) {
                Ok(Line::Got(read)) => reads.push(read),
                Ok(Line::Other(answer)) => return (reads, answer),
                Err(error) => panic!("{} did not answer {step:?}: {error}", self.name),
            }
        }
    }

    /// The records that it has printed since the last call.
    pub(super) fn take_reads(&mut self) -> Vec<Read> {
        self.assert_running();
        let read = |line| match line {
            Line::Got(read) => read,
            Line::Other(line) => panic!("{} printed no record: {line:?}", self.name),
        };
        self.lines.try_iter().map(read).collect()
    }

    pub(super) fn assert_running(&mut self) {
        let status = self.process.try_wait().expect("it is our child");
        assert_eq!(status, None, "{} has given up", self.name);
    }

    pub(super) fn kill(&mut self) {
        // It may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    /// Ends its input, and waits until it has closed its clients.
    pub fn stop(mut self) {
        drop(self.process.stdin.take());
        let what = format!("{} has ended", self.name);
        wait_repeatable(&what, || !matches!(self.process.try_wait(), Ok(None)));
        assert!(self.process.wait().expect("it is our child").success(), "{} failed", self.name);
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.kill();
    }
}

fn parse_read(reader: &str, line: &str, clock: Clock) -> Option<Read> {
    let mut fields = line.strip_prefix("got ")?.splitn(4, ' ');
    let (topic, partition) = (fields.next()?, fields.next()?.parse().ok()?);
    let offset = fields.next()?.parse().ok()?;
    let record = record(topic, partition, fields.next()?.to_owned());
    Some(Read { reader: reader.to_owned(), record, offset, time: clock.now() })
}
