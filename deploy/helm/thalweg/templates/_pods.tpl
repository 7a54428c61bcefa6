{{/* What every pod has: the `restricted` profile, and no way to Kubernetes' API. */}}
{{- define "thalweg.podBasics" -}}
automountServiceAccountToken: false
# The variables of a Service called thalweg would look like settings.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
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

{{/* The pod of a role: (list $ ROLE RACK). */}}
{{- define "thalweg.pod" -}}
{{- $ := first . -}}
{{- $role := index . 1 -}}
{{- $rack := index . 2 -}}
{{- $own := get $.Values $role -}}
{{- $secret := $.Values.security.secret -}}
{{- $bucket := ternary $.Values.bucket (dict) (eq $role "broker") -}}
metadata:
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    {{- with $rack }}
    thalweg/rack: {{ . | quote }}
    {{- end }}
  annotations: {{ toJson $own.annotations }}
spec:
  {{- include "thalweg.podBasics" $ | nindent 2 }}
  {{- with $bucket.serviceAccount }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  # A broker waits up to five minutes for its turn, and then hands its partitions over.
  terminationGracePeriodSeconds: 360
  nodeSelector: {{ merge (ternary (dict "topology.kubernetes.io/zone" $rack) (dict) (ne $rack "")) $own.nodeSelector | toJson }}
  tolerations: {{ toJson $own.tolerations }}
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
  containers:
    - name: thalweg
      {{- include "thalweg.containerBasics" $ | nindent 6 }}
      args: [{{ $role }}]
      env:
        {{- include "thalweg.environment" . | nindent 8 }}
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
      volumeMounts:
        {{- if $own.storage }}
        - { name: data, mountPath: /var/lib/thalweg }
        {{- end }}
        {{- if $bucket.secret }}
        - { name: bucket, mountPath: /run/thalweg-bucket, readOnly: true }
        {{- end }}
        {{- if $secret }}
        # Without subPath, so that renewed files arrive.
        - { name: secrets, mountPath: /run/thalweg, readOnly: true }
        {{- end }}
  {{- if or $secret $bucket.secret }}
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
          {{- include "thalweg.clientFiles" (list $ "server.pem" "server.key" "ca.pem") | nindent 10 }}
          {{- end }}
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

{{/* A pod that runs commands against the gateways, one after the other: (list $ (list NAME ARGUMENTS)...). */}}
{{- define "thalweg.commands" -}}
{{- $ := first . -}}
{{- $security := $.Values.security -}}
{{ include "thalweg.podBasics" $ }}
restartPolicy: Never
nodeSelector: {{ toJson $.Values.gateway.nodeSelector }}
tolerations: {{ toJson $.Values.gateway.tolerations }}
{{- range $kind, $commands := dict "initContainers" (initial (rest .)) "containers" (list (last .)) }}
{{- with $commands }}
{{ $kind }}:
{{- end }}
  {{- range $commands }}
  - name: {{ first . }}
    {{- include "thalweg.containerBasics" $ | nindent 4 }}
    args: {{ toJson (last .) }}
    resources: { requests: { cpu: 10m, memory: 64Mi }, limits: { memory: 512Mi } }
    env:
      - { name: POD_UID, valueFrom: { fieldRef: { fieldPath: metadata.uid } } }
      - { name: THALWEG_BOOTSTRAP, value: "{{ if $security.secret }}https://{{ end }}{{ $.Release.Name }}.{{ include "thalweg.domain" $ }}:50051" }
      {{- if $security.secret }}
      - { name: THALWEG_CA, value: /run/thalweg/ca.pem }
      - { name: THALWEG_USER, value: {{ quote $security.user }} }
      - { name: THALWEG_PASSWORD_FILE, value: /run/thalweg/password }
    volumeMounts: [{ name: login, mountPath: /run/thalweg, readOnly: true }]
      {{- end }}
  {{- end }}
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
