{{- $name := .Release.Name -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
spec:
  clusterIP: None
  # A node is ready only after it has found the others.
  publishNotReadyAddresses: true
  selector: { app: {{ $name }} }
  ports:
    - { name: kafka, port: 9092 }
    - { name: controller, port: 9093 }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
spec:
  selector: { app: {{ $name }} }
  ports:
    - { name: kafka, port: 9092 }
    - { name: http, port: 9404 }
{{- with $external := .Values.external }}
{{- if .type }}
{{- if not (or $.Values.users.secretName .allowAnonymous) }}
{{- fail "external.type needs users.secretName, or external.allowAnonymous=true" }}
{{- end }}
{{- if and (eq .type "LoadBalancer") (not (contains "{id}" .host)) }}
{{- fail "Each load balancer needs a name of its own: external.host must contain {id}" }}
{{- end }}
{{- range $id := until (int $.Values.replicas) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $id }}-external
  annotations: {{ toJson $external.annotations | replace "{id}" (toString $id) }}
spec:
  type: {{ $external.type }}
  # A pod leads partitions before it is ready, and while it waits to stop.
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }} }
  ports:
    - name: kafka
      port: {{ int $external.port }}
      targetPort: 9094
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort $id }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
