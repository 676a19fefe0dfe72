apiVersion: kafka.strimzi.io/v1
kind: Kafka
metadata:
  name: main # stops
  namespace: kafka # passes if removed
  annotations:
    strimzi.io/skip-broker-scaledown-check: false # passes
    example.org/owner: shop # passes
spec:
  kafka:
    rack:
      topologyKey: topology.kubernetes.io/zone # passes
    listeners:
      - name: plain
        port: 9092 # passes
    config:
      offsets.topic.num.partitions: 1
      transaction.state.log.num.partitions: 1
      log.retention.hours: 2168 # stops
      remote.log.storage.system.enable: true # passes
  entityOperator:
    topicOperator:
      watchedNamespace: shop # stops
  kafkaExporter:
    topicRegex: all # passes
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaNodePool
metadata:
  name: nodes # stops
  namespace: kafka # passes if removed
  labels:
    strimzi.io/cluster: main
spec:
  replicas: 3 # stops
  roles: [broker, controller]
  resources:
    limits:
      memory: 4Gi # passes
  storage:
    type: jbod
    volumes:
      - type: persistent-claim
        id: 0 # stops
        size: 100Gi # passes
        class: replicated # passes
        kraftMetadata: shared # passes
  template:
    podDisruptionBudget:
      maxUnavailable: 0 # passes
    pod:
      metadata:
        labels:
          team: shop # passes
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone # passes
          whenUnsatisfiable: DoNotSchedule # passes
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname # passes
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaTopic
metadata:
  name: ledger
  namespace: shop
  labels:
    strimzi.io/cluster: main # stops
    team: shop # passes
spec:
  topicName: ledger-1 # stops
  replicas: 3 # stops
  partitions: 3 # passes
  config:
    min.insync.replicas: 2 # stops
    local.retention.ms: 3600000 # passes
    segment.bytes: 1073741824 # passes
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: replicated
parameters:
  replication-type: regional # passes
