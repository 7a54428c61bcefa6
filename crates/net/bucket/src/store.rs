//! Where a bucket's objects are.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use object_store::memory::InMemory;

use crate::error::Failure;
use crate::metrics::Operation;
use crate::rotation::Rotating;

/// Not `Debug`, because a cloud's client would print its keys.
#[derive(Clone)]
pub(crate) enum Store {
    Memory(Arc<InMemory>),
    Cloud(Arc<Rotating>),
    /// An absolute path. It is looked up for each call, since it may be created or mounted at any time.
    Directory(PathBuf),
}

impl Store {
    pub(crate) async fn reach(self, operation: Operation) -> Result<Arc<dyn ObjectStore>, Failure> {
        match self {
            Self::Memory(objects) => Ok(objects),
            Self::Cloud(cloud) => Ok(cloud.objects().await),
            Self::Directory(path) => {
                let reaching = move || reach_directory(&path, operation);
                tokio::task::spawn_blocking(reaching).await.map_err(io::Error::from)?
            }
        }
    }
}

/// The first put creates the directory, but never its parent: without that, the path is mistyped or its disk is not mounted.
fn reach_directory(path: &Path, operation: Operation) -> Result<Arc<dyn ObjectStore>, Failure> {
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => {}
        Ok(_) => return Err(Failure::Other(format!("{} is not a directory", path.display()))),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let parent = path.parent().filter(|parent| parent.is_dir() && !path.is_symlink());
            let parent = parent.ok_or(Failure::NoBucket)?;
            if operation != Operation::Put {
                return Ok(Arc::new(InMemory::new()));
            }
            // For its owner only, because backups hold the hashes of passwords.
            DirBuilder::new().recursive(true).mode(0o700).create(path)?;
            File::open(parent)?.sync_all()?;
        }
        Err(error) => return Err(error.into()),
    }
    let files = LocalFileSystem::new_with_prefix(path)?;
    Ok(Arc::new(files.with_fsync(true).with_automatic_cleanup(true)))
}

/// A put writes `NAME#NUMBER` and then renames it. `object_store` neither lists nor deletes such a file.
pub(crate) fn delete_unfinished(folder: &Path, goes: &dyn Fn(&str) -> bool) -> io::Result<()> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    let mut was_touched = false;
    for entry in entries {
        let entry = entry?;
        let file_name = entry.file_name();
        let parts = file_name.to_str().and_then(|name| name.rsplit_once('#'));
        if entry.file_type()?.is_dir() {
            delete_unfinished(&entry.path(), goes)?;
            was_touched |= !entry.path().exists();
        } else if parts.is_some_and(|(name, number)| number.parse::<u64>().is_ok() && goes(name)) {
            fs::remove_file(entry.path())?;
            was_touched = true;
        }
    }
    if was_touched {
        // This fails, as it should, unless the folder is empty now.
        let _ = fs::remove_dir(folder);
    }
    Ok(())
}
