use super::*;

/// Reads texts as files. The name `producer` is given to that option, and so is
/// `PATTERN=NAME`.
fn try_read(files: &[(&str, &str)], racks: &str) -> Result<Inventory, String> {
    let directory = tempfile::tempdir().unwrap();
    let mut inputs = Inputs::default();
    for (name, text) in files {
        let (pattern, name) = name.split_once('=').unwrap_or(("", name));
        let path = directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        match name {
            _ if !pattern.is_empty() => inputs.teams.push((pattern.to_owned(), path)),
            "producer" => inputs.producer = Some(path),
            _ => inputs.files.push(path),
        }
    }
    if !racks.is_empty() {
        inputs.racks = parse_racks(racks).map_err(|error| error.0)?;
    }
    let prefix = format!("{}/", directory.path().display());
    let mut inventory = read(&inputs).map_err(|error| error.0.replace(&prefix, ""))?;
    for note in &mut inventory.notes {
        *note = note.replace(&prefix, "");
    }
    Ok(inventory)
}

fn one(name: &str, text: &str) -> Inventory {
    try_read(&[(name, text)], "").unwrap()
}

fn nodes(nodes: &[Node]) -> String {
    nodes
        .iter()
        .map(|node| format!("{}{}", node.id.short(), node.zone().unwrap_or("")))
        .collect::<Vec<_>>()
        .join(" ")
}

fn pairs(config: &Config) -> String {
    config.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
}

fn has_note(inventory: &Inventory, part: &str) -> bool {
    inventory.notes.iter().any(|note| note.contains(part))
}

const DESCRIBED: &str = "# taken today
root@a:~$ kafka-topics --describe
Topic: orders\tTopicId: x\tPartitionCount: 2\tReplicationFactor: 2\tConfigs: \
cleanup.policy=compact,delete,preallocate=true
\tTopic: orders\tPartition: 0\tLeader: none\tReplicas: 1,2\tIsr: \tElr: 2\tLastKnownElr: N/A
\tTopic: orders\tPartition: 1\tLeader: 2\tReplicas: 2,3,1\tIsr: 2,1\tAdding Replicas: 3\tRemoving \
    Replicas: 1
Topic:old   PartitionCount:1   ReplicationFactor:1   Configs:
    Topic: old   Partition: 0   Leader: 3   Replicas: 3   Isr: 3
";

#[test]
fn without_input_everything_is_assumed() {
    let inventory = try_read(&[], "").unwrap();
    assert_eq!((nodes(&inventory.brokers).as_str(), inventory.controllers.len()), ("A B C", 3));
    assert_eq!(
        inventory.topics[0].partitions[1].replicas,
        [1, 2, 0].map(|nth| NodeId::Named(Role::Broker, nth))
    );
    assert_eq!(pairs(&inventory.producer), "acks=all");
    let Inventory { kafka, brokers, controllers, config, topics, producer, .. } = inventory;
    assert_eq!(
        [
            kafka.origin,
            brokers.origin,
            controllers.origin,
            config.origin,
            topics[0].origin,
            producer.origin
        ],
        [Origin::Assumed; 6]
    );
}

#[test]
fn a_combined_node_is_one_broker_and_a_lone_broker_is_one_of_three() {
    let single = one(
        "a",
        "process.roles=broker,controller\nnode.id=7\ncontroller.quorum.voters=7@a:1\n\
         offsets.topic.replication.factor=1",
    );
    assert_eq!((nodes(&single.brokers), nodes(&single.controllers)), ("7".into(), "7".into()));
    assert_eq!((single.brokers.origin, single.topics.len()), (Origin::AtLeast, 2));
    assert_eq!(single.impossible_topics, ["__transaction_state"]);

    let lone = one("a", "broker.id=2\nzookeeper.connect=a:1,b:1/kafka\n");
    assert_eq!(
        (nodes(&lone.brokers).as_str(), lone.controllers.len(), lone.kafka.as_str()),
        ("2 A B", 2, "3.9")
    );
    assert_eq!(lone.topics[0].partitions[0].replicas.len(), 1);
    assert_eq!(lone.topics[2].config["min.insync.replicas"], "2");
}

#[test]
fn a_listing_keeps_the_state_of_each_partition_and_takes_a_plan() {
    let plan = r#"{"version":1,"partitions":[{"topic":"old","partition":0,"replicas":[3,4],"log_dirs":["any","any"]}]}"#;
    let server = "node.id=1\nbroker.rack=eu-1a\ncontroller.quorum.voters=7@a:1,8@b:1,9@c:1\n\
        inter.broker.protocol.version=3.7-IV4";
    let inventory =
        try_read(&[("a", DESCRIBED), ("b", plan), ("c", server)], "1=a,2=b,3=c,4=a,8=a").unwrap();
    assert_eq!(
        (nodes(&inventory.brokers), nodes(&inventory.controllers)),
        ("1a 2b 3c 4a".into(), "7b 8a 9c".into())
    );
    let [offline, moving] = &inventory.topics[0].partitions[..] else { panic!() };
    assert_eq!((offline.leader, offline.isr.len(), offline.moving.is_some()), (None, 1, false));
    assert!(moving.replicas == [2, 3, 1] && moving.settled() == [2, 3]);
    assert_eq!(pairs(&inventory.topics[0].config), "cleanup.policy=compact,delete");
    assert_eq!(
        (inventory.topics[1].partitions[0].planned.clone(), inventory.kafka.as_str()),
        (Some(vec![3.into(), 4.into()]), "3.7")
    );
    assert!(has_note(&inventory, "a: not simulated: preallocate, the column Elr"));

    let again =
        one("snapshot", &format!("# saved\n{}", serde_json::to_string(&inventory).unwrap()));
    assert_eq!(
        Inventory { sources: inventory.sources.clone(), notes: inventory.notes.clone(), ..again },
        inventory
    );
}

#[test]
fn kcat_names_a_broker_that_is_down_only_as_a_replica() {
    let text = r#"{"brokers":[{"id":1,"name":"a:1"}],"topics":[{"topic":"t","partitions":[
        {"partition":1,"leader":-1,"replicas":[{"id":2}],"isrs":[]},
        {"partition":0,"leader":1,"replicas":[{"id":1}],"isrs":[{"id":1}]}]}]}"#;
    let inventory = one("a", text);
    assert_eq!(nodes(&inventory.brokers), "1 2");
    assert!(
        inventory.is_down(2.into()) && inventory.topics.len() == 1,
        "no internal topic is shrunk to fit"
    );
    assert_eq!(
        inventory.topics[0].partitions.iter().map(|partition| partition.leader).collect::<Vec<_>>(),
        [Some(1.into()), None]
    );
    assert!(try_read(&[("a", text)], "1=a,2=b,3=c").unwrap_err().contains("there is no broker 3"));
}

#[test]
fn a_compose_file_is_read_with_its_anchors_and_defaults() {
    let inventory = one(
        "a",
        "x-env: &env
  KAFKA_ZOOKEEPER_CONNECT: zk:2181
  KAFKA_BROKER_ID: 9
  KAFKA_MIN_INSYNC_REPLICAS: ${MIN:-2}
  KAFKA_HEAP_OPTS: -Xmx1g
services:
  zk: { image: 'confluentinc/cp-zookeeper:6.2.1' }
  one:
    image: confluentinc/cp-kafka:${TAG:-6.2.1}
    tmpfs: /var/lib/kafka
    environment: { KAFKA_BROKER_ID: 1, <<: *env }
  two:
    image: confluentinc/cp-kafka:6.2.1
    environment: { <<: [*env], KAFKA_BROKER_ID: 2 }
  setup:
    image: confluentinc/cp-kafka:6.2.1
    command: kafka-topics --create
    environment: [KAFKA_BROKER_ID=ignored]
",
    );
    assert_eq!((nodes(&inventory.brokers).as_str(), inventory.controllers.len()), ("1 2", 1));
    assert_eq!(
        (pairs(&inventory.config).as_str(), inventory.kafka.as_str()),
        ("min.insync.replicas=2", "2.8")
    );
    assert!(inventory.may_have_old_acks && !inventory.brokers[1].is_ephemeral());
    assert!(
        inventory.brokers[0].is_ephemeral()
            && has_note(&inventory, "no volume holds the log.dirs of two.")
    );
}

#[test]
fn each_image_reads_only_its_own_prefix() {
    let file = |image: &str, prefix: &str| {
        let text = format!(
            "services:\n  k:\n    image: {image}\n    environment:\n      - KAFKA_NODE_ID=0\n      \
             - {prefix}MIN_INSYNC_REPLICAS=2\n"
        );
        try_read(&[("a", &text)], "").map(|inventory| {
            (inventory.config["min.insync.replicas"].clone(), inventory.brokers[0].is_ephemeral())
        })
    };
    assert_eq!(file("bitnami/kafka:3.6", "KAFKA_CFG_"), Ok(("2".into(), false)));
    assert_eq!(file("apache/kafka", "KAFKA_"), Ok(("2".into(), false)));
    assert!(file("bitnami/kafka:3.6", "KAFKA_").unwrap_err().starts_with("a, line 6:"));
    assert!(file("apache/kafka", "KAFKA_CFG_").unwrap_err().starts_with("a, line 6:"));
    assert!(file("apache/kafka:9.0.0", "KAFKA_").unwrap_err().contains("--kafka"));
}

#[test]
fn strimzi_spreads_pools_and_topics_over_assumed_zones() {
    let resource = |kind: &str, name: &str, spec: &str| {
        format!(
            "---\napiVersion: kafka.strimzi.io/v1\nkind: {kind}\nmetadata:\n  name: {name}\n\
             spec: {spec}\n"
        )
    };
    let kafka = resource(
        "Kafka",
        "c",
        "{kafka: {version: 4.1.0, rack: {topologyKey: zone}, config: \
         {default.replication.factor: 3}}}",
    );
    let pools = resource("KafkaNodePool", "voters", "{replicas: 3, roles: [controller]}")
        + &resource(
            "KafkaNodePool",
            "data",
            "{replicas: 4, roles: [broker], storage: {type: jbod, volumes: [{type: ephemeral}]}}",
        );
    let topic = resource(
        "KafkaTopic",
        "t",
        "{topicName: T, partitions: 4, config: {min.insync.replicas: 2}}",
    );
    let inventory = try_read(&[("a", &topic), ("b", &kafka), ("c", &pools)], "").unwrap();
    assert_eq!(
        (nodes(&inventory.brokers), nodes(&inventory.controllers)),
        ("0a 1b 2c 3a".into(), "4a 5b 6c".into())
    );
    assert_eq!(
        (inventory.topics[0].name.as_str(), &inventory.topics[0].partitions[2].replicas[..]),
        ("T", &[2, 3, 1].map(NodeId::from)[..])
    );
    assert!(inventory.brokers[0].is_ephemeral() && *inventory.kafka == "4.1");
    assert!(
        inventory.kafka.is_read()
            && inventory.brokers.is_read()
            && inventory.topics[0].partitions.is_assumed()
    );
    assert!(
        inventory
            .machines()
            .all(|it| it.origin == Origin::Assumed && it.rack.as_ref().unwrap().is_assumed())
    );
    assert!(try_read(&[("a", &kafka)], "").unwrap_err().contains("KafkaNodePool"));
}

#[test]
fn pools_that_are_pinned_to_zones_keep_their_zones_and_ids() {
    let head = "---\napiVersion: kafka.strimzi.io/v1\nkind:";
    let pool = |zone: &str, size: u8, ids: &str| {
        let terms = format!(
            "[{{matchExpressions: [{{key: topology.kubernetes.io/zone, operator: In, values: \
             [{zone}]}}]}}]"
        );
        let affinity = format!(
            "{{nodeAffinity: {{requiredDuringSchedulingIgnoredDuringExecution: \
             {{nodeSelectorTerms: {terms}}}}}}}"
        );
        format!(
            "{head} KafkaNodePool\nmetadata: {{name: {zone}, annotations: \
             {{strimzi.io/next-node-ids: \"{ids}\"}}}}\n\
             spec: {{replicas: {size}, roles: [broker, controller], template: {{pod: {{affinity: \
             {affinity}}}}}}}\n"
        )
    };
    let kafka = format!(
        "{head} Kafka\nmetadata: {{name: c}}\nspec: {{kafka: {{rack: {{topologyKey: zone}}}}}}\n"
    );
    let inventory =
        one("all", &(kafka + &pool("x", 2, "[100-199]") + &pool("y", 1, "[7, 200-299]")));
    assert_eq!([nodes(&inventory.brokers), nodes(&inventory.controllers)], ["7y 100x 101x"; 2]);
    assert!(inventory.machines().all(|it| it.rack.as_ref().unwrap().is_read()));
}

#[test]
fn the_racks_of_assumed_controllers_add_no_brokers() {
    let inventory =
        try_read(&[], "1=a,2=a,3=b,controller-A=a,controller-b=b,controller-C=c").unwrap();
    assert_eq!(
        [nodes(&inventory.brokers), nodes(&inventory.controllers)],
        ["1a 2a 3b", "Aa Bb Cc"]
    );
}

#[test]
fn clients_are_read_in_every_spelling() {
    let spring = "spring:
  datasource.password: x
  kafka:
    properties: { retry.backoff.ms: 7, linger.ms: 1 }
    producer: { acks: -1, batchSize: 32KB, enable-auto: 1, properties: { '[linger.ms]': \
        10 } }
    consumer: { fetch-max-wait: 2s, isolation-level: READ-COMMITTED }
";
    let entries = settings::yaml::parse(spring).unwrap()[0].entries();
    let consumer =
        settings::Sorter::default().sort(faultline_config::Scope::Consumer, entries).unwrap();
    let inventory = try_read(&[("producer", spring)], "").unwrap();
    assert_eq!(
        pairs(&inventory.producer),
        "acks=all batch.size=32768 linger.ms=10 retry.backoff.ms=7"
    );
    assert_eq!(
        pairs(&consumer),
        "enable.auto.commit=false fetch.max.wait.ms=2000 isolation.level=read_committed \
         retry.backoff.ms=7"
    );
    assert!(has_note(&inventory, "unknown, and ignored: spring.kafka.producer.enable-auto"));
    assert!(
        !inventory.producer.is_assumed()
            && !inventory.client.as_ref().is_some_and(Known::is_assumed)
    );
    assert_eq!(pairs(&one("producer", "spring.kafka.producer.acks=1").producer), "acks=1");
    assert_eq!(pairs(&one("producer", "acks=0").producer), "acks=0");

    let c = one("producer", "request.required.acks=1\nmessage.timeout.ms=10000");
    assert_eq!(
        (pairs(&c.producer).as_str(), c.client().name),
        ("acks=1 delivery.timeout.ms=10000", "librdkafka")
    );
    assert!(c.client.as_ref().is_some_and(Known::is_assumed));
    assert!(one("producer", "linger.ms=1").producer.is_assumed());
}

#[test]
fn what_is_not_understood_is_refused_with_its_place() {
    let cut = DESCRIBED.replace("PartitionCount: 2", "PartitionCount: 3");
    let profile = "spring:\n  kafka.producer.acks: all\n---\nspring:\n  profiles: fast\n  \
         kafka.producer.acks: 0\n";
    for (name, text, racks, expected) in [
        ("a", "# notes\nBuy milk", "", "a, line 2: expected `key=value`"),
        ("a", "", "", "a, line 1: the file is empty"),
        ("a", "min.insync.replicas=\"2\"", "", "without quotes"),
        ("a", "colour=red", "", "a, line 1: expected a setting of a broker"),
        ("a", "{\"a\":\n", "", "a, line 1: expected JSON"),
        ("a", "jobs:\n  build: 1", "", "a, line 1: this is no kind of file"),
        (
            "a",
            "services:\n  web:\n    image: nginx",
            "",
            "a, line 1: expected a service that is a Kafka broker",
        ),
        ("a", "bootstrap.servers=a\nacks=1", "", "with --producer"),
        ("a", "spring.kafka.producer.acks=1", "", "with --producer"),
        (
            "a",
            "node.id=1\nmin.insync.replica=2",
            "",
            "line 2: a broker has no `min.insync.replica` (did you mean `min.insync.replicas`?)",
        ),
        ("a", "min.insync.replicas=${MIN}", "", "line 1: `min.insync.replicas` must be an integer"),
        (
            "a",
            "services:\n  k:\n    image: apache/kafka\n    volumes: [./a:/mnt/shared/config]",
            "",
            "line 4: k mounts",
        ),
        ("a", &cut, "", "a, line 3: expected this topic once, with all of its 3 partitions"),
        ("a", DESCRIBED, "1=a,2=b", "--racks must name every broker, and lacks 3"),
        ("a", DESCRIBED, "1=a,1=b", "names node 1 twice"),
        (
            "a",
            r#"{"partitions":[{"topic":"t","partition":0,"replicas":[1]}]}"#,
            "",
            "moves t-0, which no input lists",
        ),
        ("producer", "linger.ms=1\nack=1", "", "line 2: a producer has no `ack`"),
        ("producer", "spring.kafka.acks=1", "", "a producer has no `spring.kafka.acks`"),
        ("producer", "node.id=1\nnum.partitions=2", "", "expected the settings of a producer"),
        ("producer", "bootstrap.servers=a\nproducer.acks=1", "", "under Java's names"),
        (
            "producer",
            "spring.kafka.client-id=a\nspring.cloud.stream.kafka.binder.required-acks=1",
            "",
            "Java's names",
        ),
        ("producer", "mp.messaging.outgoing.orders.acks=1", "", "under Java's names"),
        ("a", "broker:\n  replicaCount: 6", "", "looks like Helm values"),
        ("producer", profile, "", "line 6: `spring.kafka.producer.acks` depends on a profile"),
    ] {
        let error = try_read(&[(name, text)], racks).expect_err(text);
        assert!(error.contains(expected), "{error}");
    }
    let differ = try_read(&[("a", "min.insync.replicas=1"), ("b", "min.insync.replicas=2")], "");
    assert!(differ.unwrap_err().contains("is 1 in a, and 2 in b"));
}

#[test]
fn no_secret_reaches_an_inventory_or_an_error() {
    for (name, text) in [
        (
            "a",
            "node.id=1\nssl.key.password=canary\nmy.token=canary\nnum.replica.fetchers=canary\n\
             canary==",
        ),
        ("a", "node.id=1\nsasl.jaas.config=x\n  canary"),
        ("a", "node.id=canary"),
        ("a", "min.insync.replicas=canary"),
        ("a", r#"{"kafka":"4.4","brokers":"canary"}"#),
        ("a", r#"{"kafka":"4.4","brokers":[{"id":1}],"config":{"ssl.key.password":"canary"}}"#),
        (
            "a",
            "services:\n  k:\n    environment: [KAFKA_NODE_ID=1, KAFKA_X_Y=canary, 'KAFKA_Z: \
             canary']",
        ),
        ("a", "services:\n  k: *canary"),
        ("producer", "spring.kafka.properties.sasl.jaas.config=${A:canary}\nspring.kafka.x=canary"),
    ] {
        let result = format!("{:?}", try_read(&[(name, text)], ""));
        assert!(!result.contains("canary"), "{result}");
    }
}

#[test]
fn each_team_has_its_own_producer_and_no_topic_has_two() {
    let topic = |name: &str| {
        format!(
            "Topic: {name} PartitionCount: 1 ReplicationFactor: 1 Configs:\n\
             Topic: {name} Partition: 0 Leader: 1 Replicas: 1 Isr: 1\n"
        )
    };
    let listing = ["pay.in", "pay.out", "clicks", "logs"].map(topic).concat();
    let with = |teams: &[(&str, &str)]| {
        try_read(&[&[("a", &*listing), ("producer", "acks=0")], teams].concat(), "")
    };
    let inventory =
        with(&[("pay.*=b", "linger.ms=1"), ("clicks=c", "request.required.acks=1\nretries=3")])
            .unwrap();
    let of = |topic: &str| {
        let own = inventory.producers_of(topic);
        (pairs(&own.producer), own.client().name, own.producer.is_assumed())
    };
    assert_eq!(of("pay.out"), ("acks=all linger.ms=1".to_owned(), "java", true));
    assert_eq!(of("clicks"), ("acks=1 retries=3".to_owned(), "librdkafka", false));
    assert_eq!(of("logs"), ("acks=0".to_owned(), "java", false));
    assert!(has_note(&inventory, "c: With "), "{:?}", inventory.notes);
    assert_eq!(with(&[("*=b", "acks=1")]).unwrap().team_of("__consumer_offsets"), None);
    for (teams, said) in [
        (
            &[("pai.*=b", "acks=1")][..],
            "--producer pai.*=b: no topic matches `pai.*`. The first topics are pay.in, ",
        ),
        (
            &[("pay.*=b", "acks=1"), ("*.out=c", "acks=1")],
            "--producer *.out=c: the topic pay.out also matches `pay.*`",
        ),
        (&[("[=b", "acks=1")], "--producer [=b: this is no pattern of topics"),
        (&[("logs=b", "acks=2")], "--producer logs=b: b, line 1: `acks` must be"),
    ] {
        let error = with(teams).unwrap_err();
        assert!(error.starts_with(said), "{error}");
    }
}

fn resource(kind: &str, metadata: &str, spec: &str) -> String {
    format!(
        "---\napiVersion: kafka.strimzi.io/v1\nkind: {kind}\nmetadata: {{name: {metadata}}}\n\
         spec: {spec}\n"
    )
}

#[test]
fn brokers_without_a_rack_are_not_assumed_to_spread_replicas() {
    let strimzi = |rack: &str| {
        resource(
            "Kafka",
            "c",
            &format!(
                "{{kafka: {{replicas: 4, {rack} config: {{default.replication.factor: 3}}}}}}"
            ),
        )
    };
    let server = |rack: &str| format!("node.id=0\ndefault.replication.factor=3\n{rack}");
    let compose = |rack: &str| {
        let service = |id| {
            format!(
                "  k{id}:\n    image: apache/kafka\n    environment: [KAFKA_NODE_ID={id}, \
                 KAFKA_DEFAULT_REPLICATION_FACTOR=3, {rack}]\n"
            )
        };
        format!("services:\n{}", [0, 1, 2, 3].map(service).concat())
    };
    for pair in [
        ["", "rack: {topologyKey: zone},"].map(strimzi),
        ["", "broker.rack=${ZONE}"].map(server),
        ["", "KAFKA_BROKER_RACK=a"].map(compose),
    ] {
        let found = pair.each_ref().map(|text| {
            let cluster = try_read(&[("a", text)], "0=a,1=b,2=c,3=c").unwrap();
            let crowded = cluster.topics[0]
                .partitions
                .iter()
                .filter(|it| cluster.in_zone_of(2.into(), &it.replicas) == 2);
            (cluster.ignores_zones(), crowded.count())
        });
        assert_eq!(found, [(true, 4), (false, 0)], "{}", pair[0]);
    }
}

#[test]
fn a_kafka_topic_wins_over_a_listing_as_far_as_the_operator_applies_it() {
    let listing = "Topic: t PartitionCount: 1 ReplicationFactor: 2 Configs: min.insync.replicas=2\n\
        Topic: t Partition: 0 Leader: 1 Replicas: 1,2 Isr: 1,2";
    let read = |more: &str, metadata: &str, spec: &str| {
        let kafka = resource("Kafka", "c", &format!("{{kafka: {{replicas: 3}}, {more}}}"));
        try_read(&[("a", listing), ("b", &(kafka + &resource("KafkaTopic", metadata, spec)))], "")
            .unwrap()
    };
    let shape = |cluster: &Inventory| {
        let topic = &cluster.topics[0];
        (
            pairs(&topic.config),
            Vec::from_iter(topic.partitions.iter().map(|it| it.isr.len())),
            topic.resource.is_some(),
        )
    };
    let spec = "{replicas: 3, config: {min.insync.replicas: 3}}";
    let plain = read("", "t", spec);
    assert_eq!(shape(&plain), ("min.insync.replicas=3".to_owned(), vec![2], true));
    assert!(has_note(
        &plain,
        "t has min.insync.replicas=3 by its KafkaTopic, and 2 in the cluster."
    ));
    assert!(
        has_note(&plain, "only with `spec.cruiseControl`")
            && !plain.topics[0].partitions.is_assumed()
    );
    let grown = read("cruiseControl: {}", "t", "{replicas: 3, partitions: 2}");
    assert_eq!(shape(&grown), (String::new(), vec![3], true));
    assert!(
        plain.topics[0].has_drifted
            && has_note(&grown, "t has partitions=2 by its KafkaTopic, and 1 in")
    );
    let same = read("", "t", "{partitions: 2, config: {min.insync.replicas: 2}}");
    assert!(!same.topics[0].has_drifted && !same.topics[0].partitions.is_assumed());
    assert!(
        has_note(&grown, "min.insync.replicas=1 by") && grown.topics[0].partitions.is_assumed()
    );
    assert_eq!(shape(&read("", "t", "{replicas: 1}")).1, [1]);
    let unmanaged = read("", "t, annotations: {strimzi.io/managed: 'false'}", spec);
    assert_eq!(shape(&unmanaged), ("min.insync.replicas=2".to_owned(), vec![2], false));
}

#[test]
fn the_entry_that_decides_acks_is_named() {
    for (text, place) in [
        (
            "spring.kafka.producer:\n  properties:\n    acks: 1\n  acks: all",
            "(line 3, spring.kafka.producer.properties.acks)",
        ),
        (
            "spring.kafka.producer.acks=1\nspring.kafka.properties.acks=all",
            "(line 1, spring.kafka.producer.acks)",
        ),
        ("acks=all\nrequest.required.acks=1", "(line 2, request.required.acks)"),
        ("acks=all\nacks=1", "(line 2)"),
    ] {
        let inventory = one("producer", text);
        assert!(
            inventory.producer["acks"] == "1" && inventory.acks_place.unwrap().ends_with(place),
            "{text}"
        );
    }
}

#[test]
fn the_table_of_the_quorum_shows_each_voters_state() {
    let table = "NodeId DirectoryId LogEndOffset Lag LastFetchTimestamp LastCaughtUpTimestamp \
        Status\n\
        8 a 90 0 50000 50000 Leader\n7 b 90 0 49600 49600 Follower\n6 c 40 50 49900 9000 Follower\n\
        9 d -1 91 -1 -1 Follower\n1 e 90 0 49900 49900 Observer";
    let cluster = one("a", table);
    let states = Vec::from_iter(cluster.controllers.iter().map(|voter| *voter.state));
    assert_eq!(states, [State::NotInSync, State::Up, State::Up, State::Down]);
    assert_eq!(nodes(&cluster.brokers), "1");
    assert_eq!((cluster.active_controller, cluster.spare_votes(|_| false)), (Some(8.into()), -1));
}

#[test]
fn a_contradiction_names_both_inputs_in_either_order() {
    let changes =
        [("Isr: 2,1", "Isr: 2"), ("compact,delete", "compact"), ("preallocate=true", "flush.ms=1")];
    let listings = changes.map(|(old, new)| DESCRIBED.replace(old, new));
    let others = [
        ("node.id=1\nbroker.rack=a", "node.id=1\nbroker.rack=b"),
        (
            "node.id=1\ncontroller.quorum.voters=7@a:1",
            "node.id=2\ncontroller.quorum.voters=7@a:1,8@b:1",
        ),
        ("services:\n  k:\n    image: apache/kafka", DESCRIBED),
    ];
    for (one, other) in listings.iter().map(|changed| (DESCRIBED, changed.as_str())).chain(others) {
        for files in [[("x.txt", one), ("y.txt", other)], [("x.txt", other), ("y.txt", one)]] {
            let error = try_read(&files, "").expect_err(other);
            assert!(error.contains("x.txt") && error.contains("y.txt"), "{error}");
        }
    }
    assert!(try_read(&[("a", DESCRIBED), ("b", DESCRIBED)], "").is_ok());
}

#[test]
fn only_a_command_that_drops_lines_filters_a_listing() {
    for (pipe, is_filtered) in
        [("| tee all.txt", false), ("| grep a", true), ("| tee a | head", true)]
    {
        let text = DESCRIBED.replace("--describe", &format!("--describe {pipe}"));
        assert_eq!(!one("topics.txt", &text).filters.is_empty(), is_filtered, "{pipe}");
    }
}

fn storage_of_zookeeper(image: &str, rest: &str) -> Storage {
    let text = format!(
        "services:\n  z: {{image: {image}, {rest}}}\n  k:\n    \
         image: apache/kafka:3.9.0\n    \
         environment: [KAFKA_BROKER_ID=1, KAFKA_ZOOKEEPER_CONNECT=z]\n"
    );
    one("compose.yml", &text).controllers[0].storage
}

#[test]
fn only_the_directories_of_its_own_image_hold_the_data_of_zookeeper() {
    let images = [
        ("zookeeper", "'%/data', '%/datalog'"),
        ("confluentinc/cp-zookeeper", "'%/var/lib/zookeeper/data', '%/var/lib/zookeeper/log'"),
        ("bitnami/zookeeper", "'%/bitnami'"),
        ("wurstmeister/zookeeper", "'%/opt/zookeeper-3.4.13/data'"),
    ];
    let kinds = [("volumes", "z:", Storage::Persistent), ("tmpfs", "", Storage::Ephemeral)];

    for (owner, paths) in images {
        for (key, source, storage) in kinds {
            let mounts = format!("{key}: [{}]", paths.replace('%', source));
            for (image, _) in images {
                let right = if image == owner { storage } else { Storage::Container };
                assert_eq!(storage_of_zookeeper(image, &mounts), right, "{image}: {mounts}");
            }
            assert_eq!(storage_of_zookeeper("our/zookeeper", &mounts), Storage::Unknown);
        }
    }
}

#[test]
fn zookeeper_is_as_safe_as_its_least_safe_directory() {
    let cases = [
        ("volumes: ['z:/data']", Storage::Container),
        ("volumes: ['z:/data'], tmpfs: [/datalog]", Storage::Ephemeral),
        ("volumes: ['z:/data'], environment: [ZOO_DATA_LOG_DIR=/data/log]", Storage::Persistent),
        ("volumes: ['z:/data'], environment: [ZOO_DATA_LOG_DIR=$LOG]", Storage::Unknown),
        ("volumes: ['z:/data', './a:/conf/zoo.cfg']", Storage::Unknown),
    ];
    for (rest, storage) in cases {
        assert_eq!(storage_of_zookeeper("zookeeper", rest), storage, "{rest}");
    }

    // The volumes that the image declares hide this one.
    let above = "volumes: ['z:/var/lib/zookeeper']";
    assert_eq!(storage_of_zookeeper("confluentinc/cp-zookeeper", above), Storage::Container);
}

#[test]
fn a_producer_is_refused_only_if_something_unresolved_could_set_a_checked_key() {
    let profile = "#---\nspring.config.activate.onProfile=prod\n";
    let cases = [
        ("", "spring.profiles.active=prod", Some("loads other files")),
        ("", "spring.profiles.group.prod=eu", Some("loads other files")),
        (profile, "spring.config.import[0]=more.yml", Some("loads other files")),
        (profile, "spring.kafka.producer.properties[acks]=1", Some("depends on a profile")),
        ("", "spring.kafka.producer.properties.acks=${ACKS:all}", Some("is a placeholder")),
        ("", "spring.kafka.properties.enable.idempotence=@once@", Some("is a placeholder")),
        ("", "spring.kafka.producer.ACKS=1", Some("occurs twice")),
        ("", "spring.kafka.bootstrap-servers=${SERVERS}", None),
        ("", "spring.kafka.producer.retries=${RETRIES}", None),
        (profile, "spring.kafka.producer.batch-size=1", None),
    ];

    for (heading, line, reason) in cases {
        let text = format!("spring.kafka.producer.acks=all\n{heading}{line}\n");
        let result = try_read(&[("producer", &text)], "");
        match reason {
            Some(reason) => assert!(result.unwrap_err().contains(reason), "{line}"),
            None => assert_eq!(pairs(&result.unwrap().producer), "acks=all", "{line}"),
        }
    }
}

#[test]
fn each_refusal_of_a_compose_file_names_the_command_that_resolves_it() {
    for rest in ["env_file: a", "ports: [\n", "ports: {\n]", "environment: [KAFKA_NODE_ID=$ID]"] {
        let text = format!("services:\n  k:\n    image: apache/kafka\n    {rest}\n");
        let error = try_read(&[("a", &text)], "").unwrap_err();
        assert!(error.contains("`docker compose config`"), "{error}");
    }
}
