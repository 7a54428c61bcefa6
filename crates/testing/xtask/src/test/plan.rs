//! Which test programs there are, and in which pieces they run.

use std::collections::BTreeMap;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use cargo_metadata::{Message, Metadata, MetadataCommand, Package, Target};

/// What is built, whichever packages are tested: exactly what scripts/build-all builds, so that it is there already.
const EVERYTHING: &[&str] = &["--workspace", "--all-targets", "--no-default-features"];

/// The name under which a program fails that does not come to its end.
pub(super) const WHOLE: &str = "(the program itself)";

/// How a program spends its time, as its package says.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Pace {
    /// It mostly waits, for processes and deadlines: each module of its integration tests runs by itself, beside others, and first of all.
    Waits,
    /// Nothing is known: it runs whole.
    Mixed,
    /// It computes for long and measures no time.
    Computes,
}

/// One start of a test program.
#[derive(Debug, Clone)]
pub(super) struct Run {
    /// Package, target and module, as a person looks for them.
    pub(super) name: String,
    pub(super) program: PathBuf,
    pub(super) arguments: Vec<String>,
    /// Where Cargo starts it: the package's own.
    pub(super) directory: PathBuf,
    pub(super) log: PathBuf,
    pub(super) pace: Pace,
}

impl Run {
    /// The same program once more: with a single test, or with all of them when the program itself has failed.
    pub(super) fn again(&self, failed: &str) -> Self {
        let arguments = match failed.starts_with(WHOLE) {
            true => self.arguments.clone(),
            // It may be a test of `make soak`.
            false => ["--include-ignored", "--exact", failed].map(str::to_owned).into(),
        };
        Self { arguments, log: self.log.with_extension("again.log"), ..self.clone() }
    }
}

/// Builds the test programs and plans the runs of these packages, or of all, in the order in which they should begin.
pub(super) fn build(
    root: &Path,
    packages: &[&str],
    for_programs: &[&str],
) -> Result<Vec<Run>, String> {
    let metadata = MetadataCommand::new().manifest_path(root.join("Cargo.toml")).exec();
    let metadata = metadata.map_err(|error| format!("cargo metadata: {error}"))?;
    let members = metadata.workspace_packages();
    let is_unknown = |name: &&&str| !members.iter().any(|package| package.name == **name);
    if let Some(unknown) = packages.iter().find(is_unknown) {
        return Err(format!("there is no package {unknown} in the workspace"));
    }
    let is_wanted =
        |package: &Package| packages.is_empty() || packages.contains(&package.name.as_str());
    let logs = metadata.target_directory.as_std_path().join("test/logs");
    std::fs::create_dir_all(&logs).map_err(|error| format!("{}: {error}", logs.display()))?;
    let mut runs = Vec::new();
    for (package, target, program) in programs(root, &metadata)? {
        if !is_wanted(package) {
            continue;
        }
        let name = match target.is_test() || !target.is_lib() {
            true => format!("{} {}", package.name, target.name),
            false => format!("{} unit", package.name),
        };
        let directory = package.manifest_path.parent().map_or(root, |it| it.as_std_path());
        let whole = Run {
            log: logs.join(name.replace(' ', "-")).with_extension("log"),
            name,
            program,
            arguments: for_programs.iter().map(|it| (*it).to_owned()).collect(),
            directory: directory.to_owned(),
            pace: pace(package)?,
        };
        if whole.pace == Pace::Waits && target.is_test() && for_programs.is_empty() {
            runs.extend(by_module(&whole)?);
        } else {
            runs.push(whole);
        }
    }
    if for_programs.is_empty() {
        let documented = documented(&metadata).filter(|package| is_wanted(package));
        runs.extend(documented.map(|package| examples(root, package, &logs)));
    }
    runs.sort_by_key(|run| run.pace);
    Ok(runs)
}

/// Libraries whose documentation has examples to run.
fn documented(metadata: &Metadata) -> impl Iterator<Item = &Package> {
    let has_examples =
        |package: &&Package| package.targets.iter().any(|target| target.is_lib() && target.doctest);
    metadata.workspace_packages().into_iter().filter(has_examples)
}

fn examples(root: &Path, package: &Package, logs: &Path) -> Run {
    let arguments = ["test", "--doc", "--package", package.name.as_str()];
    Run {
        name: format!("{} documentation", package.name),
        program: cargo(),
        arguments: arguments.map(str::to_owned).into(),
        directory: root.to_owned(),
        log: logs.join(format!("{}-documentation.log", package.name)),
        pace: Pace::Mixed,
    }
}

fn cargo() -> PathBuf {
    std::env::var_os("CARGO").map_or_else(|| "cargo".into(), PathBuf::from)
}

/// `cargo run` describes this package in variables. The build script of `ring` watches those, so passing them on would build it and all
/// its users a second time.
fn cargo_as_from_a_shell() -> Command {
    let mut command = Command::new(cargo());
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

/// Package, target and path of each test program, which Cargo builds first.
fn programs<'a>(
    root: &Path,
    metadata: &'a Metadata,
) -> Result<Vec<(&'a Package, Target, PathBuf)>, String> {
    let mut cargo = cargo_as_from_a_shell()
        .current_dir(root)
        .args(["test", "--no-run", "--message-format=json-render-diagnostics"])
        .args(EVERYTHING)
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| format!("cargo test: {error}"))?;
    let output = cargo.stdout.take().ok_or("cargo's output is piped")?;
    let mut programs = Vec::new();
    for message in Message::parse_stream(BufReader::new(output)) {
        let message = message.map_err(|error| format!("cargo test: {error}"))?;
        let Message::CompilerArtifact(artifact) = message else { continue };
        let Some(program) = artifact.executable.filter(|_| artifact.profile.test) else { continue };
        let package = metadata.packages.iter().find(|package| package.id == artifact.package_id);
        let package = package.ok_or_else(|| format!("{program} is of no package"))?;
        programs.push((package, artifact.target, program.into_std_path_buf()));
    }
    let status = cargo.wait().map_err(|error| format!("cargo test: {error}"))?;
    if status.success() { Ok(programs) } else { Err("the tests cannot be built".to_owned()) }
}

fn pace(package: &Package) -> Result<Pace, String> {
    match package.metadata["tests"]["pace"].as_str() {
        None => Ok(Pace::Mixed),
        Some("waits") => Ok(Pace::Waits),
        Some("computes") => Ok(Pace::Computes),
        Some(other) => Err(format!("{}: there is no pace \"{other}\"", package.manifest_path)),
    }
}

/// A run for each module at the top of a program.
fn by_module(whole: &Run) -> Result<Vec<Run>, String> {
    let output = Command::new(&whole.program).args(["--list", "--format=terse"]).output();
    let output = output.map_err(|error| format!("{}: {error}", whole.program.display()))?;
    let mut modules: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let Some(test) = line.strip_suffix(": test") else { continue };
        let module = test.split_once("::").map_or("", |(module, _)| module);
        modules.entry(module.to_owned()).or_default().push(test.to_owned());
    }
    let run = |(module, tests): (String, Vec<String>)| Run {
        name: format!("{} {module}", whole.name),
        arguments: std::iter::once("--exact".to_owned()).chain(tests).collect(),
        log: whole.log.with_extension(format!("{module}.log")),
        ..whole.clone()
    };
    Ok(modules.into_iter().map(run).collect())
}
