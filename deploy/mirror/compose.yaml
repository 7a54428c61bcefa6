# The copier of a mirror, for the cluster of deploy/compose.yaml. docs/reference/mirror.md describes its file.
#
#   THALWEG_MIRROR=/etc/thalweg-mirror/kafka make up
#
# THALWEG_MIRROR is the absolute path of a folder with mirror.toml and the files that it names. User 65532 must be able to read them, so
# let the folder above it keep others out. After a change: docker restart CONTAINER.

services:
  mirror:
    image: ${THALWEG_IMAGE:-thalweg:latest}
    command: [mirror, run, /run/mirror/mirror.toml]
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # The copier has no listener. It reports to the cluster, and the gateways export that.
    healthcheck: { disable: true }
    environment:
      THALWEG_BOOTSTRAP: edge:50051
    # The whole folder, so that a renewed token arrives.
    volumes:
      - { type: bind, source: "${THALWEG_MIRROR:?must name the folder of mirror.toml}", target: /run/mirror, read_only: true }
