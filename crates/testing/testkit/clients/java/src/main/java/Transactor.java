import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Runs transactions step by step, as standard input says. */
final class Transactor {
    private final KafkaProducer<String, String> producer;
    private final KafkaConsumer<String, String> consumer;
    /** Behind the records that this transaction has read. */
    private final Map<TopicPartition, OffsetAndMetadata> positions = new HashMap<>();
    private boolean mustAbort;

    Transactor(String bootstrap, String id) {
        producer = new KafkaProducer<>(
            Map.of("bootstrap.servers", bootstrap, "transactional.id", id), new StringSerializer(), new StringSerializer());
        consumer = new KafkaConsumer<>(
            Map.of("bootstrap.servers", bootstrap, "group.id", id, "group.instance.id", id, "enable.auto.commit", false,
                "auto.offset.reset", "earliest", "isolation.level", "read_committed", "max.poll.records", 100),
            new StringDeserializer(), new StringDeserializer());
    }

    void run(String topic) throws IOException {
        producer.initTransactions();
        consumer.subscribe(List.of(topic));
        producer.beginTransaction();
        var steps = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String step = steps.readLine(); step != null; step = steps.readLine()) {
            String[] words = step.split(" ", 4);
            switch (words[0]) {
                case "send" -> attempt(() -> producer.send(new ProducerRecord<>(words[1], Integer.valueOf(words[2]), null, words[3])));
                case "poll" -> poll();
                case "commit" -> end(true);
                case "abort" -> end(false);
                default -> throw new IllegalArgumentException("no such step: " + step);
            }
        }
        consumer.close();
        producer.close();
    }

    private void poll() {
        producer.flush();
        for (var record : consumer.poll(Duration.ofMillis(50))) {
            System.out.println("got " + record.topic() + " " + record.partition() + " " + record.offset() + " " + record.value());
            positions.put(new TopicPartition(record.topic(), record.partition()), new OffsetAndMetadata(record.offset() + 1));
        }
        System.out.println("polled");
    }

    private void end(boolean commit) {
        // Also before an abort, which must then take back records and offsets that are stored.
        producer.flush();
        attempt(() -> producer.sendOffsetsToTransaction(positions, consumer.groupMetadata()));
        if (commit) {
            attempt(producer::commitTransaction);
        }
        if (commit && !mustAbort) {
            System.out.println("committed");
        } else {
            producer.abortTransaction();
            rewind();
            System.out.println("aborted");
        }
        positions.clear();
        mustAbort = false;
        producer.beginTransaction();
    }

    /** A failed step dooms the transaction. After a fatal error the abort fails too, which ends the program. */
    private void attempt(Runnable step) {
        try {
            if (!mustAbort) {
                step.run();
            }
        } catch (TimeoutException outcomeUnknown) {
            throw outcomeUnknown;
        } catch (KafkaException failure) {
            System.err.println("aborting after " + failure + ", caused by " + failure.getCause());
            mustAbort = true;
        }
    }

    private void rewind() {
        var committed = consumer.committed(consumer.assignment());
        for (TopicPartition partition : consumer.assignment()) {
            var position = committed.get(partition);
            consumer.seek(partition, position == null ? 0 : position.offset());
        }
    }
}
