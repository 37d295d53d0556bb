{{- $name := .Release.Name -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: {{ $name }} } }
{{- if .Values.networkPolicy }}
---
# Without users, any client of the controller listener could act as a voter.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
spec:
  podSelector: { matchLabels: { app: {{ $name }} } }
  ingress:
    - ports: [{ port: 9092 }, { port: 9094 }, { port: 9404 }]
    - ports: [{ port: 9093 }]
      from:
        - podSelector: { matchLabels: { app: {{ $name }} } }
        - podSelector: { matchLabels: { app: {{ $name }}-job } }
{{- end }}
