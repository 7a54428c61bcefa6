# Scrapes every container. A service's DNS name resolves to all its running containers, so the targets follow
# scaling within seconds. The three controllers are static targets. Repeat any change in prometheus-secure.yaml.

global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [alerts.yaml]

scrape_configs:
  - job_name: controller
    static_configs:
      - targets: [controller-1:8080, controller-2:8080, controller-3:8080]

  - job_name: broker
    dns_sd_configs:
      - { names: [broker], type: A, port: 8080, refresh_interval: 5s }

  - job_name: coordinator
    dns_sd_configs:
      - { names: [coordinator], type: A, port: 8080, refresh_interval: 5s }

  - job_name: gateway
    dns_sd_configs:
      - { names: [gateway], type: A, port: 8080, refresh_interval: 5s }

  - job_name: edge
    dns_sd_configs:
      - { names: [edge, thalweg], type: A, port: 8090, refresh_interval: 5s }
