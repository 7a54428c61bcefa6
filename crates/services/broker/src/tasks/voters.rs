//! Keeps the controllers' addresses on the disk, so that the next start finds the quorum after all its first voters were replaced.

use std::path::Path;
use std::sync::Arc;

use thalweg_env::fs::Fs;
use thalweg_storage::{LogDir, Note};
use tokio::sync::watch;

use crate::blocking::blocking;

/// The addresses that the broker of the log dir at `path` learnt last. Waits for the disk.
pub fn remembered_voters(fs: &dyn Fs, path: &Path) -> Vec<String> {
    // The settings name controllers too, and opening the log dir will say what is wrong with it.
    let noted = Note::Controllers.read_in(fs, path).unwrap_or_default().concat();
    String::from_utf8_lossy(&noted).lines().map(str::to_owned).collect()
}

/// Writes the addresses to disk whenever they change.
pub(super) async fn remember(mut voters: watch::Receiver<Vec<String>>, log_dir: Arc<LogDir>) {
    loop {
        let text = voters.borrow_and_update().join("\n");
        if !text.is_empty() {
            let log_dir = Arc::clone(&log_dir);
            let write = move || log_dir.replace_note(Note::Controllers, text.as_bytes());
            if let Err(error) = blocking(write).await {
                tracing::warn!(%error, "cannot write down the addresses of the controllers");
            }
        }
        if voters.changed().await.is_err() {
            return;
        }
    }
}
