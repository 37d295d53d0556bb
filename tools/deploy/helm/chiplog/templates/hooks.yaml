{{- /* Only these jobs retire a broker, and only one whose id is at least `replicas`. No stop of a pod does. */}}
{{- if .Values.hooks }}
{{- $name := .Release.Name }}
{{- range $job, $events := dict "before-change" "pre-upgrade,pre-rollback" "after-change" "post-install,post-upgrade,post-rollback" }}
{{- $storesUsers := and $.Values.users.secretName (eq $job "after-change") }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ $job }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  template:
    metadata:
      labels: { app: {{ $name }}-job }
    spec:
      {{- include "chiplog.pod" $ | nindent 6 }}
      securityContext: {{ merge (dict "seccompProfile" (dict "type" "RuntimeDefault")) $.Values.podSecurityContext | toJson }}
      restartPolicy: Never
      # The script ignores SIGTERM, as the first process of its container. A later job continues its work.
      terminationGracePeriodSeconds: 1
      containers:
        - name: chiplog
          {{- include "chiplog.container" $ | nindent 10 }}
          command: [bash, /mnt/shared/config/{{ $job }}.sh]
          resources: { requests: { cpu: 100m, memory: 128Mi }, limits: { memory: 1Gi } }
          env:
            {{- include "chiplog.variables" $ | nindent 12 }}
            - { name: RELEASE, value: {{ quote $name }} }
            - { name: REPLICAS, value: "{{ int $.Values.replicas }}" }
          volumeMounts:
            - { name: config, mountPath: /mnt/shared/config, readOnly: true }
            {{- if $.Values.tls.secretName }}
            - { name: tls, mountPath: /etc/chiplog/tls, readOnly: true }
            {{- end }}
            {{- if $storesUsers }}
            - { name: users, mountPath: /etc/chiplog/users, readOnly: true }
            {{- end }}
      volumes:
        - { name: config, configMap: { name: {{ $name }} } }
        {{- with $.Values.tls.secretName }}
        - { name: tls, secret: { secretName: {{ quote . }}, items: [{ key: ca.crt, path: ca.crt }] } }
        {{- end }}
        {{- if $storesUsers }}
        - { name: users, secret: { secretName: {{ quote $.Values.users.secretName }} } }
        {{- end }}
{{- end }}
{{- end }}
