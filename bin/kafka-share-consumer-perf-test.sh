#!/bin/sh
# kafka-share-consumer-perf-test for Ottla, with the same options and output as in Apache Kafka.
self=$0
while [ -h "$self" ]; do
  link=$(readlink "$self")
  case $link in /*) self=$link ;; *) self=$(dirname "$self")/$link ;; esac
done
bin=$(cd "$(dirname "$self")" && pwd -P)
exec "$bin/ottla" kafka-share-consumer-perf-test "$@"
