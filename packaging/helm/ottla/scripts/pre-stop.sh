#!/bin/bash
# The preStop hook: waits until stopping this node keeps every partition at min.insync.replicas and the quorum at a
# majority, for at most STOP_WAIT_SECONDS.
set -uo pipefail

readonly TURN_SECONDS=20 MARGIN_SECONDS=8

# The kubelet discards a hook's output, so this writes to the server's.
log() {
  echo "preStop: $*" >/proc/1/fd/1
}

# When the release is uninstalled, the nodes that this one would wait for never return.
is_uninstalled() {
  ! getent hosts "$NODES_DOMAIN." >/dev/null && getent hosts "kubernetes.default.svc.$CLUSTER_DOMAIN." >/dev/null
}

# StatefulSets roll independently, and two brokers that check at the same moment would both pass. Broker pools
# therefore take turns by the clock. The margin lets a stopping broker leave its ISRs before the next pool's turn.
is_turn_of_pool() {
  local pools now
  mapfile -t pools </etc/ottla/chart/broker-pools
  [[ ${#pools[@]} -gt 1 && " ${pools[*]} " == *" $POOL "* ]] || return 0
  now=$(date +%s)
  [ "${pools[now / TURN_SECONDS % ${#pools[@]}]}" = "$POOL" ] && ((now % TURN_SECONDS < TURN_SECONDS - MARGIN_SECONDS))
}

# An older image does not have the check, and a server that does not respond has nothing to hand over.
ottla node check live --wait 5 >/dev/null 2>&1 || exit 0

reason="it was not this pool's turn" logged=
while ((SECONDS < STOP_WAIT_SECONDS)); do
  if is_uninstalled; then exit 0; fi
  if is_turn_of_pool; then
    if output=$(ottla node check ok-to-stop 2>&1); then
      if is_turn_of_pool; then exit 0; fi
    else
      reason=$output
      if [ "$reason" != "$logged" ]; then log "waiting: $reason"; fi
      logged=$reason
    fi
  fi
  sleep 1
done
log "stopping after $STOP_WAIT_SECONDS s, although it may not be safe: $reason"
