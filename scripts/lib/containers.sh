# What scripts share that handle the containers of deploy/compose.yaml. Sourced, at the root of the repository.
# shellcheck shell=bash

project="${THALWEG_PROJECT:-thalweg}"
wait_seconds_max=300

# A project is secured for as long as it has secrets, so that no later command opens it by mistake.
THALWEG_SECRETS="${THALWEG_SECRETS:-deploy/secrets/$project}"
[[ "$THALWEG_SECRETS" == /* ]] || THALWEG_SECRETS="$PWD/$THALWEG_SECRETS"
export THALWEG_SECRETS
is_secured() { [ -e "$THALWEG_SECRETS/nodes.pem" ]; }
# Likewise it keeps its bucket, which holds records that the brokers no longer have.
has_bucket() { [ "${THALWEG_BUCKET:-}" = 1 ] || docker volume inspect "${project}_bucket" >/dev/null 2>&1; }
is_observed() { [ "${THALWEG_OBSERVABILITY:-}" = 1 ]; }
has_ready_image() { [ -n "${THALWEG_READY_IMAGE:-}${THALWEG_ARCHIVE:-}" ]; }

# image_to_run: the one that THALWEG_IMAGE names, else the release build if it is wanted or is there already, else the quick build. So
# a cluster that runs the release build never falls back to the quick one.
image_to_run() {
    if [ -n "${THALWEG_IMAGE:-}" ]; then
        echo "$THALWEG_IMAGE"
    elif [ "${THALWEG_RELEASE:-}" = 1 ] || has_ready_image || docker image inspect thalweg:latest >/dev/null 2>&1; then
        echo thalweg:latest
    else
        echo thalweg:quick
    fi
}
THALWEG_IMAGE="$(image_to_run)"
# The Cargo profile that the image is built with goes by its tag.
if [[ "$THALWEG_IMAGE" == *:quick ]]; then THALWEG_IMAGE_PROFILE=quick; else THALWEG_IMAGE_PROFILE=release; fi
export THALWEG_IMAGE THALWEG_IMAGE_PROFILE

say() { printf '%s: %s\n' "$(basename "$0")" "$*"; }

# containers_of SERVICE: ids of its running containers, in the order of their numbers.
containers_of() {
    docker ps --filter "label=com.docker.compose.project=$project" --filter "label=com.docker.compose.service=$1" \
        --format '{{.Label "com.docker.compose.container-number"}} {{.ID}}' | sort -n | cut -d ' ' -f 2
}

# The services that are scaled, and the volume whose labels say how far. It is empty, and kept as long as what the cluster has stored.
scaled_services=(broker coordinator gateway)
scale_volume="${project}_scale"

# scale_of SERVICE: how many containers it was last given; nothing if that was never said.
scale_of() { docker volume inspect --format "{{index .Labels \"$1\"}}" "$scale_volume" 2>/dev/null || true; }

# scales: arguments for compose by which every service has as many containers as it was last given.
scales() {
    local service count
    for service in "${scaled_services[@]}"; do
        count="$(scale_of "$service")"
        [ -z "$count" ] || echo "--scale=$service=$count"
    done
}

# remember_scales: by the containers there are; a service that is down keeps its number.
remember_scales() {
    local service count labels=()
    for service in "${scaled_services[@]}"; do
        count="$(containers_of "$service" | wc -l)"
        [ "$count" -gt 0 ] || count="$(scale_of "$service")"
        [ -z "$count" ] || labels+=(--label "$service=$count")
    done
    forget_scales
    docker volume create "${labels[@]}" "$scale_volume" >/dev/null
}

forget_scales() { docker volume rm "$scale_volume" >/dev/null 2>&1 || true; }

is_healthy() { [ "$(docker inspect --format '{{.State.Health.Status}}' "$1")" = healthy ]; }

# thalweg ARGUMENT...: the command line in a container of a gateway.
thalweg() {
    local gateway
    gateway="$(containers_of gateway | head -n 1)"
    [ -n "$gateway" ] || { say "no gateway runs in project $project" >&2; return 1; }
    if is_secured; then
        docker exec --interactive "$gateway" /usr/local/bin/thalweg --bootstrap https://127.0.0.1:50051 --ca /run/secrets/ca.pem \
            --user admin --password-file /dev/stdin "$@" <"$THALWEG_SECRETS/admin.password"
    else
        docker exec "$gateway" /usr/local/bin/thalweg --bootstrap 127.0.0.1:50051 "$@"
    fi
}

# wait_until WHAT COMMAND...
wait_until() {
    local what="$1" end=$((SECONDS + wait_seconds_max))
    shift
    until "$@"; do
        [ "$SECONDS" -lt "$end" ] || { say "timed out after $wait_seconds_max seconds waiting until $what" >&2; exit 1; }
        sleep 0.5
    done
}
