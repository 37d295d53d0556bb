{{- define "chiplog.providers" -}}
config.providers=env
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
{{- end }}

{{- define "chiplog.login" -}}
org.apache.kafka.common.security.plain.PlainLoginModule required username="chiplog-node" password="${env:NODE_PASSWORD}"
{{- end }}

{{/* Nothing here may depend on `replicas`, or scaling would restart all pods. */}}
{{- define "chiplog.server" -}}
{{- $name := .Release.Name }}
{{- $domain := include "chiplog.domain" . }}
{{- $protocol := include "chiplog.protocol" . }}
{{- $external := .Values.external.type -}}
{{ include "chiplog.providers" . }}
node.id=${env:ID}
process.roles=${env:ROLES}
log.dirs=/var/lib/kafka/data
chiplog.cluster.id={{ .Values.clusterId | default (printf "%s/%s" .Release.Namespace $name | sha256sum | trunc 21 | printf "%sA") }}
controller.quorum.voters=0@{{ $name }}-0.{{ $domain }}:9093,1@{{ $name }}-1.{{ $domain }}:9093,2@{{ $name }}-2.{{ $domain }}:9093
controller.listener.names=CONTROLLER
inter.broker.listener.name={{ $protocol }}
listener.security.protocol.map={{ $protocol }}:{{ $protocol }},CONTROLLER:{{ $protocol }},EXTERNAL:{{ $protocol }}
listeners={{ $protocol }}://:9092{{ if $external }},EXTERNAL://:9094{{ end }}${env:CONTROLLER_LISTENER}
advertised.listeners={{ $protocol }}://${env:POD}.{{ $domain }}:9092{{ if $external }},EXTERNAL://${env:EXTERNAL_ADDRESS}{{ end }}${env:CONTROLLER_ADDRESS}
chiplog.http.listener={{ if .Values.tls.secretName }}https://{{ end }}:9404
{{- if .Values.racks }}
broker.rack=${env:ZONE}
{{- end }}
{{- if .Values.tls.secretName }}
ssl.keystore.type=PEM
ssl.keystore.location=/etc/chiplog/tls/tls-combined.pem
ssl.truststore.type=PEM
ssl.truststore.location=/etc/chiplog/tls/ca.crt
{{- end }}
{{- if .Values.users.secretName }}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
# The nodes log in with PLAIN, which needs no metadata. Only users can log in from outside.
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
listener.name.controller.sasl.enabled.mechanisms=PLAIN
listener.name.sasl_ssl.sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN
{{- if $external }}
listener.name.external.sasl.enabled.mechanisms=SCRAM-SHA-512
{{- end }}
{{- range list "controller" "sasl_ssl" }}
listener.name.{{ . }}.plain.sasl.jaas.config={{ include "chiplog.login" . }} user_chiplog-node="${env:NODE_PASSWORD}";
{{- end }}
{{- end }}
{{- end }}

{{/* The values' settings, and the chart's defaults that they may replace. */}}
{{- define "chiplog.settings" -}}
{{- $own := include "chiplog.server" . }}
{{- $settings := dict "num.shards" "${env:CPUS}" "initial.broker.registration.timeout.ms" 3600000 }}
{{- range $key, $value := .Values.settings }}
{{- if contains (printf "\n%s=" $key) (printf "\n%s" $own) }}{{ fail (printf "The chart sets %s itself: remove it from settings" $key) }}{{ end }}
{{- $_ := set $settings $key $value }}
{{- end }}
{{- if .Values.users.secretName }}
{{- $_ := set $settings "super.users" (list "User:chiplog-node;User:admin" (get $settings "super.users") | compact | join ";") }}
{{- end }}
{{- range $key, $value := $settings }}
{{- /* As text, a large number would have an exponent. */}}
{{ $key }}={{ if kindIs "string" $value }}{{ $value | replace "\\" "\\\\" | replace "\n" "\\n" }}{{ else }}{{ toJson $value }}{{ end }}
{{- end }}
{{- end }}

{{- define "chiplog.client" -}}
{{- $name := .Release.Name }}
{{- $domain := include "chiplog.domain" . -}}
bootstrap.servers={{ $name }}-0.{{ $domain }}:9092,{{ $name }}-1.{{ $domain }}:9092,{{ $name }}-2.{{ $domain }}:9092
security.protocol={{ include "chiplog.protocol" . }}
{{- if .Values.tls.secretName }}
ssl.truststore.type=PEM
ssl.truststore.location=/etc/chiplog/tls/ca.crt
{{- end }}
{{- if .Values.users.secretName }}
{{ include "chiplog.providers" . }}
sasl.mechanism=PLAIN
sasl.jaas.config={{ include "chiplog.login" . }};
{{- end }}
{{- end }}
