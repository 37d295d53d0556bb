{{- if and .Values.users.secretName (not .Values.tls.secretName) }}
{{- fail "users.secretName needs tls.secretName, since the nodes send their password to each other" }}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data:
  server.properties: |
    {{- include "chiplog.server" . | nindent 4 }}
    {{- include "chiplog.settings" . | trim | nindent 4 }}
  client.properties: |
    {{- include "chiplog.client" . | nindent 4 }}
  {{- (.Files.Glob "scripts/*").AsConfig | nindent 2 }}
