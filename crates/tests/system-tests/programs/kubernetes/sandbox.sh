#!/bin/bash
# Runs a one-node Kubernetes in namespaces of its own, until this process is killed. It needs root.
#
#   sandbox.sh run STATE TOOLS          STATE/images/*.tar are loaded, and STATE/families lists IPv4, IPv6 or both;
#                                       STATE/ready appears when pods can start
#   sandbox.sh enter STATE COMMAND...   runs a command on the node, where STATE is /mnt
#
# Root in the sandbox is an unprivileged user of the host, and its network has no uplink.
set -euo pipefail

readonly FIRST_UID=200000
readonly INNER_PATH=/mnt/tools/conda/bin:/mnt/tools/debian/usr/bin:/mnt/tools/debian/usr/sbin:/mnt/ottla/bin:/usr/sbin:/usr/bin:/sbin:/bin
readonly CLEAN=(env -i "PATH=$INNER_PATH" HOME=/mnt/home KUBECONFIG=/mnt/kubeconfig LC_ALL=C)

case $1 in
  run)
    state=$2
    mkdir -p "$state/tools" "$state/home" "$state/logs"
    cp "$(dirname "$0")"/*.sh "$state"
    chown -R "$FIRST_UID:$FIRST_UID" "$state"
    exec unshare --mount "$0" mounted "$state" "$3"
    ;;
  mounted)
    # The sandbox's user may not be able to reach these directories by their own paths.
    mount --bind -o ro "$3" "$2/tools"
    mount --rbind "$2" /mnt
    cd /mnt
    unshare --user sleep 60 &
    holder=$!
    while [ "$(readlink "/proc/$holder/ns/user")" = "$(readlink /proc/self/ns/user)" ]; do sleep 0.05; done
    echo "0 $FIRST_UID 65536" >"/proc/$holder/uid_map"
    echo "0 $FIRST_UID 65536" >"/proc/$holder/gid_map"
    exec 3<"/proc/$holder/ns/user"
    kill "$holder"
    wait "$holder" || true
    echo $$ >pid
    exec nsenter --user=/proc/self/fd/3 setpriv --pdeathsig KILL \
      unshare --mount --net --pid --uts --ipc --cgroup --fork --kill-child --mount-proc "${CLEAN[@]}" bash /mnt/node.sh
    ;;
  enter)
    init=$(pgrep --parent "$(cat "$2/pid")")
    exec nsenter --all --target "$init" "${CLEAN[@]}" env --chdir=/mnt/home "${@:3}"
    ;;
  *)
    echo "usage: sandbox.sh run STATE TOOLS | enter STATE COMMAND..." >&2
    exit 2
    ;;
esac
