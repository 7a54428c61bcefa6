//! `.ci/run` says what it lacks before it compiles. It runs here on a machine of mocks, and its parts only note that they were called.

use thalweg_testkit::documents::{Shell, repository};

/// A machine that has all that the gate needs, and the releases beside the clone. `PATH` will hold only `bin`.
const MACHINE: &str = r#"
    mkdir -p bin clone/{.ci,scripts/lib}
    (cd "$SOURCE" && cp -R --parents .ci/run Cargo.toml scripts/dev/build-old-releases scripts/lib "$OLDPWD/clone")
    for tool in bash cat dirname env grep ldd mkdir mktemp nice realpath rm sed tail tar timeout truncate uname; do
        ln -s "$(command -v "$tool")" bin
    done
    mock() { printf '#!/bin/sh\n%s\n' "$2" | install /dev/stdin "$1"; }
    for tool in apt-get cargo clippy-driver micromamba mkfs.ext4 rustfmt unshare; do mock "bin/$tool" true; done
    mock bin/docker '[ "$1" != import ] || cat'
    mock bin/id 'echo 0'
    mock bin/stat 'echo ext2/ext3'
    mock bin/rustc "echo rustc $(sed -n 's/^rust-version = "\(.*\)"$/\1/p' clone/Cargo.toml).0"
    for part in bin/make clone/scripts/{dev/build-all,install-build-tools,dev/test-containers}; do
        mock "$part" 'echo "called ${0##*/} $* with $THALWEG_RELEASES"'
    done
    THALWEG_RELEASES=shared/releases clone/scripts/dev/build-old-releases --missing last | xargs -n 1 install -D /dev/null"#;

const GATE: &str = r#"
    env --ignore-environment HOME="$PWD" PATH="$PWD/bin" ${releases:+THALWEG_RELEASES="$releases"} bash clone/.ci/run >said 2>&1 ||
        echo refused >>said
    sed "s|$(pwd -P)/||g" said"#;

/// What the gate prints after `change` to that machine, with paths from the clone's parent.
fn gate_after(change: &str) -> Option<String> {
    let shell = Shell::open("the gate's needs")?;
    let commands = [MACHINE, change, GATE].join("\n");
    Some(shell.run(&commands, &[("SOURCE", repository().as_os_str())]))
}

#[test]
fn the_gate_runs_with_the_releases_in_any_of_their_places() {
    for (change, place) in [
        ("", "shared/releases"),
        ("mv shared clone/target", "clone/target/releases"),
        ("cp -R shared/releases mine; releases=../mine", "mine"),
    ] {
        let Some(printed) = gate_after(change) else { return };
        assert!(printed.contains(&format!("called make test with {place}\n")), "{printed}");
        assert!(!printed.contains("refused"), "{printed}");
    }
}

#[test]
fn the_gate_lists_all_that_it_lacks_and_starts_nothing() {
    let newcomer = "mock bin/id 'echo 1000'; rm -r shared bin/{clippy-driver,rustfmt,micromamba}";
    let cases: [(&str, &[&str]); 6] = [
        (
            newcomer,
            &["clippy", "rustfmt", "micromamba", "scripts/dev/build-old-releases last", "root"],
        ),
        ("rm bin/{cargo,rustc,apt-get}", &["Rust", "apt-get"]),
        ("rm -r shared/releases/*", &["THALWEG_RELEASES=shared/releases scripts/dev/build-old"]),
        ("mock bin/docker false; mock bin/unshare false", &["loop devices", "no new namespaces"]),
        (r#"mock bin/docker '[ "$1" = info ]'"#, &["a container does not start"]),
        ("mock bin/stat 'echo tmpfs'", &["TMPDIR"]),
    ];
    for (change, lacks) in cases {
        let Some(printed) = gate_after(change) else { return };
        let listed: Vec<_> = printed.lines().filter(|line| line.starts_with("  - ")).collect();
        assert_eq!(listed.len(), lacks.len(), "{printed}");
        assert!(listed.iter().zip(lacks).all(|(line, lack)| line.contains(lack)), "{printed}");
        assert!(printed.ends_with("refused\n") && !printed.contains("called"), "{printed}");
    }
}
