package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// readCommitted configures a reader of whole topics that finds a new leader quickly.
func readCommitted(bootstrap string, topics ...string) []kgo.Opt {
	return []kgo.Opt{
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...),
		kgo.ConsumeTopics(topics...),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.MetadataMinAge(250 * time.Millisecond),
	}
}

// follow prints committed records until the process is killed.
func follow(bootstrap string, topics []string) error {
	client, err := kgo.NewClient(readCommitted(bootstrap, topics...)...)
	if err != nil {
		return err
	}
	for {
		printFetches(client.PollFetches(context.Background()))
	}
}

// transact runs transactions step by step, as standard input says.
func transact(bootstrap, id, topic string) error {
	ctx := context.Background()
	session, err := kgo.NewGroupTransactSession(append(readCommitted(bootstrap, topic),
		kgo.TransactionalID(id),
		kgo.TransactionTimeout(patience),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ConsumerGroup(id),
		kgo.InstanceID(id),
	)...)
	if err != nil {
		return err
	}
	defer session.Close()
	if err := session.Begin(); err != nil {
		return err
	}
	// The library would commit a transaction of which a record has failed.
	var mustAbort atomic.Bool
	sent := func(_ *kgo.Record, err error) {
		if err != nil {
			fmt.Fprintln(os.Stderr, "aborting after", err)
			mustAbort.Store(true)
		}
	}
	for steps := bufio.NewScanner(os.Stdin); steps.Scan(); {
		words := strings.SplitN(steps.Text(), " ", 4)
		if words[0] == "send" {
			session.Produce(ctx, &kgo.Record{Topic: words[1], Partition: int32(number(words[2])), Value: []byte(words[3])}, sent)
			continue
		}
		if err := session.Client().Flush(ctx); err != nil {
			return err
		}
		switch words[0] {
		case "poll":
			brief, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
			printFetches(session.PollRecords(brief, 100))
			cancel()
			fmt.Println("polled")
		case "commit", "abort":
			if err := end(ctx, session, !mustAbort.Swap(false) && words[0] == "commit"); err != nil {
				return err
			}
		default:
			return fmt.Errorf("no such step: %s", words[0])
		}
	}
	return nil
}

// end also begins the next transaction. After an abort, the session reads on from its last commit.
func end(ctx context.Context, session *kgo.GroupTransactSession, commit bool) error {
	committed, err := session.End(ctx, kgo.TransactionEndTry(commit))
	if err != nil {
		return err
	}
	if committed {
		fmt.Println("committed")
	} else {
		fmt.Println("aborted")
	}
	return session.Begin()
}

func printFetches(fetches kgo.Fetches) {
	fetches.EachError(func(topic string, partition int32, err error) {
		if !errors.Is(err, context.DeadlineExceeded) {
			fmt.Fprintln(os.Stderr, "fetching", topic, partition, err)
		}
	})
	fetches.EachRecord(func(record *kgo.Record) {
		fmt.Println("got", record.Topic, record.Partition, record.Offset, string(record.Value))
	})
}
