// Kafka's protocol, with franz-go.

package main

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func kafkaClient(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(*address), kgo.DialTLSConfig(tlsConfig()))...))
}

// Like a gRPC client, it neither lingers nor compresses.
func kafkaWriter() writer {
	client := kafkaClient(kgo.DefaultProduceTopic(*topic), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
	return func(count int) {
		records := make([]*kgo.Record, 0, count)
		for range count {
			records = append(records, kgo.KeySliceRecord(randomKey(), value))
		}
		check(client.ProduceSync(context.Background(), records...).FirstErr())
	}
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
