{{- $write := list "produce" "thalweg-test" "--create-topic" "--record-key" "$(POD_UID)" "--tombstone" -}}
{{- $read := list "consume" "thalweg-test" "--with-key" "$(POD_UID)" "--follow" "--count" "1" "--output" "json" -}}
apiVersion: v1
kind: Pod
{{- $metadata := include "thalweg.jobPodMetadata" (list . "test") | fromYaml }}
{{- $_ := set $metadata "name" (printf "%s-test" .Release.Name) }}
{{- $_ = mergeOverwrite $metadata.annotations (dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation") }}
metadata: {{ toJson $metadata }}
spec:
  activeDeadlineSeconds: 120
  {{- include "thalweg.commands" (list . (list "write" $write) (list "read" $read)) | nindent 2 }}
