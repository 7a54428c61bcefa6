// The state that scenarios of both libraries prepare and observe.

package main

import (
	"context"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl/scram"
)

const brokerCount = 3

type addresses struct {
	bootstrap []string
	login     string
	broker    string
}

// The cluster, and a new name for the topic, group, user or transactional id of one scenario.
type scene struct {
	addresses
	name      string
	admin     sarama.TransactionClusterAdmin
	client    *kafka.Client
	transport *kafka.Transport
}

func newScene(name string, cluster addresses) *scene {
	config := sarama.NewConfig()
	config.Version = sarama.MaxVersion
	admin := must(sarama.NewClusterAdmin(cluster.bootstrap, config)).(sarama.TransactionClusterAdmin)
	// kafka-go answers Metadata from its cache, and routes by it.
	transport := &kafka.Transport{ClientID: "tester", MetadataTTL: 200 * time.Millisecond}
	client := &kafka.Client{Addr: kafka.TCP(cluster.bootstrap...), Timeout: patience, Transport: transport}
	return &scene{cluster, name, admin, client, transport}
}

func (s *scene) close() {
	s.transport.CloseIdleConnections()
	// One scenario has closed it already.
	_ = s.admin.Close()
}

// send makes a call of kafka-go that must get a response.
func send[Request, Response any](method func(context.Context, *Request) (*Response, error), request Request) *Response {
	return must(method(context.Background(), &request))
}

func address(host string, port int) string {
	return net.JoinHostPort(host, strconv.Itoa(port))
}

func sorted[T int32 | string](list []T) []T {
	return slices.Sorted(slices.Values(list))
}

// createTopic creates the topic with one partition, and waits until its leader serves it.
func (s *scene) createTopic(replicas int16) {
	succeeds(s.admin.CreateTopic(s.name, &sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: replicas}, false))
	soon(func() { equal(s.fetch(0, kafka.ReadUncommitted).Error, nil) })
}

func (s *scene) topic() *sarama.TopicMetadata {
	return only(must(s.admin.DescribeTopics([]string{s.name})))
}

func (s *scene) partition() *sarama.PartitionMetadata {
	return only(s.topic().Partitions)
}

// leader asks a broker, because a gateway names itself as every leader.
func (s *scene) leader() int32 {
	connection := must(kafka.Dial("tcp", s.broker))
	defer connection.Close()
	return int32(only(must(connection.ReadPartitions(s.name))).Leader.ID)
}

// replicas lists the replicas of each partition in order.
func (s *scene) replicas() [][]int32 {
	partitions := s.topic().Partitions
	lists := make([][]int32, len(partitions))
	for _, partition := range partitions {
		lists[partition.ID] = partition.Replicas
	}
	return lists
}

// overrides returns the configs that are set on the topic itself.
func (s *scene) overrides() map[string]string {
	found := map[string]string{}
	for _, entry := range must(s.admin.DescribeConfig(sarama.ConfigResource{Type: sarama.TopicResource, Name: s.name})) {
		if entry.Source == sarama.SourceTopic {
			found[entry.Name] = entry.Value
		}
	}
	return found
}

func record(value []byte, at time.Time) kafka.RecordReader {
	return kafka.NewRecordReader(kafka.Record{Time: at, Value: kafka.NewBytes(value)})
}

func (s *scene) produce(value []byte, at time.Time) {
	succeeds(send(s.client.Produce, kafka.ProduceRequest{Topic: s.name, RequiredAcks: kafka.RequireAll, Records: record(value, at)}).Error)
}

func (s *scene) fetch(offset int64, isolation kafka.IsolationLevel) *kafka.FetchResponse {
	return send(s.client.Fetch, kafka.FetchRequest{
		Topic: s.name, Offset: offset, MaxBytes: 1 << 20, MaxWait: 10 * time.Millisecond, IsolationLevel: isolation,
	})
}

// stallMoves creates the topic with one replica, and throttles replication so that a new replica cannot catch up.
// It returns that replica's broker, another broker, and the function that lifts the throttle.
func (s *scene) stallMoves() (source, target int32, release func()) {
	// A client of a gateway learns the brokers' ids only from replica lists.
	everywhere := *s
	everywhere.name += "-everywhere"
	everywhere.createTopic(brokerCount)
	s.createTopic(1)
	var brokers []int32
	soon(func() { brokers, source = everywhere.partition().Replicas, only(s.partition().Replicas) })
	target = slices.DeleteFunc(brokers, func(id int32) bool { return id == source })[0]

	// A throttle lets the first batches pass.
	for range 8 {
		s.produce(make([]byte, 900_000), time.Now())
	}
	change := func(kind sarama.ConfigResourceType, name, suffix string, operation sarama.IncrementalAlterConfigsOperation, value string) {
		entry := sarama.IncrementalAlterConfigsEntry{Operation: operation, Value: &value}
		succeeds(s.admin.IncrementalAlterConfig(kind, name, map[string]sarama.IncrementalAlterConfigsEntry{
			"leader.replication.throttled." + suffix: entry, "follower.replication.throttled." + suffix: entry,
		}, false))
	}
	change(sarama.TopicResource, s.name, "replicas", sarama.IncrementalAlterConfigsOperationSet, "*")
	change(sarama.BrokerResource, "", "rate", sarama.IncrementalAlterConfigsOperationSet, "100000")
	return source, target, func() { change(sarama.BrokerResource, "", "rate", sarama.IncrementalAlterConfigsOperationDelete, "") }
}

// moveLeader creates the topic and reorders its replicas, so that the leader is not the preferred one. It returns the preferred one.
func (s *scene) moveLeader() int32 {
	s.createTopic(brokerCount)
	var replicas []int32
	soon(func() { replicas = s.partition().Replicas })
	slices.Reverse(replicas)
	succeeds(s.admin.AlterPartitionReassignments(s.name, [][]int32{replicas}))
	soon(func() { equal(s.partition().Replicas, replicas) })
	soon(func() { equal(s.leader(), replicas[brokerCount-1]) })
	return replicas[0]
}

// coordinator waits until the name has a coordinator, and returns it.
func (s *scene) coordinator(kind kafka.CoordinatorKeyType) (node *kafka.FindCoordinatorResponseCoordinator) {
	soon(func() {
		response := send(s.client.FindCoordinator, kafka.FindCoordinatorRequest{Key: s.name, KeyType: kind})
		succeeds(response.Error)
		node = response.Coordinator
	})
	return node
}

// awaitGroupCoordinator waits until the group's coordinator has loaded its log. kafka-go leaves that to its caller.
func (s *scene) awaitGroupCoordinator() {
	s.coordinator(kafka.CoordinatorKeyTypeConsumer)
	soon(func() { s.committed() })
}

func (s *scene) groupState() string {
	return only(must(s.admin.DescribeConsumerGroups([]string{s.name}))).State
}

// committed returns the group's offset of partition 0, or -1.
func (s *scene) committed() int64 {
	response := send(s.client.OffsetFetch, kafka.OffsetFetchRequest{GroupID: s.name, Topics: map[string][]int{s.name: {0}}})
	succeeds(response.Error)
	partition := only(response.Topics[s.name])
	succeeds(partition.Error)
	return partition.CommittedOffset
}

// join makes the static member "instance" the group's only member, and assigns it partition 0.
func (s *scene) join(session time.Duration) *kafka.JoinGroupResponse {
	s.awaitGroupCoordinator()
	joined := send(use(s.client.JoinGroup), kafka.JoinGroupRequest{
		GroupID: s.name, GroupInstanceID: "instance", SessionTimeout: session, RebalanceTimeout: time.Minute, ProtocolType: "consumer",
		Protocols: []kafka.GroupProtocol{{Name: "range", Metadata: kafka.GroupProtocolSubscription{Topics: []string{s.name}}}},
	})
	succeeds(joined.Error)
	equal([]string{joined.LeaderID, only(joined.Members).ID}, []string{joined.MemberID, joined.MemberID})
	assignment := kafka.GroupProtocolAssignment{AssignedPartitions: map[string][]int{s.name: {0}}}
	synced := send(use(s.client.SyncGroup), kafka.SyncGroupRequest{
		GroupID: s.name, GenerationID: joined.GenerationID, MemberID: joined.MemberID, GroupInstanceID: "instance",
		ProtocolType: "consumer", ProtocolName: "range",
		Assignments: []kafka.SyncGroupRequestAssignment{{MemberID: joined.MemberID, Assignment: assignment}},
	})
	succeeds(synced.Error)
	equal(synced.Assignment.AssignedPartitions, assignment.AssignedPartitions)
	return joined
}

// logIn logs the user in with SCRAM-SHA-256.
func (s *scene) logIn(password string) error {
	dialer := kafka.Dialer{Timeout: patience, SASLMechanism: must(scram.Mechanism(scram.SHA256, s.name, password))}
	connection, err := dialer.Dial("tcp", s.login)
	if err != nil {
		return err
	}
	return connection.Close()
}
