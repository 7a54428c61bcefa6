//! Links a file with its imports, which come from the references or are built in.
//!
//! The linker follows only one level of `import public`. So it never sees that word: each file imports all that it may use.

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

#[derive(Default)]
struct Imported {
    pool: DescriptorPool,
    /// For each file, the files that come with it: itself, and its public imports at any depth.
    exports: BTreeMap<String, BTreeSet<usize>>,
    names: Vec<String>,
}

impl Linked {
    pub(super) fn new(file: File, references: &[Source<'_>]) -> Result<Self, String> {
        let imported = Imported::load(&file, references)?;
        Self::link(file, imported)
    }

    /// Links the printed form of this file in its place.
    pub(super) fn replace(self, printed: &str, reading: Reading) -> Result<Self, String> {
        File::read(printed, reading)
            .and_then(|file| Self::link(file, self.imported))
            .map_err(|error| format!("it is not valid when written as .proto text: {error}"))
    }

    fn link(own: File, imported: Imported) -> Result<Self, String> {
        let mut pool = imported.pool.clone();
        add(&mut pool, OWN_NAME, imported.visible(&own), &own)?;
        let file = pool.get_file_by_name(OWN_NAME).ok_or("it could not be linked")?;
        let File { imports, counts_maps, .. } = own;
        Ok(Self { types: Types::new(&file), file, imports, counts_maps, imported })
    }

    /// The place of each message that a record can name.
    pub(super) fn indexes(&self) -> BTreeMap<String, Vec<i32>> {
        let all = self.file.parent_pool().all_messages();
        let own = all.filter(|it| it.parent_file() == self.file && !it.is_map_entry());
        own.map(|it| (it.full_name().to_owned(), it.path().to_vec())).collect()
    }

    /// With full type names, JSON names and the author's imports, and without a name.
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
        // Each open file waits for the one after it. A chain of references is too long for recursion.
        let mut open: Vec<(String, File)> = Vec::new();
        let mut wanted: Vec<_> = names(own)?.map(Some).collect();
        while let Some(next) = wanted.pop() {
            match next {
                Some(name) if this.exports.contains_key(&name) => {}
                Some(name) if open.iter().any(|it| it.0 == name) => {
                    return Err(format!("{name:?} imports itself"));
                }
                Some(name) => {
                    let file = match text_of(&name) {
                        Some(text) => Some(reference(text, Reading::Lenient)),
                        None => builtin::file(&name),
                    };
                    let file = file
                        .ok_or_else(|| format!("the import {name:?} has no reference"))?
                        .map_err(|error| format!("in {name:?}: {error}"))?;
                    extension_count += file.extension_count;
                    at_most(LIST_MAX, extension_count, "the schema", "extensions")?;
                    wanted.push(None);
                    wanted.extend(names(&file)?.map(Some));
                    open.push((name, file));
                }
                None => {
                    let Some((name, file)) = open.pop() else { continue };
                    // A reference is stored already, perhaps with options that nothing declares.
                    this.add(&name, &file).or_else(|error| {
                        let bare =
                            text_of(&name).map(|it| reference(it, Reading::WithoutCustomOptions));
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
        add(&mut self.pool, name, visible, file).map_err(|it| format!("in {name:?}: {it}"))?;
        let mut exports = self.exported(file.imports.iter().filter(|it| it.public));
        exports.insert(self.names.len());
        self.names.push(name.to_owned());
        self.exports.insert(name.to_owned(), exports);
        Ok(())
    }

    fn visible(&self, file: &File) -> Vec<String> {
        self.exported(file.imports.iter()).iter().map(|at| self.names[*at].clone()).collect()
    }

    fn exported<'a>(&self, imports: impl Iterator<Item = &'a Import>) -> BTreeSet<usize> {
        let mut sets: Vec<_> = imports.filter_map(|it| self.exports.get(&it.name)).collect();
        // A file's own number is its highest. If an earlier set has it, that set has all of this one.
        sets.sort_unstable_by_key(|it| std::cmp::Reverse(it.last()));
        sets.into_iter().fold(BTreeSet::new(), |mut all, set| {
            if set.last().is_some_and(|own| !all.contains(own)) {
                all.extend(set);
            }
            all
        })
    }
}

fn reference(text: &str, reading: Reading) -> Result<File, String> {
    match File::read(text, reading)? {
        file if file.declares_options => {
            Err(format!("Google's options are built in: import {}", builtin::DESCRIPTOR))
        }
        file => Ok(file),
    }
}

/// The imports of `file`, last first.
fn names(file: &File) -> Result<impl Iterator<Item = String>, String> {
    let mut seen = BTreeSet::from([OWN_NAME]);
    match file.imports.iter().find(|it| it.name.len() > NAME_BYTES_MAX || !seen.insert(&it.name)) {
        Some(it) => Err(format!("an import is empty, too long or repeated: {:?}", it.name)),
        None => Ok(file.imports.iter().rev().map(|it| it.name.clone())),
    }
}

fn add(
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
