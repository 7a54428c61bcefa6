//! Checks that `thalweg-test-features` asks for every feature that a crate has in the build of all tests.

use std::collections::BTreeSet;
use std::path::Path;

use crate::cargo::{self, TEST_FEATURES};

pub(super) fn violations(root: &Path) -> Vec<String> {
    let compare = || Ok(missing(&tree(root, &[])?, &tree(root, &[TEST_FEATURES])?));
    compare().unwrap_or_else(|error| vec![error])
}

/// A line for each package, with its features after a bar. Build scripts and programs may get a package with different features.
fn tree(root: &Path, packages: &[&str]) -> Result<String, String> {
    let output = cargo::command(root, "tree", packages)
        .args(["--prefix=none", "--color=never", "--format={p}|{f}"])
        .output();
    let output = output.map_err(|error| format!("cargo tree: {error}"))?;
    if !output.status.success() {
        return Err(format!("cargo tree: {}", String::from_utf8_lossy(&output.stderr)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn missing(whole: &str, asked: &str) -> Vec<String> {
    let [whole, asked] = [whole, asked].map(|tree| {
        let packages =
            tree.lines().filter_map(|line| line.trim_end_matches(" (*)").split_once('|'));
        packages.filter(|(_, features)| !features.is_empty()).collect::<BTreeSet<_>>()
    });
    let describe = |(package, features): &(&str, &str)| {
        format!(
            "{TEST_FEATURES} needs a dev-dependency that gives {package} the features {features}"
        )
    };
    whole.difference(&asked).map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::missing;

    #[test]
    fn a_feature_that_only_the_whole_build_has_is_named() {
        let whole = "plain v1|\nbytes v1|std (*)\ntokio v1|rt,test-util\n";
        let found = missing(whole, "bytes v1|std\ntokio v1|rt\n");
        assert!(
            matches!(&found[..], [one] if one.ends_with("tokio v1 the features rt,test-util")),
            "{found:?}"
        );
    }
}
