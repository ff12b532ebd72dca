{{/* Names, labels and the parts that pods share. */}}

{{- define "ottla.selector" -}}
app.kubernetes.io/name: ottla
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "ottla.labels" -}}
{{ include "ottla.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "ottla.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "ottla.nodesDomain" -}}
{{ .Release.Name }}-nodes.{{ include "ottla.domain" . }}
{{- end }}

{{- define "ottla.protocol" -}}
{{ if .Values.scram.secretName }}SASL_SSL{{ else if .Values.tls.secretName }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/*
The name of the ConfigMap with apply.files, or nothing if there are none. It depends on their contents, so that a Job of
an earlier change never combines its own options with newer files.
*/}}
{{- define "ottla.applyFiles" -}}
{{ with (.Values.apply).files }}{{ $.Release.Name }}-apply-{{ toJson . | sha256sum | trunc 8 }}{{ end }}
{{- end }}

{{/* The HTTP API's URL scheme, or nothing if it is disabled. */}}
{{- define "ottla.httpScheme" -}}
{{ if (.Values.http).enabled }}{{ ternary "https" "http" (not (empty .Values.tls.secretName)) }}{{ end }}
{{- end }}

{{/* The registry's URL scheme, or nothing if it is disabled. With --reuse-values, an older release lacks the key. */}}
{{- define "ottla.registryScheme" -}}
{{ if (.Values.schemaRegistry).enabled }}{{ ternary "https" "http" (not (empty .Values.tls.secretName)) }}{{ end }}
{{- end }}

{{/*
The cluster that the values describe, as JSON:
  pools        the pools that have replicas, merged with poolDefaults
  nodes        the id, pod, pool and roles of each node
  controllers  the pods with the controller role
  brokers      the pods with the broker role
*/}}
{{- define "ottla.cluster" -}}
{{- $pools := list }}{{ $nodes := list }}{{ $controllers := list }}{{ $brokers := list }}
{{- range $name, $own := .Values.pools }}
  {{- $pool := mergeOverwrite (deepCopy $.Values.poolDefaults) (deepCopy $own) }}
  {{- $pool = merge (dict "name" $name "set" (printf "%s-%s" $.Release.Name $name) "roleList" (join "," (sortAlpha $own.roles))
      "isBroker" (has "broker" $own.roles) "isController" (has "controller" $own.roles)) $pool }}
  {{- if int $own.replicas }}{{ $pools = append $pools $pool }}{{ end }}
  {{- range until (int $own.replicas) }}
    {{- $pod := printf "%s-%d" $pool.set . }}
    {{- $nodes = append $nodes (dict "id" (toString (add $own.firstId .)) "pod" $pod "pool" $name "roleList" $pool.roleList "isBroker" $pool.isBroker) }}
    {{- if $pool.isController }}{{ $controllers = append $controllers $pod }}{{ end }}
    {{- if $pool.isBroker }}{{ $brokers = append $brokers $pod }}{{ end }}
  {{- end }}
{{- end }}
{{- dict "pools" $pools "nodes" $nodes "controllers" $controllers "brokers" $brokers | toJson }}
{{- end }}

{{/*
The release as it exists in Kubernetes, as JSON:
  online     false if the chart is rendered without a cluster; everything else is then empty
  sets       its StatefulSets, by pool
  leaving    the ids of its nodes that the values no longer have
  clusterId  the stored cluster id
  founded    whether its quorum has been founded
*/}}
{{- define "ottla.installed" -}}
{{- $all := lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}
{{- $sets := dict }}{{ $leaving := list }}
{{- range $set := $all.items }}
  {{- $pool := dig "metadata" "labels" "ottla/pool" "" $set }}
  {{- if and $pool (eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" $set) $.Release.Name) }}
    {{- $_ := set $sets $pool (dict "annotations" $set.metadata.annotations "claim" (first $set.spec.volumeClaimTemplates).spec) }}
    {{- range untilStep (int (dig $pool "replicas" 0 $.Values.pools)) (int $set.spec.replicas) 1 }}
      {{- $leaving = append $leaving (toString (add (get $set.metadata.annotations "ottla/first-id") .)) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $identity := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-identity" .Release.Name) }}
{{- $founded := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-founded" .Release.Name) }}
{{- dict "online" (not (empty $all)) "sets" $sets "leaving" $leaving "clusterId" (dig "data" "clusterId" "" $identity)
    "founded" (not (empty $founded)) | toJson }}
{{- end }}

{{/* The fields of a Service's spec that select IPv4, IPv6 or both. */}}
{{- define "ottla.ipFamilies" -}}
{{- range $key, $value := .Values.services }}{{ if $value }}
  {{ $key }}: {{ toJson $value }}
{{- end }}{{ end }}
{{- end }}

{{- define "ottla.podSettings" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "ottla.containerSettings" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{ toJson .Values.securityContext }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* With these variables, Ottla's commands in a pod need no connection options. */}}
{{- define "ottla.env" -}}
- {name: NODES_DOMAIN, value: {{ include "ottla.nodesDomain" . | quote }}}
- {name: OTTLA_BOOTSTRAP, value: "{{ .Release.Name }}.{{ include "ottla.domain" . }}:9091"}
- {name: OTTLA_COMMAND_CONFIG, value: /etc/ottla/chart/client.properties}
{{- range .Values.extraEnv }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "ottla.volumes" -}}
- {name: tmp, emptyDir: {}}
{{- with .Values.tls.secretName }}
- {name: tls, secret: {secretName: {{ quote . }}}}
{{- end }}
{{- with .Values.scram.secretName }}
- {name: users, secret: {secretName: {{ quote . }}}}
{{- end }}
{{- end }}

{{/* The service account's token, for scripts/api.sh. */}}
{{- define "ottla.accountVolume" -}}
- name: account
  projected:
    sources:
      - serviceAccountToken: {path: token, expirationSeconds: 600}
      - configMap: {name: kube-root-ca.crt}
{{- end }}

{{- define "ottla.volumeMounts" -}}
- {name: tmp, mountPath: /tmp}
- {name: chart, mountPath: /etc/ottla/chart}
{{- if .Values.tls.secretName }}
- {name: tls, mountPath: /etc/ottla/tls}
{{- end }}
{{- if .Values.scram.secretName }}
- {name: users, mountPath: /etc/ottla/users}
{{- end }}
{{- end }}
