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

/// Not `Debug`, because a cloud's client would print its keys.
#[derive(Clone)]
pub(crate) enum Store {
    Objects(Arc<dyn ObjectStore>),
    /// An absolute path. It is looked up for each call, since it may be created or mounted at any time.
    Directory(PathBuf),
}

impl Store {
    pub(crate) async fn reach(self, operation: Operation) -> Result<Arc<dyn ObjectStore>, Failure> {
        match self {
            Self::Objects(objects) => Ok(objects),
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
