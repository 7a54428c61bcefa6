// Latency from the writer to live consumers, at a fixed rate.
//
// A record's time begins when its call was due, and no call waits for an earlier one. So a stall counts for every record that it delays.

package main

import (
	"encoding/binary"
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	liveValueBytes = 1024

	// The calls of this time come first, and their latency does not count.
	leadTime = time.Second

	// A run fails if a record takes longer.
	patience = time.Minute
)

// A follower reads all partitions in the background, and passes each record's value to take. It misses no record that is written after it has returned.
type follower func(take func(value []byte))

// A record's value begins with its number. 0 marks those that only open the connections.
func liveValues(text []byte, first, count int) (values [][]byte) {
	for index := range count {
		start := rand.IntN(len(text) - liveValueBytes)
		values = append(values, slices.Clone(text[start:start+liveValueBytes]))
		binary.BigEndian.PutUint32(values[index], uint32(first+index*min(first, 1)))
	}
	return values
}

// The text compresses about as well as an application's JSON.
func liveText() (text []byte) {
	for len(text) < 1<<20 {
		text = fmt.Appendf(text, `{"shipment":%d,"depot":"d-%d","status":"on its way","grams":%d}`, rand.Uint32(), rand.IntN(500), rand.IntN(30_000))
	}
	return text
}

// It fails unless each consumer gets each record exactly once.
func measureLatency(newWriter func() writer, follow follower) {
	period, text := time.Second/time.Duration(*rate), liveText()
	leadCalls := int(leadTime / period)
	calls := leadCalls + int(*seconds*float64(*rate))
	records := calls * *callRecords
	time.AfterFunc(time.Duration(calls)*period+patience, func() { log.Fatal("records are missing") })

	var connected, received sync.WaitGroup
	arrivals := make([][]time.Time, *consumers)
	for consumer := range arrivals {
		arrived, connect := make([]time.Time, records), sync.OnceFunc(connected.Done)
		arrivals[consumer] = arrived
		connected.Add(1)
		received.Add(records)
		follow(func(value []byte) {
			connect()
			if number := binary.BigEndian.Uint32(value); number > 0 {
				expect(arrived[number-1].IsZero(), "a record came twice")
				arrived[number-1] = time.Now()
				received.Done()
			}
		})
	}
	writers := make([]writer, *producers)
	for index := range writers {
		writers[index] = newWriter()
		connected.Go(func() { writers[index](liveValues(text, 0, 24)) })
	}
	connected.Wait()

	started := time.Now()
	due := func(call int) time.Time { return started.Add(time.Duration(call+1) * period) }
	for call := range calls {
		values := liveValues(text, 1+call**callRecords, *callRecords)
		sleepUntil(due(call))
		received.Go(func() { writers[call%len(writers)](values) })
	}
	received.Wait()

	var latencies []time.Duration
	for _, arrived := range arrivals {
		for index := leadCalls * *callRecords; index < records; index++ {
			latencies = append(latencies, arrived[index].Sub(due(index / *callRecords)))
		}
	}
	report(records, time.Since(started), latencies)
}

// time.Sleep may wake a millisecond late, which would be most of the result.
func sleepUntil(moment time.Time) {
	for left := time.Until(moment); left > 0; left = time.Until(moment) {
		timeout := unix.NsecToTimeval(left.Nanoseconds())
		if _, err := unix.Select(0, nil, nil, nil, &timeout); err != unix.EINTR {
			check(err)
		}
	}
}
