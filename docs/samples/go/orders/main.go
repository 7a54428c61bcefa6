// An order service's three needs, with generated stubs alone.
//
// Usage: orders ADDRESS TOPIC write|work|export
//
// write stores each line NUMBER=TEXT of standard input once. work prints the orders as a member of
// a group, and export prints them all.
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
  "name": [
    {"service": "thalweg.producer.v1.Producer", "method": "Produce"},
    {"service": "thalweg.consumer.v1.Consumer"}
  ],
  "waitForReady": true,
  "retryPolicy": {
    "maxAttempts": 5, "initialBackoff": "0.5s", "maxBackoff": "5s", "backoffMultiplier": 2,
    "retryableStatusCodes": ["UNAVAILABLE"]
  }
}]}`

const threads = 16

func main() {
	roles := map[string]func(*grpc.ClientConn, string){
		"write": writeAll, "work": work, "export": export,
	}
	if len(os.Args) != 4 || roles[os.Args[3]] == nil {
		log.Fatal("usage: orders ADDRESS TOPIC write|work|export")
	}
	reconnects := backoff.DefaultConfig
	reconnects.MaxDelay = time.Second
	connecting := grpc.ConnectParams{Backoff: reconnects, MinConnectTimeout: 5 * time.Second}
	channel, err := grpc.NewClient(os.Args[1],
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultServiceConfig(config),
		grpc.WithDefaultCallOptions(grpc.MaxRetryRPCBufferSize(34<<20)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second}),
		grpc.WithConnectParams(connecting))
	if err != nil {
		log.Fatal(err)
	}
	roles[os.Args[3]](channel, os.Args[2])
}

// gRPC retries by itself, but not beyond a deadline, and not in the middle of a stream.
func persist(attempt func(failures *int) error) {
	failures := 0
	for err := attempt(&failures); err != nil && err != io.EOF; err = attempt(&failures) {
		if !willPass(status.Convert(err)) {
			log.Fatal(err)
		}
		// The pause grows, and so does the deadline of a write. Otherwise the repeats could keep a
		// busy cluster too slow for ever.
		failures++
		time.Sleep(rand.N(time.Duration(min(200*failures*failures, 5000)) * time.Millisecond))
	}
}

func willPass(failure *status.Status) bool {
	switch failure.Code() {
	case codes.Unavailable, codes.DeadlineExceeded:
		return true
	case codes.Internal, codes.Canceled, codes.Unknown:
		// A proxy that loses its gateway breaks the call off. Only the server sends details.
		return len(failure.Details()) == 0
	}
	return false
}

func write(channel *grpc.ClientConn, topic, line string) {
	number, text, _ := strings.Cut(line, "=")
	if number == "" {
		log.Fatal(line, " has no number")
	}
	records := &p.Records{Records: []*p.Record{{Key: []byte(number), Value: []byte(text)}}}
	payload := &p.ProduceRequest_Records{Records: records}
	request := &p.ProduceRequest{Topic: topic, RequestId: number, Payload: payload}
	deadline, _ := time.ParseDuration(cmp.Or(os.Getenv("DEADLINE_SECONDS"), "10") + "s")
	persist(func(failures *int) error {
		timeout := deadline * time.Duration(1+*failures)
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		_, err := p.NewProducerClient(channel).Produce(ctx, request)
		return err
	})
}

func writeAll(channel *grpc.ClientConn, topic string) {
	var writers sync.WaitGroup
	input, lines := bufio.NewScanner(os.Stdin), make(chan string)
	for range threads {
		writers.Go(func() {
			for line := range lines {
				write(channel, topic, line)
			}
		})
	}
	for input.Scan() {
		if line := strings.TrimSpace(input.Text()); line != "" {
			lines <- line
		}
	}
	close(lines)
	writers.Wait()
	if input.Err() != nil {
		log.Fatal(input.Err())
	}
}

func work(channel *grpc.ClientConn, topic string) {
	group := topic + "-workers"
	start := &c.SubscribeStart{GroupId: group, Topics: []string{topic}, Concurrency: threads}
	persist(func(failures *int) error {
		stream, err := c.NewConsumerClient(channel).Subscribe(context.Background())
		if err != nil {
			return err
		}
		// The work of one stream ends before the next begins, which keeps each key's order.
		var working sync.WaitGroup
		defer working.Wait()
		var sending sync.Mutex
		handle := func(record *c.Record) {
			fmt.Printf("%s=%s\n", record.Key, record.Value) // Your work goes here.
			handled := &c.RecordRef{Partition: record.Partition, Offset: record.Offset}
			done := &c.RecordRefs{Records: []*c.RecordRef{handled}}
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
			*failures = 0
			if message.GetMissing() != nil {
				log.Fatal("there is no topic ", topic)
			}
			start.ResumeMemberId = cmp.Or(message.GetJoined().GetMemberId(), start.ResumeMemberId)
			for _, part := range message.GetRecords().GetPartitions() {
				for _, record := range part.Records {
					working.Go(func() { handle(record) })
				}
			}
		}
	})
}

func export(channel *grpc.ClientConn, topic string) {
	request := &c.ReadRequest{Topic: topic}
	persist(func(*int) error {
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
