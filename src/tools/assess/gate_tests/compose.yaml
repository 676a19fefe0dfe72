name: shop # stops
include:
  - other.yaml # passes
x-kafka: &kafka
  KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
  CLUSTER_ID: first # passes
  KAFKA_JMX_PORT: 9999 # passes
  KAFKA_LOG_DIRS: /data
  KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS: 1
  KAFKA_TRANSACTION_STATE_LOG_NUM_PARTITIONS: 1
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3 # stops
  KAFKA_MIN_INSYNC_REPLICAS: 2 # stops
  KAFKA_CONFLUENT_TIER_LOCAL_HOTSET_MS: 900000 # passes
  KAFKA_OPTS: -Dzookeeper.forceSync=yes # passes
  KAFKA_HEAP_OPTS: -Xmx2048 # passes
  KAFKA_NUM_IO_THREADS: 8 # passes
services:
  zookeeper:
    image: confluentinc/cp-zookeeper:7.6.0
    hostname: zookeeper # passes
    environment:
      ZOOKEEPER_FORCE_SYNC: yes # passes
      ZOOKEEPER_LOG4J_ROOT_LOGLEVEL: INFO # passes
    volumes:
      - zookeeper:/var/lib/zookeeper/data # stops
      - ./log:/var/lib/zookeeper/log # stops
  k1:
    image: confluentinc/cp-kafka:7.6.0
    mem_limit: 4096m # passes
    command: /etc/confluent/docker/run # passes
    ports:
      - 9092:9092 # passes
    environment:
      <<: *kafka
      KAFKA_BROKER_ID: 1
      KAFKA_REPLICA_LAG_TIME_MAX_MS: 20000 # passes
    volumes:
      - type: volume
        source: d1 # stops
        target: /data # stops
  k2:
    image: confluentinc/cp-kafka:7.6.0
    environment:
      <<: *kafka
      KAFKA_BROKER_ID: 2
      KAFKA_REPLICA_LAG_TIME_MAX_MS: 20000 # passes
    volumes:
      - d2:/data # stops
  k3:
    image: confluentinc/cp-kafka:7.6.0
    environment:
      <<: *kafka
      KAFKA_BROKER_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://k3:9092 # passes
    volumes:
      - d3:/data
  topics:
    image: example/tools:1 # passes
    entrypoint: sh /scripts/topics.sh # passes
    environment:
      FACTOR: 3 # passes
      USERS_TOPIC_REPLICAS: 3 # passes
      SASL_PASSWORD: first # passes
    depends_on:
      - k3 # passes
    volumes:
      - .:/scripts # passes
  console:
    image: provectuslabs/kafka-ui:v0.7.2
    environment:
      PORT: 8080 # passes
volumes:
  zookeeper:
  d1:
    name: first-disk # stops
  d2:
    labels:
      team: shop # passes
  d3:
    driver_opts:
      type: nfs # passes
      device: /export/kafka # passes
