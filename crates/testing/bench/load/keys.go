// Look-ups and conditional writes, by gRPC and in a key-value bucket of NATS.

package main

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"strconv"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	absent   = -1
	fillKeys = 500

	getTopic, getKeys, getEntries = 1, 2, 1 // GetRequest and GetResponse
	entryRecord, entryOffset      = 1, 2    // KeyEntry
	produceExpectedKey            = 14      // ProduceRequest
	producedOffset                = 2       // ProducedPartition
)

// A table checks the values that it gets, and fails at a conflict. Versions are offsets or revisions.
type table struct {
	get  func(key string) (version int64)
	swap func(key string, expected int64) (version int64)
	put  func(keys []string)
}

// Readers ask for any key. Each writer has a key of its own, so none loses.
func measureKeys() {
	open := grpcTable
	if *api == "nats" {
		open = natsTable
	}
	keys, name := open(), func(number int) string { return "key-" + strconv.Itoa(number) }
	if *keyCall == "fill" || keys.get(name(0)) == absent {
		for first := 0; first < *keyCount; first += fillKeys {
			var names []string
			for number := first; number < min(first+fillKeys, *keyCount); number++ {
				names = append(names, name(number))
			}
			keys.put(names)
		}
	}
	if *keyCall == "fill" {
		return
	}
	versions := make([]int64, *callers)
	for caller := range versions {
		versions[caller] = keys.get(name(caller))
	}
	measure(*callers, func(caller int) int {
		if *keyCall == "get" {
			expect(keys.get(name(rand.IntN(*keyCount))) != absent, "a key is missing")
		} else {
			versions[caller] = keys.swap(name(caller), versions[caller])
		}
		return 1
	})
}

func grpcTable() table {
	get, produce := unary(consumer+"Get"), unary(producer+"Produce")
	return table{
		get: func(key string) int64 {
			entry := get(message{}.with(getTopic, []byte(*topic)).with(getKeys, []byte(key))).field(getEntries)
			record := entry.field(entryRecord)
			if record == nil {
				return absent
			}
			expect(bytes.Equal(record.field(recordValue), value), "a key has the wrong value")
			return entry.field(entryOffset).integer()
		},
		swap: func(key string, expected int64) int64 {
			records := message{}.with(element, message{}.with(newKey, []byte(key)).with(newValue, value))
			request := message{}.with(produceTopic, []byte(*topic)).with(produceRecords, records)
			response := produce(request.withInt(produceExpectedKey, expected))
			return response.field(producedPartitions).field(producedOffset).integer()
		},
		put: func(keys []string) {
			var records message
			for _, key := range keys {
				records = records.with(element, message{}.with(newKey, []byte(key)).with(newValue, value))
			}
			produce(message{}.with(produceTopic, []byte(*topic)).with(produceRecords, records))
		},
	}
}

// With its defaults, any replica answers a look-up, also one that lags.
func natsTable() table {
	client, background := must(jetstream.New(must(nats.Connect(*address)))), context.Background()
	config := jetstream.KeyValueConfig{Bucket: *topic, Replicas: 3, Storage: jetstream.FileStorage}
	var bucket jetstream.KeyValue
	awaitStream(func() (stream jetstream.Stream, err error) {
		if bucket, err = client.CreateOrUpdateKeyValue(background, config); err != nil {
			return nil, err
		}
		return client.Stream(background, "KV_"+*topic)
	})
	return table{
		get: func(key string) int64 {
			entry, err := bucket.Get(background, key)
			if errors.Is(err, jetstream.ErrKeyNotFound) {
				return absent
			}
			check(err)
			expect(bytes.Equal(entry.Value(), value), "a key has the wrong value")
			return int64(entry.Revision())
		},
		swap: func(key string, expected int64) int64 {
			revision, err := bucket.Update(background, key, value, uint64(expected))
			// The first revision of a run may have come from a replica that lags.
			for attempt := 0; err != nil && attempt < 100; attempt++ {
				revision, err = bucket.Update(background, key, value, must(bucket.Get(background, key)).Revision())
			}
			return int64(must(revision, err))
		},
		put: func(keys []string) {
			for _, key := range keys {
				must(client.PublishAsync("$KV."+*topic+"."+key, value))
			}
			<-client.PublishAsyncComplete()
		},
	}
}
