//! Finds out which records are due, also in share-partitions that no member is using.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use thalweg_share_core::{ShareConfig, ShareError, SharePartition, SharePartitionStatus};
use thalweg_types::{ErrorCode, GroupId, Offset, TopicIdPartition};
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout_at};

use super::loaded::{State, first_position, starts};
use super::{IfMissing, ManagerInner};

/// The caller waits five seconds. The next call goes on where this one has stopped.
const TIME_MAX: Duration = Duration::from_secs(3);
const IN_FLIGHT_MAX: usize = 8;
const READ_BYTES_MAX: usize = 1 << 20;

/// The coordinator's positions, once a look has needed them.
type Starts = OnceCell<Vec<(TopicIdPartition, Offset)>>;

/// Returns the status of those partitions in which the group has no position yet. The others are left loaded, as far as the time allows.
pub(super) async fn examine(
    manager: &Arc<ManagerInner>,
    group: &GroupId,
    partitions: &[TopicIdPartition],
) -> Vec<(TopicIdPartition, SharePartitionStatus)> {
    let (config, deadline) = (&manager.host.config(group), Instant::now() + TIME_MAX);
    let known = &Starts::new();
    let looks: Vec<_> = partitions
        .iter()
        .map(|&at| async move {
            let status =
                timeout_at(deadline, Box::pin(look(manager, group, at, config, known))).await;
            Some((at, status.ok()?.ok()??))
        })
        .collect();
    let found = stream::iter(looks).buffered(IN_FLIGHT_MAX).collect::<Vec<_>>().await;
    found.into_iter().flatten().collect()
}

async fn look(
    manager: &Arc<ManagerInner>,
    group: &GroupId,
    at: TopicIdPartition,
    config: &ShareConfig,
    known: &Starts,
) -> Result<Option<SharePartitionStatus>, ShareError> {
    // Only a store reveals that the group was reset. It then unloads the share-partition.
    if let Some(loaded) = manager.loaded(group, at, config) {
        let _ = loaded.stored(loaded.store()).await;
    }
    match manager.open(group, at, config, IfMissing::Fail).await {
        Ok(loaded) => {
            loaded.state.lock().used_at = manager.host.now().moment;
            look_ahead(manager, at, &loaded.state, config).await.map(|()| None)
        }
        // A look must not give the group a position.
        Err(missing) if missing.code == ErrorCode::GroupIdNotFound => {
            let view = manager.host.view(at, config.isolation)?;
            // An added partition starts at its first record, whatever the configs say.
            let known = known.get_or_try_init(|| starts(manager, group)).await?;
            let added = known.iter().find(|it| it.0 == at).map(|it| it.1);
            let start = match added {
                Some(start) => start,
                None => first_position(manager, at, &view, config).await?,
            };
            let now = manager.host.now();
            let state = Mutex::<State>::default();
            state.lock().share_partition =
                SharePartition::load(start, Vec::new(), None, config, now);
            look_ahead(manager, at, &state, config).await?;
            Ok(Some(state.into_inner().status(config, now)))
        }
        Err(error) => Err(error),
    }
}

async fn look_ahead(
    manager: &ManagerInner,
    at: TopicIdPartition,
    state: &Mutex<State>,
    config: &ShareConfig,
) -> Result<(), ShareError> {
    let view = manager.host.view(at, config.isolation)?;
    state.lock().share_partition.follow_log_start(view.start);
    loop {
        let Some(from) = state.lock().share_partition.next_look(view.end, config) else {
            return Ok(());
        };
        let read = manager.host.read(at, from, READ_BYTES_MAX, config.isolation).await?;
        // Records that cannot be decoded count as due, so that the lag shows that the queue is stuck.
        if !state.lock().share_partition.look_ahead(&read).unwrap_or(false) {
            return Ok(());
        }
    }
}
