//! Calls about groups: asked of their coordinators in the Kafka protocol's messages, answered in the words of the public protocol.
//!
//! A coordinator that is being replaced, or still loads, is asked again for a while. It says the same when it does not know what became of its
//! own write, so that a call that changes something may have been applied by then.

pub(crate) mod describe;
pub(crate) mod diagnose;
pub(crate) mod figures;
pub(crate) mod lag;
pub(crate) mod offsets;
pub(crate) mod reset;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_kafka::messages::{Request, Response};
use thalweg_proto::admin::v1 as proto;
use thalweg_routes::{BrokerPort, ClientRef};
use thalweg_rpc::{CallContext, Error};
use thalweg_types::{ErrorCode, Outcome};
use tokio::time::{Instant, sleep, timeout_at};

use crate::shared::Shared;
use crate::words;

/// How long another coordinator is waited for: a failed one is replaced when its session has ended, and the next one loads.
const COORDINATOR_WAIT_MAX: Duration = Duration::from_secs(20);
const COORDINATOR_PAUSE: Duration = Duration::from_millis(100);

/// Longest wait for an answer that is not a member's: those are answered within a few round trips.
pub(crate) const ANSWER_WAIT_MAX: Duration = Duration::from_secs(30);

/// Longest group id, as the Kafka protocol can say it.
const GROUP_ID_BYTES_MAX: usize = i16::MAX as usize;

/// What coordinators show of calls that are not a member's.
const CLIENT_ID: &str = "thalweg-gateway";

/// Asks the coordinator of `group` for a caller that is not a member, and goes on asking while it only says that it is not the one, or not ready yet.
pub(crate) async fn ask<B: BrokerPort>(
    shared: &Shared<B>,
    group: &str,
    request: impl Into<Request>,
    version: i16,
    context: &CallContext,
) -> Result<Response, Error> {
    let call = GroupCall { group, client: non_member(context), request: request.into(), version };
    let answer = ask_as(shared, call, ANSWER_WAIT_MAX.min(context.deadline.remaining())).await?;
    Ok(answer.response)
}

/// One call about one group.
pub(crate) struct GroupCall<'a> {
    pub(crate) group: &'a str,
    pub(crate) client: ClientRef,
    pub(crate) request: Request,
    pub(crate) version: i16,
}

pub(crate) struct Answer {
    pub(crate) response: Response,
    /// The call may have been applied when it was made before: an error in the response speaks of the last time alone.
    pub(crate) may_be_applied: bool,
}

/// The same for any client; an answer may take `answer_wait_max`.
pub(crate) async fn ask_as<B: BrokerPort>(
    shared: &Shared<B>,
    call: GroupCall<'_>,
    answer_wait_max: Duration,
) -> Result<Answer, Error> {
    let GroupCall { group, client, request, version } = call;
    let mut may_be_applied = false;
    let start = Instant::now();
    let answer_by = start + answer_wait_max;
    let refusals_until = start + answer_wait_max.min(COORDINATOR_WAIT_MAX);
    let error = loop {
        let key = thalweg_types::CoordinatorKey::Group(group);
        let asking = shared.coordinators.call(key, client.clone(), request.clone(), version);
        let refusal = match timeout_at(answer_by, asking).await {
            Err(_) => break Error::timed_out(start.elapsed()),
            Ok(Ok(response)) => match routing_refusal(&response) {
                None => return Ok(Answer { response, may_be_applied }),
                Some(code) => {
                    may_be_applied = changes_something(&request);
                    refused(group, code)
                }
            },
            Ok(Err(error)) if error.retriable && error.outcome == Outcome::NotApplied => error,
            Ok(Err(error)) => break error,
        };
        if Instant::now() + COORDINATOR_PAUSE >= refusals_until {
            break refusal;
        }
        sleep(COORDINATOR_PAUSE).await;
    };
    Err(if may_be_applied { error.outcome_unknown() } else { error })
}

fn changes_something(request: &Request) -> bool {
    !matches!(
        request,
        Request::OffsetFetch(_) | Request::ConsumerGroupDescribe(_) | Request::DescribeGroups(_)
    )
}

pub(crate) fn non_member(context: &CallContext) -> ClientRef {
    ClientRef { id: CLIENT_ID.into(), host: "".into(), caller: Arc::clone(&context.caller) }
}

fn refused(group: &str, code: ErrorCode) -> Error {
    let what = match code {
        ErrorCode::CoordinatorLoadInProgress => "is still loading",
        _ => "is not available",
    };
    Error::new(code, format!("the coordinator of group {:?} {what}", words::shown(group)))
        .not_applied()
}

/// The code by which a coordinator says that another one has to be asked, or that it will be ready later.
fn routing_refusal(response: &Response) -> Option<ErrorCode> {
    let code = match response {
        Response::OffsetCommit(response) => response
            .topics
            .first()
            .and_then(|topic| topic.partitions.first())
            .map_or(0, |partition| partition.error_code),
        Response::OffsetFetch(response) => {
            response.groups.first().map_or(response.error_code, |group| group.error_code)
        }
        Response::JoinGroup(response) => response.error_code,
        Response::SyncGroup(response) => response.error_code,
        Response::Heartbeat(response) => response.error_code,
        Response::LeaveGroup(response) => response.error_code,
        Response::ConsumerGroupHeartbeat(response) => response.error_code,
        Response::ConsumerGroupDescribe(response) => {
            response.groups.first().map_or(0, |group| group.error_code)
        }
        Response::DescribeGroups(response) => {
            response.groups.first().map_or(0, |group| group.error_code)
        }
        Response::DeleteGroups(response) => {
            response.results.first().map_or(0, |result| result.error_code)
        }
        Response::OffsetDelete(response) => response.error_code,
        _ => 0,
    };
    let code = ErrorCode::from_code(code)?;
    matches!(
        code,
        ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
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

/// A coordinator answered with another message than was asked for.
pub(crate) fn unexpected() -> Error {
    Error::new(
        ErrorCode::UnknownServerError,
        "the coordinator returned an unexpected response type",
    )
    .outcome_unknown()
}

/// `id`, if it can be one.
pub(crate) fn group_id(id: &str) -> Result<&str, Error> {
    let wrong = match id.len() {
        0 => "group_id must not be empty".to_owned(),
        length if length > GROUP_ID_BYTES_MAX => {
            format!("group_id must have at most {GROUP_ID_BYTES_MAX} bytes: {length}")
        }
        _ => return Ok(id),
    };
    Err(Error::new(ErrorCode::InvalidGroupId, wrong).not_applied())
}

/// Partitions by topic, in order, from single ones.
pub(crate) fn by_topic(
    partitions: impl IntoIterator<Item = (String, i32)>,
) -> Vec<proto::TopicPartitionList> {
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in partitions {
        topics.entry(topic).or_default().push(partition);
    }
    let list = |(topic, mut partitions): (String, Vec<i32>)| {
        partitions.sort_unstable();
        proto::TopicPartitionList { topic, partitions }
    };
    topics.into_iter().map(list).collect()
}
