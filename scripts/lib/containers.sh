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

has_image() { docker image inspect "$1" >/dev/null 2>&1; }

say() { printf '%s: %s\n' "$(basename "$0")" "$*"; }

# containers_of SERVICE: ids of its running containers, in the order of their numbers.
containers_of() {
    docker ps --filter "label=com.docker.compose.project=$project" --filter "label=com.docker.compose.service=$1" \
        --format '{{.Label "com.docker.compose.container-number"}} {{.ID}}' | sort -n | cut -d ' ' -f 2
}

# The services that are scaled, and the volume whose labels say how far, and on which image. It is empty, and kept as long as what the cluster has stored.
scaled_services=(broker coordinator gateway)
scale_volume="${project}_scale"

# remembered SERVICE | image: how many containers the service was last given, or the last image; nothing if that is not known.
remembered() { docker volume inspect --format "{{index .Labels \"$1\"}}" "$scale_volume" 2>/dev/null || true; }

# scales: arguments for compose by which every service has as many containers as it was last given.
scales() {
    local service count
    for service in "${scaled_services[@]}"; do
        count="$(remembered "$service")"
        [ -z "$count" ] || echo "--scale=$service=$count"
    done
}

# remember_scales: by the containers there are; a service that is down keeps its number.
remember_scales() {
    local service count labels=(--label "image=$THALWEG_IMAGE")
    for service in "${scaled_services[@]}"; do
        count="$(containers_of "$service" | wc -l)"
        [ "$count" -gt 0 ] || count="$(remembered "$service")"
        [ -z "$count" ] || labels+=(--label "$service=$count")
    done
    forget_scales
    docker volume create "${labels[@]}" "$scale_volume" >/dev/null
}

forget_scales() { docker volume rm "$scale_volume" >/dev/null 2>&1 || true; }

# runs_quick_image: yes, no or perhaps. Release 0.4.0 ran its clusters on thalweg:quick, unless thalweg:latest existed.
runs_quick_image() {
    local images
    has_image thalweg:quick || { echo no; return; }
    images="$(for container in $(docker ps --all --quiet --filter "label=com.docker.compose.project=$project"); do
        docker inspect --format '{{.Config.Image}}' "$container" || true
    done)"
    # With containers of both images, an upgrade has begun, and it must go on.
    if grep -qx thalweg:latest <<<"$images"; then
        echo no
    elif grep -qx thalweg:quick <<<"$images"; then
        echo yes
    elif ! docker volume inspect "${project}_controller-1" >/dev/null 2>&1 || [ "$(remembered image)" = thalweg:latest ]; then
        echo no
    elif ! has_image thalweg:latest; then
        echo yes
    elif [[ "$(docker image inspect --format '{{index .Config.Labels "org.opencontainers.image.version"}}' thalweg:latest)" == 0.4.* ]]; then
        echo no
    else
        echo perhaps
    fi
}

# A cluster keeps its image until its user asks for another, so that no script upgrades it or mixes versions.
on_quick_image=no
[ -n "${THALWEG_IMAGE:-}" ] || [ "${THALWEG_RELEASE:-}" = 1 ] || has_ready_image || on_quick_image="$(runs_quick_image)"
[ "$on_quick_image" != yes ] || THALWEG_IMAGE=thalweg:quick
export THALWEG_IMAGE="${THALWEG_IMAGE:-thalweg:latest}"

# Call this before creating containers. A wrong guess would upgrade or downgrade the stored data.
require_known_image() {
    [ "$on_quick_image" = perhaps ] || return 0
    say "project $project may have run on thalweg:quick; set THALWEG_IMAGE=thalweg:quick to keep that, or THALWEG_RELEASE=1 to run thalweg:latest" >&2
    exit 1
}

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
