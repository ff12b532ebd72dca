#!/bin/bash
# The init container for rack awareness: writes the label RACK_LABEL of the Kubernetes node NODE_NAME to /tmp/rack.
# It uses openssl as its HTTPS client, so that the chart needs no second image.
set -euo pipefail

fail() {
  echo "error: $*" >&2
  exit 1
}

host=$KUBERNETES_SERVICE_HOST
if [[ $host == *:* ]]; then host="[$host]"; fi
response=$(
  printf '%s\r\n' "GET /api/v1/nodes/$NODE_NAME HTTP/1.0" "Host: kubernetes.default.svc" \
    "Authorization: Bearer $(cat /etc/ottla/account/token)" \
    "Accept: application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1" "" |
    timeout 60 openssl s_client -quiet -verify_quiet -verify_return_error -verify_hostname kubernetes.default.svc \
      -CAfile /etc/ottla/account/ca.crt -connect "$host:$KUBERNETES_SERVICE_PORT"
) || true
status=${response%%$'\r'*}
[[ $status == *" 200 "* ]] ||
  fail "failed to read the Kubernetes node $NODE_NAME: ${status:-no response}." \
    "Check that the pod can reach the API server, and that the chart's ClusterRoleBinding exists."

labels=${response#*'"labels":{'}
[[ ${labels%%\}*} =~ \""$RACK_LABEL"\":\"([^\"]+)\" ]] ||
  fail "the Kubernetes node $NODE_NAME has no label $RACK_LABEL. Label the node, or change rack.nodeLabel."
echo "${BASH_REMATCH[1]}" >/tmp/rack
