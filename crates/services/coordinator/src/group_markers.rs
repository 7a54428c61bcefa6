//! Markers for `__consumer_offsets`. They go to the partition's coordinator, which holds the pending offsets, and not to its leader.

use std::cmp::Ordering;

use thalweg_group_core::{Request, Response};
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::Feed;
use thalweg_routes::{ClientRef, MarkerAuthor};
use thalweg_rpc::Error;
use thalweg_types::{
    CoordinatorEpoch, ErrorCode, Marker, OFFSETS_TOPIC, TRANSACTIONS_TOPIC, TopicIdPartition,
    TopicPartition, Uuid,
};

use crate::groups::{Ask, GroupTenant};
use crate::shards::Shards;

/// Ends a transaction in a partition that this node coordinates. Resolves when that is committed (X4); errors are those of a broker.
pub(crate) async fn apply(
    groups: &Shards<GroupTenant>,
    feed: &Feed,
    at: &TopicPartition,
    marker: Marker,
    author: MarkerAuthor,
) -> Result<(), Error> {
    if at.topic.as_str() != OFFSETS_TOPIC {
        let message = format!("coordinators take markers only for {OFFSETS_TOPIC}, not for {at}");
        return Err(Error::new(ErrorCode::InvalidTopicException, message));
    }
    check_author(&feed.image(), marker.coordinator_epoch, author)?;
    let client = ClientRef::of_node("transaction-coordinator");
    let ask = Ask { client, fresh: Uuid::ZERO, request: Request::WriteMarker(marker) };
    let code = match groups.ask_partition(at.partition, ask).await {
        Ok(Response::WriteMarker(ErrorCode::None)) => return Ok(()),
        Ok(Response::WriteMarker(code)) => code,
        Ok(_) => ErrorCode::UnknownServerError,
        Err(why) => why.code(),
    };
    Err(Error::new(code, format!("the coordinator of {at} did not commit the marker")))
}

/// Only the present coordinator of a partition of `__transaction_state` may send a marker.
fn check_author(image: &Image, given: CoordinatorEpoch, author: MarkerAuthor) -> Result<(), Error> {
    let MarkerAuthor::Coordinator(partition) = author else {
        let message = "an operator aborts pending offsets through their transactional id";
        return Err(Error::invalid_request(message));
    };
    let topic = image.topic(TRANSACTIONS_TOPIC);
    let id = topic.map(|topic| TopicIdPartition { topic_id: topic.id, partition });
    let current = id.and_then(|id| image.coordinator_of(id)).map(|assigned| assigned.epoch);
    let (code, why) = match current.map(|current| given.cmp(&current)) {
        Some(Ordering::Equal) => return Ok(()),
        Some(Ordering::Less) => (ErrorCode::TransactionCoordinatorFenced, "is over"),
        Some(Ordering::Greater) | None => (ErrorCode::UnknownLeaderEpoch, "is not known here yet"),
    };
    let message = format!("coordinator epoch {given} of {TRANSACTIONS_TOPIC}-{partition} {why}");
    Err(Error::new(code, message))
}

#[cfg(test)]
mod tests {
    use thalweg_types::PartitionIndex;

    use super::*;
    use crate::testing;

    #[test]
    fn only_the_present_coordinator_of_a_transaction_may_send_its_marker() {
        let image = testing::image_with_transactions();
        let check = |epoch, author| {
            check_author(&image, CoordinatorEpoch(epoch), author).map_err(|error| error.code)
        };
        let [assigned, unknown] = [0, 1].map(|it| MarkerAuthor::Coordinator(PartitionIndex(it)));
        assert_eq!(check(1, assigned), Ok(()));
        assert_eq!(check(0, assigned), Err(ErrorCode::TransactionCoordinatorFenced));
        assert_eq!(check(2, assigned), Err(ErrorCode::UnknownLeaderEpoch));
        assert_eq!(check(1, unknown), Err(ErrorCode::UnknownLeaderEpoch));
        assert_eq!(check(-1, MarkerAuthor::Operator), Err(ErrorCode::InvalidRequest));
    }
}
