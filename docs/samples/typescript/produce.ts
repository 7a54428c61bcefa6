// Writes each line KEY=VALUE of standard input once, whatever fails on the way.
//
// Usage: produce.js ADDRESS TOPIC
//
// A line with only a key is a tombstone. Lines that arrive together share a request.
import { createClient } from "@connectrpc/connect";
import { open, readArguments, repeat } from "./connection.js";
import { Producer } from "./thalweg/producer/v1/producer_pb.js";

const [address, topic] = readArguments("ADDRESS", "TOPIC");
const producer = createClient(Producer, open(address));
let { producerToken } = await repeat(() => producer.initProducer({ topics: [topic] }));
let requestNumber = 0n;

function toRecord(line: string) {
  const [key, ...value] = line.split("=");
  return { key: Buffer.from(key), value: value.length ? Buffer.from(value.join("=")) : undefined };
}

async function send(lines: string[]): Promise<void> {
  const records = lines.filter((line) => line !== "").map(toRecord);
  if (records.length === 0) return;
  const payload = { case: "records" as const, value: { records } };
  const request = { topic, payload, producerToken, requestNumber: ++requestNumber };
  ({ producerToken } = await repeat(() => producer.produce(request, { timeoutMs: 60_000 })));
}

let rest = "";
for await (const chunk of process.stdin.setEncoding("utf8")) {
  const lines = (rest + chunk).split(/\r?\n/);
  rest = lines.pop() ?? "";
  await send(lines);
}
await send([rest]);
