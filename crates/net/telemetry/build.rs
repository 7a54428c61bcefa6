//! Adds `+quick` to the version in a build of the profile `quick`.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // Cargo does not name the profile. Only `quick` derives from `release` and leaves this crate unoptimised.
    let is = |name, value| env::var(name).is_ok_and(|given| given == value);
    let build = if is("PROFILE", "release") && is("OPT_LEVEL", "0") { "+quick" } else { "" };
    println!("cargo::rustc-env=THALWEG_BUILD={build}");
}
