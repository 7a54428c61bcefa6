#!/bin/bash
# check-fixture.sh FIXTURE PROGRAM [PORT]
#
# Unpacks what an earlier release has stored, starts PROGRAM (a `thalweg`) on it, and compares everything a reader finds with the text file
# beside it. FIXTURE is one NAME.tar.zst, or a directory: then all in it are checked. Uses PORT (25900) and the 20 behind it on 127.0.0.1;
# the controllers of a cluster keep the ports that they have stored, 25191 to 25193. Needs kcat, python3 and zstd. The last line says how it
# went: exit code 0 when everything is as it was, 1 when not. With KEEP=1, the folder of a failed check stays.
set -u
fixture=$1 program=$2 port=${3:-25900}
check=$(dirname "$(realpath "$0")")/check.py

[ -d "$fixture" ] || exec python3 -B "$check" "$fixture" "$program" "$port"

check_each() { # check_each ARCHIVE...: the exit code is the number that failed
    local one failed=0
    for one in "$@"; do python3 -B "$check" "$one" "$program" "$port" || failed=$((failed + 1)); done
    return "$failed"
}

shopt -s extglob nullglob
clusters=("$fixture"/cluster*.tar.zst) others=("$fixture"/!(cluster*).tar.zst)
# A cluster spends much of its time waiting, so the others are checked beside it.
check_each "${clusters[@]}" &
check_each "${others[@]}"
bad=$?
wait $! || bad=$((bad + $?))
good=$((${#clusters[@]} + ${#others[@]} - bad))
echo "fixtures: $good as they were, $bad not"
[ "$bad" = 0 ] && [ "$good" -gt 0 ]
