//! A connection under a quota: its requests are metered, and while it pauses they wait in the socket.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::time::{Instant, Sleep};

use super::{Answer, Connection};
use crate::KafkaString;
use crate::backend::RequestContext;
use crate::messages::{ApiKey, Request};
use crate::throttle::{Handle, Throttle};

/// A client's timeout runs while its requests wait in our socket. If megabytes could wait there, it would send them again, and a
/// producer without idempotence would store them twice. This is the size of Kafka's receive buffer.
const UNREAD_BYTES_MAX: usize = 100 * 1024;

pub(super) struct Throttling {
    client_id: Option<KafkaString>,
    throttle: Arc<dyn Throttle>,
    pause: Option<Pin<Box<Sleep>>>,
    is_buffer_limited: bool,
}

impl Connection {
    /// The backend's answer, metered if the cluster has quotas.
    #[inline]
    pub(super) fn metered(
        &mut self,
        context: RequestContext,
        request: Request,
        request_bytes: usize,
    ) -> Answer {
        let backend = Arc::clone(&self.shared.backend);
        let handle = move |context, request| {
            thalweg_panics::planted("a Kafka request");
            backend.handle(context, request)
        };
        let Some(quotas) = self.shared.options.quotas.as_ref().filter(|it| it.is_any()) else {
            self.throttling = None;
            return handle(context, request);
        };
        let known = self.throttling.take().filter(|it| it.client_id == context.client_id);
        let throttling = self.throttling.insert(known.unwrap_or_else(|| {
            let (client_id, throttle) = (context.client_id.clone(), quotas.throttle(&context));
            Box::new(Throttling { client_id, throttle, pause: None, is_buffer_limited: false })
        }));
        if !throttling.is_buffer_limited && throttling.throttle.is_slow_producer() {
            throttling.is_buffer_limited = true;
            self.wire.limit_unread(UNREAD_BYTES_MAX);
        }
        let handle: Handle = Box::new(handle);
        Arc::clone(&throttling.throttle).answer(context, request, request_bytes, handle)
    }

    /// Ready when the connection may be read.
    #[inline]
    pub(super) fn poll_pause(&mut self, context: &mut Context<'_>) -> Poll<()> {
        // A request that holds memory which others may wait for is read to its end.
        let is_between_requests = self.share.bytes() == 0 && self.wait.is_none();
        let Some(throttling) = self.throttling.as_mut().filter(|_| is_between_requests) else {
            return Poll::Ready(());
        };
        // A client must not get past its quota by sending the length of a request apart.
        let unknown = self.frames.unfinished().map(|_| ApiKey::Produce as i16);
        let next = self.frames.api_key().or(unknown);
        loop {
            if let Some(pause) = &mut throttling.pause {
                ready!(pause.as_mut().poll(context));
                throttling.pause = None;
                self.last_progress = Instant::now();
            }
            let pause = throttling.throttle.pause(next);
            if pause.is_zero() {
                return Poll::Ready(());
            }
            throttling.pause = Some(Box::pin(tokio::time::sleep(pause)));
        }
    }

    pub(super) fn is_paused(&self) -> bool {
        self.throttling.as_ref().is_some_and(|throttling| throttling.pause.is_some())
    }
}
