//! The manual and the crate's README show only code that is compiled and run, and no example is left out of the tests.

use std::fs;
use std::path::{Path, PathBuf};

use thalweg_testkit::documents::blocks;

fn in_crate(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).expect("a text file of the repository")
}

fn sources(folder: &Path) -> Vec<PathBuf> {
    let paths =
        fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("readable").path());
    paths.flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] }).collect()
}

/// The code without its layout, which depends on how deep it is indented.
fn squeezed(code: &str) -> String {
    code.chars().filter(|character| !character.is_whitespace() && *character != ',').collect()
}

#[test]
fn every_line_of_rust_in_the_documents_is_from_an_example_or_a_test() {
    let files = [sources(&in_crate("examples")), sources(&in_crate("tests"))].concat();
    let code: String = files.iter().map(|file| squeezed(&read(file))).collect();
    let mut unknown = Vec::new();
    for page in ["../../../docs/guides/client.md", "README.md"] {
        let blocks = blocks(&read(&in_crate(page)));
        let quoted: Vec<_> = blocks.iter().filter(|block| block.language() == "rust").collect();
        assert!(!quoted.is_empty(), "{page} shows no code");
        let lines = quoted.iter().flat_map(|block| block.text.lines());
        let lines = lines.map(|line| line.split("// ").next().unwrap_or(line));
        unknown.extend(lines.filter(|line| !code.contains(&squeezed(line))).map(str::to_owned));
    }
    assert!(unknown.is_empty(), "{unknown:#?}");
}

#[test]
fn every_example_is_part_of_the_tests() {
    let tests: String = sources(&in_crate("tests")).iter().map(|file| read(file)).collect();
    for example in sources(&in_crate("examples")) {
        let name = example.file_name().expect("a file").display();
        assert!(tests.contains(&format!("/examples/{name}\"]")), "no test includes {name}");
    }
}
