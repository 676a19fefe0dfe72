package main

import (
	"context"
	"log"
	"sync"
	"time"

	"github.com/IBM/sarama"
)

func saramaProduce() {
	config := sarama.NewConfig()
	config.ClientID = take("client.id")
	config.Producer.Return.Successes = true
	if take("acks") == "all" {
		config.Producer.RequiredAcks = sarama.WaitForAll
	}
	if take("enable.idempotence") == "true" {
		config.Producer.Idempotent = true
		config.Net.MaxOpenRequests = 1
	}
	if value := take("retries"); value != "" {
		config.Producer.Retry.Max = number(value)
	}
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
	config := sarama.NewConfig()
	config.ClientID = take("client.id")
	if take("auto.offset.reset") == "earliest" {
		config.Consumer.Offsets.Initial = sarama.OffsetOldest
	}
	if take("isolation.level") == "read_committed" {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	if value := take("session.timeout.ms"); value != "" {
		config.Consumer.Group.Session.Timeout = millis(value)
	}
	if value := take("max.poll.interval.ms"); value != "" {
		config.Consumer.Group.Rebalance.Timeout = millis(value)
	}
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
