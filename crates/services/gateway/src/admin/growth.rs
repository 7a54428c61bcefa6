//! Finds the topics that must not get more partitions without the caller's consent.
//!
//! Compaction works within a partition. A key that moves to another one leaves its old value behind, where neither a newer value nor a
//! tombstone reaches it. A reader that rebuilds a table may then end up with the old value.

use std::collections::BTreeMap;

use futures_util::stream::{self, StreamExt as _};
use thalweg_controller_client::NewPartitions;
use thalweg_metadata_core::ConfigTarget;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;

use super::storage::ASKED_AT_ONCE;
use crate::call::Call;

/// The errors by topic. A growth that is invalid anyway is left to the controller, whose error says more.
pub(super) async fn refusals(call: &Call, topics: &[NewPartitions]) -> BTreeMap<String, Error> {
    let image = call.image();
    let grows = |wanted: &&NewPartitions| {
        image.topic(&wanted.topic).is_some_and(|topic| {
            !topic.name.is_internal()
                && usize::try_from(wanted.count).is_ok_and(|count| count > topic.partitions.len())
        })
    };
    let judging = Vec::from_iter(topics.iter().filter(grows).map(|it| refusal(call, &it.topic)));
    let judged: Vec<_> = stream::iter(judging).buffered(ASKED_AT_ONCE).collect().await;
    judged.into_iter().flatten().collect()
}

/// It asks a broker, because the policy may come from the brokers' own settings.
async fn refusal(call: &Call, topic: &str) -> Option<(String, Error)> {
    let described = call.shared.broker.describe_configs(ConfigTarget::Topic(topic.to_owned()));
    let error = match described.await {
        Ok(configs) => {
            let policy = configs.into_iter().find(|it| it.name == "cleanup.policy");
            policy?.value.filter(|policy| policy.contains("compact"))?;
            let message = format!(
                "topic {topic} is compacted, and most keys would go to another partition, so their \
                 old values would stay for good, even after a tombstone; to accept that, set \
                 accept_data_loss (--accept-data-loss on the command line)"
            );
            Error::new(ErrorCode::PolicyViolation, message)
        }
        Err(error) => error,
    };
    Some((topic.to_owned(), error.not_applied()))
}
