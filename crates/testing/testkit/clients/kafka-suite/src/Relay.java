package thalweg;

import java.io.Closeable;
import java.io.DataInputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.IntSupplier;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.SaslAuthenticateRequest;
import org.apache.kafka.common.requests.SaslHandshakeRequest;
import org.apache.kafka.common.utils.Utils;

/** A listener that passes each connection on to a server. It logs in for the client, and applies the Translation. */
final class Relay {
    static final Set<InetSocketAddress> OPEN = ConcurrentHashMap.newKeySet();

    /** A broker whose controller has not started accepts connections, and never answers. */
    private static final int ANSWER_MS_MAX = 60_000;

    private final Cluster cluster;
    private final String user;
    private final ServerSocket listener;

    /** The target is the server's port, or 0 while it is stopped. */
    Relay(Cluster cluster, String user, IntSupplier target) {
        this.cluster = cluster;
        this.user = user;
        try {
            listener = new ServerSocket(0, 200, InetAddress.getLoopbackAddress());
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        OPEN.add((InetSocketAddress) listener.getLocalSocketAddress());
        spawn(listener, () -> {
            while (true) {
                var client = listener.accept();
                spawn(client, () -> serve(client, target.getAsInt()));
            }
        });
    }

    int port() {
        return listener.getLocalPort();
    }

    void close() {
        OPEN.remove(listener.getLocalSocketAddress());
        Utils.closeQuietly(listener, "listener");
    }

    static AbstractResponse call(Socket socket, AbstractRequest request) throws IOException {
        var header = new RequestHeader(request.apiKey(), request.version(), Cluster.ADMIN, 0);
        write(socket, request.serializeWithHeader(header));
        socket.setSoTimeout(ANSWER_MS_MAX);
        var response = read(socket);
        // A connection that is relayed after its login may be idle for any time.
        socket.setSoTimeout(0);
        return AbstractResponse.parseResponse(response, header);
    }

    private void serve(Socket client, int port) throws IOException {
        if (port == 0) {
            return;
        }
        try (var server = new Socket(InetAddress.getLoopbackAddress(), port)) {
            client.setTcpNoDelay(true);
            server.setTcpNoDelay(true);
            if (cluster.hasAcls()) {
                var login = ("\0" + user + "\0" + cluster.password).getBytes(StandardCharsets.UTF_8);
                call(server, new SaslHandshakeRequest(new SaslHandshakeRequestData().setMechanism("PLAIN"), (short) 1));
                call(server, new SaslAuthenticateRequest(new SaslAuthenticateRequestData().setAuthBytes(login), (short) 1));
            }
            var connection = cluster.translation.new Connection(user);
            spawn(client, () -> {
                while (true) {
                    write(client, connection.response(read(server)));
                }
            });
            while (true) {
                write(server, connection.request(read(client)));
            }
        }
    }

    private static ByteBuffer read(Socket socket) throws IOException {
        var input = new DataInputStream(socket.getInputStream());
        var frame = new byte[input.readInt()];
        input.readFully(frame);
        return ByteBuffer.wrap(frame);
    }

    private static void write(Socket socket, ByteBuffer frame) throws IOException {
        socket.getOutputStream().write(ByteBuffer.allocate(4 + frame.remaining()).putInt(frame.remaining()).put(frame).array());
    }

    private static void spawn(Closeable socket, Work work) {
        new Thread(() -> {
            try (socket) {
                work.run();
            } catch (IOException closed) {
                // One side has closed its socket, and the other learns of it in the same way.
            }
        }).start();
    }

    private interface Work {
        void run() throws IOException;
    }
}
