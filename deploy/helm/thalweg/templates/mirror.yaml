{{- $mirror := default (dict) .Values.mirror }}
{{- if $mirror.file }}
{{- $role := list . "mirror" }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-mirror
  labels: {{- include "thalweg.labels" $role | nindent 4 }}
data:
  mirror.toml: {{ toJson $mirror.file }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-mirror
  labels: {{- include "thalweg.labels" $role | nindent 4 }}
spec:
  replicas: 1
  # A second copier does no harm, so the new pod may start before the old one stops.
  strategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  selector:
    matchLabels: {{- include "thalweg.selector" $role | nindent 6 }}
  template:
    metadata:
      labels: {{ mergeOverwrite (include "thalweg.labels" $role | fromYaml) (default (dict) $mirror.labels) | toJson }}
      # The copier reads its file once, so a change must replace the pod.
      annotations: {{ merge (dict "thalweg/mirror-file" (sha256sum $mirror.file)) (default (dict) $mirror.annotations) | toJson }}
    spec:
      {{- include "thalweg.podBasics" . | nindent 6 }}
      {{- with $mirror.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      nodeSelector: {{ toJson $mirror.nodeSelector }}
      tolerations: {{ toJson $mirror.tolerations }}
      # It has no probes, because it has no listener. It reports to the cluster, and the gateways export that.
      containers:
        - name: thalweg
          {{- include "thalweg.containerBasics" . | nindent 10 }}
          args: [mirror, run, /run/mirror/mirror.toml]
          resources: {{ toJson $mirror.resources }}
          env:
            {{- include "thalweg.clientEnvironment" (list . $mirror.user (printf "/run/mirror/%s.password" $mirror.user)) | nindent 12 }}
          # Without subPath, so that a renewed token arrives.
          volumeMounts:
            - { name: mirror, mountPath: /run/mirror, readOnly: true }
            {{- if .Values.security.secret }}
            - { name: roots, mountPath: /run/thalweg, readOnly: true }
            {{- end }}
      volumes:
        - name: mirror
          projected:
            defaultMode: 288 # 0440
            sources:
              {{- with $mirror.secret }}
              - secret: { name: {{ quote . }} }
              {{- end }}
              - configMap: { name: {{ .Release.Name }}-mirror }
        {{- if .Values.security.secret }}
        - name: roots
          projected:
            defaultMode: 288 # 0440
            sources:
              {{- include "thalweg.clientFiles" (list . "ca.pem") | nindent 14 }}
        {{- end }}
{{- end }}
