# Three brokers, ZooKeeper and Prometheus on one machine. Nothing is secured, so ports are on loopback only.
#
#     cargo xtask package
#     docker compose -f tools/deploy/compose/compose-zookeeper.yaml up --build --wait
#
# Clients: localhost:9092 to 9094. Consoles: http://localhost:9404 to 9406. Prometheus: http://localhost:9090.
# compose.yaml has the same services and ports, and other volumes for the brokers. Run one of the two at a time.
name: chiplog

x-broker: &broker
  build: ../../../target/package/container
  depends_on:
    zookeeper:
      condition: service_healthy
  healthcheck:
    test: [CMD, chiplog, health, ready]
    interval: 5s
    start_period: 5m
  restart: unless-stopped
  stop_grace_period: 5m

x-settings: &settings
  KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_CHIPLOG_CONSOLE_LISTENER_NAME: INTERNAL
  # A browser on this machine is not on the container's loopback address.
  KAFKA_CHIPLOG_CONSOLE_RECORDS: all

services:
  broker1:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker1:19092,HOST://localhost:9092
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9404:9404"]
    volumes: ["broker1:/var/lib/kafka/data"]

  broker2:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker2:19092,HOST://localhost:9093
    ports: ["127.0.0.1:9093:9093", "127.0.0.1:9405:9404"]
    volumes: ["broker2:/var/lib/kafka/data"]

  broker3:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_BROKER_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker3:19092,HOST://localhost:9094
    ports: ["127.0.0.1:9094:9094", "127.0.0.1:9406:9404"]
    volumes: ["broker3:/var/lib/kafka/data"]

  zookeeper:
    image: zookeeper:3.8
    healthcheck:
      test: [CMD, zkServer.sh, status]
      interval: 10s
      timeout: 10s
      start_period: 1m
    restart: unless-stopped
    volumes: ["zookeeper-snapshots:/data", "zookeeper-log:/datalog"]

  prometheus:
    image: prom/prometheus:v2.53.4
    ports: ["127.0.0.1:9090:9090"]
    restart: unless-stopped
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../prometheus/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus:/prometheus

volumes:
  broker1:
  broker2:
  broker3:
  prometheus:
  zookeeper-log:
  zookeeper-snapshots:
