//! Keeps the machine's other accounts out of the folders that hold records, keys and the hashes of passwords.
//!
//! The mode of the topmost folder protects everything below it, also the files that earlier releases wrote for all to read.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::Path;

const OF_OTHERS: u32 = 0o007;
const WRITABLE_BY_OTHERS: u32 = 0o002;

/// Makes the folder for its owner only, or [closes](close) the one that exists. Waits for the disk.
pub(super) fn create(folder: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(folder) {
        Ok(()) => File::open(folder.join(".."))?.sync_all(),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            close(folder);
            Ok(())
        }
        Err(error) => Err(error),
    }
}

/// Takes the rights of others from a folder, if there is one. Its group keeps its rights, because a backup job may depend on them.
pub(super) fn close(folder: &Path) {
    let found = fs::metadata(folder).ok().filter(fs::Metadata::is_dir);
    let Some(mode) = found.map(|it| it.permissions().mode()).filter(|it| it & OF_OTHERS != 0)
    else {
        return;
    };
    let path = folder.display();
    match fs::set_permissions(folder, Permissions::from_mode(mode & !OF_OTHERS)) {
        Ok(()) => tracing::info!(%path, "directory closed to other accounts"),
        // It may be a mount that root owns. To refuse it would close nothing, and stop a node that has always run so.
        Err(error) => tracing::warn!(
            %path,
            %error,
            "directory is open to other accounts; use one that belongs to this node's account"
        ),
    }
}

/// For a folder that several nodes use. If all accounts may write there, those nodes may run as different ones, or it is `/tmp`.
pub(super) fn close_unless_shared(folder: &Path) {
    if fs::metadata(folder).is_ok_and(|it| it.permissions().mode() & WRITABLE_BY_OTHERS != 0) {
        tracing::warn!(
            path = %folder.display(),
            "every account can read and change this directory; give the nodes one account or \
             group, and run `chmod o-rwx` on it"
        );
    } else {
        close(folder);
    }
}
