#!/bin/bash
# The steps of the chart's hook Jobs. The arguments name the steps to run.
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

drain_nodes() {
  # shellcheck disable=SC2086
  ottla node remove $REMOVE_NODES --yes --no-wait --throttle "$REMOVE_THROTTLE"
}

unregister_nodes() {
  # shellcheck disable=SC2086
  retry ottla node remove $REMOVE_NODES --yes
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
