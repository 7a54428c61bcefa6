//! Which crate may depend on which: the floors and the table of prohibitions, held against what Cargo resolves.
//!
//! A crate's folder is its floor. The table says what else it must never know. A rule about reach follows normal dependencies to any depth,
//! because a core that reaches a runtime through three harmless crates has reached it; dev- and build-dependencies do not count, since
//! they are not in the product. A violation is printed with the path that leads to it.
//!
//! Within a service, the top modules must not import each other in a cycle. [`features`] checks the list of `thalweg-test-features`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;

use cargo_metadata::{DependencyKind, Metadata, MetadataCommand};

mod cycles;
mod features;
mod table;
#[cfg(test)]
mod tests;

use table::{CORE_FENCE, EXCLUSIVE, Floor, NEVER_NAMED, NEVER_REACHED, Never, ONLY_USED_BY};

/// Prefix of the workspace's package names; the binary and this tool have none.
const PREFIX: &str = "thalweg-";

/// Those that Thalweg is built for. On WebAssembly, even the source of randomness reaches a runtime.
const PLATFORMS: [&str; 3] =
    ["x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu", "aarch64-apple-darwin"];

/// What depends on what, by package name; versions of one package are one.
struct Graph {
    /// `None` for a crate in a folder that is no floor.
    workspace: BTreeMap<String, Option<Floor>>,
    normal: BTreeMap<String, BTreeSet<String>>,
}

/// Checks the repository at `root`: a summary, or every violation.
pub(crate) fn run(root: &Path) -> Result<String, Vec<String>> {
    let metadata = MetadataCommand::new()
        .manifest_path(root.join("Cargo.toml"))
        .other_options(PLATFORMS.map(|platform| format!("--filter-platform={platform}")))
        .exec()
        .map_err(|error| vec![format!("cargo metadata: {error}")])?;
    let graph = Graph::of(&metadata);
    let mut violations = violations(&graph);
    violations.extend(stale_rows(&graph));
    violations.extend(missing_fences(root, &graph));
    violations.extend(features::violations(root));
    let services = graph.workspace.iter().filter(|(_, floor)| **floor == Some(Floor::Services));
    for name in services.map(|(package, _)| short(package)) {
        let src = root.join("crates/services").join(name).join("src");
        violations.extend(cycles::violations(name, &src));
    }
    if violations.is_empty() {
        Ok(format!("layers: {} crates, every arrow points down", graph.workspace.len()))
    } else {
        Err(violations)
    }
}

// ---- The graph ----

impl Graph {
    fn of(metadata: &Metadata) -> Self {
        let names: BTreeMap<_, _> = metadata
            .packages
            .iter()
            .map(|package| (&package.id, package.name.to_string()))
            .collect();
        let name = |id| names.get(id).cloned().unwrap_or_default();
        let mut normal: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for node in metadata.resolve.iter().flat_map(|resolve| &resolve.nodes) {
            let is_normal = |dependency: &&cargo_metadata::NodeDep| {
                dependency.dep_kinds.iter().any(|kind| kind.kind == DependencyKind::Normal)
            };
            let targets =
                node.deps.iter().filter(is_normal).map(|dependency| name(&dependency.pkg));
            normal.entry(name(&node.id)).or_default().extend(targets);
        }
        let workspace = metadata.workspace_packages().into_iter().map(|package| {
            let folder = package.manifest_path.ancestors().nth(2).and_then(|it| it.file_name());
            (package.name.to_string(), folder.and_then(|folder| folder.parse().ok()))
        });
        Self { workspace: workspace.collect(), normal }
    }

    /// `None` for a third party's package.
    fn floor(&self, package: &str) -> Option<Floor> {
        self.workspace.get(package).copied().flatten()
    }

    fn direct(&self, package: &str) -> impl Iterator<Item = &str> {
        self.normal.get(package).into_iter().flatten().map(String::as_str)
    }
}

/// Everything that `start` reaches by `edges`, with a shortest path to it. `start` itself is left out.
fn reached<'a>(
    edges: &'a BTreeMap<String, BTreeSet<String>>,
    start: &'a str,
) -> BTreeMap<&'a str, Vec<&'a str>> {
    let mut paths: BTreeMap<&str, Vec<&str>> = BTreeMap::from([(start, vec![start])]);
    let mut waiting = VecDeque::from([start]);
    while let Some(at) = waiting.pop_front() {
        let path = paths[at].clone();
        for next in edges.get(at).into_iter().flatten().map(String::as_str) {
            if !paths.contains_key(next) {
                paths.insert(next, path.iter().copied().chain([next]).collect());
                waiting.push_back(next);
            }
        }
    }
    paths.remove(start);
    paths
}

// ---- The rules ----

fn violations(graph: &Graph) -> Vec<String> {
    let mut found = Vec::new();
    for (package, floor) in &graph.workspace {
        match floor {
            Some(floor) => found.extend(violations_of(graph, package, *floor)),
            None => found.push(format!("{package}: its folder is on no floor")),
        }
    }
    found
}

fn violations_of(graph: &Graph, package: &str, floor: Floor) -> Vec<String> {
    let (name, mut found) = (short(package), Vec::new());
    for direct in graph.direct(package) {
        if let Some(its) = graph.floor(direct) {
            if its > floor {
                found.push(format!(
                    "{package} ({floor:?}) depends on {direct} ({its:?}): arrows point down"
                ));
            }
            if row(ONLY_USED_BY, direct).is_some_and(|users| !users.contains(&name)) {
                found.push(format!("{package} depends on {direct}, which is for tests and tools"));
            }
        }
        if let Some(owner) = row(EXCLUSIVE, direct).filter(|owner| *owner != name) {
            found.push(format!("{package} depends on {direct}, which only {owner} may name"));
        }
        let never = row(NEVER_NAMED, package).unwrap_or_default();
        if never.iter().any(|never| forbids(never, graph, direct)) {
            found.push(format!("{package} must not name {direct}"));
        }
    }
    let never = row(NEVER_REACHED, package).unwrap_or_default();
    for (target, path) in reached(&graph.normal, package) {
        if never.iter().chain(floor.never()).any(|never| forbids(never, graph, target)) {
            found.push(format!("{package} must not reach {target}: {}", path.join(" -> ")));
        }
    }
    found
}

/// Whether a prohibition is about the package `target`.
fn forbids(never: &Never, graph: &Graph, target: &str) -> bool {
    let floor = graph.floor(target);
    match never {
        Never::Anything => true,
        Never::AnyWorkspaceCrate => floor.is_some(),
        Never::AnyWorkspaceCrateBut(name) => floor.is_some() && short(target) != *name,
        Never::Any(forbidden) => floor == Some(*forbidden),
        Never::AnyAbove(highest) => floor > Some(*highest),
        Never::AnyCoreBut(core) => floor == Some(Floor::Cores) && short(target) != *core,
        Never::Crate(name) => floor.is_some() && short(target) == *name,
        Never::External(names) => floor.is_none() && names.contains(&target),
    }
}

/// The name of a crate's folder.
fn short(package: &str) -> &str {
    package.strip_prefix(PREFIX).unwrap_or(package)
}

fn row<T: Copy>(table: &[(&str, T)], package: &str) -> Option<T> {
    table.iter().find(|(name, _)| *name == short(package)).map(|(_, value)| *value)
}

/// A renamed crate would otherwise lose its prohibitions unnoticed.
fn stale_rows(graph: &Graph) -> Vec<String> {
    let names = NEVER_REACHED.iter().chain(NEVER_NAMED).map(|(name, _)| *name);
    let stale = names.filter(|name| graph.workspace.keys().all(|package| short(package) != *name));
    stale.map(|name| format!("{name}: has a row in the table, but is no crate")).collect()
}

/// A core's manifest cannot keep it from the standard library's clocks and hash maps; its own clippy.toml does.
fn missing_fences(root: &Path, graph: &Graph) -> Vec<String> {
    let mut found = Vec::new();
    let cores = graph.workspace.iter().filter(|(_, floor)| **floor == Some(Floor::Cores));
    for name in cores.map(|(package, _)| short(package)) {
        let path = root.join("crates/cores").join(name).join("clippy.toml");
        let fence = std::fs::read_to_string(&path).unwrap_or_default();
        for forbidden in CORE_FENCE.iter().filter(|forbidden| !fence.contains(**forbidden)) {
            found.push(format!("{name}: its clippy.toml does not disallow {forbidden}"));
        }
    }
    found
}
