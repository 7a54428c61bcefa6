{{- /*
The first rack's gateways have the name and selector of a release without racks, so that an upgrade or a rollback rolls that Deployment.
Helm would delete a renamed one before any new gateway is ready. Its selector matches the other racks' pods too, but a Deployment
manages only the ReplicaSets that it owns.
*/ -}}
{{- $gatewayRacks := include "thalweg.gatewayRacks" . | fromYamlArray }}
{{- range $name, $racks := dict "coordinator" (list "") "gateway" (default (list "") $gatewayRacks) }}
{{- range $index, $rack := $racks }}
{{- $role := list $ $name $rack }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $.Release.Name }}-{{ $name }}{{ if $index }}-{{ $rack }}{{ end }}
  labels: {{- include "thalweg.labels" $role | nindent 4 }}
spec:
  replicas: {{ divf (get $.Values $name).count (len $racks) | ceil | int }}
  strategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  selector:
    matchLabels:
      {{- include "thalweg.selector" $role | nindent 6 }}
      {{- if $index }}
      thalweg/rack: {{ $rack | quote }}
      {{- end }}
  template: {{- include "thalweg.pod" $role | nindent 4 }}
{{- end }}
{{- end }}
