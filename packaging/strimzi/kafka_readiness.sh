#!/bin/bash
# The readiness probe. The operator itself checks the ISRs and the quorum before it restarts the next node.
set -eu

# shellcheck source=../container/common
. /opt/kafka/container/common

if [ "$(setting process.roles /opt/kafka/custom-config/server.config)" = controller ]; then
  # A controller is ready when it listens on port 9090 (0x2382), with or without a quorum.
  grep -Eqs '^ *[0-9]+: [0-9A-F]+:2382 [0-9A-F:]+ 0A ' /proc/net/tcp /proc/net/tcp6 ||
    fail 'The controller is not listening on port 9090 yet.'
  exit 0
fi

exec 3<>/dev/tcp/127.0.0.1/8080
printf 'GET /v1/ready/ HTTP/1.0\r\n\r\n' >&3
response=$(cat <&3)
[[ $response == HTTP/1.?\ 204* ]] || fail "${response##*$'\n'}"
