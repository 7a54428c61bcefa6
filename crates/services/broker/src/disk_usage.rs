//! File system queries about a log directory. They may block.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use thalweg_storage::LogDir;
use thalweg_types::TopicPartition;

/// A relative path would mean nothing to a client.
pub(crate) fn absolute(path: &Path) -> String {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    absolute.to_string_lossy().into_owned()
}

/// Partitions that were found damaged, with the bytes of their segments.
pub(crate) fn set_aside(log_dir: &LogDir) -> Vec<(TopicPartition, u64)> {
    let folders = log_dir.suspects().iter().map(|suspect| {
        // A folder that was removed by hand in the meantime has size 0.
        (suspect.name.clone(), segment_bytes(&suspect.folder).unwrap_or(0))
    });
    folders.collect()
}

fn segment_bytes(folder: &Path) -> io::Result<u64> {
    let mut bytes = 0_u64;
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if Path::new(&entry.file_name()).extension().is_some_and(|extension| extension == "log") {
            bytes = bytes.saturating_add(entry.metadata()?.len());
        }
    }
    Ok(bytes)
}

/// The size of the file system that holds `path`, and the bytes that this process may still write to it.
pub(crate) fn room(path: &Path) -> Option<(i64, i64)> {
    let system = rustix::fs::statvfs(path).ok()?;
    let bytes =
        |blocks: u64| i64::try_from(blocks.saturating_mul(system.f_frsize)).unwrap_or(i64::MAX);
    Some((bytes(system.f_blocks), bytes(system.f_bavail)))
}

/// Tells the file system that holds `path` from all others, also across containers. Its own id would not, because cloned machines share that.
pub(crate) fn file_system(path: &Path) -> Option<u64> {
    let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let boot_id = u128::from_str_radix(&boot_id.trim().replace('-', ""), 16).ok()?;
    Some(boot_id as u64 ^ std::fs::metadata(path).ok()?.dev())
}
