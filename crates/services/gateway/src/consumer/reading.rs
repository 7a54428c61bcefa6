//! Fetches on behalf of a client, from only those topics that the client is allowed to read.

use std::time::Duration;

use thalweg_access::Rights;
use thalweg_routes::{FetchCall, FetchedPartition};
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Read;
use thalweg_types::{Caller, TopicName};

use super::fetch::size_bytes;
use crate::rights::Refused;
use crate::shared::Shared;

/// One result for each partition, in the order of the call.
pub(super) async fn read(
    shared: &Shared,
    caller: &Caller,
    mut call: FetchCall,
) -> Result<Vec<FetchedPartition>, Error> {
    let rights = shared.authorizer.admit(caller)?;
    let refused = Refused::take(
        &mut call.partitions,
        |asked| rights.check(Read.on_topic(asked.topic.as_str())),
        |asked, error| FetchedPartition {
            topic: asked.topic.clone(),
            partition: asked.partition,
            result: Err(error),
        },
    );
    if !refused.is_empty() {
        if call.partitions.is_empty() {
            return Ok(refused.among([]));
        }
        // As with any other error, report it at once instead of waiting for records.
        call.bounds.max_wait = Duration::ZERO;
    }
    let mut fetched = shared.broker.fetch(call).await?;
    // The permission may have been revoked during the wait.
    for one in fetched.iter_mut().filter(|one| size_bytes(one) > 0) {
        if let Err(error) = check(rights, &one.topic) {
            one.result = Err(error);
        }
    }
    Ok(refused.among(fetched))
}

pub(super) fn check(rights: Rights<'_>, topic: &TopicName) -> Result<(), Error> {
    Ok(rights.check(Read.on_topic(topic.as_str()))?)
}
