{{- $cluster := include "ottla.cluster" . | fromJson }}
{{- $installed := include "ottla.installed" . | fromJson }}
# Like the volumes, the cluster id outlives the release.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-identity
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
{{- if not $installed.online }}
# The stored id is unknown here, so Kubernetes must refuse to replace it with another.
immutable: true
{{- end }}
data:
  {{- $generated := randAlphaNum 16 | b64enc | trimSuffix "==" | replace "+" "-" | replace "/" "_" }}
  clusterId: {{ .Values.clusterId | default $installed.clusterId | default $generated | quote }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-chart
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
data:
  {{- range list "start.sh" "pre-stop.sh" "rack.sh" "api.sh" }}
  {{ . }}: | {{- $.Files.Get (print "scripts/" .) | trim | nindent 4 }}
  {{- end }}
  client.properties: | {{- include "ottla.clientProperties" . | nindent 4 }}
  nodes: |
    {{- range $cluster.nodes }}
    {{ .pod }} {{ .roleList }}
    {{- end }}
  remove-nodes: {{ join " " .Values.removeNodes | quote }}
  broker-pools: |
    {{- range $cluster.pools }}{{ if .isBroker }}
    {{ .name }}
    {{- end }}{{ end }}
  {{- range $cluster.pools }}
  pool-{{ .name }}.properties: | {{- include "ottla.serverProperties" (list $ .) | nindent 4 }}
  {{- end }}
{{- with include "ottla.applyFiles" . }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ . }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "ottla.labels" $ | nindent 4 }}
data: {{ toJson $.Values.apply.files }}
{{- end }}
