//! Finds a call that holds memory which others need, and whose client has stopped reading.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use super::Outlet;

/// The same as on Kafka's listener.
pub(super) const STALL_TIME: Duration = Duration::from_secs(5);

/// A call that never waits for its client never has a timer.
#[derive(Debug, Default)]
pub struct Stall {
    /// With the call's progress when the timer was set.
    timer: Option<(Pin<Box<Sleep>>, usize)>,
}

impl Stall {
    /// Ready when the call has to end. Poll it whenever its response cannot go on.
    pub fn poll(&mut self, outlet: &Outlet, context: &mut Context<'_>) -> Poll<()> {
        let Some(progress) = outlet.progress() else { return Poll::Pending };
        let (timer, before) =
            self.timer.get_or_insert_with(|| (Box::pin(sleep(STALL_TIME)), progress));
        loop {
            ready!(timer.as_mut().poll(context));
            if std::mem::replace(before, progress) == progress && outlet.must_yield() {
                return Poll::Ready(());
            }
            timer.as_mut().reset(Instant::now() + STALL_TIME);
        }
    }
}
