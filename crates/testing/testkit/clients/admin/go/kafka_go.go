// The scenarios of kafka-go.

package main

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"io"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
)

var kafkaGoScenarios = []func(*scene){
	kafkaGoCluster, kafkaGoTopics, kafkaGoConfigs, kafkaGoRecords, kafkaGoReassignments, kafkaGoElections,
	kafkaGoGroups, kafkaGoHeartbeats, kafkaGoTransactions, kafkaGoRules, kafkaGoUsers, kafkaGoQuotas,
}

func kafkaGoCluster(s *scene) {
	metadata := send(use(s.client.Metadata), kafka.MetadataRequest{})
	var addresses []string
	for _, node := range metadata.Brokers {
		addresses = append(addresses, address(node.Host, node.Port))
	}
	equal(sorted(addresses), sorted(s.bootstrap))
	equal(slices.Contains(metadata.Brokers, metadata.Controller), true)

	versions := send(use(s.client.ApiVersions), kafka.ApiVersionsRequest{})
	succeeds(versions.Error)
	shared := map[string]bool{}
	for _, api := range versions.ApiKeys {
		key := protocol.ApiKey(api.ApiKey)
		shared[api.ApiName] = api.MinVersion <= int(key.MaxVersion()) && int(key.MinVersion()) <= api.MaxVersion
	}
	equal([]bool{shared["Produce"], shared["Fetch"], shared["JoinGroup"], shared["EndTxn"]}, []bool{true, true, true, true})
}

func kafkaGoTopics(s *scene) {
	create := func(validateOnly bool) error {
		topic := kafka.TopicConfig{Topic: s.name, NumPartitions: 1, ReplicationFactor: brokerCount}
		request := kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{topic}, ValidateOnly: validateOnly}
		return send(use(s.client.CreateTopics), request).Errors[s.name]
	}
	succeeds(create(false))
	refused(create(true), kafka.TopicAlreadyExists)
	var replicas []int32
	soon(func() { replicas = s.partition().Replicas })
	equal(len(replicas), brokerCount)

	added := []int32{replicas[2], replicas[0], replicas[1]}
	growth := kafka.TopicPartitionsConfig{Name: s.name, Count: 2, TopicPartitionAssignments: []kafka.TopicPartitionAssignment{{BrokerIDs: added}}}
	succeeds(send(use(s.client.CreatePartitions), kafka.CreatePartitionsRequest{Topics: []kafka.TopicPartitionsConfig{growth}}).Errors[s.name])
	soon(func() { equal(s.replicas(), [][]int32{replicas, added}) })
	soon(func() {
		equal(len(only(send(s.client.Metadata, kafka.MetadataRequest{Topics: []string{s.name}}).Topics).Partitions), 2)
	})

	deletion := kafka.DeleteTopicsRequest{Topics: []string{s.name}}
	succeeds(send(use(s.client.DeleteTopics), deletion).Errors[s.name])
	refused(send(s.client.DeleteTopics, deletion).Errors[s.name], kafka.UnknownTopicOrPartition)
}

func kafkaGoConfigs(s *scene) {
	s.createTopic(1)
	replace := func(key, value string) error {
		resource := kafka.AlterConfigRequestResource{
			ResourceType: kafka.ResourceTypeTopic, ResourceName: s.name, Configs: []kafka.AlterConfigRequestConfig{{Name: key, Value: value}},
		}
		errors := send(use(s.client.AlterConfigs), kafka.AlterConfigsRequest{Resources: []kafka.AlterConfigRequestResource{resource}}).Errors
		return errors[kafka.AlterConfigsResponseResource{Type: int8(kafka.ResourceTypeTopic), Name: s.name}]
	}
	succeeds(replace("segment.ms", "60000"))
	succeeds(replace("retention.ms", "60000"))
	refused(replace("retention.ms", "soon"), kafka.InvalidConfiguration)
	soon(func() { equal(s.overrides(), map[string]string{"retention.ms": "60000"}) })

	change := kafka.IncrementalAlterConfigsRequestResource{
		ResourceType: kafka.ResourceTypeTopic, ResourceName: s.name,
		Configs: []kafka.IncrementalAlterConfigsRequestConfig{{Name: "cleanup.policy", Value: "compact", ConfigOperation: kafka.ConfigOperationAppend}},
	}
	request := kafka.IncrementalAlterConfigsRequest{Resources: []kafka.IncrementalAlterConfigsRequestResource{change}}
	succeeds(only(send(use(s.client.IncrementalAlterConfigs), request).Resources).Error)
	soon(func() {
		equal(s.overrides(), map[string]string{"retention.ms": "60000", "cleanup.policy": "delete,compact"})
	})

	wanted := kafka.DescribeConfigRequestResource{
		ResourceType: kafka.ResourceTypeTopic, ResourceName: s.name,
		ConfigNames: []string{"retention.ms"},
	}
	soon(func() {
		response := send(use(s.client.DescribeConfigs), kafka.DescribeConfigsRequest{Resources: []kafka.DescribeConfigRequestResource{wanted}})
		equal(only(only(response.Resources).ConfigEntries).ConfigValue, "60000")
	})
}

func kafkaGoRecords(s *scene) {
	s.createTopic(brokerCount)
	start := time.Now().Add(-time.Minute).Truncate(time.Millisecond)
	values := []string{"first", "second", "third"}
	for index, value := range values {
		response := send(use(s.client.Produce), kafka.ProduceRequest{
			Topic: s.name, RequiredAcks: kafka.RequireAll, Compression: kafka.Zstd,
			Records: record([]byte(value), start.Add(time.Duration(index)*time.Second)),
		})
		succeeds(response.Error)
		equal(response.BaseOffset, int64(index))
	}

	fetched := send(use(s.client.Fetch), kafka.FetchRequest{Topic: s.name, Offset: 1, MaxBytes: 1 << 20})
	succeeds(fetched.Error)
	equal(fetched.HighWatermark, 3)
	for _, value := range values[1:] {
		equal(string(must(io.ReadAll(must(fetched.Records.ReadRecord()).Value))), value)
	}
	refused(s.fetch(4, kafka.ReadUncommitted).Error, kafka.OffsetOutOfRange)

	queries := []kafka.OffsetRequest{kafka.FirstOffsetOf(0), kafka.LastOffsetOf(0), kafka.TimeOffsetOf(0, start.Add(time.Millisecond))}
	request := kafka.ListOffsetsRequest{Topics: map[string][]kafka.OffsetRequest{s.name: queries}}
	offsets := only(send(use(s.client.ListOffsets), request).Topics[s.name])
	succeeds(offsets.Error)
	_, foundByTime := offsets.Offsets[1]
	equal([]any{offsets.FirstOffset, offsets.LastOffset, foundByTime}, []any{int64(0), int64(3), true})
}

func kafkaGoReassignments(s *scene) {
	source, target, release := s.stallMoves()
	defer release()
	move := func(broker int32) error {
		response := send(use(s.client.AlterPartitionReassignments), kafka.AlterPartitionReassignmentsRequest{
			Topic: s.name, Timeout: patience, Assignments: []kafka.AlterPartitionReassignmentsRequestAssignment{{BrokerIDs: []int{int(broker)}}},
		})
		succeeds(response.Error)
		return only(response.PartitionResults).Error
	}
	moving := func() []kafka.ListPartitionReassignmentsResponsePartition {
		response := send(use(s.client.ListPartitionReassignments), kafka.ListPartitionReassignmentsRequest{
			Timeout: patience, Topics: map[string]kafka.ListPartitionReassignmentsRequestTopic{s.name: {PartitionIndexes: []int{0}}},
		})
		succeeds(response.Error)
		return response.Topics[s.name].Partitions
	}
	refused(move(999_999), kafka.InvalidReplicaAssignment)
	succeeds(move(target))
	soon(func() {
		status := only(moving())
		equal([][]int{status.AddingReplicas, status.RemovingReplicas}, [][]int{{int(target)}, {int(source)}})
	})
	release()
	soon(func() { equal(s.replicas(), [][]int32{{target}}) })
	soon(func() { equal(len(moving()), 0) })
}

func kafkaGoElections(s *scene) {
	preferred := s.moveLeader()
	elect := func() error {
		response := send(use(s.client.ElectLeaders), kafka.ElectLeadersRequest{Topic: s.name, Partitions: []int{0}, Timeout: patience})
		succeeds(response.Error)
		return only(response.PartitionResults).Error
	}
	succeeds(elect())
	soon(func() { equal(s.leader(), preferred) })
	refused(elect(), kafka.ElectionNotNeeded)
}

func kafkaGoGroups(s *scene) {
	s.createTopic(1)
	member := s.join(time.Minute)
	found := send(use(s.client.FindCoordinator), kafka.FindCoordinatorRequest{Key: s.name})
	succeeds(found.Error)

	described := only(send(use(s.client.DescribeGroups), kafka.DescribeGroupsRequest{GroupIDs: []string{s.name}}).Groups)
	equal([]string{described.GroupState, only(described.Members).ClientID}, []string{"Stable", "tester"})
	equal(only(described.Members).MemberAssignments.Topics, []kafka.GroupMemberTopic{{Topic: s.name, Partitions: []int{0}}})
	listed := func() []kafka.ListGroupsResponseGroup {
		response := send(use(s.client.ListGroups), kafka.ListGroupsRequest{})
		succeeds(response.Error)
		return slices.DeleteFunc(response.Groups, func(group kafka.ListGroupsResponseGroup) bool { return group.GroupID != s.name })
	}
	soon(func() { equal(only(listed()).Coordinator, found.Coordinator.NodeID) })

	succeeds(only(send(use(s.client.OffsetCommit), kafka.OffsetCommitRequest{
		GroupID: s.name, GenerationID: member.GenerationID, MemberID: member.MemberID, InstanceID: "instance",
		Topics: map[string][]kafka.OffsetCommit{s.name: {{Offset: 7, Metadata: "note"}}},
	}).Topics[s.name]).Error)
	partitions := map[string][]int{s.name: {0}}
	fetched := send(use(s.client.OffsetFetch), kafka.OffsetFetchRequest{GroupID: s.name, Topics: partitions})
	equal(only(fetched.Topics[s.name]), kafka.OffsetFetchPartition{CommittedOffset: 7, Metadata: "note"})
	equal(must(use(s.client.ConsumerOffsets)(context.Background(), kafka.TopicAndGroup{Topic: s.name, GroupId: s.name})), map[int]int64{0: 7})

	deleteOffset := func() error {
		response := send(use(s.client.OffsetDelete), kafka.OffsetDeleteRequest{GroupID: s.name, Topics: partitions})
		succeeds(response.Error)
		return only(response.Topics[s.name]).Error
	}
	deleteGroup := func() error {
		return send(use(s.client.DeleteGroups), kafka.DeleteGroupsRequest{GroupIDs: []string{s.name}}).Errors[s.name]
	}
	refused(deleteOffset(), kafka.GroupSubscribedToTopic)
	refused(deleteGroup(), kafka.NonEmptyGroup)
	leaving := []kafka.LeaveGroupRequestMember{{ID: member.MemberID, GroupInstanceID: "instance"}}
	succeeds(only(send(use(s.client.LeaveGroup), kafka.LeaveGroupRequest{GroupID: s.name, Members: leaving}).Members).Error)
	equal(s.groupState(), "Empty")
	succeeds(deleteOffset())
	equal(s.committed(), -1)
	succeeds(deleteGroup())
	equal(len(listed()), 0)
}

// kafka-go misreads the error code of a heartbeat's response, so only the member's survival shows that heartbeats arrive.
func kafkaGoHeartbeats(s *scene) {
	const shortestSession = 6 * time.Second
	member := s.join(shortestSession)
	// kafka-go does not route this call by itself.
	node := s.coordinator(kafka.CoordinatorKeyTypeConsumer)
	for end := time.Now().Add(shortestSession * 3 / 2); time.Now().Before(end); time.Sleep(500 * time.Millisecond) {
		send(use(s.client.Heartbeat), kafka.HeartbeatRequest{
			Addr:    kafka.TCP(address(node.Host, node.Port)),
			GroupID: s.name, GenerationID: int32(member.GenerationID), MemberID: member.MemberID, GroupInstanceID: "instance",
		})
	}
	equal(s.groupState(), "Stable")
	soon(func() { equal(s.groupState(), "Empty") })
}

func kafkaGoRules(s *scene) {
	principal := "User:" + s.name
	succeeds(only(send(use(s.client.CreateACLs), kafka.CreateACLsRequest{ACLs: []kafka.ACLEntry{{
		ResourceType: kafka.ResourceTypeTopic, ResourceName: s.name, ResourcePatternType: kafka.PatternTypeLiteral,
		Principal: principal, Host: "*", Operation: kafka.ACLOperationTypeRead, PermissionType: kafka.ACLPermissionTypeAllow,
	}}}).Errors))
	filter := kafka.ACLFilter{
		ResourceTypeFilter: kafka.ResourceTypeAny, ResourceNameFilter: s.name, ResourcePatternTypeFilter: kafka.PatternTypeAny,
		Operation: kafka.ACLOperationTypeAny, PermissionType: kafka.ACLPermissionTypeAny,
	}
	described := func() []kafka.ACLResource {
		response := send(use(s.client.DescribeACLs), kafka.DescribeACLsRequest{Filter: filter})
		succeeds(response.Error)
		return response.Resources
	}
	rule := kafka.ACLDescription{Principal: principal, Host: "*", Operation: kafka.ACLOperationTypeRead, PermissionType: kafka.ACLPermissionTypeAllow}
	soon(func() { equal(only(only(described()).ACLs), rule) })
	deleted := send(use(s.client.DeleteACLs), kafka.DeleteACLsRequest{Filters: []kafka.DeleteACLsFilter{kafka.DeleteACLsFilter(filter)}})
	equal(only(only(deleted.Results).MatchingACLs).Principal, principal)
	soon(func() { equal(len(described()), 0) })
}

func kafkaGoUsers(s *scene) {
	const mechanism, iterations = kafka.ScramMechanismSha256, 4096
	alter := func(request kafka.AlterUserScramCredentialsRequest) {
		succeeds(only(send(use(s.client.AlterUserScramCredentials), request).Results).Error)
	}
	described := func() kafka.DescribeUserScramCredentialsResponseResult {
		request := kafka.DescribeUserScramCredentialsRequest{Users: []kafka.UserScramCredentialsUser{{Name: s.name}}}
		return only(send(use(s.client.DescribeUserScramCredentials), request).Results)
	}
	salt := []byte("salt")
	alter(kafka.AlterUserScramCredentialsRequest{Upsertions: []kafka.UserScramCredentialsUpsertion{{
		Name: s.name, Mechanism: mechanism, Iterations: iterations, Salt: salt,
		SaltedPassword: must(pbkdf2.Key(sha256.New, "right", salt, iterations, sha256.Size)),
	}}})
	soon(func() {
		equal(only(described().CredentialInfos), kafka.DescribeUserScramCredentialsCredentialInfo{Mechanism: mechanism, Iterations: iterations})
	})
	soon(func() { succeeds(s.logIn("right")) })
	alter(kafka.AlterUserScramCredentialsRequest{Deletions: []kafka.UserScramCredentialsDeletion{{Name: s.name, Mechanism: mechanism}}})
	soon(func() { refused(described().Error, kafka.ResourceNotFound) })
	soon(func() { refused(s.logIn("right"), kafka.SASLAuthenticationFailed) })
}

func kafkaGoQuotas(s *scene) {
	alter := func(change kafka.AlterClientQuotaOps) error {
		return only(send(use(s.client.AlterClientQuotas), kafka.AlterClientQuotasRequest{Entries: []kafka.AlterClientQuotaEntry{{
			Entities: []kafka.AlterClientQuotaEntity{{EntityType: "client-id", EntityName: s.name}}, Ops: []kafka.AlterClientQuotaOps{change},
		}}}).Entries).Error
	}
	described := func() []kafka.DescribeClientQuotasResponseQuotas {
		response := send(use(s.client.DescribeClientQuotas), kafka.DescribeClientQuotasRequest{
			Components: []kafka.DescribeClientQuotasRequestComponent{{EntityType: "client-id", Match: s.name}},
		})
		succeeds(response.Error)
		return response.Entries
	}
	refused(alter(kafka.AlterClientQuotaOps{Key: "no_such_rate", Value: 1}), kafka.InvalidRequest)
	succeeds(alter(kafka.AlterClientQuotaOps{Key: "producer_byte_rate", Value: 5000}))
	soon(func() {
		equal(only(only(described()).Values), kafka.DescribeClientQuotasValue{Key: "producer_byte_rate", Value: 5000})
	})
	succeeds(alter(kafka.AlterClientQuotaOps{Key: "producer_byte_rate", Remove: true}))
	soon(func() { equal(len(described()), 0) })
}
