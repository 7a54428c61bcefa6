// The public gRPC API, with grpc-go on one connection.

package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"log"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

const (
	producer = "/thalweg.producer.v1.Producer/"
	consumer = "/thalweg.consumer.v1.Consumer/"

	creditBytes         = 8 << 20
	creditBytesMax      = 1 << 40
	offsetResetEarliest = 1
	offsetSpecTimestamp = 4
	compressionLz4      = 4
	readCommitted       = 2
)

// Field numbers of the .proto files, which never change once they are released.
const (
	// The one repeated field of Records, FetchRequest, FetchResponse, SubscribeRecords and PartitionPositions.
	element = 1

	errorName, errorMessage                                = 2, 5        // ErrorDetail
	newKey, newValue                                       = 1, 2        // the producer's Record
	produceTopic, produceRecords, produceID                = 1, 5, 13    // ProduceRequest
	produceCompression                                     = 7           // ProduceRequest
	producedPartitions                                     = 2           // ProduceResponse
	producedCount, producedError                           = 3, 7        // ProducedPartition
	streamIndex, streamProduced, streamError               = 1, 2, 3     // ProduceStreamResponse
	positionTopic, positionIndex, positionOffset           = 1, 2, 3     // FetchPartition and PartitionPosition
	positionStart, positionTimestamp                       = 6, 7        // FetchPartition
	followIsolation, followCredit                          = 5, 7        // FetchStreamStart
	fetchedIndex, fetchedError, fetchedEnd, fetchedRecords = 2, 3, 4, 8  // FetchedPartition
	recordOffset, recordValue                              = 1, 5        // the consumer's Record
	startGroup, startTopics, startReset, startCredit       = 1, 2, 7, 10 // SubscribeStart
	sendStart, sendCredit, sendAck, sendSeek               = 1, 2, 3, 6  // SubscribeRequest; FetchStreamRequest has the first
	eventJoined, eventAssigned, eventRecords               = 1, 2, 5     // SubscribeResponse
	readTopic, readRecords                                 = 1, 8        // ReadRequest and ReadResponse
	chargedBytes                                           = 2           // SubscribeRecords
)

func connect() *grpc.ClientConn {
	transport := insecure.NewCredentials()
	if config := tlsConfig(); config != nil {
		transport = credentials.NewTLS(config)
	}
	return must(grpc.NewClient(*address, grpc.WithTransportCredentials(transport)))
}

func unary(method string) func(message) message {
	connection, option := connect(), grpc.ForceCodec(codec{})
	return func(request message) (response message) {
		check(connection.Invoke(context.Background(), method, request, &response, option))
		return response
	}
}

func stream(method string) (send func(message), receive func() message) {
	bothWays := grpc.StreamDesc{ClientStreams: true, ServerStreams: true}
	opened := must(connect().NewStream(context.Background(), &bothWays, method, grpc.ForceCodec(codec{})))
	return func(request message) { check(opened.SendMsg(request)) }, func() (response message) {
		check(opened.RecvMsg(&response))
		return response
	}
}

func produce() writer { return writerOf(unary(producer + "Produce")) }

// All callers share one stream, and each waits for its own response.
func produceStream() writer {
	send, receive := stream(producer + "ProduceStream")
	var sending sync.Mutex
	waiting := make(chan chan message, *callers)
	go func() {
		for index := int64(0); ; index++ {
			response := receive()
			checkDetail(response.field(streamError))
			expect(response.field(streamIndex).integer() == index, "a response is out of order")
			caller := <-waiting
			caller <- response.field(streamProduced)
		}
	}()
	return writerOf(func(request message) message {
		response := make(chan message, 1)
		sending.Lock()
		waiting <- response
		send(request)
		sending.Unlock()
		return <-response
	})
}

func writerOf(call func(message) message) writer {
	return func(values [][]byte) {
		count, recordBytesMax := len(values), len(values[0])+24
		scratch, records := make(message, 0, recordBytesMax), make(message, 0, count*recordBytesMax)
		for _, value := range values {
			records = records.with(element, scratch.with(newKey, randomKey()).with(newValue, value))
		}
		request := message{}.with(produceTopic, []byte(*topic)).with(produceRecords, records)
		if *requestIDs {
			request = request.with(produceID, []byte(rand.Text()))
		}
		if *usesLz4 {
			request = request.withInt(produceCompression, compressionLz4)
		}
		response := call(request)
		for number, batch := range response.fields {
			if number == producedPartitions {
				checkDetail(batch.field(producedError))
				count -= int(batch.field(producedCount).integer())
			}
		}
		expect(count == 0, "a response acknowledges the wrong number of records")
	}
}

func fetch() reader {
	call, progress := unary(consumer+"Fetch"), newPass()
	return func() int {
		if progress.isOver() {
			progress = newPass()
		}
		return progress.take(call(progress.positions()))
	}
}

// Each pass is a new call on the same connection.
func open(connection *grpc.ClientConn, method string, request message) (grpc.ClientStream, context.CancelFunc) {
	call, cancel := context.WithCancel(context.Background())
	opened := must(connection.NewStream(call, &grpc.StreamDesc{ServerStreams: true}, consumer+method, grpc.ForceCodec(codec{})))
	check(opened.SendMsg(request))
	check(opened.CloseSend())
	return opened, cancel
}

func fetchBacklog() reader {
	connection := connect()
	return func() (total int) {
		progress := newPass()
		opened, cancel := open(connection, "FetchStream", message{}.with(sendStart, progress.positions()))
		defer cancel()
		for !progress.isOver() {
			var response message
			check(opened.RecvMsg(&response))
			total += progress.take(response)
		}
		return total
	}
}

// A response mixes partitions, so a pass is checked by its count of records and the last value of each response.
func read() reader {
	connection, expected := connect(), 0
	for _, partition := range unary(consumer + "Fetch")(newPass().positions()).fields {
		expected += int(partition.field(fetchedEnd).integer())
	}
	return func() (total int) {
		opened, cancel := open(connection, "Read", message{}.with(readTopic, []byte(*topic)))
		defer cancel()
		for {
			var response, last message
			err := opened.RecvMsg(&response)
			if err == io.EOF {
				expect(total == expected, "records were skipped or repeated")
				return total
			}
			check(err)
			for number, record := range response.fields {
				if number == readRecords {
					total, last = total+1, record
				}
			}
			expect(last == nil || bytes.Equal(last.field(recordValue), value), "a record has the wrong value")
		}
	}
}

func fetchStream(take func([]byte)) {
	go fetchSince(time.Now(), take)
}

func fetchSince(since time.Time, take func([]byte)) {
	send, receive := stream(consumer + "FetchStream")
	start := message{}.withInt(followIsolation, readCommitted).withInt(followCredit, creditBytesMax)
	for index := range int64(*partitions) {
		position := message{}.with(positionTopic, []byte(*topic)).withInt(positionIndex, index)
		start = start.with(element, position.withInt(positionStart, offsetSpecTimestamp).withInt(positionTimestamp, since.UnixMilli()))
	}
	send(message{}.with(sendStart, start))
	for {
		for number, partition := range receive().fields {
			if number != element {
				continue
			}
			checkDetail(partition.field(fetchedError))
			for number, record := range partition.fields {
				if number == fetchedRecords {
					take(record.field(recordValue))
				}
			}
		}
	}
}

// The only member of a new group acknowledges each message, and seeks back after each pass. It joins before the clock starts.
func subscribe() reader {
	send, receive := stream(consumer + "Subscribe")
	start := message{}.with(startGroup, []byte(rand.Text())).with(startTopics, []byte(*topic))
	send(message{}.with(sendStart, start.withInt(startReset, offsetResetEarliest).withInt(startCredit, creditBytes)))
	expect(receive().field(eventJoined) != nil && receive().field(eventAssigned) != nil, "the member was assigned no partition")
	progress := newPass()
	return func() int {
		if progress.isOver() {
			progress = newPass()
			send(message{}.with(sendSeek, progress.positions()))
		}
		event := receive()
		// Partitions may be assigned a few at a time.
		if event.field(eventAssigned) != nil {
			return 0
		}
		records := event.field(eventRecords)
		if records == nil {
			log.Fatalf("expected records, but received %q", event)
		}
		count := progress.take(records)
		send(message{}.with(sendAck, progress.positions()))
		send(message{}.withInt(sendCredit, records.field(chargedBytes).integer()))
		return count
	}
}

// positions is both a FetchRequest and a PartitionPositions.
func (p *pass) positions() (all message) {
	for index, offset := range p.next {
		position := message{}.with(positionTopic, []byte(*topic))
		all = all.with(element, position.withInt(positionIndex, int64(index)).withInt(positionOffset, offset))
	}
	return all
}

// take checks a FetchResponse or a SubscribeRecords, and returns its number of records.
func (p *pass) take(response message) (total int) {
	for number, partition := range response.fields {
		if number != element {
			continue
		}
		var index, end, last message
		count := 0
		for number, content := range partition.fields {
			switch number {
			case fetchedIndex:
				index = content
			case fetchedError:
				checkDetail(content)
			case fetchedEnd:
				end = content
			case fetchedRecords:
				count, last = count+1, content
			}
		}
		if count > 0 {
			p.advance(int(index.integer()), count, last.field(recordOffset).integer(), last.field(recordValue), end.integer())
		}
		total += count
	}
	return total
}

func checkDetail(detail message) {
	if detail != nil {
		log.Fatalf("%s: %s", detail.field(errorName), detail.field(errorMessage))
	}
}
