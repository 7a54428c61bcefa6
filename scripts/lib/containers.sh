# What scripts share that handle the containers of deploy/compose.yaml. Sourced, at the root of the repository; it works with bash 3.2 and BSD's tools.
# shellcheck shell=bash
. scripts/lib/choices.sh

wait_seconds_max=300

# A project is secured for as long as it has secrets, so that no later command opens it by mistake.
THALWEG_SECRETS="$(chosen THALWEG_SECRETS "deploy/secrets/$project")"
[[ "$THALWEG_SECRETS" == /* ]] || THALWEG_SECRETS="$PWD/$THALWEG_SECRETS"
export THALWEG_SECRETS
is_secured() { [ -e "$THALWEG_SECRETS/nodes.pem" ]; }
# Likewise it keeps its bucket, which holds records that the brokers no longer have.
has_bucket() { [ "$(chosen THALWEG_BUCKET)" = 1 ] || has_volume "${project}_bucket"; }
is_observed() { [ "$(chosen THALWEG_OBSERVABILITY)" = 1 ]; }
has_ready_image() { [ -n "${THALWEG_READY_IMAGE:-}${THALWEG_ARCHIVE:-}" ]; }

has_image() { docker image inspect "$1" >/dev/null 2>&1; }
has_volume() { docker volume inspect "$1" >/dev/null 2>&1; }

usage() {
    sed -n '2,/^set /s/^# \{0,1\}//p' "$0" >&2
    exit 2
}

# containers_of SERVICE [--all]: ids of its running containers, or of all, in the order of their numbers.
containers_of() {
    docker ps ${2:+"$2"} --filter "label=com.docker.compose.project=$project" --filter "label=com.docker.compose.service=$1" \
        --filter label=com.docker.compose.oneoff=False --format '{{.Label "com.docker.compose.container-number"}} {{.ID}}' | sort -n | cut -d ' ' -f 2
}

# compose_files: the value of COMPOSE_FILE. The user's own files come last, so that they override ours.
compose_files() {
    local files=deploy/compose.yaml file
    ! is_secured || files+=:deploy/secure.yaml
    ! has_bucket || files+=:deploy/bucket.yaml
    if is_observed; then
        files+=:deploy/observability/compose.yaml
        [ ! -e "$THALWEG_SECRETS/prometheus.password" ] || files+=:deploy/observability/secure.yaml
    fi
    if [ -n "$(chosen THALWEG_MIRROR)" ]; then
        files+=:deploy/mirror/compose.yaml
        ! is_secured || files+=:deploy/mirror/secure.yaml
    fi
    while read -r file; do
        case "$file" in
            "" | compose.yaml | compose.override.yaml | deploy/compose.yaml | deploy/secure.yaml | deploy/bucket.yaml) ;;
            deploy/observability/compose.yaml | deploy/observability/secure.yaml | deploy/mirror/compose.yaml | deploy/mirror/secure.yaml) ;;
            *) files+=":$file" ;;
        esac
    done <<<"$(stored COMPOSE_FILE "$choices" | tr : '\n')"
    [ ! -e compose.override.yaml ] || files+=:compose.override.yaml
    echo "$files"
}

# count_variable SERVICE: the choice that holds its number of containers.
count_variable() { echo "THALWEG_${1}S" | tr '[:lower:]' '[:upper:]'; }

# Writes down all that Compose needs to mean the same cluster without these scripts.
remember_choices() {
    local name secrets="$THALWEG_SECRETS"
    remember COMPOSE_PROJECT_NAME "$project"
    remember COMPOSE_FILE "$(compose_files)"
    for name in THALWEG_{BIND,ADVERTISED_HOST,KAFKA_PORT,GRPC_PORT,HTTP_PORT,BROKERS,COORDINATORS,GATEWAYS,BUCKET,MIRROR} \
        THALWEG_OBSERVABILITY{,_BIND} {PROMETHEUS,GRAFANA}_{IMAGE,PORT}; do
        [ -z "${!name+given}" ] || remember "$name" "${!name}"
    done
    if [ "$THALWEG_IMAGE" != thalweg:latest ] || [ -n "$(stored THALWEG_IMAGE "$choices")" ]; then
        remember THALWEG_IMAGE "$THALWEG_IMAGE"
    fi
    remember THALWEG_SECURITY_OPEN "$(! is_secured || echo refuse)"
    # The default is left out, so that the clone can be moved.
    if [ "$secrets" = "$PWD/deploy/secrets/thalweg" ] || ! is_secured; then remember THALWEG_SECRETS ""; else remember THALWEG_SECRETS "$secrets"; fi
    THALWEG_SECRETS="$secrets"
    # With `-f deploy/compose.yaml`, Compose looks there for its choices. A cluster that was started that way keeps its command.
    if [ "$choices" = .env ] && [ -e .env ] && [ ! -e deploy/.env ] && ! has_volume deploy_controller-1; then ln -sf ../.env deploy/.env; fi
}

THALWEG_IMAGE="${THALWEG_IMAGE:-$(chosen THALWEG_IMAGE thalweg:latest)}"
export THALWEG_IMAGE

# thalweg ARGUMENT...: the command line in a container of a gateway, which has the cluster's own version of it.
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
        [ "$SECONDS" -lt "$end" ] || fail "not ready after $wait_seconds_max seconds of waiting until $what; see scripts/compose logs"
        sleep 0.5
    done
}

health_of() { docker inspect --format '{{.State.Health.Status}}' "$1"; }
is_healthy() { [ "$(health_of "$1")" = healthy ]; }

# wait_until_healthy SERVICE...
wait_until_healthy() {
    local service container
    for service in "$@"; do
        for container in $(containers_of "$service"); do wait_until "$service $container is healthy" is_healthy "$container"; done
    done
}

# A healthy container says nothing about a broker that was not started.
require_whole_cluster() {
    if is_secured && ! thalweg whoami >/dev/null; then
        say "the admin cannot log in, so only the containers' own health was checked" >&2
        return
    fi
    # This outlasts the minute after which the replicas of a removed broker are replaced.
    thalweg cluster wait --timeout 2m >/dev/null ||
        fail "the cluster is not ready; if brokers are missing, scripts/scale-brokers starts them when given their former number"
}
