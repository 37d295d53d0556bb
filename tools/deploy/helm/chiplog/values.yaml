# docs/kubernetes.md explains these values. The release's name is that of the StatefulSet and of the clients' service.

# The image of `cargo xtask package`, with your registry and tag. It is required.
image: ""
imagePullSecrets: []

# The brokers. The first three are also the voters of the quorum. A lower number retires the last brokers first.
replicas: 3

# The id with which new volumes are formatted. By default it is derived from the namespace and the release. Never change it.
clusterId: ""

# Each pod's volume. Kubernetes refuses a change of these.
storage:
  size: 100Gi
  className: ""

# A node has one shard for each CPU that it requests. The memory limit includes the page cache.
resources:
  requests: { cpu: 2, memory: 4Gi }
  limits: { memory: 4Gi }

# Further lines of server.properties, from docs/settings.md.
settings:
  default.replication.factor: 3
  # Only the cluster's first start reads this. Change it later with `chiplog configs`.
  min.insync.replicas: 2
  chiplog.balance.enable: true
  # Finds damaged segments, which are then replaced from another replica.
  chiplog.verify.bytes.per.second: 10485760

# Spreads the pods over zones, and makes each pod's zone its rack. It needs Kubernetes 1.35.
racks: false
# Lets several pods run on one machine, whose failure then stops the cluster.
shareMachines: false
nodeSelector: {}
tolerations: []
podAnnotations: {}

tls:
  # A secret with ca.crt, and with the key and its certificates in tls-combined.pem.
  secretName: ""

users:
  # A secret with a password under each user's name. It must have chiplog-node, as whom the nodes log in, and may have the
  # super user admin. With it, ACLs deny by default. It needs TLS.
  secretName: ""

# A service for each pod, for clients outside Kubernetes. {id} stands for the pod's ordinal.
external:
  # LoadBalancer or NodePort.
  type: ""
  # The name under which clients reach a pod's service, such as kafka-{id}.example.com.
  host: ""
  # The port of each load balancer.
  port: 9094
  # The node port of pod 0. The others follow.
  firstNodePort: 30094
  annotations: {}
  # Without users, everyone who reaches these services can read and delete all data.
  allowAnonymous: false

# The path of tools/deploy/seccomp.json below the directory `seccomp` of each kubelet. It allows io_uring. Without it the pods
# have the runtime's default profile, and a node uses epoll if that forbids io_uring.
seccompProfile: ""

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch

# How long a pod that is deleted waits for /safe-to-stop. It then stops in any case.
safeToStopSeconds: 300

# Whether only the release's pods reach the controllers' port.
networkPolicy: true

# The jobs that retire brokers and store users. Without them, a lower `replicas` stops brokers that have data.
hooks: true
