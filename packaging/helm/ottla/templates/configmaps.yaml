{{- $cluster := include "ottla.cluster" . | fromJson }}
{{- $installed := include "ottla.installed" . | fromJson }}
# Like the volumes, the cluster id outlives the release.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-identity
  labels: {{- include "ottla.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
data:
  {{- $generated := randAlphaNum 16 | b64enc | trimSuffix "==" | replace "+" "-" | replace "/" "_" }}
  clusterId: {{ .Values.clusterId | default $installed.clusterId | default $generated | quote }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-chart
  labels: {{- include "ottla.labels" . | nindent 4 }}
data:
  {{- range list "start.sh" "pre-stop.sh" "rack.sh" }}
  {{ . }}: | {{- $.Files.Get (print "scripts/" .) | trim | nindent 4 }}
  {{- end }}
  client.properties: | {{- include "ottla.clientProperties" . | nindent 4 }}
  broker-pools: |
    {{- range $cluster.pools }}{{ if .isBroker }}
    {{ .name }}
    {{- end }}{{ end }}
  {{- range $cluster.pools }}
  pool-{{ .name }}.properties: | {{- include "ottla.serverProperties" (list $ .) | nindent 4 }}
  {{- end }}
