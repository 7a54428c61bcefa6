//! Opening the log directory as the settings say.

use std::io;
use std::path::Path;
use std::sync::Arc;

use thalweg_broker::LogEvents;
use thalweg_settings::Settings;
use thalweg_storage::{LogDir, LogDirOptions, NOTES_DIR, Reserve};

use super::data_dir::{self, DataDirError};
use super::error::StartError;
use super::machine::Machine;

/// Two indexes of a segment of 1 GiB with the default `index.interval.bytes`.
const INDEX_BYTES_LEAST: usize = 4 << 20;

/// Recovers the logs that the previous process left, on a thread that may block on the disk.
pub(super) async fn open(
    settings: &Settings,
    logs: &Path,
    machine: &Machine,
    events: Arc<LogEvents>,
) -> Result<Arc<LogDir>, StartError> {
    let mut options = LogDirOptions::new(
        logs.to_owned(),
        Arc::clone(&machine.fs),
        machine.clock.clone(),
        Arc::clone(&machine.random),
        events,
    );
    options.journal_file_bytes = settings.broker.journal.file_bytes;
    options.journal_bytes_max = settings.broker.journal.space_bytes_max;
    options.tail_bytes_max = settings.broker.tail_bytes_max;
    options.read_cache_bytes_max = settings.broker.read_cache_bytes_max;
    options.index_bytes_max = index_bytes_max(settings.broker.read_cache_bytes_max);
    options.backlog_cache_bytes_max = settings.broker.backlog_cache_bytes_max;
    options.bypass_bytes_min = u64::try_from(settings.broker.journal.bypass_bytes_min).ok();
    options.reserve = reserve(settings);
    options.ballast_bytes = machine.ballast_bytes;
    options.segment_files_max = machine.open_files.segment_files_max();
    let opened = tokio::task::spawn_blocking(move || LogDir::open(options)).await;
    let log_dir =
        opened.map_err(io::Error::other)?.map_err(|error| DataDirError::not_opened(logs, error))?;
    // The broker's copy of the metadata holds the hashes of passwords too.
    data_dir::made_private(logs.join(NOTES_DIR))?;
    for suspect in log_dir.suspects() {
        tracing::error!(
            partition = %suspect.name,
            reason = suspect.reason,
            "partition is corrupt and will not be served"
        );
    }
    Ok(Arc::new(log_dir))
}

/// Follows the budget for reads, which shrinks with a container's memory limit.
fn index_bytes_max(read_cache_bytes_max: u64) -> usize {
    usize::try_from(read_cache_bytes_max / 8).unwrap_or(usize::MAX).max(INDEX_BYTES_LEAST)
}

fn reserve(settings: &Settings) -> Reserve {
    let broker = &settings.broker;
    let segments_bytes = u64::from(broker.log.segment_bytes).saturating_mul(2);
    let bytes_min = segments_bytes.saturating_add(broker.journal.space_bytes_max);
    match u64::try_from(broker.disk_reserve_bytes) {
        Ok(bytes) => Reserve::Bytes(bytes),
        Err(_automatic) => Reserve::Automatic { bytes_min },
    }
}
