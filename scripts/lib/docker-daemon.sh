# Gives a test a Docker daemon that can run containers. Sourced, at the root of the repository, by a script that then calls `require_docker`.
# That script defines `say`, and `clean_up`, which runs at its exit. The head of scripts/dev/test-containers says what is installed, started or skipped.
# shellcheck shell=bash
. scripts/lib/skip.sh

compose_version=2.40.1
daemon_seconds_max=30
answer_seconds_max=10
container_seconds_max=60
trial=thalweg-trial
root="$PWD"
daemon=""

# skip WHY [LOG]: ends the script.
skip() {
    [ -z "${2:-}" ] || tail -n 20 "$2" >&2 || true
    end_as_skipped "no containers can be run here: $1"
}

# Also false when a daemon is there but hangs.
is_served() { timeout "$answer_seconds_max" docker info >/dev/null 2>&1; }

# What the kernel must let this user do before any container can run. Prints what it does not.
forbidden() {
    unshare --mount --pid --net --ipc --uts --fork true 2>/dev/null || { echo "unshare: no new namespaces"; return; }
    unshare --mount sh -c 'mount -t tmpfs none /mnt' 2>/dev/null || { echo "mount: not even in a namespace of its own"; return; }
    unshare --net sh -c 'ip link add name trial type bridge' 2>/dev/null || ! command -v ip >/dev/null ||
        echo "ip link add type bridge: no bridges"
}

install_docker() {
    local missing=(docker.io iptables)
    if is_served || command -v dockerd >/dev/null; then return; fi
    [ "$(id -u)" -eq 0 ] && command -v apt-get >/dev/null ||
        skip "Docker is missing; on Debian, as root: apt-get install ${missing[*]}"
    say "installing ${missing[*]}"
    # Packages whose service cannot be started, for want of an init, are installed all the same.
    { apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends "${missing[@]}"; } \
        >target/docker-install.log 2>&1 || skip "${missing[*]} cannot be installed" target/docker-install.log
}

# Debian 12 has only the first generation of Compose, which is no command of `docker`. The second one goes into a configuration
# folder of the tests' own, so that the user's Docker stays as it is. It also takes the place of a later Compose without buildx, which
# cannot build the image.
require_compose() {
    local home="$root/target/clients/compose-$compose_version"
    case "$(docker compose version --short 2>/dev/null)" in
        2.* | v2.*) return ;;
        ?*) ! docker buildx version >/dev/null 2>&1 || return 0 ;;
    esac
    if [ ! -e "$home/cli-plugins/docker-compose" ]; then
        command -v micromamba >/dev/null || skip "'docker compose' or its buildx is missing, and so is micromamba, which would install it"
        rm -rf "$home"
        micromamba create -y -q -p "$home" -c conda-forge "docker-compose=$compose_version" >target/docker-install.log 2>&1 ||
            skip "Compose cannot be installed" target/docker-install.log
        mkdir "$home/cli-plugins"
        ln -s ../bin/docker-compose "$home/cli-plugins"
    fi
    export DOCKER_CONFIG="$home"
}

# try_daemon [OPTION...]
try_daemon() {
    # What an earlier daemon left when it was killed.
    rm -f target/docker.pid
    dockerd --data-root "$root/target/docker" --pidfile "$root/target/docker.pid" "$@" >target/dockerd.log 2>&1 &
    daemon=$!
    local end=$((SECONDS + daemon_seconds_max))
    while kill -0 "$daemon" 2>/dev/null && [ "$SECONDS" -lt "$end" ]; do
        is_served && return
        sleep 0.2
    done
    stop_daemon
    return 1
}

stop_daemon() {
    [ -n "$daemon" ] || return 0
    kill "$daemon" 2>/dev/null || true
    wait "$daemon" 2>/dev/null || true
    daemon=""
}

start_docker() {
    say "starting dockerd"
    # Without a packet filter ports are published by a process; without overlays layers are copied.
    try_daemon || try_daemon --iptables=false --ip6tables=false ||
        try_daemon --iptables=false --ip6tables=false --storage-driver=vfs ||
        skip "dockerd does not start" target/dockerd.log
    remove_leftovers
    # Debian's daemon never trims what its builds keep.
    docker builder prune --force --keep-storage 5GB >/dev/null 2>&1 || true
}

# A run that was killed leaves its clusters, and the daemon starts them again, on the ports that this run needs.
remove_leftovers() {
    local ours=(--filter name=thalweg-test- --filter name=thalweg-quickstart)
    docker container ls --all --quiet "${ours[@]}" | xargs --no-run-if-empty docker container rm --force >/dev/null
    docker volume ls --quiet "${ours[@]}" | xargs --no-run-if-empty docker volume rm >/dev/null
    docker network ls --quiet "${ours[@]}" | xargs --no-run-if-empty docker network rm >/dev/null
}

# One container in a network of its own, with nothing of ours in it.
try_container() {
    local libraries
    mapfile -t libraries < <(ldd /bin/true | grep -o '/[^ ]*')
    { tar -ch /bin/true "${libraries[@]}" | docker import - "$trial" &&
        docker network create "$trial" &&
        timeout "$container_seconds_max" docker run --rm --network "$trial" "$trial" /bin/true; } >target/docker-trial.log 2>&1 ||
        skip "a container does not start" target/docker-trial.log
    remove_trial
}

remove_trial() {
    docker network rm "$trial" >/dev/null 2>&1 || true
    docker rmi --force "$trial" >/dev/null 2>&1 || true
}

require_docker() {
    local because
    mkdir -p target
    if ! is_served; then
        because="$(forbidden)"
        [ -z "$because" ] || skip "$because"
    fi
    install_docker
    trap 'clean_up; remove_trial; stop_daemon' EXIT
    is_served || start_docker
    try_container
}
