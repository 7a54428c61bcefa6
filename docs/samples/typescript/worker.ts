// Prints its share of a topic as a member of a group, at least once: worker.js ADDRESS GROUP TOPIC
import { PassThrough } from "node:stream";
import { setTimeout } from "node:timers/promises";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { Consumer, OffsetReset, type SubscribeRequestSchema } from "./thalweg/consumer/v1/consumer_pb.js";

const [address, groupId, topic] = process.argv.slice(2);
const consumer = createClient(Consumer, createGrpcTransport({ baseUrl: `http://${address}` }));
const start = { groupId, topics: [topic], offsetReset: OffsetReset.EARLIEST, resumeMemberId: "" };
const text = new TextDecoder();

for (;;) {
  const requests = new PassThrough({ objectMode: true }).on("error", () => {});
  const send = (message: MessageInitShape<typeof SubscribeRequestSchema>["message"]) => requests.write({ message });
  send({ case: "start", value: start });
  try {
    for await (const { message } of consumer.subscribe(requests)) {
      if (message.case === "joined") start.resumeMemberId = message.value.memberId;
      if (message.case === "missing") console.error("waiting for topic", ...message.value.topics);
      if (message.case !== "records") continue;
      for (const { partition, records, nextOffset } of message.value.partitions) {
        for (const record of records) console.log(`${text.decode(record.key)}=${text.decode(record.value)}`);
        send({ case: "ack", value: { partitions: [{ topic, partition, offset: nextOffset }] } });
      }
    }
  } catch (error) {
    if (ConnectError.from(error).metadata.get("thalweg-retriable") === "false") throw error;
    console.error("subscribing again:", ConnectError.from(error).message);
  }
  requests.end();
  await setTimeout(1000);
}
