# The one image: every service and the command line in one binary, on a base without a shell.
#
#   docker build -f deploy/Dockerfile -t thalweg .
#
# The build keeps its work in BuildKit's cache, so an edit compiles only the crates that depend on it. scripts/dev/test-dockerfile checks that
# without the compiler. What runs the binary is a stage of its own, and the first one: scripts/lib/image puts a finished binary on it, by
# cutting out the stage that compiles.

ARG RUST_IMAGE=rust:1.100-slim-bookworm
ARG RUNTIME_IMAGE=gcr.io/distroless/cc-debian13:nonroot

# ---- What runs, but for the binary -------------------------------------------------------------------------------------------------
FROM ${RUNTIME_IMAGE} AS runtime
ARG VERSION=0.7.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="Thalweg" \
      org.opencontainers.image.description="A durable, replicated, partitioned commit log that speaks Kafka's protocol and gRPC" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"

# Listen on every interface. Nodes advertise their host name, which resolves inside a container network.
ENV THALWEG__OPERATIONS__ADDRESS=0.0.0.0:8080 \
    THALWEG__CONTROLLER__INTERNAL__ADDRESS=0.0.0.0:9190 \
    THALWEG__BROKER__INTERNAL__ADDRESS=0.0.0.0:9190 \
    THALWEG__BROKER__KAFKA__ADDRESS=0.0.0.0:9092 \
    THALWEG__COORDINATOR__INTERNAL__ADDRESS=0.0.0.0:9190 \
    THALWEG__COORDINATOR__KAFKA__ADDRESS=0.0.0.0:9092 \
    THALWEG__GATEWAY__GRPC__ADDRESS=0.0.0.0:50051 \
    THALWEG__GATEWAY__KAFKA__ADDRESS=0.0.0.0:9092 \
    THALWEG__STANDALONE__DATA_DIR=/var/lib/thalweg \
    THALWEG__CONTROLLER__DATA_DIR=/var/lib/thalweg/controller \
    THALWEG__BROKER__DATA_DIR=/var/lib/thalweg/broker-{n}
ENV THALWEG__BROKER__STAND_IN_AFTER_MS=5000

USER 65532:65532
# Kafka, public gRPC, operations (metrics, health), gRPC between services.
EXPOSE 9092 50051 8080 9190
STOPSIGNAL SIGTERM
# Starting a check costs Docker far more than a question costs the node. So each check stays for up to 30 s, and ends when its result changes.
HEALTHCHECK --interval=1s --timeout=50s --start-period=60s --retries=2 CMD ["/usr/local/bin/thalweg", "health", "--watch", "/dev/shm/thalweg-healthy"]
ENTRYPOINT ["/usr/local/bin/thalweg"]
CMD ["standalone"]

# ---- The binary --------------------------------------------------------------------------------------------------------------------
FROM ${RUST_IMAGE} AS build
# Only BuildKit sets this argument. For the classic builder, scripts/cluster leaves out this check and the mounts.
ARG TARGETARCH
RUN [ -n "$TARGETARCH" ] || { echo "This build needs BuildKit. Install Docker's buildx plugin and leave DOCKER_BUILDKIT unset, or run: make up"; exit 1; }
RUN apt-get update -q && apt-get install -y -q --no-install-recommends gcc libc6-dev make rsync && rm -rf /var/lib/apt/lists/*
COPY . /context
# All clones share the cache, and their builds take turns. Each architecture has a folder in it.
#
# Cargo goes by times of change, and those of a clone say nothing about what the cache was built from. So the sources are kept too, and rsync
# rewrites just the files whose content differs, which gives them the present time. The folder is dropped if the clock has gone back
# since the last build, or for other compilers, because cargo notices no new C compiler and deletes nothing of an old Rust.
RUN --mount=type=cache,id=thalweg-registry,sharing=locked,target=/usr/local/cargo/registry \
    --mount=type=cache,id=thalweg-build,sharing=locked,target=/kept \
    set -e; \
    kept="/kept/$(uname -m)"; \
    { rustc -vV; cc --version; } >/tmp/compilers; \
    cmp -s /tmp/compilers "$kept/compilers" && [ -z "$(find "$kept" -newer /tmp/compilers -print -quit)" ] || rm -rf "$kept"; \
    mkdir -p "$kept" /out/data; \
    cp /tmp/compilers "$kept"; \
    rsync --recursive --links --checksum --delete --exclude=/target /context/ "$kept/source"; \
    cd "$kept/source"; \
    cargo build --release --locked --package thalweg; \
    strip -o /out/thalweg target/release/thalweg

# ---- The image ---------------------------------------------------------------------------------------------------------------------
FROM runtime
COPY --from=build /out/thalweg /usr/local/bin/thalweg
# A named volume that is mounted here for the first time takes over the owner.
COPY --from=build --chown=65532:65532 /out/data /var/lib/thalweg
COPY --from=build --chown=65532:65532 /out/data /var/lib/thalweg-bucket
WORKDIR /var/lib/thalweg
