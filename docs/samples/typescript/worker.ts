// Prints its share of a topic as a member of a group, and leaves without repeats at SIGTERM.
//
// Usage: worker.js ADDRESS GROUP TOPIC
import { PassThrough } from "node:stream";
import { setTimeout } from "node:timers/promises";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { open, readArguments, repeat } from "./connection.js";
import { Consumer, type SubscribeRequestSchema } from "./thalweg/consumer/v1/consumer_pb.js";

const [address, groupId, topic] = readArguments("ADDRESS", "GROUP", "TOPIC");
const consumer = createClient(Consumer, open(address));
const start = { groupId, topics: [topic], paced: true, resumeMemberId: "" };
const workMs = 1000 * Number(process.env.WORK_SECONDS ?? 0);
const text = new TextDecoder();

type Message = MessageInitShape<typeof SubscribeRequestSchema>["message"];

await repeat(async (signal) => {
  const requests = new PassThrough({ objectMode: true }).on("error", () => {});
  const send = (message: Message) => requests.write({ message });
  const drain = () => send({ case: "drain", value: {} });
  send({ case: "start", value: start });
  process.once("SIGTERM", drain);
  signal.onabort = () => process.off("SIGTERM", drain);
  for await (const { message } of consumer.subscribe(requests, { signal })) {
    if (message.case === "joined") start.resumeMemberId = message.value.memberId;
    if (message.case === "missing") console.error("waiting for topic", ...message.value.topics);
    if (message.case !== "records") continue;
    for (const { partition, records } of message.value.partitions) {
      for (const { key, value, offset } of records) {
        // Your work goes here. It may take five minutes, but must not block the event loop.
        if (workMs) await setTimeout(workMs);
        console.log(text.decode(key) + (value ? `=${text.decode(value)}` : ""));
        send({ case: "ack", value: { partitions: [{ topic, partition, offset: offset + 1n }] } });
      }
    }
  }
  requests.end();
});
