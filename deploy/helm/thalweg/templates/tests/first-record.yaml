{{- $write := list "produce" "thalweg-test" "--create-topic" "--record-key" "$(POD_UID)" "--tombstone" -}}
{{- $read := list "consume" "thalweg-test" "--with-key" "$(POD_UID)" "--follow" "--count" "1" "--output" "json" -}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-test
  labels: {{- include "thalweg.labels" (list . "test") | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  activeDeadlineSeconds: 120
  {{- include "thalweg.commands" (list . (list "write" $write) (list "read" $read)) | nindent 2 }}
