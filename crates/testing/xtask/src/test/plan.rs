//! Which test programs there are, and in which pieces they run.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use cargo_metadata::{MetadataCommand, Package};

use super::prepare::prepare;
use crate::{cargo, tidy};

/// The weight of a program for which its package's manifest names none.
const WEIGHT_DEFAULT: u64 = 20;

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
    /// Heavier programs start first. Only the order of the weights matters.
    pub(super) weight: u64,
}

impl Run {
    /// The same program once more, with a single test.
    pub(super) fn again(&self, test: &str) -> Self {
        // It may be a test of `make soak`.
        let arguments = ["--include-ignored", "--exact", test].map(str::to_owned).into();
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
    let mut members = metadata.workspace_packages();
    let is_unknown = |name: &&&str| !members.iter().any(|package| package.name == **name);
    if let Some(unknown) = packages.iter().find(is_unknown) {
        return Err(format!("there is no package {unknown} in the workspace"));
    }
    members.iter().try_for_each(|package| check_unit_tests_run(package))?;
    members.retain(|package| packages.is_empty() || packages.contains(&package.name.as_str()));
    let output = std::env::var_os("THALWEG_TEST_OUTPUT").map(PathBuf::from);
    let logs = output.unwrap_or_else(|| metadata.target_directory.join("test").into()).join("logs");
    std::fs::create_dir_all(&logs).map_err(|error| format!("{}: {error}", logs.display()))?;
    let mut runs = Vec::new();
    for (package, target, program) in prepare(root, &members)? {
        let name = if target.is_test() || !target.is_lib() {
            format!("{} {}", package.name, target.name)
        } else {
            format!("{} unit", package.name)
        };
        let directory = package.manifest_path.parent().map_or(root, |it| it.as_std_path());
        let whole = Run {
            log: logs.join(name.replace(' ', "-")).with_extension("log"),
            name,
            program,
            arguments: for_programs.iter().map(|it| (*it).to_owned()).collect(),
            directory: directory.to_owned(),
            pace: pace(package)?,
            weight: WEIGHT_DEFAULT,
        };
        if whole.pace == Pace::Waits
            && target.is_test()
            && for_programs.iter().all(|it| only_selects(it))
        {
            runs.extend(by_module(&whole)?);
        } else {
            runs.push(whole);
        }
    }
    if for_programs.is_empty() {
        let documented = members.iter().filter(|package| has_documented_examples(package));
        runs.extend(documented.map(|package| examples(root, package, &logs)));
        for package in &members {
            give_weights(package, &mut runs)?;
        }
    }
    // With nothing in front of them, a low priority would only give their time to the machine's other work.
    if runs.iter().all(|run| run.pace == Pace::Computes) {
        for run in &mut runs {
            run.pace = Pace::Mixed;
        }
    }
    // The longest first, so that none is left to run alone at the end.
    runs.sort_by_key(|run| (run.pace, Reverse(run.weight)));
    Ok(runs)
}

/// Reads `[package.metadata.tests.weights]`, whose keys are the names of the package's runs without the package.
fn give_weights(package: &Package, runs: &mut [Run]) -> Result<(), String> {
    for (key, weight) in package.metadata["tests"]["weights"].as_object().into_iter().flatten() {
        let refuse = |reason| format!("{}: the weight \"{key}\" {reason}", package.manifest_path);
        let name = format!("{} {key}", package.name);
        let run = runs.iter_mut().find(|run| run.name == name);
        let weight = weight.as_u64().ok_or_else(|| refuse("is no whole number"))?;
        run.ok_or_else(|| refuse("names no test program"))?.weight = weight;
    }
    Ok(())
}

/// A package without unit tests says `test = false`, which saves a compilation. A test that is added later would then never run.
fn check_unit_tests_run(package: &Package) -> Result<(), String> {
    if package.targets.iter().any(|target| target.test && !target.is_test()) {
        return Ok(());
    }
    let source = package.manifest_path.with_file_name("src");
    let mut files = Vec::new();
    tidy::list(source.as_std_path(), &mut files).map_err(|error| format!("{source}: {error}"))?;
    let has_test = |file: &&PathBuf| {
        std::fs::read_to_string(file)
            .is_ok_and(|text| text.contains("test]\n") || text.contains("#[cfg(test)]"))
    };
    files.iter().find(has_test).map_or(Ok(()), |file| {
        Err(format!(
            "{} has a test, but {} says `test = false`",
            file.display(),
            package.manifest_path
        ))
    })
}

fn has_documented_examples(package: &Package) -> bool {
    package.targets.iter().any(|target| target.is_lib() && target.doctest)
}

fn examples(root: &Path, package: &Package, logs: &Path) -> Run {
    // Not with `thalweg-test-features`: `--doc` ignores its `doctest = false`, and would build all its dev-dependencies.
    let arguments = ["test", "--doc", "--package", package.name.as_str()];
    Run {
        name: format!("{} documentation", package.name),
        program: cargo::program(),
        arguments: arguments.map(str::to_owned).into(),
        directory: root.to_owned(),
        log: logs.join(format!("{}-documentation.log", package.name)),
        pace: Pace::Mixed,
        weight: WEIGHT_DEFAULT,
    }
}

fn pace(package: &Package) -> Result<Pace, String> {
    match package.metadata["tests"]["pace"].as_str() {
        None => Ok(Pace::Mixed),
        Some("waits") => Ok(Pace::Waits),
        Some("computes") => Ok(Pace::Computes),
        Some(other) => Err(format!("{}: there is no pace \"{other}\"", package.manifest_path)),
    }
}

/// Whether an argument of a test program does nothing but choose tests.
fn only_selects(argument: &str) -> bool {
    !argument.starts_with('-') || argument.ends_with("-ignored") || argument.starts_with("--skip=")
}

/// A run for each module at the top of a program, with those of its tests that the arguments choose.
fn by_module(whole: &Run) -> Result<Vec<Run>, String> {
    let mut list = Command::new(&whole.program);
    let output = list.args(["--list", "--format=terse"]).args(&whole.arguments).output();
    let output = output.map_err(|error| format!("{}: {error}", whole.program.display()))?;
    let mut modules: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let Some(test) = line.strip_suffix(": test") else { continue };
        let module = test.split_once("::").map_or("", |(module, _)| module);
        modules.entry(module.to_owned()).or_default().push(test.to_owned());
    }
    let flags = whole.arguments.iter().filter(|it| it.starts_with('-')).cloned();
    let run = |(module, tests): (String, Vec<String>)| Run {
        name: format!("{} {module}", whole.name),
        arguments: flags.clone().chain(["--exact".to_owned()]).chain(tests).collect(),
        log: whole.log.with_extension(format!("{module}.log")),
        ..whole.clone()
    };
    Ok(modules.into_iter().map(run).collect())
}
