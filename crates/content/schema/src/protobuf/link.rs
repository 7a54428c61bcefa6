//! Links a file with its imports, which come from the references or are built in.
//!
//! Linking resolves the type names in a file, and `prost_reflect` does it. That linker follows only one level of `import public`. So we
//! resolve public imports ourselves, and give it each file with a plain import of every file that it may use.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, FileDescriptor};

use super::builtin;
use super::read::{self, File, Import, Reading};
use super::shape::{LIST_MAX, at_most};
use super::types::Types;
use crate::Source;

/// The name of the schema's own file. No import can have it.
const OWN_NAME: &str = "";
/// The linker copies the name of a file for each error in it.
const NAME_BYTES_MAX: usize = 512;

pub(super) struct Linked {
    pub(super) file: FileDescriptor,
    pub(super) imports: Vec<Import>,
    pub(super) types: Types,
    /// See [`File::counts_maps`].
    pub(super) counts_maps: bool,
    imported: Imported,
}

/// The files that a schema imports, directly or not. They are numbered in the order of linking, so a file comes after all its imports.
#[derive(Default)]
struct Imported {
    pool: DescriptorPool,
    /// For each file, the numbers of the files that an importer sees: the file itself, and its public imports at any depth.
    exports: BTreeMap<String, BTreeSet<usize>>,
    /// The files' names, by number.
    names: Vec<String>,
}

/// A step of the depth-first walk over the imports.
enum Step {
    /// Read the file with this name, and plan the steps for its own imports.
    Read(String),
    /// Link the file that was read last. Its imports are linked by now.
    Link,
}

impl Linked {
    pub(super) fn new(file: File, references: &[Source<'_>]) -> Result<Self, String> {
        let imported = Imported::load(&file, references)?;
        Self::link(file, imported)
    }

    /// Replaces the schema's own file with its printed form, and keeps the imports.
    pub(super) fn replace(self, printed: &str, reading: Reading) -> Result<Self, String> {
        File::read(printed, reading)
            .and_then(|file| Self::link(file, self.imported))
            .map_err(|error| format!("it is not valid when written as .proto text: {error}"))
    }

    fn link(own: File, imported: Imported) -> Result<Self, String> {
        let mut pool = imported.pool.clone();
        link_into(&mut pool, OWN_NAME, imported.visible(&own), &own)?;
        let file = pool.get_file_by_name(OWN_NAME).ok_or("it could not be linked")?;
        let File { imports, counts_maps, .. } = own;
        Ok(Self { types: Types::new(&file), file, imports, counts_maps, imported })
    }

    /// The descriptor path of each message that a record can name, by the message's full name.
    pub(super) fn indexes(&self) -> BTreeMap<String, Vec<i32>> {
        let all = self.file.parent_pool().all_messages();
        let own = all.filter(|it| it.parent_file() == self.file && !it.is_map_entry());
        own.map(|it| (it.full_name().to_owned(), it.path().to_vec())).collect()
    }

    /// The encoded descriptor of the file. It has full type names, JSON names and the imports as the author wrote them, but no file name.
    pub(super) fn descriptor(&self) -> Result<Vec<u8>, String> {
        let places = |wanted: fn(&Import) -> bool| {
            (0..).zip(&self.imports).filter(|(_, it)| wanted(it)).map(|(at, _)| at).collect()
        };
        let head = FileDescriptorProto {
            dependency: self.imports.iter().map(|it| it.name.clone()).collect(),
            public_dependency: places(|it| it.public),
            weak_dependency: places(|it| it.weak),
            ..Default::default()
        };
        let body = read::body(self.file.file_descriptor_proto(), &self.file.encode_to_vec())?;
        Ok([head.encode_to_vec(), body].concat())
    }
}

impl Imported {
    fn load(own: &File, references: &[Source<'_>]) -> Result<Self, String> {
        let texts: BTreeMap<_, _> = references.iter().map(|it| (it.name, it.text)).collect();
        let text_of = |name: &str| texts.get(name).filter(|_| name != builtin::DESCRIPTOR);
        let mut this = Self::default();
        let mut extension_count = own.extension_count;
        // The files that are read but not linked; each imports the next. A chain of references can be too long for recursion.
        let mut open: Vec<(String, File)> = Vec::new();
        let mut steps: Vec<_> = import_names(own)?.map(Step::Read).collect();
        while let Some(step) = steps.pop() {
            match step {
                Step::Read(name) if this.exports.contains_key(&name) => {}
                Step::Read(name) if open.iter().any(|it| it.0 == name) => {
                    return Err(format!("{name:?} imports itself"));
                }
                Step::Read(name) => {
                    let file = match text_of(&name) {
                        Some(text) => Some(read_reference(text, Reading::Lenient)),
                        None => builtin::file(&name),
                    };
                    let file = file
                        .ok_or_else(|| format!("the import {name:?} has no reference"))?
                        .map_err(|error| format!("in {name:?}: {error}"))?;
                    extension_count += file.extension_count;
                    at_most(LIST_MAX, extension_count, "the schema", "extensions")?;
                    steps.push(Step::Link);
                    steps.extend(import_names(&file)?.map(Step::Read));
                    open.push((name, file));
                }
                Step::Link => {
                    let Some((name, file)) = open.pop() else { continue };
                    // A reference is registered already and cannot be refused now. If it has undeclared options, try again without them.
                    this.add(&name, &file).or_else(|error| {
                        let bare = text_of(&name)
                            .map(|it| read_reference(it, Reading::WithoutCustomOptions));
                        bare.and_then(|it| this.add(&name, &it.ok()?).ok()).ok_or(error)
                    })?;
                }
            }
        }
        at_most(LIST_MAX, extension_count, "the schema", "extensions")?;
        Ok(this)
    }

    fn add(&mut self, name: &str, file: &File) -> Result<(), String> {
        let visible = self.visible(file);
        link_into(&mut self.pool, name, visible, file)
            .map_err(|it| format!("in {name:?}: {it}"))?;
        let mut exports = self.exported(file.imports.iter().filter(|it| it.public));
        exports.insert(self.names.len());
        self.names.push(name.to_owned());
        self.exports.insert(name.to_owned(), exports);
        Ok(())
    }

    /// The names of all files whose types `file` may use.
    fn visible(&self, file: &File) -> Vec<String> {
        self.exported(file.imports.iter()).iter().map(|at| self.names[*at].clone()).collect()
    }

    /// The union of the imports' `exports`.
    fn exported<'a>(&self, imports: impl Iterator<Item = &'a Import>) -> BTreeSet<usize> {
        let mut sets: Vec<_> = imports.filter_map(|it| self.exports.get(&it.name)).collect();
        // The highest number in a set is that of its own file. If the union has that file, it has the whole set, which can be skipped.
        sets.sort_unstable_by_key(|it| std::cmp::Reverse(it.last()));
        sets.into_iter().fold(BTreeSet::new(), |mut all, set| {
            if set.last().is_some_and(|own| !all.contains(own)) {
                all.extend(set);
            }
            all
        })
    }
}

fn read_reference(text: &str, reading: Reading) -> Result<File, String> {
    match File::read(text, reading)? {
        file if file.declares_options => {
            Err(format!("Google's options are built in: import {}", builtin::DESCRIPTOR))
        }
        file => Ok(file),
    }
}

/// The imports of `file` in reverse, so that a stack returns them in order.
fn import_names(file: &File) -> Result<impl Iterator<Item = String>, String> {
    let mut seen = BTreeSet::from([OWN_NAME]);
    match file.imports.iter().find(|it| it.name.len() > NAME_BYTES_MAX || !seen.insert(&it.name)) {
        Some(it) => Err(format!("an import is empty, too long or repeated: {:?}", it.name)),
        None => Ok(file.imports.iter().rev().map(|it| it.name.clone())),
    }
}

/// Links `file` into `pool`. An error names its line, if that is known.
fn link_into(
    pool: &mut DescriptorPool,
    name: &str,
    dependency: Vec<String>,
    file: &File,
) -> Result<(), String> {
    let head =
        FileDescriptorProto { name: Some(name.to_owned()), dependency, ..Default::default() };
    let bytes = [&head.encode_to_vec()[..], &file.body].concat();
    pool.decode_file_descriptor_proto(&bytes[..]).map_err(|error| {
        let path = error.path().filter(|_| error.file() == Some(name));
        let location = file.locations.iter().find(|it| Some(&it.path[..]) == path);
        match location.and_then(|it| it.span.first()) {
            Some(line) => format!("line {}: {error}", line + 1),
            None => error.to_string(),
        }
    })
}
