// An order service's three needs, with generated stubs alone.
//
// Usage: orders.js ADDRESS TOPIC write|work|export
//
// write stores each line NUMBER=TEXT of standard input once. work prints the orders as a member of
// a group, and export prints them all.
import { createInterface } from "node:readline";
import { PassThrough } from "node:stream";
import { setTimeout } from "node:timers/promises";
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { Consumer, type Record } from "./thalweg/consumer/v1/consumer_pb.js";
import { Producer } from "./thalweg/producer/v1/producer_pb.js";

const [address, topic, role] = process.argv.slice(2);
const transport = createGrpcTransport({ baseUrl: `http://${address}`, pingIntervalMs: 5000 });
const producer = createClient(Producer, transport);
const consumer = createClient(Consumer, transport);
const text = new TextDecoder();

function print({ key, value }: Record): void {
  console.log(`${text.decode(key)}=${text.decode(value)}`);
}

function fail(message: string): never {
  console.error(message);
  process.exit(1);
}

// Connect has no retry policy, and reports a broken connection with several codes.
async function persist(attempt: (failures: { count: number }) => Promise<unknown>) {
  const failures = { count: 0 };
  for (;;) {
    try {
      return await attempt(failures);
    } catch (error) {
      if (!(error instanceof ConnectError)) throw error;
      const willPass = [Code.Unavailable, Code.DeadlineExceeded].includes(error.code);
      // Only the server's errors have this metadata.
      if (error.metadata.has("thalweg-error") && !willPass) fail(error.rawMessage);
    }
    // The pause grows, and so does the deadline of a write. Otherwise the repeats could keep a busy
    // cluster too slow for ever.
    failures.count++;
    await setTimeout(Math.random() * Math.min(200 * failures.count ** 2, 5000));
  }
}

async function write(line: string): Promise<void> {
  const [requestId, ...rest] = line.trim().split("=");
  if (!requestId) fail(`${line} has no number`);
  const records = [{ key: Buffer.from(requestId), value: Buffer.from(rest.join("=")) }];
  const request = { topic, requestId, payload: { case: "records" as const, value: { records } } };
  const ms = 1000 * Number(process.env.DEADLINE_SECONDS ?? 10);
  await persist((failures) => producer.produce(request, { timeoutMs: ms * (1 + failures.count) }));
}

async function writeAll(): Promise<void> {
  const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  const writer = async () => {
    for await (const line of lines) {
      if (line.trim()) await write(line);
    }
  };
  await Promise.all(Array.from({ length: 16 }, writer));
}

async function work(): Promise<void> {
  const groupId = `${topic}-workers`;
  const start = { groupId, topics: [topic], concurrency: 16, resumeMemberId: "" };
  const running = new Set<Promise<void>>();
  await persist(async (failures) => {
    // The work of one stream ends before the next begins, which keeps each key's order.
    await Promise.all(running);
    const requests = new PassThrough({ objectMode: true }).on("error", () => {});
    const handle = async (record: Record) => {
      print(record); // Your work goes here.
      const records = [{ partition: record.partition, offset: record.offset }];
      requests.write({ message: { case: "done", value: { records } } });
    };
    requests.write({ message: { case: "start", value: start } });
    for await (const { message } of consumer.subscribe(requests)) {
      failures.count = 0;
      if (message.case === "joined") start.resumeMemberId = message.value.memberId;
      if (message.case === "missing") fail(`there is no topic ${topic}`);
      if (message.case !== "records") continue;
      for (const record of message.value.partitions.flatMap((part) => part.records)) {
        const handled = handle(record).finally(() => running.delete(handled));
        running.add(handled);
      }
    }
  });
}

async function exportAll(): Promise<void> {
  let cursor = "";
  await persist(async () => {
    for await (const response of consumer.read({ topic, cursor })) {
      response.records.forEach(print);
      cursor = response.cursor;
    }
  });
}

if (role === "write") await writeAll();
else if (role === "work") await work();
else if (role === "export") await exportAll();
else fail("usage: orders.js ADDRESS TOPIC write|work|export");
