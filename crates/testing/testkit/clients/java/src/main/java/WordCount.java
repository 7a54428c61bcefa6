import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StoreQueryParameters;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.InvalidStateStoreException;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.processor.StateRestoreListener;
import org.apache.kafka.streams.state.QueryableStoreTypes;

/** The word count of Kafka Streams, with a repartition topic and a RocksDB store that has a changelog. */
class WordCount implements StateRestoreListener {
    static final String STORE = "counts";

    final AtomicLong restored = new AtomicLong();

    /** With an output topic it counts exactly once, and writes every new count there. */
    void run(String bootstrap, String topic, String application, String stateDirectory, String output) throws IOException {
        var builder = new StreamsBuilder();
        var table = builder.<String, String>stream(topic)
            .flatMapValues(line -> List.of(line.split(" ")))
            .groupBy((key, word) -> word)
            .count(Materialized.as(STORE));
        Map<String, Object> settings = new HashMap<>(Map.of(
            "bootstrap.servers", bootstrap, "application.id", application, "state.dir", stateDirectory,
            "default.key.serde", Serdes.StringSerde.class, "default.value.serde", Serdes.StringSerde.class,
            "commit.interval.ms", 200,
            // Without a cache, every update goes to the changelog.
            "statestore.cache.max.bytes", 0,
            "topic.max.compaction.lag.ms", "500"));
        settings.put("group.protocol", System.getenv().getOrDefault("GROUP_PROTOCOL", "classic"));
        if (output != null) {
            table.toStream().mapValues((word, count) -> word + " " + count).to(output);
            settings.put("processing.guarantee", "exactly_once_v2");
            // The default of 10 s is short for a failover on a busy machine.
            settings.put("producer.transaction.timeout.ms", (int) Client.PATIENCE.toMillis());
        }
        var streams = new KafkaStreams(builder.build(), new StreamsConfig(settings));
        streams.setGlobalStateRestoreListener(this);
        streams.setUncaughtExceptionHandler(failure -> {
            failure.printStackTrace();
            Client.fail(failure);
            return null;
        });
        streams.start();
        var questions = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        while (questions.readLine() != null) {
            String counts = counts(streams);
            System.out.println(restored + counts);
        }
        streams.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
    }

    /** Empty while the store cannot be queried. */
    static String counts(KafkaStreams streams) {
        var query = StoreQueryParameters.fromNameAndType(STORE, QueryableStoreTypes.<String, Long>keyValueStore());
        try (var all = streams.store(query).all()) {
            var text = new StringBuilder();
            all.forEachRemaining(count -> text.append(" " + count.key + "=" + count.value));
            return text.toString();
        } catch (InvalidStateStoreException notRunning) {
            return "";
        }
    }

    @Override
    public void onRestoreStart(TopicPartition partition, String store, long start, long end) {}

    @Override
    public void onBatchRestored(TopicPartition partition, String store, long end, long count) {
        restored.addAndGet(count);
    }

    @Override
    public void onRestoreEnd(TopicPartition partition, String store, long count) {}
}
