# The object store, such as s3://my-bucket/kafka. Required.
store: ""

# The tierfs image, with a tag or a digest.
image: tierfs:0.11.0

# A Secret in this namespace with the store's credentials. If empty, tierfs uses the pod's workload
# identity. The keys are AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for s3://, credentials.json for
# gs://, and AZURE_STORAGE_KEY for az://.
credentialsSecret: ""

# A Secret in this namespace whose keys appear in /etc/tierfs-files, for settings that name a file.
filesSecret: ""

# Environment variables for the containers that mount, such as AWS_USE_FIPS_ENDPOINT: "true". They
# are visible in the pod, so put no secrets here. Names that begin with TIERFS_ are rejected.
env: {}

# The tables of tierfs.toml; see docs/reference/settings.md. The chart rejects the settings that other values
# determine (the bucket, the prefix, secrets, paths and admin.listen), and those for a single volume
# (store.volume, store.take_ownership). Quote "off", which YAML would otherwise read as false.
settings: {}

# For each tierfs container. A pod has one for each log directory. The request covers 150,000
# evicted segments at 4 KiB each, and the limit also many consumers of evicted data.
resources:
  requests: {cpu: 100m, memory: 768Mi}
  limits: {memory: 1536Mi}

# The pod's grace period is raised to this, for the broker's shutdown and then the unmount.
terminationGracePeriodSeconds: 300

metrics:
  # Serves the metrics and the status page on the pod's address, without authentication.
  enabled: false
  # The port of the first log directory. Further directories use the following ports.
  port: 9464
  # Creates a PodMonitor for the Prometheus Operator, with these labels.
  podMonitor: false
  labels: {}

# Set this to false in a cluster without MutatingAdmissionPolicy, and add the containers yourself.
inject: true

# Runs `tierfs serve` without privileges, at tierfs-serve.NAMESPACE.svc:9092. It uses the store, the
# image, the Secrets, env and the settings above. For its probes, it always serves metrics.port, without
# authentication. Its metrics contain the names of topics.
readReplica:
  enabled: false
  # The servers divide the partitions. There is no failover between them.
  servers: 1
  # A Secret with the keys tls.crt and tls.key. The certificate needs the names
  # tierfs-serve.NAMESPACE.svc and *.tierfs-serve.NAMESPACE.svc.
  tlsSecret: ""
  # A Secret whose key "users" is the file for --users; see docs/reference/reading.md.
  usersSecret: ""
  # Accepts that one of those Secrets is missing. Without users, every pod can read every topic.
  allowAnonymous: false
  # Further flags, such as ["--topic=orders"].
  args: []
  # The claim of each server, which cannot be changed later. The first one has the offsets of the
  # consumer groups. An empty className selects the default class. The chunk cache is in an emptyDir.
  storage: {size: 1Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 512Mi}
    limits: {memory: 1Gi}
  podLabels: {}
  # These fields of the pods' spec: securityContext, serviceAccountName (for a workload identity),
  # imagePullSecrets, nodeSelector, affinity, tolerations and priorityClassName.
  podSpec:
    securityContext: {runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532}
