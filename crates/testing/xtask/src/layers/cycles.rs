//! Finds cycles of imports between the top modules of a crate.
//!
//! A top module is a file in `src` together with the folder of the same name. It imports another if its code has a path through `crate` or
//! `super` to that module, or to a name that `lib.rs` exports from it. Tests do not count.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::reached;

/// The text of each source file, by its path below `src`.
type Sources = BTreeMap<PathBuf, String>;

/// One violation for each group of modules in `src` that import each other.
pub(super) fn violations(name: &str, src: &Path) -> Vec<String> {
    let mut sources = Sources::new();
    let found = read(src, Path::new(""), &mut sources)
        .map_err(|error| format!("cannot read {}: {error}", src.display()))
        .and_then(|()| cycles(&sources));
    match found {
        Ok(cycles) => cycles
            .iter()
            .map(|cycle| format!("{name}: its modules import each other in a cycle: {cycle}"))
            .collect(),
        Err(reason) => vec![format!("{name}: {reason}")],
    }
}

fn read(src: &Path, folder: &Path, sources: &mut Sources) -> io::Result<()> {
    for entry in std::fs::read_dir(src.join(folder))? {
        let path = folder.join(entry?.file_name());
        if path.file_stem().is_some_and(|stem| stem == "tests") {
            continue;
        }
        if src.join(&path).is_dir() {
            read(src, &path, sources)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = std::fs::read_to_string(src.join(&path))?;
            sources.insert(path, text);
        }
    }
    Ok(())
}

/// For each group of modules that import each other, a shortest cycle through its first module.
fn cycles(sources: &Sources) -> Result<Vec<String>, String> {
    let imports = imports(sources)?;
    let (mut found, mut reported) = (Vec::new(), BTreeSet::new());
    for module in imports.keys().map(String::as_str) {
        let mut circle = reached(&imports, module);
        circle.retain(|other, _| reached(&imports, other).contains_key(module));
        let closing = circle.iter().filter(|(other, _)| imports[**other].contains(module));
        let shortest = closing.map(|(_, path)| path).min_by_key(|path| path.len());
        if let Some(path) = shortest.filter(|_| !reported.contains(module)) {
            found.push(format!("{} -> {module}", path.join(" -> ")));
            reported.extend(circle.into_keys());
        }
    }
    Ok(found)
}

fn imports(sources: &Sources) -> Result<BTreeMap<String, BTreeSet<String>>, String> {
    let (mut names, mut exports) = (BTreeMap::<String, Vec<String>>::new(), BTreeMap::new());
    for (path, text) in sources {
        let tokens = text.parse().map_err(|error| format!("{}: {error}", path.display()))?;
        let module = path.with_extension("");
        match module.iter().next().and_then(|top| top.to_str()) {
            Some("lib") | None => exports = exported(tokens),
            Some(top) => {
                find_root_names(
                    tokens,
                    module.iter().count(),
                    names.entry(top.into()).or_default(),
                );
            }
        }
    }
    let module_of = |name: String| exports.get(&name).cloned().unwrap_or(name);
    let resolve = |(top, names): (_, Vec<_>)| (top, names.into_iter().map(module_of).collect());
    Ok(names.into_iter().map(resolve).collect())
}

/// The module of each name that `lib.rs` exports with `use module::...;`.
fn exported(lib: TokenStream) -> BTreeMap<String, String> {
    let (text, mut exports) = (Vec::from_iter(lib), BTreeMap::new());
    for item in text.split(|token| token.to_string() == ";") {
        let path = item.iter().map(ToString::to_string).skip_while(|word| word != "use").skip(1);
        let path: Vec<_> = path.filter(|word| !["crate", "self", ":"].contains(&&**word)).collect();
        if let [module, .., last] = &path[..] {
            let names = last.split(|c: char| !c.is_alphanumeric() && c != '_');
            exports.extend(names.map(|name| (name.to_owned(), module.clone())));
        }
    }
    exports
}

/// Collects the names in the crate's root that the code of a module uses. `depth` is the number of `super` that lead there.
fn find_root_names(code: TokenStream, depth: usize, names: &mut Vec<String>) {
    let tokens = Vec::from_iter(code);
    let mut rest = &tokens[..];
    while let [first, after @ ..] = rest {
        rest = match (first, after) {
            (TokenTree::Group(attribute), _) if is_test_only(attribute.stream()) => {
                after.iter().position(ends_item).map_or(&[][..], |end| &after[end + 1..])
            }
            (TokenTree::Ident(word), [_, TokenTree::Group(body), after @ ..]) if word == "mod" => {
                find_root_names(body.stream(), depth + 1, names);
                after
            }
            (TokenTree::Group(group), _) => {
                find_root_names(group.stream(), depth, names);
                after
            }
            _ => {
                names.extend(after_root(rest, depth).map(first_names).unwrap_or_default());
                after
            }
        };
    }
}

fn is_test_only(attribute: TokenStream) -> bool {
    attribute.to_string().replace(' ', "") == "cfg(test)"
}

fn ends_item(token: &TokenTree) -> bool {
    match token {
        TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
        other => other.to_string() == ";",
    }
}

/// The token after `crate::`, or after as many `super::` as lead to the root.
fn after_root(path: &[TokenTree], depth: usize) -> Option<&TokenTree> {
    match path {
        [TokenTree::Ident(word), TokenTree::Punct(colon), _, rest @ ..]
            if colon.as_char() == ':' =>
        {
            match (word.to_string().as_str(), depth) {
                ("crate", _) | ("super", 1) => rest.first(),
                ("super", _) => after_root(rest, depth - 1),
                _ => None,
            }
        }
        _ => None,
    }
}

/// A name, or the first name of each path in braces.
fn first_names(token: &TokenTree) -> Vec<String> {
    let TokenTree::Group(group) = token else { return vec![token.to_string()] };
    let tokens = Vec::from_iter(group.stream().into_iter().map(|token| token.to_string()));
    tokens.split(|token| token == ",").filter_map(|path| path.first().cloned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cycles of a crate in which `a` imports `b`, and the file `path` has `code`.
    fn cycles_with(path: &str, code: &str) -> Vec<String> {
        let lib = "mod a; mod b; mod c; pub use a::{One, Two}; pub use crate::a::inner::Three;";
        let files = [("lib.rs", lib), ("a.rs", "use crate::b::B;"), ("c.rs", "use crate::a;")];
        let sources = files.into_iter().chain([(path, code)]);
        cycles(&sources.map(|(path, code)| (path.into(), code.into())).collect()).unwrap()
    }

    #[test]
    fn every_way_to_name_a_module_closes_a_cycle() {
        for (path, code) in [
            ("b.rs", "use crate::a::A;"),
            ("b.rs", "use crate::{b::B, a::{self, A}};"),
            ("b.rs", "fn f() { g(crate::a::h()); }"),
            ("b.rs", "use super::a;"),
            ("b.rs", "use crate::Two;"),
            ("b.rs", "use crate::Three;"),
            ("b.rs", "mod inner { use super::super::a; }"),
            ("b.rs", "#[cfg(test)] mod tests; use crate::a;"),
            ("b/child.rs", "use super::super::a::A;"),
        ] {
            assert_eq!(cycles_with(path, code), ["a -> b -> a"], "{code}");
        }
    }

    #[test]
    fn a_longer_cycle_is_reported_once() {
        assert_eq!(cycles_with("b.rs", "use crate::c;"), ["a -> b -> c -> a"]);
    }

    #[test]
    fn tests_comments_strings_and_own_children_close_none() {
        for (path, code) in [
            ("b.rs", "#[cfg(test)] mod tests { use crate::a; }"),
            ("b.rs", "/// See [`crate::a`].\npub(crate) const A: &str = \"crate::a\";"),
            ("b/child.rs", "use super::a; use crate::b::B;"),
        ] {
            assert_eq!(cycles_with(path, code), [""; 0], "{code}");
        }
    }
}
