# Secures the cluster of deploy/compose.yaml: mutual TLS between nodes, and TLS with a login for every client.
#
#   make up SECURE=1
#
# That makes the secrets in THALWEG_SECRETS if they are missing. While they exist, it names this file in .env, where Compose finds it.
# It opens the nodes' keys to the containers' user, inside a folder that only you can open. Each container gets only its own role's key.
# The edges get none: they pass TLS through.
#
# The nodes are in the network `nodes`, which other containers reach only through the edges. So those can neither read a node's metrics, nor
# send a gateway a PROXY header. A service that the nodes must reach, such as an S3 server, joins that network too.

x-node: &node
  THALWEG__SECURITY__INTERNAL: require
  THALWEG__SECURITY__NODES_FILE: /run/secrets/nodes.pem
  THALWEG__SECURITY__OPEN: refuse

x-server: &server
  <<: *node
  THALWEG__TLS__CERTIFICATE_FILE: /run/secrets/server.pem
  THALWEG__TLS__KEY_FILE: /run/secrets/server.key

x-controller: &controller
  environment:
    <<: *node
    THALWEG__SECURITY__FIRST_USER: file:/run/secrets/first-user
  secrets: [nodes.pem, controller.pem, first-user]
  networks: [nodes]

x-edge: &edge
  environment:
    THALWEG__EDGE__PROXY_HEADER: "true"
  networks: [default, nodes]

x-client: &client
  environment:
    THALWEG_BOOTSTRAP: https://thalweg:50051
    THALWEG_CA: /run/secrets/ca.pem
    THALWEG_USER: admin
    THALWEG_PASSWORD_FILE: /run/secrets/admin.password
  secrets: [ca.pem, admin.password]

services:
  controller-1: *controller
  controller-2: *controller
  controller-3: *controller

  broker:
    environment:
      <<: *server
      THALWEG__BROKER__KAFKA__PROTOCOL: SASL_SSL
    secrets: [nodes.pem, broker.pem, server.pem, server.key]
    networks: [nodes]

  coordinator:
    environment:
      <<: *server
      THALWEG__COORDINATOR__KAFKA__PROTOCOL: SASL_SSL
    secrets: [nodes.pem, coordinator.pem, server.pem, server.key]
    networks: [nodes]

  gateway:
    environment:
      <<: *server
      THALWEG__GATEWAY__KAFKA__PROTOCOL: SASL_SSL
      THALWEG__GATEWAY__KAFKA__LISTENERS: containers=SASL_SSL://0.0.0.0:9093@thalweg:9092
      THALWEG__GATEWAY__GRPC__PROTOCOL: SASL_SSL
      # For the console. Metrics then need a login too.
      THALWEG__OPERATIONS__PROTOCOL: SASL_SSL
      # Docker chooses the network's addresses from these. So any container in `nodes` can name a client's address.
      THALWEG__GATEWAY__PROXY_FROM: 10.0.0.0/8,172.16.0.0/12,192.168.0.0/16
    # The scripts run the command line here, which needs the root.
    secrets: [nodes.pem, gateway.pem, server.pem, server.key, ca.pem]
    networks: [nodes]

  edge: *edge
  thalweg: *edge

  cli: *client
  sample: *client
  # Its records pass only through `thalweg`, because the certificate need not name `edge`.
  test: *client

networks:
  nodes:

secrets:
  nodes.pem: { file: "${THALWEG_SECRETS:-./secrets/thalweg}/nodes.pem" }
  controller.pem: { file: "${THALWEG_SECRETS:-./secrets/thalweg}/controller.pem" }
  broker.pem: { file: "${THALWEG_SECRETS:-./secrets/thalweg}/broker.pem" }
  coordinator.pem: { file: "${THALWEG_SECRETS:-./secrets/thalweg}/coordinator.pem" }
  gateway.pem: { file: "${THALWEG_SECRETS:-./secrets/thalweg}/gateway.pem" }
  server.pem: { file: "${THALWEG_SECRETS:-./secrets/thalweg}/server.pem" }
  server.key: { file: "${THALWEG_SECRETS:-./secrets/thalweg}/server.key" }
  ca.pem: { file: "${THALWEG_SECRETS:-./secrets/thalweg}/ca.pem" }
  first-user: { file: "${THALWEG_SECRETS:-./secrets/thalweg}/first-user" }
  admin.password: { file: "${THALWEG_SECRETS:-./secrets/thalweg}/admin.password" }
