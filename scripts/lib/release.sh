# What scripts share that make or read the files of a release. Sourced, at the root of the repository.
# shellcheck shell=bash
# shellcheck disable=SC2034 # The scripts that source this use the variables.

version="$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"/\1/p' Cargo.toml)"
release_folder=target/release-files
image_file="thalweg-$version-image.oci.tar"
kubernetes_name="thalweg-$version-kubernetes"
licences_file=THIRD-PARTY-LICENCES.txt
checksums_file=SHA256SUMS
# An image that has this label was not built on the official base.
substitute_label=thalweg.substitute-base

fail() {
    printf '%s: %s\n' "$(basename "$0")" "$*" >&2
    exit 1
}

usage() {
    sed -n '2,/^set /s/^# \{0,1\}//p' "$0" >&2
    exit 2
}

# require PROGRAM...
require() {
    local program
    for program; do
        command -v "$program" >/dev/null || fail "$program is not installed"
    done
}

# architecture_of PROGRAM: x86_64 or aarch64, from its ELF header; nothing for any other file.
architecture_of() {
    case "$(od -A n -t x1 -N 20 "$1" | tr -d ' \n')" in
        7f454c46*3e00) echo x86_64 ;;
        7f454c46*b700) echo aarch64 ;;
    esac
}

# docker_name_of ARCHITECTURE: the name that Docker and Debian have for it.
docker_name_of() {
    case "$1" in
        x86_64) echo amd64 ;;
        aarch64) echo arm64 ;;
        *) return 1 ;;
    esac
}
