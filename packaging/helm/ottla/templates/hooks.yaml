{{- /*
The Jobs that run steps of scripts/hook.sh before and after a change.

Without a cluster (helm template), it is unknown whether the output goes to Argo CD, which runs the hooks at every sync,
or to kubectl, for which they are ordinary objects. It must suit both.
*/}}
{{- $cluster := include "ottla.cluster" . | fromJson }}
{{- $installed := include "ottla.installed" . | fromJson }}
{{- $before := list "check_config" }}
{{- $after := list }}
{{- if .Values.scram.secretName }}{{ $after = append $after "create_users" }}{{ end }}
{{- if .Values.removeNodes }}
  {{- if $installed.leaving }}{{ $before = append $before "drain_nodes" }}{{ end }}
  {{- if not $installed.online }}{{ $before = append $before "drain_nodes_before_sync" }}{{ end }}
  {{- $after = append $after "unregister_nodes" }}
{{- end }}
{{- $jobs := list (dict "name" "check" "on" "pre-install,pre-upgrade" "weight" 0 "steps" $before) }}
{{- if $installed.online }}
  {{- $jobs = append $jobs (dict "name" "rollback" "on" "pre-rollback" "weight" 0 "steps" (list "check_rollback")) }}
{{- end }}
{{- if not $installed.founded }}
  {{- $steps := ternary (list "await_quorum") (list "await_quorum" "record_founding") $installed.online }}
  {{- $jobs = append $jobs (dict "name" "quorum" "on" "post-install,post-upgrade" "weight" 0 "steps" $steps) }}
{{- end }}
{{- if $after }}
  {{- $jobs = append $jobs (dict "name" "finish" "on" "post-install,post-upgrade" "weight" 2 "steps" $after) }}
{{- end }}
{{- if include "ottla.applyFiles" . }}
  {{- $jobs = append $jobs (dict "name" "apply" "on" "post-install,post-upgrade" "weight" 3 "steps" (list "apply_files")) }}
{{- end }}
{{- range $job := $jobs }}
{{- $spec := include "ottla.jobSpec" (list $ $job $installed.online) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* A Job cannot be changed, so kubectl needs a new name for each new spec. */}}
  name: {{ $.Release.Name }}-{{ $job.name }}{{ if not $installed.online }}-{{ sha256sum $spec | trunc 8 }}{{ end }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "ottla.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $job.on }}
    helm.sh/hook-weight: {{ quote $job.weight }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec: {{- $spec }}
{{- end }}

{{- /* Takes (list ROOT JOB ONLINE). */}}
{{- define "ottla.jobSpec" }}
{{- $root := first . }}{{ $job := index . 1 }}{{ $online := last . }}
{{- $cluster := include "ottla.cluster" $root | fromJson }}
{{- $pods := list }}{{ range $cluster.nodes }}{{ $pods = append $pods .pod }}{{ end }}
{{- $placement := dict }}{{ range $cluster.pools }}{{ if .isController }}{{ $placement = . }}{{ end }}{{ end }}
{{- $records := has "record_founding" $job.steps }}
  {{- /* Helm reports a failed hook, but kubectl does not. It runs a Job again only if the finished one is gone. */}}
  backoffLimit: {{ if or $online (eq $job.name "check") }}0{{ else }}6{{ end }}
  ttlSecondsAfterFinished: {{ ternary 86400 600 $online }}
  template:
    metadata:
      labels: {{- include "ottla.selector" $root | nindent 8 }}
        app.kubernetes.io/component: hook
    spec:
      {{- include "ottla.podSettings" $root | nindent 6 }}
      {{- if $records }}
      serviceAccountName: {{ $root.Release.Name }}-quorum
      {{- end }}
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      nodeSelector: {{ toJson $placement.nodeSelector }}
      tolerations: {{ toJson $placement.tolerations }}
      containers:
        - name: hook
          {{- include "ottla.containerSettings" $root | nindent 10 }}
          # The script is inline because the release's ConfigMap does not exist before the install. $$ is an escaped $.
          command: [bash, -c, {{ $root.Files.Get "scripts/hook.sh" | replace "$" "$$" | toJson }}, hook.sh]
          args: {{ toJson $job.steps }}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {memory: 512Mi}
          env:
            - {name: CONTROLLERS, value: {{ len $cluster.controllers | quote }}}
            - {name: PODS, value: {{ join " " $pods | quote }}}
            - {name: REMOVE_NODES, value: {{ join " " $root.Values.removeNodes | quote }}}
            - {name: REMOVE_THROTTLE, value: {{ quote $root.Values.removeThrottle }}}
            {{- if $records }}
            - {name: FOUNDED_PATH, value: /api/v1/namespaces/{{ $root.Release.Namespace }}/configmaps/{{ $root.Release.Name }}-founded}
            - {name: FOUNDED_RECORD, value: {{ include "ottla.foundedRecord" (list $root false) | fromYaml | toJson | quote }}}
            {{- end }}
            {{- if eq $job.name "check" }}
            {{- range $index, $pool := $cluster.pools }}
            - name: PROPERTIES_{{ $index }}
              value: | {{- include "ottla.chosenProperties" (list $root $pool) | trim | nindent 16 }}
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
            {{- if eq $job.name "apply" }}
            - {name: BROKERS, value: {{ len $cluster.brokers | quote }}}
            - {name: APPLY_OPTIONS, value: "{{ if $root.Values.apply.prune }}--prune {{ end }}{{ if $root.Values.apply.allowLowering }}--allow-lowering{{ end }}"}
            {{- end }}
            {{- include "ottla.env" $root | nindent 12 }}
          {{- if and (eq $job.name "apply") $root.Values.apply.secretName }}
          envFrom:
            - secretRef: {name: {{ quote $root.Values.apply.secretName }}}
          {{- end }}
          volumeMounts:
            {{- include "ottla.volumeMounts" $root | nindent 12 }}
            {{- if $records }}
            - {name: account, mountPath: /etc/ottla/account}
            {{- end }}
            {{- if eq $job.name "apply" }}
            - {name: apply, mountPath: /etc/ottla/apply}
            {{- end }}
            {{- range $root.Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: chart, configMap: {name: {{ $root.Release.Name }}-chart, optional: {{ eq $job.name "check" "rollback" }}}}
        {{- include "ottla.volumes" $root | nindent 8 }}
        {{- if $records }}
        {{- include "ottla.accountVolume" $root | nindent 8 }}
        {{- end }}
        {{- if eq $job.name "apply" }}
        - {name: apply, configMap: {name: {{ include "ottla.applyFiles" $root }}}}
        {{- end }}
        {{- range $root.Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
