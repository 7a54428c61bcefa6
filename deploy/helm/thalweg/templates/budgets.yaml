{{- range $name := list "controller" "broker" "coordinator" "gateway" }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $.Release.Name }}-{{ $name }}
  labels: {{- include "thalweg.labels" (list $ $name) | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "thalweg.selector" (list $ $name) | nindent 6 }}
{{- end }}
