//! The Subscribe stream: the gateway joins a consumer group on behalf of a gRPC client.
//!
//! ```text
//!  coordinator ◄── heartbeats ── membership ── changes ──┐
//!                                     ▲                  ▼
//!                                     └─ given up ── session ◄── acks, pauses, seeks, credit ── client
//!  brokers ─────────── records ───────────────────────►  └────── records, notices ────────────►
//! ```
//!
//! The session is one task: it handles client messages and membership changes, steers its reader, sends and commits. It waits for all of them
//! at once, so records never wait for a commit or a look-up.

mod assigned;
mod commits;
mod driver;
mod finishes;
mod holding;
mod keys;
mod membership;
mod options;
mod session;
mod slots;
#[cfg(test)]
mod tests;
mod unfinished;

use std::sync::Arc;

use futures_util::Stream;
use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::ErrorCode;
use tonic::Status;

use super::credit::Credit;
use super::messages;
use super::reader::{Matcher, Purpose, Reader, Terms};
use crate::producer::own::OwnProducer;
use crate::registry::Registry;
use crate::room::ResponseRoom;
use crate::shared::{Shared, stopping_error};
use crate::streams::{self, interrupted};
use holding::Holding;
use membership::Membership;
use options::Options;
use proto::subscribe_request::Message;
use session::SubscribeSession;

type Messages = messages::Messages<proto::SubscribeResponse>;

/// The member leaves when the stream ends, however it ends.
pub(super) async fn subscribe(
    shared: Arc<Shared>,
    registry: Arc<Registry>,
    mut requests: impl Stream<Item = Result<proto::SubscribeRequest, Status>> + Unpin,
    context: CallContext,
    room: ResponseRoom,
    messages: Messages,
) -> Result<(), Error> {
    let pick = |first: proto::SubscribeRequest| match first.message? {
        Message::Start(start) => Some(start),
        _ => None,
    };
    let start = streams::start(&shared, &context, &messages, &mut requests, pick);
    let Some(mut start) = start.await? else { return Ok(()) };
    if start.client_id.is_empty() {
        context.client_id.as_str().clone_into(&mut start.client_id);
    }
    let credit = Credit::new(start.credit_bytes)?;
    let matcher = Matcher::of(start.filter.clone(), Purpose::Work, &registry, &context)?;
    let options = Options::from_wire(start, Arc::clone(&context.caller))?;
    options.check_rights(shared.rights(&context)?)?;
    let terms =
        Terms::new(options.form, options.isolation, options.rack.clone(), options.max_bytes);
    let mut reader = Reader::new(
        &shared,
        &context.caller,
        room.clone(),
        Terms { matcher, is_paced: options.is_paced, is_member: true, ..terms },
    );
    // A stream that does not fit even without partitions is refused before it joins.
    reader.add(std::iter::empty())?;
    let draining = shared.drain.enter().ok_or_else(stopping_error)?;
    let holding = Holding::begin(shared.session.as_ref())?;
    let membership = Membership::start(Arc::clone(&shared), options.joining(&holding));
    if let Some(member) = &options.resumes {
        let (shared, caller) = (Arc::clone(&shared), Arc::clone(&context.caller));
        tokio::spawn(
            OwnProducer::new(shared, caller, &options.group, member.as_str()).end_abandoned(),
        );
    }
    let mut session = SubscribeSession::new(
        Arc::clone(&shared),
        options,
        membership,
        Arc::clone(&holding),
        credit,
        (reader, room),
    );
    let result = tokio::select! {
        result = interrupted(&shared, &context, &messages) => result,
        () = draining.overdue() => Err(stopping_error()),
        error = holding.ended() => Err(error),
        result = session.run(&mut requests, &messages, &draining) => result,
    };
    // Commit once more, so that the client's last acknowledgements are not lost.
    let is_abandoned = !result.as_ref().is_err_and(|it| it.code == ErrorCode::BrokerNotAvailable);
    let committed = session.commit_last(is_abandoned).await;
    let membership = session.into_membership();
    if draining.has_successor() && result == Err(stopping_error()) {
        membership.hand_over().await;
    } else {
        membership.leave().await;
    }
    result.and(committed)
}
