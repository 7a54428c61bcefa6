import java.time.Duration;
import java.util.Map;
import java.util.Properties;
import java.util.UUID;
import org.apache.kafka.streams.tests.SmokeTestClient;
import org.apache.kafka.streams.tests.SmokeTestDriver;

/** The smoke test of Kafka Streams, as a streams group with exactly_once_v2. The arguments are a command and the servers. */
public final class Smoke {
    private static final int KEYS = 10;
    private static final int RECORDS_PER_KEY = 500;

    private Smoke() {}

    public static void main(String[] arguments) throws Exception {
        switch (arguments[0]) {
            case "topics" -> System.out.println(String.join(" ", SmokeTestDriver.topics()));
            case "process" -> process(arguments[1]);
            // It writes for so many seconds, and then checks every result. Its last line is the verdict.
            case "drive" -> {
                var time = Duration.ofSeconds(Long.parseLong(arguments[2]));
                var written = SmokeTestDriver.generate(arguments[1], KEYS, RECORDS_PER_KEY, time);
                SmokeTestDriver.verify(arguments[1], written, RECORDS_PER_KEY, true);
            }
            default -> throw new IllegalArgumentException(arguments[0]);
        }
    }

    /** Runs until it is killed, or has failed. */
    private static void process(String servers) throws InterruptedException {
        var settings = new Properties();
        // The transaction of a killed process holds up its readers for this timeout.
        settings.putAll(Map.of("bootstrap.servers", servers, "group.protocol", "streams", "num.stream.threads", "2",
            "commit.interval.ms", "1000", "producer.transaction.timeout.ms", "30000"));
        var client = new SmokeTestClient(UUID.randomUUID().toString());
        client.start(settings);
        while (!client.error() && !client.closed()) {
            Thread.sleep(200);
        }
        System.exit(1);
    }
}
