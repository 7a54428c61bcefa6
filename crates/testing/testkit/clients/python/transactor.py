"""Runs transactions with librdkafka step by step, as standard input says."""

import sys
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

# Seconds after which an answer that did not come is an error.
PATIENCE = 60

# Errors of a question for committed offsets that end by themselves.
PASSING = {
    KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_NOT_AVAILABLE, KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
    KafkaError.UNSTABLE_OFFSET_COMMIT, KafkaError._TRANSPORT, KafkaError._WAIT_COORD,
}


class Transactor:
    def __init__(self, bootstrap, name):
        config = {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 500, "log_level": 2}
        # As docs/reference/compatibility.md advises.
        self.producer = Producer({**config, "transactional.id": name, "metadata.recovery.strategy": "none"})
        self.producer.init_transactions(PATIENCE)
        self.consumer = Consumer({
            **config,
            "group.id": name,
            "group.instance.id": name,
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
            "isolation.level": "read_committed",
        })
        # Behind the records that this transaction has read.
        self.positions = {}
        self.must_abort = False

    def run(self, topic):
        self.consumer.subscribe([topic], on_revoke=self.revoked)
        self.producer.begin_transaction()
        steps = {"send": self.send, "poll": self.poll, "commit": lambda: self.end(True), "abort": lambda: self.end(False)}
        for line in sys.stdin:
            step, *arguments = line.rstrip("\n").split(" ", 3)
            steps[step](*arguments)
        self.consumer.close()

    def revoked(self, _consumer, _partitions):
        # What was read before would be read again after the next assignment.
        self.must_abort |= bool(self.positions)

    def send(self, topic, partition, text):
        try:
            self.producer.produce(topic, partition=int(partition), value=text)
        except KafkaException as failure:
            self.doom(failure)

    def poll(self):
        self.producer.flush(PATIENCE)
        for count in range(100):
            message = self.consumer.poll(0 if count else 0.05)
            if message is None:
                break
            if message.error():
                print("fetching:", message.error(), file=sys.stderr)
                continue
            print("got", message.topic(), message.partition(), message.offset(), message.value().decode())
            self.positions[message.topic(), message.partition()] = message.offset() + 1
        print("polled", flush=True)

    def end(self, commit):
        # Also before an abort, which must then take back records and offsets that are stored.
        self.producer.flush(PATIENCE)
        if self.positions:
            offsets = [TopicPartition(*place, offset) for place, offset in self.positions.items()]
            self.attempt(self.producer.send_offsets_to_transaction, offsets, self.consumer.consumer_group_metadata())
        if commit:
            self.attempt(self.producer.commit_transaction)
        if commit and not self.must_abort:
            print("committed", flush=True)
        else:
            self.producer.abort_transaction(PATIENCE)
            self.rewind()
            print("aborted", flush=True)
        self.positions.clear()
        self.must_abort = False
        self.producer.begin_transaction()

    def attempt(self, call, *arguments):
        while not self.must_abort:
            try:
                return call(*arguments, PATIENCE)
            except KafkaException as failure:
                if failure.args[0].txn_requires_abort():
                    self.doom(failure)
                elif not failure.args[0].retriable():
                    raise

    def doom(self, failure):
        print("aborting after", failure, file=sys.stderr)
        self.must_abort = True

    def rewind(self):
        read = [one for one in self.consumer.assignment() if (one.topic, one.partition) in self.positions]
        for position in self.committed(read) if read else []:
            self.consumer.seek(TopicPartition(position.topic, position.partition, max(position.offset, 0)))

    def committed(self, partitions):
        """librdkafka leaves it to its caller to ask again when the coordinator has moved."""
        deadline = time.monotonic() + PATIENCE
        while True:
            try:
                positions = self.consumer.committed(partitions, PATIENCE)
                for position in positions:
                    if position.error:
                        raise KafkaException(position.error)
                return positions
            except KafkaException as failure:
                if failure.args[0].code() not in PASSING or time.monotonic() > deadline:
                    raise
                time.sleep(0.1)
