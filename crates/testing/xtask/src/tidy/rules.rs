//! Checks that docs/internals/rules.md defines every cited rule id exactly once.
//!
//! An id is any capital letter with a number from 1 to 99 (R13), a clause of such a rule (R13.4), or a guard (G-HW). A table row that
//! begins with an id defines it. A citation is an id that stands as a word in prose; a range cites its two ends. In source code, prose
//! means comments and strings. Text in backticks is code, so a word that only looks like an id is written as `L2`.

use std::collections::BTreeSet;
use std::path::Path;

/// The page that defines the ids.
pub(super) const PAGE: &str = "docs/internals/rules.md";

/// The tests in this file cite undefined ids on purpose.
const THIS_FILE: &str = "crates/testing/xtask/src/tidy/rules.rs";

/// Folders of generated or recorded files, which can contain an id by chance.
const DATA_FOLDERS: &[&str] = &["corpus", "fixtures"];

/// The ids that the page defines.
pub(super) struct Defined<'a>(BTreeSet<&'a str>);

impl<'a> Defined<'a> {
    /// The definitions in the page's text, and a violation for each repeated one.
    pub(super) fn parse(page: &'a str) -> (Self, Vec<String>) {
        let mut ids = BTreeSet::new();
        let mut found = Vec::new();
        for (number, line) in (1..).zip(page.lines()) {
            let first_cell = line.strip_prefix('|').and_then(|row| row.split('|').next());
            if let Some(id) = first_cell.map(str::trim).filter(|cell| is_id(cell))
                && !ids.insert(id)
            {
                found.push(format!("{PAGE}:{number}: {id} is defined twice"));
            }
        }
        (Self(ids), found)
    }

    /// Every citation of an undefined id in the file `name`, with its place.
    pub(super) fn check(&self, name: &Path, text: &str) -> Vec<String> {
        let is_data = DATA_FOLDERS.iter().any(|folder| name.iter().any(|part| part == *folder));
        if is_data || name == Path::new(THIS_FILE) {
            return Vec::new();
        }
        let prose = match name.extension().and_then(|extension| extension.to_str()) {
            Some("json" | "lock" | "sum" | "svg" | "txt") => return Vec::new(),
            Some("rs" | "proto" | "java" | "go") => &without_code(text),
            _ => text,
        };
        let undefined = citations(prose).into_iter().filter(|(_, id)| !self.0.contains(id));
        let place = name.display();
        let hint = "add a row, or use backticks if it is not an id";
        undefined
            .map(|(number, id)| format!("{place}:{number}: {id} is not defined in {PAGE}: {hint}"))
            .collect()
    }
}

/// The comments, strings and names of planted bugs in source code, each on its original line.
fn without_code(source: &str) -> String {
    let mut prose = String::new();
    let mut rest = source;
    while let Some(first) = rest.chars().next() {
        if let Some((text, after)) = split_prose(rest) {
            prose.extend([text, " "]);
            rest = after;
        } else if let Some(after) = ["'\"'", "'\\\"'"].iter().find_map(|c| rest.strip_prefix(c)) {
            // A quotation mark in a character literal does not open a string.
            rest = after;
        } else {
            if first == '\n' {
                prose.push(first);
            }
            rest = &rest[first.len_utf8()..];
        }
    }
    prose
}

/// If `source` begins with a comment, a string or a planted bug: its text, and the source after it.
fn split_prose(source: &str) -> Option<(&str, &str)> {
    if let Some(rest) = source.strip_prefix("//") {
        let rest = rest.trim_start_matches(['/', '!']);
        Some(rest.split_at(rest.find('\n').unwrap_or(rest.len())))
    } else if let Some(rest) = source.strip_prefix("/*") {
        rest.split_once("*/")
    } else if let Some(rest) = source.strip_prefix("Mutant::") {
        Some(rest.split_at(rest.find(|c: char| !c.is_alphanumeric())?))
    } else if let Some(rest) = source.strip_prefix('"') {
        let mut is_escaped = false;
        rest.split_once(|c| {
            let is_end = c == '"' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            is_end
        })
    } else {
        let raw = source.strip_prefix('r')?;
        let (hashes, rest) = raw.split_at(raw.find(|c| c != '#')?);
        rest.strip_prefix('"')?.split_once(&format!("\"{hashes}"))
    }
}

/// The cited ids with their line numbers. A fenced block is code unless it is marked `text`, as drawings are.
fn citations(prose: &str) -> Vec<(usize, &str)> {
    let mut cited = Vec::new();
    let mut fence = None;
    for (number, line) in (1..).zip(prose.lines()) {
        if let Some(language) = line.trim().strip_prefix("```") {
            fence = fence.xor(Some(language));
        } else if matches!(fence, None | Some("text")) {
            // Prose and code alternate at each backtick.
            let words = line.split('`').step_by(2).flat_map(|part| part.split(ends_word));
            cited.extend(words.flat_map(ids_in).map(|id| (number, id)));
        }
    }
    cited
}

/// Characters of paths, timestamps, base64, type arguments and variables do not end a word, so no part of those passes for an id.
fn ends_word(c: char) -> bool {
    !c.is_alphanumeric() && !"_-./:+=<>{}$%\\".contains(c)
}

/// The ids of a word that consists only of ids, such as R1, R1/R2 or B1-B8.
fn ids_in(word: &str) -> Vec<&str> {
    let word = word.trim_end_matches(['.', ':']);
    let mut parts = Vec::new();
    for part in word.split('/') {
        match part.split_once('-') {
            Some((first, last)) if !is_id(part) => parts.extend([first, last]),
            _ => parts.push(part),
        }
    }
    if parts.iter().all(|part| is_id(part)) { parts } else { Vec::new() }
}

fn is_id(word: &str) -> bool {
    if let Some(guard) = word.strip_prefix("G-") {
        return guard.len() > 1 && guard.bytes().all(|byte| byte.is_ascii_uppercase());
    }
    let is_number =
        |text: &str| matches!(text.as_bytes(), [b'1'..=b'9'] | [b'1'..=b'9', b'0'..=b'9']);
    word.strip_prefix(|c: char| c.is_ascii_uppercase())
        .is_some_and(|numbers| numbers.splitn(2, '.').all(is_number))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "| id | rule |\n|---|---|\n| R1 | See R2. |\n| R1.1 | a |\n| G-HW | b |\n";

    fn complaints(name: &str, text: &str) -> Vec<String> {
        Defined::parse(TABLE).0.check(Path::new(name), text)
    }

    /// The ids that the complaints name, separated by spaces.
    fn undefined(name: &str, text: &str) -> String {
        let found = complaints(name, text);
        found.iter().filter_map(|line| line.split(' ').nth(1)).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn defined_ids_pass() {
        assert_eq!(undefined("a.md", "R1, R1.1 and the guard G-HW."), "");
    }

    #[test]
    fn a_second_definition_is_found() {
        let (_, found) = Defined::parse(&format!("{TABLE}|R1| again |\n"));
        assert_eq!(found, ["docs/internals/rules.md:6: R1 is defined twice"]);
    }

    #[test]
    fn a_mention_on_the_page_is_not_a_definition() {
        assert_eq!(undefined(PAGE, TABLE), "R2");
    }

    #[test]
    fn undefined_ids_of_any_family_are_found() {
        for name in ["a.rs", "a.proto", "a.md", "a.yaml", "scripts/a"] {
            let text = "// K1: (X5), S3's **R1.2** B1-B8, I1–I17 R2/G-LS.";
            assert_eq!(undefined(name, text), "K1 X5 S3 R1.2 B1 B8 I1 I17 R2 G-LS", "{name}");
        }
    }

    #[test]
    fn a_complaint_names_the_line() {
        let found = complaints("a.rs", "f(\"a\nb\");\n\n/* c\nK1 */");
        assert!(
            found[0].starts_with("a.rs:5: K1 is not defined in docs/internals/rules.md"),
            "{found:?}"
        );
    }

    #[test]
    fn strings_and_planted_bugs_cite_but_other_code_does_not() {
        let text = r##"fn f<'a, T1, T2, T3>(a: &'a T1) {
            g('"', I32, '\"', F64, "K1: \" K2 \\", U16, r#"" K3 \"#, V4, Mutant::M40, "//", V6);
        }"##;
        assert_eq!(undefined("a.rs", text), "K1 K2 K3 M40");
    }

    #[test]
    fn drawings_cite_but_examples_do_not() {
        let text = "//! ```text\n//! ─K1─►\n//! ```\n//! ```\n//! let a: T1;\n//! ```\n//! `T2` K2";
        assert_eq!(undefined("a.rs", text), "K1 K2");
    }

    #[test]
    fn words_that_resemble_ids_pass() {
        for text in [
            "CRC-32C CRC32C LZ4 RE2 UTF-8 KIP-101 P-256 E501 X.509 [A-Z0-9] [G-Z] T0",
            "ab+K1/X5+S3== K1/abc/S3 K1= ab-K1_c",
            "Pair<T1, T2> IpAddr::V4(ip) T1::new()",
            "2026-01-02T10:11:12Z {day}T10:11 T10:11:12",
            "grep -A3 $K1 ${K1} %C3%A9 https://example.com/K1",
        ] {
            assert_eq!(undefined("a.md", text), "", "{text}");
        }
    }

    #[test]
    fn data_files_are_skipped() {
        for name in ["crates/testing/fuzz/corpus/a/b", "tests/fixtures/a", "go.sum", "golden.txt"] {
            assert_eq!(undefined(name, "K1"), "", "{name}");
        }
    }
}
