//! Calling Cargo so that it reuses what `scripts/dev/build-all` has compiled.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Naming this package beside others gives every crate the features that it has in the build of all tests.
pub(crate) const TEST_FEATURES: &str = "thalweg-test-features";

pub(crate) fn program() -> PathBuf {
    std::env::var_os("CARGO").map_or_else(|| "cargo".into(), PathBuf::from)
}

/// A subcommand for `packages`, or for the whole workspace if there are none.
pub(crate) fn command(root: &Path, subcommand: &str, packages: &[&str]) -> Command {
    let mut command = as_from_a_shell(program());
    command.current_dir(root).args([subcommand, "--no-default-features"]);
    if packages.is_empty() {
        command.arg("--workspace");
    } else {
        command.args(packages.iter().chain([&TEST_FEATURES]).flat_map(|name| ["--package", name]));
    }
    command
}

/// `cargo run` describes this package in variables. The build script of `ring` watches those, so passing them on would build it and all
/// its users a second time.
pub(crate) fn as_from_a_shell(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}
