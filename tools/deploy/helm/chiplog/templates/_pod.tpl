{{/* The domain of the pods' names. The resolver's search list completes it, whatever the cluster's domain is. */}}
{{- define "chiplog.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The security protocol of all listeners. It is also the name of the listener on port 9092. */}}
{{- define "chiplog.protocol" -}}
{{ if .Values.users.secretName }}SASL_SSL{{ else if .Values.tls.secretName }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* What the pods of nodes and of jobs have in common. */}}
{{- define "chiplog.pod" -}}
automountServiceAccountToken: false
# Their variables may begin with CHIPLOG_, like settings.
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}

{{- define "chiplog.container" -}}
image: {{ required "Set image to your build of chiplog: see docs/kubernetes.md" .Values.image | quote }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* With these, the tools in a pod need no options. */}}
{{- define "chiplog.variables" -}}
- { name: CHIPLOG_COMMAND_CONFIG, value: /mnt/shared/config/client.properties }
{{- with .Values.users.secretName }}
- name: NODE_PASSWORD
  valueFrom: { secretKeyRef: { name: {{ quote . }}, key: chiplog-node } }
{{- end }}
{{- end }}
