# The Debian machine on which the workflow runs its commands, as root. They install everything else.
FROM rust:1.100-bookworm
COPY --from=golang:1.27-bookworm /usr/local/go /usr/local/go
COPY --from=mambaorg/micromamba:2 /bin/micromamba /usr/local/bin/micromamba
RUN rustup component add clippy rustfmt \
    && apt-get update -q \
    && apt-get install -y -q --no-install-recommends iproute2 zstd \
    && git config --system --add safe.directory '*'
# Debian's releases of these are too old. GCC gets Debian's root, so that it builds with Debian's headers and libraries.
RUN micromamba create -y -q -c conda-forge -p /opt/languages python=3.15 openjdk=25 maven nodejs=26 gcc=16 \
    && cd /usr/local/bin \
    && for name in python3 java javac keytool mvn node npm; do printf '#!/bin/sh\nexec /opt/languages/bin/%s "$@"\n' "$name" >"$name"; done \
    && printf '#!/bin/sh\nexec /opt/languages/bin/gcc --sysroot=/ "$@"\n' | tee gcc >cc \
    && chmod +x python3 java javac keytool mvn node npm gcc cc
