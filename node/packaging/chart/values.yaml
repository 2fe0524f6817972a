# The regions that this Kubernetes cluster has nodes in, each with the ids of its nodes. The files of node 1 are in the
# Secret RELEASE-node-1, as `meridian init` makes them; see docs/operations/installing.md.
# Node ids are permanent: append new ones, and never change existing ones.
regions:
  - name: us-east
    nodes: [1]
    # Such as topology.kubernetes.io/region: us-east-1
    nodeSelector: {}
  - name: eu-west
    nodes: [2]
    nodeSelector: {}
  - name: ap-south
    nodes: [3]
    nodeSelector: {}

image:
  repository: meridian
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Whether the files were made with certificates; `meridian init --no-tls` makes none.
tls: true

# Extra settings for all nodes, such as MERIDIAN_LOG__FORMAT: json.
environment: {}

storage:
  # Holds the log and the snapshots; see docs/operations/doctor.md#disk.
  size: 10Gi
  # Defaults to the cluster's storage class. It must honour fsync.
  className: ""

resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 2Gi

podAnnotations: {}
tolerations: []
priorityClassName: ""
