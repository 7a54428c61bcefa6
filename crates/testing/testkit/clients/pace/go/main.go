// Writes and reads streams with grpc-go and its default options. See ../../README.md.
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	consumer "thalweg/consumer/v1"
	producer "thalweg/producer/v1"
)

var out = bufio.NewWriter(os.Stdout)

func fail(reason any) {
	out.Flush()
	fmt.Fprintln(os.Stderr, "error", reason)
	os.Exit(1)
}

func must[T any](value T, err error) T {
	if err != nil {
		fail(err)
	}
	return value
}

// write ignores the errors of Send, because Recv tells why a stream has ended. So do the readers.
func write(channel *grpc.ClientConn, topic string, count int) {
	stream := must(producer.NewProducerClient(channel).ProduceStream(context.Background()))
	go func() {
		for number := range count {
			records := &producer.Records{Records: []*producer.Record{{Value: fmt.Appendf(nil, "%020d", number)}}}
			if stream.Send(&producer.ProduceRequest{Topic: topic, Payload: &producer.ProduceRequest_Records{Records: records}}) != nil {
				return
			}
		}
		stream.CloseSend()
	}()
	for {
		response, err := stream.Recv()
		if err == io.EOF {
			return
		}
		if refusal := must(response, err).GetError(); refusal != nil {
			fail(refusal)
		}
		fmt.Fprintln(out, response.RequestIndex, response.GetProduced().Partitions[0].BaseOffset)
	}
}

// A reader counts the records that are still to come.
type reader struct {
	left   int
	pauses []string
}

// take prints the records of one message, and then pauses.
func (r *reader) take(partition *consumer.FetchedPartition) {
	if partition.Error != nil {
		fail(partition.Error)
	}
	for _, record := range partition.Records {
		fmt.Fprintf(out, "%d %s %d\n", record.Offset, record.Value[:20], len(record.Value))
	}
	r.left -= len(partition.Records)
	time.Sleep(time.Duration(must(strconv.Atoi(r.pauses[0]))) * time.Millisecond)
	if len(r.pauses) > 1 {
		r.pauses = r.pauses[1:]
	}
}

func (r *reader) fetch(channel *grpc.ClientConn, topic string) {
	stream := must(consumer.NewConsumerClient(channel).FetchStream(context.Background()))
	start := &consumer.FetchStreamStart{Partitions: []*consumer.FetchPartition{{Topic: topic}}}
	stream.Send(&consumer.FetchStreamRequest{Message: &consumer.FetchStreamRequest_Start{Start: start}})
	for r.left > 0 {
		for _, partition := range must(stream.Recv()).Partitions {
			r.take(partition)
		}
	}
}

func (r *reader) subscribe(channel *grpc.ClientConn, topic, group string) {
	stream := must(consumer.NewConsumerClient(channel).Subscribe(context.Background()))
	start := &consumer.SubscribeStart{GroupId: group, Topics: []string{topic}, OffsetReset: consumer.OffsetReset_OFFSET_RESET_EARLIEST}
	stream.Send(&consumer.SubscribeRequest{Message: &consumer.SubscribeRequest_Start{Start: start}})
	for {
		response, err := stream.Recv()
		if err == io.EOF {
			return
		}
		for _, partition := range must(response, err).GetRecords().GetPartitions() {
			r.take(partition)
			ack := &consumer.PartitionPositions{Partitions: []*consumer.PartitionPosition{{Topic: topic, Offset: partition.NextOffset}}}
			stream.Send(&consumer.SubscribeRequest{Message: &consumer.SubscribeRequest_Ack{Ack: ack}})
			if r.left <= 0 {
				stream.CloseSend()
			}
		}
	}
}

func main() {
	address, verb, topic, count := os.Args[1], os.Args[2], os.Args[3], must(strconv.Atoi(os.Args[4]))
	channel := must(grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials())))
	switch verb {
	case "write":
		write(channel, topic, count)
	case "fetch":
		(&reader{count, os.Args[5:]}).fetch(channel, topic)
	case "subscribe":
		(&reader{count, os.Args[6:]}).subscribe(channel, topic, os.Args[5])
	default:
		fail("there is no verb " + verb)
	}
	out.Flush()
}
