import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.RangeAssignor;
import org.apache.kafka.clients.consumer.RoundRobinAssignor;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Reads as a member of a group until SIGTERM, commits what it has read, and says what it does. */
final class GroupMember implements ConsumerRebalanceListener {
    private static final int RECORD_MS = Integer.parseInt(System.getenv().getOrDefault("CLIENT_RECORD_MS", "0"));

    private final KafkaConsumer<byte[], byte[]> consumer;
    private final Map<TopicPartition, Long> nextOffsets = new HashMap<>();
    private volatile boolean stopping;

    GroupMember(String bootstrap, String group, String strategy, String reset) {
        Map<String, Object> settings = new HashMap<>(Map.of(
            "bootstrap.servers", bootstrap, "group.id", group,
            "enable.auto.commit", RECORD_MS > 0, "auto.offset.reset", reset));
        if (RECORD_MS > 0) {
            settings.put("max.poll.records", 10);
        }
        if (strategy.equals("consumer")) {
            settings.put("group.protocol", "consumer");
        } else {
            settings.put("partition.assignment.strategy", List.of(assignor(strategy)));
            settings.put("session.timeout.ms", 6000);
            settings.put("heartbeat.interval.ms", 500);
        }
        consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    private static Class<?> assignor(String strategy) {
        return switch (strategy) {
            case "range" -> RangeAssignor.class;
            case "roundrobin" -> RoundRobinAssignor.class;
            case "cooperative-sticky" -> CooperativeStickyAssignor.class;
            default -> throw new IllegalArgumentException("no such strategy: " + strategy);
        };
    }

    void run(String topic) {
        var main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopping = true;
            try {
                main.join();
            } catch (InterruptedException ending) {
                main.interrupt();
            }
        }));
        consumer.subscribe(List.of(topic), this);
        while (!stopping) {
            var records = consumer.poll(Duration.ofMillis(200));
            for (var record : records) {
                say("got", record.partition(), record.offset());
                if (RECORD_MS > 0) {
                    LockSupport.parkNanos(RECORD_MS * 1_000_000L);
                } else {
                    nextOffsets.put(new TopicPartition(topic, record.partition()), record.offset() + 1);
                }
            }
            commit(records.partitions());
        }
        consumer.close();
    }

    private void commit(Collection<TopicPartition> partitions) {
        var positions = new HashMap<TopicPartition, OffsetAndMetadata>();
        for (TopicPartition partition : partitions) {
            Long next = nextOffsets.get(partition);
            if (next != null) {
                positions.put(partition, new OffsetAndMetadata(next));
            }
        }
        if (positions.isEmpty()) {
            return;
        }
        try {
            consumer.commitSync(positions);
        } catch (KafkaException failure) {
            say("uncommitted", failure.getClass().getSimpleName());
            return;
        }
        positions.forEach((partition, position) -> say("committed", partition.partition(), position.offset()));
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        for (TopicPartition partition : partitions) {
            nextOffsets.remove(partition);
            say("own", partition.partition());
        }
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        commit(partitions);
        onPartitionsLost(partitions);
    }

    @Override
    public void onPartitionsLost(Collection<TopicPartition> partitions) {
        for (TopicPartition partition : partitions) {
            nextOffsets.remove(partition);
            say("lost", partition.partition());
        }
    }

    private static void say(Object... words) {
        var line = new StringBuilder().append(ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now()));
        for (Object word : words) {
            line.append(' ').append(word);
        }
        System.out.println(line);
    }
}
