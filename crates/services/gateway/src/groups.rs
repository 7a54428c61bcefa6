//! The gRPC calls about groups. They are translated to Kafka requests to the coordinators, and the responses are translated back.

pub(crate) mod abandoned;
pub(crate) mod commit;
pub(crate) mod describe;
pub(crate) mod diagnose;
pub(crate) mod lag;
pub(crate) mod lag_monitor;
pub(crate) mod offsets;
pub(crate) mod reset;
pub(crate) mod share;
mod streams;

use std::collections::BTreeMap;

use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;

/// Longest group id, as the Kafka protocol can say it.
const GROUP_ID_BYTES_MAX: usize = i16::MAX as usize;

/// Validates a group id.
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
