{{- /*
The backup, and the CronJob that prunes it. Each has its own ServiceAccount and Secret, so that only prune can delete.
With --reuse-values, an older release lacks the defaults of every key here.
*/}}
{{- if (.Values.backup).enabled }}
{{- $backup := .Values.backup }}{{ $prune := $backup.prune | default dict }}
{{- $accounts := dict "backup" $backup }}
{{- if $prune.enabled }}{{ $_ := set $accounts "prune" $prune }}{{ end }}
{{- range $name, $own := $accounts }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $.Release.Name }}-{{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "ottla.labels" $ | nindent 4 }}
  annotations: {{ toJson ($own.serviceAccountAnnotations | default dict) }}
automountServiceAccountToken: false
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-backup
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  # A second process on the same URL is refused.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- include "ottla.selector" . | nindent 6 }}
      app.kubernetes.io/component: backup
  template: {{- include "ottla.backupPod" (list . "backup" $backup) | nindent 4 }}
{{- if $prune.enabled }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ .Release.Name }}-prune
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  schedule: {{ $prune.schedule | default "17 3 * * *" | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template: {{- include "ottla.backupPod" (list . "prune" $prune) | nindent 8 }}
{{- end }}
{{- end }}

{{- /* Takes (list ROOT COMPONENT VALUES). Only the component "backup" connects to the cluster. */}}
{{- define "ottla.backupPod" -}}
{{- $root := first . }}{{ $name := index . 1 }}{{ $own := last . }}
{{- $backup := $root.Values.backup }}{{ $copies := eq $name "backup" -}}
metadata:
  labels: {{- include "ottla.selector" $root | nindent 4 }}
    app.kubernetes.io/component: {{ $name }}
    {{- range $key, $value := $backup.podLabels }}
    {{ quote $key }}: {{ quote $value }}
    {{- end }}
spec:
  {{- include "ottla.podSettings" $root | nindent 2 }}
  serviceAccountName: {{ $root.Release.Name }}-{{ $name }}
  restartPolicy: {{ ternary "Always" "Never" $copies }}
  nodeSelector: {{ toJson ($backup.nodeSelector | default dict) }}
  tolerations: {{ toJson ($backup.tolerations | default list) }}
  containers:
    - name: {{ $name }}
      {{- include "ottla.containerSettings" $root | nindent 6 }}
      command: [ottla, backup, {{ ternary "run" "prune" $copies }}]
      args:
        {{- if $copies }}
        - {{ print "--to=" $backup.url | quote }}
        - --name={{ $root.Release.Name }}
        # The pod's name resolves to its address, in either IP family.
        - --metrics-address=$(POD_NAME):8781
        {{- range $flag := list "topics" "exclude" }}
        {{- with get $backup $flag }}
        - {{ printf "--%s=%s" $flag . | replace "$" "$$" | quote }}
        {{- end }}
        {{- end }}
        {{- else }}
        - {{ print "--from=" $backup.url | quote }}
        - --keep={{ $own.keep }}
        {{- end }}
        {{- if $backup.encryptionSecretName }}
        - --encryption-key-file=/etc/ottla/encryption/key
        {{- end }}
        {{- range $own.extraArgs }}
        - {{ quote . }}
        {{- end }}
      resources: {{ toJson ($backup.resources | default dict) }}
      {{- with $own.secretName }}
      envFrom:
        - secretRef: {name: {{ quote . }}}
      {{- end }}
      env:
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        {{- if $copies }}
        - {name: OTTLA_BOOTSTRAP, value: "{{ $root.Release.Name }}.{{ include "ottla.domain" $root }}:9091"}
        - {name: OTTLA_COMMAND_CONFIG, value: /etc/ottla/chart/client.properties}
        {{- end }}
        {{- range $key, $value := dict "AWS_REGION" $backup.region "AWS_ENDPOINT_URL" $backup.endpoint }}
        {{- if $value }}
        - {name: {{ $key }}, value: {{ quote $value }}}
        {{- end }}
        {{- end }}
        {{- range $backup.extraEnv }}
        - {{ toJson . }}
        {{- end }}
      {{- if $copies }}
      ports:
        - {name: metrics, containerPort: 8781}
      startupProbe: {httpGet: {path: /livez, port: metrics}, periodSeconds: 2, failureThreshold: 300}
      livenessProbe: {httpGet: {path: /livez, port: metrics}, timeoutSeconds: 5, failureThreshold: 6}
      {{- end }}
      volumeMounts:
        {{- ternary (include "ottla.volumeMounts" $root) "- {name: tmp, mountPath: /tmp}" $copies | nindent 8 }}
        {{- if $backup.encryptionSecretName }}
        - {name: encryption, mountPath: /etc/ottla/encryption}
        {{- end }}
        {{- range $backup.extraVolumeMounts }}
        - {{ toJson . }}
        {{- end }}
  volumes:
    {{- ternary (include "ottla.volumes" $root) "- {name: tmp, emptyDir: {}}" $copies | nindent 4 }}
    {{- if $copies }}
    - {name: chart, configMap: {name: {{ $root.Release.Name }}-chart}}
    {{- end }}
    {{- with $backup.encryptionSecretName }}
    - {name: encryption, secret: {secretName: {{ quote . }}}}
    {{- end }}
    {{- range $backup.extraVolumes }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
