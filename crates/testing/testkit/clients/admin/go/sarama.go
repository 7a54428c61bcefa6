// The scenarios of Sarama.

package main

import (
	"slices"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
)

var saramaScenarios = []func(*scene){
	saramaOffsets, saramaCluster, saramaTopics, saramaConfigs, saramaRecords, saramaReassignments, saramaElections,
	saramaGroups, saramaTransactions, saramaRules, saramaUsers, saramaQuotas, saramaFeatures,
}

func saramaCluster(s *scene) {
	nodes, controllerID, err := use(s.admin.DescribeCluster)()
	succeeds(err)
	var addresses []string
	var ids []int32
	for _, node := range nodes {
		addresses, ids = append(addresses, node.Addr()), append(ids, node.ID())
	}
	equal(sorted(addresses), sorted(s.bootstrap))
	equal(slices.Contains(ids, controllerID), true)
	controller := must(use(s.admin.Controller)())
	equal(slices.Contains(addresses, controller.Addr()), true)

	succeeds(use(s.admin.Close)())
	_, err = s.admin.Controller()
	refused(err, sarama.ErrClosedClient)
}

func saramaTopics(s *scene) {
	detail := sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: brokerCount, ConfigEntries: map[string]*string{"retention.ms": new("60000")}}
	succeeds(use(s.admin.CreateTopic)(s.name, &detail, true))
	succeeds(s.admin.CreateTopic(s.name, &detail, false))
	refused(s.admin.CreateTopic(s.name, &detail, false), sarama.ErrTopicAlreadyExists)
	var replicas []int32
	soon(func() {
		listed := must(use(s.admin.ListTopics)())[s.name]
		equal([]int{int(listed.NumPartitions), int(listed.ReplicationFactor)}, []int{1, brokerCount})
		equal(*listed.ConfigEntries["retention.ms"], "60000")
		replicas = listed.ReplicaAssignment[0]
		equal(only(only(must(use(s.admin.DescribeTopics)([]string{s.name}))).Partitions).Replicas, replicas)
	})

	added := []int32{replicas[2], replicas[0], replicas[1]}
	succeeds(use(s.admin.CreatePartitions)(s.name, 9, nil, true))
	succeeds(s.admin.CreatePartitions(s.name, 2, [][]int32{added}, false))
	soon(func() { equal(s.replicas(), [][]int32{replicas, added}) })

	succeeds(use(s.admin.DeleteTopic)(s.name))
	soon(func() { equal(s.topic().Err, sarama.ErrUnknownTopicOrPartition) })
}

func saramaConfigs(s *scene) {
	s.createTopic(1)
	for _, key := range []string{"segment.ms", "retention.ms"} {
		succeeds(use(s.admin.AlterConfig)(sarama.TopicResource, s.name, map[string]*string{key: new("60000")}, false))
		soon(func() { equal(s.overrides(), map[string]string{key: "60000"}) })
	}
	change := func(key string, operation sarama.IncrementalAlterConfigsOperation, value string) error {
		entries := map[string]sarama.IncrementalAlterConfigsEntry{key: {Operation: operation, Value: &value}}
		return use(s.admin.IncrementalAlterConfig)(sarama.TopicResource, s.name, entries, false)
	}
	refused(change("retention.ms", sarama.IncrementalAlterConfigsOperationSet, "soon"), sarama.ErrInvalidConfig)
	succeeds(change("cleanup.policy", sarama.IncrementalAlterConfigsOperationAppend, "compact"))
	soon(func() {
		equal(s.overrides(), map[string]string{"retention.ms": "60000", "cleanup.policy": "delete,compact"})
	})

	resource := sarama.ConfigResource{Type: sarama.TopicResource, Name: s.name, ConfigNames: []string{"retention.ms"}}
	soon(func() {
		equal(only(must(use(s.admin.DescribeConfig)(resource))).Value, "60000")
		options := sarama.DescribeConfigsOptions{IncludeSynonyms: true, IncludeDocumentation: true}
		entry := only(only(must(use(s.admin.DescribeConfigs)([]*sarama.ConfigResource{&resource}, options))).Configs)
		equal(*entry.Synonyms[0], sarama.ConfigSynonym{ConfigName: "retention.ms", ConfigValue: "60000", Source: sarama.SourceTopic})
		equal(*entry.Documentation != "", true)
	})
}

func saramaRecords(s *scene) {
	const valueBytes = 1000
	s.createTopic(brokerCount)
	start := time.Now().Add(-time.Minute)
	for index := range 3 {
		s.produce(make([]byte, valueBytes), start.Add(time.Duration(index)*time.Second))
	}
	offset := func(query int64) int64 {
		result := must(use(s.admin.ListOffsets)(map[string]map[int32]int64{s.name: {0: query}}, nil))[s.name][0]
		refused(result.Err, sarama.ErrNoError)
		return result.Offset
	}
	equal([]int64{offset(sarama.OffsetOldest), offset(start.UnixMilli() + 1), offset(sarama.OffsetNewest)}, []int64{0, 1, 3})

	nodes, _, err := s.admin.DescribeCluster()
	succeeds(err)
	var ids []int32
	for _, node := range nodes {
		ids = append(ids, node.ID())
	}
	soon(func() {
		fullReplicas := 0
		for _, directories := range must(use(s.admin.DescribeLogDirs)(ids)) {
			for _, directory := range directories {
				for _, topic := range directory.Topics {
					if topic.Topic == s.name && only(topic.Partitions).Size > 3*valueBytes {
						fullReplicas++
					}
				}
			}
		}
		equal(fullReplicas, brokerCount)
	})

	succeeds(use(s.admin.DeleteRecords)(s.name, map[int32]int64{0: 2}))
	equal(offset(sarama.OffsetOldest), 2)
	refused(s.admin.DeleteRecords(s.name, map[int32]int64{0: 4}), sarama.ErrOffsetOutOfRange)
}

func saramaReassignments(s *scene) {
	source, target, release := s.stallMoves()
	defer release()
	move := use(s.admin.AlterPartitionReassignments)
	moving := func() *sarama.PartitionReplicaReassignmentsStatus {
		return must(use(s.admin.ListPartitionReassignments)(s.name, []int32{0}))[s.name][0]
	}
	refused(move(s.name, [][]int32{{999_999}}), sarama.ErrInvalidReplicaAssignment)
	succeeds(move(s.name, [][]int32{{target}}))
	soon(func() {
		equal(moving(), &sarama.PartitionReplicaReassignmentsStatus{
			Replicas: []int32{target, source}, AddingReplicas: []int32{target}, RemovingReplicas: []int32{source},
		})
	})
	release()
	soon(func() { equal(s.replicas(), [][]int32{{target}}) })
	soon(func() { equal(moving(), nil) })
}

func saramaElections(s *scene) {
	preferred := s.moveLeader()
	elect := func(kind sarama.ElectionType) sarama.KError {
		return must(use(s.admin.ElectLeaders)(kind, map[string][]int32{s.name: {0}}))[s.name][0].ErrorCode
	}
	equal(elect(sarama.UncleanElection), sarama.ErrElectionNotNeeded)
	equal(elect(sarama.PreferredElection), sarama.ErrNoError)
	soon(func() { equal(s.leader(), preferred) })
}

func saramaOffsets(s *scene) {
	s.createTopic(1)
	offsets := map[string]map[int32]sarama.OffsetAndMetadata{s.name: {0: {Offset: 7, Metadata: "note", LeaderEpoch: -1}}}
	equal(must(use(s.admin.AlterConsumerGroupOffsets)(s.name, offsets, nil)).Errors[s.name][0], sarama.ErrNoError)
	expected := &sarama.OffsetFetchResponseBlock{Offset: 7, Metadata: "note", LeaderEpoch: -1}
	equal(must(use(s.admin.ListConsumerGroupOffsets)(s.name, nil)).GetBlock(s.name, 0), expected)

	partitions, other := map[string][]int32{s.name: {0}}, s.name+"-other"
	soon(func() {
		groups := must(use(s.admin.ListConsumerGroupOffsetsBatch)(map[string]map[string][]int32{s.name: partitions, other: partitions}))
		equal(groups[s.name].Blocks[s.name][0], expected)
		equal(groups[other].Blocks[s.name][0].Offset, -1)
	})
	succeeds(use(s.admin.DeleteConsumerGroupOffset)(s.name, s.name, 0))
	equal(s.committed(), -1)
}

func saramaGroups(s *scene) {
	s.createTopic(1)
	member := s.join(time.Minute)
	node := s.coordinator(kafka.CoordinatorKeyTypeConsumer)
	equal(must(use(s.admin.Coordinator)(s.name)).Addr(), address(node.Host, node.Port))
	soon(func() { equal(must(use(s.admin.ListConsumerGroups)())[s.name], "consumer") })
	described := func() *sarama.GroupDescription {
		return only(must(use(s.admin.DescribeConsumerGroups)([]string{s.name})))
	}
	group := described()
	equal([]string{group.State, group.Protocol, *group.Members[member.MemberID].GroupInstanceId}, []string{"Stable", "range", "instance"})
	equal(must(group.Members[member.MemberID].GetMemberAssignment()).Topics, map[string][]int32{s.name: {0}})

	refused(use(s.admin.DeleteConsumerGroup)(s.name), sarama.ErrNonEmptyGroup)
	removed := must(use(s.admin.RemoveMemberFromConsumerGroup)(s.name, []string{"instance", "stranger"})).Members
	equal([]sarama.KError{removed[0].Err, removed[1].Err}, []sarama.KError{sarama.ErrNoError, sarama.ErrUnknownMemberId})
	equal(described().State, "Empty")
	succeeds(s.admin.DeleteConsumerGroup(s.name))
	equal(must(s.admin.ListConsumerGroups())[s.name], "")
}

func saramaTransactions(s *scene) {
	s.createTopic(brokerCount)
	config := sarama.NewConfig()
	config.Version, config.Net.MaxOpenRequests = sarama.MaxVersion, 1
	config.Producer.Idempotent, config.Producer.RequiredAcks, config.Producer.Return.Successes = true, sarama.WaitForAll, true
	config.Producer.Transaction.ID = s.name
	producer := must(sarama.NewSyncProducer(s.bootstrap, config))
	defer producer.Close()
	succeeds(producer.BeginTxn())
	succeeds(producer.SendMessages([]*sarama.ProducerMessage{{Topic: s.name, Value: sarama.StringEncoder("value")}}))

	described := func() sarama.TransactionState {
		return must(use(s.admin.DescribeTransactions)([]string{s.name}))[s.name]
	}
	open := described()
	equal([]any{open.TransactionState, open.TransactionTimeout}, []any{"Ongoing", config.Producer.Transaction.Timeout})
	equal(open.Topics, []sarama.DescribeTransactionsResponseTopic{{Topic: s.name, Partitions: []int32{0}}})
	ongoing := func() []sarama.ListTransactionsResponseTransactionState {
		return must(use(s.admin.ListTransactions)([]string{"Ongoing"}, []int64{open.ProducerID}, -1))
	}
	soon(func() { equal(only(ongoing()).TransactionalID, s.name) })
	writer := func() []int64 {
		state := only(must(use(s.admin.DescribeProducers)(map[string][]int32{s.name: {0}}))[s.name][0].ActiveProducers)
		return []int64{state.ProducerID, state.CurrentTxnStartOffset}
	}
	equal(writer(), []int64{open.ProducerID, 0})

	succeeds(producer.CommitTxn())
	soon(func() { equal(described().TransactionState, "CompleteCommit") })
	equal(writer(), []int64{open.ProducerID, -1})
	equal(len(ongoing()), 0)
}

func saramaRules(s *scene) {
	resource := sarama.Resource{ResourceType: sarama.AclResourceGroup, ResourceName: s.name, ResourcePatternType: sarama.AclPatternPrefixed}
	allow := sarama.Acl{Principal: "User:" + s.name, Host: "*", Operation: sarama.AclOperationRead, PermissionType: sarama.AclPermissionAllow}
	deny := sarama.Acl{Principal: "User:" + s.name, Host: "192.0.2.1", Operation: sarama.AclOperationAll, PermissionType: sarama.AclPermissionDeny}
	succeeds(use(s.admin.CreateACL)(resource, allow))
	succeeds(use(s.admin.CreateACLs)([]*sarama.ResourceAcls{{Resource: resource, Acls: []*sarama.Acl{&deny}}}))
	for _, rule := range []sarama.Acl{allow, deny} {
		filter := sarama.AclFilter{
			ResourceType: sarama.AclResourceAny, ResourceName: &s.name, ResourcePatternTypeFilter: sarama.AclPatternAny,
			Operation: sarama.AclOperationAny, PermissionType: rule.PermissionType,
		}
		soon(func() {
			equal(must(use(s.admin.ListAcls)(filter)), []sarama.ResourceAcls{{Resource: resource, Acls: []*sarama.Acl{&rule}}})
		})
		equal(only(must(use(s.admin.DeleteACL)(filter, false))).Acl, rule)
		soon(func() { equal(len(must(s.admin.ListAcls(filter))), 0) })
	}
}

func saramaUsers(s *scene) {
	const mechanism, iterations = sarama.SCRAM_MECHANISM_SHA_256, 4096
	described := func() *sarama.DescribeUserScramCredentialsResult {
		return only(must(use(s.admin.DescribeUserScramCredentials)([]string{s.name})))
	}
	equal(only(must(use(s.admin.UpsertUserScramCredentials)([]sarama.AlterUserScramCredentialsUpsert{{
		Name: s.name, Mechanism: mechanism, Iterations: iterations, Salt: []byte("salt"), Password: []byte("right"),
	}}))).ErrorCode, sarama.ErrNoError)
	soon(func() {
		equal(*only(described().CredentialInfos), sarama.UserScramCredentialsResponseInfo{Mechanism: mechanism, Iterations: iterations})
	})
	soon(func() { succeeds(s.logIn("right")) })
	deletion := []sarama.AlterUserScramCredentialsDelete{{Name: s.name, Mechanism: mechanism}}
	equal(only(must(use(s.admin.DeleteUserScramCredentials)(deletion))).ErrorCode, sarama.ErrNoError)
	soon(func() { equal(int(described().ErrorCode), int(kafka.ResourceNotFound)) })
	soon(func() { refused(s.logIn("right"), kafka.SASLAuthenticationFailed) })
}

func saramaQuotas(s *scene) {
	entity := []sarama.QuotaEntityComponent{{EntityType: sarama.QuotaEntityUser, MatchType: sarama.QuotaMatchExact, Name: s.name}}
	described := func() []sarama.DescribeClientQuotasEntry {
		filter := []sarama.QuotaFilterComponent{{EntityType: sarama.QuotaEntityUser, MatchType: sarama.QuotaMatchExact, Match: s.name}}
		return must(use(s.admin.DescribeClientQuotas)(filter, true))
	}
	alter := use(s.admin.AlterClientQuotas)
	succeeds(alter(entity, sarama.ClientQuotasOp{Key: "producer_byte_rate", Value: 5000}, true))
	succeeds(alter(entity, sarama.ClientQuotasOp{Key: "consumer_byte_rate", Value: 6000}, false))
	soon(func() {
		equal(only(described()), sarama.DescribeClientQuotasEntry{Entity: entity, Values: map[string]float64{"consumer_byte_rate": 6000}})
	})
	succeeds(alter(entity, sarama.ClientQuotasOp{Key: "consumer_byte_rate", Remove: true}, false))
	soon(func() { equal(len(described()), 0) })
}

// Raises a level that the caller has lowered. Apache Kafka ignores the flag with which Sarama asks to lower one.
func saramaFeatures(s *scene) {
	const feature = "group.version"
	update := func(level int16) error {
		results, err := use(s.admin.UpdateFeatures)([]sarama.FeatureUpdate{{Feature: feature, MaxVersionLevel: level}})
		if err == nil && only(results).ErrorCode != sarama.ErrNoError {
			return only(results).ErrorCode
		}
		return err
	}
	level := func() int16 {
		request := sarama.ApiVersionsRequest{Version: 3, ClientSoftwareName: "tester", ClientSoftwareVersion: "1"}
		for _, finalized := range must(must(s.admin.Controller()).ApiVersions(&request)).FinalizedFeatures {
			if finalized.Name == feature {
				return finalized.MaxVersionLevel
			}
		}
		return 0
	}
	const invalidUpdateVersion = sarama.KError(95)
	soon(func() { equal(level(), 0) })
	refused(update(99), invalidUpdateVersion)
	succeeds(update(1))
	soon(func() { equal(level(), 1) })
	refused(update(0), invalidUpdateVersion)
}
