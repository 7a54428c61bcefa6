//! Writes messages as frames, where possible on the thread that made them available.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use futures_util::{Stream, StreamExt as _};
use thalweg_inline::{Task, Wakers};
use tokio::io::{AsyncWrite as _, WriteHalf};
use tokio::sync::oneshot;
use tokio::time::Interval;

use super::{ERROR, Messages, SIGN_OF_LIFE, ticks};
use crate::error::Error;
use crate::simulation::Io;
use crate::slices::{MESSAGE, Slices};

/// An inline poll starts no further message after this many. A backlog is left to the task's home runtime.
const INLINE_MESSAGES_MAX: usize = 2;

/// Slices per system call.
const SLICES_MAX: usize = 64;

/// Time for the last frames, such as an error, after the other direction has ended.
const LINGER: Duration = Duration::from_secs(1);

/// The sending direction of a connection.
pub struct Sender {
    io: WriteHalf<Box<dyn Io>>,
    received_all: oneshot::Receiver<()>,
}

struct Sending {
    io: WriteHalf<Box<dyn Io>>,
    messages: Messages<Slices>,
    /// The rest of the current frame.
    unsent: VecDeque<Bytes>,
    ticks: Interval,
    is_over: bool,
}

impl Sender {
    pub(super) fn new(io: WriteHalf<Box<dyn Io>>, received_all: oneshot::Receiver<()>) -> Self {
        Self { io, received_all }
    }

    /// Sends until the stream ends or yields an error, which the peer receives. It asks for a message only when the previous one is
    /// written. The receiving direction reports a broken connection.
    pub async fn send_all(
        self,
        messages: impl Stream<Item = Result<Slices, Error>> + Send + 'static,
    ) {
        let Self { io, received_all } = self;
        let mut sending = Sending {
            io,
            messages: messages.boxed(),
            unsent: VecDeque::new(),
            ticks: ticks(),
            is_over: false,
        };
        let abandoned = async {
            let _ = received_all.await;
            tokio::time::sleep(LINGER).await;
        };
        tokio::select! {
            biased;
            _ = Task::new(move |wakers| sending.poll(wakers)) => {}
            () = abandoned => {}
        }
    }
}

impl Sending {
    fn poll(&mut self, wakers: Wakers<'_>) -> Poll<io::Result<()>> {
        let home = &mut Context::from_waker(wakers.home);
        let mut sent_count = 0;
        loop {
            ready!(self.poll_write(home))?;
            if self.is_over {
                return Pin::new(&mut self.io).poll_shutdown(home);
            }
            if wakers.is_inline && sent_count == INLINE_MESSAGES_MAX {
                wakers.home.wake_by_ref();
                return Poll::Pending;
            }
            let frame = match self.messages.poll_next_unpin(&mut Context::from_waker(wakers.inline))
            {
                Poll::Ready(Some(Ok(message))) => message.framed(MESSAGE),
                Poll::Ready(Some(Err(error))) => {
                    self.is_over = true;
                    Slices::of(&error.to_detail()).framed(ERROR)
                }
                Poll::Ready(None) => {
                    self.is_over = true;
                    continue;
                }
                Poll::Pending => {
                    ready!(self.ticks.poll_tick(home));
                    Slices::default().framed(SIGN_OF_LIFE)
                }
            };
            self.unsent = frame.into();
            sent_count += 1;
        }
    }

    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            for (slice, unsent) in slices.iter_mut().zip(&self.unsent) {
                *slice = IoSlice::new(unsent);
            }
            let slices = &slices[..self.unsent.len().min(SLICES_MAX)];
            let mut written = ready!(Pin::new(&mut self.io).poll_write_vectored(context, slices))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            while let Some(sent) = self.unsent.pop_front_if(|slice| slice.len() <= written) {
                written -= sent.len();
            }
            if let Some(slice) = self.unsent.front_mut() {
                slice.advance(written);
            }
        }
        Pin::new(&mut self.io).poll_flush(context)
    }
}
