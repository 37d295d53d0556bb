# An application, which logs in as `shop` at the listener for clients outside Kubernetes.
apiVersion: v1
kind: ConfigMap
metadata: { name: client }
data:
  shop.properties: |
    bootstrap.servers=chiplog-0.chiplog-nodes.shop.svc:9094,chiplog-1.chiplog-nodes.shop.svc:9094,chiplog-2.chiplog-nodes.shop.svc:9094
    security.protocol=SASL_SSL
    ssl.truststore.type=PEM
    ssl.truststore.location=/tls/ca.crt
    sasl.mechanism=SCRAM-SHA-512
    sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="shop" password="of-shop";
  # The producer succeeds only if all its records are acknowledged. Their keys spread them over all partitions.
  produce.sh: |
    for ((round = 0; ; round++)); do
        if [[ -e /out/stop ]]; then break; fi
        records=$(seq -f "$round-%g:$(printf %0200d 0)" 500)
        if chiplog console-producer --topic orders --request-required-acks all --request-timeout-ms 30000 --property parse.key=true --property key.separator=: <<<"$records"; then
            cut -d: -f1 <<<"$records" >>/out/acknowledged
        else
            echo "$round" >>/out/failed
        fi
        sleep 0.5
    done
    touch /out/stopped
    exec sleep infinity
---
apiVersion: v1
kind: Pod
metadata: { name: client }
spec:
  automountServiceAccountToken: false
  securityContext: { runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000, seccompProfile: { type: RuntimeDefault } }
  containers:
    - name: client
      image: localhost/chiplog:test
      imagePullPolicy: Never
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
      command: [bash, /config/produce.sh]
      env: [{ name: CHIPLOG_COMMAND_CONFIG, value: /config/shop.properties }]
      volumeMounts: [{ name: config, mountPath: /config }, { name: tls, mountPath: /tls }, { name: out, mountPath: /out }]
  volumes:
    - { name: config, configMap: { name: client } }
    - { name: tls, secret: { secretName: tls, items: [{ key: ca.crt, path: ca.crt }] } }
    - { name: out, emptyDir: {} }
