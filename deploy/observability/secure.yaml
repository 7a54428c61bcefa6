# Lets Prometheus log in to the nodes of a secured cluster, and gives Prometheus and Grafana a login of their own.
#
#   THALWEG_OBSERVABILITY=1 make up SECURE=1
#
# That makes the passwords, and the user `prometheus`, which may only describe the cluster. People log in as admin with monitoring.password.

services:
  # Without a login, a broker leaves out the series that name a topic.
  broker:
    environment:
      THALWEG__OPERATIONS__PROTOCOL: SASL_SSL

  prometheus:
    command:
      - --config.file=/etc/prometheus/prometheus.yaml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=15d
      - --web.config.file=/run/secrets/monitoring-users.yaml
    volumes:
      - ./observability/prometheus-secure.yaml:/etc/prometheus/prometheus.yaml:ro
    secrets: [ca.pem, prometheus.password, monitoring-users.yaml]
    networks: [default, nodes]

  grafana:
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "false"
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/monitoring.password
    volumes:
      - ./observability/grafana/secure:/etc/grafana/provisioning/datasources:ro
    secrets: [monitoring.password]

secrets:
  prometheus.password: { file: "${THALWEG_SECRETS:-./secrets/thalweg}/prometheus.password" }
  monitoring.password: { file: "${THALWEG_SECRETS:-./secrets/thalweg}/monitoring.password" }
  monitoring-users.yaml: { file: "${THALWEG_SECRETS:-./secrets/thalweg}/monitoring-users.yaml" }
