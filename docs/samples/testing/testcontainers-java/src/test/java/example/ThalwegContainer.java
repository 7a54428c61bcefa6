package example;

import com.github.dockerjava.api.command.InspectContainerResponse;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.wait.strategy.Wait;
import org.testcontainers.images.builder.Transferable;
import org.testcontainers.utility.DockerImageName;

/** {@code thalweg dev} in a container. Copy this class into your tests. */
public class ThalwegContainer extends GenericContainer<ThalwegContainer> {
    private static final int HOST_KAFKA_PORT = 9092;
    private static final int NETWORK_KAFKA_PORT = 9093;
    private static final int HTTP_PORT = 8080;
    private static final String CONFIG_FILE = "/tmp/thalweg.toml";

    public ThalwegContainer(String image) {
        super(DockerImageName.parse(image));
        withCommand("dev", "--wait-for-config", CONFIG_FILE);
        withExposedPorts(HOST_KAFKA_PORT, HTTP_PORT);
        waitingFor(Wait.forLogMessage("thalweg dev is ready\\s*", 1));
    }

    /** The {@code bootstrap.servers} of clients in the test. */
    public String getBootstrapServers() {
        return getHost() + ":" + getMappedPort(HOST_KAFKA_PORT);
    }

    /** The {@code bootstrap.servers} of containers in the same network. Testcontainers gives every container an alias there. */
    public String getNetworkBootstrapServers() {
        return getNetworkAliases().get(0) + ":" + NETWORK_KAFKA_PORT;
    }

    /** Where the HTTP API, the console and {@code /dev/faults} are. */
    public String getHttpUrl() {
        return "http://" + getHost() + ":" + getMappedPort(HTTP_PORT);
    }

    /** The {@code schema.registry.url} of serializers in the test. */
    public String getRegistryUrl() {
        return getHttpUrl() + "/registry";
    }

    /** Docker has chosen the port only now, and the server must advertise it. */
    @Override
    protected void containerIsStarting(InspectContainerResponse container) {
        String config = """
            [broker.kafka]
            advertised_host = "%s"
            advertised_port = %s
            listeners = "network=PLAINTEXT://0.0.0.0:%s@%s"
            # end
            """.formatted(getHost(), getMappedPort(HOST_KAFKA_PORT), NETWORK_KAFKA_PORT, getNetworkBootstrapServers());
        copyFileToContainer(Transferable.of(config), CONFIG_FILE);
    }
}
