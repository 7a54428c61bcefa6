{{- $gateway := list . "gateway" -}}
{{- $hasRacks := include "thalweg.gatewayRacks" . -}}
# Where clients inside Kubernetes connect.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "thalweg.labels" $gateway | nindent 4 }}
spec:
  {{- if $hasRacks }}
  trafficDistribution: PreferClose
  {{- end }}
  selector: {{- include "thalweg.selector" $gateway | nindent 4 }}
  ports:
    - { name: kafka, port: 9092 }
    - { name: grpc, port: 50051 }
    - { name: http, port: 8080 }
{{- range $name := list "controller" "broker" "coordinator" "gateway" }}
---
# Every pod of the role, for Prometheus. It also gives the brokers their names.
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-{{ $name }}
  labels: {{- include "thalweg.labels" (list $ $name) | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "thalweg.selector" (list $ $name) | nindent 4 }}
  ports:
    - { name: metrics, port: 8080 }
    {{- if eq $name "broker" }}
    - { name: kafka, port: 9092 }
    {{- end }}
{{- end }}
{{- with .Values.external }}
{{- if .type }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-external
  labels: {{- include "thalweg.labels" $gateway | nindent 4 }}
  annotations: {{ toJson .annotations }}
spec:
  type: {{ .type }}
  externalTrafficPolicy: {{ default "Cluster" .trafficPolicy }}
  {{- if $hasRacks }}
  trafficDistribution: PreferClose
  {{- end }}
  {{- with .sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  {{- with .className }}
  loadBalancerClass: {{ quote . }}
  {{- end }}
  selector: {{- include "thalweg.selector" $gateway | nindent 4 }}
  ports:
    {{- range $name, $target := dict "kafka" 9094 "grpc" 50051 "http" 8080 }}
    {{- $port := get $.Values.external.ports $name }}
    - name: {{ $name }}
      port: {{ $port }}
      targetPort: {{ $target }}
      {{- if eq $.Values.external.type "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
    {{- end }}
{{- end }}
{{- end }}
