package main

import (
	"context"
	"log"
	"sync"
	"time"

	"github.com/IBM/sarama"
)

// saramaConfig has the settings that producers and consumers share.
func saramaConfig() *sarama.Config {
	sarama.Logger = log.Default()
	config := sarama.NewConfig()
	if value := take("client.id"); value != "" {
		config.ClientID = value
	}
	setDuration(&config.Net.ReadTimeout, "request.timeout.ms")
	setDuration(&config.Net.DialTimeout, "socket.connection.setup.timeout.ms")
	setDuration(&config.Metadata.RefreshFrequency, "metadata.max.age.ms")
	return config
}

// makeIdempotent also changes the two options without which sarama refuses idempotence.
func makeIdempotent(config *sarama.Config) {
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Net.MaxOpenRequests = 1
}

func saramaProduce() {
	config := saramaConfig()
	config.Producer.Return.Successes = true
	if take("enable.idempotence") == "true" {
		makeIdempotent(config)
	}
	switch take("acks") {
	case "0":
		config.Producer.RequiredAcks = sarama.NoResponse
	case "1":
		config.Producer.RequiredAcks = sarama.WaitForLocal
	case "all":
		config.Producer.RequiredAcks = sarama.WaitForAll
	}
	setNumber(&config.Producer.Retry.Max, "retries")
	setNumber(&config.Net.MaxOpenRequests, "max.in.flight.requests.per.connection")
	setNumber(&config.Producer.MaxMessageBytes, "max.request.size")
	setDuration(&config.Producer.Retry.Backoff, "retry.backoff.ms")
	setDuration(&config.Producer.Timeout, "produce.timeout.ms")
	setDuration(&config.Producer.Flush.Frequency, "linger.ms")
	setDuration(&config.Producer.Transaction.Timeout, "transaction.timeout.ms")
	if take("partitioner.class") == "null" {
		config.Producer.Partitioner = sarama.NewMurmur2Partitioner
	}
	producer := must(sarama.NewAsyncProducer(brokers, config))
	ready()
	// Closing fails a record that waits for a retry, so the driver waits for all results instead.
	var results sync.WaitGroup
	go func() {
		for message := range producer.Successes() {
			report(must(message.Value.Encode()), nil)
			results.Done()
		}
	}()
	go func() {
		for failure := range producer.Errors() {
			report(must(failure.Msg.Value.Encode()), failure.Err)
			results.Done()
		}
	}()
	eachRecord(func(key, value []byte) {
		message := &sarama.ProducerMessage{Topic: topic, Value: sarama.ByteEncoder(value)}
		if key != nil {
			message.Key = sarama.ByteEncoder(key)
		}
		results.Add(1)
		producer.Input() <- message
	})
	results.Wait()
}

func saramaConsume() {
	config := saramaConfig()
	if take("auto.offset.reset") == "earliest" {
		config.Consumer.Offsets.Initial = sarama.OffsetOldest
	}
	if take("isolation.level") == "read_committed" {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	if takeIf("partition.assignment.strategy", "roundrobin") {
		config.Consumer.Group.Rebalance.GroupStrategies = []sarama.BalanceStrategy{sarama.NewBalanceStrategyRoundRobin()}
	}
	config.Consumer.Group.InstanceId = take("group.instance.id")
	setDuration(&config.Consumer.Group.Session.Timeout, "session.timeout.ms")
	setDuration(&config.Consumer.Group.Heartbeat.Interval, "heartbeat.interval.ms")
	setDuration(&config.Consumer.Group.Rebalance.Timeout, "max.poll.interval.ms")
	setDuration(&config.Consumer.Offsets.AutoCommit.Interval, "auto.commit.interval.ms")
	setDuration(&config.Consumer.MaxWaitTime, "fetch.max.wait.ms")
	setNumber(&config.Consumer.Fetch.Min, "fetch.min.bytes")
	running, fail := context.WithCancel(context.Background())
	handler := saramaHandler{commits: take("commit") == "after", fail: fail}
	config.Consumer.Offsets.AutoCommit.Enable = !handler.commits
	consumer := must(sarama.NewConsumerGroup(brokers, group, config))
	defer consumer.Close()
	ready()
	for running.Err() == nil {
		if err := consumer.Consume(running, []string{topic}, handler); err != nil {
			log.Print(err)
			time.Sleep(time.Second)
		}
	}
}

type saramaHandler struct {
	commits bool
	fail    func()
}

func (saramaHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (handler saramaHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case message, isOpen := <-claim.Messages():
			if !isOpen {
				return nil
			}
			if !process(message.Value) {
				handler.fail()
				return nil
			}
			session.MarkMessage(message, "")
			if handler.commits {
				session.Commit()
			}
		case <-session.Context().Done():
			return nil
		}
	}
}
