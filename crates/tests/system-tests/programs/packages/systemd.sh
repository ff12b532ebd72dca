#!/bin/bash
# Boots systemd in namespaces of its own, and starts and upgrades nodes that have no quorum. It needs root.
#
#   systemd.sh ROOT PACKAGES FORMAT    ROOT is a Debian system with systemd and rpm, PACKAGES has the revisions 1 and 2,
#                                      and FORMAT is deb or rpm
#
# The system has only a loopback interface, and can change no setting of the kernel.
set -euo pipefail

fail() {
  echo "$*" >&2
  if [ -n "${FORMAT-}" ]; then journalctl --no-pager --lines 30 --unit 'ottla*' >&2; fi
  exit 1
}

# The time limits only detect a hang.
returns() {
  timeout 300 "$@" || fail "$* failed or did not return (status $?)"
}

await() {
  local deadline=$((SECONDS + 300))
  until "$@" >/dev/null 2>&1; do
    ((SECONDS < deadline)) || fail "timed out waiting for $*"
    sleep 0.2
  done
}

# has NODE PROPERTY PATTERN
has() {
  # shellcheck disable=SC2053
  [[ $(systemctl show --value --property "$2" "ottla@$1") == $3 ]]
}

install_revision() {
  if [ "$FORMAT" = deb ]; then returns dpkg --install "/mnt/$1.deb"; else returns rpm --upgrade --nodeps "/mnt/$1.rpm"; fi
}

configure() {
  cat >"/etc/ottla/$1.properties" <<END
process.roles=broker,controller
node.id=$1
controller.quorum.voters=1@127.0.0.1:9191,2@127.0.0.1:9192,3@127.0.0.1:9193
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:909$1,CONTROLLER://127.0.0.1:919$1
log.dirs=/var/lib/ottla/$1
ottla.ops.listener=127.0.0.1:878$1
END
  setpriv --reuid ottla --regid ottla --clear-groups \
    ottla kafka-storage format -t 5L6g3nShT-eMCtK--X86sw -c "/etc/ottla/$1.properties" >/dev/null
}

checks() {
  local pid
  await systemctl is-active basic.target
  install_revision 1
  for node in 1 2 3; do configure $node; done

  returns systemctl start ottla@1
  await has 1 StatusText 'Not serving yet*'
  has 1 ActiveState active || fail "the start timeout still applies to a node that waits"
  if ottla node check ready; then fail "one of three nodes is ready"; fi

  returns systemctl start ottla@2
  await has 1 StatusText Serving
  returns ottla node check ready

  # A voter that has never run would wait for both others.
  returns systemctl start ottla@3
  await ottla node check ready --url http://127.0.0.1:8783
  returns systemctl stop ottla@3

  # Node 2 fails to restart, so node 1 restarts without a quorum.
  sed -i /^node.id/d /etc/ottla/2.properties
  pid=$(systemctl show --value --property MainPID ottla@1)
  install_revision 2
  if has 1 MainPID "$pid" || ! has 1 ActiveState active; then fail "the upgrade did not restart the node"; fi
  has 3 ActiveState inactive || fail "the upgrade started a stopped node"
  if ottla node check ready; then fail "the upgraded node has a quorum"; fi

  returns systemctl stop ottla@2
  systemctl reset-failed
  if systemctl start ottla@2; then fail "systemctl reports success for an invalid configuration"; fi
  returns systemctl start ottla@3
  await has 1 StatusText Serving
  returns systemctl stop 'ottla@*'
  has 1 Result success || fail "the node did not stop cleanly"
}

# Runs as the first process of the namespaces, and becomes systemd.
boot() {
  mount --bind "$1" "$1"
  cd "$1"
  mount -t proc proc proc
  mount --bind -o ro proc/sys proc/sys
  mount -t sysfs -o ro sysfs sys
  mount -t cgroup2 cgroup2 sys/fs/cgroup
  mount -t tmpfs -o mode=755 tmpfs dev
  for device in null zero full random urandom; do
    touch "dev/$device"
    mount --bind "/dev/$device" "dev/$device"
  done
  mkdir dev/pts dev/shm
  mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
  ln -s pts/ptmx dev/ptmx
  mount --bind -o ro "$2" mnt
  pivot_root . media
  umount --lazy /media
  exec env -i container=test setpriv --bounding-set -sys_module,-sys_time,-sys_rawio,-sys_boot \
    /lib/systemd/systemd --unit basic.target
}

stop() {
  kill -KILL "$holder" || true
  wait "$holder" 2>/dev/null || true
  until find "$group" -depth -type d -delete 2>/dev/null; do sleep 0.1; done
}

has_booted() {
  init=$(pgrep --parent "$holder") && [ "$(cat "/proc/$init/comm")" = systemd ]
}

case $1 in
  boot) boot "$2" "$3" ;;
  checks) FORMAT=$2 checks ;;
  *)
    hierarchy=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET) || fail "cgroup2 is not mounted"
    group=$hierarchy$(sed -n 's/^0:://p' /proc/self/cgroup)/ottla-systemd-$$
    mkdir "$group"
    cp "$0" "$1/systemd.sh"
    (
      echo "$BASHPID" >"$group/cgroup.procs"
      exec setpriv --pdeathsig KILL unshare --mount --net --pid --uts --ipc --cgroup --fork --kill-child bash "$0" boot "$1" "$2"
    ) &
    holder=$!
    trap stop EXIT
    await has_booted
    nsenter --mount --net --pid --uts --ipc --target "$init" env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin bash /systemd.sh checks "$3"
    ;;
esac
