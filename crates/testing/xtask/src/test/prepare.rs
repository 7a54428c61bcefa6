//! Builds and installs what the tests of some packages need, and nothing else.
//!
//! A package lists its needs under `[package.metadata.tests]`: `server = true` if its tests start the `thalweg` program, and `clients`
//! with names that `scripts/dev/install-test-clients --only` takes.

use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;

use cargo_metadata::{Message, Package, Target};

use crate::cargo;

/// The package, target and path of a test program.
pub(super) type Program<'a> = (&'a Package, Target, PathBuf);

pub(super) fn prepare<'a>(
    root: &Path,
    packages: &[&'a Package],
) -> Result<Vec<Program<'a>>, String> {
    thread::scope(|scope| {
        // It mostly waits for downloads, so the compiler works meanwhile.
        scope.spawn(|| install_clients(root, packages));
        let is_given = std::env::var_os("THALWEG_BIN").is_some();
        if !is_given && packages.iter().any(|package| package.metadata["tests"]["server"] == true) {
            build_server(root)?;
        }
        build_tests(root, packages)
    })
}

/// A failure is left to the tests, which are skipped without their client.
fn install_clients(root: &Path, packages: &[&Package]) {
    let lists =
        packages.iter().filter_map(|package| package.metadata["tests"]["clients"].as_array());
    let names: Vec<_> = lists.flatten().filter_map(|name| name.as_str()).collect();
    if names.is_empty() {
        return;
    }
    let status = Command::new(root.join("scripts/dev/install-test-clients"))
        .arg("--only")
        .args(names)
        .status();
    if !status.is_ok_and(|status| status.success()) {
        eprintln!("not every test client could be installed");
    }
}

fn build_server(root: &Path) -> Result<(), String> {
    // There are no examples, but asking for them makes Cargo use the features of dev-dependencies.
    let status =
        cargo::command(root, "build", &["thalweg"]).args(["--bin=thalweg", "--examples"]).status();
    let status = status.map_err(|error| format!("cargo build: {error}"))?;
    if status.success() { Ok(()) } else { Err("the server cannot be built".to_owned()) }
}

fn build_tests<'a>(root: &Path, packages: &[&'a Package]) -> Result<Vec<Program<'a>>, String> {
    let names: Vec<_> = packages.iter().map(|package| package.name.as_str()).collect();
    let mut cargo = cargo::command(root, "test", &names)
        .args(["--tests", "--no-run", "--message-format=json-render-diagnostics"])
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| format!("cargo test: {error}"))?;
    let output = cargo.stdout.take().ok_or("cargo's output is piped")?;
    let mut programs = Vec::new();
    for message in Message::parse_stream(BufReader::new(output)) {
        let message = message.map_err(|error| format!("cargo test: {error}"))?;
        let Message::CompilerArtifact(artifact) = message else { continue };
        let Some(program) = artifact.executable.filter(|_| artifact.profile.test) else { continue };
        let package = packages.iter().find(|package| package.id == artifact.package_id);
        let package = package.ok_or_else(|| format!("{program} is of no package"))?;
        programs.push((*package, artifact.target, program.into_std_path_buf()));
    }
    let status = cargo.wait().map_err(|error| format!("cargo test: {error}"))?;
    if status.success() { Ok(programs) } else { Err("the tests cannot be built".to_owned()) }
}
