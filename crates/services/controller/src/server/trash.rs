//! Restores deleted topics, or erases them early to free disk space.

use thalweg_metadata_feed::codec::uuid_from_proto;
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_types::{NodeId, TopicId};
use tonic::Status;

use super::Server;
use crate::error::unreadable;

pub(super) async fn restore_topic(
    server: &Server,
    proto::RestoreTopicRequest { topic_id, name }: proto::RestoreTopicRequest,
) -> Result<proto::RestoreTopicResponse, Status> {
    let id = TopicId(uuid_from_proto("topic_id", &topic_id).map_err(|error| unreadable(&error))?);
    let topic = name.clone();
    let decided = server.calls.decide(move |image| image.decide_restore_topic(id, &name)).await;
    let (index, ()) = decided.map_err(|error| server.status(error))?;
    tracing::info!(%topic, %id, "topic restored");
    Ok(proto::RestoreTopicResponse { index: index.0 })
}

/// A broker has just reported a low disk. After a failure, its next heartbeat tries again.
pub(super) async fn make_room(server: &Server, broker: NodeId) {
    let decided = server.calls.decide(move |image| Ok(image.decide_erase_trash_on(broker))).await;
    for topic in decided.into_iter().flat_map(|(_, erased)| erased) {
        tracing::warn!(%topic, %broker, "deleted topic erased early: a broker's disk is low");
    }
}
