{{- $name := .Release.Name }}
{{- $scheme := .Values.tls.secretName | empty | ternary "HTTP" "HTTPS" }}
{{- $checksum := print (include "chiplog.server" .) (include "chiplog.settings" .) (.Files.Get "scripts/start.sh") | sha256sum }}
{{- $seccomp := dict "type" "RuntimeDefault" }}
{{- with .Values.seccompProfile }}{{ $seccomp = dict "type" "Localhost" "localhostProfile" . }}{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ int .Values.replicas }}
  # The first node would never be ready alone.
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: {{ $name }} } }
  template:
    metadata:
      labels: { app: {{ $name }} }
      annotations: {{ merge (dict "checksum/settings" $checksum) .Values.podAnnotations | toJson }}
    spec:
      {{- include "chiplog.pod" . | nindent 6 }}
      securityContext: {{ merge (dict "seccompProfile" $seccomp) .Values.podSecurityContext | toJson }}
      terminationGracePeriodSeconds: {{ add .Values.safeToStopSeconds 300 }}
      affinity:
        podAntiAffinity:
          {{- if .Values.shareMachines }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: {{ $name }} } } }
          {{- else }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: {{ $name }} } } }
          {{- end }}
      {{- if .Values.racks }}
      topologySpreadConstraints:
        # A zone with two voters would take the quorum with it.
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: { app: {{ $name }} }
            matchExpressions: [{ key: apps.kubernetes.io/pod-index, operator: In, values: ["0", "1", "2"] }]
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: {{ $name }} } }
      {{- end }}
      containers:
        - name: chiplog
          {{- include "chiplog.container" . | nindent 10 }}
          command: [bash, /mnt/shared/config/start.sh]
          resources: {{ toJson .Values.resources }}
          env:
            {{- include "chiplog.variables" . | nindent 12 }}
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: DOMAIN, value: {{ include "chiplog.domain" . }} }
            - { name: CPUS, valueFrom: { resourceFieldRef: { resource: requests.cpu, divisor: "1" } } }
            {{- if .Values.racks }}
            - { name: ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
            {{- end }}
            {{- with .Values.external }}
            {{- if .type }}
            {{- $isNodePort := eq .type "NodePort" }}
            - { name: EXTERNAL_HOST, value: {{ required "external.type needs external.host" .host | quote }} }
            - { name: EXTERNAL_PORT, value: "{{ $isNodePort | ternary .firstNodePort .port | int }}" }
            - { name: EXTERNAL_PORT_STEP, value: "{{ $isNodePort | ternary 1 0 }}" }
            {{- end }}
            {{- end }}
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: controller, containerPort: 9093 }
            - { name: http, containerPort: 9404 }
          # A pod is not ready before it has caught up, so rolls and the disruption budget wait for that, for up to a day.
          startupProbe: { httpGet: { path: /in-sync, port: 9404, scheme: {{ $scheme }} }, timeoutSeconds: 5, periodSeconds: 5, failureThreshold: 17280 }
          livenessProbe: { httpGet: { path: /livez, port: 9404, scheme: {{ $scheme }} }, timeoutSeconds: 5 }
          readinessProbe: { httpGet: { path: /readyz, port: 9404, scheme: {{ $scheme }} }, timeoutSeconds: 5, periodSeconds: 5 }
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - exec chiplog health safe-to-stop --wait {{ int .Values.safeToStopSeconds }}{{ if .Values.tls.secretName }} --url "https://$POD.$DOMAIN:9404"{{ end }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/kafka/data }
            - { name: config, mountPath: /mnt/shared/config, readOnly: true }
            {{- if .Values.tls.secretName }}
            - { name: tls, mountPath: /etc/chiplog/tls, readOnly: true }
            {{- end }}
      volumes:
        - { name: config, configMap: { name: {{ $name }} } }
        {{- with .Values.tls.secretName }}
        - { name: tls, secret: { secretName: {{ quote . }} } }
        {{- end }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ quote .Values.storage.size }} } }
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
