//! Reads the files of one run, and merges them into one manifest.
//!
//! No file overrides another, so their order does not matter.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use thalweg_types::TopicName;

use super::{Manifest, read, warn};

const FILE_BYTES_MAX: u64 = 64 << 20;

pub(super) struct Merged {
    pub(super) manifest: Manifest,
    /// The file and line at which each topic begins, for errors that only the cluster can find.
    pub(super) places: BTreeMap<TopicName, String>,
}

/// Prints the files' warnings.
pub(super) fn merged(paths: &[PathBuf], prune: bool) -> Result<Merged, String> {
    let (mut files, mut places) = (Vec::new(), BTreeMap::new());
    for path in paths {
        let in_file = |reason| format!("{}: {reason}", path.display());
        let text =
            thalweg_text::read(path, FILE_BYTES_MAX).map_err(|error| in_file(error.to_string()))?;
        let read::File { manifest, lines, warnings } = read::file(&text).map_err(in_file)?;
        warnings.into_iter().for_each(|warning| warn(&in_file(warning)));
        // A failed export leaves an empty file, and the other files do not make up for it.
        if prune && manifest == Manifest::default() {
            let lost = if paths.len() == 1 { "" } else { " that it was meant to hold" };
            return Err(in_file(format!("it is empty, so --prune would remove everything{lost}")));
        }
        places.extend(lines.into_iter().map(|(name, at)| (name, in_file(format!("line {at}")))));
        files.push((path.as_path(), manifest));
    }
    let manifest = Manifest {
        configs: agreed(&files, |it| &it.configs, |name| format!("config {name}"))?,
        topics: agreed(&files, |it| &it.topics, |name| format!("topic {name}"))?,
        groups: agreed(&files, |it| &it.groups, |name| format!("group {name}"))?,
        // Members and ACLs add up, as they do within one file.
        members: files.iter().flat_map(|(_, it)| &it.members).cloned().collect(),
        rules: files.iter().flat_map(|(_, it)| &it.rules).cloned().collect(),
        quotas: agreed(&files, |it| &it.quotas, |(entity, kind)| format!("{kind} of {entity}"))?,
        levels: agreed(
            &files,
            |it| &it.levels,
            |subject| match subject.as_str() {
                "" => "the compatibility level of all subjects".to_owned(),
                subject => format!("the compatibility level of subject {subject}"),
            },
        )?,
    };
    Ok(Merged { manifest, places })
}

/// One section of all files, unless two of them disagree about an entry.
fn agreed<K: Ord + Clone, V: PartialEq + Clone>(
    files: &[(&Path, Manifest)],
    section: fn(&Manifest) -> &BTreeMap<K, V>,
    name: fn(&K) -> String,
) -> Result<BTreeMap<K, V>, String> {
    let mut entries = BTreeMap::new();
    for (path, manifest) in files {
        for (key, value) in section(manifest) {
            let (first_path, first) = *entries.entry(key).or_insert((path, value));
            if first != value {
                let (name, one, other) = (name(key), first_path.display(), path.display());
                return Err(format!("{name} is defined differently in {one} and in {other}"));
            }
        }
    }
    Ok(entries.into_iter().map(|(key, (_, value))| (key.clone(), value.clone())).collect())
}
