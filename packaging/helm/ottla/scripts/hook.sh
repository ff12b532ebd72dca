#!/bin/bash
# The steps of the chart's hook Jobs. The arguments name the steps to run.
#
# kubectl and Kustomize ignore hook annotations: they start all Jobs at once, together with the change itself, and leave
# the Jobs of earlier changes running. Every step must be safe then too.
set -euo pipefail

fail() {
  echo "error: $*" >&2
  exit 1
}

# Nodes may be starting or restarting while a hook runs.
retry() {
  local output deadline=$((SECONDS + 1800))
  until output=$("$@" 2>&1); do
    ((SECONDS < deadline)) || fail "$output"
    sleep 2
  done
  echo "$output"
}

check_config() {
  local name
  for name in "${!PROPERTIES_@}"; do
    echo "${!name}" >/tmp/config
    (cd /tmp && ottla config check config >report 2>&1) ||
      fail "the value config is invalid. Nothing was changed. $(cat /tmp/report)"
  done
}

has_all_voters() {
  local voters
  voters=$(timeout 20 kafka-metadata-quorum.sh --bootstrap-server "$OTTLA_BOOTSTRAP" \
    --command-config "$OTTLA_COMMAND_CONFIG" describe --replication | grep -cE 'Leader|Follower')
  echo "The quorum has $voters of $CONTROLLERS voters."
  ((voters >= CONTROLLERS))
}

await_quorum() {
  retry has_all_voters
}

create_founded_record() {
  local response status
  response=$(kubernetes_request "PATCH $FOUNDED_PATH?fieldManager=ottla&force=true" \
    "Content-Type: application/apply-patch+yaml" "$FOUNDED_RECORD")
  status=${response%%$'\r'*}
  [[ $status == *" 20"[01]" "* ]] ||
    fail "failed to create $FOUNDED_PATH: ${status:-no response}." \
      "Check that the pod can reach the API server, and that the chart's RoleBinding exists."
  echo "Created $FOUNDED_PATH."
}

record_founding() {
  # shellcheck source=api.sh
  . /etc/ottla/chart/api.sh
  retry create_founded_record
}

create_users() {
  local file
  for file in /etc/ottla/users/*; do
    if [ "${file##*/}" = node ]; then continue; fi
    # In a file, the password does not appear in the process list.
    echo "SCRAM-SHA-512=password=$(cat "$file")" >/tmp/credential
    retry kafka-configs.sh --bootstrap-server "$OTTLA_BOOTSTRAP" --command-config "$OTTLA_COMMAND_CONFIG" \
      --alter --entity-type users --entity-name "${file##*/}" --add-config-file /tmp/credential
  done
}

has_all_brokers() {
  local brokers
  brokers=$(timeout 20 kafka-broker-api-versions.sh --bootstrap-server "$OTTLA_BOOTSTRAP" \
    --command-config "$OTTLA_COMMAND_CONFIG" | grep -c '(id: ')
  echo "$brokers of $BROKERS brokers are running."
  ((brokers >= BROKERS))
}

# A node that restarts can fail an attempt. A mistake in the files fails every attempt, and must not take half an hour.
apply_files() {
  local _
  for _ in 1 2 3 4 5; do
    retry has_all_brokers
    # shellcheck disable=SC2086
    if ottla apply -f /etc/ottla/apply $APPLY_OPTIONS; then return; fi
    sleep 5
  done
  fail "failed to apply the value apply.files; the cause is above."
}

drain_nodes() {
  # shellcheck disable=SC2086
  ottla node remove $REMOVE_NODES --yes --allow-fragile-quorum --no-wait --throttle "$REMOVE_THROTTLE"
}

# Whether the values that are in effect remove the same nodes as this Job.
is_removal_applied() {
  echo "The release's removeNodes does not list the nodes $REMOVE_NODES."
  [ "$(cat /etc/ottla/chart/remove-nodes)" = "$REMOVE_NODES" ]
}

# Drains only ahead of the change, as a hook of Argo CD. Once it is applied, the nodes are left to unregister_nodes.
drain_nodes_before_sync() {
  if [ -e /etc/ottla/chart/client.properties ] && ! is_removal_applied >/dev/null 2>&1; then drain_nodes; fi
}

unregister_nodes() {
  retry is_removal_applied >/dev/null
  # shellcheck disable=SC2086
  retry ottla node remove $REMOVE_NODES --yes --allow-fragile-quorum &
  while kill -0 $! 2>/dev/null; do
    # A later change may have brought the nodes back. The command ends with the container.
    is_removal_applied >/dev/null || fail "stopped removing the nodes $REMOVE_NODES, because removeNodes has changed."
    sleep 1
  done
  wait $!
}

# A rollback renders no templates, so it cannot drain the nodes that the older revision lacks.
check_rollback() {
  local address _ names name
  while read -r address _; do
    read -r _ names < <(getent hosts "$address") || continue
    for name in $names; do
      if [[ $name == *".$NODES_DOMAIN" && " $PODS " != *" ${name%%.*} "* ]]; then
        fail "this rollback would stop ${name%%.*} without moving its replicas. No node was changed." \
          "Helm blocks upgrades until you roll back to the revision that helm history shows as deployed." \
          "Do that, then scale down with helm upgrade and removeNodes."
      fi
    done
  done < <(getent ahosts "$NODES_DOMAIN." | grep STREAM)
}

for step in "$@"; do "$step"; done
