# shellcheck shell=bash
# Sourced in the repository's root by every script that compiles without optimisation, so that they all share one build.
# Cargo compiles a crate again for each wrapper that it is given.

# Without clippy the programs and tests still build. Only `make check` needs it.
if clippy-driver --version >/dev/null 2>&1; then
    export RUSTC_WORKSPACE_WRAPPER="$PWD/scripts/lib/rustc-with-lints"
fi
