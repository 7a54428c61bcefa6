//! Calls to the coordinator of a group or of a transactional id, in the Kafka protocol's messages.
//!
//! A call is retried for a while if the coordinator is being replaced or is still loading. A coordinator returns the same errors when the
//! outcome of its own write is unknown, so a retried call may have been applied already.

use std::sync::Arc;
use std::time::Duration;

use thalweg_kafka::messages::{Request, Response};
use thalweg_proto::admin::v1 as proto;
use thalweg_routes::ClientRef;
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{CoordinatorKey, ErrorCode, NodeId, Outcome};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::call::Call;
use crate::convert;
use crate::shared::Shared;

/// How long another coordinator is waited for: a failed one is replaced when its session has ended, and the next one loads.
const COORDINATOR_WAIT_MAX: Duration = Duration::from_secs(20);
const COORDINATOR_PAUSE: Duration = Duration::from_millis(100);

/// Response timeout for calls that do not come from a group member. Such calls take only a few round trips.
pub(crate) const ANSWER_WAIT_MAX: Duration = Duration::from_secs(30);

/// The client id of calls that do not come from a group member.
const CLIENT_ID: &str = "thalweg-gateway";

/// Calls the coordinator of `key` for a caller that is not a member. Retries while the coordinator has moved or is not ready.
pub(crate) async fn ask(
    shared: &Shared,
    key: CoordinatorKey<'_>,
    request: impl Into<Request>,
    version: i16,
    context: &CallContext,
) -> Result<Answer, Error> {
    let call = Question { key, client: non_member(context), request: request.into(), version };
    ask_as(shared, call, wait_max(context)).await
}

impl Call {
    pub(crate) async fn ask(
        &self,
        key: CoordinatorKey<'_>,
        request: impl Into<Request>,
        version: i16,
    ) -> Result<Answer, Error> {
        ask(&self.shared, key, request, version, &self.context).await
    }
}

/// What all coordinators have listed, and the coordinators that could not be reached.
#[derive(Default)]
pub(crate) struct Listed<T> {
    /// Sorted by id.
    pub(crate) items: Vec<T>,
    /// The node id is [`NodeId::NONE`] if no coordinator is live.
    pub(crate) unreached: Vec<proto::UnreachedCoordinator>,
}

/// Asks every live coordinator once.
pub(crate) async fn list_all<T>(
    call: &Call,
    request: impl Into<Request>,
    version: i16,
    listing: fn(Result<Response, Error>) -> Result<Vec<T>, Error>,
    id: fn(&T) -> &str,
) -> Result<Listed<T>, Error> {
    let (client, wait_max) = (non_member(&call.context), wait_max(&call.context));
    let asking = call.shared.coordinators.call_each(client, request.into(), version);
    let answers = timeout(wait_max, asking).await.map_err(|_| Error::timed_out(wait_max))?;
    let (mut items, mut unreached) = (Vec::new(), Vec::new());
    for (NodeId(node_id), answer) in answers {
        match listing(answer) {
            Ok(listed) => items.extend(listed),
            Err(error) => {
                let error = Some(error.to_detail());
                unreached.push(proto::UnreachedCoordinator { node_id, error });
            }
        }
    }
    // While an id moves, two coordinators may list it.
    items.sort_by(|one, other| id(one).cmp(id(other)));
    items.dedup_by(|one, other| id(one) == id(other));
    Ok(Listed { items, unreached })
}

pub(crate) fn wait_max(context: &CallContext) -> Duration {
    ANSWER_WAIT_MAX.min(context.deadline.remaining())
}

/// One call about one group or transactional id.
pub(crate) struct Question<'a> {
    pub(crate) key: CoordinatorKey<'a>,
    pub(crate) client: ClientRef,
    pub(crate) request: Request,
    pub(crate) version: i16,
}

pub(crate) struct Answer {
    pub(crate) response: Response,
    /// Whether an earlier attempt may have been applied. An error in the response describes only the last attempt.
    pub(crate) may_be_applied: bool,
}

impl Answer {
    /// An error of the response, with the outcome of all attempts together.
    pub(crate) fn with_outcome(&self, error: Error) -> Error {
        if self.may_be_applied { error.outcome_unknown() } else { error }
    }
}

/// Like [`ask`], for any client; an answer may take `answer_wait_max`.
pub(crate) async fn ask_as(
    shared: &Shared,
    call: Question<'_>,
    answer_wait_max: Duration,
) -> Result<Answer, Error> {
    let Question { key, client, request, version } = call;
    let mut may_be_applied = false;
    let start = Instant::now();
    let answer_by = start + answer_wait_max;
    let refusals_until = start + answer_wait_max.min(COORDINATOR_WAIT_MAX);
    let error = loop {
        let asking = shared.coordinators.call(key, client.clone(), request.clone(), version);
        let refusal = match timeout_at(answer_by, asking).await {
            Err(_) => break Error::timed_out(start.elapsed()),
            Ok(Ok(response)) => match routing_refusal(&response) {
                None => return Ok(Answer { response, may_be_applied }),
                Some(code) => {
                    may_be_applied = changes_something(&request);
                    refused(key, code)
                }
            },
            Ok(Err(error)) if error.retriable && error.outcome == Outcome::NotApplied => error,
            Ok(Err(error)) if error.retriable && is_repeatable(&request) => error,
            Ok(Err(error)) => break error,
        };
        if Instant::now() + COORDINATOR_PAUSE >= refusals_until {
            break refusal;
        }
        sleep(COORDINATOR_PAUSE).await;
    };
    Err(if may_be_applied { error.outcome_unknown() } else { error })
}

/// Whether a call may be sent again although its answer was lost.
fn is_repeatable(request: &Request) -> bool {
    !changes_something(request) || matches!(request, Request::ShareGroupHeartbeat(_))
}

fn changes_something(request: &Request) -> bool {
    !matches!(
        request,
        Request::OffsetFetch(_)
            | Request::ConsumerGroupDescribe(_)
            | Request::ShareGroupDescribe(_)
            | Request::StreamsGroupDescribe(_)
            | Request::DescribeShareGroupOffsets(_)
            | Request::DescribeGroups(_)
            | Request::DescribeTransactions(_)
    )
}

pub(crate) fn non_member(context: &CallContext) -> ClientRef {
    ClientRef::new(CLIENT_ID, "", Arc::clone(&context.caller))
}

fn refused(key: CoordinatorKey<'_>, code: ErrorCode) -> Error {
    let what = match code {
        ErrorCode::CoordinatorLoadInProgress => "is still loading",
        ErrorCode::ConcurrentTransactions => "is waiting for an earlier transaction to end",
        _ => "is not available",
    };
    Error::new(code, format!("the coordinator of {} {what}", shown(key))).not_applied()
}

/// The code by which a coordinator says that another one has to be asked, or that it will be ready later.
fn routing_refusal(response: &Response) -> Option<ErrorCode> {
    let code = match response {
        Response::OffsetCommit(it) => it.topics.first()?.partitions.first()?.error_code,
        Response::OffsetFetch(it) => it.groups.first().map_or(it.error_code, |it| it.error_code),
        Response::JoinGroup(it) => it.error_code,
        Response::SyncGroup(it) => it.error_code,
        Response::Heartbeat(it) => it.error_code,
        Response::LeaveGroup(it) => it.error_code,
        Response::ConsumerGroupHeartbeat(it) => it.error_code,
        Response::ConsumerGroupDescribe(it) => it.groups.first()?.error_code,
        Response::DescribeGroups(it) => it.groups.first()?.error_code,
        Response::DeleteGroups(it) => it.results.first()?.error_code,
        Response::OffsetDelete(it) => it.error_code,
        Response::StreamsGroupDescribe(it) => it.groups.first()?.error_code,
        Response::ShareGroupHeartbeat(it) => it.error_code,
        Response::ShareGroupDescribe(it) => it.groups.first()?.error_code,
        Response::DescribeShareGroupOffsets(it) => it.groups.first()?.error_code,
        Response::AlterShareGroupOffsets(it) => it.error_code,
        Response::DeleteShareGroupOffsets(it) => it.error_code,
        Response::InitProducerId(it) => it.error_code,
        Response::EndTxn(it) => it.error_code,
        Response::TxnOffsetCommit(it) => it.topics.first()?.partitions.first()?.error_code,
        Response::DescribeTransactions(it) => it.transaction_states.first()?.error_code,
        _ => return None,
    };
    let code = ErrorCode::from_code(code)?;
    matches!(
        code,
        ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
            | ErrorCode::ConcurrentTransactions
    )
    .then_some(code)
}

// ------------------------------------------------------------------- Words

/// The error of a code on the wire; `None` for 0. Codes this build does not know stay errors.
pub(crate) fn error_of(code: i16, message: Option<&str>, what: &str) -> Option<Error> {
    if code == 0 {
        return None;
    }
    let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
    let message = match message {
        Some(message) if !message.is_empty() => format!("{what}: {message}"),
        _ => what.to_owned(),
    };
    Some(Error::new(code, message))
}

pub(crate) fn check(code: i16, message: Option<&str>, what: &str) -> Result<(), Error> {
    error_of(code, message, what).map_or(Ok(()), Err)
}

/// A coordinator answered with another message than was asked for.
pub(crate) fn unexpected() -> Error {
    Error::new(
        ErrorCode::UnknownServerError,
        "the coordinator returned an unexpected response type",
    )
}

/// `group "name"` or `transactional id "name"`, with the beginning of a long name.
pub(crate) fn shown(key: CoordinatorKey<'_>) -> String {
    let id = convert::shown(key.id());
    match key {
        CoordinatorKey::Group(_) => CoordinatorKey::Group(&id).to_string(),
        CoordinatorKey::Transaction(_) => CoordinatorKey::Transaction(&id).to_string(),
    }
}
