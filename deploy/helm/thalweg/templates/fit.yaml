{{- /* Before a change, the brokers that it removes are emptied. After it they are unregistered, and new ones get their share. */ -}}
{{- $keep := concat (list "cluster" "fit" "--keep") (include "thalweg.brokerHosts" . | fromYamlArray) -}}
{{- range $when, $arguments := dict "pre" $keep "post" (append $keep "--finish") }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $.Release.Name }}-{{ $when }}-fit
  labels: {{- include "thalweg.labels" (list $ "fit") | nindent 4 }}
  annotations:
    {{- $order := ternary (list "Sync" 1) (list "PostSync" 3) (eq $when "pre") }}
    {{- include "thalweg.hook" (prepend $order (printf "%s-upgrade,%s-rollback" $when $when)) | nindent 4 }}
spec:
  # Every step can be repeated, and a gateway may restart under it. Exit code 2 is a refusal.
  backoffLimit: 4
  podFailurePolicy:
    rules:
      - { action: FailJob, onExitCodes: { operator: In, values: [2] } }
  template:
    metadata: {{- include "thalweg.jobPodMetadata" (list $ "fit") | nindent 6 }}
    spec: {{- include "thalweg.command" (list $ "fit" $arguments) | nindent 6 }}
{{- end }}
