//! Routes the calls of a share group to the leaders of its partitions, and merges their answers.
//!
//! Acknowledgements go to their leaders concurrently. Records are requested from one leader after another, until one has some. Acquired
//! records never wait for another leader, because their locks are already running.

mod late;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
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
use super::nodes::Client;
use super::reads::{ANSWER_TIME_MAX, leader};
use crate::errors;
use crate::wire::share as wire;
use late::{LateAcks, LateResults};

/// A leader answers within 15 s, also when its coordinator does not.
const SHARE_TIME_MAX: Duration = Duration::from_secs(20);

/// The same leaders, for one worker that itself repeats, in its next call, every acknowledgement which gets `LEADER_NOT_AVAILABLE`. The
/// records of other leaders then wait neither for a missing leader nor for a [silent](super::pulse) one.
#[derive(Debug)]
pub struct Impatient<'a> {
    brokers: &'a RoutedBrokers,
    late: LateAcks,
}

/// A leader, and one of the partitions that it leads.
type Route = (NodeId, TopicPartition);

/// The items of a call that go to one leader.
struct Part<T> {
    route: Route,
    items: Vec<T>,
}

/// What a call has asked for.
struct Items {
    ack_count: usize,
    requested: Vec<TopicIdPartition>,
}

#[async_trait]
impl Leaders for RoutedBrokers {
    async fn share(&self, call: ShareCall) -> ShareAnswer {
        self.share_with(call, None).await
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

impl<'a> Impatient<'a> {
    /// How long acknowledgements wait for a new leader. With order by key, the new leader knows the acquired records and can apply them.
    pub const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);
    pub const RETRY_PAUSE: Duration = Duration::from_millis(50);

    pub fn new(brokers: &'a RoutedBrokers) -> Self {
        Self { brokers, late: LateAcks::default() }
    }
}

#[async_trait]
impl Leaders for Impatient<'_> {
    async fn share(&self, call: ShareCall) -> ShareAnswer {
        self.brokers.share_with(call, Some(&self.late)).await
    }

    async fn await_share(&self, group: &GroupId, partitions: &[TopicIdPartition], wait: Duration) {
        self.brokers.await_share(group, partitions, wait).await;
    }
}

impl RoutedBrokers {
    /// `late` is that of an [`Impatient`] caller.
    async fn share_with(
        &self,
        ShareCall { group, acknowledgements, acquire }: ShareCall,
        late: Option<&LateAcks>,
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

        let (mut pending, until) = match late {
            Some(late) => (late.answer(&acknowledgements, &mut answer.ack_results), Instant::now()),
            None => {
                ((0..acknowledgements.len()).collect(), Instant::now() + Impatient::LEADER_WAIT_MAX)
            }
        };
        // A worker with a single leader has nothing better to do than to wait for it.
        let late = late.filter(|_| acquires.len() != 1);

        // If all acknowledgements go to one leader, they travel in the call that acquires records there, so that both share one store.
        while !pending.is_empty() {
            self.acknowledge(&group, &acknowledgements, &pending, &mut acquires, &mut answer, late)
                .await;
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
            add_acquisitions(&mut answer, self.share_at(&route, call, late.is_some()).await.0);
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
        late: Option<&LateAcks>,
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
                late.is_some(),
            )
        });
        for (part, (mut answered, results)) in parts.iter().zip(join_all(calls).await) {
            if let Some((late, results)) = late.zip(results) {
                late.add(part.items.iter().map(|index| &acknowledgements[*index]), &results);
            }
            for (index, result) in part.items.iter().zip(answered.ack_results.drain(..)) {
                answer.ack_results[*index] = result;
            }
            add_acquisitions(answer, answered);
        }
    }

    /// Calls one leader. If the call fails, each of its items gets the error.
    ///
    /// With `leaves_silent`, it also fails if the leader is silent. A call that was under way by then has [late] results.
    async fn share_at(
        &self,
        (node, at): &Route,
        call: ShareCall,
        leaves_silent: bool,
    ) -> (ShareAnswer, Option<LateResults>) {
        let (items, nodes) = (Items::of(&call), &self.reads.nodes);
        let way = self.feed.with_image(|image| {
            Ok::<_, Error>((nodes.reads(image, *node)?, nodes.pulse(image, *node)?))
        });
        let (client, pulse) = match way {
            Ok((_, pulse)) if leaves_silent && pulse.is_silent() => {
                return (items.failed(&late::silent()), None);
            }
            Ok(way) => way,
            Err(error) => return (items.answer(Err(error)), None),
        };
        let (group, member_id) = (call.group.clone(), call.acquire.as_ref().map(|it| it.member_id));
        let mut asking = Box::pin(ask(client, call));
        tokio::select! {
            biased;
            answered = &mut asking => return (items.answer(answered), None),
            // The former leader may have applied the acknowledgements, so they are not sent again.
            () = self.reads.moved(at, *node) => {
                let error = Error::new(ErrorCode::NetworkException, format!("{at} got a new leader"));
                return (items.answer(Err(error.outcome_unknown())), None);
            }
            () = pulse.silence(&self.reads, *node), if leaves_silent => {}
        }
        let (failed, results) = (items.failed(&late::silent()), LateResults::default());
        let (client, late_results) = (self.client(*node), Arc::clone(&results));
        nodes.runtime.spawn(async move {
            let answer = items.answer(asking.await);
            let unwanted = member_id.map(|it| late::withdrawals(&answer, it)).unwrap_or_default();
            late_results.get_or_init(|| answer.ack_results);
            if let (Ok(client), false) = (client, unwanted.is_empty()) {
                // If this fails, their locks expire.
                let _ = ask(client, ShareCall { group, acknowledgements: unwanted, acquire: None })
                    .await;
            }
        });
        (failed, Some(results))
    }
}

impl Items {
    fn of(call: &ShareCall) -> Self {
        let requested = call.acquire.iter().flat_map(|acquire| &acquire.partitions);
        Self {
            ack_count: call.acknowledgements.len(),
            requested: requested.map(|requested| requested.at).collect(),
        }
    }

    fn answer(&self, answered: Result<ShareAnswer, Error>) -> ShareAnswer {
        let mut answer = answered.unwrap_or_else(|error| {
            let code = if errors::is_misrouted(&error) {
                ErrorCode::LeaderNotAvailable
            } else {
                error.code
            };
            self.failed(&ShareError::new(code, error.message))
        });
        let errors = answer.ack_results.iter_mut().filter_map(|it| it.as_mut().err());
        errors
            .chain(answer.acquisitions.iter_mut().filter_map(|it| it.1.as_mut().err()))
            .for_each(hide_leader_change);
        answer
    }

    fn failed(&self, error: &ShareError) -> ShareAnswer {
        ShareAnswer {
            ack_results: vec![Err(error.clone()); self.ack_count],
            acquisitions: self.requested.iter().map(|at| (*at, Err(error.clone()))).collect(),
            ..ShareAnswer::default()
        }
    }
}

async fn ask(mut client: Client, call: ShareCall) -> Result<ShareAnswer, Error> {
    let ack_count = call.acknowledgements.len();
    let response = timeout(SHARE_TIME_MAX, client.share(wire::encode_call(call))).await;
    let response = response.map_err(|_| Error::timed_out(SHARE_TIME_MAX))??;
    wire::decode_answer(response.into_inner(), ack_count)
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
