//! Finds out whether a topic's oldest records were deleted. Without that or a tombstone, an erasure has nothing to do there.

use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1::{ListOffsetsRequest, OffsetQuery, OffsetSpec};
use thalweg_types::TopicName;

use crate::client::{Failure, Server};

/// Retention counts too, because backups keep what it has deleted.
pub(super) async fn has_deleted_range(server: &Server, topic: &TopicName) -> Result<bool, Failure> {
    let partitions = server.describe_topic(topic.as_str()).await?.partitions;
    let queries = partitions.iter().map(|it| OffsetQuery {
        topic: topic.to_string(),
        partition: it.partition,
        spec: OffsetSpec::Earliest.into(),
        ..Default::default()
    });
    let isolation_level = IsolationLevel::ReadUncommitted.into();
    let request = ListOffsetsRequest { queries: queries.collect(), isolation_level };
    let starts = server.answer(server.consumer().list_offsets(request).await)?.offsets;
    if let Some(error) = starts.iter().find_map(|it| it.error.clone()) {
        return Err(Failure::refused(format!("topic {topic}"), error));
    }
    Ok(starts.iter().any(|it| it.offset() > 0))
}
