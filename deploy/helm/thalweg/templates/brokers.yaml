{{- range $rack := default (list "") .Values.broker.racks }}
{{- $role := list $ "broker" $rack }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "thalweg.brokerSet" (list $ $rack) }}
  labels: {{- include "thalweg.labels" $role | nindent 4 }}
  annotations: { argocd.argoproj.io/sync-wave: "2" }
spec:
  replicas: {{ $.Values.broker.count }}
  podManagementPolicy: Parallel
  serviceName: {{ $.Release.Name }}-broker
  selector:
    matchLabels:
      {{- include "thalweg.selector" $role | nindent 6 }}
      {{- with $rack }}
      thalweg/rack: {{ . | quote }}
      {{- end }}
  template: {{- include "thalweg.pod" $role | nindent 4 }}
  volumeClaimTemplates: {{- include "thalweg.claim" $.Values.broker.storage | nindent 4 }}
{{- end }}
