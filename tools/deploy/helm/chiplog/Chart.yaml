apiVersion: v2
name: chiplog
description: A cluster of chiplog, a log server that speaks Apache Kafka's protocol
version: 0.1.0
appVersion: 0.1.0
# From this release on, a pod has its ordinal as a label.
kubeVersion: ">=1.28.0-0"
