//! Checks that the files, headings, scripts and make targets that a Markdown page names exist.

use std::path::Path;

use super::read_text;

/// Every broken reference in the page `name`, with its place.
pub(super) fn check(root: &Path, name: &Path, text: &str) -> Vec<String> {
    let page = root.join(name);
    let makefile = read_text(&root.join("Makefile")).unwrap_or_default();
    let mut found = Vec::new();
    let mut is_fenced = false;
    for (number, line) in (1..).zip(text.lines()) {
        is_fenced ^= line.trim_start().starts_with("```");
        let mut missing = Vec::new();
        // Outside of blocks, prose and code alternate at each backtick.
        for (index, part) in line.split('`').enumerate() {
            if is_fenced || index % 2 == 1 {
                missing.extend(missing_in_code(root, &makefile, part));
            } else {
                missing.extend(links(part).filter(|link| !resolves(&page, link)));
            }
        }
        let place = name.display();
        found.extend(missing.iter().map(|what| format!("{place}:{number}: {what} does not exist")));
    }
    found
}

fn missing_in_code<'a>(root: &Path, makefile: &str, code: &'a str) -> Vec<&'a str> {
    let command = code.split('#').next().unwrap_or_default();
    let words = command.split_whitespace();
    let previous = std::iter::once("").chain(words.clone());
    let is_missing = |&(previous, word): &(&str, &str)| match previous {
        "make" => !makefile.contains(&format!("\n{word}:")),
        _ if word.contains("/src/") => !root.join(word).exists() && !is_on_a_floor(root, word),
        _ => word.starts_with("scripts/") && !root.join(word).exists(),
    };
    previous.zip(words).filter(is_missing).map(|(_, word)| word).collect()
}

/// Whether `path`, which begins with a crate's folder, exists.
fn is_on_a_floor(root: &Path, path: &str) -> bool {
    let floors = std::fs::read_dir(root.join("crates")).into_iter().flatten().flatten();
    floors.map(|floor| floor.path().join(path)).any(|path| path.exists())
}

/// The targets of links within the repository.
fn links(prose: &str) -> impl Iterator<Item = &str> {
    let targets = prose.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.contains("://"))
}

fn resolves(page: &Path, link: &str) -> bool {
    let (file, wanted) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    if wanted.is_empty() {
        return target.exists();
    }
    let text = read_text(&target).unwrap_or_default();
    text.lines().any(|line| line.starts_with('#') && anchor(line) == wanted)
}

/// The anchor that Markdown renderers give a heading.
fn anchor(heading: &str) -> String {
    let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    words.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complaints(text: &str) -> Vec<String> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        check(&root, Path::new("docs/guides/install.md"), text)
    }

    #[test]
    fn references_that_exist_pass() {
        let text = "[a](../../README.md#thalweg), [`b`](#installing), [c](https://example.com) make sense.\n\
                    `make test`, `types/src/lib.rs`\n```sh\nscripts/dev/test # make sure\n```\n";
        assert_eq!(complaints(text), Vec::<String>::new());
    }

    #[test]
    fn each_kind_of_broken_reference_is_found() {
        for text in [
            "[a](gone.md)",
            "[a](../../README.md#gone)",
            "[a](#gone)",
            "`make gone`",
            "`types/src/gone.rs`",
            "```\nA=1 scripts/gone\n```",
        ] {
            assert_eq!(complaints(text).len(), 1, "{text}");
        }
    }
}
