package main

import (
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"os"
	"reflect"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

// values has options under the library's own names.
type values map[string]any

func printDefaults(module string, producer, idempotent, consumer values) {
	build, _ := debug.ReadBuildInfo()
	at := slices.IndexFunc(build.Deps, func(it *debug.Module) bool { return it.Path == module })
	version := strings.TrimPrefix(build.Deps[at].Version, "v")
	all := values{"version": version, "producer": producer, "idempotent": idempotent, "consumer": consumer}
	if err := json.NewEncoder(os.Stdout).Encode(all); err != nil {
		log.Fatal(err)
	}
}

// plain turns a duration into whole milliseconds.
func plain(value any) any {
	if duration, isDuration := value.(time.Duration); isDuration {
		return duration.Milliseconds()
	}
	return value
}

// fields has the public numbers, booleans and texts of a struct, and of the structs within it.
func fields(prefix string, object any) values {
	found := values{}
	for field, value := range reflect.ValueOf(object).Fields() {
		if !field.IsExported() || slices.Contains([]string{"SASL", "TLS", "Proxy"}, field.Name) {
			continue
		}
		if value.Kind() == reflect.Struct {
			maps.Copy(found, fields(prefix+field.Name+".", value.Interface()))
		} else if value.CanInt() || value.Kind() == reflect.Bool || value.Kind() == reflect.String {
			found[prefix+field.Name] = plain(value.Interface())
		}
	}
	return found
}

func saramaDefaults() {
	config := sarama.NewConfig()
	producer := saramaValues(config, "Consumer.")
	consumer := saramaValues(config, "Producer.")
	makeIdempotent(config)
	printDefaults("github.com/IBM/sarama", producer, saramaValues(config, "Consumer."), consumer)
}

func saramaValues(config *sarama.Config, otherRole string) values {
	if err := config.Validate(); err != nil {
		log.Fatal(err)
	}
	found := fields("", *config)
	found["Version"] = config.Version.String()

	acks := map[sarama.RequiredAcks]string{
		sarama.NoResponse: "NoResponse", sarama.WaitForLocal: "WaitForLocal", sarama.WaitForAll: "WaitForAll",
	}
	found["Producer.RequiredAcks"] = acks[config.Producer.RequiredAcks]
	partitioner := runtime.FuncForPC(reflect.ValueOf(config.Producer.Partitioner).Pointer()).Name()
	found["Producer.Partitioner"] = strings.TrimPrefix(partitioner, "github.com/IBM/sarama.")

	offsets := map[int64]string{sarama.OffsetOldest: "OffsetOldest", sarama.OffsetNewest: "OffsetNewest"}
	found["Consumer.Offsets.Initial"] = offsets[config.Consumer.Offsets.Initial]
	levels := map[sarama.IsolationLevel]string{sarama.ReadCommitted: "ReadCommitted", sarama.ReadUncommitted: "ReadUncommitted"}
	found["Consumer.IsolationLevel"] = levels[config.Consumer.IsolationLevel]
	found["Consumer.Group.Rebalance.GroupStrategies"] = joined(config.Consumer.Group.Rebalance.GroupStrategies, sarama.BalanceStrategy.Name)

	maps.DeleteFunc(found, func(name string, _ any) bool {
		return strings.HasPrefix(name, otherRole) || strings.HasPrefix(name, "Admin.")
	})
	return found
}

func joined[T any](items []T, name func(T) string) string {
	var names []string
	for _, item := range items {
		names = append(names, name(item))
	}
	return strings.Join(names, ",")
}

func franzDefaults() {
	const shared = `RequestTimeoutOverhead ConnIdleTimeout DialTimeout RequestRetries RetryTimeout BrokerMaxWriteBytes
		BrokerMaxReadBytes MetadataMaxAge MetadataMinAge ConsiderMissingTopicDeletedAfter AllowAutoTopicCreation `

	client := must(kgo.NewClient(kgo.SeedBrokers(brokers...)))
	producer := franzValues(client, shared+`DisableIdempotentWrite MaxProduceRequestsInflightPerBroker ProducerBatchMaxBytes
		MaxBufferedRecords MaxBufferedBytes ProduceRequestTimeout RecordRetries UnknownTopicRetries ProducerLinger
		RecordDeliveryTimeout TransactionTimeout`)
	acks := map[any]string{kgo.NoAck(): "NoAck", kgo.LeaderAck(): "LeaderAck", kgo.AllISRAcks(): "AllISRAcks"}
	producer["RequiredAcks"] = acks[client.OptValue("RequiredAcks")]
	producer["RecordPartitioner"] = fmt.Sprintf("%T", client.OptValue("RecordPartitioner"))
	codecs := map[kgo.CompressionCodec]string{kgo.NoCompression(): "none", kgo.SnappyCompression(): "snappy"}
	preferred := client.OptValue("ProducerBatchCompression").([]kgo.CompressionCodec)
	producer["ProducerBatchCompression"] = joined(preferred, func(it kgo.CompressionCodec) string { return codecs[it] })

	client = must(kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic)))
	consumer := franzValues(client, shared+`DisableFetchSessions FetchMaxBytes FetchMaxPartitionBytes FetchMaxWait FetchMinBytes
		DisableFetchCRCValidation AutoCommitInterval ServerSideBalancer BlockRebalanceOnPoll DisableAutoCommit
		HeartbeatInterval RebalanceTimeout SessionTimeout Rack`)
	consumer["Balancers"] = joined(client.OptValue("Balancers").([]kgo.GroupBalancer), kgo.GroupBalancer.ProtocolName)
	levels := map[any]string{int8(0): "ReadUncommitted", int8(1): "ReadCommitted"}
	consumer["FetchIsolationLevel"] = levels[client.OptValue("FetchIsolationLevel")]
	offsets := map[any]string{
		kgo.NewOffset().AtStart(): "AtStart", kgo.NewOffset().AtEnd(): "AtEnd", kgo.RewindOffset(time.Minute): "RewindOffset(1m)",
	}
	consumer["ConsumeStartOffset"] = offsets[client.OptValue("ConsumeStartOffset")]
	consumer["ConsumeResetOffset"] = offsets[client.OptValue("ConsumeResetOffset")]

	// A new producer is idempotent already.
	printDefaults("github.com/twmb/franz-go", producer, producer, consumer)
}

func franzValues(client *kgo.Client, names string) values {
	found := values{}
	for name := range strings.FieldsSeq(names) {
		found[name] = plain(client.OptValues(name)[0])
	}
	// The back-offs between these two are random.
	backoff := client.OptValue("RetryBackoffFn").(func(int) time.Duration)
	found["RetryBackoffFn.first"] = plain(backoff(0))
	found["RetryBackoffFn.last"] = plain(backoff(1000))
	return found
}

func kafkaGoDefaults() {
	stats := (&kafka.Writer{Addr: kafka.TCP(brokers...), Topic: topic}).Stats()
	acks := map[kafka.RequiredAcks]string{kafka.RequireNone: "RequireNone", kafka.RequireOne: "RequireOne", kafka.RequireAll: "RequireAll"}
	producer := values{
		"RequiredAcks": acks[kafka.RequiredAcks(stats.RequiredAcks)], "MaxAttempts": stats.MaxAttempts,
		"WriteBackoffMin": plain(stats.WriteBackoffMin), "WriteBackoffMax": plain(stats.WriteBackoffMax),
		"BatchSize": stats.MaxBatchSize, "BatchTimeout": plain(stats.BatchTimeout),
		"ReadTimeout": plain(stats.ReadTimeout), "WriteTimeout": plain(stats.WriteTimeout),
	}

	config := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, GroupID: group, Topic: topic}).Config()
	consumer := fields("", config)
	consumer["Dialer.Timeout"] = plain(config.Dialer.Timeout)
	consumer["GroupBalancers"] = joined(config.GroupBalancers, kafka.GroupBalancer.ProtocolName)
	levels := map[kafka.IsolationLevel]string{kafka.ReadCommitted: "ReadCommitted", kafka.ReadUncommitted: "ReadUncommitted"}
	consumer["IsolationLevel"] = levels[config.IsolationLevel]

	// A reader leaves the options of its group at zero, and Validate gives them their defaults.
	ofGroup := kafka.ConsumerGroupConfig{ID: group, Brokers: brokers, Topics: []string{topic}}
	if err := ofGroup.Validate(); err != nil {
		log.Fatal(err)
	}
	maps.Copy(consumer, fields("", ofGroup))
	consumer["StartOffset"] = map[int64]string{kafka.FirstOffset: "FirstOffset", kafka.LastOffset: "LastOffset"}[ofGroup.StartOffset]

	// It has no idempotence.
	printDefaults("github.com/segmentio/kafka-go", producer, producer, consumer)
}
