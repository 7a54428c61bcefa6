apiVersion: v1
kind: Pod
{{- $metadata := include "thalweg.jobPodMetadata" (list . "test") | fromYaml }}
{{- $_ := set $metadata "name" (printf "%s-test" .Release.Name) }}
{{- $_ = mergeOverwrite $metadata.annotations (dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation") }}
metadata: {{ toJson $metadata }}
spec:
  activeDeadlineSeconds: 240
  {{- include "thalweg.command" (list . "test" (list "cluster" "test")) | nindent 2 }}
