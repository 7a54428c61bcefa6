import com.google.protobuf.ByteString;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.stub.ClientCalls;
import java.io.BufferedOutputStream;
import java.io.PrintStream;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import thalweg.consumer.v1.ConsumerGrpc;
import thalweg.consumer.v1.ConsumerOuterClass.*;
import thalweg.producer.v1.ProducerGrpc;
import thalweg.producer.v1.ProducerOuterClass.ProduceRequest;

/** Writes and reads streams with grpc-java and its default options. See ../../README.md. Its blocking calls obey flow control both ways. */
public final class Pace {
    private static final PrintStream OUT = new PrintStream(new BufferedOutputStream(System.out));

    public static void main(String[] arguments) {
        var rest = new ArrayDeque<>(List.of(arguments));
        Channel channel = Grpc.newChannelBuilder(rest.pop(), InsecureChannelCredentials.create()).build();
        String verb = rest.pop(), topic = rest.pop();
        int count = Integer.parseInt(rest.pop());
        try {
            switch (verb) {
                case "write" -> write(channel, topic, count);
                case "fetch" -> fetch(channel, topic, count, rest);
                case "subscribe" -> subscribe(channel, topic, count, rest.pop(), rest);
                default -> fail("there is no verb " + verb);
            }
        } catch (Exception error) {
            fail(error);
        }
        OUT.flush();
        System.exit(0);
    }

    private static void fail(Object reason) {
        OUT.flush();
        System.err.println("error " + reason);
        System.exit(1);
    }

    private static void write(Channel channel, String topic, int count) throws Exception {
        var stream = ClientCalls.blockingBidiStreamingCall(channel, ProducerGrpc.getProduceStreamMethod(), CallOptions.DEFAULT);
        new Thread(() -> {
            try {
                for (int number = 0; number < count; number++) {
                    var request = ProduceRequest.newBuilder().setTopic(topic);
                    request.getRecordsBuilder().addRecordsBuilder().setValue(ByteString.copyFromUtf8("%020d".formatted(number)));
                    stream.write(request.build());
                }
                stream.halfClose();
            } catch (Exception error) {
                fail(error);
            }
        }).start();
        while (stream.hasNext()) {
            var response = stream.read();
            if (response.hasError()) fail(response.getError());
            OUT.println(response.getRequestIndex() + " " + response.getProduced().getPartitions(0).getBaseOffset());
        }
    }

    /** Prints the records of one message, pauses, and returns their number. */
    private static int take(FetchedPartition partition, Deque<String> pauses) throws InterruptedException {
        if (partition.hasError()) fail(partition.getError());
        for (var record : partition.getRecordsList()) {
            OUT.println(record.getOffset() + " " + record.getValue().substring(0, 20).toStringUtf8() + " " + record.getValue().size());
        }
        Thread.sleep(Long.parseLong(pauses.size() > 1 ? pauses.pop() : pauses.peek()));
        return partition.getRecordsCount();
    }

    private static void fetch(Channel channel, String topic, int left, Deque<String> pauses) throws Exception {
        var stream = ClientCalls.blockingBidiStreamingCall(channel, ConsumerGrpc.getFetchStreamMethod(), CallOptions.DEFAULT);
        var start = FetchStreamStart.newBuilder().addPartitions(FetchPartition.newBuilder().setTopic(topic));
        stream.write(FetchStreamRequest.newBuilder().setStart(start).build());
        while (left > 0 && stream.hasNext()) {
            for (var partition : stream.read().getPartitionsList()) left -= take(partition, pauses);
        }
    }

    private static void subscribe(Channel channel, String topic, int left, String group, Deque<String> pauses) throws Exception {
        var stream = ClientCalls.blockingBidiStreamingCall(channel, ConsumerGrpc.getSubscribeMethod(), CallOptions.DEFAULT);
        var start = SubscribeStart.newBuilder().setGroupId(group).addTopics(topic).setOffsetReset(OffsetReset.OFFSET_RESET_EARLIEST);
        stream.write(SubscribeRequest.newBuilder().setStart(start).build());
        while (stream.hasNext()) {
            for (var partition : stream.read().getRecords().getPartitionsList()) {
                left -= take(partition, pauses);
                var position = PartitionPosition.newBuilder().setTopic(topic).setOffset(partition.getNextOffset());
                stream.write(SubscribeRequest.newBuilder().setAck(PartitionPositions.newBuilder().addPartitions(position)).build());
                if (left <= 0) stream.halfClose();
            }
        }
    }
}
