// Prints its share of a topic as a member of a group, at least once: worker ADDRESS GROUP TOPIC
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	c "thalweg/consumer/v1"
)

func main() {
	channel, err := grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	start := &c.SubscribeStart{GroupId: os.Args[2], Topics: os.Args[3:], OffsetReset: c.OffsetReset_OFFSET_RESET_EARLIEST}
	for {
		var trailer metadata.MD
		err := work(c.NewConsumerClient(channel), start, grpc.Trailer(&trailer))
		if slices.Contains(trailer.Get("thalweg-retriable"), "false") {
			log.Fatal(err)
		}
		log.Print("subscribing again: ", err)
		time.Sleep(time.Second)
	}
}

// work returns when its stream breaks. Send reports no cause, so its errors are left to the next Recv.
func work(consumer c.ConsumerClient, start *c.SubscribeStart, option grpc.CallOption) error {
	stream, err := consumer.Subscribe(context.Background(), option)
	if err != nil {
		return err
	}
	_ = stream.Send(&c.SubscribeRequest{Message: &c.SubscribeRequest_Start{Start: start}})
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
				fmt.Printf("%s=%s\n", record.Key, record.Value)
			}
			done := []*c.PartitionPosition{{Topic: part.Topic, Partition: part.Partition, Offset: part.NextOffset}}
			_ = stream.Send(&c.SubscribeRequest{Message: &c.SubscribeRequest_Ack{Ack: &c.PartitionPositions{Partitions: done}}})
		}
	}
}
