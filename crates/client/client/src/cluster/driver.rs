//! The task of one connection: writes requests, matches responses, watches time limits and re-authenticates.
//!
//! A server answers in order, so a request that times out closes the connection: nothing behind it could be answered.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use thalweg_kafka_codec::Segments;
use thalweg_types::Outcome;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, Sleep};

use super::connection::Peer;
use super::wire::Wire;
use super::{Connection, Dialer};
use crate::{Error, ErrorKind};

/// One request.
pub(super) struct Job {
    pub(super) frame: Segments,
    /// `None` if the server sends no response.
    pub(super) correlation_id: Option<i32>,
    pub(super) timeout: Duration,
    pub(super) reply: oneshot::Sender<Result<BytesMut, Error>>,
}

pub(super) struct Driver {
    wire: Wire,
    peer: Arc<Peer>,
    dialer: Arc<Dialer>,
    jobs: mpsc::UnboundedReceiver<Job>,
    /// Taken from `jobs`, but held back by a throttle or re-authentication.
    next: Option<Job>,
    /// Begun and not answered, oldest first. A job without a response stays until it is written.
    begun: VecDeque<Job>,
    /// When the oldest begun job became the oldest, or when the last one ended.
    waiting_since: Instant,
    login_due: Option<Instant>,
    timer: Pin<Box<Sleep>>,
}

/// Why the driver stopped serving, apart from errors.
enum Stop {
    LoginDue,
    Unused,
}

impl Driver {
    pub(super) fn spawn(
        wire: Wire,
        peer: Arc<Peer>,
        dialer: Arc<Dialer>,
        login_due: Option<Instant>,
    ) -> Connection {
        let (sender, jobs) = mpsc::unbounded_channel();
        let now = Instant::now();
        let driver = Self {
            wire,
            peer: Arc::clone(&peer),
            dialer,
            jobs,
            next: None,
            begun: VecDeque::new(),
            waiting_since: now,
            login_due,
            timer: Box::pin(tokio::time::sleep_until(now)),
        };
        tokio::spawn(driver.run());
        Connection { jobs: sender, peer }
    }

    async fn run(mut self) {
        match self.serve().await {
            Ok(()) => {
                self.fail(self.wire.error(ErrorKind::Network, "was disconnected as unused"));
                let timeout = self.dialer.settings.setup_timeout;
                let _ = tokio::time::timeout(timeout, self.wire.shutdown()).await;
            }
            Err(error) => {
                tracing::debug!(%error, "connection closed");
                self.fail(error);
            }
        }
    }

    async fn serve(&mut self) -> Result<(), Error> {
        while let Stop::LoginDue = poll_fn(|cx| self.poll_serve(cx)).await? {
            self.login_due = Box::pin(self.dialer.renew_login(&mut self.wire, &self.peer)).await?;
        }
        Ok(())
    }

    fn poll_serve(&mut self, cx: &mut Context<'_>) -> Poll<Result<Stop, Error>> {
        loop {
            // Reading comes first: a request is not written to a connection that is known to be closed, so its outcome stays certain.
            while let Poll::Ready(frame) = self.wire.poll_frame(cx) {
                self.answer(frame?)?;
            }
            let mut held_until = None;
            while self.wire.poll_flush(cx)?.is_ready() {
                if let Some(job) = self.begun.pop_back_if(|job| job.correlation_id.is_none()) {
                    self.finish(job, BytesMut::new());
                }
                if self.next.is_none() {
                    match self.jobs.poll_recv(cx) {
                        Poll::Ready(Some(job)) => self.next = Some(job),
                        Poll::Ready(None) => return Poll::Ready(Ok(Stop::Unused)),
                        Poll::Pending => break,
                    }
                }
                let now = Instant::now();
                held_until = self.peer.throttled_until.lock().filter(|until| *until > now);
                if held_until.is_some() {
                    break;
                }
                if self.login_due.is_some_and(|due| due <= now) {
                    // Re-authentication needs exclusive use of the connection (KIP-368).
                    if self.begun.is_empty() {
                        return Poll::Ready(Ok(Stop::LoginDue));
                    }
                    break;
                }
                self.begin_next(now);
            }
            if ready!(self.poll_timer(cx, held_until))? {
                return Poll::Ready(Ok(Stop::Unused));
            }
        }
    }

    /// Ready when a throttle has ended (`false`), the connection has been idle for too long (`true`), or a request has timed out.
    fn poll_timer(
        &mut self,
        cx: &mut Context<'_>,
        held_until: Option<Instant>,
    ) -> Poll<Result<bool, Error>> {
        let timeout = self.begun.front().map(|job| job.timeout);
        let limit = self.waiting_since + timeout.unwrap_or(self.dialer.settings.idle_max);
        let deadline = match held_until {
            Some(until) if timeout.is_none() || until < limit => until,
            _ => limit,
        };
        if self.timer.deadline() != deadline {
            self.timer.as_mut().reset(deadline);
        }
        ready!(self.timer.as_mut().poll(cx));
        Poll::Ready(match timeout {
            _ if Some(deadline) == held_until => Ok(false),
            None => Ok(true),
            Some(timeout) => {
                let what = format!("did not respond within {} ms", timeout.as_millis());
                Err(self.wire.error(ErrorKind::TimedOut, what))
            }
        })
    }

    fn begin_next(&mut self, now: Instant) {
        let Some(mut job) = self.next.take() else { return };
        if self.begun.is_empty() {
            self.waiting_since = now;
        }
        self.wire.queue(std::mem::take(&mut job.frame));
        self.begun.push_back(job);
    }

    fn answer(&mut self, frame: BytesMut) -> Result<(), Error> {
        let id = frame.first_chunk().map(|id| i32::from_be_bytes(*id));
        let Some(job) = self.begun.pop_front_if(|job| job.correlation_id == id) else {
            return Err(self.wire.error(ErrorKind::Protocol, "sent a response to no request"));
        };
        self.finish(job, frame);
        Ok(())
    }

    fn finish(&mut self, job: Job, frame: BytesMut) {
        if job.correlation_id.is_some() || self.begun.is_empty() {
            self.waiting_since = Instant::now();
        }
        // The caller may have stopped waiting.
        let _ = job.reply.send(Ok(frame));
    }

    fn fail(&mut self, error: Error) {
        let error = self.peer.failure.get_or_init(|| error.with_outcome(Outcome::NotApplied));
        self.jobs.close();
        for job in self.begun.drain(..) {
            let _ = job.reply.send(Err(error.clone().with_outcome(Outcome::Unknown)));
        }
        while let Some(job) = self.next.take().or_else(|| self.jobs.try_recv().ok()) {
            let _ = job.reply.send(Err(error.clone()));
        }
    }
}
