// Copies every record exactly once, with its value in upper case: exactly-once ADDRESS GROUP SOURCE SINK
//
// One copy runs at a time: a new one ends the old one. After a failure, InitProducer aborts the open transaction, and Subscribe resumes at
// the committed offsets.
package main

import (
	"bytes"
	"context"
	"os"
	"time"

	"samples/connection"
	common "thalweg/common/v1"
	c "thalweg/consumer/v1"
	p "thalweg/producer/v1"
)

var arguments = connection.Arguments("ADDRESS", "GROUP", "SOURCE", "SINK")
var channel, group, source, sink = connection.Open(arguments[0]), arguments[1], arguments[2], arguments[3]
var start = &c.SubscribeStart{
	GroupId: group, Topics: []string{source}, OffsetReset: c.OffsetReset_OFFSET_RESET_EARLIEST, Paced: true,
	IsolationLevel: common.IsolationLevel_ISOLATION_LEVEL_READ_COMMITTED, TransactionalCommits: true,
}
var workTime, _ = time.ParseDuration(os.Getenv("WORK_SECONDS") + "s")

func main() {
	connection.Repeat(copyRecords, "TRANSACTION_ABORTABLE", "UNKNOWN_MEMBER_ID", "STALE_MEMBER_EPOCH", "ILLEGAL_GENERATION")
}

func transform(record *c.Record) *p.Record {
	time.Sleep(workTime) // Your work goes here. It may take five minutes.
	copied := &p.Record{Key: record.Key, Headers: record.Headers}
	// A null is not an empty value: it deletes its key from a compacted topic.
	if record.Value != nil {
		copied.Value = bytes.ToUpper(record.Value)
	}
	return copied
}

// Send reports no cause, so its errors are left to the next Recv.
func copyRecords(ctx context.Context) error {
	producer := p.NewProducerClient(channel)
	me, err := producer.InitProducer(ctx, &p.InitProducerRequest{TransactionalId: group, Topics: []string{sink}})
	if err != nil {
		return err
	}
	stream, err := c.NewConsumerClient(channel).Subscribe(ctx)
	if err != nil {
		return err
	}
	_ = stream.Send(&c.SubscribeRequest{Message: &c.SubscribeRequest_Start{Start: start}})
	token := me.ProducerToken
	var member *c.GroupMembership
	for {
		message, err := stream.Recv()
		if err != nil {
			return err
		}
		if joined := message.GetJoined(); joined != nil {
			member, start.ResumeMemberId = joined, joined.MemberId
		}
		if message.GetRecords() == nil {
			continue
		}
		records, done := &p.Records{}, &c.PartitionPositions{}
		offsets := &p.AddOffsetsRequest{ProducerToken: token, GroupId: group, Member: member}
		for _, part := range message.GetRecords().Partitions {
			for _, record := range part.Records {
				records.Records = append(records.Records, transform(record))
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
		ended, err := producer.EndTransaction(ctx, &p.EndTransactionRequest{ProducerToken: token, Result: p.TransactionResult_TRANSACTION_RESULT_COMMIT})
		if err != nil {
			return err
		}
		token = ended.ProducerToken
		_ = stream.Send(&c.SubscribeRequest{Message: &c.SubscribeRequest_Ack{Ack: done}})
	}
}
