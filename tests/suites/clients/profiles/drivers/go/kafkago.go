package main

import (
	"context"
	"log"

	"github.com/segmentio/kafka-go"
)

func kafkaGoProduce() {
	// A scenario's producer does not wait for one record before it sends the next, so the writer is asynchronous.
	writer := &kafka.Writer{Addr: kafka.TCP(brokers...), Topic: topic, Async: true}
	writer.ErrorLogger = log.Default()
	transport := &kafka.Transport{ClientID: take("client.id")}
	writer.Transport = transport
	setDuration(&transport.DialTimeout, "socket.connection.setup.timeout.ms")
	setDuration(&transport.IdleTimeout, "connections.max.idle.ms")
	setDuration(&transport.MetadataTTL, "metadata.max.age.ms")
	setDuration(&writer.WriteTimeout, "request.timeout.ms")
	setDuration(&writer.WriteBackoffMin, "retry.backoff.ms")
	setDuration(&writer.WriteBackoffMax, "retry.backoff.max.ms")
	setDuration(&writer.BatchTimeout, "linger.ms")
	writer.Completion = func(messages []kafka.Message, err error) {
		for _, message := range messages {
			report(message.Value, err)
		}
	}
	switch take("acks") {
	case "1":
		writer.RequiredAcks = kafka.RequireOne
	case "all":
		writer.RequiredAcks = kafka.RequireAll
	}
	if value := take("retries"); value != "" {
		writer.MaxAttempts = number(value) + 1
	}
	if take("partitioner.class") == "null" {
		writer.Balancer = kafka.Murmur2Balancer{}
	}
	ready()
	eachRecord(func(key, value []byte) {
		if err := writer.WriteMessages(context.Background(), kafka.Message{Key: key, Value: value}); err != nil {
			report(value, err)
		}
	})
	if err := writer.Close(); err != nil {
		log.Fatal(err)
	}
}

func kafkaGoConsume() {
	dialer := *kafka.DefaultDialer
	dialer.ClientID = take("client.id")
	config := kafka.ReaderConfig{
		Brokers: brokers, GroupID: group, Topic: topic, Dialer: &dialer, ErrorLogger: log.Default(),
		WatchPartitionChanges: take("watch.partitions") == "true",
	}
	setDuration(&dialer.Timeout, "socket.connection.setup.timeout.ms")
	setDuration(&config.SessionTimeout, "session.timeout.ms")
	setDuration(&config.HeartbeatInterval, "heartbeat.interval.ms")
	setDuration(&config.RebalanceTimeout, "max.poll.interval.ms")
	setDuration(&config.CommitInterval, "auto.commit.interval.ms")
	setDuration(&config.MaxWait, "fetch.max.wait.ms")
	setNumber(&config.MinBytes, "fetch.min.bytes")
	if takeIf("partition.assignment.strategy", "roundrobin") {
		config.GroupBalancers = []kafka.GroupBalancer{kafka.RoundRobinGroupBalancer{}}
	}
	if take("auto.offset.reset") == "latest" {
		config.StartOffset = kafka.LastOffset
	}
	if take("isolation.level") == "read_committed" {
		config.IsolationLevel = kafka.ReadCommitted
	}
	commits := take("commit") == "after"
	reader := kafka.NewReader(config)
	defer reader.Close()
	next := reader.ReadMessage
	if commits {
		next = reader.FetchMessage
	}
	ready()
	for {
		message, err := next(context.Background())
		if err == nil {
			if !process(message.Value) {
				return
			}
			if commits {
				err = reader.CommitMessages(context.Background(), message)
			}
		}
		if err != nil {
			log.Print(err)
		}
	}
}
