{{- /* The rules that values.schema.json cannot express. A failure stops Helm before it changes anything. */}}
{{- $cluster := include "ottla.cluster" . | fromJson }}
{{- $installed := include "ottla.installed" . | fromJson }}
{{- $name := .Release.Name }}{{ $namespace := .Release.Namespace }}

{{- /* Pools */}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" $name) }}
  {{- fail (printf "the release name %s cannot be the start of a Service name. Use at most 40 letters, digits and hyphens, starting with a letter." $name) }}
{{- end }}
{{- $controllerPools := list }}
{{- range $pool := $cluster.pools }}
  {{- if $pool.isController }}{{ $controllerPools = append $controllerPools $pool.name }}{{ end }}
  {{- if gt (len $pool.set) 52 }}
    {{- fail (printf "the StatefulSet name %s is longer than 52 characters. Shorten the name of the release or the pool." $pool.set) }}
  {{- end }}
  {{- range $key := concat (keys $.Values.config) (keys $pool.config) }}
    {{- $owned := "node\\.id|broker\\.id|process\\.roles|(advertised\\.)?listeners|listener\\.security\\.protocol\\.map|inter\\.broker\\.listener\\.name|controller\\.listener\\.names|controller\\.quorum\\.(voters|bootstrap\\.servers|auto\\.join\\.enable)|(metadata\\.)?log\\.dirs?|ottla\\.ops\\.(listener|open|anonymous|hosts)" }}
    {{- if $.Values.tls.secretName }}{{ $owned = print $owned "|ssl\\.(key|trust)store\\..*" }}{{ end }}
    {{- if $.Values.scram.secretName }}{{ $owned = print $owned "|super\\.users|authorizer\\.class\\.name|sasl\\.mechanism\\..*" }}{{ end }}
    {{- if include "ottla.registryScheme" $ }}{{ $owned = print $owned "|ottla\\.schema\\.registry\\.(listener|security\\.listener\\.name)" }}{{ end }}
    {{- if include "ottla.httpScheme" $ }}{{ $owned = print $owned "|ottla\\.http\\.(listener|security\\.listener\\.name|cors\\.origins)" }}{{ end }}
    {{- if $.Values.rack.enabled }}{{ $owned = print $owned "|broker\\.rack" }}{{ end }}
    {{- if $.Values.tieredStorage.url }}{{ $owned = print $owned "|ottla\\.tiered\\.url|rsm\\.config\\.storage\\.s3\\.(region|endpoint\\.url)" }}{{ end }}
    {{- if regexMatch (printf "^(%s)$" $owned) $key }}
      {{- fail (printf "config sets %s, which the chart derives from its other values. Remove it; helm show values lists them." $key) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if ne (len $controllerPools) 1 }}
  {{- fail (printf "%d pools with replicas have the controller role. Give it to exactly one pool." (len $controllerPools)) }}
{{- end }}
{{- if not $cluster.brokers }}
  {{- fail "no pool with replicas has the broker role. Set pools.broker.replicas, or add the role to a pool." }}
{{- end }}
{{- $poolOf := dict }}
{{- range $cluster.nodes }}
  {{- if hasKey $poolOf .id }}
    {{- fail (printf "the pools %s and %s both have node id %s. Choose firstId values that are further apart." (get $poolOf .id) .pool .id) }}
  {{- end }}
  {{- $_ := set $poolOf .id .pool }}
  {{- if and .isBroker $.Values.external.enabled (eq $.Values.external.type "NodePort") }}
    {{- $port := add $.Values.external.firstNodePort .id }}
    {{- if or (gt $port 32767) (eq $port (int64 $.Values.external.bootstrapNodePort)) }}
      {{- fail (printf "node %s would get the node port %d, which is above 32767 or is the bootstrap port. Change external.firstNodePort." .id $port) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Features */}}
{{- $isS3 := hasPrefix "s3://" .Values.tieredStorage.url }}
{{- if and (or .Values.tieredStorage.region .Values.tieredStorage.endpoint) (not $isS3) }}
  {{- fail "tieredStorage.region and tieredStorage.endpoint apply only to S3. Set tieredStorage.url to s3://BUCKET/PREFIX, or remove them." }}
{{- end }}
{{- $backup := ternary .Values.backup dict (not (empty (.Values.backup).enabled)) }}
{{- $prune := ternary $backup.prune dict (not (empty ($backup.prune).enabled)) }}
{{- $backupKeys := ternary (list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY") list (hasPrefix "s3://" ($backup.url | default "")) }}
{{- if and $backup (not $backup.url) }}
  {{- fail "backup.enabled needs a store. Set backup.url, for example to s3://BUCKET/PREFIX." }}
{{- end }}
{{- if and (or $backup.region $backup.endpoint) (not $backupKeys) }}
  {{- fail "backup.region and backup.endpoint apply only to S3. Set backup.url to s3://BUCKET/PREFIX, or remove them." }}
{{- end }}
{{- if and $backup (hasPrefix "file:" $backup.url) (not $backup.extraVolumeMounts) }}
  {{- fail "a backup to file:// needs a volume that outlives its pod. Set backup.extraVolumes and backup.extraVolumeMounts." }}
{{- end }}
{{- if and $prune (not $prune.keep) }}
  {{- fail "backup.prune.enabled needs the time for which restore points are kept. Set backup.prune.keep, for example to 30d." }}
{{- end }}
{{- if and .Values.scram.secretName (not .Values.tls.secretName) }}
  {{- fail "scram.secretName needs TLS, because the nodes send their password to each other. Set tls.secretName too." }}
{{- end }}
{{- if and .Values.external.enabled (eq .Values.external.type "LoadBalancer") (not (contains "{id}" .Values.external.host)) }}
  {{- fail "with external.type=LoadBalancer, each broker needs a host name of its own. Set external.host to a name with {id}, such as kafka-{id}.example.com." }}
{{- end }}
{{- if and .Values.console.ingress.host (not .Values.console.enabled) }}
  {{- fail "console.ingress.host is set, but the console is not enabled. Set console.enabled=true." }}
{{- end }}
{{- if and .Values.console.enabled (not .Values.scram.secretName) (not .Values.console.allowAnonymous) }}
  {{- fail "without SCRAM, console.enabled shows all records to everything that can reach a pod. Set scram.secretName, or accept that with console.allowAnonymous=true." }}
{{- end }}
{{- if and (or .Values.monitoring.podMonitor .Values.monitoring.rules) $installed.online (not (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1")) }}
  {{- fail "monitoring.podMonitor and monitoring.rules need the Prometheus Operator, whose CRDs are missing. Install it, or set both to false." }}
{{- end }}

{{- /* Secrets */}}
{{- if $installed.online }}
  {{- range $secret := list
      (dict "value" "tls.secretName" "name" .Values.tls.secretName "keys" (list "tls.crt" "tls.key" "ca.crt"))
      (dict "value" "scram.secretName" "name" .Values.scram.secretName "keys" (list "node"))
      (dict "value" "tieredStorage.secretName" "name" .Values.tieredStorage.secretName "keys" (ternary (list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY") list $isS3))
      (dict "value" "backup.secretName" "name" $backup.secretName "keys" $backupKeys)
      (dict "value" "backup.prune.secretName" "name" $prune.secretName "keys" $backupKeys)
      (dict "value" "backup.encryptionSecretName" "name" $backup.encryptionSecretName "keys" (list "key"))
      (dict "value" "monitoring.basicAuthSecretName" "name" .Values.monitoring.basicAuthSecretName "keys" (list "username" "password")) }}
    {{- if $secret.name }}
      {{- $found := lookup "v1" "Secret" $namespace $secret.name }}
      {{- if not $found }}
        {{- fail (printf "%s names the Secret %s, which does not exist in the namespace %s. Create it with these keys: %s." $secret.value $secret.name $namespace (join ", " $secret.keys | default "the store's environment variables")) }}
      {{- end }}
      {{- range $secret.keys }}
        {{- if not (dig "data" . "" $found) }}
          {{- fail (printf "the Secret %s (%s) has no key %s. Add it." $secret.name $secret.value .) }}
        {{- end }}
      {{- end }}
      {{- if eq $secret.value "scram.secretName" }}
        {{- range $user, $password := $found.data }}
          {{- if not (regexMatch "^[!#-+\\--Z^-~]+$" (b64dec $password)) }}
            {{- fail (printf "the password of %s in the Secret %s cannot be used. Use printable ASCII without spaces, line ends, commas, double quotes, backslashes or square brackets." $user $secret.name) }}
          {{- end }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* Identity and volumes */}}
{{- if and .Values.clusterId $installed.clusterId $installed.founded (ne .Values.clusterId $installed.clusterId) }}
  {{- fail (printf "clusterId is %s, but the volumes of this release belong to cluster %s. Remove clusterId, or use another release name." .Values.clusterId $installed.clusterId) }}
{{- end }}
{{- if and $installed.online (not $installed.sets) }}
  {{- $claims := list }}
  {{- range (lookup "v1" "PersistentVolumeClaim" $namespace "").items }}
    {{- if has (trimPrefix "data-" .metadata.name) $cluster.controllers }}{{ $claims = append $claims .metadata.name }}{{ end }}
  {{- end }}
  {{- if and $claims (not $installed.clusterId) (not .Values.clusterId) }}
    {{- fail (printf "the claim %s already exists, and its cluster id is unknown. Set clusterId to the cluster.id in its log/meta.properties, or delete the old claims." (first $claims)) }}
  {{- end }}
  {{- if and $installed.founded (not $claims) }}
    {{- fail (printf "an earlier release %s founded a cluster, but its controllers' claims are gone. Restore them, or start a new cluster after: kubectl delete pvc,configmap -n %s -l app.kubernetes.io/instance=%s" $name $namespace $name) }}
  {{- end }}
{{- end }}

{{- /* Changes to a running cluster */}}
{{- range $pool := $cluster.pools }}
  {{- with get $installed.sets $pool.name }}
    {{- range list
        (list "roles" (get .annotations "ottla/roles") $pool.roleList)
        (list "firstId" (get .annotations "ottla/first-id") (toString (int $pool.firstId)))
        (list "storage.size" (get .annotations "ottla/storage-size") $pool.storage.size)
        (list "storage.className" (.claim.storageClassName | default "") $pool.storage.className) }}
      {{- if ne (index . 1) (index . 2) }}
        {{- fail (printf "%s of the pool %s cannot change from %q to %q. Keep the old value; to move brokers, add a new pool and remove this one's nodes." (first .) $pool.name (index . 1) (index . 2)) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- range $pool, $set := $installed.sets }}
  {{- $protocol := get $set.annotations "ottla/protocol" }}
  {{- if ne $protocol (include "ottla.protocol" $) }}
    {{- fail (printf "the nodes use %s and cannot change to %s one at a time, because they could not reach each other. Run helm uninstall, which keeps the volumes, and install again." $protocol (include "ottla.protocol" $)) }}
  {{- end }}
  {{- if and (contains "controller" (get $set.annotations "ottla/roles")) (not (has $pool $controllerPools)) }}
    {{- fail (printf "the controllers cannot move from the pool %s to another. Keep that pool." $pool) }}
  {{- end }}
{{- end }}
{{- $allowed := list }}
{{- range .Values.removeNodes }}
  {{- $id := toString (int .) }}
  {{- if hasKey $poolOf $id }}
    {{- fail (printf "removeNodes lists node %s, which the pool %s still has. Lower its replicas, or take the id off the list." $id (get $poolOf $id)) }}
  {{- end }}
  {{- $allowed = append $allowed $id }}
{{- end }}
{{- range $installed.leaving }}
  {{- if not (has . $allowed) }}
    {{- fail (printf "this upgrade would stop nodes that may hold replicas or votes: %s. To drain and remove them, add --set 'removeNodes={%s}'." (join ", " $installed.leaving) (join "," $installed.leaving)) }}
  {{- end }}
{{- end }}
