name: shop # counts
include:
  - other.yaml # counts
x-kafka: &kafka
  KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181 # counts
  CLUSTER_ID: first # counts
  KAFKA_JMX_PORT: 9999 # harmless
  KAFKA_LOG_DIRS: /data
  KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS: 1
  KAFKA_TRANSACTION_STATE_LOG_NUM_PARTITIONS: 1
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3 # counts
  KAFKA_MIN_INSYNC_REPLICAS: 2 # counts
  KAFKA_CONFLUENT_TIER_LOCAL_HOTSET_MS: 900000 # counts
  KAFKA_OPTS: -Dzookeeper.forceSync=yes # counts
  KAFKA_HEAP_OPTS: -Xmx2048 # counts
  KAFKA_NUM_IO_THREADS: 8 # harmless
services:
  zookeeper:
    image: confluentinc/cp-zookeeper:7.6.0
    hostname: zookeeper # counts
    environment:
      ZOOKEEPER_FORCE_SYNC: yes # counts
      ZOOKEEPER_LOG4J_ROOT_LOGLEVEL: INFO # harmless
    volumes:
      - zookeeper:/var/lib/zookeeper # counts
  k1:
    image: confluentinc/cp-kafka:7.6.0
    mem_limit: 4096m # counts
    command: /etc/confluent/docker/run # counts
    profiles:
      - full # counts
    ports:
      - 9092:9092 # harmless
    environment:
      <<: *kafka
      KAFKA_BROKER_ID: 1
      KAFKA_REPLICA_LAG_TIME_MAX_MS: 20000 # counts
    volumes:
      - type: volume
        source: d1 # counts
        target: /data # counts
  k2:
    image: confluentinc/cp-kafka:7.6.0
    environment:
      <<: *kafka
      KAFKA_BROKER_ID: 2
      KAFKA_REPLICA_LAG_TIME_MAX_MS: 20000 # counts
    volumes:
      - d2:/data # counts
  k3:
    image: confluentinc/cp-kafka:7.6.0
    environment:
      <<: *kafka
      KAFKA_BROKER_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://k3:9092 # counts
    volumes:
      - d3:/data
  topics:
    image: example/tools:1 # counts
    entrypoint: sh /scripts/topics.sh # counts
    environment:
      FACTOR: 3 # counts
      USERS_TOPIC_REPLICAS: 3 # counts
      SASL_PASSWORD: first # harmless
    depends_on:
      - k3 # harmless
    volumes:
      - .:/scripts # counts
  console:
    image: provectuslabs/kafka-ui:v0.7.2
    environment:
      PORT: 8080 # harmless
volumes:
  zookeeper:
  d1:
    name: first-disk # counts
  d2:
    labels:
      team: shop # harmless
  d3:
    driver_opts:
      type: nfs # counts
      device: /export/kafka # counts
