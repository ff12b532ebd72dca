#!/bin/sh
# Starts a node from the files that the Strimzi operator mounts in /opt/kafka/custom-config.
set -eu

# shellcheck source=../container/common
. /opt/kafka/container/common
given=/opt/kafka/custom-config
config=$given/server.config

for file in server.config cluster.id metadata.version; do
  [ -r "$given/$file" ] || fail "Cannot read $given/$file, which the Strimzi operator provides.
    next: use this image as spec.kafka.image of a Kafka resource; elsewhere, use Ottla's standard image"
done
cluster_id=$(cat "$given/cluster.id")
node_id=$(setting node.id "$config")
metadata=$(setting metadata.log.dir "$config")

for meta in /var/lib/kafka/*/"kafka-log$node_id"/meta.properties; do
  stored=$(setting cluster.id "$meta")
  [ -z "$stored" ] || [ "$stored" = "$cluster_id" ] ||
    fail "The volume at ${meta%/*} belongs to cluster $stored, but the Kafka resource has the id $cluster_id. Nothing was changed.
    next: mount this node's own volume, or an empty one; to recover the volume's cluster, set status.clusterId to $stored"
done

# If kraftMetadata now selects another volume, move the metadata log there. An interrupted move is repeated at the next
# start, and the former copy is deleted only when the new one is complete.
log=__cluster_metadata-0
for former in /var/lib/kafka/data-*/"kafka-log$node_id/$log"; do
  if [ -z "$metadata" ] || [ ! -d "$former" ] || [ "$former" = "$metadata/$log" ]; then continue; fi
  echo "Moving the metadata log from $former to $metadata"
  if [ ! -d "$metadata/$log" ]; then
    rm -rf "$metadata.moving"
    mkdir -p "$metadata"
    cp -R "$former" "$metadata.moving"
    sync -f "$metadata.moving"
    mv "$metadata.moving" "$metadata/$log"
    sync "$metadata"
  fi
  rm -rf "$former"
done

ottla kafka-storage format --ignore-formatted --config="$config" --cluster-id="$cluster_id" \
  --release-version="$(cat "$given/metadata.version")"

# Strimzi's PodMonitor scrapes port 9404 without credentials. The console on that port stays closed to other pods.
host=127.0.0.1
[ "${KAFKA_JMX_EXPORTER_ENABLED-}" != true ] || host=0.0.0.0
set -- --override "ottla.ops.listener=$host:9404"
grep -q '^ottla\.ops\.open=' "$config" || set -- "$@" --override ottla.ops.open=health,metrics

export OTTLA_LOG_FILE=off
[ ! -f "$given/log4j2.properties" ] || export OTTLA_LOG4J_FILE="$given/log4j2.properties"

# Earlier operators write no agent.config, and always use mutual TLS.
agent=$given/agent.config
if [ ! -f "$agent" ]; then
  agent=/tmp/agent.config
  printf 'sslKeyStoreSecretName=%s\nsslTrustStoreSecretName=%s-cluster-ca-cert\n' "$(uname -n)" "$KAFKA_CLUSTER_NAME" >"$agent"
fi

# Unlike Strimzi's own script, this one keeps quorum-state: without it, a controller could vote twice in one epoch.
exec ottla strimzi-start "$agent" 127.0.0.1:9404 "$config" "$@"
