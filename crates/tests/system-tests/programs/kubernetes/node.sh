#!/bin/bash
# The first process of the sandbox: starts the control plane, containerd, the kubelet, kube-proxy, DNS and a
# provisioner of local volumes. Each logs to /mnt/logs.
set -euo pipefail
cd /mnt

# The node's addresses and the networks, for each IP family in the file `families`. The first is the primary one.
addresses=() pod_networks=() service_networks=() ranges=() routes=()
for family in $(<families); do
  if [ "$family" = IPv4 ]; then
    set -- 10.88.0.1 10.88.0.0/16 10.96.0.0/16 0.0.0.0/0
  else
    set -- fd88::1 fd88::/64 fd96::/112 ::/0
  fi
  addresses+=("$1") pod_networks+=("$2") service_networks+=("$3")
  ranges+=("[{\"subnet\": \"$2\", \"gateway\": \"$1\"}]") routes+=("{\"dst\": \"$4\"}")
done
readonly ADDRESS=${addresses[0]}

commas() {
  local IFS=,
  echo "$*"
}

start() {
  "$@" >"logs/$1.log" 2>&1 &
}

await() {
  local deadline=$((SECONDS + 300))
  until "$@" >logs/await.log 2>&1; do
    if ((SECONDS > deadline)); then
      echo "timed out waiting for: $*" >&2
      cat logs/await.log >&2
      exit 1
    fi
    sleep 1
  done
}

prepare_node() {
  hostname node
  for dir in /run /var/log /var/lib /tmp; do mount -t tmpfs tmpfs "$dir"; done
  mkdir -p /var/log/pods logs/pods volumes cni pki
  mount --bind logs/pods /var/log/pods
  printf 'nameserver %s\nsearch default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n' \
    "$ADDRESS" >resolv.conf
  mount --bind resolv.conf /etc/resolv.conf
  mount --make-rshared /
  ip link set lo up
  ip link add cni0 address 02:00:00:00:00:01 type bridge
  echo 0 | tee /proc/sys/net/ipv6/conf/{all,default,cni0}/accept_dad >/dev/null
  ip link set cni0 up
  for index in "${!addresses[@]}"; do
    ip address add "${addresses[index]}/${pod_networks[index]#*/}" dev cni0
    ip route add "${service_networks[index]}" dev cni0
  done
  echo 1 | tee /proc/sys/net/{ipv4/ip_forward,ipv6/conf/all/forwarding} >/dev/null
}

start_control_plane() {
  local token host=$ADDRESS
  if [[ $host == *:* ]]; then host="[$host]"; fi
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >pki/tokens.csv
  openssl genrsa -out pki/accounts.key 2048 2>/dev/null
  cat >kubeconfig <<END
apiVersion: v1
kind: Config
clusters: [{name: sandbox, cluster: {server: "https://$host:6443", certificate-authority: /mnt/pki/apiserver.crt}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: sandbox, context: {cluster: sandbox, user: admin}}]
current-context: sandbox
END
  chmod 600 kubeconfig
  start etcd --data-dir /var/lib/etcd
  start kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir pki --advertise-address "$ADDRESS" \
    --token-auth-file pki/tokens.csv --authorization-mode RBAC \
    --service-cluster-ip-range "$(commas "${service_networks[@]}")" \
    --service-account-key-file pki/accounts.key --service-account-signing-key-file pki/accounts.key \
    --service-account-issuer https://kubernetes.default.svc --kubelet-preferred-address-types InternalIP
  await kubectl get --raw /readyz
  start kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 \
    --root-ca-file pki/apiserver.crt --service-account-private-key-file pki/accounts.key \
    --node-monitor-grace-period 10m
  start kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0
}

start_containerd() {
  cat >cni/10-bridge.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "hairpinMode": true,
  "ipam": {"type": "host-local", "ranges": [$(commas "${ranges[@]}")], "routes": [$(commas "${routes[@]}")]}}]}
END
  cat >containerd.toml <<END
version = 2
root = "/var/lib/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
disable_hugetlb_controller = true
sandbox_image = "localhost/pause:test"
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/mnt/tools/debian/usr/lib/cni"
conf_dir = "/mnt/cni"
END
  start containerd --config containerd.toml
  await ctr version
  for archive in images/*.tar; do ctr --namespace k8s.io images import "$archive"; done
}

start_kubelet() {
  # A short sync period makes a changed Secret reach the pods sooner.
  cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
featureGates: {KubeletInUserNamespace: true}
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
localStorageCapacityIsolation: false
imageGCHighThresholdPercent: 100
makeIPTablesUtilChains: false
clusterDNS: ["$ADDRESS"]
clusterDomain: cluster.local
resolvConf: ""
syncFrequency: 10s
END
  start kubelet --config kubelet.yaml --kubeconfig kubeconfig --node-ip "$(commas "${addresses[@]}")" \
    --node-labels topology.kubernetes.io/zone=zone-a
  await kubectl wait --for condition=Ready node/node
  start kube-proxy --kubeconfig kubeconfig --proxy-mode nftables --conntrack-max-per-core 0 \
    --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0 \
    --feature-gates KubeletInUserNamespace=true --cluster-cidr "$(commas "${pod_networks[@]}")" --masquerade-all
}

# Calls a function after each burst of changes to a kind of resource.
on_change() {
  while true; do
    kubectl get "$1" --all-namespaces --watch --output name | while read -r; do
      while read -r -t 0.2; do :; done
      until "$2"; do sleep 1; done
    done || sleep 1
  done
}

# Publishes the names that a cluster's DNS has: Services, and the ready endpoints of headless Services.
publish_names() {
  # shellcheck disable=SC2016
  kubectl get services,endpointslices --all-namespaces --output go-template='
    {{- range .items}}{{$domain := printf "%s.svc.cluster.local" .metadata.namespace}}
      {{- if eq .kind "Service"}}
        {{- $name := .metadata.name}}
        {{- range .spec.clusterIPs}}{{if ne . "None"}}{{.}} {{$name}}.{{$domain}}{{"\n"}}{{end}}{{end}}
      {{- else}}{{$labels := .metadata.labels}}{{$service := index $labels "kubernetes.io/service-name"}}
        {{- $endpoints := .endpoints}}
        {{- range $label, $_ := $labels}}{{if eq $label "service.kubernetes.io/headless"}}
          {{- range $endpoints}}{{if .conditions.ready}}
            {{- index .addresses 0}} {{with .hostname}}{{.}}.{{$service}}.{{$domain}} {{end}}{{$service}}.{{$domain}}{{"\n"}}
          {{- end}}{{end}}
        {{- end}}{{end}}
      {{- end}}
    {{- end}}' >hosts.new && mv hosts.new hosts && kill -HUP "$dns"
}

# Gives each pending claim a new directory below /mnt/volumes.
provision_volumes() {
  local claims
  claims=$(kubectl get pvc --all-namespaces --output jsonpath='{range .items[?(@.status.phase=="Pending")]}
    {.metadata.namespace} {.metadata.name} {.metadata.uid} {.spec.resources.requests.storage}{end}') || return
  while read -r namespace name uid size; do
    if [ -z "$uid" ] || [ -d "volumes/$uid" ]; then continue; fi
    kubectl apply --validate=false --filename - <<END || return
apiVersion: v1
kind: PersistentVolume
metadata: {name: "pvc-$uid"}
spec:
  capacity: {storage: $size}
  accessModes: [ReadWriteOnce]
  claimRef: {namespace: $namespace, name: $name, uid: "$uid"}
  local: {path: /mnt/volumes/$uid}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
END
    mkdir "volumes/$uid"
  done <<<"$claims"
}

prepare_node
start_control_plane
start_containerd
start_kubelet
touch hosts
libraries=(/mnt/tools/debian/{,usr/}lib/*-linux-gnu)
LD_LIBRARY_PATH=$(IFS=: && echo "${libraries[*]}") \
  start dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --addn-hosts /mnt/hosts --local /#/ \
  --listen-address "$ADDRESS" --bind-interfaces
dns=$!
on_change endpointslices publish_names >logs/dns.log 2>&1 &
on_change pvc provision_volumes >logs/volumes.log 2>&1 &
await kubectl get serviceaccount default
touch ready
wait
