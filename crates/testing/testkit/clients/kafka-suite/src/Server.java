package thalweg;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.regex.Pattern;

/** One process of Thalweg. */
final class Server {
    /** Takes the logs of all servers of the present test. */
    static volatile Path log;

    private final Process process;
    private final Path output;

    Server(Map<String, String> settings, String... arguments) throws IOException {
        var command = new ArrayList<>(List.of(System.getProperty("thalweg.program")));
        command.addAll(List.of(arguments));
        output = Files.createTempFile("output", "");
        var builder = new ProcessBuilder(command).redirectOutput(output.toFile()).redirectError(ProcessBuilder.Redirect.appendTo(log.toFile()));
        builder.environment().keySet().removeIf(name -> name.startsWith("THALWEG"));
        settings.forEach((key, value) -> builder.environment().put("THALWEG__" + key.toUpperCase(Locale.ROOT).replace(".", "__"), value));
        process = builder.start();
    }

    /** Waits until the server has printed the port of this listener. */
    int port(String listener) throws IOException, InterruptedException {
        var line = Pattern.compile(listener + " listening on 127.0.0.1:(\\d+)\\D");
        while (process.isAlive()) {
            var found = line.matcher(Files.readString(output));
            if (found.find()) {
                return Integer.parseInt(found.group(1));
            }
            Thread.sleep(20);
        }
        throw new IOException("the server has ended; see " + log);
    }

    void awaitSuccess() throws IOException, InterruptedException {
        if (process.waitFor() != 0) {
            throw new IOException("a command has failed; see " + log);
        }
    }

    void stop() throws InterruptedException {
        process.destroy();
        process.waitFor();
    }

    void kill() {
        process.destroyForcibly().onExit().join();
    }
}
