//! The key of a node that signs its own certificates. A node with a disk keeps it there, so that it is the same node after a restart.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use thalweg_text::pem;

use super::NodeFiles;
use crate::authority::signing_key;
use crate::pem::{FileError, FileProblem, Pem};

/// The kept key, or a new one. A damaged file is an error: the cluster would not know a replacement.
pub(super) fn obtain(files: &NodeFiles) -> Result<KeyPair, FileError> {
    let kept = files.kept_key.as_deref();
    if let Some(path) = kept.filter(|path| path.symlink_metadata().is_ok()) {
        return signing_key(&Pem::read(path)?);
    }
    let failed = |problem| FileError { path: kept.unwrap_or(&files.key).to_owned(), problem };
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256);
    let key = key.map_err(|error| failed(FileProblem::Issue(error.into())))?;
    if let Some(path) = kept {
        let text = pem::encode("PRIVATE KEY", key.serialized_der());
        keep(path, &text).map_err(|error| failed(FileProblem::Unwritable(error)))?;
    }
    Ok(key)
}

/// Whole and durable before any other node hears of the key.
fn keep(path: &Path, text: &str) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let directory = path.parent().unwrap_or(&path);
    fs::create_dir_all(directory)?;
    let unfinished = path.with_extension("new");
    let mut file =
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&unfinished)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&unfinished, &path)?;
    // The directory itself may be new.
    directory.ancestors().take(2).try_for_each(|directory| File::open(directory)?.sync_all())
}
