{{- /* The Jobs that run steps of scripts/hook.sh before and after a change. */}}
{{- $cluster := include "ottla.cluster" . | fromJson }}
{{- $installed := include "ottla.installed" . | fromJson }}
{{- $before := list "check_config" }}
{{- $after := list }}
{{- if .Values.scram.secretName }}{{ $after = append $after "create_users" }}{{ end }}
{{- if .Values.removeNodes }}
  {{- if or $installed.leaving (not $installed.online) }}{{ $before = append $before "drain_nodes" }}{{ end }}
  {{- $after = append $after "unregister_nodes" }}
{{- end }}
{{- $jobs := list
    (dict "name" "check" "on" "pre-install,pre-upgrade" "weight" 0 "steps" $before)
    (dict "name" "rollback" "on" "pre-rollback" "weight" 0 "steps" (list "check_rollback")) }}
{{- if not $installed.founded }}
  {{- $jobs = append $jobs (dict "name" "quorum" "on" "post-install,post-upgrade" "weight" 0 "steps" (list "await_quorum")) }}
{{- end }}
{{- if $after }}
  {{- $jobs = append $jobs (dict "name" "finish" "on" "post-install,post-upgrade" "weight" 2 "steps" $after) }}
{{- end }}
{{- $pods := list }}{{ range $cluster.nodes }}{{ $pods = append $pods .pod }}{{ end }}
{{- $placement := dict }}{{ range $cluster.pools }}{{ if .isController }}{{ $placement = . }}{{ end }}{{ end }}
{{- range $job := $jobs }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $.Release.Name }}-{{ $job.name }}
  labels: {{- include "ottla.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $job.on }}
    helm.sh/hook-weight: {{ quote $job.weight }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{- include "ottla.selector" $ | nindent 8 }}
        app.kubernetes.io/component: hook
    spec:
      {{- include "ottla.podSettings" $ | nindent 6 }}
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      nodeSelector: {{ toJson $placement.nodeSelector }}
      tolerations: {{ toJson $placement.tolerations }}
      containers:
        - name: hook
          {{- include "ottla.containerSettings" $ | nindent 10 }}
          # The script is inline because the release's ConfigMap does not exist before the install. $$ is an escaped $.
          command: [bash, -c, {{ $.Files.Get "scripts/hook.sh" | replace "$" "$$" | toJson }}, hook.sh]
          args: {{ toJson $job.steps }}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 512Mi}
          env:
            - {name: CONTROLLERS, value: {{ len $cluster.controllers | quote }}}
            - {name: PODS, value: {{ join " " $pods | quote }}}
            - {name: REMOVE_NODES, value: {{ join " " $.Values.removeNodes | quote }}}
            - {name: REMOVE_THROTTLE, value: {{ quote $.Values.removeThrottle }}}
            {{- if eq $job.name "check" }}
            {{- range $index, $pool := $cluster.pools }}
            - name: PROPERTIES_{{ $index }}
              value: | {{- include "ottla.chosenProperties" (list $ $pool) | trim | nindent 16 }}
                process.roles=broker,controller
                node.id=0
                listeners=CLIENT://localhost:9092,INTERNAL://localhost:9091,CONTROLLER://localhost:9093
                listener.security.protocol.map=CLIENT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT
                inter.broker.listener.name=INTERNAL
                controller.listener.names=CONTROLLER
                controller.quorum.bootstrap.servers=localhost:9093
                log.dirs=/tmp/log
            {{- end }}
            {{- end }}
            {{- include "ottla.env" $ | nindent 12 }}
          volumeMounts:
            {{- include "ottla.volumeMounts" $ | nindent 12 }}
            {{- range $.Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: chart, configMap: {name: {{ $.Release.Name }}-chart, optional: true}}
        {{- include "ottla.volumes" $ | nindent 8 }}
        {{- range $.Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
{{- if not $installed.founded }}
---
# Created once the quorum has all its voters, and never deleted. From then on, no empty volume founds a quorum.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-founded
  labels: {{- include "ottla.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-weight: "1"
data:
  founded: "true"
{{- end }}
