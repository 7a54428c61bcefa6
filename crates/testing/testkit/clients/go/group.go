package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A member of a group that commits what it has read, and says what it does.
type member struct {
	topic       string
	nextOffsets map[int32]kgo.EpochOffset
}

// group reads as a member until SIGTERM.
func group(bootstrap, topic, name, strategy string) error {
	stopping, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	m := &member{topic: topic, nextOffsets: map[int32]kgo.EpochOffset{}}
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...),
		kgo.ConsumerGroup(name),
		kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
	}
	recordMs := os.Getenv("CLIENT_RECORD_MS")
	if recordMs == "" {
		options = append(options,
			kgo.DisableAutoCommit(),
			// Callbacks wait for the records polled before to be committed.
			kgo.BlockRebalanceOnPoll(),
			kgo.OnPartitionsAssigned(m.assigned),
			kgo.OnPartitionsRevoked(m.revoked),
			kgo.OnPartitionsLost(m.lost),
		)
	}
	switch strategy {
	case "range":
		options = append(options, kgo.Balancers(kgo.RangeBalancer()))
	case "roundrobin":
		options = append(options, kgo.Balancers(kgo.RoundRobinBalancer()))
	case "cooperative-sticky":
		options = append(options, kgo.Balancers(kgo.CooperativeStickyBalancer()))
	case "consumer":
		// The balancer names the coordinator's assignor: sticky is uniform.
		options = append(options, kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer()))
	default:
		return fmt.Errorf("no such strategy: %s", strategy)
	}
	if strategy != "consumer" {
		options = append(options, kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(500*time.Millisecond))
	}
	client, err := newClient(options...)
	if err != nil {
		return err
	}
	for stopping.Err() == nil {
		if recordMs == "" {
			m.poll(stopping, client)
			continue
		}
		for _, record := range client.PollRecords(stopping, 10).Records() {
			say("got", record.Partition, record.Offset)
			time.Sleep(time.Duration(number(recordMs)) * time.Millisecond)
		}
	}
	client.CloseAllowingRebalance()
	return nil
}

func (m *member) poll(stopping context.Context, client *kgo.Client) {
	ctx, cancel := context.WithTimeout(stopping, 200*time.Millisecond)
	defer cancel()
	fetches := client.PollRecords(ctx, 100)
	defer client.AllowRebalance()
	read := map[int32]bool{}
	for _, record := range fetches.Records() {
		say("got", record.Partition, record.Offset)
		m.nextOffsets[record.Partition] = kgo.EpochOffset{Epoch: record.LeaderEpoch, Offset: record.Offset + 1}
		read[record.Partition] = true
	}
	m.commit(client, read)
}

func (m *member) commit(client *kgo.Client, partitions map[int32]bool) {
	positions := map[int32]kgo.EpochOffset{}
	for partition := range partitions {
		if next, known := m.nextOffsets[partition]; known {
			positions[partition] = next
		}
	}
	if len(positions) == 0 {
		return
	}
	client.CommitOffsetsSync(context.Background(), map[string]map[int32]kgo.EpochOffset{m.topic: positions},
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, answer *kmsg.OffsetCommitResponse, err error) {
			if err != nil {
				say("uncommitted", err)
				return
			}
			for _, topic := range answer.Topics {
				for _, partition := range topic.Partitions {
					if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
						say("uncommitted", err)
						continue
					}
					say("committed", partition.Partition, positions[partition.Partition].Offset)
				}
			}
		})
}

func (m *member) assigned(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
	for _, partition := range partitions[m.topic] {
		delete(m.nextOffsets, partition)
		say("own", partition)
	}
}

func (m *member) revoked(ctx context.Context, client *kgo.Client, partitions map[string][]int32) {
	given := map[int32]bool{}
	for _, partition := range partitions[m.topic] {
		given[partition] = true
	}
	m.commit(client, given)
	m.lost(ctx, client, partitions)
}

func (m *member) lost(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
	for _, partition := range partitions[m.topic] {
		delete(m.nextOffsets, partition)
		say("lost", partition)
	}
}

// say writes one line at once: another process reads what this one did when it was killed.
func say(words ...any) {
	fmt.Fprintln(os.Stdout, append([]any{time.Now().UnixMicro()}, words...)...)
}
