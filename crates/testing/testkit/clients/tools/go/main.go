// Makes the calls of kafka_exporter, topicctl and kminion that need brokers, each with that tool's library and its means for TLS.
//
//	tools BOOTSTRAP TOPIC GROUP [CA_FILE SERVER_NAME USER PASSWORD_FILE]
//
// For each tool it prints the brokers and TOPIC's partitions. GROUP must have committed an offset in partition 0.
package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	kafkascram "github.com/segmentio/kafka-go/sasl/scram"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	franzscram "github.com/twmb/franz-go/pkg/sasl/scram"
	"github.com/xdg-go/scram"
)

type cluster struct {
	bootstrap, topic, group string
	// Nil for a cluster without security.
	tls            *tls.Config
	user, password string
}

func main() {
	c := cluster{bootstrap: os.Args[1], topic: os.Args[2], group: os.Args[3]}
	if len(os.Args) > 4 {
		c.tls = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: os.Args[5]}
		c.tls.RootCAs.AppendCertsFromPEM(must(os.ReadFile(os.Args[4])))
		c.user, c.password = os.Args[6], strings.TrimSpace(string(must(os.ReadFile(os.Args[7]))))
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	exporter(c)
	topicctl(ctx, c)
	kminion(ctx, c)
}

// A group that two brokers list would fail the exporter's whole scrape.
func exporter(c cluster) {
	config := sarama.NewConfig()
	config.Version = sarama.V2_0_0_0
	if net := &config.Net; c.tls != nil {
		net.TLS.Enable, net.TLS.Config = true, c.tls
		net.SASL.Enable, net.SASL.Mechanism, net.SASL.User, net.SASL.Password = true, sarama.SASLTypeSCRAMSHA512, c.user, c.password
		net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &conversation{} }
	}
	client := must(sarama.NewClient([]string{c.bootstrap}, config))
	defer client.Close()
	listed := 0
	for _, broker := range client.Brokers() {
		fmt.Println("kafka_exporter broker", broker.ID(), broker.Addr())
		_ = broker.Open(config) // It may be open already.
		if _, has := must(broker.ListGroups(&sarama.ListGroupsRequest{})).Groups[c.group]; has {
			listed++
			described := must(broker.DescribeGroups(&sarama.DescribeGroupsRequest{Groups: []string{c.group}}))
			check(described.Groups[0].Err == sarama.ErrNoError, described.Groups[0])
			request := sarama.OffsetFetchRequest{ConsumerGroup: c.group, Version: 1}
			request.AddPartition(c.topic, 0)
			block := must(broker.FetchOffset(&request)).GetBlock(c.topic, 0)
			check(block.Err == sarama.ErrNoError && block.Offset >= 0, block)
		}
	}
	check(listed == 1, "brokers that list the group:", listed)
	for _, index := range must(client.Partitions(c.topic)) {
		must(client.GetOffset(c.topic, index, sarama.OffsetNewest))
		fmt.Println("kafka_exporter partition", index, must(client.Leader(c.topic, index)).ID(), must(client.Replicas(c.topic, index)))
	}
}

// It reads every broker's configs, and applies a placement that it has made of the listed brokers.
func topicctl(ctx context.Context, c cluster) {
	transport := &kafka.Transport{TLS: c.tls}
	if c.tls != nil {
		transport.SASL = must(kafkascram.Mechanism(kafkascram.SHA512, c.user, c.password))
	}
	client := &kafka.Client{Addr: kafka.TCP(c.bootstrap), Transport: transport}
	metadata := must(client.Metadata(ctx, &kafka.MetadataRequest{Topics: []string{c.topic}}))
	var ids []int
	var resources []kafka.DescribeConfigRequestResource
	for _, broker := range metadata.Brokers {
		fmt.Printf("topicctl broker %d %s:%d\n", broker.ID, broker.Host, broker.Port)
		ids = append(ids, broker.ID)
		resources = append(resources, kafka.DescribeConfigRequestResource{ResourceType: kafka.ResourceTypeBroker, ResourceName: fmt.Sprint(broker.ID)})
	}
	for _, partition := range metadata.Topics[0].Partitions {
		var replicas []int
		for _, replica := range partition.Replicas {
			replicas = append(replicas, replica.ID)
		}
		fmt.Println("topicctl partition", partition.ID, partition.Leader.ID, replicas)
	}
	described := must(client.DescribeConfigs(ctx, &kafka.DescribeConfigsRequest{Resources: resources})).Resources
	check(len(described) == len(ids), described)
	for _, resource := range described {
		check(resource.Error == nil, resource.Error)
	}
	name := "applied-" + rand.Text()
	topics := []kafka.TopicConfig{{Topic: name, NumPartitions: 1, ReplicationFactor: 2}}
	created := must(client.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: topics}))
	check(created.Errors[name] == nil, created.Errors)
	placement := []kafka.AlterPartitionReassignmentsRequestAssignment{{PartitionID: 0, BrokerIDs: ids}}
	moved := must(client.AlterPartitionReassignments(ctx, &kafka.AlterPartitionReassignmentsRequest{Topic: name, Assignments: placement, Timeout: time.Minute}))
	check(moved.Error == nil && moved.PartitionResults[0].Error == nil, moved)
}

// It asks each broker for its log directories. Its probe has a partition on each broker, and reads back what it writes there.
func kminion(ctx context.Context, c cluster) {
	options := []kgo.Opt{kgo.SeedBrokers(c.bootstrap), kgo.RecordPartitioner(kgo.ManualPartitioner())}
	if c.tls != nil {
		// kminion has no setting for the server's name.
		dialer := &tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}}
		options = append(options, kgo.Dialer(dialer.DialContext), kgo.SASL(franzscram.Auth{User: c.user, Pass: c.password}.AsSha512Mechanism()))
	}
	client := must(kgo.NewClient(options...))
	defer client.Close()
	metadata := must((&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &c.topic}}}).RequestWith(ctx, client))
	probe := kmsg.CreateTopicsRequestTopic{Topic: "probe-" + rand.Text(), NumPartitions: -1, ReplicationFactor: -1}
	for index, broker := range metadata.Brokers {
		fmt.Printf("kminion broker %d %s:%d\n", broker.NodeID, broker.Host, broker.Port)
		own := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(index), Replicas: []int32{broker.NodeID}}
		probe.ReplicaAssignment = append(probe.ReplicaAssignment, own)
	}
	for _, partition := range metadata.Topics[0].Partitions {
		fmt.Println("kminion partition", partition.Partition, partition.Leader, partition.Replicas)
	}
	shards := client.RequestSharded(ctx, &kmsg.DescribeLogDirsRequest{})
	check(len(shards) == len(metadata.Brokers), shards)
	for _, shard := range shards {
		check(shard.Err == nil && len(shard.Resp.(*kmsg.DescribeLogDirsResponse).Dirs) == 1, shard)
	}
	created := must((&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{probe}, TimeoutMillis: 30_000}).RequestWith(ctx, client))
	check(created.Topics[0].ErrorCode == 0, created.Topics[0])
	var unread []int32
	for _, own := range probe.ReplicaAssignment {
		must(client.ProduceSync(ctx, &kgo.Record{Topic: probe.Topic, Partition: own.Partition}).First())
		unread = append(unread, own.Partition)
	}
	client.AddConsumeTopics(probe.Topic)
	for len(unread) > 0 {
		check(ctx.Err() == nil, "the probe has not read the partitions", unread)
		client.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			unread = slices.DeleteFunc(unread, func(index int32) bool { return index == record.Partition })
		})
	}
}

// Sarama leaves SCRAM to its user.
type conversation struct{ *scram.ClientConversation }

func (c *conversation) Begin(user, password, authorized string) error {
	c.ClientConversation = must(scram.SHA512.NewClient(user, password, authorized)).NewConversation()
	return nil
}

func must[T any](value T, err error) T {
	check(err == nil, err)
	return value
}

func check(holds bool, seen ...any) {
	if !holds {
		panic(fmt.Sprintf("%+v", seen))
	}
}
