//! Fetches on behalf of a client, from only those topics that the client is allowed to read.

use std::time::Duration;

use thalweg_access::Rights;
use thalweg_routes::{FetchCall, FetchedPartition};
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Read;
use thalweg_types::{Caller, TopicName};
use tokio::time::sleep;

use crate::rights::Refused;
use crate::shared::{Shared, stopping_error};

/// A waiting reader's permissions are checked when the metadata changes, but at most this often.
const CHECK_PAUSE: Duration = Duration::from_secs(1);

/// One result for each partition, in the order of the call. The wait for records ends if the client loses a permission, or
/// the gateway stops.
pub(super) async fn read(
    shared: &Shared,
    caller: &Caller,
    mut call: FetchCall,
) -> Result<Vec<FetchedPartition>, Error> {
    if let Some(rack) = shared.broker.rack() {
        rack.clone_into(&mut call.rack);
    }
    if call.bounds.max_wait > CHECK_PAUSE {
        // An empty answer would bring the client straight back.
        if *shared.stopping.borrow() {
            return Err(stopping_error());
        }
        tokio::select! {
            biased;
            fetched = read_allowed(shared, caller, call.clone()) => return fetched,
            revoked = revoked(shared, caller, &call) => revoked?,
            () = shared.stopped() => {}
        }
        call.bounds.max_wait = Duration::ZERO;
    }
    read_allowed(shared, caller, call).await
}

/// Returns when the client may no longer read one of the topics, and fails when it is no longer admitted.
async fn revoked(shared: &Shared, caller: &Caller, call: &FetchCall) -> Result<(), Error> {
    let mut changed = shared.feed.changed();
    changed.mark_unchanged();
    loop {
        let left_ms = caller.identity.end.map(|end| end.0.saturating_sub(shared.clock.now().0));
        let left = Duration::from_millis(left_ms.unwrap_or(0).max(0).unsigned_abs());
        tokio::select! {
            biased;
            Ok(()) = changed.changed() => {}
            () = sleep(left), if left_ms.is_some() => {}
            else => std::future::pending().await,
        }
        let rights = shared.authorizer.admit(caller)?;
        if !call.partitions.iter().all(|it| rights.allows(Read.on_topic(it.topic.as_str()))) {
            return Ok(());
        }
        sleep(CHECK_PAUSE).await;
    }
}

async fn read_allowed(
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
            origin: None,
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
    for one in
        fetched.iter_mut().filter(|one| one.result.as_ref().is_ok_and(|it| !it.batches.is_empty()))
    {
        if let Err(error) = check(rights, &one.topic) {
            one.result = Err(error);
        }
    }
    Ok(refused.among(fetched))
}

pub(in crate::consumer) fn check(rights: Rights<'_>, topic: &TopicName) -> Result<(), Error> {
    Ok(rights.check(Read.on_topic(topic.as_str()))?)
}
