{{/* The labels and annotations of a Job's pod: (list $ COMPONENT). */}}
{{- define "thalweg.jobPodMetadata" -}}
{{- $jobs := default (dict) (first .).Values.jobs -}}
labels: {{ mergeOverwrite (include "thalweg.labels" . | fromYaml) (default (dict) $jobs.labels) | toJson }}
annotations: {{ toJson (default (dict) $jobs.annotations) }}
{{- end }}

{{/*
The annotations of a hook: (list HELM_HOOKS ARGO_HOOK ORDER).
Argo CD cannot tell an installation from an upgrade, so it gets an order that suits both: the settings are checked (-1), all pods but
the brokers start (0), the brokers that go are emptied (1), and the brokers start (2).
*/}}
{{- define "thalweg.hook" -}}
helm.sh/hook: {{ first . }}
helm.sh/hook-weight: {{ last . | quote }}
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
helm.sh/hook-output-log-policy: hook-failed
argocd.argoproj.io/hook: {{ index . 1 }}
argocd.argoproj.io/sync-wave: {{ last . | quote }}
argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
{{- end }}

{{/* A pod that runs a command against the gateways: (list $ NAME ARGUMENTS). */}}
{{- define "thalweg.command" -}}
{{- $ := first . -}}
{{- $security := $.Values.security -}}
{{ include "thalweg.podBasics" $ }}
restartPolicy: Never
nodeSelector: {{ toJson $.Values.gateway.nodeSelector }}
tolerations: {{ toJson $.Values.gateway.tolerations }}
containers:
  - name: {{ index . 1 }}
    {{- include "thalweg.containerBasics" $ | nindent 4 }}
    args: {{ toJson (last .) }}
    resources: { requests: { cpu: 10m, memory: 64Mi }, limits: { memory: 512Mi } }
    env:
      {{- include "thalweg.clientEnvironment" (list $ $security.user "/run/thalweg/password") | nindent 6 }}
      {{- if $security.secret }}
    volumeMounts: [{ name: login, mountPath: /run/thalweg, readOnly: true }]
      {{- end }}
{{- if $security.secret }}
volumes:
  - name: login
    projected:
      defaultMode: 288 # 0440
      sources:
        {{- include "thalweg.clientFiles" (list $ "ca.pem") | nindent 8 }}
        - secret:
            name: {{ default $security.secret $security.passwordSecret }}
            items: [{ key: {{ $security.user }}.password, path: password }]
{{- end }}
{{- end }}
