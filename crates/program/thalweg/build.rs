//! Makes an optimised program smaller, with those options of the linker that work on this machine.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

const LINKER_OPTIONS: [&str; 2] = [
    // Keeps one copy of functions whose code is the same, as that of generic ones often is. GNU's linker cannot do it.
    "-Wl,--icf=all",
    // Stores relocations in a fiftieth of the space. It needs glibc 2.36.
    "-Wl,-z,pack-relative-relocs",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    // A program for another machine cannot be tried here, and an unoptimised one should link quickly.
    if env::var("PROFILE")? != "release" || env::var("TARGET")? != env::var("HOST")? {
        return Ok(());
    }
    let folder = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(folder.join("trial.rs"), "fn main() {}")?;
    for option in LINKER_OPTIONS {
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
