# Secures the cluster of deploy/compose.yaml: mutual TLS between nodes, and TLS with a login for every client.
#
#   make up SECURE=1
#
# That makes the secrets in THALWEG_SECRETS if they are missing. While they exist, scripts/compose lays this file over the other.
# Each container gets only its own role's key. The edge gets none: it passes TLS through.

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

services:
  controller-1: *controller
  controller-2: *controller
  controller-3: *controller

  broker:
    environment:
      <<: *server
      THALWEG__BROKER__KAFKA__PROTOCOL: SASL_SSL
    secrets: [nodes.pem, broker.pem, server.pem, server.key]

  coordinator:
    environment:
      <<: *server
      THALWEG__COORDINATOR__KAFKA__PROTOCOL: SASL_SSL
    secrets: [nodes.pem, coordinator.pem, server.pem, server.key]

  gateway:
    environment:
      <<: *server
      THALWEG__GATEWAY__KAFKA__PROTOCOL: SASL_SSL
      THALWEG__GATEWAY__GRPC__PROTOCOL: SASL_SSL
      # For the console. Metrics then need a login too.
      THALWEG__OPERATIONS__PROTOCOL: SASL_SSL
      # Docker chooses the network's addresses from these. So any container in the network can name a client's address.
      THALWEG__GATEWAY__PROXY_FROM: 10.0.0.0/8,172.16.0.0/12,192.168.0.0/16
    # The scripts run the command line here, which needs the root.
    secrets: [nodes.pem, gateway.pem, server.pem, server.key, ca.pem]

  edge:
    environment:
      THALWEG__EDGE__PROXY_HEADER: "true"

secrets:
  nodes.pem: { file: "${THALWEG_SECRETS}/nodes.pem" }
  controller.pem: { file: "${THALWEG_SECRETS}/controller.pem" }
  broker.pem: { file: "${THALWEG_SECRETS}/broker.pem" }
  coordinator.pem: { file: "${THALWEG_SECRETS}/coordinator.pem" }
  gateway.pem: { file: "${THALWEG_SECRETS}/gateway.pem" }
  server.pem: { file: "${THALWEG_SECRETS}/server.pem" }
  server.key: { file: "${THALWEG_SECRETS}/server.key" }
  ca.pem: { file: "${THALWEG_SECRETS}/ca.pem" }
  first-user: { file: "${THALWEG_SECRETS}/first-user" }
