// Works off a topic as one of any number of workers, and leaves without repeats at SIGTERM.
//
// Usage: queue-worker.js ADDRESS GROUP TOPIC
import { PassThrough } from "node:stream";
import { setTimeout } from "node:timers/promises";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { open, readArguments, repeat } from "./connection.js";
import {
  type Delivery,
  Queue,
  type ReceiveRequestSchema,
  Verdict,
} from "./thalweg/queue/v1/queue_pb.js";

const [address, groupId, topic] = readArguments("ADDRESS", "GROUP", "TOPIC");
const queue = createClient(Queue, open(address));
const workMs = 1000 * Number(process.env.WORK_SECONDS ?? 0);

type Message = MessageInitShape<typeof ReceiveRequestSchema>["message"];

// The acknowledgements without a result. If their stream fails, the next one sends them again.
const unanswered: Message[] = [];

// For a failure that may pass, Verdict.RELEASE has the job tried again.
async function work({ token, record }: Delivery) {
  if (!record?.value) return { token, verdict: Verdict.REJECT, cause: "it has no value" };
  // Your work goes here. It may take five minutes, but must not block the event loop.
  if (workMs) await setTimeout(workMs);
  console.log(new TextDecoder().decode(record.value));
  return { token, verdict: Verdict.ACCEPT };
}

await repeat(async (signal) => {
  const requests = new PassThrough({ objectMode: true }).on("error", () => {});
  const send = (message: Message) => requests.write({ message });
  const drain = () => send({ case: "drain", value: {} });
  send({ case: "start", value: { groupId, topics: [topic], paced: true } });
  unanswered.forEach(send);
  process.once("SIGTERM", drain);
  signal.onabort = () => process.off("SIGTERM", drain);
  for await (const { deliveries, results } of queue.receive(requests, { signal })) {
    unanswered.splice(0, results.length);
    for (const delivery of deliveries) {
      const message: Message = { case: "settle", value: { settlements: [await work(delivery)] } };
      unanswered.push(message);
      send(message);
    }
  }
  requests.end();
});
