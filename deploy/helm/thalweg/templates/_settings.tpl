{{/* The environment of a role's container: (list $ ROLE RACK). A changed setting changes it, and so rolls the pods. */}}
{{- define "thalweg.environment" -}}
{{- $ := first . -}}
{{- $role := index . 1 -}}
{{- $values := $.Values -}}
{{- $name := $.Release.Name -}}
{{- $domain := include "thalweg.domain" $ -}}

{{- $controllers := list -}}
{{- $voters := list -}}
{{- range untilStep 1 (int (add1 $values.controller.count)) 1 -}}
  {{- $address := printf "%s-voter-%d.%s:9190" $name . $domain -}}
  {{- $controllers = append $controllers $address -}}
  {{- $voters = append $voters (printf "%d@%s" . $address) -}}
{{- end -}}

{{- $all := dict
  "operations.address" "0.0.0.0:8080"
  "security.open" $values.security.open
  "broker.default_replication_factor" $values.replicationFactor
  "broker.offsets_topic_replication_factor" $values.replicationFactor
  "broker.transactions_topic_replication_factor" $values.replicationFactor
-}}
{{- $own := dict
  "controller" (dict
    "controller.node_id" "$(POD_INDEX)"
    "controller.voters" (join "," $voters)
    "controller.internal.address" "0.0.0.0:9190"
    "controller.data_dir" "/var/lib/thalweg/controller"
    "controller.balance.leaders" true)
  "broker" (dict
    "broker.data_dir" "/var/lib/thalweg/broker"
    "broker.rack" (index . 2)
    "broker.turn_wait_ms" (include "thalweg.turnWaitMs" $)
    "broker.internal.address" "0.0.0.0:9190"
    "broker.internal.advertised_host" "$(POD_IP)"
    "broker.kafka.advertised_host" (printf "$(POD_NAME).%s-broker.%s" $name $domain))
  "coordinator" (dict
    "coordinator.internal.address" "0.0.0.0:9190"
    "coordinator.internal.advertised_host" "$(POD_IP)"
    "coordinator.kafka.advertised_host" "$(POD_IP)")
  "gateway" (dict
    "gateway.stop_delay_ms" 5000
    "gateway.grpc.address" "0.0.0.0:50051"
    "gateway.kafka.advertised_host" (printf "%s.%s" $name $domain))
-}}
{{- $settings := merge $all (get $own $role) -}}
{{- if and (eq $role "gateway") (index . 2) -}}
  {{- $_ := set $settings "gateway.rack" (index . 2) -}}
{{- end -}}
{{- $kafkaProtocol := printf "%s.kafka.protocol" $role -}}
{{- if ne $role "controller" -}}
  {{- $_ := set $settings "cluster.controllers" (join "," $controllers) -}}
  {{- $_ = set $settings (printf "%s.kafka.address" $role) "0.0.0.0:9092" -}}
{{- end -}}

{{- if $values.security.secret -}}
  {{- $_ := set $settings "security.internal" "require" -}}
  {{- $_ = set $settings "security.nodes_file" "/run/thalweg/nodes.pem" -}}
  {{- if eq $role "controller" -}}
    {{- $_ = set $settings "security.first_user" "file:/run/thalweg/first-user" -}}
  {{- else -}}
    {{- $_ = set $settings "tls.certificate_file" "/run/thalweg/server.pem" -}}
    {{- $_ = set $settings "tls.key_file" "/run/thalweg/server.key" -}}
    {{- $_ = set $settings $kafkaProtocol "SASL_SSL" -}}
  {{- end -}}
  {{- if eq $role "gateway" -}}
    {{- $_ = set $settings "gateway.grpc.protocol" "SASL_SSL" -}}
  {{- end -}}
  {{- /* Without a login, a broker leaves out the series that name a topic. */ -}}
  {{- if or (eq $role "gateway") (and (eq $role "broker") $values.monitoring.loginSecret) -}}
    {{- $_ = set $settings "operations.protocol" "SASL_SSL" -}}
  {{- end -}}
{{- end -}}

{{- if and (eq $role "broker") $values.bucket.url -}}
  {{- range $key, $value := pick $values.bucket "url" "endpoint" "region" -}}
    {{- $_ := set $settings (printf "bucket.%s" $key) $value -}}
  {{- end -}}
  {{- if $values.bucket.secret -}}
    {{- $_ := set $settings "bucket.credentials_file" "/run/thalweg-bucket/credentials" -}}
  {{- else -}}
    {{- $_ := set $settings "bucket.credentials" "instance" -}}
  {{- end -}}
{{- end -}}

{{- range $key, $value := $values.settings -}}
  {{- /* Kubernetes would expand $(NAME) in the user's text. */ -}}
  {{- $_ := set $settings $key (include "thalweg.settingText" (list $key $value) | replace "$" "$$") -}}
{{- end -}}

{{- if and (eq $role "gateway") $values.external.type -}}
  {{- $protocol := default "PLAINTEXT" (get $settings $kafkaProtocol) -}}
  {{- $outside := printf "outside=%s://0.0.0.0:9094@%s:%d" $protocol $values.external.host (int $values.external.ports.kafka) -}}
  {{- $_ := set $settings "gateway.kafka.listeners" (list $outside (get $settings "gateway.kafka.listeners") | compact | join ",") -}}
{{- end -}}

- { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
- { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
- { name: POD_INDEX, valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } } }
{{- $taken := list "POD_NAME" "POD_IP" "POD_INDEX" }}
{{- range $key, $value := $settings }}
{{- $variable := printf "THALWEG__%s" ($key | replace "." "__" | upper) }}
{{- $taken = append $taken $variable }}
- name: {{ $variable }}
  value: {{ include "thalweg.settingText" (list $key $value) | quote }}
{{- end }}
{{- range (get $values $role).env }}
{{- if has .name $taken }}{{ fail (printf "%s.env has %s, which the chart sets too; change a setting under `settings`" $role .name) }}{{ end }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* A setting's value as the program reads it: (list NAME VALUE). Numbers from a values file arrive as floats, which print as 3e+08. */}}
{{- define "thalweg.settingText" -}}
{{- $value := last . -}}
{{- if or (not (kindIs "float64" $value)) (ne $value (floor $value)) -}}
  {{- $value -}}
{{- else if eq $value 9223372036854775807.0 -}}
  9223372036854775807
{{- else if ge (maxf $value (subf 0 $value)) 9007199254740992.0 -}}
  {{- fail (printf "settings: Helm would round the value of %s; put it in quotes" (first .)) -}}
{{- else -}}
  {{- int64 $value -}}
{{- end -}}
{{- end }}

{{/*
How long a stopping broker goes on serving while others are away. A StatefulSet stops its roll at a pod that does not come up, but each
rack has its own. So with racks it is this wait that stops a bad upgrade at the first broker, and it lasts a week.
*/}}
{{- define "thalweg.turnWaitMs" -}}
{{- $default := ternary 300000 604800000 (empty .Values.broker.racks) -}}
{{- include "thalweg.settingText" (list "broker.turn_wait_ms" (dig "broker.turn_wait_ms" $default .Values.settings)) -}}
{{- end }}
