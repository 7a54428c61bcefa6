//! What the user sees while the test runs: the table's rows on standard output, and the load on standard error.
//!
//! A terminal gets one line with the load's rates, which is rewritten in place. A log gets such a line every few seconds.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use thalweg_cluster_test::{Event, Progress};
use thalweg_notation::amounts::{age, counted, rate};

use super::arguments::{Format, Test};
use super::shown;
use super::table::{self, clock, grouped};
use crate::pipes::Stdout;

/// Seconds between two lines in a log.
const LOG_INTERVAL_S: u64 = 5;

/// Goes to the start of the line and erases it.
const ERASE_LINE: &str = "\r\x1b[2K";

pub(super) struct Display {
    has_table: bool,
    has_heading: bool,
    is_terminal: bool,
    duration: Duration,
    rate: u32,
    /// The rates are measured from this one.
    last: Progress,
    /// The unfinished line that the terminal shows.
    status: String,
}

impl Display {
    pub(super) fn new(arguments: &Test) -> Self {
        Self {
            has_table: arguments.format == Format::Table,
            has_heading: false,
            is_terminal: io::stderr().is_terminal(),
            duration: arguments.duration.map(|span| span.0).unwrap_or_default(),
            rate: arguments.rate,
            last: Progress::default(),
            status: String::new(),
        }
    }

    pub(super) fn show(&mut self, event: Event<'_>) {
        match event {
            Event::Checked(check) => {
                self.set_status(String::new());
                let is_first = !std::mem::replace(&mut self.has_heading, true);
                let heading = if is_first { table::heading() } else { String::new() };
                if self.has_table {
                    // The test must go on to its cleanup. The summary reports an output that cannot be written.
                    let _ = write!(Stdout, "{heading}{}", table::row(check));
                }
            }
            Event::Warning(warning) => self.say(&format!("thalweg: warning: {}", shown(warning))),
            Event::LoadBegan { topic, partition_count } => {
                let time = age(i64::try_from(self.duration.as_millis()).ok());
                self.say(&format!(
                    "\nthalweg: the load has begun: {} records a second for {time}\n\
                     thalweg: {partition_count} partitions of {topic}\n\
                     thalweg: stop, kill or add nodes now; Ctrl-C ends the load\n",
                    grouped(self.rate.into())
                ));
            }
            Event::Progress(now) => self.measure(now),
            Event::Happened { at, what } => self.say(&stamped(at, &shown(what))),
            Event::Verifying { record_count } => {
                self.set_status(String::new());
                self.say(&format!(
                    "\nthalweg: reading all {} records again\n",
                    grouped(record_count)
                ));
            }
        }
    }

    /// Writes a line that stays, above the status.
    pub(super) fn say(&mut self, line: &str) {
        let status = self.status.clone();
        self.set_status(String::new());
        eprintln!("{line}");
        self.set_status(status);
    }

    fn measure(&mut self, now: Progress) {
        let is_due = now.at.as_secs() / LOG_INTERVAL_S > self.last.at.as_secs() / LOG_INTERVAL_S;
        if !self.is_terminal && !is_due {
            return;
        }
        let last = std::mem::replace(&mut self.last, now);
        let per_second = |count| grouped(rate(count, now.at - last.at));
        let mut line = format!(
            "{} written/s, {} read/s, {} acknowledged",
            per_second(now.acknowledged - last.acknowledged),
            per_second(now.read - last.read),
            grouped(now.acknowledged)
        );
        if now.failed > 0 {
            line += &format!(", {} failed", grouped(now.failed));
        }
        if now.waiting_count > 0 {
            line += &format!(", {} waiting", counted(now.waiting_count, "partition"));
        }
        if self.is_terminal {
            self.set_status(stamped(now.at, &line));
        } else {
            self.say(&stamped(now.at, &line));
        }
    }

    fn set_status(&mut self, mut status: String) {
        if self.status.is_empty() && status.is_empty() {
            return;
        }
        // A line that wraps could not be erased.
        if let Some(width) = comfy_table::Table::new().width().filter(|width| *width > 0) {
            status.truncate(usize::from(width) - 1);
        }
        let _ = write!(io::stderr(), "{ERASE_LINE}{status}");
        self.status = status;
    }
}

fn stamped(at: Duration, text: &str) -> String {
    format!("{:>7}  {text}", clock(at.as_secs()))
}
