# One broker for development. The file needs only the image, so you can copy it into your own project.
# Name a ready image in THALWEG_IMAGE, or get thalweg:latest as docs/guides/install.md says.
#
# The broker advertises one address to Kafka clients:
# - Clients on this machine connect to 127.0.0.1:9092.
# - So does a container with `network_mode: service:thalweg`.
# - If all clients are containers of the project, set THALWEG_ADVERTISED_HOST=thalweg and connect to thalweg:9092.

services:
  thalweg:
    image: ${THALWEG_IMAGE:-thalweg:latest}
    environment:
      # The ports are published on loopback only.
      THALWEG__SECURITY__OPEN: accept
      THALWEG__BROKER__KAFKA__ADDRESS: 0.0.0.0:${THALWEG_KAFKA_PORT:-9092}
      THALWEG__BROKER__KAFKA__ADVERTISED_HOST: ${THALWEG_ADVERTISED_HOST:-127.0.0.1}
    ports:
      - "127.0.0.1:${THALWEG_KAFKA_PORT:-9092}:${THALWEG_KAFKA_PORT:-9092}"
      - "127.0.0.1:${THALWEG_GRPC_PORT:-50051}:50051"
      - "127.0.0.1:${THALWEG_HTTP_PORT:-8080}:8080"
    volumes: [thalweg:/var/lib/thalweg]

volumes:
  thalweg:
