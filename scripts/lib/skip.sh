# shellcheck shell=bash
# Shared by the test scripts that cannot run on every machine.

# end_as_skipped WHY: a skip is not a pass, so the status is 77, as in Automake. With CI=true it is a plain failure.
end_as_skipped() {
    echo "${0##*/}: SKIPPED: $1" >&2
    [ "${CI:-}" = true ] || exit 77
    echo "${0##*/}: with CI=true nothing may be skipped" >&2
    exit 1
}
