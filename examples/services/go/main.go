// Sends a mail for each order, with franz-go.
//
// Its bug: it only queues the orders for a worker, and the client commits them meanwhile. With the argument "fixed"
// the client commits only what the worker has marked.
package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(os.Getenv("BOOTSTRAP_SERVERS"), ",")...),
		kgo.ConsumerGroup("mail"),
		kgo.ConsumeTopics("orders"),
		kgo.SessionTimeout(6 * time.Second),
		kgo.AutoCommitInterval(time.Second),
	}
	if slices.Contains(os.Args, "fixed") {
		options = append(options, kgo.AutoCommitMarks())
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		panic(err)
	}
	queue := make(chan *kgo.Record, 1000)
	go func() {
		for order := range queue {
			time.Sleep(30 * time.Millisecond) // This is where the mail is sent.
			fmt.Println("mailed", string(order.Value))
			client.MarkCommitRecords(order)
		}
	}()
	for {
		client.PollFetches(context.Background()).EachRecord(func(order *kgo.Record) { queue <- order })
	}
}
