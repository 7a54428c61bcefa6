# docs/guides/kubernetes.md shows how to use the chart, and docs/guides/sizing.md how to size it.

image:
  # Required. Push a release's image, or that of `make image`, to a registry that your nodes can pull from.
  repository: ""
  # Empty: the chart's version.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

security:
  # A Secret with the files of `thalweg security init`. `scripts/helm-install` makes it.
  secret: ""
  # `accept` installs without a Secret: no TLS, no authentication, and every pod on the network can do anything.
  open: refuse
  # The user of the upgrade's Jobs and of `helm test`. Its password is the key USER.password of `passwordSecret`, or else of `secret`.
  # It needs Describe, Alter and AlterConfigs on the cluster, and Describe on all topics.
  # `helm test` also needs permissions on names with the prefix thalweg-test-, which docs/guides/kubernetes.md lists.
  user: admin
  passwordSecret: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt, such as cert-manager's. Clients are then shown that certificate, which must have
  # the Service's full name.
  secret: ""

# For tiered storage and backups.
bucket:
  # s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. Empty: none.
  url: ""
  # Empty: the cloud's own server.
  endpoint: ""
  region: ""
  # A Secret whose key `credentials` is the file of `bucket.credentials_file`. Only brokers get it.
  secret: ""
  # Instead of a Secret: a ServiceAccount of yours for the brokers, to which the cloud has given an identity.
  serviceAccount: ""

# The replication factor of new topics and of the internal topics.
replicationFactor: 3

# Any setting of docs/reference/configuration.md, for all nodes; a change restarts them. For example: { broker.auto_create_topics: false }
settings: {}

clusterDomain: cluster.local

# For every object and pod of the chart.
labels: {}

# Fields that replace those of the pods' securityContext. The user and group are 65532, except on OpenShift, which chooses them.
podSecurityContext: {}

# For the pods of the upgrade's Jobs and of `helm test`, for example to disable a service mesh's sidecar.
jobs:
  labels: {}
  annotations: {}

controller:
  # The count cannot change after the installation.
  count: 3
  storage: { size: 2Gi, className: "" }
  resources: { requests: { cpu: 100m, memory: 256Mi }, limits: { memory: 512Mi } }
  # The remaining values go to the role's pods and containers, in Kubernetes' own format.
  nodeSelector: {}
  tolerations: []
  annotations: {}
  labels: {}
  priorityClassName: ""
  topologySpreadConstraints: []
  env: []
  envFrom: []
  volumes: []
  volumeMounts: []

broker:
  # The number of brokers. With `racks`, it is the number in each rack.
  count: 3
  # Availability zones. Each gets brokers and gateways of its own, and a partition's replicas are spread over them.
  racks: []
  # The label that names a node's rack. Empty: a rack's brokers may run on any node, so replicas can share a node.
  rackLabel: topology.kubernetes.io/zone
  storage: { size: 50Gi, className: "" }
  resources: { requests: { cpu: 500m, memory: 2Gi }, limits: { memory: 2Gi } }
  nodeSelector: {}
  tolerations: []
  annotations: {}
  labels: {}
  priorityClassName: ""
  topologySpreadConstraints: []
  env: []
  envFrom: []
  volumes: []
  volumeMounts: []

coordinator:
  count: 2
  resources: { requests: { cpu: 100m, memory: 256Mi }, limits: { memory: 512Mi } }
  nodeSelector: {}
  tolerations: []
  annotations: {}
  labels: {}
  priorityClassName: ""
  topologySpreadConstraints: []
  env: []
  envFrom: []
  volumes: []
  volumeMounts: []

gateway:
  # With `broker.racks`, each rack gets an equal share, rounded up.
  count: 2
  # Whether each of `broker.racks` has gateways of its own, which keeps clients' traffic in their zone.
  perRack: true
  resources: { requests: { cpu: 250m, memory: 512Mi }, limits: { memory: 1Gi } }
  nodeSelector: {}
  tolerations: []
  annotations: {}
  labels: {}
  priorityClassName: ""
  topologySpreadConstraints: []
  env: []
  envFrom: []
  volumes: []
  volumeMounts: []

# The copier of a mirror, which copies another cluster's topics into this one.
mirror:
  # The text of the file that docs/reference/mirror.md describes, as from `--set-file mirror.file=mirror.toml`. Empty: no copier.
  file: ""
  # A Secret whose keys become files beside it, such as the source's CA and password. After a change, restart the Deployment.
  secret: ""
  # The copier's user in a secured cluster, which you add yourself. Its password is the key USER.password of `secret`.
  user: mirror
  resources: { requests: { cpu: 250m, memory: 512Mi }, limits: { memory: 1Gi } }
  nodeSelector: {}
  tolerations: []
  annotations: {}
  labels: {}
  priorityClassName: ""

# `required` never puts two pods of one role on one node.
antiAffinity: preferred

# A single address in front of the gateways, for clients outside Kubernetes.
external:
  # LoadBalancer or NodePort. Empty: none.
  type: ""
  # The host that those clients connect to. The certificate must name it.
  host: ""
  # With NodePort, each port must be in the cluster's range of node ports.
  ports: { kafka: 9092, grpc: 50051, http: 8080 }
  # `Local` keeps the clients' addresses, which ACLs for hosts, the limits for each address and the audit log need.
  trafficPolicy: Cluster
  # For a LoadBalancer: the networks that may connect, and its class.
  sourceRanges: []
  className: ""
  annotations: {}

# For the Prometheus Operator.
monitoring:
  serviceMonitor: false
  prometheusRule: false
  # The labels by which your Prometheus selects these objects.
  labels: {}
  # A Secret with `username` and `password` of a user who may describe the cluster. Secured gateways show their metrics to nobody else,
  # and with this value neither do brokers. Without it, brokers leave out the metrics that name a topic.
  loginSecret: ""
