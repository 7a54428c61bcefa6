// An order service's three needs, with generated stubs alone: orders.js ADDRESS TOPIC write|work|export
//
// write stores each line NUMBER=TEXT of standard input once. work prints the orders as a member of a group, and export prints them all.
import { createInterface } from "node:readline";
import { PassThrough } from "node:stream";
import { setTimeout } from "node:timers/promises";
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { Consumer, OffsetReset, type Record } from "./thalweg/consumer/v1/consumer_pb.js";
import { Producer } from "./thalweg/producer/v1/producer_pb.js";

const [address, topic, role] = process.argv.slice(2);
const transport = createGrpcTransport({ baseUrl: `http://${address}`, pingIntervalMs: 5000 });
const [producer, consumer, text] = [createClient(Producer, transport), createClient(Consumer, transport), new TextDecoder()];
const print = ({ key, value }: Record) => console.log(`${text.decode(key)}=${text.decode(value)}`);

function fail(message: string): never {
  console.error(message);
  process.exit(1);
}

// Connect has no retry policy, and reports a broken connection with several codes. Only the server's errors have this metadata.
async function persist(attempt: (tries: number) => Promise<unknown>): Promise<unknown> {
  for (let tries = 1; ; tries++) {
    try {
      return await attempt(tries);
    } catch (error) {
      if (!(error instanceof ConnectError)) throw error;
      if (error.metadata.has("thalweg-error") && ![Code.Unavailable, Code.DeadlineExceeded].includes(error.code)) fail(error.rawMessage);
      // The pause grows, and so does the deadline of a write. Otherwise the repeats could keep a busy cluster too slow for ever.
      await setTimeout(Math.random() * Math.min(200 * tries ** 2, 5000));
    }
  }
}

async function write(): Promise<unknown> {
  const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  const timeoutMs = 1000 * Number(process.env.DEADLINE_SECONDS ?? 10);
  const writer = async () => {
    for await (const line of lines) {
      const [requestId, ...rest] = line.trim().split("=");
      const records = [{ key: Buffer.from(requestId), value: Buffer.from(rest.join("=")) }];
      if (!requestId && rest.length) fail(`${line} has no number`);
      if (requestId) await persist((tries) => producer.produce({ topic, requestId, payload: { case: "records", value: { records } } }, { timeoutMs: timeoutMs * tries }));
    }
  };
  return Promise.all(Array.from({ length: 16 }, writer));
}

const start = { groupId: `${topic}-workers`, topics: [topic], offsetReset: OffsetReset.EARLIEST, paced: true, concurrency: 16, resumeMemberId: "" };
async function work(): Promise<void> {
  const requests = new PassThrough({ objectMode: true }).on("error", () => {});
  const handle = async (record: Record) => {
    print(record); // Your work goes here.
    requests.write({ message: { case: "done", value: { records: [{ partition: record.partition, offset: record.offset }] } } });
  };
  requests.write({ message: { case: "start", value: start } });
  for await (const { message } of consumer.subscribe(requests)) {
    if (message.case === "joined") start.resumeMemberId = message.value.memberId;
    if (message.case === "missing") fail(`there is no topic ${topic}`);
    if (message.case === "records") message.value.partitions.flatMap((it) => it.records).forEach(handle);
  }
}

let cursor = "";
async function exportAll(): Promise<void> {
  for await (const response of consumer.read({ topic, cursor })) {
    response.records.forEach(print);
    cursor = response.cursor;
  }
}

await persist(new Map([["write", write], ["work", work], ["export", exportAll]]).get(role) ?? fail("usage: orders.js ADDRESS TOPIC write|work|export"));
