{{- range $name := list "coordinator" "gateway" }}
{{- $role := list $ $name "" }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $.Release.Name }}-{{ $name }}
  labels: {{- include "thalweg.labels" $role | nindent 4 }}
spec:
  replicas: {{ (get $.Values $name).count }}
  strategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  selector:
    matchLabels: {{- include "thalweg.selector" $role | nindent 6 }}
  template: {{- include "thalweg.pod" $role | nindent 4 }}
{{- end }}
