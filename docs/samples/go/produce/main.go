// Writes each line KEY=VALUE of standard input once, whatever fails on the way.
//
// Usage: produce ADDRESS TOPIC
//
// A line with only a key is a tombstone. Lines that arrive together share a request.
package main

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"log"
	"os"

	"samples/connection"
	p "thalweg/producer/v1"
)

var arguments = connection.Arguments("ADDRESS", "TOPIC")
var producer = p.NewProducerClient(connection.Open(arguments[0]))
var request = &p.ProduceRequest{Topic: arguments[1]}

func main() {
	connection.Repeat(func(ctx context.Context) error {
		me, err := producer.InitProducer(ctx, &p.InitProducerRequest{Topics: arguments[1:]})
		request.ProducerToken = me.GetProducerToken()
		return err
	})
	input := bufio.NewReaderSize(os.Stdin, 1<<16)
	var records []*p.Record
	for {
		line, err := input.ReadBytes('\n')
		if err != nil && err != io.EOF {
			log.Fatal(err)
		}
		if line = bytes.TrimRight(line, "\r\n"); len(line) > 0 {
			key, value, _ := bytes.Cut(line, []byte("="))
			records = append(records, &p.Record{Key: key, Value: value})
		}
		if len(records) == 1000 || len(records) > 0 && input.Buffered() == 0 {
			send(records)
			records = nil
		}
		if err == io.EOF {
			return
		}
	}
}

func send(records []*p.Record) {
	request.Payload = &p.ProduceRequest_Records{Records: &p.Records{Records: records}}
	request.RequestNumber++
	connection.Repeat(func(ctx context.Context) error {
		response, err := producer.Produce(ctx, request)
		if err != nil {
			return err
		}
		request.ProducerToken = response.ProducerToken
		return nil
	})
}
