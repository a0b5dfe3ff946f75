# Values of the Concord chart. For the procedures, see node/docs/containers.md.

# The image that configs/Dockerfile builds. Releases up to 0.3.0 never pass the chart's readiness probe.
image:
  repository: concord
  tag: ""
  pullPolicy: IfNotPresent
  # Names of the Secrets with the registry's credentials.
  pullSecrets: []

# Number of nodes: 3 to 64, or 0 to stop the cluster. Before you lower it, remove the nodes with `concord remove`.
replicaCount: 3

# The DNS domain of the Kubernetes cluster. Nodes and clients reach a node at POD.RELEASE.NAMESPACE.svc.DOMAIN.
clusterDomain: cluster.local

# If true, pods with empty volumes never bootstrap a cluster, and only join one. Set it after you restore a backup.
joinOnly: false

# Node settings, for example { memory_budget: 512Mi, log_level: warn }: see node/docs/settings.md.
settings: {}

tls:
  # Name of a Secret with the keys tls.crt, tls.key and ca.crt: see node/docs/certificates.md. If it is empty,
  # cert-manager creates a CA and the node certificate.
  existingSecret: ""

# The volume of each node. Kubernetes rejects changes of these values after the installation.
persistence:
  size: 20Gi
  # Use a class with local disks, because every command waits for a disk sync. Empty: the default class.
  storageClass: ""

# Resources of each node. The default memory settings shrink to fit the memory limit. If you set settings.memory_budget
# or settings.cache_bytes, see node/docs/sizing.md for the memory that they need.
resources:
  requests: { cpu: "1", memory: 512Mi }
  limits: { memory: 1Gi }

# The security context of all pods. It meets the restricted pod security level.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

# Additions to the pods of the nodes.
podLabels: {}
podAnnotations: {}
priorityClassName: ""

# The machines on which all pods can run.
nodeSelector: {}
tolerations: []

# If true, each node needs its own machine, so that a machine failure affects only one node.
oneNodePerMachine: true

zones:
  # The label of the machines over whose values the pods are spread. A pod's label of that name is its `zone` setting.
  label: topology.kubernetes.io/zone
  # ScheduleAnyway prefers an even spread. DoNotSchedule requires it, and excludes machines without the label.
  whenUnsatisfiable: ScheduleAnyway

# The Service RELEASE-client, which routes clients to the ready nodes.
service:
  type: ClusterIP
  annotations: {}

# The IP families of all Services. If empty, they have the cluster's primary family. PreferDualStack adds the other one.
ipFamilyPolicy: ""

# A PodMonitor of the Prometheus Operator. `labels` must match the podMonitorSelector of your Prometheus.
podMonitor:
  enabled: false
  labels: {}
  interval: 15s

# A PrometheusRule with Concord's alerts. It needs podMonitor. `labels` must match the ruleSelector of your Prometheus.
alerts:
  enabled: false
  labels: {}

# A NetworkPolicy for incoming connections. The release's own pods can always reach the nodes.
networkPolicy:
  enabled: false
  # NetworkPolicy peers that can connect to the client port and the gateway. Default: all pods of the namespace.
  clients:
    - podSelector: {}
  # NetworkPolicy peers that can read /metrics, such as your Prometheus. The gateway has it on the port of its API.
  monitoring: []

# A CronJob that takes a backup, verifies it, and deletes the oldest backups.
backup:
  enabled: false
  # The alert ConcordBackupOld expects at least one backup per day.
  schedule: "17 3 * * *"
  # Name of a Secret whose key `secret` is the secret of a Concord user with the backup permission.
  existingSecret: ""
  # Name of the PersistentVolumeClaim for the backups. It needs space for `keep` + 1 backups.
  existingClaim: ""
  # Number of backups to keep.
  keep: 7
  # Time after which Kubernetes stops a backup job, so that a stuck job does not block the following ones.
  activeDeadlineSeconds: 14400
  # The verification restores the backup into the pod's ephemeral storage.
  resources:
    requests: { cpu: 250m, memory: 256Mi }
    limits: { memory: 1Gi }

# The HTTP gateway, behind the Service RELEASE-gateway. It needs either `tlsSecret` or `insecure`.
gateway:
  enabled: false
  replicaCount: 2
  # Name of a Secret with the keys tls.crt and tls.key for HTTPS. The cluster's CA must not be the issuer.
  tlsSecret: ""
  # If true, the gateway serves plain HTTP, so users' secrets cross the network unencrypted.
  insecure: false
  # Names to accept in the Host header, in addition to those of the Service and the certificate.
  allowHosts: []
  # If true, each gateway logs one line for each request.
  accessLog: false
  resources:
    requests: { cpu: 250m, memory: 256Mi }
    limits: { memory: 1Gi }
