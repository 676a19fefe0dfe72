// The drivers of the three Go clients. ../../README.md describes their command line.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"
)

const topic, group = "orders", "billing"

var (
	brokers  []string
	settings = map[string]string{}
	work     time.Duration
	failsAt  string
)

func main() {
	log.SetFlags(0)
	drivers := map[string]func(){
		"sarama produce": saramaProduce, "sarama consume": saramaConsume, "sarama defaults": saramaDefaults,
		"franz-go produce": franzProduce, "franz-go consume": franzConsume, "franz-go defaults": franzDefaults,
		"kafka-go produce": kafkaGoProduce, "kafka-go consume": kafkaGoConsume, "kafka-go defaults": kafkaGoDefaults,
		"franz-go read": franzRead,
	}
	brokers = strings.Split(os.Args[3], ",")
	for _, pair := range os.Args[4:] {
		key, value, _ := strings.Cut(pair, "=")
		settings[key] = value
	}
	work = millis(take("work.ms"))
	failsAt = take("fail.at")
	drivers[os.Args[1]+" "+os.Args[2]]()
}

// take removes a setting, so that ready can tell which ones the client lacks.
func take(key string) string {
	value := settings[key]
	delete(settings, key)
	return value
}

// setDuration changes an option if its setting is given.
func setDuration(option *time.Duration, key string) {
	if value := take(key); value != "" {
		*option = millis(value)
	}
}

// setNumber changes an option if its setting is given.
func setNumber[N ~int | ~int32 | ~int64](option *N, key string) {
	if value := take(key); value != "" {
		*option = N(number(value))
	}
}

// takeIf removes a setting if it has this value. Any other value stays, so the client lacks it.
func takeIf(key, value string) bool {
	if settings[key] != value {
		return false
	}
	delete(settings, key)
	return true
}

func number(text string) int {
	value, _ := strconv.Atoi(text)
	return value
}

func millis(text string) time.Duration {
	return time.Duration(number(text)) * time.Millisecond
}

func ready() {
	for key := range settings {
		fmt.Println("lacks", key)
		os.Exit(0)
	}
	fmt.Println("ready")
}

// eachRecord calls send for each line of the standard input.
func eachRecord(send func(key, value []byte)) {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		value, key, hasKey := strings.Cut(lines.Text(), " ")
		if hasKey {
			send([]byte(key), []byte(value))
		} else {
			send(nil, []byte(value))
		}
	}
}

func report(value []byte, err error) {
	if err != nil {
		fmt.Printf("failed %s %q\n", value, err)
	} else {
		fmt.Printf("acked %s\n", value)
	}
}

// process returns false if the application fails. It then closes its client.
func process(value []byte) bool {
	fmt.Printf("began %s\n", value)
	if string(value) == failsAt {
		return false
	}
	time.Sleep(work)
	fmt.Printf("processed %s\n", value)
	return true
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
