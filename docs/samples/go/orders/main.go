// An order service's three needs, with generated stubs alone: orders ADDRESS TOPIC write|work|export
//
// write stores each line NUMBER=TEXT of standard input once. work prints the orders as a member of a group, and export prints them all.
package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	c "thalweg/consumer/v1"
	p "thalweg/producer/v1"
)

const config = `{"methodConfig": [{
  "name": [{"service": "thalweg.producer.v1.Producer", "method": "Produce"}, {"service": "thalweg.consumer.v1.Consumer"}],
  "waitForReady": true,
  "retryPolicy": {"maxAttempts": 5, "initialBackoff": "0.5s", "maxBackoff": "5s", "backoffMultiplier": 2, "retryableStatusCodes": ["UNAVAILABLE"]}
}]}`

const threads = 16

func main() {
	roles := map[string]func(*grpc.ClientConn, string){"write": write, "work": work, "export": export}
	if len(os.Args) != 4 || roles[os.Args[3]] == nil {
		log.Fatal("usage: orders ADDRESS TOPIC write|work|export")
	}
	reconnects := backoff.DefaultConfig
	reconnects.MaxDelay = time.Second
	channel, err := grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultServiceConfig(config), grpc.WithDefaultCallOptions(grpc.MaxRetryRPCBufferSize(34<<20)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second}),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnects, MinConnectTimeout: 5 * time.Second}))
	if err != nil {
		log.Fatal(err)
	}
	roles[os.Args[3]](channel, os.Args[2])
}

// gRPC retries by itself, but not beyond a deadline, and not in the middle of a stream.
func persist(attempt func(tries int) error) {
	tries := 1
	for err := attempt(tries); err != nil && err != io.EOF; err = attempt(tries) {
		// A proxy that loses its gateway breaks the call off. Only the server's errors have details.
		code, isBare := status.Code(err), len(status.Convert(err).Details()) == 0
		isCutOff := isBare && (code == codes.Internal || code == codes.Canceled || code == codes.Unknown)
		if code != codes.Unavailable && code != codes.DeadlineExceeded && !isCutOff {
			log.Fatal(err)
		}
		// The pause grows, and so does the deadline of a write. Otherwise the repeats could keep a busy cluster too slow for ever.
		time.Sleep(rand.N(time.Duration(min(200*tries*tries, 5000)) * time.Millisecond))
		tries++
	}
}

func write(channel *grpc.ClientConn, topic string) {
	deadline, _ := time.ParseDuration(cmp.Or(os.Getenv("DEADLINE_SECONDS"), "10") + "s")
	input, turns := bufio.NewScanner(os.Stdin), make(chan bool, threads)
	for input.Scan() {
		number, text, hasText := strings.Cut(strings.TrimSpace(input.Text()), "=")
		if number == "" && hasText {
			log.Fatal(input.Text(), " has no number")
		} else if number == "" {
			continue
		}
		records := &p.Records{Records: []*p.Record{{Key: []byte(number), Value: []byte(text)}}}
		request := &p.ProduceRequest{Topic: topic, RequestId: number, Payload: &p.ProduceRequest_Records{Records: records}}
		turns <- true
		go func() {
			persist(func(tries int) error {
				ctx, cancel := context.WithTimeout(context.Background(), deadline*time.Duration(tries))
				defer cancel()
				_, err := p.NewProducerClient(channel).Produce(ctx, request)
				return err
			})
			<-turns
		}()
	}
	for range threads {
		turns <- true
	}
	if input.Err() != nil {
		log.Fatal(input.Err())
	}
}

func work(channel *grpc.ClientConn, topic string) {
	start := &c.SubscribeStart{GroupId: topic + "-workers", Topics: []string{topic},
		OffsetReset: c.OffsetReset_OFFSET_RESET_EARLIEST, Paced: true, Concurrency: threads}
	persist(func(int) error {
		stream, err := c.NewConsumerClient(channel).Subscribe(context.Background())
		if err != nil {
			return err
		}
		var sending sync.Mutex
		handle := func(record *c.Record) {
			fmt.Printf("%s=%s\n", record.Key, record.Value) // Your work goes here.
			done := &c.RecordRefs{Records: []*c.RecordRef{{Partition: record.Partition, Offset: record.Offset}}}
			sending.Lock()
			defer sending.Unlock()
			// Send reports no cause, so its errors are left to the next Recv.
			_ = stream.Send(&c.SubscribeRequest{Message: &c.SubscribeRequest_Done{Done: done}})
		}
		_ = stream.Send(&c.SubscribeRequest{Message: &c.SubscribeRequest_Start{Start: start}})
		for {
			message, err := stream.Recv()
			if err != nil {
				return err
			}
			if message.GetMissing() != nil {
				log.Fatal("there is no topic ", topic)
			}
			start.ResumeMemberId = cmp.Or(message.GetJoined().GetMemberId(), start.ResumeMemberId)
			for _, part := range message.GetRecords().GetPartitions() {
				for _, record := range part.Records {
					go handle(record)
				}
			}
		}
	})
}

func export(channel *grpc.ClientConn, topic string) {
	request := &c.ReadRequest{Topic: topic}
	persist(func(int) error {
		stream, err := c.NewConsumerClient(channel).Read(context.Background(), request)
		if err != nil {
			return err
		}
		for {
			response, err := stream.Recv()
			if err != nil {
				return err
			}
			for _, record := range response.Records {
				fmt.Printf("%s=%s\n", record.Key, record.Value)
			}
			request.Cursor = response.Cursor
		}
	})
}
