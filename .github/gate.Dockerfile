# The Debian machine on which the workflow runs its commands, as root. They install everything else.
FROM rust:1.95-bookworm
COPY --from=golang:1.26-bookworm /usr/local/go /usr/local/go
COPY --from=node:24-bookworm-slim /usr/local /usr/local
COPY --from=mambaorg/micromamba:2 /bin/micromamba /usr/local/bin/micromamba
RUN rustup component add clippy rustfmt \
    && apt-get update -q \
    && apt-get install -y -q --no-install-recommends iproute2 python3-venv zstd \
    && git config --system --add safe.directory '*'
