# Three combined nodes with a static quorum, for Kubernetes 1.28 or later. See docs/container.md.
#
# Set the image and CLUSTER_ID, then: kubectl apply -f tools/deploy/kubernetes/chiplog.yaml
# Clients in the cluster connect to chiplog:9092.
apiVersion: v1
kind: Service
metadata:
  name: chiplog-nodes
spec:
  clusterIP: None
  # A node is ready only after it has found the others.
  publishNotReadyAddresses: true
  selector: { app: chiplog }
  ports:
    - { name: kafka, port: 9092 }
    - { name: controller, port: 9093 }
---
apiVersion: v1
kind: Service
metadata:
  name: chiplog
spec:
  selector: { app: chiplog }
  ports:
    - { name: kafka, port: 9092 }
    - { name: http, port: 9404 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: chiplog
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: chiplog } }
---
# Any client of the controller listener could act as a voter.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: chiplog
spec:
  podSelector: { matchLabels: { app: chiplog } }
  ingress:
    - ports: [{ port: 9092 }, { port: 9404 }]
    - ports: [{ port: 9093 }]
      from: [{ podSelector: { matchLabels: { app: chiplog } } }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: chiplog
spec:
  serviceName: chiplog-nodes
  replicas: 3
  # The first node would never be ready alone.
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: chiplog } }
  template:
    metadata:
      labels: { app: chiplog }
    spec:
      # Their variables begin with CHIPLOG_, like settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 600
      securityContext: { fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: { matchLabels: { app: chiplog } }
      containers:
        - name: chiplog
          image: chiplog
          # An empty voter votes only when all others run, so one lost volume is replaced without a loss.
          command: ["sh", "-ec", "test -e /var/lib/kafka/data/meta.properties || chiplog container --format; exec chiplog container"]
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: KAFKA_NODE_ID
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
            - name: DOMAIN
              value: chiplog-nodes.$(NAMESPACE).svc.cluster.local
            # `chiplog storage random-uuid` prints another one.
            - name: CLUSTER_ID
              value: 5L6g3nShT-eMCtK--X86sw
            - name: KAFKA_PROCESS_ROLES
              value: broker,controller
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: 0@chiplog-0.$(DOMAIN):9093,1@chiplog-1.$(DOMAIN):9093,2@chiplog-2.$(DOMAIN):9093
            - name: KAFKA_CONTROLLER_LISTENER_NAMES
              value: CONTROLLER
            - name: KAFKA_LISTENERS
              value: PLAINTEXT://:9092,CONTROLLER://:9093
            - name: KAFKA_ADVERTISED_LISTENERS
              value: PLAINTEXT://$(POD).$(DOMAIN):9092,CONTROLLER://$(POD).$(DOMAIN):9093
            - name: KAFKA_LOG_DIRS
              value: /var/lib/kafka/data
            - name: KAFKA_DEFAULT_REPLICATION_FACTOR
              value: "3"
            - name: KAFKA_MIN_INSYNC_REPLICAS
              value: "2"
            # The other pods may be scheduled much later.
            - name: KAFKA_INITIAL_BROKER_REGISTRATION_TIMEOUT_MS
              value: "3600000"
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: controller, containerPort: 9093 }
            - { name: http, containerPort: 9404 }
          livenessProbe: { httpGet: { path: /livez, port: 9404 }, timeoutSeconds: 5 }
          readinessProbe: { httpGet: { path: /readyz, port: 9404 }, timeoutSeconds: 5, periodSeconds: 5 }
          lifecycle:
            preStop:
              exec:
                # The pod before this one is ready before it has caught up.
                command: ["chiplog", "health", "safe-to-stop", "--wait", "300"]
          volumeMounts:
            - { name: data, mountPath: /var/lib/kafka/data }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 100Gi } }
