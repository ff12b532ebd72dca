# The defaults give three nodes that are both brokers and controllers. docs/guides/kubernetes.md has examples.

image:
  # No image is published: build packaging/container/Dockerfile and push it to your registry.
  repository: ottla
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Generated at the first install and kept in the ConfigMap RELEASE-identity. Set it to adopt existing volumes, and
# whenever the chart is rendered without access to the cluster (helm template, Kustomize, Argo CD).
clusterId: ""
clusterDomain: cluster.local

# Each pool is a StatefulSet. A node's id is firstId plus the ordinal of its pod. Exactly one pool has the controller
# role. Roles and firstId cannot change later. A pool can override any key of poolDefaults.
pools:
  controller:
    roles: [broker, controller]
    replicas: 3
    firstId: 0
  broker:
    roles: [broker]
    replicas: 0
    firstId: 100

poolDefaults:
  storage:
    size: 10Gi
    # Empty selects the default StorageClass.
    className: ""
  resources:
    requests: {cpu: 100m, memory: 512Mi}
  # Server properties for this pool. They override the top-level config.
  config: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  # If empty, pods prefer different hosts and zones.
  topologySpreadConstraints: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}

# Server properties for all nodes, such as {num.partitions: 6}. With three brokers or more, topics default to three
# replicas and min.insync.replicas=2.
config: {}
# Environment variables, volumes and mounts for the server's container, in Kubernetes' own format.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The ids of the nodes that may be drained and removed. The chart refuses to scale down any other node.
removeNodes: []
# The limit on replication traffic while they are drained, in bytes per second.
removeThrottle: 50M

probes:
  # /insync holds a rolling update until the restarted node is back in its ISRs. Use /readyz only for an image that
  # does not have it.
  readinessPath: /insync
  # The time that a starting node gets to open its operations port.
  startupSeconds: 1800

shutdown:
  # How long a terminating pod waits until it is ok to stop. It then stops anyway.
  waitSeconds: 300
  # The time for the controlled shutdown after that.
  graceSeconds: 60

podDisruptionBudget:
  enabled: true

rack:
  # Sets broker.rack to a label of the pod's Kubernetes node. It creates a ClusterRole that may get nodes.
  enabled: false
  nodeLabel: topology.kubernetes.io/zone

tls:
  # A Secret with tls.crt, tls.key and ca.crt. It enables TLS on every listener.
  secretName: ""

scram:
  # A Secret whose keys are user names and whose values are passwords. It enables SCRAM-SHA-512 and ACLs, and needs
  # TLS. The key "node" is required: it is the password that the nodes use with each other.
  secretName: ""
  superUsers: [admin]

# Tiered storage; see docs/guides/tiered-storage.md. Put further rsm.config.* keys under config, but no secrets.
tieredStorage:
  # s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. It enables tiered storage on every node.
  url: ""
  # For S3: the bucket's region, and the URL of a compatible server such as http://minio:9000.
  region: ""
  endpoint: ""
  # A Secret whose keys become environment variables of the brokers. For S3, it needs AWS_ACCESS_KEY_ID and
  # AWS_SECRET_ACCESS_KEY. Leave it empty to use the identity of the service account.
  secretName: ""

# A continuous backup of the cluster, as the Deployment RELEASE-backup; see docs/guides/disaster-recovery.md.
backup:
  enabled: false
  # s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, azure://CONTAINER/PREFIX, or file:///DIR on one of extraVolumes.
  url: ""
  # For S3: the bucket's region, and the URL of a compatible server such as http://minio:9000.
  region: ""
  endpoint: ""
  # A Secret whose keys become environment variables. For S3, it needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  # They need no permission to delete. Leave it empty to use the identity of the ServiceAccount RELEASE-backup.
  secretName: ""
  serviceAccountAnnotations: {}
  # A Secret whose key "key" is the encryption key. Keep a copy outside this Kubernetes cluster.
  encryptionSecretName: ""
  # Patterns of the topics to copy and to leave out. By default, all whose names do not begin with __ are copied.
  topics: ""
  exclude: ""
  # Further options of ottla backup run.
  extraArgs: []
  # The CronJob RELEASE-prune, which deletes old restore points.
  prune:
    enabled: false
    # How far back a restore must remain possible, such as 30d. It is required.
    keep: ""
    schedule: "17 3 * * *"
    # As above, but with the permission to delete. The ServiceAccount is RELEASE-prune.
    secretName: ""
    serviceAccountAnnotations: {}
    extraArgs: []
  # The rest applies to the pods of both.
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  nodeSelector: {}
  tolerations: []
  podLabels: {}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

# The nodes' ServiceAccount, which has the name of the release.
serviceAccount:
  # For a workload identity, such as eks.amazonaws.com/role-arn.
  annotations: {}

# The IP families of all Services. By default they have the cluster's primary family, IPv4 or IPv6.
services:
  # SingleStack, PreferDualStack or RequireDualStack.
  ipFamilyPolicy: ""
  # Such as [IPv6, IPv4]. Kubernetes does not let the first one change later.
  ipFamilies: []

# A listener for clients outside Kubernetes, with one Service for each broker and one for bootstrapping.
external:
  enabled: false
  # NodePort or LoadBalancer.
  type: NodePort
  # The advertised host name or IP address, in which {id} is the node id. With NodePort, it defaults to the primary IP
  # address of the pod's Kubernetes node.
  host: ""
  # With NodePort, a broker's port is this number plus its node id.
  firstNodePort: 31000
  bootstrapNodePort: 30999
  # For the Services. In the values, {id} is the node id, or "bootstrap".
  annotations: {}
  loadBalancerSourceRanges: []

# The web console displays records. Unless it is enabled here, it is reachable only with kubectl port-forward, or
# with a SCRAM user's password.
console:
  enabled: false
  # Without SCRAM, this confirms that everything that can reach a pod may read all records in the console.
  allowAnonymous: false
  ingress:
    # A host name creates the Ingress.
    host: ""
    className: ""
    tlsSecretName: ""
    annotations: {}

# The schema registry, on port 8081 of every broker and of the bootstrap Service. It has the security of the client
# listener: HTTPS with tls.secretName, and Basic authentication and ACLs with scram.secretName.
schemaRegistry:
  enabled: false

# The HTTP API for producing and consuming, on port 8082, with the same security. Its limits are the keys ottla.http.* of config.
http:
  enabled: false
  # The web pages that may use it, such as https://shop.example.com.
  corsOrigins: []

# Topics, users, ACLs, quotas and schemas for ottla apply, which a Job runs after each install and upgrade; see
# docs/guides/platform.md.
apply:
  # File names and their contents. Those that end with .yaml or .yml are applied, and can refer to the others.
  files: {}
  # A Secret whose keys become the Job's environment variables, for the users' passwords.
  secretName: ""
  # Delete what the files manage but do not list, including topics with their records.
  prune: false
  # Permit a lower retention or replication factor.
  allowLowering: false

# Resources for the Prometheus Operator.
monitoring:
  podMonitor: false
  rules: false
  interval: 30s
  # The labels by which your Prometheus selects PodMonitors and PrometheusRules.
  labels: {}
  # With SCRAM, cluster-wide metrics such as consumer lag need a user: a Secret with username and password.
  basicAuthSecretName: ""

# On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
