{{- /* Before an upgrade touches a pod, the new image reads each role's new settings, with its Secrets mounted. */ -}}
{{- range $name := list "controller" "broker" "coordinator" "gateway" }}
{{- $role := list $ $name "" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $.Release.Name }}-check-{{ $name }}
  labels: {{- include "thalweg.labels" (list $ "check") | nindent 4 }}
  annotations: {{- include "thalweg.hook" (list "pre-upgrade" "Sync" -1) | nindent 4 }}
spec:
  backoffLimit: 0
  # A pod whose image or Secret is missing would wait for ever.
  activeDeadlineSeconds: 300
  template:
    {{- $metadata := include "thalweg.jobPodMetadata" (list $ "check") | fromYaml }}
    {{- /* A controller takes its id from this label. */}}
    {{- $_ := set $metadata.labels "apps.kubernetes.io/pod-index" "1" }}
    metadata: {{ toJson $metadata }}
    spec:
      {{- include "thalweg.rolePodBasics" $role | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: thalweg
          args: [{{ $name }}, --print-config]
          # Some settings are checked against the limit on memory.
          resources: { requests: { cpu: 10m, memory: 64Mi }, limits: {{ dig "resources" "limits" (dict) (get $.Values $name) | toJson }} }
          {{- include "thalweg.roleContainerBasics" $role | nindent 10 }}
{{- end }}
