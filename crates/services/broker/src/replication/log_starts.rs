//! Flushes followers' log starts before they are reported to the leaders, so that records confirmed as deleted cannot reappear.

use std::sync::Arc;
use std::time::Duration;

use thalweg_storage::{LogDir, WriteError};

use crate::blocking::blocking;
use crate::partition::{Partition, PartitionHub};

/// Wait before a flush is retried on a full disk.
const NO_SPACE_PAUSE: Duration = Duration::from_secs(1);

/// Flushes all log starts that have moved in one go, and then has them reported.
pub(crate) async fn flush_moved(hub: Arc<PartitionHub>, log_dir: Arc<LogDir>) {
    loop {
        let moved = hub.log_starts.take().await;
        while !flush_once(&moved, &log_dir).await {
            tokio::time::sleep(NO_SPACE_PAUSE).await;
        }
    }
}

/// Returns false if the flush must be retried. A failed log dir reports its failure itself.
async fn flush_once(moved: &[Arc<Partition>], log_dir: &Arc<LogDir>) -> bool {
    let (moved, log_dir) = (moved.to_vec(), Arc::clone(log_dir));
    !matches!(blocking(move || flush(&moved, &log_dir)).await, Err(WriteError::NoSpace))
}

pub(crate) fn flush(moved: &[Arc<Partition>], log_dir: &LogDir) -> Result<(), WriteError> {
    let log_starts: Vec<_> = moved.iter().map(|partition| partition.take_log_start()).collect();
    log_dir.step_flush()?;
    for (partition, log_start) in moved.iter().zip(log_starts) {
        partition.handle_log_start(log_start);
    }
    Ok(())
}
