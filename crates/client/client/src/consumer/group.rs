//! Drives the membership: sends its calls, and leaves the group while nobody polls.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Fuse, FutureExt as _};
use thalweg_client_core::membership::{Answer, Call, Listed, Membership};
use thalweg_client_core::wire::clamped;
use thalweg_kafka_codec::messages::LeaveGroupRequest;
use thalweg_types::{ErrorCode, TopicName};

use super::coordinator::Coordinator;
use super::shared::{Shared, sleep_until};
use crate::cluster::{Cluster, millis};
use crate::{Error, ErrorKind, Operation};

/// How often in each `max.poll.interval.ms` the polls are checked.
const CHECKS_PER_INTERVAL: u32 = 20;

pub(super) async fn run(shared: &Shared) {
    let Some(group) = shared.group.as_ref().filter(|_| shared.is_member) else { return };
    let coordinator = Coordinator::new(&shared.cluster, group);
    // A new call replaces one that the core has given up.
    let (mut call, mut lookup) = (pin!(Fuse::terminated()), pin!(Fuse::terminated()));
    loop {
        let now = shared.cluster.now();
        let deadline = {
            let mut state = shared.state.lock();
            let Some(membership) = &mut state.membership else { return };
            while let Some((token, next)) = membership.poll_call(now) {
                let place = if matches!(next, Call::Topics(_)) { &mut lookup } else { &mut call };
                place.set(
                    Box::pin(ask(shared, &coordinator, next))
                        .map(move |answer| (token, answer))
                        .fuse(),
                );
            }
            let deadline = membership.next_deadline(now);
            shared.follow_membership(&mut state);
            deadline
        };
        let (token, answer) = tokio::select! {
            answered = &mut call => answered,
            answered = &mut lookup => answered,
            () = shared.wake_group.notified() => continue,
            () = sleep_until(&shared.cluster, deadline) => continue,
        };
        let answer = answer.unwrap_or_else(|error| without_answer(shared, error));
        coordinator.note(answer.code());
        shared.with_membership(|membership| {
            membership.on_answer(token, answer, shared.cluster.now())
        });
    }
}

async fn ask(shared: &Shared, coordinator: &Coordinator<'_>, call: Call) -> Result<Answer, Error> {
    const NO_WAIT: Duration = Duration::ZERO;
    // The answer comes when the slowest member has joined.
    let rebalance = shared.settings.poll_interval_max;
    Ok(match call {
        Call::ConsumerHeartbeat(request) => {
            // Version 0 was a preview, without patterns and without member ids from the client.
            let preview = "the cluster has only a preview of the consumer protocol";
            let build = |version| match version {
                0 => Err(Error::new(Operation::Group, ErrorKind::Unsupported, preview)),
                _ => Ok((version, request)),
            };
            match coordinator.call(NO_WAIT, build).await {
                Err(error) if error.kind == ErrorKind::Unsupported => Answer::Unsupported,
                result => Answer::ConsumerHeartbeat(result?),
            }
        }
        Call::Join(request) => {
            Answer::Join(coordinator.call(rebalance, |version| Ok((version, request))).await?)
        }
        Call::Sync(request) => {
            Answer::Sync(coordinator.call(rebalance, |version| Ok((version, request))).await?)
        }
        Call::Heartbeat(request) => {
            Answer::Heartbeat(coordinator.call(NO_WAIT, |version| Ok((version, request))).await?)
        }
        Call::Leave(request) => Answer::Leave(
            coordinator.call(NO_WAIT, |version| Ok((version, leave_in(version, request)))).await?,
        ),
        Call::Topics(names) => look_up(&shared.cluster, names).await?,
    })
}

fn leave_in(version: i16, mut request: LeaveGroupRequest) -> LeaveGroupRequest {
    const LISTS_FROM: i16 = 3;
    if version < LISTS_FROM
        && let Some(member) = request.members.pop()
    {
        request.member_id = member.member_id;
    }
    request
}

async fn look_up(cluster: &Cluster, names: Option<BTreeSet<TopicName>>) -> Result<Answer, Error> {
    let _tracked: Vec<_> = match &names {
        Some(names) => names.iter().map(|name| cluster.track(name, false)).collect(),
        None => vec![cluster.track_all()],
    };
    let metadata = cluster.refresh().await?;
    let is_pending =
        |name| matches!(metadata.topics.get(name), Some(Err(ErrorCode::LeaderNotAvailable)));
    if names.iter().flatten().any(is_pending) {
        return Ok(Answer::Lost);
    }
    let described = metadata.topics.iter().filter_map(|(name, topic)| {
        let topic = topic.as_ref().ok()?;
        let partition_count = clamped(topic.partitions.len());
        Some((
            name.clone(),
            Listed { id: topic.id, partition_count, is_internal: topic.is_internal },
        ))
    });
    Ok(Answer::Topics(described.collect()))
}

/// The call is always retried, because a permission or a password may be granted at any moment. The error is reported to the user.
fn without_answer(shared: &Shared, error: Error) -> Answer {
    shared.report(error.during(Operation::Group));
    Answer::Lost
}

/// `max.poll.interval.ms` runs only while something waits to be polled.
pub(super) async fn watch_polls(shared: &Shared) {
    let interval = shared.settings.poll_interval_max;
    if !(shared.is_member && shared.is_polled) {
        return;
    }
    loop {
        tokio::time::sleep((interval / CHECKS_PER_INTERVAL).max(Duration::from_millis(1))).await;
        let now = shared.cluster.now();
        let mut state = shared.state.lock();
        state.waiting_since = state.waiting_since.or(Some(now)).filter(|_| state.has_news());
        let is_overdue =
            state.waiting_since.is_some_and(|since| now.ms_since(since) >= millis(interval));
        if is_overdue && !state.is_absent && state.end.is_none() {
            tracing::warn!(group = ?shared.group, "no poll within max.poll.interval.ms, leaving the group until the next one");
            state.is_absent = true;
            state.membership.as_mut().map(Membership::leave);
            shared.follow_membership(&mut state);
            shared.wake_group.notify_one();
        }
    }
}
