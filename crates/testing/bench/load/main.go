// The client of `thalweg-bench paths`. It writes or reads one topic with franz-go, grpc-go or nats.go, and fails at the first wrong response.
// It prints the number of records, the seconds that they took, and the median and p99 of a call in milliseconds.
// With -rate, those are the times from the writer to live consumers instead.
package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

var (
	api         = flag.String("api", "kafka", "kafka, unary or stream; for a backlog also read or fetch-stream; for writes also nats")
	address     = flag.String("address", "", "HOST:PORT of the server")
	caFile      = flag.String("ca", "", "use TLS, and trust this PEM file")
	topic       = flag.String("topic", "", "an existing topic")
	partitions  = flag.Int("partitions", 12, "the topic's number of partitions")
	callers     = flag.Int("callers", 1, "concurrent writers, which share one client")
	callRecords = flag.Int("call-records", 1, "records that a call writes; 0 reads the whole topic, again and again")
	requestIDs  = flag.Bool("request-ids", false, "give each gRPC write a request id, or each message of NATS an id")
	keyCall     = flag.String("keys", "", "get or swap: look keys up, or write them if they are unchanged; fill only writes them all")
	keyCount    = flag.Int("key-count", 10_000, "with -keys: how many there are")
	seconds     = flag.Float64("seconds", 4, "start no call after this time")
	recordsMax  = flag.Int64("records-max", 1_000_000, "start no call after writing so many records")
	rate        = flag.Int("rate", 0, "start so many calls a second, whether or not earlier ones have ended, and read their records live")
	producers   = flag.Int("producers", 1, "with -rate: clients that take the calls in turn")
	consumers   = flag.Int("consumers", 1, "with -rate: clients that each read all records")
	usesLz4     = flag.Bool("lz4", false, "compress with lz4; by gRPC, the gateway does")
	commitTime  = flag.Duration("transactions", 0, "with -rate and -api kafka: write in transactions of this length")
)

// Without -rate, all records have this value, so a reader can check it.
var value = make([]byte, 200)

// A writer returns when records with these values are acknowledged. It may be called concurrently.
type writer func(values [][]byte)

// A reader returns the number of records in the next response.
type reader func() int

func main() {
	flag.Parse()
	must(rand.NewChaCha8([32]byte{}).Read(value))
	client, isKnown := map[string]struct {
		writer func() writer
		reader func() reader
		follow follower
	}{
		"kafka":        {kafkaWriter, kafkaReader, kafkaFollow},
		"unary":        {produce, fetch, fetchStream},
		"stream":       {produceStream, subscribe, fetchStream},
		"nats":         {writer: natsWriter},
		"read":         {reader: read},
		"fetch-stream": {reader: fetchBacklog},
	}[*api]
	expect(isKnown, "unknown -api")
	if *keyCall != "" {
		measureKeys()
		return
	}
	if *rate > 0 {
		measureLatency(client.writer, client.follow)
		return
	}
	if *callRecords == 0 {
		read := client.reader()
		measure(1, func(int) int { return read() })
		return
	}
	write, values := client.writer(), slices.Repeat([][]byte{value}, *callRecords)
	// This opens the connections to all leaders before the clock starts.
	write(slices.Repeat([][]byte{value}, 8**partitions))
	measure(*callers, func(int) int {
		write(values)
		return *callRecords
	})
}

func measure(callerCount int, call func(caller int) int) {
	var records atomic.Int64
	var running sync.WaitGroup
	latencies := make([][]time.Duration, callerCount)
	started := time.Now()
	for caller := range latencies {
		running.Go(func() {
			at := time.Since(started)
			for at.Seconds() < *seconds && (*callRecords == 0 || records.Load() < *recordsMax) {
				records.Add(int64(call(caller)))
				latency := time.Since(started) - at
				latencies[caller] = append(latencies[caller], latency)
				at += latency
			}
		})
	}
	running.Wait()
	elapsed := time.Since(started)
	expect(records.Load() > 0, "no record was moved")
	report(int(records.Load()), elapsed, slices.Concat(latencies...))
}

func report(records int, elapsed time.Duration, all []time.Duration) {
	slices.Sort(all)
	percentile := func(percent int) float64 { return all[len(all)*percent/100].Seconds() * 1e3 }
	fmt.Println(records, elapsed.Seconds(), percentile(50), percentile(99))
}

// A pass reads the topic once. All partitions must have records, and nobody may write meanwhile.
type pass struct {
	next          []int64
	finishedCount int
}

func newPass() *pass { return &pass{next: make([]int64, *partitions)} }

// advance checks a partition's records by their count and the last of them. Checking each would take CPU time from the servers.
func (p *pass) advance(partition, count int, lastOffset int64, lastValue []byte, highWatermark int64) {
	p.next[partition] += int64(count)
	expect(p.next[partition] == lastOffset+1, "records were skipped or repeated")
	expect(bytes.Equal(lastValue, value), "a record has the wrong value")
	if p.next[partition] == highWatermark {
		p.finishedCount++
	}
}

func (p *pass) isOver() bool { return p.finishedCount == len(p.next) }

func randomKey() []byte { return []byte(strconv.Itoa(rand.IntN(1_000_000))) }

// tlsConfig is nil without -ca.
func tlsConfig() *tls.Config {
	if *caFile == "" {
		return nil
	}
	roots := x509.NewCertPool()
	expect(roots.AppendCertsFromPEM(must(os.ReadFile(*caFile))), "-ca holds no certificate")
	return &tls.Config{RootCAs: roots}
}

func expect(holds bool, problem string) {
	if !holds {
		log.Fatal(problem)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](result T, err error) T {
	check(err)
	return result
}
