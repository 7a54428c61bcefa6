import java.util.HashMap;
import java.util.Map;

/** TLS, as the variables of ../README.md ask for it. */
class Tls {
    static Map<String, Object> added(Map<String, Object> settings) {
        var all = new HashMap<>(settings);
        if (System.getenv("CLIENT_CA") != null) {
            all.putAll(Map.of(
                "security.protocol", "SSL",
                "ssl.truststore.type", "PEM", "ssl.truststore.location", System.getenv("CLIENT_CA"),
                "ssl.keystore.type", "PEM", "ssl.keystore.location", System.getenv("CLIENT_CERTIFICATE")));
        }
        return all;
    }
}
