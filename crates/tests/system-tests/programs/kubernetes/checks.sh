#!/bin/bash
# The checks of `cargo xtask it kubernetes`. Each argument names a function, which runs on the sandbox's node.
#
# The release `load` has TLS and SCRAM. A producer writes to it with acks=all from `install_previous` until
# `no_record_is_lost`, and every step in between must leave that producer making progress.
set -euo pipefail
shopt -s inherit_errexit

readonly CHART=packaging/helm/ottla DOMAIN=default.svc.cluster.local CLUSTER_ID=MkU3OEVBNTcwNTJENDM2Qg
readonly CLIENT=(--command-config load/client.properties)

# ---- helpers

fail() {
  echo "$*" >&2
  exit 1
}

equal() {
  [ "$2" = "$3" ] || fail "$1: expected '$3', got '$2'"
}

# Retries a command until it succeeds. The limit only detects a hang.
await() {
  local output deadline=$((SECONDS + 300))
  until output=$("$@" 2>&1); do
    ((SECONDS < deadline)) || fail "timed out waiting for $*: $output"
    sleep 1
  done
}

prints() {
  local output
  output=$("${@:2}" 2>&1) || true
  [[ $output == *"$1"* ]] || fail "expected '$1' from ${*:2}, got: $output"
}

# Prints the uid and the restart count of each of a release's nodes.
pods() {
  kubectl get pods -l "app.kubernetes.io/instance=$1,app.kubernetes.io/component=node" \
    -o jsonpath='{range .items[*]}{.metadata.uid} {.status.containerStatuses[0].restartCount}{"\n"}{end}'
}

# Prints the resources that a refused command must not change.
resources() {
  kubectl get statefulsets,services,configmaps,pdb -o jsonpath='{range .items[*]}{.metadata.name} {.spec} {.data}{"\n"}{end}'
  pods kafka
}

# refused MESSAGE HELM_ARGUMENTS...
refused() {
  local before output
  before=$(resources)
  if output=$(helm "${@:2}" 2>&1); then fail "helm ${*:2} succeeded"; fi
  [[ $output == *"$1"* ]] || fail "expected '$1' from helm ${*:2}, got: $output"
  [ "$(resources)" = "$before" ] || fail "helm ${*:2} changed the release"
}

rolled_out() {
  local set
  for set in $(kubectl get statefulsets -l "app.kubernetes.io/instance=$1" -o name); do
    kubectl rollout status "$set" --timeout 15m
  done
}

settled() {
  rolled_out "$1"
  kubectl exec "$1-controller-0" -- ottla health --wait 300
}

purge() {
  helm uninstall "$1" --wait --ignore-not-found
  kubectl delete pvc,configmap,job -l "app.kubernetes.io/instance=$1"
}

# Prints the directory of a pod's volume on the node.
volume() {
  echo "/mnt/volumes/$(kubectl get pvc "data-$1" -o jsonpath='{.metadata.uid}')"
}

# http_status HOST PATH [HOST_HEADER]
http_status() {
  local status
  exec 3<>"/dev/tcp/$1/8781"
  printf 'GET %s HTTP/1.0\r\nHost: %s\r\n\r\n' "$2" "${3:-$1}" >&3
  read -r _ status _ <&3
  echo "$status"
}

# ---- the release `kafka`, with the default values

install_defaults() {
  helm lint --strict "$CHART"
  helm install kafka "$CHART" --wait --timeout 15m
  settled kafka
  kubectl exec kafka-controller-0 -- ottla topic create orders -p 3
  echo hello | kcat -b kafka:9092 -P -t orders
  equal records "$(kcat -b kafka:9092 -C -t orders -e -q)" hello
  local pod=kafka-controller-0.kafka-nodes.$DOMAIN
  equal "the console from another host" "$(http_status "$pod" /api/overview)" 403
  equal "metrics from another host" "$(http_status "$pod" '/metrics?only=cluster')" 200
}

bad_values() {
  local upgrade=(upgrade kafka "$CHART" --set)
  refused "'replica' not allowed" "${upgrade[@]}" pools.controller.replica=5
  refused "/pools/controller/roles/0" "${upgrade[@]}" 'pools.controller.roles={worker}'
  refused "both have node id 2" "${upgrade[@]}" pools.broker.replicas=1,pools.broker.firstId=2
  refused "exactly one pool" "${upgrade[@]}" 'pools.broker.replicas=1,pools.broker.roles={controller}'
  refused "firstId of the pool controller cannot change" "${upgrade[@]}" pools.controller.firstId=1
  refused "config sets log.dirs" "${upgrade[@]}" 'config.log\.dirs=/tmp'
  refused "num.partitions must be an integer" "${upgrade[@]}" 'config.num\.partitions=many'
  refused "belong to cluster" "${upgrade[@]}" clusterId=5L6g3nShT-eMCtK--X86sw
  refused "console.allowAnonymous=true" "${upgrade[@]}" console.enabled=true
  refused "external.host" "${upgrade[@]}" external.enabled=true,external.type=LoadBalancer
  refused "apply only to S3" "${upgrade[@]}" tieredStorage.region=eu-west-1
  refused "/tieredStorage/url" "${upgrade[@]}" tieredStorage.url=bucket
  refused "Prometheus Operator" "${upgrade[@]}" monitoring.rules=true
}

bad_secrets() {
  local install=(install other "$CHART" --set)
  kubectl create secret generic partial --from-literal tls.crt=x --from-literal tls.key=x
  kubectl create secret generic whole --from-literal tls.crt=x --from-literal tls.key=x --from-literal ca.crt=x
  kubectl create secret generic spaced --from-literal 'node=two words'
  refused "the Secret absent, which does not exist" "${install[@]}" tls.secretName=absent
  refused "has no key ca.crt" "${install[@]}" tls.secretName=partial
  refused "needs TLS" "${install[@]}" scram.secretName=spaced
  refused "the password of node" "${install[@]}" tls.secretName=whole,scram.secretName=spaced
  refused "cannot change to SSL" upgrade kafka "$CHART" --set tls.secretName=whole
}

unsafe_scale_down() {
  local upgrade=(upgrade kafka "$CHART" --set pools.controller.replicas=2)
  refused "add --set 'removeNodes={2}'" "${upgrade[@]}"
  # The topics have three replicas, so there is nowhere to move them.
  refused "every other broker already has a replica" "${upgrade[@]}" --set 'removeNodes={2}'
  helm upgrade kafka "$CHART" --set pools.broker.replicas=1 --wait --timeout 15m
  refused "would stop kafka-broker-0" rollback kafka 1
  # Helm leaves the release in the state pending-rollback. This is the fix that the message gives.
  helm rollback kafka "$(helm history kafka | awk -F '\t' '$3 ~ /^deployed/ { print $1 + 0 }')" --wait --timeout 15m
  helm upgrade kafka "$CHART" --set 'removeNodes={100}' --wait --timeout 15m
  settled kafka
}

evict() {
  echo "{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\", \"metadata\": {\"name\": \"$1\"}}" |
    kubectl create --raw "/api/v1/namespaces/default/pods/$1/eviction" -f -
}

# Prints the checksums of the files in a directory.
checksums() {
  find "$1" -type f -exec sha256sum {} + | sort
}

# Stops node 2 and gives its volume another cluster id, so that it stays down.
foreign_volume() {
  local directory before
  directory=$(volume kafka-controller-2)
  cp "$directory/log/meta.properties" meta.properties
  sed -i 's/^cluster.id=.*/cluster.id=5L6g3nShT-eMCtK--X86sw/' "$directory/log/meta.properties"
  await evict kafka-controller-2
  await prints "belongs to cluster 5L6g3nShT-eMCtK--X86sw, but this release is cluster" \
    kubectl get pod kafka-controller-2 -o jsonpath='{.status.containerStatuses[0].lastState.terminated.message}'
  before=$(checksums "$directory")
  kubectl delete pod kafka-controller-2
  await prints "Nothing was changed" kubectl logs kafka-controller-2
  equal "the volume's files" "$(checksums "$directory")" "$before"
}

# Needs node 2 to be down.
second_stop_waits() {
  local deletion
  prints "disruption budget" evict kafka-controller-1
  kubectl delete pod kafka-controller-1 &
  deletion=$!
  await prints "preStop: waiting" kubectl logs kafka-controller-1
  echo again | kcat -b "kafka-controller-0.kafka-nodes:9092" -P -t orders -X acks=all
  cat meta.properties >"$(volume kafka-controller-2)/log/meta.properties"
  kubectl delete pod kafka-controller-2
  wait "$deletion"
  settled kafka
}

# Node 0 starts with an empty volume while no peer is ready, so only the ConfigMap tells it that it is not new.
cold_start() {
  local id
  id=$(kubectl get configmap kafka-identity -o jsonpath='{.data.clusterId}')
  helm uninstall kafka --wait
  await equal_output "" pods kafka
  kubectl delete pvc data-kafka-controller-0
  refused "its controllers' claims are gone" install kafka "$CHART" --set pools.controller.replicas=1
  helm install kafka "$CHART" --wait --timeout 15m
  settled kafka
  prints "node 0 joins cluster $id" kubectl logs kafka-controller-0
  equal records "$(kcat -b kafka:9092 -C -t orders -e -q | sort | xargs)" "again hello"
}

equal_output() {
  equal "${*:2}" "$("${@:2}")" "$1"
}

# The operator's CRDs are not available, so these accept any fields.
monitoring_resources() {
  local kind
  for kind in PodMonitor PrometheusRule; do
    kubectl apply -f - <<END
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ${kind,,}s.monitoring.coreos.com}
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: {kind: $kind, plural: ${kind,,}s}
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
END
  done
  kubectl wait --for condition=Established crd --all --timeout 5m
  helm upgrade kafka "$CHART" --set monitoring.podMonitor=true,monitoring.rules=true
  equal "pods with node metrics" "$(selected_by kafka-node)" "kafka-controller-0 kafka-controller-1 kafka-controller-2"
  equal "pods with cluster metrics" "$(selected_by kafka-cluster)" kafka-controller-0
  equal alerts "$(kubectl get prometheusrule kafka -o jsonpath='{.spec.groups[*].rules[*].alert}')" \
    "$(sed -n 's/.*- alert: //p' "$CHART/files/alerts.yaml" | xargs)"
  helm template kafka "$CHART" --set external.enabled=true,external.type=LoadBalancer,'external.host=kafka-{id}.example.com' \
    --show-only templates/services.yaml | kubectl apply --dry-run=server --validate=strict -f -
}

selected_by() {
  local labels
  # shellcheck disable=SC2016
  labels=$(kubectl get podmonitor "$1" -o go-template='{{range $k, $v := .spec.selector.matchLabels}}{{$k}}={{$v}},{{end}}')
  kubectl get pods -l "${labels%,}" -o jsonpath='{.items[*].metadata.name}'
}

# ---- the release `kafka`, from the output of helm template

render() {
  helm template kafka "$CHART" --set "clusterId=$CLUSTER_ID" "$@"
}

on_first_node() {
  kubectl exec -i kafka-controller-0 -- "$@"
}

jobs_complete() {
  kubectl wait --for condition=Complete job --all --timeout 15m
}

brokers_are() {
  equal brokers "$(kafka-cluster.sh list-endpoints --include-fenced-brokers --bootstrap-server kafka:9092 |
    awk 'NR > 1 { print $1 }' | sort -n | xargs)" "$1"
}

has_record() {
  equal "the records of $1" "$(kcat -b kafka:9092 -C -t "$1" -e -q)" hello
}

# Creates a topic with one record, whose only replica is on node 100.
create_single_copy() {
  await kafka-topics.sh --bootstrap-server kafka:9092 --create --topic "$1" --replica-assignment 100
  echo hello | kcat -b kafka:9092 -P -t "$1"
}

delete_rendered() {
  render | kubectl delete --ignore-not-found -f -
  kubectl delete job --all
  await equal_output "" pods kafka
}

apply_template() {
  local before
  render | kubectl apply -f -
  settled kafka
  jobs_complete
  kubectl get configmap kafka-founded
  prints "node 0 founds the quorum" kubectl logs kafka-controller-0
  on_first_node ottla topic create orders -p 3
  echo hello | kcat -b kafka:9092 -P -t orders
  before=$(resources)
  render | kubectl apply -f -
  prints "field is immutable" kubectl apply -f <(render --set clusterId=)
  equal "the release" "$(resources)" "$before"
}

kustomize() {
  mkdir -p overlay
  render "$@" >overlay/kafka.yaml
  echo "{namespace: default, resources: [kafka.yaml]}" >overlay/kustomization.yaml
  kubectl apply -k overlay --prune -l app.kubernetes.io/instance=kafka
  settled kafka
  jobs_complete
}

apply_changed_values() {
  kustomize --set 'pools.broker.replicas=1,config.num\.partitions=2'
  prints num.partitions=2 on_first_node cat /tmp/server.properties
  create_single_copy drained
  on_first_node ottla node remove 100 --yes --no-wait
  kustomize --set 'removeNodes={100},config.num\.partitions=2'
  kubectl delete pvc data-kafka-broker-0
  brokers_are "0 1 2"
  has_record drained
}

superseded_removal() {
  local values=(--set 'config.num\.partitions=2') job
  kubectl delete job --all
  kustomize "${values[@]}" --set pools.broker.replicas=1
  create_single_copy stranded
  kubectl delete statefulset kafka-broker --cascade=foreground
  job=$(render "${values[@]}" --set 'removeNodes={100}' | kubectl apply -f - -o name | grep finish)
  await kubectl exec "$job" -- sh -c 'grep -qas "node.remove.100" /proc/*/cmdline'
  render "${values[@]}" --set pools.broker.replicas=1 | kubectl apply -f -
  await prints "removeNodes has changed" kubectl logs --tail 5 -l "job-name=${job#*/}"
  settled kafka
  brokers_are "0 1 2 100"
  has_record stranded
  kubectl delete job --all
  on_first_node ottla node remove 100 --yes --no-wait
  kubectl delete statefulset kafka-broker --cascade=foreground
  on_first_node ottla node remove 100 --yes
}

# The other controllers cannot start at first, because their volumes have another cluster id.
lost_volume_and_record() {
  local files=("$(volume kafka-controller-1)/log/meta.properties" "$(volume kafka-controller-2)/log/meta.properties")
  delete_rendered
  kubectl delete pvc/data-kafka-controller-0 configmap/kafka-founded
  sed -i 's/^cluster.id=.*/cluster.id=5L6g3nShT-eMCtK--X86sw/' "${files[@]}"
  render | kubectl apply -f -
  await prints "Waiting for these nodes" kubectl logs kafka-controller-0
  [ ! -e "$(volume kafka-controller-0)/log" ] || fail "the empty volume was formatted"
  # One of three voters is not ready, but it knows the quorum.
  sed -i "s/^cluster.id=.*/cluster.id=$CLUSTER_ID/" "${files[0]}"
  kubectl delete pod kafka-controller-1
  await prints "node 0 joins" kubectl logs kafka-controller-0
  sed -i "s/^cluster.id=.*/cluster.id=$CLUSTER_ID/" "${files[1]}"
  kubectl delete pod kafka-controller-2
  settled kafka
  has_record orders
  jobs_complete
  kubectl get configmap kafka-founded
}

all_volumes_lost() {
  delete_rendered
  kubectl delete pvc --all
  render | kubectl apply -f -
  await prints "node 0 joins" kubectl logs kafka-controller-0
  prints "The ConfigMap kafka-founded records" kubectl logs kafka-controller-0
  delete_rendered
  kubectl delete pvc,configmap -l app.kubernetes.io/instance=kafka
}

# Only the broker's volume survives. Its pod cannot be scheduled at first, so its name does not resolve.
only_broker_volume_left() {
  local values=(--set "pools.controller.replicas=1,pools.broker.replicas=1") log before
  render "${values[@]}" | kubectl apply -f -
  settled kafka
  create_single_copy survivor
  jobs_complete
  kubectl delete statefulset kafka-broker --cascade=foreground
  delete_rendered
  kubectl delete pvc/data-kafka-controller-0 configmap/kafka-founded
  log=$(volume kafka-broker-0)/log/survivor-0
  before=$(cat "$log"/*.log | sha256sum)
  render "${values[@]}" --set pools.broker.nodeSelector.absent=label | kubectl apply -f -
  await prints "quorum" kubectl logs kafka-controller-0
  prints "whether a quorum exists: kafka-broker-0" kubectl logs kafka-controller-0
  [ ! -e "$(volume kafka-controller-0)/log" ] || fail "the empty volume was formatted"
  kubectl label node node absent=label
  await prints "The volume is empty" kubectl logs kafka-controller-0
  prints "kafka-broker-0 belongs to an existing quorum" kubectl logs kafka-controller-0
  equal "the broker's records" "$(cat "$log"/*.log | sha256sum)" "$before"
  kubectl delete statefulset kafka-broker --wait=false
  kubectl delete pod kafka-broker-0 --ignore-not-found --grace-period 1
  delete_rendered
  kubectl delete pvc,configmap -l app.kubernetes.io/instance=kafka
}

# run_hooks PHASE HELM_ARGUMENTS...: runs the hooks of the phase pre or post, and deletes them.
run_hooks() {
  render "${@:2}" --show-only templates/hooks.yaml |
    awk -v hook="helm.sh/hook: $1-install" '/^---$/ { if (wanted) print text; text = wanted = "" }
      { text = text "\n" $0 } index($0, hook) { wanted = 1 } END { if (wanted) print text }' | kubectl create -f -
  jobs_complete
  kubectl delete job --all
}

# Argo CD runs the install and upgrade hooks at every sync, and prunes what is no longer in the output.
sync() {
  run_hooks pre "$@"
  render "$@" --no-hooks | kubectl apply -f - --prune -l app.kubernetes.io/instance=kafka
  rolled_out kafka
  run_hooks post "$@"
  settled kafka
}

sync_in_phases() {
  sync --set 'pools.broker.replicas=1,removeNodes={7}'
  kubectl get configmap kafka-founded
  create_single_copy drained
  sync --set 'removeNodes={100}'
  brokers_are "0 1 2"
  has_record drained
  sync --set 'removeNodes={100}'
}

# ---- the release `kafka`, with IPv6

ipv6_only() {
  local values=(--set "external.enabled=true,rack.enabled=true,console.enabled=true,console.allowAnonymous=true")
  render "${values[@]}" | kubectl apply -f -
  settled kafka
  jobs_complete
  prints fd88: kubectl get pod kafka-controller-0 -o 'jsonpath={.status.podIP}'
  prints zone-a on_first_node ottla status
  on_first_node ottla topic create orders -p 3
  echo hello | kcat -b '[fd88::1]:30999' -P -t orders
  has_record orders
  equal "the console's Service" "$(http_status kafka-console /api/overview)" 200
  prints "ok to stop" on_first_node ottla node check ok-to-stop
  kubectl delete pod kafka-controller-1
  settled kafka
}

upgrade_to_dual_stack() {
  local address addresses tag
  tar -xf released.tar --no-same-owner
  # The sandbox has only this build's image, whose tag is not the released chart's default.
  tag=$(sed -n 's/^appVersion: //p' "$CHART/Chart.yaml")
  helm install kafka ./released --set-string "image.tag=$tag" --wait --timeout 15m
  settled kafka
  on_first_node ottla topic create orders -p 3
  echo hello | kcat -b kafka:9092 -P -t orders
  helm upgrade kafka "$CHART" --reuse-values --wait --timeout 15m
  helm upgrade kafka "$CHART" --set services.ipFamilyPolicy=PreferDualStack --wait --timeout 15m
  kubectl delete pod kafka-controller-0
  settled kafka
  read -ra addresses <<<"$(kubectl get service kafka -o jsonpath='{.spec.clusterIPs[*]}') "
  equal "the Service's addresses" "${#addresses[@]}" 2
  equal "records by IPv4" "$(kcat -X broker.address.family=v4 -b kafka:9092 -C -t orders -e -q)" hello
  equal "records by IPv6" "$(kcat -X broker.address.family=v6 -b kafka:9092 -C -t orders -e -q)" hello
  for address in $(kubectl get pod kafka-controller-0 -o jsonpath='{.status.podIPs[*].ip}'); do
    equal "the probe at $address" "$(http_status "$address" /readyz localhost)" 200
  done
}

# ---- the guide's releases

guide_features() {
  prints zone-a kubectl exec kafka-controller-0 -- ottla status
  equal "the console's Service" "$(http_status kafka-console /api/overview)" 200
  equal "the Ingress host" "$(http_status kafka-console /api/overview console.example.com)" 200
  equal "another host" "$(http_status kafka-console /api/overview other.example.com)" 421
  prints 10.88.0.1:31002 kcat -b 10.88.0.1:30999 -L
}

guide_security() {
  local pod=secure-broker-0.secure-nodes.$DOMAIN
  await serves "$pod" tls.crt
  equal "metrics without a user" "$(http_status "$pod" '/metrics?only=node')" 200
  [ "$(http_status "$pod" /api/overview)" != 200 ] || fail "the console is open without a user"
  kubectl exec secure-broker-0 -- sh -c "sed 's/password=\"/&wrong/' /tmp/admin.properties >/tmp/wrong.properties"
  prints "uthentication failed" kubectl exec secure-broker-0 -- \
    ottla topic list -b "secure.$DOMAIN:9092" --command-config /tmp/wrong.properties
  purge secure
}

# ---- the release `load`

# issue CA [OPTION]: writes a new key, with an option of openssl genrsa, and its certificate.
issue() {
  openssl genrsa "${@:2}" -out load/tls.key 2048
  openssl req -new -key load/tls.key -subj /CN=load |
    openssl x509 -req -CA "load/$1.crt" -CAkey "load/$1.key" -days 2 -out load/tls.crt \
      -extfile <(echo "subjectAltName=DNS:load.$DOMAIN,DNS:*.load-nodes.$DOMAIN")
}

# publish CA_FILE
publish() {
  kubectl create secret generic load-tls --from-file load/tls.crt --from-file load/tls.key --from-file "ca.crt=$1" \
    --dry-run=client -o yaml | kubectl apply -f -
}

# serves HOST CERTIFICATE
serves() {
  equal "the certificate of $1" "$(openssl s_client -connect "$1:9092" </dev/null 2>/dev/null | openssl x509)" "$(cat "$2")"
}

upgrade() {
  helm upgrade --install load "$CHART" --set tls.secretName=load-tls,scram.secretName=load-users --wait --timeout 20m "$@"
}

acknowledged() {
  grep -c producer_send_success load/producer.log || true
}

exceeds() {
  (($(acknowledged) > $1))
}

# Waits until the cluster is healthy and more records have been acknowledged, and checks that no node has crashed.
progresses() {
  settled load
  await exceeds $(($(acknowledged) + 200))
  equal "pods that restarted" "$(pods load | grep -v ' 0$' || true)" ""
}

# has_nodes BROKERS VOTERS: the registered brokers and the voters, by id.
has_nodes() {
  local server=(--bootstrap-server "load.$DOMAIN:9092" "${CLIENT[@]}")
  equal brokers "$(kafka-cluster.sh list-endpoints --include-fenced-brokers "${server[@]}" |
    awk 'NR > 1 { print $1 }' | sort -n | xargs)" "$1"
  equal voters "$(kafka-metadata-quorum.sh "${server[@]}" describe --replication |
    awk '/Leader|Follower/ { print $1 }' | sort -n | xargs)" "$2"
}

install_previous() {
  local ca
  mkdir load
  for ca in first second; do
    openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj "/CN=$ca" -keyout "load/$ca.key" -out "load/$ca.crt" 2>/dev/null
  done
  cat load/first.crt load/second.crt >load/both.crt
  issue first
  publish load/first.crt
  # The passwords have characters that a shell or a properties file could misread.
  kubectl create secret generic load-users --from-literal "node=n\$o;d'e=#" --from-literal "admin=a+d/m\$i;n=="
  cat >load/client.properties <<END
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=$PWD/load/both.crt
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="a+d/m\$i;n==";
END
  upgrade --set image.repository=localhost/ottla,image.tag=previous,probes.readinessPath=/readyz
  settled load
  ottla topic create load -p 12 -b "load.$DOMAIN:9092" "${CLIENT[@]}"
  setsid kafka-verifiable-producer.sh --bootstrap-server "load.$DOMAIN:9092" "${CLIENT[@]}" --topic load --acks -1 \
    --throughput 100 --repeating-keys 1000 >load/producer.log 2>load/producer.err </dev/null &
  echo $! >load/producer.pid
  progresses
}

upgrade_image() {
  upgrade
  progresses
  equal images "$(kubectl get pods -l ottla/broker -o jsonpath='{.items[*].spec.containers[0].image}' | grep -c previous || true)" 0
}

delete_pod() {
  kubectl delete pod load-controller-1
  progresses
}

replace_volume() {
  local old new
  old=$(sed -n 's/^directory.id=//p' "$(volume load-controller-0)/log/meta.properties")
  kubectl delete pvc data-load-controller-0 --wait=false
  kubectl delete pod load-controller-0
  progresses
  new=$(sed -n 's/^directory.id=//p' "$(volume load-controller-0)/log/meta.properties")
  [ "$new" != "$old" ] || fail "the volume was not replaced"
  prints "node 0 joins" kubectl logs load-controller-0
  await has_nodes "0 1 2" "0 1 2"
  kafka-metadata-quorum.sh --bootstrap-server "load.$DOMAIN:9092" "${CLIENT[@]}" describe --replication >load/quorum
  grep -qE -- "$new.*(Leader|Follower)" load/quorum || fail "the new volume is not a voter: $(cat load/quorum)"
}

# has_replicas POD
has_replicas() {
  compgen -G "$(volume "$1")/log/load-*" >/dev/null || fail "$1 has no replicas"
}

scale_out() {
  local before
  before=$(pods load)
  upgrade --set pools.controller.replicas=5
  await has_nodes "0 1 2 3 4" "0 1 2 3 4"
  kubectl exec load-controller-0 -- ottla rebalance --execute
  progresses
  has_replicas load-controller-3
  has_replicas load-controller-4
  equal "the first three pods" "$(pods load | head -n 3)" "$before"
}

scale_in() {
  upgrade --set 'removeNodes={3,4}'
  progresses
  has_nodes "0 1 2" "0 1 2"
}

# mounts CA_FILE
mounts() {
  local node
  for node in 0 1 2; do kubectl exec "load-controller-$node" -- cat /etc/ottla/tls/ca.crt | cmp - "$1" || return; done
}

rotate_certificates() {
  local before node
  before=$(pods load)
  publish load/both.crt
  await mounts load/both.crt
  # The PKCS #1 format is cert-manager's default.
  issue second -traditional
  publish load/both.crt
  for node in 0 1 2; do await serves "load-controller-$node.load-nodes.$DOMAIN" load/tls.crt; done
  publish load/second.crt
  await mounts load/second.crt
  equal "the pods" "$(pods load)" "$before"
  # Existing connections prove nothing. This node trusts only the new CA, and the others must accept it.
  kubectl delete pod load-controller-2
  progresses
}

roll_two_pools() {
  upgrade --set pools.broker.replicas=2
  kubectl exec load-controller-0 -- ottla rebalance --execute
  has_replicas load-broker-1
  upgrade --set 'pools.broker.replicas=2,config.log\.retention\.bytes=10000000000'
  progresses
  prints log.retention.bytes=10000000000 kubectl exec load-broker-0 -- cat /tmp/server.properties
}

has_exited() {
  ! kill -0 "$1"
}

no_record_is_lost() {
  local producer
  producer=$(cat load/producer.pid)
  kill "$producer"
  await has_exited "$producer"
  sed -nE 's/.*producer_send_success.*"value":"([0-9]+)","offset":([0-9]+),.*"partition":([0-9]+).*/\3 \2 \1/p' \
    load/producer.log | sort >load/acknowledged
  equal "parsed acknowledgements" "$(wc -l <load/acknowledged)" "$(acknowledged)"
  equal "partitions with records" "$(cut -d ' ' -f 1 load/acknowledged | uniq | wc -l)" 12
  ottla consume -t load -e -q -f '%p %o %s\n' -b "load.$DOMAIN:9092" "${CLIENT[@]}" | sort >load/stored
  equal "lost records (partition, offset, value)" "$(comm -23 load/acknowledged load/stored | head)" ""
  echo "note: $(acknowledged) records acknowledged, $(grep -c producer_send_error load/producer.log || true) failed"
}

# Every change of an ISR is a record in the metadata log, so no short dip is missed.
no_isr_below_minimum() {
  local segments
  segments=("$(volume load-controller-1)"/log/__cluster_metadata-0/*.log)
  equal "the first segment" "${segments[0]##*/}" 00000000000000000000.log
  kafka-dump-log.sh --cluster-metadata-decoder --files "$(IFS=, && echo "${segments[*]}")" | grep '"isr":' >load/isrs
  grep -qE '"isr":\[[0-9]+,[0-9]+\]' load/isrs || fail "no ISR ever shrank, so the log is not the right one"
  equal "ISRs below two replicas" "$(grep -E '"isr":\[[0-9]*\]' load/isrs | head -n 5 || true)" ""
  echo "note: $(wc -l <load/isrs) ISR changes"
}

for check in "$@"; do "$check"; done
