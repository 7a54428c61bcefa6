//! The code blocks of the documents, for tests that run them.

mod shell;

use std::fs;
use std::path::{Path, PathBuf};

pub use shell::Shell;

/// A fenced block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    /// What follows the opening fence: a language, and words that readers do not see.
    pub info: String,
    pub text: String,
    /// The file it is the content of, where the line before says nothing else: a name in backticks and a colon.
    pub file: Option<String>,
    /// Of its opening fence, from 1.
    pub line: usize,
}

impl Block {
    /// The language alone.
    pub fn language(&self) -> &str {
        self.info.split(' ').next().unwrap_or_default()
    }

    pub fn has(&self, word: &str) -> bool {
        self.info.split(' ').skip(1).any(|known| known == word)
    }
}

/// A document of this repository, by its path from the root.
///
/// # Panics
/// When it is not there.
pub fn read(path: &str) -> String {
    let path = repository().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The blocks of a document that have `tag` after their language, as one script.
///
/// # Panics
/// If there are none.
pub fn script(path: &str, tag: &str) -> String {
    let tagged = blocks(&read(path)).into_iter().filter(|block| block.has(tag));
    let script: String = tagged.map(|block| block.text).collect();
    assert!(!script.is_empty(), "{path} has no block tagged {tag}");
    script
}

/// The root of the checkout.
pub fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
}

/// The fenced blocks of a document.
///
/// # Panics
/// When the last one is not closed.
pub fn blocks(document: &str) -> Vec<Block> {
    let mut blocks = Vec::new();
    let mut open: Option<Block> = None;
    let mut before = "";
    for (line, number) in document.lines().zip(1..) {
        // A block in a list is indented.
        match (open.take(), line.trim_start().strip_prefix("```")) {
            (None, Some(info)) => {
                let file = before.strip_prefix('`').and_then(|rest| rest.strip_suffix("`:"));
                let file = file.map(str::to_owned);
                let info = info.trim().to_owned();
                open = Some(Block { info, text: String::new(), file, line: number });
            }
            (Some(block), Some("")) => {
                blocks.push(block);
                before = "";
            }
            (Some(mut block), _) => {
                block.text.push_str(line);
                block.text.push('\n');
                open = Some(block);
            }
            (None, None) if !line.is_empty() => before = line,
            (None, None) => {}
        }
    }
    assert!(open.is_none(), "a block is not closed: {open:?}");
    blocks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_found_with_the_files_they_are() {
        let document =
            "a\n\n```sh one\necho ``\n```\n\n`a.py`:\n\n```python\nx\n\ny\n```\n\n```sh\nz\n```\n";
        let found = blocks(document);
        let texts: Vec<_> = found.iter().map(|block| block.text.as_str()).collect();
        assert_eq!(texts, ["echo ``\n", "x\n\ny\n", "z\n"]);
        assert_eq!(found[2].file, None);
        assert_eq!((found[0].language(), found[0].file.as_deref(), found[0].line), ("sh", None, 3));
        assert_eq!((found[1].language(), found[1].file.as_deref()), ("python", Some("a.py")));
        assert!(found[0].has("one") && !found[1].has("one"));
    }
}
