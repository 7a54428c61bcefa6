// Kafka's protocol, with franz-go.

package main

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func kafkaClient(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(*address), kgo.DialTLSConfig(tlsConfig()))...))
}

// Like a gRPC client, it does not linger, and compresses only if asked to.
func kafkaWriter() writer {
	codec := kgo.NoCompression()
	if *usesLz4 {
		codec = kgo.Lz4Compression()
	}
	options := []kgo.Opt{kgo.DefaultProduceTopic(*topic), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(codec)}
	if *commitTime > 0 {
		return transactionalWriter(kafkaClient(append(append(options, eager...), kgo.TransactionalID(rand.Text()))...))
	}
	client := kafkaClient(options...)
	return func(values [][]byte) {
		check(client.ProduceSync(context.Background(), kafkaRecords(values)...).FirstErr())
	}
}

// Kafka often answers a transaction's first write with an error that passes at once. By default the client would then wait for seconds.
var eager = []kgo.Opt{kgo.MetadataMinAge(20 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond })}

func kafkaRecords(values [][]byte) []*kgo.Record {
	records := make([]*kgo.Record, 0, len(values))
	for _, value := range values {
		records = append(records, kgo.KeySliceRecord(randomKey(), value))
	}
	return records
}

// A write returns when a transaction has taken it. Each transaction takes those that come within its time.
func transactionalWriter(client *kgo.Client) writer {
	writes, background := make(chan [][]byte), context.Background()
	go func() {
		for values := range writes {
			check(client.BeginTransaction())
			for over := time.After(*commitTime); values != nil; {
				for _, record := range kafkaRecords(values) {
					client.Produce(background, record, func(_ *kgo.Record, err error) { check(err) })
				}
				select {
				case values = <-writes:
				case <-over:
					values = nil
				}
			}
			check(client.Flush(background))
			check(client.EndTransaction(background, kgo.TryCommit))
		}
	}()
	return func(values [][]byte) { writes <- values }
}

// Its wait for records is that of Kafka's Java consumer.
func kafkaFollow(take func([]byte)) {
	client := kafkaClient(kgo.FetchMaxWait(500*time.Millisecond), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	client.AddConsumePartitions(map[string]map[int32]kgo.Offset{*topic: endOffsets(client)})
	go func() {
		for {
			polled := client.PollFetches(context.Background())
			check(polled.Err())
			polled.EachRecord(func(record *kgo.Record) { take(record.Value) })
		}
	}()
}

// A start by time would not do: franz-go asks for the time and for the end separately, and skips the records that arrive in between.
func endOffsets(client *kgo.Client) map[int32]kgo.Offset {
	const latest = -1
	request, asked := kmsg.NewPtrListOffsetsRequest(), kmsg.ListOffsetsRequestTopic{Topic: *topic}
	for index := range int32(*partitions) {
		partition := kmsg.NewListOffsetsRequestTopicPartition()
		partition.Partition, partition.Timestamp = index, latest
		asked.Partitions = append(asked.Partitions, partition)
	}
	request.Topics = append(request.Topics, asked)
	ends := map[int32]kgo.Offset{}
	for _, listed := range must(request.RequestWith(context.Background(), client)).Topics {
		for _, partition := range listed.Partitions {
			check(kerr.ErrorForCode(partition.ErrorCode))
			ends[partition.Partition] = kgo.NewOffset().At(partition.Offset)
		}
	}
	return ends
}

// Each pass has a new client. The wait is short, so that a fetch of finished partitions does not delay the others.
func kafkaReader() reader {
	begin := func() (*kgo.Client, *pass) {
		return kafkaClient(kgo.ConsumeTopics(*topic), kgo.FetchMaxWait(10*time.Millisecond)), newPass()
	}
	client, progress := begin()
	return func() int {
		if progress.isOver() {
			client.Close()
			client, progress = begin()
		}
		polled := client.PollFetches(context.Background())
		polled.EachPartition(func(fetched kgo.FetchTopicPartition) {
			check(fetched.Err)
			if count := len(fetched.Records); count > 0 {
				last := fetched.Records[count-1]
				progress.advance(int(fetched.Partition), count, last.Offset, last.Value, fetched.HighWatermark)
			}
		})
		return polled.NumRecords()
	}
}
