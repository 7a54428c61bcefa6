// Copies every record exactly once, in upper case: exactly-once ADDRESS GROUP SOURCE SINK
package main

import (
	"bytes"
	"context"
	"log"
	"os"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	common "thalweg/common/v1"
	c "thalweg/consumer/v1"
	p "thalweg/producer/v1"
)

var group, source, sink = os.Args[2], os.Args[3], os.Args[4]

func main() {
	channel, err := grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	// After a failure, InitProducer ends the open transaction, and Subscribe resumes at the committed offsets.
	for {
		var trailer metadata.MD
		err := copyRecords(c.NewConsumerClient(channel), p.NewProducerClient(channel), grpc.Trailer(&trailer))
		if slices.Contains(trailer.Get("thalweg-error"), "PRODUCER_FENCED") {
			log.Fatal(err)
		}
		log.Print("starting over: ", err)
		time.Sleep(time.Second)
	}
}

// copyRecords returns at the first failure. Send reports no cause, so its errors are left to the next Recv.
func copyRecords(consumer c.ConsumerClient, producer p.ProducerClient, trailer grpc.CallOption) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	me, err := producer.InitProducer(ctx, &p.InitProducerRequest{TransactionalId: group, Topics: []string{sink}})
	if err != nil {
		return err
	}
	stream, err := consumer.Subscribe(ctx)
	if err != nil {
		return err
	}
	_ = stream.Send(&c.SubscribeRequest{Message: &c.SubscribeRequest_Start{Start: &c.SubscribeStart{
		GroupId: group, Topics: []string{source}, OffsetReset: c.OffsetReset_OFFSET_RESET_EARLIEST,
		IsolationLevel: common.IsolationLevel_ISOLATION_LEVEL_READ_COMMITTED, TransactionalCommits: true,
	}}})
	token := me.ProducerToken
	var member *c.GroupMembership
	for {
		message, err := stream.Recv()
		if err != nil {
			return err
		}
		if joined := message.GetJoined(); joined != nil {
			member = joined
		}
		if message.GetRecords() == nil {
			continue
		}
		records, done := &p.Records{}, &c.PartitionPositions{}
		offsets := &p.AddOffsetsRequest{ProducerToken: token, GroupId: group, Member: member}
		for _, part := range message.GetRecords().Partitions {
			for _, record := range part.Records {
				records.Records = append(records.Records, &p.Record{Key: record.Key, Value: bytes.ToUpper(record.Value)})
			}
			offsets.Offsets = append(offsets.Offsets, &c.OffsetToCommit{Topic: source, Partition: part.Partition, Offset: part.NextOffset})
			done.Partitions = append(done.Partitions, &c.PartitionPosition{Topic: source, Partition: part.Partition, Offset: part.NextOffset})
		}
		request := &p.ProduceRequest{Topic: sink, Payload: &p.ProduceRequest_Records{Records: records}, ProducerToken: token, RequestNumber: 1}
		if _, err := producer.Produce(ctx, request); err != nil {
			return err
		}
		if _, err := producer.AddOffsets(ctx, offsets); err != nil {
			return err
		}
		commit := &p.EndTransactionRequest{ProducerToken: token, Result: p.TransactionResult_TRANSACTION_RESULT_COMMIT}
		ended, err := producer.EndTransaction(ctx, commit, trailer)
		if err != nil {
			return err
		}
		token = ended.ProducerToken
		_ = stream.Send(&c.SubscribeRequest{Message: &c.SubscribeRequest_Ack{Ack: done}})
	}
}
