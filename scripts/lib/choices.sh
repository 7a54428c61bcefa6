# Reads and writes a cluster's choices, such as its number of brokers. They are kept in .env, where Compose itself reads them, and a
# variable of the environment wins over the file. Sourced, at the root of the repository; it works with bash 3.2 and BSD's tools.
# shellcheck shell=bash

say() { printf '%s: %s\n' "$(basename "$0")" "$*"; }

fail() {
    say "$@" >&2
    exit 1
}

# lines_of FILE: without what editors on Windows add.
lines_of() { [ ! -f "$1" ] || LC_ALL=C tr -d '\r' <"$1" | LC_ALL=C sed $'1s/^\xef\xbb\xbf//'; }

# assignment NAME: the expression for the start of a line that sets it.
assignment() { echo "^[[:space:]]*(export[[:space:]]+)?$1[[:space:]]*=[[:space:]]*"; }

# stored NAME FILE: the last value that the file gives it.
stored() {
    lines_of "$2" | LC_ALL=C sed -n -E "s/$(assignment "$1")//p" | tail -n 1 |
        LC_ALL=C sed -E -e "s/^'([^']*)'.*/\\1/" -e t -e 's/^"([^"]*)".*/\1/' -e t -e 's/[[:space:]]+#.*//' -e 's/[[:space:]]+$//'
}

# chosen NAME [DEFAULT]
chosen() {
    local value="${!1-$(stored "$1" "$choices")}"
    echo "${value:-${2:-}}"
}

# remember NAME VALUE: an empty value removes the choice. Other lines stay as they are.
remember() {
    local others value="$2"
    export "$1=$value"
    [ "$value" != "$(stored "$1" "$choices")" ] || return 0
    case "$value" in
        *\'* | *$'\n'*) fail "$1 cannot be kept in $choices, because it has a quote or a line break" ;;
        *[!A-Za-z0-9_./:,@-]*) value="'$value'" ;;
    esac
    others="$(lines_of "$choices" | LC_ALL=C grep -v -E "$(assignment "$1")" || true)"
    { [ -z "$others" ] || printf '%s\n' "$others"; [ -z "$value" ] || printf '%s\n' "$1=$value"; } >"$choices" ||
        say "$1 holds only for this command, because $choices cannot be written" >&2
}

# Compose takes other files than .env from this variable, and the last one wins.
choices="${COMPOSE_ENV_FILES:-.env}"
choices="${choices##*,}"
own_project="$(stored COMPOSE_PROJECT_NAME "$choices")"
[ -n "$own_project" ] || own_project="$(stored THALWEG_PROJECT "$choices")"
project="${THALWEG_PROJECT:-${COMPOSE_PROJECT_NAME:-${own_project:-thalweg}}}"
# One clone can run several clusters, and the choices of one must not reach another.
[ -n "${COMPOSE_ENV_FILES:-}" ] || [ "$project" = "${own_project:-thalweg}" ] || choices=".env.$project"
if [ -f "$choices" ] && ! LC_ALL=C tr -d '\000' <"$choices" | cmp -s - "$choices"; then
    fail "$choices is not UTF-8, which Compose needs; save it again with that encoding"
fi
