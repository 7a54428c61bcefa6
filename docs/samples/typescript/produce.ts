// Writes each line KEY=VALUE of standard input once, whatever fails on the way: produce.js ADDRESS TOPIC
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { Producer } from "./thalweg/producer/v1/producer_pb.js";

const [address, topic] = process.argv.slice(2);
const producer = createClient(Producer, createGrpcTransport({ baseUrl: `http://${address}` }));
let { producerToken } = await producer.initProducer({ topics: [topic] });
let requestNumber = 0n;

async function send(records: { key: Uint8Array; value: Uint8Array }[]): Promise<void> {
  const request = { topic, payload: { case: "records" as const, value: { records } }, producerToken, requestNumber: ++requestNumber };
  for (;;) {
    const response = await producer.produce(request, { timeoutMs: 60_000 }).catch(ConnectError.from);
    if (!(response instanceof ConnectError)) {
      producerToken = response.producerToken;
      if (producerToken.length > 0) return;
      throw new Error(`some records were refused: ${response.partitions.find((batch) => batch.error)?.error?.message}`);
    }
    // An error of the connection has no such metadata.
    if (response.metadata.get("thalweg-retriable") === "false") throw response;
    console.error("repeating:", response.message);
    await setTimeout(500);
  }
}

const records = [];
for await (const line of createInterface({ input: process.stdin, crlfDelay: Infinity })) {
  const [key, ...value] = line.split("=");
  records.push({ key: Buffer.from(key), value: Buffer.from(value.join("=")) });
  if (records.length === 100) await send(records.splice(0));
}
if (records.length > 0) await send(records);
