// The transactions of kafka-go, which offers only their single requests.

package main

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
)

// Commits one transaction and aborts the next. Each has one record and one offset.
func kafkaGoTransactions(s *scene) {
	s.createTopic(brokerCount)
	s.awaitGroupCoordinator()
	producer := s.initProducer()
	id, epoch := producer.ProducerID, producer.ProducerEpoch
	for index, transaction := range []struct {
		commits               bool
		start, offset, before int64
	}{{commits: true, start: 0, offset: 7, before: -1}, {commits: false, start: 2, offset: 8, before: 7}} {
		succeeds(only(send(use(s.client.AddPartitionsToTxn), kafka.AddPartitionsToTxnRequest{
			TransactionalID: s.name, ProducerID: id, ProducerEpoch: epoch, Topics: map[string][]kafka.AddPartitionToTxn{s.name: {{}}},
		}).Topics[s.name]).Error)
		produced := send(use(s.client.RawProduce), kafka.RawProduceRequest{
			Topic: s.name, RequiredAcks: kafka.RequireAll, TransactionalID: s.name, RawRecords: transactionalBatch(producer, uint32(index)),
		})
		succeeds(produced.Error)
		equal(produced.BaseOffset, transaction.start)
		succeeds(send(use(s.client.AddOffsetsToTxn), kafka.AddOffsetsToTxnRequest{
			TransactionalID: s.name, ProducerID: id, ProducerEpoch: epoch, GroupID: s.name,
		}).Error)
		succeeds(only(send(use(s.client.TxnOffsetCommit), kafka.TxnOffsetCommitRequest{
			TransactionalID: s.name, ProducerID: id, ProducerEpoch: epoch, GroupID: s.name, GenerationID: -1,
			Topics: map[string][]kafka.TxnOffsetCommit{s.name: {{Offset: transaction.offset}}},
		}).Topics[s.name]).Error)
		equal([]int64{s.fetch(0, kafka.ReadCommitted).LastStableOffset, s.committed()}, []int64{transaction.start, transaction.before})

		succeeds(send(use(s.client.EndTxn), kafka.EndTxnRequest{
			TransactionalID: s.name, ProducerID: id, ProducerEpoch: epoch, Committed: transaction.commits,
		}).Error)
		state := map[bool]string{true: "CompleteCommit", false: "CompleteAbort"}[transaction.commits]
		soon(func() { equal(must(s.admin.DescribeTransactions([]string{s.name}))[s.name].TransactionState, state) })
		soon(func() {
			equal([]int64{s.fetch(0, kafka.ReadCommitted).LastStableOffset, s.committed()}, []int64{transaction.start + 2, 7})
		})
	}
}

// initProducer gets a producer id. It leaves the request's id and epoch at 0, as kafka-go's users do.
func (s *scene) initProducer() kafka.ProducerSession {
	s.coordinator(kafka.CoordinatorKeyTypeTransaction)
	var response *kafka.InitProducerIDResponse
	// Only the refusals of a coordinator that is still starting are repeated.
	soon(func() {
		response = send(use(s.client.InitProducerID), kafka.InitProducerIDRequest{TransactionalID: s.name, TransactionTimeoutMs: 60_000})
		equal(isOneOf(response.Error, kafka.GroupLoadInProgress, kafka.NotCoordinatorForGroup), false)
	})
	succeeds(response.Error)
	return *response.Producer
}

// transactionalBatch encodes one record of a transaction. kafka-go's encoder cannot set the producer, so the header is patched.
func transactionalBatch(producer kafka.ProducerSession, sequence uint32) protocol.RawRecordSet {
	// Positions in a batch's header, which follows four bytes of length.
	const crcAt, attributesAt, producerIDAt, epochAt, sequenceAt = 17, 21, 43, 51, 53
	var encoded bytes.Buffer
	set := protocol.RecordSet{Version: 2, Attributes: protocol.Transactional, Records: record([]byte("value"), time.Now())}
	must(set.WriteTo(&encoded))
	batch := encoded.Bytes()[4:]
	binary.BigEndian.PutUint64(batch[producerIDAt:], uint64(producer.ProducerID))
	binary.BigEndian.PutUint16(batch[epochAt:], uint16(producer.ProducerEpoch))
	binary.BigEndian.PutUint32(batch[sequenceAt:], sequence)
	binary.BigEndian.PutUint32(batch[crcAt:], crc32.Checksum(batch[attributesAt:], crc32.MakeTable(crc32.Castagnoli)))
	return protocol.RawRecordSet{Reader: &encoded}
}
