//! Routes the calls of a share group to the leaders of its partitions, and merges their answers.
//!
//! Acknowledgements go to their leaders concurrently. Records are requested from one leader after another, until one has some. Acquired
//! records never wait for another leader, because their locks are already running.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use thalweg_metadata_core::Image;
use thalweg_proto::admin::v1::QueueWindow;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;
use thalweg_share_core::{
    Acknowledgements, AcquireRequest, Leaders, ShareAnswer, ShareCall, ShareError,
};
use thalweg_types::{ErrorCode, GroupId, NodeId, TopicIdPartition, TopicPartition};
use tokio::time::{Instant, sleep, timeout};

use super::RoutedBrokers;
use super::reads::{ANSWER_TIME_MAX, leader};
use crate::errors;
use crate::wire::share as wire;

/// A leader answers within 15 s, also when its coordinator does not.
const SHARE_TIME_MAX: Duration = Duration::from_secs(20);

/// The same leaders, for a caller that itself repeats an acknowledgement which gets `LEADER_NOT_AVAILABLE`. The records of other leaders
/// then do not wait for it.
#[derive(Debug, Clone, Copy)]
pub struct Impatient<'a>(pub &'a RoutedBrokers);

/// A leader, and one of the partitions that it leads.
type Route = (NodeId, TopicPartition);

/// The items of a call that go to one leader.
struct Part<T> {
    route: Route,
    items: Vec<T>,
}

#[async_trait]
impl Leaders for RoutedBrokers {
    async fn share(&self, call: ShareCall) -> ShareAnswer {
        self.share_within(call, Impatient::LEADER_WAIT_MAX).await
    }

    async fn await_share(&self, group: &GroupId, partitions: &[TopicIdPartition], wait: Duration) {
        let (image, mut is_any_leaderless) = (self.feed.image(), false);
        let parts = split(
            &image,
            partitions.iter().map(|at| (*at, wire::encode_partition(*at))),
            |_, _| is_any_leaderless = true,
        );
        let wait = if is_any_leaderless { wait.min(Impatient::RETRY_PAUSE) } else { wait };
        let max_wait_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        let waits = parts.into_iter().map(|Part { route: (node, at), items }| {
            let session = self.reads.nodes.session(&self.feed, &image, node);
            let request = proto::AwaitShareRequest {
                group: group.to_string(),
                partitions: items,
                max_wait_ms,
            };
            async move {
                let waiting = async {
                    let declined = session.ok()?.await_share(request).await.err()?;
                    Box::pin(self.client(node).ok()?.await_share(declined)).await.ok()
                };
                tokio::select! {
                    biased;
                    _ = waiting => {}
                    () = self.reads.moved(&at, node) => {}
                }
            }
        });
        let mut waits: FuturesUnordered<_> = waits.collect();
        if waits.is_empty() {
            return sleep(wait).await;
        }
        let _ = timeout(wait, waits.next()).await;
    }
}

impl Impatient<'_> {
    /// How long acknowledgements wait for a new leader. With order by key, the new leader knows the acquired records and can apply them.
    pub const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);
    pub const RETRY_PAUSE: Duration = Duration::from_millis(50);
}

#[async_trait]
impl Leaders for Impatient<'_> {
    async fn share(&self, call: ShareCall) -> ShareAnswer {
        self.0.share_within(call, Duration::ZERO).await
    }

    async fn await_share(&self, group: &GroupId, partitions: &[TopicIdPartition], wait: Duration) {
        self.0.await_share(group, partitions, wait).await;
    }
}

impl RoutedBrokers {
    async fn share_within(
        &self,
        ShareCall { group, acknowledgements, acquire }: ShareCall,
        leader_wait_max: Duration,
    ) -> ShareAnswer {
        let mut answer = ShareAnswer {
            ack_results: vec![Ok(()); acknowledgements.len()],
            ..ShareAnswer::default()
        };
        let requested = acquire.iter().flat_map(|acquire| {
            acquire.partitions.iter().map(|requested| (requested.at, *requested))
        });
        let acquires = split(&self.feed.image(), requested, |requested, error| {
            answer.acquisitions.push((requested.at, Err(error)))
        });
        let mut acquires: Vec<_> = acquires
            .into_iter()
            .rev()
            .filter_map(|part| {
                acquire.as_ref().map(|acquire| {
                    (
                        part.route,
                        AcquireRequest {
                            member_id: acquire.member_id,
                            partitions: part.items,
                            budget: acquire.budget,
                        },
                    )
                })
            })
            .collect();
        answer.budget = acquire.map(|acquire| acquire.budget).unwrap_or_default();

        // If all acknowledgements go to one leader, they travel in the call that acquires records there, so that both share one store.
        let (mut pending, until) =
            ((0..acknowledgements.len()).collect::<Vec<_>>(), Instant::now() + leader_wait_max);
        while !pending.is_empty() {
            self.acknowledge(&group, &acknowledgements, &pending, &mut acquires, &mut answer).await;
            pending.retain(|index| {
                answer.ack_results[*index]
                    .as_ref()
                    .is_err_and(|it| it.code == ErrorCode::LeaderNotAvailable)
            });
            pending.retain(|index| {
                !acknowledgements[*index].acks.is_empty() && Instant::now() < until
            });
            if !pending.is_empty() {
                sleep(Impatient::RETRY_PAUSE).await;
            }
        }
        while let Some((route, acquire)) = acquires.pop().filter(|_| !answer.has_records()) {
            let call = ShareCall {
                group: group.clone(),
                acknowledgements: Vec::new(),
                acquire: Some(acquire),
            };
            add_acquisitions(&mut answer, self.share_at(&route, call).await);
        }
        answer
    }

    /// Describes those of these share-partitions that are loaded. With `examine`, their leaders first load them and find the records that
    /// are due. The partitions of a leader that does not answer are left out.
    pub async fn describe_windows(
        &self,
        group: &GroupId,
        partitions: &[TopicIdPartition],
        examine: bool,
    ) -> HashMap<TopicIdPartition, QueueWindow> {
        let image = &self.feed.image();
        let parts =
            split(image, partitions.iter().map(|at| (*at, wire::encode_partition(*at))), |_, _| {});
        let asked = parts.into_iter().map(|Part { route, items }| async move {
            let mut client = self.reads.nodes.reads(image, route.0).ok()?;
            let request = proto::DescribeWindowsRequest {
                group: group.to_string(),
                partitions: items,
                examine,
            };
            Some(
                timeout(ANSWER_TIME_MAX, client.describe_windows(request))
                    .await
                    .ok()?
                    .ok()?
                    .into_inner()
                    .windows,
            )
        });
        let windows = join_all(asked).await.into_iter().flatten().flatten();
        windows.filter_map(|it| Some((wire::decode_partition(it.at).ok()?, it.window?))).collect()
    }

    /// Sends the `pending` acknowledgements once. `acquires` is in reverse order, so its last entry is the next one to send.
    async fn acknowledge(
        &self,
        group: &GroupId,
        acknowledgements: &[Acknowledgements],
        pending: &[usize],
        acquires: &mut Vec<(Route, AcquireRequest)>,
        answer: &mut ShareAnswer,
    ) {
        let indexes = pending.iter().map(|index| (acknowledgements[*index].at, *index));
        let parts = split(&self.feed.image(), indexes, |index, error| {
            answer.ack_results[index] = Err(error)
        });
        let is_alone =
            parts.len() == 1 && pending.len() == parts[0].items.len() && !answer.has_records();
        let mut acquire = acquires
            .pop_if(|(route, _)| is_alone && route.0 == parts[0].route.0)
            .map(|(_, acquire)| acquire);
        let calls = parts.iter().map(|part| {
            let acknowledgements =
                part.items.iter().map(|index| acknowledgements[*index].clone()).collect();
            self.share_at(
                &part.route,
                ShareCall { group: group.clone(), acknowledgements, acquire: acquire.take() },
            )
        });
        for (part, mut answered) in parts.iter().zip(join_all(calls).await) {
            for (index, result) in part.items.iter().zip(answered.ack_results.drain(..)) {
                answer.ack_results[*index] = result;
            }
            add_acquisitions(answer, answered);
        }
    }

    /// Calls one leader. If the call fails, each of its items gets the error.
    async fn share_at(&self, (node, at): &Route, call: ShareCall) -> ShareAnswer {
        let ack_count = call.acknowledgements.len();
        let requested: Vec<_> = call
            .acquire
            .iter()
            .flat_map(|acquire| &acquire.partitions)
            .map(|requested| requested.at)
            .collect();
        let asking = async {
            let mut client = self.reads.nodes.reads(&self.feed.image(), *node)?;
            let response = timeout(SHARE_TIME_MAX, client.share(wire::encode_call(call))).await;
            wire::decode_answer(
                response.map_err(|_| Error::timed_out(SHARE_TIME_MAX))??.into_inner(),
                ack_count,
            )
        };
        let answered = tokio::select! {
            answered = asking => answered,
            // The former leader may have applied the acknowledgements, so they are not sent again.
            () = self.reads.moved(at, *node) => Err(Error::new(ErrorCode::NetworkException, format!("{at} got a new leader")).outcome_unknown()),
        };
        let mut answer = answered.unwrap_or_else(|error| {
            let code = if errors::is_misrouted(&error) {
                ErrorCode::LeaderNotAvailable
            } else {
                error.code
            };
            let error = ShareError::new(code, error.message);
            let acquisitions = requested.into_iter().map(|at| (at, Err(error.clone()))).collect();
            ShareAnswer {
                ack_results: vec![Err(error); ack_count],
                acquisitions,
                ..ShareAnswer::default()
            }
        });
        let errors = answer.ack_results.iter_mut().filter_map(|it| it.as_mut().err());
        errors
            .chain(answer.acquisitions.iter_mut().filter_map(|it| it.1.as_mut().err()))
            .for_each(hide_leader_change);
        answer
    }
}

/// Groups the items by leader, in the order in which the leaders first appear.
fn split<T>(
    image: &Image,
    items: impl Iterator<Item = (TopicIdPartition, T)>,
    mut on_leaderless: impl FnMut(T, ShareError),
) -> Vec<Part<T>> {
    let (mut parts, mut indexes) = (Vec::new(), BTreeMap::new());
    for (at, item) in items {
        match route(image, at) {
            Ok(route) => {
                let index = *indexes.entry(route.0).or_insert_with(|| {
                    parts.push(Part { route, items: Vec::new() });
                    parts.len() - 1
                });
                parts[index].items.push(item);
            }
            Err(error) => on_leaderless(item, wire::share_error_of(error)),
        }
    }
    parts
}

fn route(image: &Image, at: TopicIdPartition) -> Result<Route, Error> {
    let topic =
        image.topic_by_id(at.topic_id).ok_or_else(|| errors::unknown_topic_id(at.topic_id))?;
    let at = TopicPartition { topic: topic.name.clone(), partition: at.partition };
    Ok((leader(image, &at)?, at))
}

fn add_acquisitions(all: &mut ShareAnswer, mut part: ShareAnswer) {
    if part.has_records() {
        (all.budget, all.used_ms) = (part.budget, part.used_ms);
    }
    all.lock_ms = all.lock_ms.max(part.lock_ms);
    all.acquisitions.append(&mut part.acquisitions);
}

/// Turns an error about leadership into a transient one. This node's metadata has the partition and names that leader, so either one of the
/// two nodes is behind, or the leader is about to be replaced.
fn hide_leader_change(error: &mut ShareError) {
    use ErrorCode as Code;
    if matches!(
        error.code,
        Code::NotLeaderOrFollower
            | Code::FencedLeaderEpoch
            | Code::UnknownLeaderEpoch
            | Code::OffsetNotAvailable
            | Code::UnknownTopicId
            | Code::UnknownTopicOrPartition
    ) {
        error.code = Code::LeaderNotAvailable;
    }
}
