// Writes each line KEY=VALUE of standard input once, whatever fails on the way: produce ADDRESS TOPIC
package main

import (
	"bufio"
	"context"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	p "thalweg/producer/v1"
)

func main() {
	address, topic := os.Args[1], os.Args[2]
	channel, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(err)
	producer := p.NewProducerClient(channel)
	me, err := producer.InitProducer(context.Background(), &p.InitProducerRequest{Topics: []string{topic}}, grpc.WaitForReady(true))
	check(err)

	token, lines := me.ProducerToken, bufio.NewScanner(os.Stdin)
	for number := uint64(1); ; number++ {
		records := &p.Records{}
		for len(records.Records) < 100 && lines.Scan() {
			key, value, _ := strings.Cut(lines.Text(), "=")
			records.Records = append(records.Records, &p.Record{Key: []byte(key), Value: []byte(value)})
		}
		check(lines.Err())
		if len(records.Records) == 0 {
			return
		}
		payload := &p.ProduceRequest_Records{Records: records}
		response := send(producer, &p.ProduceRequest{Topic: topic, Payload: payload, ProducerToken: token, RequestNumber: number})
		if token = response.ProducerToken; len(token) == 0 {
			log.Fatal("some records were refused: ", response)
		}
	}
}

func send(producer p.ProducerClient, request *p.ProduceRequest) *p.ProduceResponse {
	for {
		var trailer metadata.MD
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		response, err := producer.Produce(ctx, request, grpc.Trailer(&trailer))
		cancel()
		// An error of the connection has no such metadata.
		if err == nil || slices.Contains(trailer.Get("thalweg-retriable"), "false") {
			check(err)
			return response
		}
		log.Print("repeating: ", err)
		time.Sleep(500 * time.Millisecond)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
