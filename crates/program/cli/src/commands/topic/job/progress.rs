//! A job's progress on standard error: a bar on a terminal, and a line now and then in a pipe.

use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

use super::{Replica, State};
use crate::output;

const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// The bar disappears when this is dropped.
pub(super) struct Progress {
    /// Hidden unless standard error is a terminal.
    bar: ProgressBar,
    next_line_at: Instant,
}

impl Progress {
    pub(super) fn new(title: String) -> Self {
        let style = ProgressStyle::with_template("{prefix} {bar:20} {elapsed} {wide_msg}");
        let style = style.expect("the template is valid");
        let bar = ProgressBar::new(100).with_style(style).with_prefix(title);
        Self { bar, next_line_at: Instant::now() }
    }

    pub(super) fn show(&mut self, replicas: &[Replica]) {
        // A log that needs several rounds must not move the bar back.
        let percent = ((share(replicas) * 100.0) as u64).max(self.bar.position()).min(99);
        let done = replicas.iter().filter(|replica| replica.state == State::Done).count();
        let all = output::counted(replicas.len(), "replica");
        let note = note(replicas).map(|note| format!("; {note}")).unwrap_or_default();
        let message = format!("{percent}%, {done} of {all} done{note}");
        if self.bar.is_hidden() && Instant::now() >= self.next_line_at {
            eprintln!("{}: {message}", self.bar.prefix());
            self.next_line_at = Instant::now() + LINE_INTERVAL;
        }
        self.bar.set_position(percent);
        self.bar.set_message(message);
    }
}

/// Weighted by size.
fn share(replicas: &[Replica]) -> f64 {
    let (mut done, mut total) = (0.0, 1.0);
    for replica in replicas {
        let size = replica.first.size_bytes as f64;
        total += size;
        done += match replica.state {
            State::Working { share, .. } => size * share,
            State::Stalled(_) => 0.0,
            State::Done | State::Failed(_) => size,
        };
    }
    done / total
}

/// A problem if there is one, or else what the job waits for if no replica advances.
fn note(replicas: &[Replica]) -> Option<&String> {
    let mut notes = Vec::new();
    for replica in replicas {
        match &replica.state {
            State::Stalled(reason) | State::Failed(reason) => return Some(reason),
            State::Working { note, .. } => notes.push(note.as_ref()),
            State::Done => {}
        }
    }
    notes.into_iter().reduce(Option::and)?
}
