# The one image: every service and the command line in one binary, on a base without a shell.
#
#   docker build -f deploy/Dockerfile -t thalweg .
#
# Three stages build the binary, so that third-party crates are compiled again only when a manifest changes, not with every line of our own.
# scripts/test-dockerfile runs all stages without the compiler.
# What runs it is a stage of its own, and the first one: scripts/lib/image puts a finished binary on it, by cutting out the
# three stages and running the last one.

ARG RUST_IMAGE=rust:1.95-slim-bookworm
ARG RUNTIME_IMAGE=gcr.io/distroless/cc-debian13:nonroot

# ---- What runs, but for the binary -------------------------------------------------------------------------------------------------
FROM ${RUNTIME_IMAGE} AS runtime
ARG VERSION=0.5.0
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

USER 65532:65532
# Kafka, public gRPC, operations (metrics, health), gRPC between services.
EXPOSE 9092 50051 8080 9190
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=5s --start-period=60s --retries=3 CMD ["/usr/local/bin/thalweg", "health"]
ENTRYPOINT ["/usr/local/bin/thalweg"]
CMD ["standalone"]

# ---- What decides about third-party crates: the manifests, which targets there are, and the crate that openraft needs whole ----------
FROM ${RUST_IMAGE} AS manifests
WORKDIR /src
COPY Cargo.toml Cargo.lock ./
COPY crates crates
# Cargo names the targets, so no manifest can name a file that is missing here.
RUN cargo metadata --no-deps --offline --format-version 1 > /metadata.json \
    && mkdir /skeleton \
    && cp --parents Cargo.toml Cargo.lock $(find crates -name Cargo.toml) /skeleton \
    && for file in $(grep -o '"src_path":"/src/[^"]*' /metadata.json | cut -d / -f 3-); do \
        mkdir -p "/skeleton/${file%/*}" && echo 'pub fn main() {}' > "/skeleton/$file"; \
    done \
    && cp --parents --recursive "$(find crates -type d -name base2histogram)" /skeleton

# ---- Third-party crates ------------------------------------------------------------------------------------------------------------
FROM ${RUST_IMAGE} AS dependencies
WORKDIR /src
RUN apt-get update -q && apt-get install -y -q --no-install-recommends gcc libc6-dev make && rm -rf /var/lib/apt/lists/*
COPY --from=manifests /skeleton .
COPY .cargo .cargo
RUN cargo build --release --locked --package thalweg

# ---- The binary --------------------------------------------------------------------------------------------------------------------
FROM dependencies AS build
COPY Cargo.toml Cargo.lock ./
COPY crates crates
COPY proto proto
# Cargo goes by times of change, and the sources may be older than the stand-ins just built.
RUN rm -rf target/release/.fingerprint/thalweg-* \
    && cargo build --release --locked --package thalweg \
    && mkdir -p /out/data && strip -o /out/thalweg target/release/thalweg

# ---- The image ---------------------------------------------------------------------------------------------------------------------
FROM runtime
COPY --from=build /out/thalweg /usr/local/bin/thalweg
# A named volume that is mounted here for the first time takes over the owner.
COPY --from=build --chown=65532:65532 /out/data /var/lib/thalweg
COPY --from=build --chown=65532:65532 /out/data /var/lib/thalweg-bucket
WORKDIR /var/lib/thalweg
