//! How a command waits.

use std::time::Duration;

use thalweg_mirror_core::Obstacle;
use tokio::time::{Instant, sleep};

use crate::Error;

const POLL: Duration = Duration::from_millis(500);

/// For reading a result back, however little of the command's time is left.
const CONFIRMATION: Duration = Duration::from_secs(30);

/// Obstacles that a message names.
const NAMED_MAX: usize = 10;

pub struct Patience<'a> {
    deadline: Instant,
    tell: &'a dyn Fn(&str),
}

impl<'a> Patience<'a> {
    /// `tell` hears what the command waits for, after every look.
    pub fn new(timeout: Duration, tell: &'a dyn Fn(&str)) -> Self {
        // A year is as good as never, and cannot overflow.
        Self { deadline: Instant::now() + timeout.min(Duration::from_secs(365 * 86_400)), tell }
    }

    pub(crate) fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// For what follows a change.
    pub(crate) fn renewed(&self) -> Self {
        Self::new(self.left().max(CONFIRMATION), self.tell)
    }

    pub(crate) fn at_most(&self, time: Duration) -> Self {
        Self::new(self.left().min(time), self.tell)
    }

    /// Looks until nothing is in the way. A failure that may pass counts as an obstacle.
    pub(crate) async fn until_clear(
        &self,
        mut look: impl AsyncFnMut() -> Result<Vec<Obstacle>, Error>,
    ) -> Result<(), Error> {
        loop {
            let left = match look().await {
                Ok(obstacles) if obstacles.is_empty() => return Ok(()),
                Ok(obstacles)
                    if obstacles.iter().any(|it| matches!(it, Obstacle::Behind { .. })) =>
                {
                    in_words(&obstacles) + "; `thalweg mirror run` must be running"
                }
                Ok(obstacles) => in_words(&obstacles),
                Err(error) if error.is_final => return Err(error),
                Err(error) => error.message,
            };
            if Instant::now() >= self.deadline {
                return Err(Error::refusal(format!("timed out: {left}")));
            }
            (self.tell)(&left);
            sleep(POLL).await;
        }
    }

    /// Tries until `step` succeeds.
    pub(crate) async fn retry<T>(
        &self,
        mut step: impl AsyncFnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut result = None;
        self.until_clear(async || {
            result = Some(step().await?);
            Ok(Vec::new())
        })
        .await?;
        Ok(result.expect("the last look has succeeded"))
    }
}

/// The first obstacles, each once.
pub(crate) fn in_words(obstacles: &[Obstacle]) -> String {
    let mut texts: Vec<_> = obstacles.iter().map(Obstacle::to_string).collect();
    texts.dedup();
    let more = texts.len().saturating_sub(NAMED_MAX);
    texts.truncate(NAMED_MAX);
    texts.extend((more > 0).then(|| format!("and {more} more")));
    texts.join("; ")
}
