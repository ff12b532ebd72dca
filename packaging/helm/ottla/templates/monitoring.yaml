{{- $monitoring := .Values.monitoring }}
{{- $labels := merge (include "ottla.labels" . | fromYaml) $monitoring.labels }}
{{- if $monitoring.podMonitor }}
{{- /* Every broker can report the cluster-wide metrics, but dashboards sum them, so only the first is scraped. */}}
{{- $scrapes := dict "node" (dict "app.kubernetes.io/component" "node") }}
{{- if or (not .Values.scram.secretName) $monitoring.basicAuthSecretName }}
  {{- $_ := set $scrapes "cluster" (dict "statefulset.kubernetes.io/pod-name" (first (include "ottla.cluster" . | fromJson).brokers)) }}
{{- end }}
{{- range $only, $pods := $scrapes }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $.Release.Name }}-{{ $only }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{ include "ottla.selector" $ | fromYaml | merge $pods | toJson }}
  podMetricsEndpoints:
    - port: operations
      path: /metrics
      params: {only: [{{ $only }}]}
      interval: {{ $monitoring.interval }}
      {{- if and (eq $only "cluster") $.Values.scram.secretName }}
      scheme: https
      tlsConfig:
        serverName: {{ $.Release.Name }}.{{ include "ottla.domain" $ }}
        ca: {secret: {name: {{ quote $.Values.tls.secretName }}, key: ca.crt}}
      basicAuth:
        username: {name: {{ quote $monitoring.basicAuthSecretName }}, key: username}
        password: {name: {{ quote $monitoring.basicAuthSecretName }}, key: password}
      {{- end }}
      relabelings:
        # A pod's address changes with every restart.
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        {{- if eq $only "node" }}
        # OttlaClusterDown recognizes the nodes by this label, even if Prometheus has never scraped them.
        - {action: replace, replacement: node, targetLabel: ottla_target}
        {{- end }}
{{- end }}
{{- if (.Values.backup).enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}-backup
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{- include "ottla.selector" . | nindent 6 }}
      app.kubernetes.io/component: backup
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      interval: {{ $monitoring.interval }}
      relabelings:
        # OttlaBackupDown recognizes the backup by this label, even if Prometheus has never scraped it.
        - {action: replace, replacement: backup, targetLabel: ottla_target}
{{- end }}
{{- end }}
{{- if $monitoring.rules }}
---
# files/alerts.yaml is a copy of packaging/monitoring/alerts.yaml, and a test compares them.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ toJson $labels }}
spec: {{- .Files.Get "files/alerts.yaml" | trim | nindent 2 }}
{{- end }}
