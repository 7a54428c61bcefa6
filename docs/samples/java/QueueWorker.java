import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Works off a topic as one of any number of workers: QueueWorker.java ADDRESS GROUP TOPIC */
public class QueueWorker {
    public static void main(String[] arguments) {
        if (arguments.length != 3) {
            System.err.println("usage: QueueWorker.java ADDRESS GROUP TOPIC");
            System.exit(1);
        }
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", arguments[0],
                "group.id", arguments[1],
                "share.acknowledgement.mode", "explicit",
                // One record at a time, so that each has the whole lock time. For longer work raise that, and do not renew: this client
                // goes silent if one commit renews at one broker and accepts at another.
                "share.acquire.mode", "record_limit",
                "max.poll.records", 1);
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(arguments[2]));
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    if (record.value() == null) {
                        consumer.acknowledge(record, AcknowledgeType.REJECT);
                        continue;
                    }
                    System.out.println(record.value());
                    consumer.acknowledge(record, System.out.checkError() ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT);
                }
            }
        }
    }
}
