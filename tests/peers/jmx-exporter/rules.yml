# Gives the meters and gauges that tests compare the names of the scheme strimzi.
lowercaseOutputName: true
includeObjectNames:
  - "kafka.server:type=BrokerTopicMetrics,*"
  - "kafka.server:type=ReplicaManager,*"
  - "kafka.server:type=KafkaServer,name=BrokerState"
  - "kafka.cluster:*"
  - "kafka.log:type=Log,*"
  - "kafka.controller:type=KafkaController,*"
rules:
  - pattern: 'kafka\.(\w+)<type=(\w+), name=(\w+)PerSec(?:, topic=([^,]+))?><>Count'
    name: kafka_$1_$2_$3_total
    type: COUNTER
    labels: { topic: "$4" }
  - pattern: 'kafka\.(\w+)<type=(\w+), name=(\w+)(?:, topic=([^,]+), partition=(\d+))?><>Value'
    name: kafka_$1_$2_$3
    type: GAUGE
    labels: { topic: "$4", partition: "$5" }
