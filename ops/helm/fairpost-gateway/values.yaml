# Deploys the mail gateway. You provide Postfix and an ingress with TLS. See docs/operating/kubernetes.md.

image:
  # Required: the registry to which you pushed the image.
  repository: ""
  # Default: the appVersion of this chart.
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Required: a Secret with gateway.key, submission.secret, ca.crt and ca.key, all from `fairpost-gateway init`. It is
# mounted at /etc/fairpost-gateway/keys, and may have more files: s3.credentials, or those that `config` names, such as
# {seal: {key: /etc/fairpost-gateway/keys/seal.key}}.
secretName: ""
# A Secret with ca.crt and ca.key of the CA that certifies recipients. Default: secretName, which works only if that CA
# is not restricted to the customers' domains, as the one from `fairpost-gateway init` is.
pickupSecretName: ""
# A Secret whose key "url" is postgres://…. Default: SQLite on the volume.
databaseSecretName: ""
# More than one requires databaseSecretName, and a bucket in config.files.
replicas: 1

# Required: the clusters by name, as in --set-file clusters.post.trust=cluster.trust. Each may have a `weight`,
# `operators` and `published_at`.
clusters: {}
# gateway.toml, without what the chart sets: listeners, clusters, and the paths of data, keys and CAs.
config:
  domain: ""
  customers: []
  # Postfix's re-injection port, which signs with DKIM: its `host`, and the gateway's login in `username` and
  # `password_file`. docs/operating/kubernetes.md sets that up.
  relay: {}
  pickup:
    url: ""
# The optional listeners. Submission (LMTP, 10025) and the recipients' pages (10080) always run.
listeners:
  inbound: false # LMTP, 10027
  connector: false # LMTP, 10029; needs config.connector.host
  directory: false # 10081
  api: false # 10082
  portal: false # 10083; needs config.portal
# An empty filter is the program's default.
log: {filter: "", format: json}
# Environment variables (EnvVar), such as HTTPS_PROXY, or PGPASSWORD from a Secret.
extraEnv: []
# Holds the gateways stopped, in a pod with its volume and settings, for `kubectl exec` and `kubectl cp`.
maintenance: false

storage:
  size: 20Gi
  className: ""
  accessMode: ReadWriteOnce
# /tmp, where large mails are sealed and unpacked.
tmpSize: 2Gi
# For logos, texts, cards, a PKCS #11 module, or backups.
extraVolumes: []
extraVolumeMounts: []

service:
  annotations: {}
  ipFamilyPolicy: PreferDualStack

# Lists of peers (NetworkPolicyPeer). The first two are required; an empty metricsFrom admits nobody.
networkPolicy:
  enabled: true
  # Postfix, for the LMTP ports.
  postfixFrom: []
  # Your ingress, for the pages, the directory and the API.
  webFrom: []
  metricsFrom: []
  # Egress rules. Empty: no restriction.
  egress: []

# A ServiceMonitor and a PrometheusRule, for the Prometheus operator.
monitoring:
  enabled: false
  # The labels by which your Prometheus selects both.
  labels: {}
  # It must begin with "mail-gateway".
  job: mail-gateway
  rules: true
  excludeAlerts: []

resources:
  requests: {cpu: 250m, memory: 512Mi}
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
