// Sarama and kafka-go on the command line. The first argument names the library; the rest is a verb of ../../README.md.
package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/Shopify/sarama"
	"github.com/segmentio/kafka-go"
)

const patience = 60 * time.Second

type reading struct {
	brokers                            []string
	topic                              string
	partition, from, count, fetchBytes int
}

func main() {
	library, verb, args := os.Args[1], os.Args[3], os.Args[4:]
	if library == "sarama" && verb == "produce" && args[1] == "-1" {
		produceWithSarama(strings.Split(os.Args[2], ","), args[0])
		return
	}
	if verb != "consume" {
		check(fmt.Errorf("no such verb: %s", verb))
	}
	wanted := reading{strings.Split(os.Args[2], ","), args[0], number(args[1]), number(args[2]), number(args[3]), 1 << 20}
	if len(args) > 4 {
		wanted.fetchBytes = number(args[4])
	}
	time.AfterFunc(patience, func() { check(context.DeadlineExceeded) })
	map[string]func(reading){"sarama": withSarama, "kafka-go": withKafkaGo}[library](wanted)
}

// Writes only keys and values, to the partitions that Sarama chooses.
func produceWithSarama(brokers []string, topic string) {
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	producer, err := sarama.NewSyncProducer(brokers, config)
	check(err)
	for index, lines := 0, bufio.NewScanner(os.Stdin); lines.Scan(); index++ {
		fields := strings.Split(lines.Text(), "\t")
		_, offset, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Key: fromHex(fields[1]), Value: fromHex(fields[2])})
		check(err)
		fmt.Println("ack", index, offset)
	}
}

func fromHex(text string) sarama.ByteEncoder {
	value, err := hex.DecodeString(text)
	check(err)
	return value
}

func withSarama(wanted reading) {
	config := sarama.NewConfig()
	// The first version with zstd.
	config.Version = sarama.V2_1_0_0
	config.Consumer.Fetch.Default = int32(wanted.fetchBytes)
	config.Consumer.Return.Errors = true
	consumer, err := sarama.NewConsumer(wanted.brokers, config)
	check(err)
	partition, err := consumer.ConsumePartition(wanted.topic, int32(wanted.partition), int64(wanted.from))
	check(err)
	for range wanted.count {
		select {
		case err := <-partition.Errors():
			check(err)
		case record := <-partition.Messages():
			var headers []string
			for _, header := range record.Headers {
				headers = append(headers, string(header.Key)+":"+toHex(header.Value))
			}
			printRecord(record.Offset, record.Timestamp, record.Key, record.Value, headers)
		}
	}
}

func withKafkaGo(wanted reading) {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: wanted.brokers, Topic: wanted.topic, Partition: wanted.partition, MinBytes: 1, MaxBytes: wanted.fetchBytes,
	})
	check(reader.SetOffset(int64(wanted.from)))
	for range wanted.count {
		record, err := reader.ReadMessage(context.Background())
		check(err)
		var headers []string
		for _, header := range record.Headers {
			headers = append(headers, header.Key+":"+toHex(header.Value))
		}
		printRecord(record.Offset, record.Time, record.Key, record.Value, headers)
	}
}

func printRecord(offset int64, at time.Time, key, value []byte, headers []string) {
	fmt.Printf("%d\t%d\t%s\t%s\t%s\n", offset, at.UnixMilli(), toHex(key), toHex(value), strings.Join(headers, ","))
}

func toHex(value []byte) string {
	if value == nil {
		return "-"
	}
	return hex.EncodeToString(value)
}

func number(text string) int {
	parsed, err := strconv.Atoi(text)
	check(err)
	return parsed
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "error", err)
		os.Exit(1)
	}
}
