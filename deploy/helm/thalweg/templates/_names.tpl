{{/* Names, labels and addresses. A template with a role takes (list $ ROLE), and perhaps more after that. */}}

{{- define "thalweg.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "thalweg.selector" -}}
{{- $ := first . -}}
app.kubernetes.io/name: thalweg
app.kubernetes.io/instance: {{ $.Release.Name | quote }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{- define "thalweg.labels" -}}
{{ include "thalweg.selector" . }}
app.kubernetes.io/managed-by: {{ (first .).Release.Service }}
app.kubernetes.io/version: {{ (first .).Chart.AppVersion | quote }}
{{- range $key, $value := (first .).Values.labels }}
{{ quote $key }}: {{ quote $value }}
{{- end }}
{{- end }}

{{- define "thalweg.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (default .Chart.AppVersion .Values.image.tag) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{/* The StatefulSet of a rack's brokers: (list $ RACK). Without racks, the rack is empty. */}}
{{- define "thalweg.brokerSet" -}}
{{ (first .).Release.Name }}-broker{{ with last . }}-{{ . }}{{ end }}
{{- end }}

{{/* The racks that have gateways of their own, as a YAML list. It is empty if the values place the gateways in another way. */}}
{{- define "thalweg.gatewayRacks" -}}
{{- $rackLabel := dig "rackLabel" "topology.kubernetes.io/zone" .Values.broker -}}
{{- $isPlaced := or (hasKey .Values.gateway.nodeSelector $rackLabel) (hasKey .Values.settings "gateway.rack") -}}
{{- range .Values.gateway.env }}{{ $isPlaced = or $isPlaced (eq .name "THALWEG__GATEWAY__RACK") }}{{ end -}}
{{- if and .Values.broker.racks (dig "perRack" true .Values.gateway) (not $isPlaced) }}{{ toYaml .Values.broker.racks }}{{ end -}}
{{- end }}

{{/* What each broker advertises to clients, as a YAML list. */}}
{{- define "thalweg.brokerHosts" -}}
{{- range $rack := default (list "") .Values.broker.racks }}
{{- range until (int $.Values.broker.count) }}
- {{ include "thalweg.brokerSet" (list $ $rack) }}-{{ . }}.{{ $.Release.Name }}-broker.{{ include "thalweg.domain" $ }}
{{- end }}
{{- end }}
{{- end }}
