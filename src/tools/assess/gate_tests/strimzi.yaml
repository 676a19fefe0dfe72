apiVersion: kafka.strimzi.io/v1
kind: Kafka
metadata:
  name: main # counts
  namespace: kafka # counts
  annotations:
    strimzi.io/skip-broker-scaledown-check: false # counts
    example.org/owner: shop # harmless
spec:
  kafka:
    rack:
      topologyKey: topology.kubernetes.io/zone # counts
    listeners:
      - name: plain
        port: 9092 # counts
    config:
      offsets.topic.num.partitions: 1
      transaction.state.log.num.partitions: 1
      log.retention.hours: 2168 # counts
      remote.log.storage.system.enable: true # counts
  entityOperator:
    topicOperator:
      watchedNamespace: shop # counts
  kafkaExporter:
    topicRegex: all # harmless
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaNodePool
metadata:
  name: nodes # counts
  namespace: kafka # counts
  labels:
    strimzi.io/cluster: main # counts
spec:
  replicas: 3 # counts
  roles: [broker, controller]
  resources:
    limits:
      memory: 4Gi # counts
  storage:
    type: jbod
    volumes:
      - type: persistent-claim
        id: 0 # counts
        size: 100Gi # harmless
        class: replicated # counts
        kraftMetadata: shared # counts
  template:
    podDisruptionBudget:
      maxUnavailable: 0 # counts
    pod:
      metadata:
        labels:
          team: shop # harmless
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone # counts
          whenUnsatisfiable: DoNotSchedule # counts
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname # counts
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaTopic
metadata:
  name: ledger # counts
  namespace: shop # counts
  labels:
    strimzi.io/cluster: main # counts
    team: shop # harmless
spec:
  topicName: ledger
  replicas: 3 # counts
  partitions: 3 # harmless
  config:
    min.insync.replicas: 2 # counts
    local.retention.ms: 3600000 # counts
    segment.bytes: 1073741824 # harmless
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: replicated
parameters:
  replication-type: regional # counts
