{{- /* What values.schema.json cannot say, because it concerns several values. */ -}}
{{- $values := .Values -}}
{{- /* There is no default, because a name without a registry means Docker Hub, where the project has no image. */ -}}
{{- if not $values.image.repository -}}
  {{- fail "set image.repository to where your nodes get the image, such as registry.example.com/thalweg" -}}
{{- end -}}
{{- $brokers := include "thalweg.brokerHosts" . | fromYamlArray | len -}}
{{- if gt (int $values.replicationFactor) $brokers -}}
  {{- fail (printf "replicationFactor is %d, but there would be only %d brokers" (int $values.replicationFactor) $brokers) -}}
{{- end -}}
{{- if and (not $values.security.secret) (ne $values.security.open "accept") -}}
  {{- fail "set security.secret to a Secret with the files of `thalweg security init` (scripts/helm-install does both), or accept a cluster without TLS and authentication with security.open=accept" -}}
{{- end -}}
{{- if and $values.tls.secret (not $values.security.secret) -}}
  {{- fail "tls.secret needs security.secret, which has the nodes' keys and the first user" -}}
{{- end -}}
{{- $bucket := $values.bucket -}}
{{- if and $bucket.url (eq (empty $bucket.secret) (empty $bucket.serviceAccount)) -}}
  {{- fail "bucket.url needs either bucket.secret, which has the keys, or bucket.serviceAccount" -}}
{{- end -}}
{{- if and (not $bucket.url) (or $bucket.endpoint $bucket.region $bucket.secret $bucket.serviceAccount) -}}
  {{- fail "the other values of bucket need bucket.url" -}}
{{- end -}}
{{- if and $values.external.type (not $values.external.host) -}}
  {{- fail "external.type needs external.host: Kafka clients are told to connect there" -}}
{{- end -}}
{{- if and (ne $values.external.type "LoadBalancer") (or $values.external.sourceRanges $values.external.className) -}}
  {{- fail "external.sourceRanges and external.className need external.type=LoadBalancer" -}}
{{- end -}}
{{- $rackLabel := dig "rackLabel" "topology.kubernetes.io/zone" $values.broker -}}
{{- if and $values.broker.racks (hasKey $values.broker.nodeSelector $rackLabel) -}}
  {{- fail (printf "broker.nodeSelector has %s, which broker.racks sets" $rackLabel) -}}
{{- end -}}
{{- if and $values.monitoring.serviceMonitor $values.security.secret (not $values.monitoring.loginSecret) -}}
  {{- fail "monitoring.serviceMonitor needs monitoring.loginSecret: secured gateways show their metrics only after a login" -}}
{{- end -}}
{{- $mirror := default (dict) $values.mirror -}}
{{- with $mirror.file -}}
  {{- if and $values.security.secret (not $mirror.secret) -}}
    {{- fail (printf "mirror.file needs mirror.secret, with the copier's password as the key %s.password" $mirror.user) -}}
  {{- end -}}
  {{- if and $mirror.secret (has $mirror.secret (list $values.security.secret $values.security.passwordSecret $values.tls.secret)) -}}
    {{- fail "mirror.secret must be a Secret of its own, because the copier can read all its keys" -}}
  {{- end -}}
  {{- /* The program refuses these too, but by then they would be in a ConfigMap. */ -}}
  {{- if regexMatch `\b(password|token|jaas.config)["']?\s*=|://[^/\s]*@|PRIVATE KEY` . -}}
    {{- fail "mirror.file seems to hold a secret; put that into mirror.secret, and name its key as a file" -}}
  {{- end -}}
{{- end -}}
{{- $labels := merge (dict) (default (dict) $values.labels) (dig "labels" (dict) (default (dict) $values.jobs)) (dig "labels" (dict) $mirror) -}}
{{- range $role := list "controller" "broker" "coordinator" "gateway" -}}
  {{- $labels = merge $labels (dig "labels" (dict) (get $values $role)) -}}
  {{- range (get $values $role).volumes -}}
    {{- if has .name (list "data" "secrets" "bucket") }}{{ fail (printf "%s.volumes has %s, which is the name of a volume of the chart" $role .name) }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- range keys $labels -}}
  {{- if regexMatch "^(app.kubernetes.io/(name|instance|component|managed-by|version)|thalweg/rack)$" . -}}
    {{- fail (printf "the chart sets the label %s itself" .) -}}
  {{- end -}}
{{- end -}}
{{- /* Kubernetes adds 11 characters to a StatefulSet's name for a label of at most 63. */ -}}
{{- $sets := list (printf "%s-controller" .Release.Name) -}}
{{- range $values.broker.racks }}{{ $sets = append $sets (include "thalweg.brokerSet" (list $ .)) }}{{ end -}}
{{- range $sets -}}
  {{- if or (gt (len .) 52) (not (regexMatch "^[a-z][-a-z0-9]*$" .)) -}}
    {{- fail (printf "%s cannot name a StatefulSet: give the release a shorter name, of letters, digits and dashes" .) -}}
  {{- end -}}
{{- end -}}
