# Deploys one member. Four members in one Kubernetes cluster are a single point of compromise. See
# docs/operating/kubernetes.md.

image:
  # Required: the registry to which you pushed the image.
  repository: ""
  # Default: the appVersion of this chart.
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Required: the name that you passed to `fairpostctl node init`.
name: ""
# Required: a Secret with identity.key and tls.pem. It is mounted at /etc/fairpost/keys.
secretName: ""
# Exactly one of these, with --set-file. A founding member has the approved proposal; a member that joins later has the
# cluster's trust file. Keep it in every upgrade.
proposal: ""
joins: ""
# In a disaster recovery, beside `joins`: the approved change, with --set-file. Keep it in every upgrade.
recovery: ""
# Further keys of fairpostd.toml, such as {evidence_readers: [KEY_ID], raft: {heartbeat_millis: 300}}.
config: {}
# An empty filter is the program's default.
log: {filter: "", format: json}
# Environment variables (EnvVar), such as FAIRPOSTD_LIMITS__BATCH.
extraEnv: []
# Holds the server stopped, in a pod with its volume and settings, for `kubectl exec` and `kubectl cp`.
maintenance: false

# Never restore this volume from a snapshot or a backup: the member would forget what it has signed.
storage:
  size: 20Gi
  className: ""
  accessMode: ReadWriteOnce
# For an escrow file on another disk, or for a backup of the evidence.
extraVolumes: []
extraVolumeMounts: []

# The Service behind the address on the member's node card. TLS terminates in the pod.
service:
  type: LoadBalancer
  port: 7400
  # Only for the type NodePort.
  nodePort: null
  annotations: {}
  # If the load balancer is dual-stack, give the member's DNS name both A and AAAA records.
  ipFamilyPolicy: PreferDualStack
  # "Local" preserves clients' source addresses, by which the member limits connections and requests.
  externalTrafficPolicy: Local

networkPolicy:
  enabled: true
  # Peers (NetworkPolicyPeer) that may reach gRPC. Empty: everybody, as the clients of a public cluster need.
  grpcFrom: []
  # Peers that may read metrics and the status page, which have no authentication. Empty: nobody.
  metricsFrom: []
  # Egress rules, for DNS and the other members. Empty: no restriction.
  egress: []

# A ServiceMonitor and a PrometheusRule, for the Prometheus operator. Admit Prometheus with networkPolicy.metricsFrom.
# A Prometheus that scrapes only one member cannot silence the alerts of acknowledged alarms.
monitoring:
  enabled: false
  # The labels by which your Prometheus selects both.
  labels: {}
  # The same for all members of one cluster. It must begin with "fairpost".
  job: fairpost
  rules: true
  # This alert counts members, so it would always fire in a Prometheus that scrapes only one.
  excludeAlerts: [FairpostQuorumMarginZero]

# No CPU limit: a throttled leader misses its heartbeats.
resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 2Gi}

# "[::]" accepts IPv4 and IPv6. Use "0.0.0.0" where the kernel has no IPv6.
listenAddress: "[::]"
# With `user: null` the platform chooses the user, as OpenShift does. `group` must be a number.
user: 65532
group: 65532
podAnnotations: {}
nodeSelector: {}
affinity: {}
tolerations: []
priorityClassName: ""
