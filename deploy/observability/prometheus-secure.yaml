# The same as prometheus.yaml, with TLS and a login for the brokers and gateways. secure.yaml mounts it in that file's place.

global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [alerts.yaml]

scrape_configs:
  - job_name: controller
    static_configs:
      - targets: [controller-1:8080, controller-2:8080, controller-3:8080]

  - job_name: broker
    scheme: https
    # Targets are IP addresses, which the certificate does not name.
    tls_config: { ca_file: /run/secrets/ca.pem, server_name: localhost }
    basic_auth: { username: prometheus, password_file: /run/secrets/prometheus.password }
    dns_sd_configs:
      - { names: [broker], type: A, port: 8080, refresh_interval: 5s }

  - job_name: coordinator
    dns_sd_configs:
      - { names: [coordinator], type: A, port: 8080, refresh_interval: 5s }

  - job_name: gateway
    scheme: https
    tls_config: { ca_file: /run/secrets/ca.pem, server_name: localhost }
    basic_auth: { username: prometheus, password_file: /run/secrets/prometheus.password }
    dns_sd_configs:
      - { names: [gateway], type: A, port: 8080, refresh_interval: 5s }

  - job_name: edge
    dns_sd_configs:
      - { names: [edge, thalweg], type: A, port: 8090, refresh_interval: 5s }
