//! The leaders of a share group's partitions, as one.
//!
//! Settlements go to their leaders side by side. Records are asked of one leader after the other, until one has some: a grant never waits
//! for another leader, because its locks are running.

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
use thalweg_share_core::{Leaders, Refusal, Settlement, ShareAnswer, ShareCall, Take};
use thalweg_types::{ErrorCode, GroupId, NodeId, TopicIdPartition, TopicPartition};
use tokio::time::{Instant, sleep, timeout};

use super::RoutedBrokers;
use super::reads::{ANSWER_TIME_MAX, leader};
use crate::errors;
use crate::wire::share as wire;

/// A leader answers within 15 s, also when its coordinator does not.
const SHARE_TIME_MAX: Duration = Duration::from_secs(20);
/// How long settlements look for a new leader. With order by key, it knows their holds.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A leader, and one of the partitions that it leads.
type Route = (NodeId, TopicPartition);

/// What one leader is asked.
struct Part<T> {
    route: Route,
    items: Vec<T>,
}

#[async_trait]
impl Leaders for RoutedBrokers {
    async fn share(&self, ShareCall { group, settlements, take }: ShareCall) -> ShareAnswer {
        let mut answer =
            ShareAnswer { settled: vec![Ok(()); settlements.len()], ..ShareAnswer::default() };
        let wanted =
            take.iter().flat_map(|take| take.partitions.iter().map(|wanted| (wanted.at, *wanted)));
        let takes = split(&self.feed.image(), wanted, |wanted, refusal| {
            answer.granted.push((wanted.at, Err(refusal)))
        });
        let mut takes: Vec<_> = takes
            .into_iter()
            .rev()
            .filter_map(|part| {
                take.as_ref().map(|take| {
                    (
                        part.route,
                        Take { holder: take.holder, partitions: part.items, room: take.room },
                    )
                })
            })
            .collect();
        answer.room = take.map(|take| take.room).unwrap_or_default();

        // Settlements for one leader alone go with the call that takes records there, and so share its store.
        let (mut pending, until) =
            ((0..settlements.len()).collect::<Vec<_>>(), Instant::now() + LEADER_WAIT_MAX);
        while !pending.is_empty() {
            self.settle(&group, &settlements, &pending, &mut takes, &mut answer).await;
            pending.retain(|place| {
                answer.settled[*place]
                    .as_ref()
                    .is_err_and(|it| it.code == ErrorCode::LeaderNotAvailable)
            });
            pending.retain(|place| !settlements[*place].acks.is_empty() && Instant::now() < until);
            if !pending.is_empty() {
                sleep(RETRY_PAUSE).await;
            }
        }
        while let Some((route, take)) = takes.pop().filter(|_| !answer.has_records()) {
            let call =
                ShareCall { group: group.clone(), settlements: Vec::new(), take: Some(take) };
            add_grants(&mut answer, self.share_at(&route, call).await);
        }
        answer
    }

    async fn await_share(&self, group: &GroupId, partitions: &[TopicIdPartition], wait: Duration) {
        let (image, mut is_any_unled) = (self.feed.image(), false);
        let parts = split(
            &image,
            partitions.iter().map(|at| (*at, wire::encode_partition(*at))),
            |_, _| is_any_unled = true,
        );
        let wait = if is_any_unled { wait.min(RETRY_PAUSE) } else { wait };
        let max_wait_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        let waits = parts.into_iter().map(|Part { route: (node, at), items }| {
            let client = self.reads.nodes.reads(&image, node);
            let request = proto::AwaitShareRequest {
                group: group.to_string(),
                partitions: items,
                max_wait_ms,
            };
            async move {
                let Ok(mut client) = client else { return };
                tokio::select! {
                    _ = client.await_share(request) => {}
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

impl RoutedBrokers {
    /// The live windows among these partitions. A leader that does not answer has none.
    pub async fn describe_windows(
        &self,
        group: &GroupId,
        partitions: &[TopicIdPartition],
    ) -> HashMap<TopicIdPartition, QueueWindow> {
        let image = &self.feed.image();
        let parts =
            split(image, partitions.iter().map(|at| (*at, wire::encode_partition(*at))), |_, _| {});
        let asked = parts.into_iter().map(|Part { route, items }| async move {
            let mut client = self.reads.nodes.reads(image, route.0).ok()?;
            let request =
                proto::DescribeWindowsRequest { group: group.to_string(), partitions: items };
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

    /// One attempt for the `pending` settlements. `takes` are in reverse order.
    async fn settle(
        &self,
        group: &GroupId,
        settlements: &[Settlement],
        pending: &[usize],
        takes: &mut Vec<(Route, Take)>,
        answer: &mut ShareAnswer,
    ) {
        let places = pending.iter().map(|place| (settlements[*place].at, *place));
        let parts = split(&self.feed.image(), places, |place, refusal| {
            answer.settled[place] = Err(refusal)
        });
        let is_alone =
            parts.len() == 1 && pending.len() == parts[0].items.len() && !answer.has_records();
        let mut take = takes
            .pop_if(|(route, _)| is_alone && route.0 == parts[0].route.0)
            .map(|(_, take)| take);
        let calls = parts.iter().map(|part| {
            let settlements = part.items.iter().map(|place| settlements[*place].clone()).collect();
            self.share_at(
                &part.route,
                ShareCall { group: group.clone(), settlements, take: take.take() },
            )
        });
        for (part, mut answered) in parts.iter().zip(join_all(calls).await) {
            for (place, settled) in part.items.iter().zip(answered.settled.drain(..)) {
                answer.settled[*place] = settled;
            }
            add_grants(answer, answered);
        }
    }

    /// A failure of the call is told for each of its items.
    async fn share_at(&self, (node, at): &Route, call: ShareCall) -> ShareAnswer {
        let settlements = call.settlements.len();
        let wanted: Vec<_> =
            call.take.iter().flat_map(|take| &take.partitions).map(|wanted| wanted.at).collect();
        let asking = async {
            let mut client = self.reads.nodes.reads(&self.feed.image(), *node)?;
            let response = timeout(SHARE_TIME_MAX, client.share(wire::encode_call(call))).await;
            wire::decode_answer(
                response.map_err(|_| Error::timed_out(SHARE_TIME_MAX))??.into_inner(),
                settlements,
            )
        };
        let answered = tokio::select! {
            answered = asking => answered,
            // The former leader may have applied the settlements, so they are not sent again.
            () = self.reads.moved(at, *node) => Err(Error::new(ErrorCode::NetworkException, format!("{at} got a new leader")).outcome_unknown()),
        };
        let mut answer = answered.unwrap_or_else(|error| {
            let code = if errors::is_misrouted(&error) {
                ErrorCode::LeaderNotAvailable
            } else {
                error.code
            };
            let refusal = Refusal::new(code, error.message);
            let granted = wanted.into_iter().map(|at| (at, Err(refusal.clone()))).collect();
            ShareAnswer {
                settled: vec![Err(refusal); settlements],
                granted,
                ..ShareAnswer::default()
            }
        });
        let refusals = answer.settled.iter_mut().filter_map(|it| it.as_mut().err());
        refusals
            .chain(answer.granted.iter_mut().filter_map(|it| it.1.as_mut().err()))
            .for_each(hide_leader_change);
        answer
    }
}

/// By leader, in the order in which the leaders first appear.
fn split<T>(
    image: &Image,
    items: impl Iterator<Item = (TopicIdPartition, T)>,
    mut unled: impl FnMut(T, Refusal),
) -> Vec<Part<T>> {
    let (mut parts, mut places) = (Vec::new(), BTreeMap::new());
    for (at, item) in items {
        match route(image, at) {
            Ok(route) => {
                let place = *places.entry(route.0).or_insert_with(|| {
                    parts.push(Part { route, items: Vec::new() });
                    parts.len() - 1
                });
                parts[place].items.push(item);
            }
            Err(error) => unled(item, wire::refusal_of(error)),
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

fn add_grants(all: &mut ShareAnswer, mut part: ShareAnswer) {
    if part.has_records() {
        (all.room, all.used_ms) = (part.room, part.used_ms);
    }
    all.lock_ms = all.lock_ms.max(part.lock_ms);
    all.granted.append(&mut part.granted);
}

/// This node's metadata has the partition and names that leader, so one of the two is behind, or the leader is about to be replaced. That passes.
fn hide_leader_change(refusal: &mut Refusal) {
    use ErrorCode as Code;
    if matches!(
        refusal.code,
        Code::NotLeaderOrFollower
            | Code::FencedLeaderEpoch
            | Code::UnknownLeaderEpoch
            | Code::OffsetNotAvailable
            | Code::UnknownTopicId
            | Code::UnknownTopicOrPartition
    ) {
        refusal.code = Code::LeaderNotAvailable;
    }
}
