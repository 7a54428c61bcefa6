# Lets Prometheus log in to the gateways of a secured cluster.
#
#   THALWEG_OBSERVABILITY=1 make up SECURE=1
#
# That makes the password, and the user `prometheus`, which may only describe the cluster.

services:
  prometheus:
    volumes:
      - ./observability/prometheus-secure.yaml:/etc/prometheus/prometheus.yaml:ro
    secrets: [ca.pem, prometheus.password]
    networks: [default, nodes]

secrets:
  prometheus.password: { file: "${THALWEG_SECRETS:-./secrets/thalweg}/prometheus.password" }
