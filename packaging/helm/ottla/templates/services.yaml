# The nodes find each other by these names before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  {{- include "ottla.ipFamilies" $ }}
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "ottla.selector" . | nindent 4 }}
    app.kubernetes.io/component: node
  ports:
    - {name: tcp-internal, port: 9091}
    - {name: tcp-client, port: 9092}
    - {name: tcp-controller, port: 9093}
    - {name: tcp-operations, port: 8781}
---
# The bootstrap address.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "ottla.labels" . | nindent 4 }}
spec:
  {{- include "ottla.ipFamilies" $ }}
  selector: {{- include "ottla.selector" . | nindent 4 }}
    ottla/broker: "true"
  ports:
    - {name: tcp-client, port: 9092}
    - {name: tcp-internal, port: 9091}
    {{- with include "ottla.httpScheme" . }}
    - {name: {{ . }}-api, appProtocol: {{ . }}, port: 8082}
    {{- end }}
    {{- with include "ottla.registryScheme" . }}
    - {name: {{ . }}-registry, appProtocol: {{ . }}, port: 8081}
    {{- end }}
{{- $external := .Values.external }}
{{- if $external.enabled }}
{{- range prepend (include "ottla.cluster" . | fromJson).nodes (dict "id" "bootstrap" "isBroker" true) }}
{{- if .isBroker }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-external-{{ .id }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "ottla.labels" $ | nindent 4 }}
  annotations: {{ toJson $external.annotations | replace "{id}" .id }}
spec:
  {{- include "ottla.ipFamilies" $ }}
  type: {{ $external.type }}
  {{- if and (eq $external.type "LoadBalancer") $external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson $external.loadBalancerSourceRanges }}
  {{- end }}
  {{- if .pod }}
  # A broker can lead partitions before all its replicas are in sync.
  publishNotReadyAddresses: true
  {{- end }}
  selector: {{- include "ottla.selector" $ | nindent 4 }}
    ottla/broker: "true"
    {{- with .pod }}
    statefulset.kubernetes.io/pod-name: {{ . }}
    {{- end }}
  ports:
    - name: tcp-external
      port: 9094
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ if .pod }}{{ add $external.firstNodePort .id }}{{ else }}{{ int $external.bootstrapNodePort }}{{ end }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
