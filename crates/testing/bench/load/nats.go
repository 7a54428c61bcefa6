// NATS JetStream, with nats.go. It only writes.

package main

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// The topic is one stream of three replicas, which this creates. Its limit bounds the disk space.
func natsWriter() writer {
	client := must(jetstream.New(must(nats.Connect(*address)), jetstream.WithPublishAsyncMaxPending(*callers**callRecords+1_000)))
	config := jetstream.StreamConfig{Name: *topic, Replicas: 3, Storage: jetstream.FileStorage, MaxBytes: 500 << 20}
	awaitStream(func() (jetstream.Stream, error) { return client.CreateOrUpdateStream(context.Background(), config) })
	return func(values [][]byte) {
		acknowledgements := make([]jetstream.PubAckFuture, 0, len(values))
		for _, value := range values {
			message := &nats.Msg{Subject: *topic, Header: nats.Header{"Key": {string(randomKey())}}, Data: value}
			if *requestIDs {
				message.Header.Set(jetstream.MsgIDHeader, rand.Text())
			}
			acknowledgements = append(acknowledgements, must(client.PublishMsgAsync(message)))
		}
		for _, acknowledgement := range acknowledgements {
			select {
			case <-acknowledgement.Ok():
			case err := <-acknowledgement.Err():
				check(err)
			}
		}
	}
}

// A new cluster must first elect its leaders. With a replica that lags, it would do less work.
func awaitStream(create func() (jetstream.Stream, error)) {
	for started := time.Now(); ; time.Sleep(200 * time.Millisecond) {
		stream, err := create()
		if err == nil {
			if cluster := stream.CachedInfo().Cluster; len(cluster.Replicas) == 2 && cluster.Replicas[0].Current && cluster.Replicas[1].Current {
				return
			}
		}
		if time.Since(started) > time.Minute {
			check(err)
			expect(false, "the stream's replicas are not in sync")
		}
	}
}
