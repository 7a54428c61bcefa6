//! Pings tell whether a client lives, and how fast responses reach it (ADR 57).
//!
//! A ping waits behind all bytes that were sent before it, in our socket and in every proxy on the way. So its answer confirms that they
//! have arrived, and a connection may have only two seconds' worth of unconfirmed bytes. On a link of 1 Mbit/s that is 250 kB, although
//! the client's window may allow 4 MiB, which would take half a minute. Both ends' pings are therefore answered in time.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Duration;

use h2::{Ping, PingPong};
use tokio::time::{Instant, Sleep, sleep};

use crate::limits::{KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT};
use crate::link::Link;
use crate::rate::Rate;

/// The bounds of the unconfirmed bytes. A connection begins at the lower one, and at least doubles it with each round trip.
const UNCONFIRMED_BYTES_MIN: usize = 64 << 10;
const UNCONFIRMED_BYTES_MAX: usize = 64 << 20;

/// A fast link may turn slow. The bytes on their way get the time that they take at 1 Mbit/s, up to a bound.
const SLOW_BYTES_PER_SECOND: usize = 125_000;
const GRACE_MAX: Duration = Duration::from_secs(30);

/// nginx and HAProxy stop reading while their own client pauses, and so leave our ping unread. This is Kafka's idle time.
const PROXY_GRACE: Duration = Duration::from_secs(600);

pub(super) struct Pings {
    pings: PingPong,
    link: Arc<Link>,
    /// When the unanswered ping was sent, and how many bytes had been written by then.
    asked: Option<(Instant, usize)>,
    confirmed_bytes: usize,
    unconfirmed_bytes_max: usize,
    rate: Rate,
    /// When the socket last read anything, and its count of bytes then.
    heard: (Instant, usize),
    timer: Pin<Box<Sleep>>,
}

impl Pings {
    pub(super) fn new(pings: PingPong, link: Arc<Link>) -> Self {
        link.credit.add_permits(UNCONFIRMED_BYTES_MIN);
        Self {
            pings,
            link,
            asked: None,
            confirmed_bytes: 0,
            unconfirmed_bytes_max: UNCONFIRMED_BYTES_MIN,
            rate: Rate::default(),
            heard: (Instant::now(), 0),
            timer: Box::pin(sleep(KEEP_ALIVE_INTERVAL)),
        }
    }

    /// Ready once the client counts as dead. Call it after the connection has read and written what it can.
    pub(super) fn poll_dead(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let (now, read_bytes) = (Instant::now(), self.link.read_bytes.load(Relaxed));
        if read_bytes != self.heard.1 {
            self.heard = (now, read_bytes);
        }
        if let Some((_, position)) = self.asked
            && self.pings.poll_pong(context).is_ready()
        {
            self.confirm(position);
        }
        let quiet_at = self.heard.0 + KEEP_ALIVE_INTERVAL;
        let is_low = self.link.credit.available_permits() < self.unconfirmed_bytes_max / 2;
        if self.asked.is_none() && (is_low || now >= quiet_at) {
            // This fails only on a connection that has ended. Its answer is read by the same task, which then comes here again.
            let _ = self.pings.send_ping(Ping::opaque());
            self.asked = Some((now, self.link.written_bytes.load(Relaxed)));
        }
        let due = match self.asked {
            Some((asked_at, _)) => quiet_at.max(asked_at) + KEEP_ALIVE_TIMEOUT + self.grace(),
            None => quiet_at,
        };
        if now >= due {
            return Poll::Ready(());
        }
        // The timer is not moved for every read. It may ring too early, but never too late.
        while self.timer.as_mut().poll(context).is_ready() {
            self.timer.as_mut().reset(due.min(now + KEEP_ALIVE_INTERVAL));
            if self.timer.deadline() <= Instant::now() {
                context.waker().wake_by_ref();
                break;
            }
        }
        Poll::Pending
    }

    fn confirm(&mut self, position: usize) {
        let rate = self.rate.add(position.wrapping_sub(self.confirmed_bytes));
        self.link.delivery_rate.store(rate, Relaxed);
        (self.asked, self.confirmed_bytes) = (None, position);
        self.unconfirmed_bytes_max =
            rate.saturating_mul(2).clamp(UNCONFIRMED_BYTES_MIN, UNCONFIRMED_BYTES_MAX);
        let wanted = self.unconfirmed_bytes_max.saturating_sub(self.unconfirmed_bytes());
        let credit = &self.link.credit;
        let has = credit.available_permits();
        credit.forget_permits(has.saturating_sub(wanted));
        credit.add_permits(wanted.saturating_sub(has));
    }

    fn unconfirmed_bytes(&self) -> usize {
        self.link.written_bytes.load(Relaxed).wrapping_sub(self.confirmed_bytes)
    }

    fn grace(&self) -> Duration {
        if self.link.peer_lacks_flow_control() || self.link.peer_is_haproxy.load(Relaxed) {
            return PROXY_GRACE;
        }
        let seconds = self.unconfirmed_bytes() / SLOW_BYTES_PER_SECOND;
        Duration::from_secs(seconds as u64).min(GRACE_MAX)
    }
}
