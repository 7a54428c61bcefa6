//! The follower's side of replication streams: one for each broker that leads partitions followed here.
//!
//! ```text
//!  partitions ─ list themselves ─► Upstream ─► handshakes, reports, responses taken in ─► leader
//!  partitions ◄── answers, checked pushes ◄──────────────────────────────────────────── leader
//! ```
//!
//! A stream is opened when a partition has something to send to the leader, and reopened with backoff for as long as one has. When it
//! breaks, every partition that follows that leader is notified and sends a new handshake.

mod exchange;

use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use thalweg_metadata_core::{Endpoint, Image};
use thalweg_metadata_feed::Feed;
use thalweg_panics::essential;
use thalweg_proto::internal::replication::v1 as proto;
use thalweg_proto::internal::replication::v1::replication_client::ReplicationClient;
use thalweg_rpc::frames::{self, Messages};
use thalweg_rpc::slices::Slices;
use thalweg_rpc::{Dialer, Error, MESSAGE_BYTES_MAX, Purpose, Role};
use thalweg_types::{ErrorCode, NodeId};
use tokio::task::JoinSet;
use tonic::transport::Channel;

use crate::admission::Admission;
use crate::hosting::Hosted;
use crate::partition::{PartitionHub, Upstream};

/// Waits between attempts to open a stream to a leader.
const RETRY_WAIT_FIRST: Duration = Duration::from_millis(20);
const RETRY_WAIT_MAX: Duration = Duration::from_secs(1);

/// A stream that lasted this long resets the backoff.
const GOOD_LIFE: Duration = Duration::from_secs(5);

/// The state that the follower's side of the streams needs.
#[derive(Debug)]
pub(crate) struct Following {
    pub(crate) hub: Arc<PartitionHub>,
    pub(crate) hosted: Arc<Hosted>,
    pub(crate) feed: Feed,
    pub(crate) dialer: Dialer,
    pub(crate) admission: Arc<Admission>,
}

/// Keeps a stream to every leader that is followed here.
pub(crate) async fn follow_leaders(following: Arc<Following>) {
    let mut tasks = JoinSet::new();
    loop {
        for upstream in following.hub.upstreams.unserved.take().await {
            tasks.spawn(essential(
                "the replication from a leader",
                follow_leader(Arc::clone(&following), upstream),
            ));
        }
    }
}

async fn follow_leader(following: Arc<Following>, upstream: Arc<Upstream>) {
    let mut wait = RETRY_WAIT_FIRST;
    loop {
        upstream.outbox.filled().await;
        let began = tokio::time::Instant::now();
        let error = following.exchange(&upstream).await;
        let lived = began.elapsed();
        let leader = upstream.leader;
        let ends = [leader, following.hub.me().node];
        if following.feed.with_image(|image| ends.iter().any(|id| has_shut_down(image, *id))) {
            tracing::debug!(%leader, %error, "replication stream ended with a broker's shutdown");
        } else if wait == RETRY_WAIT_FIRST {
            tracing::warn!(
                %leader, code = %error.code, error = %error.message,
                "replication stream to the leader failed; reconnecting"
            );
        } else {
            tracing::debug!(
                %leader, %error,
                "replication stream to the leader is still down; retrying"
            );
        }
        let mut is_followed = false;
        for partition in following.hosted.all().iter().filter(|it| it.follows(leader)) {
            partition.handle_leader_gone(leader);
            is_followed = true;
        }
        wait = if lived >= GOOD_LIFE { RETRY_WAIT_FIRST } else { (wait * 2).min(RETRY_WAIT_MAX) };
        tokio::time::sleep(wait).await;
        if !is_followed {
            until_followed(&upstream).await;
        }
    }
}

/// The controller lets a broker stop only when the live brokers have seen this.
fn has_shut_down(image: &Image, id: NodeId) -> bool {
    image.node(id).is_none_or(|node| node.shutting_down_at.is_some())
}

/// Waits until a partition follows this leader again, which may have left the cluster for good. Drops the others from its list.
async fn until_followed(upstream: &Upstream) {
    loop {
        let mut listed = upstream.outbox.take().await;
        listed.retain(|partition| partition.stays_listed_at(upstream.leader));
        if !listed.is_empty() {
            return listed.into_iter().for_each(|partition| upstream.outbox.put(partition));
        }
    }
}

/// Opens a stream to a leader: over frames, or over gRPC if it has no room for another connection of frames.
async fn open(
    dialer: &Dialer,
    image: &Image,
    leader: NodeId,
    requests: impl Stream<Item = proto::ReplicateRequest> + Send + 'static,
) -> Result<Messages<proto::ReplicateResponse>, Error> {
    let (counting, address) = (counting(dialer, image, leader), address(image, leader)?);
    let Some(connection) = frames::connect(&counting, &address, Role::Broker).await? else {
        let responses = client(dialer, image, leader)?.replicate(requests).await?.into_inner();
        tracing::info!(%leader, "leader does not accept frames; replicating over gRPC");
        return Ok(responses.err_into().boxed());
    };
    let (responses, sender) = connection.split(MESSAGE_BYTES_MAX);
    tokio::spawn(sender.send_all(requests.map(|request| Ok(Slices::of(&request)))));
    Ok(responses)
}

/// A client for the internal listener of another broker.
pub(super) fn client(
    dialer: &Dialer,
    image: &Image,
    node: NodeId,
) -> Result<ReplicationClient<Channel>, Error> {
    let channel = counting(dialer, image, node)
        .channel(&address(image, node)?, Role::Broker)
        .map_err(|error| Error::new(ErrorCode::BrokerNotAvailable, error.to_string()))?;
    Ok(ReplicationClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX))
}

fn counting(dialer: &Dialer, image: &Image, node: NodeId) -> Dialer {
    dialer.counting(Purpose::Replication, image.node(node).and_then(|node| node.rack.as_deref()))
}

fn address(image: &Image, node: NodeId) -> Result<String, Error> {
    let unavailable =
        |what: &str| Error::new(ErrorCode::BrokerNotAvailable, format!("node {node} {what}"));
    let registered = image.node(node).ok_or_else(|| unavailable("is not registered"))?;
    let endpoint = registered.endpoint(Endpoint::INTERNAL);
    Ok(endpoint.ok_or_else(|| unavailable("has no internal listener"))?.address())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{Fixture, follow, lead};

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_is_gone_is_called_only_while_a_partition_follows_it() {
        let fixture = Fixture::stepped();
        let (partition, hub) = (fixture.partition(), &fixture.hub);
        let (log_dir, events) = (Arc::clone(&fixture.log_dir), Arc::clone(&fixture.events));
        let following = Following {
            hub: Arc::clone(hub),
            hosted: Arc::clone(&fixture.events.hosted),
            feed: Feed::manual(Image::default()).0,
            dialer: Dialer::default(),
            admission: Arc::new(Admission::new(log_dir, events, Duration::from_secs(1))),
        };
        let upstream = hub.upstreams.get(NodeId(9));
        tokio::spawn(follow_leader(Arc::new(following), Arc::clone(&upstream)));
        let calls_in_a_minute = async || {
            let before = hub.upstreams.next_stream();
            tokio::time::sleep(Duration::from_secs(60)).await;
            hub.upstreams.next_stream() - before - 1
        };

        follow(&partition, 9, 1);
        assert!(calls_in_a_minute().await > 50);

        lead(&partition, 2);
        assert!(calls_in_a_minute().await <= 1);
        assert!(upstream.outbox.take_now().is_empty(), "the list keeps no partition alive");

        follow(&partition, 9, 3);
        assert!(calls_in_a_minute().await > 50);
    }
}
