//! A connection's part in SASL: it passes frames to its [`SaslSession`], and sends what that answers.

use std::task::{Context, Poll};

use bytes::BytesMut;
use thalweg_inline::Wakers;
use thalweg_login::MESSAGE_BYTES_MAX;
use tokio::time::Instant;

use super::Connection;
use crate::backend::Reply;
use crate::codec::Writer;
use crate::listener::frames::FRAME_BYTES_MIN;
use crate::listener::memory::Share;
use crate::listener::requests::Question;
use crate::listener::session::{Checked, SaslSession, illegal};
use crate::messages::{ApiKey, Request, Response};

impl Connection {
    /// When the connection is closed unless the client has authenticated.
    pub(super) fn login_deadline(&self) -> Option<Instant> {
        self.session.as_deref().and_then(SaslSession::deadline)
    }

    /// Returns the frame if it is a request that may be decoded.
    pub(super) fn screen(&mut self, frame: BytesMut, now: Instant) -> Option<BytesMut> {
        let Some(session) = &mut self.session else { return Some(frame) };
        if session.expects_bare_message() {
            session.check(None, frame.freeze());
            return None;
        }
        let key = frame.first_chunk().and_then(|code| ApiKey::from_code(i16::from_be_bytes(*code)));
        let admitted = session.admit(key, now);
        admitted.map(|()| frame).map_err(|error| self.refuse(&error, None)).ok()
    }

    /// Takes SaslHandshake or SaslAuthenticate, which no backend sees.
    pub(super) fn start_sasl(&mut self, question: Question, request: Request, wakers: Wakers<'_>) {
        let response = match (&mut self.session, request) {
            (None, _) => illegal(question.key, "this listener does not use SASL"),
            (Some(session), Request::SaslHandshake(request)) => {
                let response = session.handshake(&request.mechanism, question.version);
                self.is_reading &= response.error_code == 0;
                response.into()
            }
            (Some(session), request) => {
                if let Request::SaslAuthenticate(request) = request
                    && session.check(Some(question), request.auth_bytes)
                {
                    return;
                }
                self.is_reading = false;
                illegal(question.key, "SaslHandshake must come first")
            }
        };
        self.respond(question, response, wakers);
        self.limit_frames();
    }

    /// Sends the answer to a message once it has been checked.
    pub(super) fn poll_login(&mut self, wakers: Wakers<'_>) {
        let Some(session) = &mut self.session else { return };
        let Poll::Ready(Checked { question, response, caller }) =
            session.poll_check(&mut Context::from_waker(wakers.home))
        else {
            return;
        };
        self.is_reading &= response.as_ref().is_some_and(|response| response.error_code == 0);
        if let Some(caller) = caller {
            self.client.caller = caller;
        }
        match (question, response) {
            (Some(question), Some(response)) => self.respond(question, response.into(), wakers),
            // Only an unauthenticated client sends bare messages, so no earlier answer is waiting.
            (None, Some(response)) => {
                let mut writer = Writer::new();
                self.is_reading &= writer.bytes(response.auth_bytes, false).is_ok();
                self.queue.push(writer.finish());
            }
            (_, None) => {}
        }
        self.limit_frames();
    }

    /// An unauthenticated client's frames must be small, and a bare message may be shorter than any request.
    pub(super) fn limit_frames(&mut self) {
        let Some(session) = &self.session else { return };
        let min = if session.expects_bare_message() { 0 } else { FRAME_BYTES_MIN };
        let max = if session.deadline().is_some() { MESSAGE_BYTES_MAX } else { usize::MAX };
        self.frames.limit(min..=max.min(self.shared.options.frame_bytes_max));
    }

    fn respond(&mut self, question: Question, response: Response, wakers: Wakers<'_>) {
        let answer = Box::pin(std::future::ready(Reply::Response(response)));
        self.add_slot(question, answer, 0, Share::default(), wakers);
    }
}
