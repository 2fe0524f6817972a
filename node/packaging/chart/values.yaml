# The regions that this Kubernetes cluster has nodes in, each with the ids of its nodes. The files of node 1 are in the
# Secret RELEASE-node-1, as `meridian init` makes them; see docs/operations/kubernetes.md.
# `meridian init` also writes values to begin with. Node ids are permanent: append new ones, and never change existing ones.
regions: []
#  - name: us-east
#    # One StatefulSet, RELEASE-REGION. List one node, because the pods of a StatefulSet mount the same Secrets.
#    nodes: [1]
#    # Further members, each with a StatefulSet RELEASE-node-ID and only its own Secret.
#    voters: []
#    learners: []
#    # The number of edges. SDKs without a sidecar need them, because a node's Service cannot fail over.
#    # Add them after the first install, because their Secret needs a token from the running cluster.
#    edges: 2
#    nodeSelector: { topology.kubernetes.io/region: us-east-1 }
# Lets several regions do without a nodeSelector, as in kind or minikube. They may then all run in one zone.
allowUnplacedRegions: false

# For a cluster that spans Kubernetes clusters: the members of all releases, as the same list in each.
# Those that this release runs get a Service RELEASE-node-ID. Edges and mirrors reach all of them by their hosts.
members: []
#  - id: 1
#    region: us-east
#    # The host that `meridian init` got for this node, because its certificate has that name. It must lead to the Service.
#    host: node-1.example.com
#    # For this member's Service only, such as its DNS name or its fixed address.
#    serviceAnnotations: {}
memberServices:
  # ClusterIP suits a mesh that shares Services between clusters. A LoadBalancer can be public unless an annotation makes it internal.
  type: ClusterIP
  annotations: {}
# The disruption budget lets one voter of this release go at a time, and does not see other releases. This lets none go.
blockVoterEvictions: false

image:
  # The chart of a release names that release's image.
  repository: ghcr.io/OWNER/REPOSITORY
  # Defaults to the chart's appVersion.
  tag: ""
  # Such as sha256:…, which takes the place of the tag. The notes of each release have it.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Whether the files were made with certificates; `meridian init --no-tls` makes none.
tls: true

# Extra settings for all nodes, such as MERIDIAN_LOG__FORMAT: json.
environment: {}
# Variables from Secrets, such as MERIDIAN_JOIN__TOKEN or AWS_SECRET_ACCESS_KEY: [{secretRef: {name: meridian-secrets}}].
envFrom: []
# For nodes and the offline job, such as a claim for backups, or a Secret for auth.client_secrets_dir.
extraVolumes: []
extraVolumeMounts: []

# The identity of the nodes, for backups without stored credentials. Edges do not use it.
serviceAccount:
  create: false
  # Defaults to the release's name if the chart creates the account.
  name: ""
  annotations: {}

# `preferred` lets several nodes share a machine, as in kind or minikube. That machine's loss can then cost the quorum.
antiAffinity: required

# Edges read token, ca.pem, public.pem and public-key.pem from the Secret RELEASE-edge.
edges:
  clusterId: ""
  # Leaves the number of edges to your autoscaler. A region then gets edges if its `edges` is above 0.
  autoscaled: false
  # Such as us-east=https://10.1.0.5:7400. Defaults to the nodes of this release and `members`.
  upstreams: []
  environment: {}
  envFrom: []
  # Defaults to those of the nodes.
  resources: {}
  serviceType: ClusterIP
  serviceAnnotations: {}

# Each entry runs `meridian mirror run ARGS` in two pods. The Secret RELEASE-mirror-NAME has token, ca.pem and the files
# that the arguments name.
mirrors: []
#  - name: shop
#    args: [shop/live, --from=statsig, --key-file=statsig.key]
#    # Such as HTTPS_PROXY. MERIDIAN_ENDPOINTS defaults to the nodes of this release and `members`.
#    environment: {}
#    nodeSelector: {}
#    resources: { requests: { cpu: 10m, memory: 64Mi }, limits: { memory: 1Gi } }

# For the Prometheus Operator. It trusts ca.pem in the ConfigMap RELEASE-ca.
podMonitor:
  enabled: false
  # The labels that your Prometheus selects, such as release: kube-prometheus-stack.
  labels: {}
  # A name in every public certificate, because Prometheus dials pod addresses.
  serverName: localhost

# Each list holds entries of a NetworkPolicy's `from`.
networkPolicy:
  enabled: false
  # Members outside this release. With `members`, the addresses of all Kubernetes clusters, including this one.
  peers: []
  # SDKs and operators. An empty list allows all.
  clients: []
  # Prometheus and users of the console. An empty list allows none; the kubelet needs no entry.
  monitoring: []

# Stops all nodes and keeps their volumes. Edges keep serving.
stopped: false
# Runs `meridian ARGS` on the volume of a stopped node, for `recover` and `restore`.
offline:
  node: 0
  args: []

storage:
  # Holds the log and the snapshots; see docs/operations/doctor.md#disk.
  # To change it later, follow docs/operations/kubernetes.md#enlarge-the-volumes.
  size: 10Gi
  # Defaults to the cluster's storage class. It must honour fsync.
  className: ""

# A third of the memory limit holds derived data: that of about 300 evaluated projects of 432 KB. See docs/operations/sizing.md.
resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 2Gi

# Kernel settings for the pods of voters and learners. Across regions, we recommend net.ipv4.tcp_slow_start_after_idle: "0".
# The kubelets must allow that first, or they refuse the pods: see docs/operations/kubernetes.md#kernel-settings.
sysctls: {}

# Labels for all objects and pods, and for the pods alone.
commonLabels: {}
podLabels: {}
podAnnotations: {}
tolerations: []
priorityClassName: ""
