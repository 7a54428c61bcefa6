{{- $role := list . "controller" "" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-controller
  labels: {{- include "thalweg.labels" $role | nindent 4 }}
spec:
  replicas: {{ .Values.controller.count }}
  ordinals: { start: 1 }
  # A quorum forms only when all of its first voters answer.
  podManagementPolicy: Parallel
  # Kubernetes refuses to change this name. So it refuses another count, which could cost the quorum its majority.
  serviceName: {{ .Release.Name }}-quorum-{{ .Values.controller.count }}
  selector:
    matchLabels: {{- include "thalweg.selector" $role | nindent 6 }}
  template: {{- include "thalweg.pod" $role | nindent 4 }}
  volumeClaimTemplates: {{- include "thalweg.claim" .Values.controller.storage | nindent 4 }}
{{- range untilStep 1 (int (add1 .Values.controller.count)) 1 }}
---
# Its address outlives the pod, so no cache of names can be out of date.
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-voter-{{ . }}
  labels: {{- include "thalweg.labels" $role | nindent 4 }}
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $.Release.Name }}-controller-{{ . }}
  ports:
    - { name: internal, port: 9190 }
{{- end }}
