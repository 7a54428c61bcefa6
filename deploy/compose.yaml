# A whole cluster on one machine: three controllers, three brokers, two coordinators, two gateways, and the edge, which gives the gateways one address.
#
#   make up           builds the image, starts everything, waits until it serves
#   make up SECURE=1  the same with TLS and authentication (deploy/secure.yaml)
#   make up BUCKET=1  the same with a bucket for tiered storage and backups (deploy/bucket.yaml)
#   make up IMAGE=name, make up ARCHIVE=file
#                     the same with a ready image, or with a release's .oci.tar or .tar.gz; compiles nothing
#   make down         stops everything; keeps the data
#
# `docker compose -f deploy/compose.yaml up` builds and starts the same cluster, as the project `deploy`.
# For a ready image, name it in THALWEG_IMAGE and add --no-build.
#
# scripts/compose is docker compose with this file, in whichever generation is installed. Only the edge publishes ports: Kafka on
# 9092, gRPC on 50051, the gateways' metrics and health on 8080. There is no authentication, so they are open to this machine only, unless
# THALWEG_BIND=0.0.0.0. To scale brokers, coordinators and gateways:
#
#   scripts/scale-brokers 5
#   scripts/cluster up --no-recreate --scale gateway=3
#
# Brokers share one volume. Each takes a directory in it that is not in use, so a recreated container finds its data under any host name.

x-service: &service
  image: ${THALWEG_IMAGE:-thalweg:latest}
  restart: unless-stopped
  # Longer than a service takes to hand over its work (operations.shutdown_timeout_ms).
  stop_grace_period: 40s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck: &healthcheck
    test: [CMD, /usr/local/bin/thalweg, health]
    interval: 2s
    timeout: 5s
    retries: 30

# The nodes listen on every interface, but only inside the project's network.
x-private: &private
  THALWEG__SECURITY__OPEN: accept

x-voters: &voters
  <<: *private
  THALWEG__CONTROLLER__VOTERS: 1@controller-1:9190,2@controller-2:9190,3@controller-3:9190

x-controllers: &controllers
  <<: *private
  THALWEG__CLUSTER__CONTROLLERS: controller-1:9190,controller-2:9190,controller-3:9190

services:
  controller-1:
    <<: *service
    # All services share the image. If each built it, Compose would compile it for all of them at once.
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    command: [controller, --node-id, "1"]
    environment: *voters
    volumes: [controller-1:/var/lib/thalweg]

  controller-2:
    <<: *service
    command: [controller, --node-id, "2"]
    environment: *voters
    volumes: [controller-2:/var/lib/thalweg]

  controller-3:
    <<: *service
    command: [controller, --node-id, "3"]
    environment: *voters
    volumes: [controller-3:/var/lib/thalweg]

  broker:
    <<: *service
    command: [broker]
    environment:
      <<: *controllers
      THALWEG__BROKER__TURN_WAIT_MS: "300000"
    # After SIGTERM a broker waits for its turn, which scripts/rolling-restart relies on. When all brokers stop at once, none would get a turn.
    stop_signal: SIGINT
    scale: 3
    volumes: [brokers:/var/lib/thalweg]
    depends_on: &quorum
      controller-1: { condition: service_healthy }
      controller-2: { condition: service_healthy }
      controller-3: { condition: service_healthy }

  coordinator:
    <<: *service
    command: [coordinator]
    environment: *controllers
    scale: 2
    depends_on: *quorum

  gateway:
    <<: *service
    command: [gateway]
    environment:
      <<: *controllers
      # Advertise the edge's address. Clients inside the network can also connect to the brokers directly.
      THALWEG__GATEWAY__KAFKA__ADVERTISED_HOST: ${THALWEG_ADVERTISED_HOST:-127.0.0.1}
      THALWEG__GATEWAY__KAFKA__ADVERTISED_PORT: ${THALWEG_KAFKA_PORT:-9092}
    scale: 2
    depends_on:
      broker: { condition: service_healthy }
      coordinator: { condition: service_healthy }

  edge:
    <<: *service
    command: [edge]
    environment:
      THALWEG__EDGE__KAFKA__ADDRESS: 0.0.0.0:9092
      THALWEG__EDGE__GRPC__ADDRESS: 0.0.0.0:50051
      THALWEG__EDGE__HTTP__ADDRESS: 0.0.0.0:8080
      # Its own metrics and health.
      THALWEG__OPERATIONS__ADDRESS: 0.0.0.0:8090
    ports:
      - "${THALWEG_BIND:-127.0.0.1}:${THALWEG_KAFKA_PORT:-9092}:9092"
      - "${THALWEG_BIND:-127.0.0.1}:${THALWEG_GRPC_PORT:-50051}:50051"
      - "${THALWEG_BIND:-127.0.0.1}:${THALWEG_HTTP_PORT:-8080}:8080"
    # The edge holds early connections briefly until a gateway is ready.
    depends_on: [gateway]

volumes:
  controller-1:
  controller-2:
  controller-3:
  brokers:
