# See docs/how-to/deploy-kubernetes.md.

# The number of nodes. Change it to scale in either direction. It must be 0, which stops the
# cluster, or at least cluster.replicas. Start a stopped cluster with its previous number of nodes.
replicaCount: 3

# A released chart names the released image. In a clone, build one from deploy/Dockerfile.
image:
  repository: gramme
  tag: local
  pullPolicy: IfNotPresent
imagePullSecrets: []

# These values apply when the cluster is created. Do not change them afterward.
cluster:
  name: gramme
  # The number of replicas of each key. This many pods bootstrap the cluster, and the others join.
  replicas: 3
  partitions: 256
  # The region of these pods. Install one release per region, each under its own name.
  region: ""
  # For a further region: addresses of nodes in the first one. See docs/how-to/run-across-regions.md.
  join: []

# The number of processes in each pod, one per core. Raise resources to match. It cannot change
# after the installation. See docs/how-to/use-all-cores.md.
processes: 1

# Further settings of the nodes, with the keys of docs/reference/configuration.md. A change causes
# a rolling restart. The chart manages `listen` and `allowAnonymous` of each gateway.
config:
  # A pod that stays away this long loses its partitions to the others, and later joins again.
  # replacement:
  #   afterMs: 15 min
  log:
    level: info

# Recovery flags for single pods, such as `gramme-1: [--restored]`. A change restarts no pod. The
# flags apply to every start of that pod, so remove them as soon as it is ready.
recovery: {}

auth:
  # Requires a token on every port.
  enabled: true
  # Tokens to generate, with their grants. The tokens `admin` and `metrics` always exist. Each one
  # is stored as NAME-token in the Secret RELEASE-auth, and keeps its value across upgrades. An empty
  # list revokes a token.
  tokens:
    app: ["read *", "write *", "declare *", "group *"]
  # The serial numbers of a token's valid values, such as `app: [2, 1]` during a rotation. A new
  # number gets a random value, and NAME-token has that of the first number. The default is [1].
  serials: {}
  # A Secret with the keys `secret`, `tokens` and `admin-token`, which replaces the generated one.
  # Set it if you render the chart without access to the cluster, as Argo CD does. The
  # ServiceMonitor also needs the key `metrics-token`.
  existingSecret: ""

tls:
  # Encrypts every port. Each pod gets its own certificate from a generated CA. Without TLS, tokens
  # and data can be read in transit.
  enabled: true
  # Also allows plain TCP, while a running cluster migrates to or from TLS.
  optional: false
  # A Secret with `ca.crt` and `ca.key` from `gramme certs init`, which replaces the generated one.
  existingSecret: ""
  # The validity of a certificate. Without cert-manager, it is renewed only when its pod is replaced.
  ttl: 365d
  # Further DNS names and IP addresses for the certificates, such as those of a load balancer.
  hosts: []
  # Gets one certificate for all pods from cert-manager, which renews it without a restart.
  certManager:
    enabled: false
    # An Issuer or a ClusterIssuer of a private CA. It must allow URIs and provide `ca.crt`.
    issuerRef: { name: "", kind: Issuer }
    # The certificate names this many pods, so replicaCount cannot be higher.
    podsMax: 32

# The HTTP gateway is always enabled, because it serves the probes.
redis:
  enabled: true
grpc:
  enabled: true

service:
  type: ClusterIP
  annotations: {}
clusterDomain: cluster.local

# See docs/how-to/size-a-node.md, also before you change the size.
persistence:
  # The storage engine: rocksdb, log, or lmdb if you add it to the image. A pod does not start on
  # the volume of another engine. See docs/how-to/change-the-storage-engine.md.
  engine: rocksdb
  size: 10Gi
  # Empty selects the default storage class.
  storageClass: ""

# A node takes half of the memory limit as its memory budget.
resources:
  requests: { cpu: 500m, memory: 1Gi }
  limits: { cpu: 2, memory: 1Gi }

# A pod that is scaled away must hand over all of its data in this time. A restart waits for
# up to 30 minutes while the cluster needs the pod.
terminationGracePeriodSeconds: 3600
# A terminating pod keeps all ports open this long. Raise it if a load balancer needs more time to
# stop routing to the pod.
preStopSeconds: 5

# Spreads the pods over zones and machines. DoNotSchedule makes a constraint mandatory.
topologySpread:
  zone: ScheduleAnyway
  host: ScheduleAnyway
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""

# For all objects of the release, except the volume claims.
commonLabels: {}
commonAnnotations: {}
# For the pods of the nodes.
podLabels: {}
podAnnotations: {}

# These are added to the node's container as `env`, `envFrom` and `volumeMounts`.
extraEnv: []
extraEnvFrom: []
extraVolumeMounts: []
# These are added to the node's pod as `volumes` and `containers`.
extraVolumes: []
sidecars: []

# Set the ids to null on a platform that assigns them, such as OpenShift.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

networkPolicy:
  enabled: true
  # The NetworkPolicy peers that may connect, besides the pods of this release. The default admits
  # all pods in the namespace.
  clients:
    - podSelector: {}

monitoring:
  # These two need the Prometheus Operator.
  serviceMonitor: false
  prometheusRule: false
  # A ConfigMap for the dashboard sidecar of Grafana.
  dashboard: false
  # Labels for these three objects, by which Prometheus selects them.
  labels: {}

# The continuous backup. Its location is either a claim or S3.
backup:
  enabled: false
  # An existing PersistentVolumeClaim. The chart does not own it, so backups outlive the release.
  claimName: ""
  s3:
    # s3://BUCKET/PREFIX
    url: ""
    # A Secret with any of AWS_REGION, AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID and
    # AWS_SECRET_ACCESS_KEY. Without keys, the pod uses its own role or that of its machine.
    # A bucket outside us-east-1 needs AWS_REGION in either case.
    existingSecret: ""
    # An existing ServiceAccount that has an IAM role.
    serviceAccountName: ""
  # A Secret whose entry `key` has 64 hexadecimal digits. Without it, backups are not encrypted.
  encryptionKeySecret: ""
  # The time between base backups.
  baseInterval: 1d
  # How long a moment stays recoverable.
  retention: 7d

# A job that restores from the location in `backup`. Set these values only for `helm template`; see
# docs/how-to/deploy-kubernetes.md.
restore:
  enabled: false
  # The flags of `gramme restore`, such as [--at=2026-03-01T14:30:00Z, --bucket=users, --exact].
  args: []

# For the backup, the restore, the test and the creation of certificates.
jobResources:
  requests: { cpu: 100m, memory: 128Mi }
  limits: { cpu: 1, memory: 1Gi }
