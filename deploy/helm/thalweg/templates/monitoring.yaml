{{- $monitoring := .Values.monitoring -}}
{{- $cluster := printf "%s/%s" .Release.Namespace .Release.Name -}}
{{- if $monitoring.serviceMonitor }}
{{- range $name := list "controller" "broker" "coordinator" "gateway" }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $.Release.Name }}-{{ $name }}
  labels: {{ merge (include "thalweg.labels" (list $ $name) | fromYaml) $monitoring.labels | toJson }}
spec:
  # The alerts and the dashboard know a job by its role.
  jobLabel: app.kubernetes.io/component
  selector:
    matchLabels: {{- include "thalweg.selector" (list $ $name) | nindent 6 }}
  endpoints:
    - port: metrics
      relabelings:
        - { action: replace, targetLabel: thalweg_cluster, replacement: {{ quote $cluster }} }
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
      {{- if and (has $name (list "broker" "gateway")) $.Values.security.secret }}
      scheme: https
      tlsConfig:
        serverName: {{ $.Release.Name }}.{{ include "thalweg.domain" $ }}
        ca:
          secret:
            name: {{ default $.Values.security.secret $.Values.tls.secret }}
            key: {{ ternary "ca.crt" "ca.pem" (ne $.Values.tls.secret "") }}
      basicAuth:
        username: { name: {{ $monitoring.loginSecret }}, key: username }
        password: { name: {{ $monitoring.loginSecret }}, key: password }
      {{- end }}
{{- end }}
{{- end }}
{{- if $monitoring.prometheusRule }}
{{- /* The rules are written for a Prometheus of their own. Here every metric in them is narrowed to this cluster. */}}
{{- $alerts := .Files.Get "alerts.yaml" | fromYaml }}
{{- range $alerts.groups }}
{{- range .rules }}
{{- $narrowed := regexReplaceAll `\b(up|(thalweg|process)_\w+)\b` .expr (printf `${1}{thalweg_cluster="%s"}` $cluster) }}
{{- $_ := set . "expr" (replace "}{" "," $narrowed) }}
{{- $_ = set .labels "thalweg_cluster" $cluster }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels: {{ merge (include "thalweg.labels" (list . "alerts") | fromYaml) $monitoring.labels | toJson }}
spec: {{- toYaml $alerts | nindent 2 }}
{{- end }}
