{{/* What every pod has: the `restricted` profile, and no way to Kubernetes' API. */}}
{{- define "thalweg.podBasics" -}}
automountServiceAccountToken: false
# The variables of a Service called thalweg would look like settings.
enableServiceLinks: false
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- /* OpenShift gives each namespace ids of its own, and refuses others. */}}
{{- if not (.Capabilities.APIVersions.Has "security.openshift.io/v1") }}
{{- $context = merge $context (dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532) }}
{{- end }}
{{- range $key, $value := .Values.podSecurityContext }}{{ $_ := set $context $key $value }}{{ end }}
securityContext: {{ toJson $context }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "thalweg.containerBasics" -}}
{{ include "thalweg.image" . }}
securityContext: { readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
# So that `kubectl describe` shows why it ended.
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* The files that clients are shown or trust, as a source of a projected volume: (list $ FILE...). */}}
{{- define "thalweg.clientFiles" -}}
{{- $values := (first .).Values -}}
{{- $foreign := dict "server.pem" "tls.crt" "server.key" "tls.key" "ca.pem" "ca.crt" -}}
- secret:
    name: {{ default $values.security.secret $values.tls.secret }}
    items:
      {{- range rest . }}
      - { key: {{ ternary (get $foreign .) . (ne $values.tls.secret "") }}, path: {{ . }} }
      {{- end }}
{{- end }}

{{/* The variables by which the command line reaches the gateways: (list $ USER PASSWORD_FILE). The caller mounts ca.pem. */}}
{{- define "thalweg.clientEnvironment" -}}
{{- $ := first . -}}
{{- $secret := $.Values.security.secret -}}
- { name: THALWEG_BOOTSTRAP, value: "{{ if $secret }}https://{{ end }}{{ $.Release.Name }}.{{ include "thalweg.domain" $ }}:50051" }
{{- if $secret }}
- { name: THALWEG_CA, value: /run/thalweg/ca.pem }
- { name: THALWEG_USER, value: {{ index . 1 | quote }} }
- { name: THALWEG_PASSWORD_FILE, value: {{ last . }} }
{{- end }}
{{- end }}

{{/* What a role's pod shares with the pod that checks its settings: (list $ ROLE RACK). */}}
{{- define "thalweg.rolePodBasics" -}}
{{- $ := first . -}}
{{- $role := index . 1 -}}
{{- $own := get $.Values $role -}}
{{- $secret := $.Values.security.secret -}}
{{- $bucket := ternary $.Values.bucket (dict) (eq $role "broker") -}}
{{ include "thalweg.podBasics" $ }}
{{- with $bucket.serviceAccount }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with $own.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- $rackLabel := dig "rackLabel" "topology.kubernetes.io/zone" $.Values.broker }}
nodeSelector: {{ merge (ternary (dict $rackLabel (last .)) (dict) (all $rackLabel (last .))) $own.nodeSelector | toJson }}
tolerations: {{ toJson $own.tolerations }}
{{- if or $secret $bucket.secret $own.volumes }}
volumes:
{{- end }}
  {{- with $bucket.secret }}
  - name: bucket
    secret: { secretName: {{ quote . }}, defaultMode: 288, items: [{ key: credentials, path: credentials }] }
  {{- end }}
  {{- if $secret }}
  - name: secrets
    projected:
      defaultMode: 288 # 0440
      sources:
        - secret:
            name: {{ $secret }}
            items:
              - { key: nodes.pem, path: nodes.pem }
              - { key: {{ $role }}.pem, path: {{ $role }}.pem }
        {{- if eq $role "controller" }}
              - { key: first-user, path: first-user }
        {{- else }}
        {{- include "thalweg.clientFiles" (list $ "server.pem" "server.key" "ca.pem") | nindent 8 }}
        {{- end }}
  {{- end }}
  {{- range $own.volumes }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* The same for their containers. It ends with the list of mounts, so that the caller can add one. */}}
{{- define "thalweg.roleContainerBasics" -}}
{{- $ := first . -}}
{{- $role := index . 1 -}}
{{- $own := get $.Values $role -}}
{{ include "thalweg.containerBasics" $ }}
env:
  {{- include "thalweg.environment" . | nindent 2 }}
{{- with $own.envFrom }}
envFrom: {{ toJson . }}
{{- end }}
volumeMounts:
  {{- if and (eq $role "broker") $.Values.bucket.secret }}
  - { name: bucket, mountPath: /run/thalweg-bucket, readOnly: true }
  {{- end }}
  {{- if $.Values.security.secret }}
  # Without subPath, so that renewed files arrive.
  - { name: secrets, mountPath: /run/thalweg, readOnly: true }
  {{- end }}
  {{- range $own.volumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* The pod of a role: (list $ ROLE RACK). */}}
{{- define "thalweg.pod" -}}
{{- $ := first . -}}
{{- $role := index . 1 -}}
{{- $own := get $.Values $role -}}
{{- $labels := mergeOverwrite (include "thalweg.labels" . | fromYaml) (default (dict) $own.labels) -}}
{{- with last . }}{{ $_ := set $labels "thalweg/rack" . }}{{ end -}}
metadata:
  labels: {{ toJson $labels }}
  annotations: {{ toJson $own.annotations }}
spec:
  {{- include "thalweg.rolePodBasics" . | nindent 2 }}
  # A broker waits for its turn or for its partitions to move, and then needs up to a minute to hand its partitions over.
  terminationGracePeriodSeconds: {{ add 60 (div (ternary (include "thalweg.turnWaitMs" $) 300000 (eq $role "broker")) 1000) }}
  {{- $apart := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "thalweg.selector" . | fromYaml)) }}
  {{- $zones := merge (dict "topologyKey" "topology.kubernetes.io/zone") $apart }}
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - { weight: 100, podAffinityTerm: {{ toJson $apart }} }
        - { weight: 50, podAffinityTerm: {{ toJson $zones }} }
      {{- if eq $.Values.antiAffinity "required" }}
      {{- /* Only among pods of one revision, or a Deployment could not start a new pod before it stops an old one. */}}
      requiredDuringSchedulingIgnoredDuringExecution:
        - {{ merge (dict "matchLabelKeys" (list "pod-template-hash")) $apart | toJson }}
      {{- end }}
  {{- with $own.topologySpreadConstraints }}
  topologySpreadConstraints: {{ toJson . }}
  {{- end }}
  containers:
    - name: thalweg
      args: [{{ $role }}]
      ports:
        - { name: http, containerPort: 8080 }
      resources: {{ toJson $own.resources }}
      # Commands instead of httpGet: with TLS, the listener answers plain HTTP on loopback only.
      startupProbe:
        exec: { command: [/usr/local/bin/thalweg, health, --live] }
        periodSeconds: 2
        timeoutSeconds: 5
        failureThreshold: 150
      livenessProbe:
        exec: { command: [/usr/local/bin/thalweg, health, --live] }
        periodSeconds: 20
        timeoutSeconds: 5
      readinessProbe:
        exec: { command: [/usr/local/bin/thalweg, health, --local] }
        periodSeconds: 5
        timeoutSeconds: 5
      {{- include "thalweg.roleContainerBasics" . | nindent 6 }}
        {{- if $own.storage }}
        - { name: data, mountPath: /var/lib/thalweg }
        {{- end }}
{{- end }}

{{/* It has no labels with a version, because a StatefulSet's claims cannot change. */}}
{{- define "thalweg.claim" -}}
- metadata: { name: data }
  spec:
    accessModes: [ReadWriteOnce]
    resources: { requests: { storage: {{ .size }} } }
    {{- with .className }}
    storageClassName: {{ . }}
    {{- end }}
{{- end }}
