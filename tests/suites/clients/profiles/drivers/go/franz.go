package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

type franzOptions []kgo.Opt

// franzCommon has the settings that producers and consumers share.
func franzCommon() franzOptions {
	options := franzOptions{kgo.SeedBrokers(brokers...), kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, nil))}
	add(&options, "client.id", verbatim, kgo.ClientID)
	add(&options, "request.timeout.ms", millis, kgo.RequestTimeoutOverhead)
	add(&options, "socket.connection.setup.timeout.ms", millis, kgo.DialTimeout)
	add(&options, "connections.max.idle.ms", millis, kgo.ConnIdleTimeout)
	add(&options, "metadata.max.age.ms", millis, kgo.MetadataMaxAge)
	return options
}

// add appends an option if its setting is given.
func add[V any, O kgo.Opt](options *franzOptions, key string, parse func(string) V, option func(V) O) {
	if value := take(key); value != "" {
		*options = append(*options, option(parse(value)))
	}
}

func verbatim(text string) string { return text }

func number32(text string) int32 { return int32(number(text)) }

func franzProduce() {
	// This is franz-go's default.
	take("partitioner.class")
	options := franzCommon()
	isIdempotent := take("enable.idempotence") != "false"
	if take("acks") == "1" {
		options = append(options, kgo.RequiredAcks(kgo.LeaderAck()))
		isIdempotent = false
	}
	if !isIdempotent {
		options = append(options, kgo.DisableIdempotentWrite())
	}
	add(&options, "produce.timeout.ms", millis, kgo.ProduceRequestTimeout)
	add(&options, "retries", number, kgo.RecordRetries)
	add(&options, "delivery.timeout.ms", millis, kgo.RecordDeliveryTimeout)
	add(&options, "linger.ms", millis, kgo.ProducerLinger)
	add(&options, "max.in.flight.requests.per.connection", number, kgo.MaxProduceRequestsInflightPerBroker)
	add(&options, "buffer.memory", number, kgo.MaxBufferedBytes)
	add(&options, "queue.buffering.max.messages", number, kgo.MaxBufferedRecords)
	add(&options, "transaction.timeout.ms", millis, kgo.TransactionTimeout)
	client := must(kgo.NewClient(options...))
	ready()
	eachRecord(func(key, value []byte) {
		record := &kgo.Record{Topic: topic, Key: key, Value: value}
		client.Produce(context.Background(), record, func(_ *kgo.Record, err error) { report(value, err) })
	})
	if err := client.Flush(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func franzConsume() {
	options := append(franzCommon(), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic))
	switch take("auto.offset.reset") {
	case "earliest":
		options = append(options, kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	case "latest":
		options = append(options, kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	}
	if take("isolation.level") == "read_committed" {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	if takeIf("partition.assignment.strategy", "roundrobin") {
		options = append(options, kgo.Balancers(kgo.RoundRobinBalancer()))
	}
	if take("group.protocol") == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	add(&options, "group.instance.id", verbatim, kgo.InstanceID)
	add(&options, "session.timeout.ms", millis, kgo.SessionTimeout)
	add(&options, "heartbeat.interval.ms", millis, kgo.HeartbeatInterval)
	add(&options, "max.poll.interval.ms", millis, kgo.RebalanceTimeout)
	add(&options, "auto.commit.interval.ms", millis, kgo.AutoCommitInterval)
	add(&options, "fetch.max.wait.ms", millis, kgo.FetchMaxWait)
	add(&options, "fetch.min.bytes", number32, kgo.FetchMinBytes)
	// Without this setting it is 0, and PollRecords is then PollFetches.
	most := number(take("max.poll.records"))
	commits := take("commit") == "after"
	if commits {
		options = append(options, kgo.DisableAutoCommit())
	}
	client := must(kgo.NewClient(options...))
	defer client.Close()
	ready()
	for {
		fetches := client.PollRecords(context.Background(), most)
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		for _, record := range fetches.Records() {
			if !process(record.Value) {
				return
			}
		}
		if commits {
			if err := client.CommitUncommittedOffsets(context.Background()); err != nil {
				log.Print(err)
			}
		}
	}
}

// franzRead prints the whole topic, for a comparison with what a producer was told.
func franzRead() {
	client := must(kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumeTopics(topic)))
	ready()
	for {
		for _, record := range client.PollFetches(context.Background()).Records() {
			fmt.Printf("stored %s %d %d\n", record.Value, record.Partition, record.Offset)
		}
	}
}
