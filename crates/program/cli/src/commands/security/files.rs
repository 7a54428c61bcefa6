//! Writes the files of a directory of secrets with the right modes, and never leaves a partial file.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use crate::client::Failure;

pub(super) struct NewFile {
    name: String,
    mode: u32,
    content: Vec<u8>,
}

impl NewFile {
    /// A file without a secret.
    pub(super) fn shared(name: impl Into<String>, content: impl Into<Vec<u8>>) -> Self {
        Self { name: name.into(), mode: 0o444, content: content.into() }
    }

    pub(super) fn private(name: impl Into<String>, content: impl Into<Vec<u8>>) -> Self {
        Self { mode: 0o400, ..Self::shared(name, content) }
    }

    fn write(&self, path: &Path) -> io::Result<()> {
        let mut file =
            OpenOptions::new().write(true).create_new(true).mode(self.mode).open(path)?;
        let written = file
            .write_all(&self.content)
            // The umask may have taken permissions away.
            .and_then(|()| file.set_permissions(fs::Permissions::from_mode(self.mode)))
            .and_then(|()| file.sync_all());
        written.inspect_err(|_| drop(fs::remove_file(path)))
    }
}

/// Makes the directory if it is missing, and the files in it. Overwrites nothing.
pub(super) fn create(directory: &Path, files: &[NewFile]) -> Result<(), Failure> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(at(directory))?;
    let paths: Vec<_> = files.iter().map(|file| directory.join(&file.name)).collect();
    if let Some(path) = paths.iter().find(|path| path.symlink_metadata().is_ok()) {
        let path = path.display();
        return Err(Failure::Usage(format!("{path} exists already; choose another directory")));
    }
    write_all(directory, files, &paths)?;
    finish(directory, "created", files)
}

/// Writes the files beside their places, then moves them there in order. A reader sees each file whole.
pub(super) fn replace(directory: &Path, files: &[NewFile]) -> Result<(), Failure> {
    let beside = |file: &NewFile| directory.join(format!(".{}.new", file.name));
    let unfinished: Vec<_> = files.iter().map(beside).collect();
    // Left by a run that was interrupted.
    remove(&unfinished);
    write_all(directory, files, &unfinished)?;
    for (file, source) in files.iter().zip(&unfinished) {
        move_over(source, &directory.join(&file.name))?;
    }
    finish(directory, "written", files)
}

/// The new file gets the mode of the old one.
pub(super) fn move_over(source: &Path, target: &Path) -> Result<(), Failure> {
    if let Ok(old) = fs::metadata(target) {
        fs::set_permissions(source, old.permissions()).map_err(at(source))?;
    }
    fs::rename(source, target).map_err(at(target))
}

pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |source| Failure::File { path: path.display().to_string(), source }
}

/// All files or none, so that the command can be run again after a failure.
fn write_all(directory: &Path, files: &[NewFile], paths: &[PathBuf]) -> Result<(), Failure> {
    if fs::metadata(directory).map_err(at(directory))?.permissions().mode() & 0o077 != 0 {
        return Err(Failure::Usage(format!(
            "other users can open {}; run `chmod 700` on it, or name a new directory",
            directory.display()
        )));
    }
    for (done, (file, path)) in files.iter().zip(paths).enumerate() {
        file.write(path).inspect_err(|_| remove(&paths[..done])).map_err(at(path))?;
    }
    Ok(())
}

fn remove(paths: &[PathBuf]) {
    for path in paths {
        let _ = fs::remove_file(path);
    }
}

fn finish(directory: &Path, verb: &str, files: &[NewFile]) -> Result<(), Failure> {
    File::open(directory).and_then(|opened| opened.sync_all()).map_err(at(directory))?;
    let names: Vec<_> = files.iter().map(|file| file.name.as_str()).collect();
    eprintln!("{verb} in {}: {}", directory.display(), names.join(", "));
    Ok(())
}
