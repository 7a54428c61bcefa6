import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;
import org.apache.kafka.common.serialization.StringSerializer;

/** The verb `logins` of ../README.md. */
public class Logins {
    static void run(String topic) {
        new BufferedReader(new InputStreamReader(System.in)).lines().map(line -> line.split(" ")).forEach(fields -> new Thread(() -> {
            try {
                logIn(topic, settings(fields[1], fields[2], fields[3], fields[4], fields[5]), Integer.parseInt(fields[6]));
                System.out.println(fields[0] + " ok");
            } catch (Exception failure) {
                System.out.println(fields[0] + " error " + failure.getMessage());
            }
        }).start());
    }

    static Map<String, Object> settings(String bootstrap, String protocol, String mechanism, String user, String secret) {
        var settings = new HashMap<>(Tls.added(Map.of("bootstrap.servers", bootstrap, "sasl.mechanism", mechanism)));
        settings.put("security.protocol", protocol);
        String module = switch (mechanism) {
            case "PLAIN" -> "plain.PlainLoginModule";
            case "OAUTHBEARER" -> "oauthbearer.OAuthBearerLoginModule";
            default -> "scram.ScramLoginModule";
        };
        settings.put("sasl.jaas.config",
            "org.apache.kafka.common.security.%s required username=\"%s\" password=\"%s\";".formatted(module, user, secret));
        if (mechanism.equals("OAUTHBEARER")) {
            settings.put("sasl.login.callback.handler.class", GivenToken.class);
        }
        return settings;
    }

    static void logIn(String topic, Map<String, Object> settings, int count) throws Exception {
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int sent = 0; sent < count; sent++) {
                producer.send(new ProducerRecord<>(topic, "x")).get();
                Thread.sleep(500);
            }
        }
    }

    record Token(String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs) implements OAuthBearerToken {}

    /** Takes the password for the token. */
    public static class GivenToken implements AuthenticateCallbackHandler {
        private Token token;

        public void configure(Map<String, ?> settings, String mechanism, List<AppConfigurationEntry> entries) {
            var options = entries.get(0).getOptions();
            long now = System.currentTimeMillis();
            token = new Token((String) options.get("password"), Set.of(), now + 3_600_000, (String) options.get("username"), now);
        }

        public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
            if (!(callbacks[0] instanceof OAuthBearerTokenCallback callback)) {
                throw new UnsupportedCallbackException(callbacks[0]);
            }
            callback.token(token);
        }

        public void close() {}
    }
}
