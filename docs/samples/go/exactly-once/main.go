// Copies every record exactly once, with its value in upper case.
//
// Usage: exactly-once ADDRESS GROUP SOURCE SINK
//
// Any number of copies can run. The gateway commits the writes together with the group's offsets.
package main

import (
	"bytes"
	"cmp"
	"context"
	"os"
	"sync"
	"time"

	"samples/connection"
	c "thalweg/consumer/v1"
)

var arguments = connection.Arguments("ADDRESS", "GROUP", "SOURCE", "SINK")
var consumer = c.NewConsumerClient(connection.Open(arguments[0]))
var group, source, sink = arguments[1], arguments[2], arguments[3]
var start = &c.SubscribeStart{GroupId: group, Topics: []string{source}, Concurrency: 16}
var workTime, _ = time.ParseDuration(os.Getenv("WORK_SECONDS") + "s")

func main() {
	connection.Repeat(copyRecords)
}

func transform(record *c.Record) *c.NewRecord {
	time.Sleep(workTime) // Your work goes here. It may take five minutes.
	copied := &c.NewRecord{Key: record.Key, Headers: record.Headers}
	// A null is not an empty value: it deletes its key from a compacted topic.
	if record.Value != nil {
		copied.Value = bytes.ToUpper(record.Value)
	}
	return copied
}

// Send reports no cause, so its errors are left to the next Recv.
func copyRecords(ctx context.Context) error {
	stream, err := consumer.Subscribe(ctx)
	if err != nil {
		return err
	}
	var sending sync.Mutex
	copyRecord := func(record *c.Record) {
		finish := &c.Finish{
			Records: []*c.RecordRef{{Partition: record.Partition, Offset: record.Offset}},
			Writes:  []*c.TopicWrites{{Topic: sink, Records: []*c.NewRecord{transform(record)}}},
		}
		sending.Lock()
		defer sending.Unlock()
		_ = stream.Send(&c.SubscribeRequest{Message: &c.SubscribeRequest_Finish{Finish: finish}})
	}
	_ = stream.Send(&c.SubscribeRequest{Message: &c.SubscribeRequest_Start{Start: start}})
	for {
		message, err := stream.Recv()
		if err != nil {
			return err
		}
		start.ResumeMemberId = cmp.Or(message.GetJoined().GetMemberId(), start.ResumeMemberId)
		for _, part := range message.GetRecords().GetPartitions() {
			for _, record := range part.Records {
				// The gateway keeps a key's next record back until this one is finished.
				go copyRecord(record)
			}
		}
	}
}
