//! Makes an optimised program smaller, with those options of the linker that work on this machine.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// Keeps one copy of functions whose code is the same, as that of generic ones often is. GNU's linker cannot do it.
const FOLD_FUNCTIONS: &str = "-Wl,--icf=all";

/// Stores relocations in a fiftieth of the space. It needs glibc 2.36.
const PACK_RELOCATIONS: &str = "-Wl,-z,pack-relative-relocs";

/// Set by scripts/dev/build-portable, whose program must run on an older glibc than this machine's.
const PORTABLE: &str = "THALWEG_PORTABLE_BUILD";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed={PORTABLE}");
    // A program for another machine cannot be tried here, and an unoptimised one should link quickly.
    if env::var("PROFILE")? != "release" || env::var("TARGET")? != env::var("HOST")? {
        return Ok(());
    }
    let folder = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(folder.join("trial.rs"), "fn main() {}")?;
    let packing = env::var_os(PORTABLE).is_none().then_some(PACK_RELOCATIONS);
    for option in [FOLD_FUNCTIONS].into_iter().chain(packing) {
        if works(option, &folder)? {
            println!("cargo::rustc-link-arg-bins={option}");
        }
    }
    Ok(())
}

/// Whether an empty program links with the option, and then runs. It is linked as the real one will be.
fn works(option: &str, folder: &Path) -> Result<bool, Box<dyn Error>> {
    let mut compile = Command::new(env::var("RUSTC")?);
    compile.current_dir(folder).arg("trial.rs").arg(format!("-Clink-arg={option}"));
    compile
        .args(env::var("CARGO_ENCODED_RUSTFLAGS")?.split('\x1f').filter(|flag| !flag.is_empty()));
    compile.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    let succeeds = |command: &mut Command| command.output().is_ok_and(|it| it.status.success());
    Ok(succeeds(&mut compile) && succeeds(&mut Command::new(folder.join("trial"))))
}
