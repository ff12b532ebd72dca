#!/bin/sh
# Ottla does not use ZooKeeper. Prints a notice and succeeds, so that existing start scripts keep working.
self=$0
while [ -h "$self" ]; do
  link=$(readlink "$self")
  case $link in /*) self=$link ;; *) self=$(dirname "$self")/$link ;; esac
done
bin=$(cd "$(dirname "$self")" && pwd -P)
exec "$bin/ottla" zookeeper-server-start "$@"
