# The same as provisioning/datasources/prometheus.yaml, with a login. secure.yaml mounts it in that file's place.
apiVersion: 1
datasources:
  - name: Prometheus
    uid: prometheus
    type: prometheus
    access: proxy
    url: http://prometheus:9090
    isDefault: true
    basicAuth: true
    basicAuthUser: admin
    secureJsonData:
      basicAuthPassword: $__file{/run/secrets/monitoring.password}
