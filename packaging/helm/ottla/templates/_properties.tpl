{{/* The configuration files. scripts/start.sh appends the keys that differ between the pods of a pool. */}}

{{- define "ottla.lines" -}}
{{- range $key, $value := . }}
{{ $key }}={{ if kindIs "string" $value }}{{ $value | replace "\\" "\\\\" | replace "\n" "\\n" }}{{ else }}{{ toJson $value }}{{ end }}
{{- end }}
{{- end }}

{{/* The settings that users may choose. Takes (list ROOT POOL). */}}
{{- define "ottla.chosenProperties" -}}
{{- $root := first . }}{{ $pool := last . }}
{{- $replicas := min 3 (len (include "ottla.cluster" $root | fromJson).brokers) }}
{{- $minIsr := max 1 (sub $replicas 1) }}
{{- $defaults := dict "default.replication.factor" $replicas "min.insync.replicas" $minIsr
    "offsets.topic.replication.factor" $replicas
    "transaction.state.log.replication.factor" $replicas "transaction.state.log.min.isr" $minIsr
    "share.coordinator.state.topic.replication.factor" $replicas "share.coordinator.state.topic.min.isr" $minIsr }}
{{- include "ottla.lines" (mergeOverwrite $defaults $root.Values.config $pool.config) }}
{{- end }}

{{- define "ottla.nodeLogin" -}}
org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="${chart:/etc/ottla/users:node}"
{{- end }}

{{/* The provider that reads the nodes' password. Takes the names of the user's own providers. */}}
{{- define "ottla.providers" -}}
config.providers={{ list "chart" . | compact | join "," }}
config.providers.chart.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.chart.param.allowed.paths=/etc/ottla/users
{{- end }}

{{/* Takes (list ROOT POOL). */}}
{{- define "ottla.serverProperties" -}}
{{- $root := first . }}{{ $pool := last . }}{{ $values := $root.Values }}
{{- $protocol := include "ottla.protocol" $root }}
{{- $listeners := list }}
{{- if $pool.isBroker }}{{ $listeners = list "CLIENT://:9092" "INTERNAL://:9091" }}{{ end }}
{{- if $pool.isController }}{{ $listeners = append $listeners "CONTROLLER://:9093" }}{{ end }}
{{- if and $pool.isBroker $values.external.enabled }}{{ $listeners = append $listeners "EXTERNAL://:9094" }}{{ end }}
{{- /* Only three, so that adding controllers restarts no node. Any of them names the leader. */}}
{{- $controllers := (include "ottla.cluster" $root | fromJson).controllers }}
{{- $servers := list }}
{{- range slice $controllers 0 (min 3 (len $controllers)) }}
  {{- $servers = append $servers (printf "%s.%s:9093" . (include "ottla.nodesDomain" $root)) }}
{{- end }}
{{- include "ottla.chosenProperties" . | trim }}
process.roles={{ $pool.roleList }}
listeners={{ join "," $listeners }}
listener.security.protocol.map=CLIENT:{{ $protocol }},INTERNAL:{{ $protocol }},CONTROLLER:{{ $protocol }},EXTERNAL:{{ $protocol }}
inter.broker.listener.name=INTERNAL
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers={{ join "," $servers }}
{{- if $pool.isController }}
controller.quorum.auto.join.enable=true
{{- end }}
ottla.ops.listener=0.0.0.0:8781
ottla.ops.open=health,metrics
ottla.ops.anonymous={{ ternary "all" "local" (and $values.console.enabled $values.console.allowAnonymous) }}
{{- if $values.console.enabled }}
{{- $name := printf "%s-console" $root.Release.Name }}{{ $namespaced := printf "%s.%s" $name $root.Release.Namespace }}
ottla.ops.hosts={{ list $name $namespaced (printf "%s.svc" $namespaced) (printf "%s.%s" $name (include "ottla.domain" $root)) $values.console.ingress.host | compact | join "," }}
{{- end }}
{{- if and $pool.isBroker (include "ottla.httpScheme" $root) }}
ottla.http.listener=0.0.0.0:8082
ottla.http.security.listener.name=CLIENT
{{- with $root.Values.http.corsOrigins }}
ottla.http.cors.origins={{ join "," . }}
{{- end }}
{{- end }}
{{- if and $pool.isBroker (include "ottla.registryScheme" $root) }}
ottla.schema.registry.listener=0.0.0.0:8081
ottla.schema.registry.security.listener.name=CLIENT
{{- end }}
{{- range $key, $value := dict "ottla.tiered.url" $values.tieredStorage.url
    "rsm.config.storage.s3.region" $values.tieredStorage.region
    "rsm.config.storage.s3.endpoint.url" $values.tieredStorage.endpoint }}
{{- if $value }}{{ include "ottla.lines" (dict $key $value) }}{{ end }}
{{- end }}
{{- if $values.tls.secretName }}
ssl.keystore.type=PEM
ssl.keystore.location=/tmp/keystore.pem
ssl.truststore.type=PEM
ssl.truststore.location=/etc/ottla/tls/ca.crt
{{- end }}
{{- if $values.scram.secretName }}
{{ include "ottla.providers" (get $pool.config "config.providers" | default (get $values.config "config.providers")) }}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:node{{ range $values.scram.superUsers }};User:{{ . }}{{ end }}
{{- /* SCRAM credentials are in the metadata log, which needs a quorum first, so the nodes use PLAIN. */}}
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
{{- range list "internal" "controller" }}
listener.name.{{ . }}.sasl.enabled.mechanisms=PLAIN
listener.name.{{ . }}.plain.sasl.jaas.config={{ include "ottla.nodeLogin" $root }} user_node="${chart:/etc/ottla/users:node}";
{{- end }}
{{- range list "client" "external" }}
listener.name.{{ . }}.sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.{{ . }}.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
{{- end }}
{{- end }}
{{- end }}

{{/* For tools that connect to the internal listener. */}}
{{- define "ottla.clientProperties" -}}
security.protocol={{ include "ottla.protocol" . }}
{{- if .Values.tls.secretName }}
ssl.truststore.type=PEM
ssl.truststore.location=/etc/ottla/tls/ca.crt
{{- end }}
{{- if .Values.scram.secretName }}
{{ include "ottla.providers" "" }}
sasl.mechanism=PLAIN
sasl.jaas.config={{ include "ottla.nodeLogin" . }};
{{- end }}
{{- end }}
