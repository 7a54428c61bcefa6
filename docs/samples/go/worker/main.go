// Prints its share of a topic as a member of a group, and leaves without repeats at SIGTERM.
//
// Usage: worker ADDRESS GROUP TOPIC
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"samples/connection"
	c "thalweg/consumer/v1"
)

var arguments = connection.Arguments("ADDRESS", "GROUP", "TOPIC")
var consumer = c.NewConsumerClient(connection.Open(arguments[0]))
var start = &c.SubscribeStart{GroupId: arguments[1], Topics: arguments[2:], Paced: true}
var stopping, _ = signal.NotifyContext(context.Background(), syscall.SIGTERM)
var workTime, _ = time.ParseDuration(os.Getenv("WORK_SECONDS") + "s")

func main() {
	connection.Repeat(work)
}

func handle(record *c.Record) {
	time.Sleep(workTime) // Your work goes here. It may take five minutes.
	if record.Value == nil {
		fmt.Printf("%s\n", record.Key)
	} else {
		fmt.Printf("%s=%s\n", record.Key, record.Value)
	}
}

func work(ctx context.Context) error {
	if stopping.Err() != nil {
		return nil
	}
	stream, err := consumer.Subscribe(ctx)
	if err != nil {
		return err
	}
	var sending sync.Mutex
	// Send reports no cause, so its errors are left to the next Recv.
	send := func(request *c.SubscribeRequest) {
		sending.Lock()
		defer sending.Unlock()
		_ = stream.Send(request)
	}
	send(&c.SubscribeRequest{Message: &c.SubscribeRequest_Start{Start: start}})
	drain := func() { send(&c.SubscribeRequest{Message: &c.SubscribeRequest_Drain{}}) }
	defer context.AfterFunc(stopping, drain)()
	for {
		message, err := stream.Recv()
		if err != nil {
			return err
		}
		if joined := message.GetJoined(); joined != nil {
			start.ResumeMemberId = joined.MemberId
		}
		if missing := message.GetMissing(); missing != nil {
			log.Print("waiting for topic ", missing.Topics)
		}
		for _, part := range message.GetRecords().GetPartitions() {
			for _, record := range part.Records {
				handle(record)
				next := &c.PartitionPosition{Partition: part.Partition, Offset: record.Offset + 1}
				ack := &c.PartitionPositions{Partitions: []*c.PartitionPosition{next}}
				send(&c.SubscribeRequest{Message: &c.SubscribeRequest_Ack{Ack: ack}})
			}
		}
	}
}
