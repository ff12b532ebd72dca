{{- range $pool := (include "ottla.cluster" . | fromJson).pools }}
{{- $selector := include "ottla.selector" $ | fromYaml | merge (dict "ottla/pool" $pool.name) }}
{{- $hasRack := and $.Values.rack.enabled $pool.isBroker }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $pool.set }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "ottla.labels" $ | nindent 4 }}
    ottla/pool: {{ quote $pool.name }}
  # validate.yaml compares these with the values of an upgrade.
  annotations:
    ottla/roles: {{ $pool.roleList }}
    ottla/first-id: {{ int $pool.firstId | quote }}
    ottla/storage-size: {{ $pool.storage.size }}
    ottla/protocol: {{ include "ottla.protocol" $ }}
spec:
  replicas: {{ int $pool.replicas }}
  serviceName: {{ $.Release.Name }}-nodes
  # No node is ready without a quorum, so they must start together. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ merge (dict "app.kubernetes.io/component" "node" "ottla/broker" (toString $pool.isBroker)) $selector $pool.podLabels | toJson }}
      annotations: {{ merge (dict "ottla/config-checksum" (include "ottla.serverProperties" (list $ $pool) | sha256sum) "kubectl.kubernetes.io/default-container" "ottla") $pool.podAnnotations | toJson }}
    spec:
      {{- include "ottla.podSettings" $ | nindent 6 }}
      serviceAccountName: {{ $.Release.Name }}
      terminationGracePeriodSeconds: {{ add $.Values.shutdown.waitSeconds $.Values.shutdown.graceSeconds }}
      {{- range $key := list "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
      {{- with get $pool $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      topologySpreadConstraints:
        {{- range $pool.topologySpreadConstraints }}
        - {{ toJson . }}
        {{- else }}
        {{- range list "kubernetes.io/hostname" $.Values.rack.nodeLabel | uniq }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ toJson $selector }}
        {{- end }}
        {{- end }}
      {{- if $hasRack }}
      initContainers:
        - name: rack
          {{- include "ottla.containerSettings" $ | nindent 10 }}
          command: [bash, /etc/ottla/chart/rack.sh]
          resources: {{ toJson $pool.resources }}
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: RACK_LABEL, value: {{ quote $.Values.rack.nodeLabel }}}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: chart, mountPath: /etc/ottla/chart}
            - {name: account, mountPath: /etc/ottla/account}
      {{- end }}
      containers:
        - name: ottla
          {{- include "ottla.containerSettings" $ | nindent 10 }}
          command: [bash, /etc/ottla/chart/start.sh]
          resources: {{ toJson $pool.resources }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_INDEX, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
            - {name: CLUSTER_ID, valueFrom: {configMapKeyRef: {name: {{ $.Release.Name }}-identity, key: clusterId}}}
            - {name: CLUSTER_DOMAIN, value: {{ quote $.Values.clusterDomain }}}
            - {name: POOL, value: {{ quote $pool.name }}}
            - {name: ROLES, value: {{ quote $pool.roleList }}}
            - {name: FIRST_ID, value: {{ int $pool.firstId | quote }}}
            - {name: STOP_WAIT_SECONDS, value: {{ int $.Values.shutdown.waitSeconds | quote }}}
            - {name: OTTLA_LOG_FILE, value: "off"}
            - {name: LOG_DIR, value: /tmp/logs}
            {{- with $.Values.external }}
            {{- if and .enabled $pool.isBroker }}
            {{- if .host }}
            - {name: EXTERNAL_HOST, value: {{ quote .host }}}
            {{- else }}
            - {name: EXTERNAL_HOST, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            {{- end }}
            {{- if eq .type "NodePort" }}
            - {name: FIRST_NODE_PORT, value: {{ int .firstNodePort | quote }}}
            {{- end }}
            {{- end }}
            {{- end }}
            {{- include "ottla.env" $ | nindent 12 }}
          {{- if and $pool.isBroker $.Values.tieredStorage.secretName }}
          envFrom:
            - secretRef: {name: {{ quote $.Values.tieredStorage.secretName }}}
          {{- end }}
          ports:
            - {name: operations, containerPort: 8781}
            {{- if $pool.isBroker }}
            - {name: internal, containerPort: 9091}
            - {name: client, containerPort: 9092}
            {{- if include "ottla.httpScheme" $ }}
            - {name: http-api, containerPort: 8082}
            {{- end }}
            {{- if include "ottla.registryScheme" $ }}
            - {name: registry, containerPort: 8081}
            {{- end }}
            {{- if $.Values.external.enabled }}
            - {name: external, containerPort: 9094}
            {{- end }}
            {{- end }}
            {{- if $pool.isController }}
            - {name: controller, containerPort: 9093}
            {{- end }}
          startupProbe:
            httpGet: {path: /livez, port: operations}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: {{ div $.Values.probes.startupSeconds 2 }}
          livenessProbe:
            httpGet: {path: /livez, port: operations}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: {{ $.Values.probes.readinessPath }}, port: operations}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          lifecycle:
            preStop:
              exec: {command: [bash, /etc/ottla/chart/pre-stop.sh]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: founded, mountPath: /etc/ottla/founded}
            {{- include "ottla.volumeMounts" $ | nindent 12 }}
            {{- range $.Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: chart, configMap: {name: {{ $.Release.Name }}-chart}}
        - {name: founded, configMap: {name: {{ $.Release.Name }}-founded, optional: true}}
        {{- include "ottla.volumes" $ | nindent 8 }}
        {{- if $hasRack }}
        # Only the init container gets a token.
        {{- include "ottla.accountVolume" $ | nindent 8 }}
        {{- end }}
        {{- range $.Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $pool.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ $pool.storage.size }}}
{{- end }}
