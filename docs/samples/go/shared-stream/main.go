// Stores each line NUMBER=TEXT of standard input once, with 256 callers on one ProduceStream.
//
// Usage: shared-stream ADDRESS TOPIC
package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log"
	"os"
	"strings"
	"sync"

	"samples/connection"
	p "thalweg/producer/v1"
)

var arguments = connection.Arguments("ADDRESS", "TOPIC")
var producer = p.NewProducerClient(connection.Open(arguments[0]))

var shared struct {
	sync.Mutex
	stream p.Producer_ProduceStreamClient
	// Is closed when the latest request has its response.
	answered chan bool
}

// Responses come in the order of the requests. So each caller waits for the one before it, and
// then takes the next response.
func produce(request *p.ProduceRequest) (*p.ProduceStreamResponse, error) {
	shared.Lock()
	if shared.stream == nil || shared.stream.Context().Err() != nil {
		stream, err := producer.ProduceStream(context.Background())
		if err != nil {
			shared.Unlock()
			return nil, err
		}
		shared.stream, shared.answered = stream, nil
	}
	stream, previous, answered := shared.stream, shared.answered, make(chan bool)
	defer close(answered)
	shared.answered = answered
	_ = stream.Send(request) // Recv names the cause of a failure.
	shared.Unlock()
	if previous != nil {
		<-previous
	}
	response, err := stream.Recv()
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return response, err
}

func write(line string) {
	number, text, _ := strings.Cut(line, "=")
	if number == "" {
		log.Fatal(line, " has no number")
	}
	records := &p.Records{Records: []*p.Record{{Key: []byte(number), Value: []byte(text)}}}
	payload := &p.ProduceRequest_Records{Records: records}
	// With its id, the request may be repeated after any failure.
	request := &p.ProduceRequest{Topic: arguments[1], RequestId: number, Payload: payload}
	connection.Repeat(func(context.Context) error {
		response, err := produce(request)
		if refusal := response.GetError(); refusal != nil {
			if !refusal.Retriable {
				log.Fatal(refusal.Message)
			}
			return errors.New(refusal.Message)
		}
		return err
	})
}

func main() {
	var callers sync.WaitGroup
	input, lines := bufio.NewScanner(os.Stdin), make(chan string)
	for range 256 {
		callers.Go(func() {
			for line := range lines {
				write(line)
			}
		})
	}
	for input.Scan() {
		if line := strings.TrimSpace(input.Text()); line != "" {
			lines <- line
		}
	}
	close(lines)
	callers.Wait()
	if input.Err() != nil {
		log.Fatal(input.Err())
	}
}
