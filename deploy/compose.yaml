# A whole cluster on one machine: three controllers, three brokers, two coordinators, two gateways, and two edges, which give the gateways
# one address for this machine and one for other containers. docs/guides/compose.md explains it. In the folder above:
#
#   docker compose up --detach --wait     builds the image if it is missing, and starts everything
#   docker compose run --rm cli ...       the command line
#   docker compose run --rm test          the cross-service test
#   docker compose down                   stops everything, and keeps the data
#
# There is no authentication without deploy/secure.yaml, so the ports are open to this machine only, unless THALWEG_BIND=0.0.0.0.
#
# Brokers share one volume. Each takes a directory in it that is not in use, so a recreated container finds its data under any host name.
#
# A cluster keeps its image until its user upgrades it, and a node refuses a setting that it does not know. So use only settings of the previous release here.
# A newer setting goes into the image, as an ENV of deploy/Dockerfile.
# This file has no `name`, because clusters that were started with `-f deploy/compose.yaml` have their data in the project `deploy`.

x-container: &container
  image: ${THALWEG_IMAGE:-thalweg:latest}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging:
    driver: json-file
    options: { max-size: 10m, max-file: "3" }

x-service: &service
  <<: *container
  restart: unless-stopped
  # Longer than a service takes to hand over its work (operations.shutdown_timeout_ms).
  stop_grace_period: 40s
  # The health check is the image's own, because it has a flag that older images would refuse.

# `cli` and `test` depend on no service, because `run` would then start what the user has stopped.
x-client: &client
  <<: *container
  # Ctrl-C ends no process that is the first of its container.
  init: true
  healthcheck: { disable: true }
  # It reads files that only their owner may read, whoever that is.
  user: "0:0"
  cap_add: [DAC_OVERRIDE]
  environment:
    THALWEG_BOOTSTRAP: thalweg:50051

# The nodes listen on every interface, but only inside the project's network.
# For a secured cluster, .env says `refuse`, so that it does not start open if deploy/secure.yaml is left out.
x-private: &private
  THALWEG__SECURITY__OPEN: ${THALWEG_SECURITY_OPEN:-accept}

x-edge: &edge
  THALWEG__EDGE__KAFKA__ADDRESS: 0.0.0.0:9092
  THALWEG__EDGE__GRPC__ADDRESS: 0.0.0.0:50051
  THALWEG__EDGE__HTTP__ADDRESS: 0.0.0.0:8080
  # Its own metrics and health.
  THALWEG__OPERATIONS__ADDRESS: 0.0.0.0:8090
  # An edge is healthy only while every partition takes writes, so `up --wait` waits for that. It serves either way, and no node depends on it.
  # This is no setting but a variable of `thalweg health`, which older images ignore.
  THALWEG_HEALTH_CLUSTER: "true"

# One failed check is enough, so that `up --wait` sees a fault within seconds.
x-edge-service: &edge-service
  <<: *service
  command: [edge]
  healthcheck: { retries: 1 }

x-voters: &voters
  <<: *private
  THALWEG__CONTROLLER__VOTERS: 1@controller-1:9190,2@controller-2:9190,3@controller-3:9190
  # New brokers get load within seconds. The replicas of a removed broker are replaced after sixty intervals.
  THALWEG__CONTROLLER__BALANCE__INTERVAL_MS: "1000"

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
    # After SIGINT it stays only while partitions that need it move to the brokers that remain, as after a lower --scale.
    stop_signal: SIGINT
    # Either wait, and then the handover.
    stop_grace_period: 6m
    scale: ${THALWEG_BROKERS:-3}
    volumes: [brokers:/var/lib/thalweg]
    depends_on: &quorum
      controller-1: { condition: service_healthy }
      controller-2: { condition: service_healthy }
      controller-3: { condition: service_healthy }

  coordinator:
    <<: *service
    command: [coordinator]
    environment: *controllers
    scale: ${THALWEG_COORDINATORS:-2}
    depends_on: *quorum

  gateway:
    <<: *service
    command: [gateway]
    environment:
      <<: *controllers
      # A Kafka client goes to the address that its listener advertises, so each edge has a listener of its own.
      THALWEG__GATEWAY__KAFKA__ADVERTISED_HOST: ${THALWEG_ADVERTISED_HOST:-127.0.0.1}
      THALWEG__GATEWAY__KAFKA__ADVERTISED_PORT: ${THALWEG_KAFKA_PORT:-9092}
      THALWEG__GATEWAY__KAFKA__LISTENERS: containers=PLAINTEXT://0.0.0.0:9093@thalweg:9092
    scale: ${THALWEG_GATEWAYS:-2}
    depends_on:
      broker: { condition: service_healthy }
      coordinator: { condition: service_healthy }

  # The edge for clients outside Docker.
  edge:
    <<: *edge-service
    environment: *edge
    ports:
      - "${THALWEG_BIND:-127.0.0.1}:${THALWEG_KAFKA_PORT:-9092}:9092"
      - "${THALWEG_BIND:-127.0.0.1}:${THALWEG_GRPC_PORT:-50051}:50051"
      - "${THALWEG_BIND:-127.0.0.1}:${THALWEG_HTTP_PORT:-8080}:8080"
    # The edge holds early connections briefly until a gateway is ready.
    depends_on: [gateway]

  # The edge for other containers: thalweg:9092, thalweg:50051 and thalweg:8080.
  thalweg:
    <<: *edge-service
    environment:
      <<: *edge
      THALWEG__EDGE__KAFKA__GATEWAYS: gateway:9093
    # So an application can wait for the whole cluster by waiting for this service.
    depends_on:
      gateway: { condition: service_healthy }

  cli:
    <<: *client
    profiles: [tools]
    command: [--help]
    # Under SELinux, a container with a label could not read the user's files.
    security_opt: ["no-new-privileges:true", "label:disable"]
    volumes: ["${PWD:-..}:/work"]
    working_dir: /work

  test:
    <<: *client
    profiles: [tools]
    # Records pass through both edges: by gRPC through one, and by the Kafka protocol through the other.
    entrypoint: [/usr/local/bin/thalweg, cluster, test, --kafka, "thalweg:9092"]
    environment:
      THALWEG_BOOTSTRAP: edge:50051
      # These are variables and not flags, so that older images ignore them.
      THALWEG_TEST_EDGES: edge:8090,thalweg:8090
      THALWEG_TEST_PUBLISHED: ${THALWEG_BIND:-127.0.0.1}:${THALWEG_KAFKA_PORT:-9092}

  sample:
    <<: *client
    profiles: [sample]
    command: [sample]
    # Its topics get as many replicas as there are brokers when it starts.
    depends_on:
      thalweg: { condition: service_healthy }

volumes:
  controller-1:
  controller-2:
  controller-3:
  brokers:
